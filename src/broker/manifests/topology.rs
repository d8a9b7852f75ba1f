//! Converts virtual hosts, exchanges, queues, bindings and policies.

use super::conversion::{Conversion, Resource, append};
use super::source::{Level, Outcome, Source, compact};
use fairlead_arguments::compatibility::{Place, Treatment};
use serde_json::{Map, Value, json};

const QUEUE_TYPES: [&str; 3] = ["classic", "quorum", "stream"];

pub(super) fn vhost(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let mut queue_type = source.choice("spec.defaultQueueType", &QUEUE_TYPES)?;
    if queue_type.take_if(|it| it == "stream").is_some() {
        source.note(
            Level::Refused,
            "spec.defaultQueueType: stream cannot be the default; set x-queue-type on each stream",
        );
    }
    source.leave_out(Level::Ignored, "spec.tags", "tags only label a virtual host");
    source.leave_out(Level::Refused, "spec.tracing", "RabbitMQ's firehose is not supported");
    let spec = json!({
        "name": source.required("spec.name")?,
        "defaultQueueType": queue_type,
        "deletionPolicy": deletion_policy(source)?,
        "limits": compact(json!({
            "maxConnections": source.limit("spec.limits.connections")?,
            "maxQueues": source.limit("spec.limits.queues")?,
        })),
    });
    conversion.add("Vhost", conversion.take_cluster(source)?, source.metadata()?, spec);
    Ok(())
}

pub(super) fn exchange(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    // Only federation declares the excluded type, so the CRD lacks it.
    let types: Vec<_> =
        Place::ExchangeType.names(Treatment::Works).filter(|it| *it != "x-federation-upstream").collect();
    let mut spec = declaration(source, Place::ExchangeArgument)?;
    spec["type"] = source.choice("spec.type", &types)?.into();
    conversion.add("Exchange", conversion.take_cluster(source)?, source.metadata()?, spec);
    Ok(())
}

pub(super) fn queue(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let mut spec = declaration(source, Place::QueueArgument)?;
    if let Some(wanted) = source.choice("spec.type", &QUEUE_TYPES)? {
        let argument = &mut spec["arguments"]["x-queue-type"];
        if !argument.is_null() && *argument != wanted {
            return Err("spec.type differs from the argument x-queue-type, expected only one of them".into());
        }
        *argument = wanted.into();
    }
    if matches!(spec.pointer("/arguments/x-queue-type").and_then(Value::as_str), Some("quorum" | "stream"))
        && spec["durable"] == false
    {
        spec["durable"] = true.into();
        source.note(Level::Changed, "spec.durable: a queue of this type is always durable");
    }
    source.leave_out(Level::Ignored, "spec.deleteIfEmpty", "that is the default");
    source.leave_out(
        Level::Refused,
        "spec.deleteIfUnused",
        "a deletion waits for messages, but not for consumers",
    );
    conversion.add("Queue", conversion.take_cluster(source)?, source.metadata()?, spec);
    Ok(())
}

/// The fields that queues and exchanges share.
fn declaration(source: &mut Source, place: Place) -> Outcome<Value> {
    Ok(json!({
        "name": source.required("spec.name")?,
        "vhost": source.vhost()?,
        // Always written, because the default is false in RabbitMQ's resources and true in Fairlead's.
        "durable": source.flag("spec.durable")?,
        "autoDelete": source.flag("spec.autoDelete")?.then_some(true),
        "arguments": settings(source, "spec.arguments", place)?,
        "deletionPolicy": deletion_policy(source)?,
    }))
}

pub(super) fn binding(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let cluster = conversion.take_cluster(source)?;
    let (vhost, name) = (source.vhost()?, source.required("spec.destination")?);
    let kind = match source.choice("spec.destinationType", &["queue", "exchange"])?.as_deref() {
        Some("exchange") => "Exchange",
        Some(_) => "Queue",
        None => return Err("spec.destinationType is missing".into()),
    };
    let binding = compact(json!({
        "source": source.required("spec.source")?,
        "routingKey": source.text("spec.routingKey")?,
        "arguments": settings(source, "spec.arguments", Place::BindingArgument)?,
    }));
    let is_destination = |it: &Resource| it.spec["name"] == name && it.spec["vhost"] == vhost;
    let destination = conversion.find(kind, &cluster, is_destination).ok_or_else(|| {
        format!("a binding is a part of its destination, expected the {kind} '{name}' of the same cluster and virtual host in the input")
    })?;
    append(&mut destination["bindings"], binding);
    Ok(())
}

pub(super) fn policy(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let targets = ["all", "queues", "exchanges", "classic_queues", "quorum_queues", "streams"];
    let definition = settings(source, "spec.definition", Place::PolicyKey)?;
    if definition.is_empty() {
        return Err(
            "spec.definition has no supported key; policies with a lower priority apply in its place".into(),
        );
    }
    // An empty pattern matches every name, which a missing or misspelt field must not do.
    if source.rest.pointer("/spec/pattern").is_none_or(Value::is_null) {
        return Err("spec.pattern is missing".into());
    }
    let spec = json!({
        "name": source.required("spec.name")?,
        "vhost": source.vhost()?,
        "pattern": source.text("spec.pattern")?.unwrap_or_default(),
        "applyTo": source.choice("spec.applyTo", &targets)?,
        "priority": source.number("spec.priority")?,
        "definition": definition,
    });
    conversion.add("Policy", conversion.take_cluster(source)?, source.metadata()?, spec);
    Ok(())
}

/// Takes arguments or policy keys, without those that the broker would refuse.
pub(super) fn settings(source: &mut Source, path: &str, place: Place) -> Outcome<Map<String, Value>> {
    let mut settings = source.mapping(path)?;
    settings.retain(|key, _| {
        let is_refused =
            place.treatment(key).map_or(place == Place::PolicyKey, |it| it == Treatment::Refused);
        if let Some(warning) = place.warning(key) {
            source.note(
                if is_refused { Level::Refused } else { Level::Changed },
                format!("{path}.{key}: {warning}"),
            );
        }
        !is_refused
    });
    Ok(settings)
}

/// Kubernetes fills in `delete`, so that value does not show that somebody has accepted a loss of messages.
pub(super) fn deletion_policy(source: &mut Source) -> Outcome<Option<&'static str>> {
    let policy = source.choice("spec.deletionPolicy", &["delete", "retain"])?;
    if policy.as_deref() == Some("delete") {
        source.note(
            Level::Changed,
            "spec.deletionPolicy: a deletion waits until it loses no message, unless you set Delete",
        );
    }
    Ok(policy.filter(|it| it == "retain").map(|_| "Retain"))
}
