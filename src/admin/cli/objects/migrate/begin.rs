//! Creates a bridge for each queue and exchange of a migration, and warns about those that get none.

use super::host::{Host, Objects, is_buffer, is_shared, is_stream, keeps_last_values};
use super::{
    EXCHANGE_PREFIX, QUEUE_PREFIX, bridge_name, count, has_prefix, imported, is_forward, is_return, report,
    unmet,
};
use crate::api::CtlError;
use crate::objects::Call;
use crate::objects::bridges::{name_of, wait_until_started};
use serde_json::{Value, json};

/// A binding to an exchange of another type would take messages away from the old queues instead of copying them.
const COPYING_TYPES: [&str; 4] = ["direct", "topic", "fanout", "headers"];
/// The exchanges that brokers have for themselves.
const OWN_EXCHANGES: [&str; 5] = ["qmf.", "qpid.", "amq.failover", "amq.rabbitmq.", "federation: "];

pub(super) fn run(
    call: &Call<'_>,
    (new, old): (&Host, Option<&Host>),
    remote: &Value,
) -> Result<String, CtlError> {
    if !new.bridges(is_return)?.is_empty() {
        return Err(unmet("messages are returning to the old broker: repeat --abandon first".to_owned()));
    }
    let (mut queues, mut exchanges) = (new.queues()?, new.exchanges()?);
    queues.retain(|_, queue| is_shared(queue));
    exchanges.retain(|_, exchange| is_copied(exchange, remote));
    if queues.is_empty() && exchanges.keys().all(|name| name.starts_with("amq.")) {
        return Err(unmet(format!(
            "virtual host {:?} has no queues and no exchanges: import the definitions first",
            new.vhost
        )));
    }
    let mut warnings = match old {
        Some(old) => keep_common((new, old), &mut queues, &mut exchanges)?,
        None => skip_subscribers(&mut queues, &new.bridges(is_forward)?),
    };
    warnings.extend(stream_warnings(&queues, &new.bridges(is_forward)?));
    // The queue bridges come first, because the exchange bridges leave out the queues that have one.
    let of_queues =
        queues.iter().map(|(name, it)| (bridge_name(QUEUE_PREFIX, name), queue_bridge(it, remote)));
    let of_exchanges =
        exchanges.keys().map(|it| (bridge_name(EXCHANGE_PREFIX, it), exchange_bridge(it, remote)));
    for (name, definition) in of_queues.chain(of_exchanges) {
        new.api.put(&new.path("bridges", &name), &definition)?;
        eprintln!("set bridge {name:?}");
    }
    wait_until_started("set", || new.bridges(is_forward))?;
    warnings.extend(queues.values().filter(|it| it["auto_delete"] == true).map(|it| {
        format!(
            "queue {:?} is auto-delete: stop its last old consumer only after a new one receives messages",
            name_of(it)
        )
    }));
    warnings.extend(queues.values().filter(|it| keeps_last_values(it)).map(|it| {
        format!("queue {:?} keeps last values: empty the old queue before its publishers move", name_of(it))
    }));
    warnings.extend(imported::warnings_at_start(&new.bridges(|_| true)?));
    let (queues, exchanges) = (queues.len(), exchanges.len());
    let summary = format!(
        "bridged queues: {queues}; bridged exchanges: {exchanges}\n\
         Now move the consumers, move the publishers, and run this command with --finish."
    );
    Ok(report(call, json!({ "queues": queues, "exchanges": exchanges }), summary, &warnings))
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

fn is_copied(exchange: &Value, remote: &Value) -> bool {
    let is_missing_in_qpidd = remote["protocol"] == "0-10" && name_of(exchange) == "amq.headers";
    let is_own = name_of(exchange).is_empty() || has_prefix(exchange, &OWN_EXCHANGES) || is_missing_in_qpidd;
    let routes_by = if exchange["type"] == "x-delayed-message" {
        &exchange["arguments"]["x-delayed-type"]
    } else {
        &exchange["type"]
    };
    COPYING_TYPES.iter().any(|kind| routes_by == kind) && exchange["internal"] != true && !is_own
}

/// Keeps the objects that both brokers have, and returns a warning for each other queue of the old broker.
fn keep_common(
    (new, old): (&Host, &Host),
    queues: &mut Objects,
    exchanges: &mut Objects,
) -> Result<Vec<String>, CtlError> {
    let (old_queues, old_exchanges) = (old.queues()?, old.exchanges()?);
    exchanges.retain(|name, _| old_exchanges.contains_key(name));
    queues.retain(|name, _| old_queues.get(name).is_some_and(is_shared));
    // A bridge without a source would keep the copies of the exchange bridges out of its target queue.
    let has_no_source =
        |it: &Value| super::source_queue(it).is_some_and(|name| !old_queues.contains_key(name));
    for bridge in new.bridges(|it| is_forward(it) && it["state"] == "retrying" && has_no_source(it))? {
        new.delete("bridges", name_of(&bridge))?;
    }
    let warning = |(name, queue): (&String, &Value)| {
        let is_temporary = queue["exclusive"] == true && queue["durable"] != true;
        let advice = if is_shared(queue) { "import it, and repeat this command" } else { "empty it there" };
        (!queues.contains_key(name) && !is_buffer(queue) && !is_temporary)
            .then(|| format!("queue {name:?} of the old broker is not bridged: {advice}"))
    };
    Ok(old_queues.iter().filter_map(warning).collect())
}

/// Removes the temporary queues of subscribers that have moved, because a bridge would interrupt their copies.
fn skip_subscribers(queues: &mut Objects, bridges: &[Value]) -> Vec<String> {
    let is_subscription = |name: &String, queue: &mut Value| {
        let is_bridged = bridges.iter().any(|it| super::source_queue(it) == Some(name));
        queue["auto_delete"] == true
            && queue["durable"] != true
            && count(queue, "consumers") > 0
            && !is_bridged
    };
    let warning =
        |(name, _)| format!("temporary queue {name:?} is not bridged: add --old-api if both brokers have it");
    queues.extract_if(.., is_subscription).map(warning).collect()
}

fn queue_bridge(queue: &Value, remote: &Value) -> Value {
    if is_stream(queue) {
        return json!({
                    "from": { "remote": remote, "queue": name_of(queue) },
                    "to": { "queue": name_of(queue) },
                    "copy_stream": true, "trust_user_id": true, "keep_routing_key": true,
        });
    }
    json!({
        "from": { "remote": remote, "queue": name_of(queue) },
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
