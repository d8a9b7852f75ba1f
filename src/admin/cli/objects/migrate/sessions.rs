//! Prepares the queues of stored MQTT sessions, which then move like other queues. An ordinary queue with the name of
//! a session becomes that session when its client connects. See docs/internals/mqtt.md.

use super::host::{Host, is_shared, total};
use super::text;
use crate::api::CtlError;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const PREFIX: &str = "mqtt-subscription-";
/// Only the broker can create the bindings of this exchange, which are the memberships in shared subscriptions.
const MEMBERS: &str = "amq.mqtt.members";
const OPTIONS: &str = "x-mqtt-subscription-opts";

pub(super) fn is_session(queue: &str) -> bool {
    queue.starts_with(PREFIX)
}

/// The queue of Fairlead that takes the place of this one. RabbitMQ has a second queue per session for QoS 0.
pub(super) fn merged_name(queue: &str) -> String {
    let stem = queue.strip_suffix("qos0").filter(|_| is_session(queue));
    stem.map_or_else(|| queue.to_owned(), |stem| format!("{stem}qos1"))
}

fn bindings_by_queue(host: &Host) -> Result<BTreeMap<String, Vec<Value>>, CtlError> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for binding in host.bindings()?.into_iter().filter(|it| it["destination_type"] == "queue") {
        all.entry(text(&binding, "destination").to_owned()).or_default().push(binding);
    }
    Ok(all)
}

/// Declares the sessions and shared subscriptions of `source` on the Fairlead `target`, unless their clients have
/// connected there.
pub(super) fn copy(source: &Host, target: &Host) -> Result<(), CtlError> {
    let mut sessions = source.queues()?;
    sessions.retain(|name, it| {
        is_shared(it) && it["durable"] == true && (is_session(name) || !it["reserved_for"].is_null())
    });
    if sessions.is_empty() {
        return Ok(());
    }
    let (mut existing, mut wanted, bound) =
        (target.queues()?, bindings_by_queue(source)?, bindings_by_queue(target)?);
    for (name, queue) in sessions {
        let (merged, bindings) = (merged_name(&name), wanted.remove(&name).unwrap_or_default());
        let (memberships, bindings): (Vec<_>, Vec<_>) =
            bindings.into_iter().partition(|it| it["source"] == MEMBERS);
        if !existing.contains_key(&merged) {
            let mut arguments = queue["arguments"].as_object().cloned().unwrap_or_default();
            arguments.remove("x-mqtt-ledger");
            // Topic permissions would not protect the messages in an ordinary queue.
            arguments.insert("x-mqtt-reserved".to_owned(), json!(true));
            arguments.extend(memberships.first().map(|_| ("x-mqtt-incomplete".to_owned(), json!(true))));
            target
                .api
                .put(&target.path("queues", &merged), &json!({ "durable": true, "arguments": arguments }))?;
        }
        let is_in_use = !existing.entry(merged.clone()).or_default()["reserved_for"].is_null();
        let is_bound = |binding: &Value| {
            let mut others = bound.get(&merged).into_iter().flatten();
            others.any(|it| it["source"] == binding["source"] && it["routing_key"] == binding["routing_key"])
        };
        for binding in bindings.iter().filter(|it| !is_in_use && !is_bound(it)) {
            let mut arguments = binding["arguments"].as_object().cloned().unwrap_or_default();
            if merged != name {
                arguments.entry(OPTIONS).or_insert(json!({ "qos": 0 }));
            }
            target.bind(text(binding, "source"), &merged, text(binding, "routing_key"), &arguments.into())?;
        }
        if merged != name && existing.get(&name).is_some_and(|it| total(it) == Some(0)) {
            target.delete("queues", &name)?;
        }
    }
    Ok(())
}
