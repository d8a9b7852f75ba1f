//! Prepares the queues of stored MQTT sessions, which then move like other queues. An ordinary queue with the name of
//! a session becomes that session when its client connects. See docs/internals/mqtt.md.

use super::compare::{Comparison, Direction};
use super::host::{Host, Objects, is_shared, is_state, total};
use super::{is_forward, short_digest, target_queue, text};
use crate::api::CtlError;
use fairlead_kernel::settings::SUSPENDED_EXCHANGE;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use ureq::http::StatusCode;

const PREFIX: &str = "mqtt-subscription-";
const GROUP_PREFIX: &str = "mqtt-share/";
/// Only the broker can create this exchange, whose bindings are the memberships in shared subscriptions.
const MEMBERS: &str = "amq.mqtt.members";
const OPTIONS: &str = "x-mqtt-subscription-opts";
const EXPIRES: &str = "x-expires";
/// With this argument, the first CONNACK reports no session, so that the client subscribes again and forgets its packet
/// ids. The queue of a shared subscription with this argument stays when its last known member leaves.
const IS_INCOMPLETE: &str = "x-mqtt-incomplete";
const AWAITS_CLIENT: &str = "x-mqtt-reserved";
const HAS_LEDGER: &str = "x-mqtt-ledger";
/// The arguments that a copy has in addition to those of its original.
pub(super) const ADDED_ARGUMENTS: [&str; 2] = [IS_INCOMPLETE, AWAITS_CLIENT];

const DOTS: &str = "MQTT filters with a dot, such as spBv1.0/#, miss messages, because RabbitMQ stores a dot like a \
    slash: stop the publishers of such topics until all their subscribers have subscribed on this broker, and then \
    start them here";
const ENDED: &str = "if an MQTT session or shared subscription ends on the old broker, its copy misses the old \
    broker's messages for a few seconds: connect each subscriber here before its old subscription ends";
const STALE: &str = "an MQTT subscriber that moves gets the retained values of the last copy, even if the old broker \
    has newer ones: let it subscribe again after --finish";
const REORDERED: &str = "the user properties of MQTT messages can arrive in another order";
const UNFINISHED: &str = "unfinished MQTT exchanges of QoS 2 do not move, which can repeat a message, or lose one \
    with the same packet id: let each client complete them before it changes brokers, in either direction";

pub(super) fn is_session(queue: &str) -> bool {
    queue.starts_with(PREFIX)
}

/// Whether a queue belongs to a session or to a shared subscription.
pub(super) fn is_subscription(queue: &str) -> bool {
    is_session(queue) || queue.starts_with(GROUP_PREFIX)
}

/// The queue of Fairlead that takes the place of this one. RabbitMQ has a second queue per session for QoS 0.
pub(super) fn merged_name(queue: &str) -> String {
    let stem = queue.strip_suffix("qos0").filter(|_| is_session(queue));
    stem.map_or_else(|| queue.to_owned(), |stem| format!("{stem}qos1"))
}

/// The bindings of each queue, with those of a session under its [`merged_name`].
fn bindings_by_queue(host: &Host) -> Result<BTreeMap<String, Vec<Value>>, CtlError> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    let is_active = |it: &Value| it["destination_type"] == "queue" && it["source"] != SUSPENDED_EXCHANGE;
    for mut binding in host.bindings()?.into_iter().filter(is_active) {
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

fn has_qos_2(binding: &Value) -> bool {
    binding["arguments"][OPTIONS]["qos"] == 2
}

/// The queues of the shared subscriptions that have a stored session among `queues` as a member.
fn stored_groups<'a>(queues: &Objects, bindings: impl Iterator<Item = &'a Value>) -> BTreeSet<&'a str> {
    let is_stored = |it: &Value| queues.get(text(it, "destination")).is_some_and(is_shared);
    bindings.filter(|it| it["source"] == MEMBERS && is_stored(it)).map(|it| text(it, "routing_key")).collect()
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
    let groups = stored_groups(&sessions, wanted.values().flatten());
    for (name, queue) in sessions {
        let merged = merged_name(&name);
        if !copied.contains_key(&merged)
            && existing.get(&merged).is_none_or(|it| it["reserved_for"].is_null())
        {
            let (memberships, bindings): (Vec<&Value>, Vec<&Value>) =
                wanted.get(&merged).into_iter().flatten().partition(|it| it["source"] == MEMBERS);
            // A client that still holds the packet id of a QoS 2 delivery would drop the next message with that id. The
            // subscription decides, because the first such delivery can follow this copy.
            let is_incomplete = !memberships.is_empty()
                || groups.contains(name.as_str())
                || bindings.iter().copied().any(has_qos_2);
            declare(target, &merged, &queue, existing.get(&merged), is_incomplete)?;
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
            arguments.remove(HAS_LEDGER);
            // Topic permissions would not protect the messages in an ordinary queue.
            arguments.insert(AWAITS_CLIENT.to_owned(), json!(true));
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

/// Deletes the old QoS 2 ledgers of the clients that have connected to the new broker. Such a client has released its
/// packet ids there, so the old broker would mistake its next message with one of them for a repeat.
pub(super) fn reset_ledgers(new: &Host, old: &Host) -> Result<(), CtlError> {
    let moved = new.queues()?;
    for (name, _) in old.queues()?.iter().filter(|(_, it)| is_state(it)) {
        let session = name.strip_suffix("qos2").and_then(|stem| moved.get(&format!("{stem}qos1")));
        if session.is_some_and(|it| !it["reserved_for"].is_null()) {
            match old.api.delete(&format!("{}?if-unused=true", old.path("queues", name))) {
                // A client that has already returned is using its ledger.
                Err(CtlError::Refused {
                    status: StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND, ..
                }) => {}
                result => result.map(drop)?,
            }
        }
    }
    Ok(())
}

/// Names what MQTT clients can miss although all counts agree.
pub(super) fn warnings(old: &Host, new: &Host) -> Result<Vec<String>, CtlError> {
    let (queues, copies, mut bindings) = (old.queues()?, new.queues()?, old.bindings()?);
    bindings.retain(|it| is_subscription(text(it, "destination")));
    let is_fairlead_with_mqtt = queues.values().any(|it| !it["reserved_for"].is_null());
    let has_ledger = queues.values().any(|it| it["arguments"][HAS_LEDGER] == true);
    let general = [
        (DOTS, old.is_rabbitmq() && (old.listens_for("mqtt") || !bindings.is_empty())),
        (ENDED, queues.iter().any(|(name, it)| is_subscription(name) && is_shared(it))),
        (STALE, is_fairlead_with_mqtt),
        (REORDERED, is_fairlead_with_mqtt),
        (UNFINISHED, has_ledger || bindings.iter().any(has_qos_2)),
    ];
    let mut warnings: Vec<_> =
        general.iter().filter(|(_, applies)| *applies).map(|(it, _)| (*it).to_owned()).collect();
    // No API shows the setting itself.
    let exchanges: BTreeSet<_> = bindings.iter().map(|it| text(it, "source")).collect();
    warnings.extend(exchanges.iter().filter(|it| ![MEMBERS, "amq.topic"].contains(it)).map(|name| {
        format!(
            "MQTT subscriptions of the old broker use exchange {name:?}: check that both brokers have the same \
             mqtt.exchange, or subscribers miss messages"
        )
    }));
    // The argument cannot be added to an existing queue.
    let is_unprotected =
        |name: &&str| copies.get(*name).is_some_and(|it| it["arguments"][IS_INCOMPLETE].is_null());
    warnings.extend(stored_groups(&queues, bindings.iter()).into_iter().filter(is_unprotected).map(|name| {
        format!(
            "queue {name:?} is deleted with its messages when its last member on this broker leaves: move a member \
             with a stored session first"
        )
    }));
    Ok(warnings)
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
