//! Prepares the queues of stored MQTT sessions, which then move like other queues. An ordinary queue with the name of
//! a session becomes that session when its client connects. See docs/internals/mqtt.md.

use super::compare::{Comparison, Direction};
use super::host::{Host, Objects, is_shared, total};
use super::{is_forward, short_digest, target_queue, text};
use crate::api::CtlError;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const PREFIX: &str = "mqtt-subscription-";
/// Only the broker can create the bindings of this exchange, which are the memberships in shared subscriptions.
const MEMBERS: &str = "amq.mqtt.members";
const OPTIONS: &str = "x-mqtt-subscription-opts";
const EXPIRES: &str = "x-expires";
/// With this argument, the first CONNACK reports no session, so that the client subscribes again.
const IS_INCOMPLETE: &str = "x-mqtt-incomplete";

pub(super) fn is_session(queue: &str) -> bool {
    queue.starts_with(PREFIX)
}

/// The queue of Fairlead that takes the place of this one. RabbitMQ has a second queue per session for QoS 0.
pub(super) fn merged_name(queue: &str) -> String {
    let stem = queue.strip_suffix("qos0").filter(|_| is_session(queue));
    stem.map_or_else(|| queue.to_owned(), |stem| format!("{stem}qos1"))
}

/// The bindings of each queue, with those of a session under its [`merged_name`].
fn bindings_by_queue(host: &Host) -> Result<BTreeMap<String, Vec<Value>>, CtlError> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for mut binding in host.bindings()?.into_iter().filter(|it| it["destination_type"] == "queue") {
        let merged = merged_name(text(&binding, "destination"));
        let mut arguments = binding["arguments"].as_object().cloned().unwrap_or_default();
        if binding["destination"] != merged {
            arguments.entry(OPTIONS).or_insert(json!({ "qos": 0 }));
        }
        binding["arguments"] = arguments.into();
        all.entry(merged).or_default().push(binding);
    }
    Ok(all)
}

/// The key and the QoS of each subscription, and whether it is shared.
type Filters = BTreeSet<(String, u64, bool)>;

fn filters(bindings: Option<&Vec<Value>>, (source, target): (&Host, &Host)) -> Filters {
    let filter = |it: &Value| {
        let (key, qos) = (text(it, "routing_key"), it["arguments"][OPTIONS]["qos"].as_u64().unwrap_or(1));
        let is_membership = it["source"] == MEMBERS;
        // RabbitMQ has no QoS 2, and stores a dot in a filter like a slash.
        if source.is_rabbitmq() || target.is_rabbitmq() {
            (key.replace('/', "."), qos.min(1), is_membership)
        } else {
            (key.to_owned(), qos, is_membership)
        }
    };
    bindings.into_iter().flatten().map(filter).collect()
}

/// A bridge's definition has no room for the filters themselves.
fn digest(filters: &Filters) -> String {
    short_digest(&json!(filters).to_string())
}

/// Declares the sessions and shared subscriptions of `source` on the Fairlead `target` with their current filters, unless
/// their clients have connected there. Returns the digest of the filters of each queue that is now up to date.
pub(super) fn copy(source: &Host, target: &Host) -> Result<BTreeMap<String, String>, CtlError> {
    let (mut sessions, mut copied) = (source.queues()?, BTreeMap::new());
    sessions.retain(|name, it| {
        is_shared(it) && it["durable"] == true && (is_session(name) || !it["reserved_for"].is_null())
    });
    if sessions.is_empty() {
        return Ok(copied);
    }
    let (existing, wanted, bound) =
        (target.queues()?, bindings_by_queue(source)?, bindings_by_queue(target)?);
    for (name, queue) in sessions {
        let merged = merged_name(&name);
        if !copied.contains_key(&merged)
            && existing.get(&merged).is_none_or(|it| it["reserved_for"].is_null())
        {
            let (memberships, bindings): (Vec<&Value>, Vec<&Value>) =
                wanted.get(&merged).into_iter().flatten().partition(|it| it["source"] == MEMBERS);
            declare(target, &merged, &queue, existing.get(&merged), !memberships.is_empty())?;
            let current: Vec<_> =
                bound.get(&merged).into_iter().flatten().filter(|it| it["destination"] == merged).collect();
            replace_bindings(target, &merged, &current, &bindings)?;
            copied.insert(merged.clone(), digest(&filters(wanted.get(&merged), (source, target))));
        }
        if merged != name && existing.get(&name).is_some_and(|it| total(it) == Some(0)) {
            target.delete("queues", &name)?;
        }
    }
    Ok(copied)
}

/// Creates the copy of the queue `original`, or updates the expiry of the `current` one. The rest cannot change in place.
fn declare(
    host: &Host,
    name: &str,
    original: &Value,
    current: Option<&Value>,
    is_incomplete: bool,
) -> Result<(), CtlError> {
    let (path, expires) = (host.path("queues", name), &original["arguments"][EXPIRES]);
    match current {
        Some(current) if current["arguments"][EXPIRES] == *expires => Ok(()),
        Some(_) => host.api.patch(&path, &json!({ "arguments": { EXPIRES: expires } })).map(drop),
        None => {
            let mut arguments = original["arguments"].as_object().cloned().unwrap_or_default();
            arguments.remove("x-mqtt-ledger");
            // Topic permissions would not protect the messages in an ordinary queue.
            arguments.insert("x-mqtt-reserved".to_owned(), json!(true));
            arguments.extend(is_incomplete.then(|| (IS_INCOMPLETE.to_owned(), json!(true))));
            host.api.put(&path, &json!({ "durable": true, "arguments": arguments })).map(drop)
        }
    }
}

/// The new bindings come first, so that a subscription whose options change misses no message.
fn replace_bindings(host: &Host, queue: &str, current: &[&Value], wanted: &[&Value]) -> Result<(), CtlError> {
    let is_among = |binding: &Value, others: &[&Value]| {
        others.iter().any(|it| {
            it["source"] == binding["source"]
                && it["routing_key"] == binding["routing_key"]
                && it["arguments"][OPTIONS] == binding["arguments"][OPTIONS]
        })
    };
    for binding in wanted.iter().filter(|it| !is_among(it, current)) {
        host.bind(text(binding, "source"), queue, text(binding, "routing_key"), &binding["arguments"])?;
    }
    current.iter().filter(|it| !is_among(it, wanted)).try_for_each(|binding| host.unbind(binding))
}

/// Compares the sessions that both brokers have. A client that has moved manages its own subscriptions, so they
/// count only if those of its old session are not the ones that were copied.
pub(super) fn compare(
    direction: Direction<'_>,
    hosts: (&Host, &Host),
    found: &mut Comparison,
) -> Result<(), CtlError> {
    let stored = |host: &Host| -> Result<Objects, CtlError> {
        let sessions = host
            .queues()?
            .into_iter()
            .filter(|(name, it)| is_session(name) && is_shared(it) && !direction.options.ignores(name));
        Ok(sessions.map(|(name, it)| (merged_name(&name), it)).collect())
    };
    let sources = stored(hosts.0)?;
    if sources.is_empty() {
        return Ok(());
    }
    let (ours, theirs) = (bindings_by_queue(hosts.0)?, bindings_by_queue(hosts.1)?);
    let bridges = direction.new.bridges(is_forward)?;
    let copied: BTreeSet<_> = bridges
        .iter()
        .filter_map(|it| {
            Some((
                target_queue(it)?.to_owned(),
                it["definition"]["migration"]["filters"].as_str()?.to_owned(),
            ))
        })
        .collect();
    for (name, queue) in stored(hosts.1)?.iter().filter(|(name, _)| sources.contains_key(*name)) {
        let (mut wanted, present) = (filters(ours.get(name), hosts), filters(theirs.get(name), hosts));
        let awaits_client = !direction.is_return && queue["reserved_for"].is_null();
        wanted.retain(|(.., is_membership)| !is_membership || queue["arguments"][IS_INCOMPLETE].is_null());
        let expiry = |it: &Value| it["arguments"][EXPIRES].as_u64().unwrap_or(u64::MAX);
        // RabbitMQ has its own upper limit.
        let keeps_expiry = awaits_client || (direction.is_return && !hosts.1.is_rabbitmq());
        if keeps_expiry && expiry(queue) < expiry(&sources[name]) {
            found.differs(
                "queue",
                name,
                "the session would expire sooner on the broker that receives it".to_owned(),
            );
        }
        let first = if awaits_client {
            wanted.symmetric_difference(&present).next()
        } else if direction.is_return || !copied.contains(&(name.clone(), digest(&wanted))) {
            wanted.difference(&present).next()
        } else {
            continue;
        };
        if let Some((key, qos, is_membership)) = first {
            let remedy = if awaits_client && !is_membership {
                "repeat the command that creates the bridges"
            } else {
                "let its client subscribe again"
            };
            let detail =
                format!("only one broker has the subscription with the key {key:?} and QoS {qos}: {remedy}");
            found.differs("bindings", name, detail);
        }
    }
    Ok(())
}
