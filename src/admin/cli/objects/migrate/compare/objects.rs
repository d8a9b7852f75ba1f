//! Finds the queues, exchanges, bindings, policies and stored offsets of the source that the target lacks, or has in
//! another form.

use super::{Comparison, Direction};
use crate::api::CtlError;
use crate::objects::migrate::host::{Host, Objects, if_revealed, is_own_exchange, is_shared, is_stream};
use crate::objects::migrate::sessions::{self, is_session, merged_name};
use crate::objects::migrate::text;
use serde_json::Value;
use std::collections::BTreeSet;

const POLICY_FIELDS: [&str; 3] = ["pattern", "apply-to", "priority"];

pub(super) fn compare(direction: Direction<'_>, found: &mut Comparison) -> Result<(), CtlError> {
    let (Some(source), Some(target)) = (direction.source(), direction.target()) else {
        found.not_checked("the objects and bindings of the old broker, which need --old-api", Vec::new());
        return Ok(());
    };
    let place = if direction.is_return { "the old broker" } else { "this broker" };
    let (mut queues, mut exchanges) = (source.queues()?, source.exchanges()?);
    let their_queues: Objects =
        target.queues()?.into_iter().map(|(name, it)| (merged_name(&name), it)).collect();
    let their_exchanges = target.exchanges()?;
    // The clients of a temporary object declare it again. A device that has moved manages its own queues.
    let is_expected = |object: &Value, theirs: Option<&Value>| match theirs {
        None => object["durable"] == true && object["auto_delete"] != true,
        Some(theirs) => direction.is_return || theirs["reserved_for"].is_null(),
    };
    queues.retain(|name, it| {
        is_shared(it)
            && !direction.options.ignores(name)
            && is_expected(it, their_queues.get(&merged_name(name)))
    });
    exchanges.retain(|name, it| !is_own_exchange(it) && is_expected(it, their_exchanges.get(name)));
    let policies = read_policies("policies", (source, target), found)?;
    let of_operator = read_policies("operator-policies", (source, target), found)?;
    let kinds = [
        ("queue", &queues, &their_queues, &["durable", "auto_delete"][..]),
        ("exchange", &exchanges, &their_exchanges, &["type", "durable", "auto_delete", "internal"]),
        ("policy", &policies.0, &policies.1, &POLICY_FIELDS),
        ("operator-policy", &of_operator.0, &of_operator.1, &POLICY_FIELDS),
    ];
    for (kind, ours, theirs, fields) in kinds {
        for (name, object) in ours {
            let detail = match theirs.get(&merged_name(name)).map(|it| changed(object, it, fields)) {
                None => format!("missing on {place}"),
                Some(fields) if fields.is_empty() || is_session(name) => continue,
                Some(fields) => format!("differs on {place} in {}", fields.join(", ")),
            };
            found.differs(kind, name, detail);
        }
    }
    for (name, _) in queues.iter().filter(|(_, it)| is_stream(it) && !direction.is_return) {
        compare_offsets((source, target), name, direction.options.finish, found)?;
    }
    sessions::compare(direction, (source, target), found)?;
    let theirs = binding_identities(target)?;
    for binding in source.bindings()?.iter().filter(|it| !theirs.contains(&identity(it))) {
        let [from, to, key] = ["source", "destination", "routing_key"].map(|field| text(binding, field));
        let destinations = if binding["destination_type"] == "queue" { &queues } else { &exchanges };
        if exchanges.contains_key(from) && destinations.contains_key(to) && !is_session(to) {
            found.differs(
                "bindings",
                to,
                format!("the binding from {from:?} with the key {key:?} is missing on {place}"),
            );
        }
    }
    Ok(())
}

/// A named consumer without its stored offset would skip what it has not read. The offsets are not copied, because the
/// copy of a stream can have other ones. They change until their consumers move, so they are due only at the end.
fn compare_offsets(
    (source, target): (&Host, &Host),
    stream: &str,
    is_due: bool,
    found: &mut Comparison,
) -> Result<(), CtlError> {
    let (mut missing, theirs) = (source.stored_offsets(stream)?, target.stored_offsets(stream)?);
    missing.retain(|name, _| !theirs.contains_key(name));
    if is_due {
        for (name, offset) in missing {
            let detail = format!("the stored offset {offset} of {name:?} is missing on this broker");
            found.differs("offsets", stream, detail);
        }
    } else if !missing.is_empty() {
        found
            .not_checked("the stored offsets that are yet to be set on this broker", vec![stream.to_owned()]);
    }
    Ok(())
}

/// A user with only the tag `monitoring` cannot list them.
fn read_policies(
    kind: &str,
    (source, target): (&Host, &Host),
    found: &mut Comparison,
) -> Result<(Objects, Objects), CtlError> {
    let both = if_revealed(source.objects(kind))?.zip(if_revealed(target.objects(kind))?);
    if both.is_none() {
        found.not_checked("the policies, which the user cannot list", Vec::new());
    }
    Ok(both.unwrap_or_default())
}

/// The fields, arguments and policy keys of an object that its counterpart does not share.
fn changed<'a>(ours: &'a Value, theirs: &Value, fields: &[&'a str]) -> Vec<&'a str> {
    let mut names: Vec<_> = fields.iter().copied().filter(|field| ours[field] != theirs[field]).collect();
    for table in ["arguments", "definition"] {
        // RabbitMQ adds the default type to the arguments.
        let entries =
            ours[table].as_object().into_iter().flatten().filter(|(name, _)| *name != "x-queue-type");
        names.extend(
            entries.filter(|(name, value)| theirs[table][name] != **value).map(|(name, _)| name.as_str()),
        );
    }
    // A quorum queue may take the place of a classic one, because it keeps at least as much.
    let is_weaker = ours["type"] == "quorum" && theirs["type"] != "quorum";
    names.extend((is_weaker || is_stream(ours) != is_stream(theirs)).then_some("type"));
    names
}

fn binding_identities(host: &Host) -> Result<BTreeSet<Vec<String>>, CtlError> {
    Ok(host.bindings()?.iter().map(identity).collect())
}

fn identity(binding: &Value) -> Vec<String> {
    let [from, kind, to, key] = ["source", "destination_type", "destination", "routing_key"]
        .map(|field| text(binding, field).to_owned());
    let mut arguments = binding["arguments"].clone();
    arguments.sort_all_objects();
    vec![from, kind, to, key, arguments.to_string()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_classic_queue_does_not_replace_a_quorum_queue() {
        let [quorum, classic] = ["quorum", "classic"].map(|kind| json!({ "type": kind }));
        assert_eq!(changed(&quorum, &classic, &[]), ["type"]);
        assert!(changed(&classic, &quorum, &[]).is_empty());
    }
}
