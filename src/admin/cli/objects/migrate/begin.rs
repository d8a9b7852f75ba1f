//! Creates a bridge for each queue and exchange of a migration, and warns about those that get none.

use super::compare::{Comparison, Direction};
use super::host::{
    Host, Objects, hidden_keys_warning, is_buffer, is_private, is_shared, is_stream, keeps_last_values, total,
};
use super::protocols::Protocols;
use super::sessions::{self, merged_name};
use super::subscribers::{self, is_copied};
use super::{
    EXCHANGE_PREFIX, QUEUE_PREFIX, bridge_name, count, has_ended, imported, is_forward, is_return, report,
    retained, text, unmet,
};
use crate::api::CtlError;
use crate::objects::Call;
use crate::objects::bridges::{name_of, wait_until_started};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The prefix of the queue in which Fairlead keeps the messages of a delayed exchange.
const DELAYED_PREFIX: &str = "amq.delayed.";
const NEXT_STEPS: &str = "\nNow move the consumers, move the publishers, and run this command with --finish.";
const WITHOUT_API: &str = "--old-api is missing: messages that were published over another protocol than the bridges' \
                           can change, MQTT sessions and retained messages can be left behind, and subscribers \
                           that can miss messages are not all found";

pub(super) fn run(call: &Call<'_>, direction: Direction<'_>, remote: &Value) -> Result<String, CtlError> {
    let Direction { new, old, .. } = direction;
    if !new.bridges(is_return)?.is_empty() {
        return Err(unmet("messages are returning to the old broker: repeat --abandon first".to_owned()));
    }
    let filters = old.map(|old| sessions::copy(old, new)).transpose()?.unwrap_or_default();
    let (mut queues, mut exchanges) = (new.queues()?, new.exchanges()?);
    queues.retain(|_, queue| is_shared(queue));
    // Fairlead has this protocol too, but qpidd has no HTTP API.
    let is_qpidd = old.is_none() && remote["protocol"] == "0-10";
    exchanges.retain(|_, exchange| is_copied(exchange, is_qpidd));
    let has_retained = old.map(Host::queues).transpose()?.is_some_and(|it| it.contains_key(retained::QUEUE));
    if queues.is_empty() && !has_retained && exchanges.keys().all(|name| name.starts_with("amq.")) {
        return Err(unmet(format!(
            "virtual host {:?} has no queues and no exchanges: import the definitions first",
            new.vhost
        )));
    }
    let mut warnings = match old {
        Some(old) => keep_common((direction, old), &mut queues, &mut exchanges)?,
        None => skip_subscribers(&mut queues, &new.bridges(is_forward)?),
    };
    warnings.extend(stream_warnings(&queues, &new.bridges(is_forward)?));
    if let Some((name, _)) =
        direction.options.queue_protocol.iter().find(|(name, _)| !queues.contains_key(name))
    {
        return Err(unmet(format!("--queue-protocol names {name:?}, expected a queue of both brokers")));
    }
    warnings.extend(set_bridges(direction, remote, &queues, &exchanges, &filters)?);
    refuse_other_vhost(direction, remote)?;
    let has_target = |it: &Value| super::source_queue(it).is_none_or(|it| queues.contains_key(it));
    let needed = || new.bridges(|it| is_forward(it) && has_target(it));
    let started = wait_until_started("set", needed);
    direction.record_starts()?;
    started?;
    refuse_paused(&needed()?)?;
    let mut found = direction.compare_objects()?;
    retained::copy(direction, &mut found)?;
    let open = found.differences.iter().filter(|(name, _)| !direction.options.accept.contains(name));
    warnings.extend(open.map(|(name, detail)| format!("the brokers differ in {name:?}: {detail}")));
    warnings.extend(match old {
        Some(old) if old.is_rabbitmq() => rabbitmq_warnings(old, &queues)?,
        Some(old) => offset_warnings(old, &queues)?,
        None => Vec::from_iter((!is_qpidd).then(|| WITHOUT_API.to_owned())),
    });
    warnings.extend(old.map(|old| sessions::warnings(old, new)).transpose()?.unwrap_or_default());
    warnings.extend(queues.values().filter(|it| it["auto_delete"] == true).map(|it| {
        format!(
            "queue {:?} is auto-delete: stop its last old consumer only after a new one receives messages; \
             whenever it has had no consumer, the next one misses the old broker's messages for a few seconds",
            name_of(it)
        )
    }));
    warnings.extend(queues.values().filter(|it| keeps_last_values(it)).map(|it| {
        format!("queue {:?} keeps last values: empty the old queue before its publishers move", name_of(it))
    }));
    warnings.extend(queues.values().filter_map(hidden_keys_warning));
    let gaps = subscribers::find_gaps(direction, is_qpidd, &queues, &exchanges)?;
    warnings.extend(gaps.warnings());
    warnings.extend(new.bindings()?.iter().filter_map(|it| binding_warning(it, &exchanges)));
    warnings.extend(imported::warnings_at_start(&new.bridges(|_| true)?));
    let (queues, exchanges) = (queues.len(), exchanges.len());
    let result = json!({ "queues": queues, "exchanges": exchanges });
    let summary = format!("bridged queues: {queues}; bridged exchanges: {exchanges}");
    match subscribers::refusal(&gaps, direction.options) {
        Some(reason) => Err(CtlError::Unmet { output: report(call, result, summary, &warnings), reason }),
        None => Ok(report(call, result, summary + NEXT_STEPS, &warnings)),
    }
}

/// Only a bridge shows the virtual host of a named remote, so the first command has had to guess it.
fn refuse_other_vhost(direction: Direction<'_>, remote: &Value) -> Result<(), CtlError> {
    let Some(old) = direction.old.filter(|_| remote.is_string()) else { return Ok(()) };
    match direction.new.bridges(is_forward)?.iter().find_map(super::source_vhost) {
        Some(vhost) if vhost != old.vhost => Err(unmet(format!(
            "remote {remote} has the virtual host {vhost:?}, but the bridges were set for the objects of {:?}: repeat \
             this command before you move consumers",
            old.vhost
        ))),
        _ => Ok(()),
    }
}

/// Setting a bridge does not end its pause, which may keep a restored broker from competing with its original.
fn refuse_paused(bridges: &[Value]) -> Result<(), CtlError> {
    let paused: Vec<_> = bridges.iter().filter(|it| it["paused"] == true && !has_ended(it)).collect();
    let Some(first) = paused.first() else { return Ok(()) };
    let cause = first["error"].as_str().map(|error| format!(" ({error})")).unwrap_or_default();
    Err(unmet(format!(
        "the bridges were set, but {} of them are paused, such as {:?}{cause}: start each with `bridges resume`, \
         and repeat this command before you move consumers",
        paused.len(),
        name_of(first)
    )))
}

/// Returns the warnings about messages that may change. An existing bridge keeps its records.
fn set_bridges(
    direction: Direction<'_>,
    remote: &Value,
    queues: &Objects,
    exchanges: &Objects,
    filters: &BTreeMap<String, String>,
) -> Result<Vec<String>, CtlError> {
    let Direction { options, new, old, .. } = direction;
    let reading = direction.read_twice()?;
    let protocols = Protocols::read(options, remote, old, &reading.source.queues)?;
    let (existing, mut warnings) =
        (new.objects("bridges")?, Vec::from_iter(protocols.warning_for_exchanges()));
    let current = |bridge: &str| existing.get(bridge).map_or(&Value::Null, |it| &it["definition"]);
    let set = |bridge: &str, mut definition: Value| {
        if let Some(ended) = existing.get(bridge).filter(|it| has_ended(it)) {
            definition["migration"] = reading.renewed_record(ended);
        } else if let Some(records) = current(bridge).get("migration") {
            definition["migration"] = records.clone();
        }
        if let Some(digest) = filters.get(text(&definition["to"], "queue")) {
            definition["migration"]["filters"] = json!(digest);
        }
        new.set_bridge(bridge, &definition)?;
        eprintln!("set bridge {bridge:?}");
        Ok::<_, CtlError>(())
    };
    // The queue bridges come first, because the exchange bridges leave out the queues that have one.
    for (name, target) in queues {
        let (bridge, source) =
            (bridge_name(QUEUE_PREFIX, name), reading.source.queues.get(name).unwrap_or(target));
        let (remote, warning) = protocols.for_queue(name, source, &current(&bridge)["from"]["remote"]);
        let mut definition = queue_bridge(name, target, &remote);
        // A bridge without a source would keep the exchanges' copies from the subscriber. Only the old broker's API
        // shows whether the queue is created again after the bridge has ended.
        if old.is_some() && sessions::is_subscription(name) {
            definition["delete_with_source"] = json!(true);
        }
        definition["migration"] = reading.first_record(name, name_of(target));
        warnings.extend(warning);
        set(&bridge, definition)?;
    }
    for name in exchanges.keys() {
        let bridge = bridge_name(EXCHANGE_PREFIX, name);
        set(&bridge, exchange_bridge(name, &protocols.for_exchange(&current(&bridge)["from"]["remote"])))?;
    }
    Ok(warnings)
}

/// Names what RabbitMQ does not hand over, or does differently.
fn rabbitmq_warnings(old: &Host, queues: &Objects) -> Result<Vec<String>, CtlError> {
    let hashing = old.exchanges()?.into_iter().filter(|(_, it)| it["type"] == "x-consistent-hash");
    let mut warnings = Vec::from_iter(hashing.map(|(name, _)| {
        format!("exchange {name:?} gives most keys another queue on this broker: empty its old queues before its publishers move")
    }));
    if old.listens_for("mqtt") {
        warnings.push(format!("the migration omits {}", retained::OF_RABBITMQ));
    }
    if old.listens_for("stream") && queues.values().any(is_stream) {
        warnings.push("the copy of a stream lacks the compressed batches, filter values and stored offsets of RabbitMQ's stream protocol".to_owned());
    }
    Ok(warnings)
}

fn offset_warnings(old: &Host, queues: &Objects) -> Result<Vec<String>, CtlError> {
    let mut warnings = Vec::new();
    for (name, _) in queues.iter().filter(|(_, it)| is_stream(it)) {
        if !old.stored_offsets(name)?.is_empty() {
            warnings.push(format!(
                "the stored offsets of stream {name:?} do not move: set each with `queues set-offset` before its consumer starts here"
            ));
        }
    }
    Ok(warnings)
}

/// A copy keeps its offset only if the target has not passed it.
fn stream_warnings(queues: &Objects, bridges: &[Value]) -> Vec<String> {
    let warning = |(name, stream): (&String, &Value)| {
        if count(stream, "next_offset") > 0 && bridges.iter().all(|it| super::source_queue(it) != Some(name))
        {
            format!("stream {name:?} has messages already, so the copies may get other offsets")
        } else {
            format!(
                "stream {name:?} keeps its offsets only if its publishers move after all old messages are copied"
            )
        }
    };
    queues.iter().filter(|(_, queue)| is_stream(queue)).map(warning).collect()
}

/// Describes how the bridges change the effect of a binding between two exchanges.
fn binding_warning(binding: &Value, bridged: &Objects) -> Option<String> {
    let [from, to] = ["source", "destination"].map(|field| text(binding, field));
    if binding["destination_type"] != "exchange" {
        None
    } else if bridged.contains_key(to) {
        // Each exchange has its own buffer, and a copy is published to the exchange of its bridge.
        Some(format!(
            "exchange {to:?} is bound to {from:?}: a moved subscriber with a temporary queue sees {to:?} as the exchange \
             of the old broker's messages, and can get them twice if it is bound to both; if that matters, move it \
             together with its publishers"
        ))
    } else {
        // The buffer has this binding too, because a subscriber can appear behind it at any time.
        bridged.contains_key(from).then(|| {
            format!(
                "exchange {to:?} is bound to {from:?} and is not bridged: the old broker no longer returns a mandatory \
                 message that matches this binding and reaches no queue; publishers get such returns again once they move"
            )
        })
    }
}

/// Keeps the objects that both brokers have, and returns a warning for each other queue of the old broker. Each of
/// the `queues` is then listed under the name of its source.
fn keep_common(
    (direction, old): (Direction<'_>, &Host),
    queues: &mut Objects,
    exchanges: &mut Objects,
) -> Result<Vec<String>, CtlError> {
    let (old_queues, old_exchanges) = (old.queues()?, old.exchanges()?);
    exchanges.retain(|name, _| old_exchanges.contains_key(name));
    let sources = old_queues.iter().filter(|(_, it)| is_shared(it));
    *queues = sources
        .filter_map(|(name, _)| Some((name.clone(), queues.get(&merged_name(name))?.clone())))
        .collect();
    let warning = |(name, queue): (&String, &Value)| {
        if name.starts_with(DELAYED_PREFIX) {
            // The old broker routes these messages when they are due, and the other bridges then move them.
            return (total(queue) != Some(0)).then(|| {
                format!("queue {name:?} of the old broker has delayed messages: do not purge it; --finish waits until they are due")
            });
        }
        let advice = if is_shared(queue) { "import it, and repeat this command" } else { "empty it there" };
        // RabbitMQ declares the queue of a clean session as durable, although it ends with its connection.
        let is_clean_session = sessions::is_session(name) && queue["exclusive"] == true;
        (!queues.contains_key(name) && !is_buffer(queue) && !is_private(queue) && !is_clean_session)
            .then(|| format!("queue {name:?} of the old broker is not bridged: {advice}"))
    };
    Ok(old_queues.iter().filter_map(warning).chain(delete_sourceless(direction, &old_queues)?).collect())
}

/// A bridge without a source would keep the copies of the exchange bridges out of its target queue. It stays, with a
/// warning, only if its counts are the proof of a loss that the operator has not accepted.
fn delete_sourceless(direction: Direction<'_>, old_queues: &Objects) -> Result<Vec<String>, CtlError> {
    let bridges = direction.new.bridges(|it| {
        is_forward(it)
            && it["state"] == "retrying"
            && super::source_queue(it).is_some_and(|name| !old_queues.contains_key(name))
            && it["definition"]["delete_with_source"] != true
    })?;
    let (mut found, mut warnings) = (Comparison::default(), Vec::new());
    if !bridges.is_empty() {
        direction.compare_counts(&mut found)?;
    }
    for bridge in &bridges {
        let name = format!("messages:{}", super::source_queue(bridge).unwrap_or_default());
        match found.differences.iter().find(|(it, _)| *it == name && !direction.options.accept.contains(it)) {
            Some((_, detail)) => warnings.push(format!(
                "the brokers differ in {name:?}: {detail}, and the old queue is gone; add --accept NAME to delete its bridge"
            )),
            None => direction.new.delete("bridges", name_of(bridge))?,
        }
    }
    Ok(warnings)
}

/// Removes the temporary queues of subscribers that have moved, because a bridge would interrupt their copies.
fn skip_subscribers(queues: &mut Objects, bridges: &[Value]) -> Vec<String> {
    let is_subscription = |name: &String, queue: &mut Value| {
        let is_bridged = bridges.iter().any(|it| super::source_queue(it) == Some(name) && !has_ended(it));
        queue["auto_delete"] == true
            && queue["durable"] != true
            && count(queue, "consumers") > 0
            && !is_bridged
    };
    let warning =
        |(name, _)| format!("temporary queue {name:?} is not bridged: add --old-api if both brokers have it");
    queues.extract_if(.., is_subscription).map(warning).collect()
}

fn queue_bridge(source: &str, queue: &Value, remote: &Value) -> Value {
    if is_stream(queue) {
        return json!({
            "from": { "remote": remote, "queue": source },
            "to": { "queue": name_of(queue) },
            "copy_stream": true, "trust_user_id": true, "keep_routing_key": true,
        });
    }
    json!({
        "from": { "remote": remote, "queue": source },
        "to": { "queue": name_of(queue) },
        "when": "consumers",
        "trust_user_id": true,
        "keep_routing_key": true,
        "wait_for_room": true,
        "delete_with_source": queue["auto_delete"] == true || queue["durable"] != true,
    })
}

fn exchange_bridge(name: &str, remote: &Value) -> Value {
    json!({
        "from": { "remote": remote, "exchange": name, "keys": "follow" },
        "to": { "exchange": name },
        "trust_user_id": true,
        "skip_bridged_queues": true,
    })
}
