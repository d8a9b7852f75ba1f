//! Service: the broker refuses a publish or ends a consumer only for a cause, and nothing that a plan does to its own
//! queues stops another application.

use crate::model::{Message, Model, TOLERANCE};
use crate::plan::{MIB, Protocol, User};
use crate::report::{Checked, reach, record};
use crate::world::World;
use serde_json::json;

/// While a plan has published less, no broker is short of memory or disk.
const LITTLE: u64 = 4 * MIB;
/// More than the broker keeps with each message.
const OVERHEAD: u64 = 1_000;
/// Milliseconds within which a message with a short delay must be there.
const PROMPT: u64 = 5_000;
const BYSTANDER: &str = "/api/queues/%2F/bystander";

/// Whether the clients have asked for so much that the broker may be short of something.
pub fn may_be_short(model: &Model) -> bool {
    let bytes = |it: &Message| (it.bytes() + OVERHEAD) * it.entries.len().max(1) as u64;
    model.has_quota
        || model.messages.iter().map(bytes).sum::<u64>() > LITTLE
        || model.connections.iter().any(|it| it.leaked_channels > 0)
}

/// Whether a broker without faults may refuse a message.
pub fn may_refuse(model: &Model, message: &Message) -> bool {
    let mut queues = message.entries.iter().map(|entry| &model.queues[entry.queue]);
    model.connections[message.connection].profile.user != User::Administrator
        || message.user_id.is_some()
        || message.entries.iter().all(|entry| entry.excuse.is_some())
        || queues.any(|it| it.may_reject() || it.has("x-max-delayed") || it.may_have_gone() || it.is_changing)
        || may_be_short(model)
}

pub fn check_nack(model: &Model, number: usize) {
    if model.is_undisturbed() && !may_refuse(model, &model.messages[number]) {
        record("service: a publish is refused without a cause", format_args!("message {number}"));
    }
}

/// Judges the broker's end of a connection that has no request under way.
pub fn check_end(model: &Model, number: usize) {
    let connection = &model.connections[number];
    let is_kept = |queue: usize| {
        let state = &model.queues[queue];
        let outlasts_owner = connection.profile.protocol == Protocol::Amqp091 && !state.queue.is_auto_delete;
        state.keeps_consumers()
            && !state.has("x-expires")
            && (!state.queue.is_local() || !model.has_failed_over || outlasts_owner)
    };
    if connection.profile.user == User::Administrator
        && connection.has_opened
        && !connection.is_doubtful()
        && !connection.has_published
        && !connection.consumers.is_empty()
        && connection.consumers.iter().all(|it| is_kept(it.queue) && !it.settling.is_worker())
    {
        record("service: a consumer is disconnected without a cause", format_args!("connection {number}"));
    }
}

/// An application with a queue of its own delays a message and gets it, which needs the timers too.
pub fn check_bystander(world: &mut World) -> Checked {
    // The alarm of a disk that has hung outlasts its fault.
    let is_recent =
        world.model.faults.last().is_some_and(|it| it.end.saturating_add(TOLERANCE) > world.now());
    if is_recent {
        world.run_until(TOLERANCE, |_| false)?;
    }
    if world.fault.is_some() || world.is_rabbitmq || may_be_short(&world.model) {
        return Ok(());
    }
    let node = world.healthy_node();
    world.demand(node, &format!("PUT {BYSTANDER}"), r#"{"durable": true}"#)?;
    let properties = json!({"delivery_mode": 2, "headers": {"x-opt-delivery-delay": 50}});
    let message = json!({"routing_key": "bystander", "payload": "unrelated", "properties": properties});
    world.demand(node, "POST /api/exchanges/%2F/amq.default/publish", &message.to_string())?;
    let (end, get) = (world.now() + PROMPT, json!({"count": 1, "ackmode": "ack_requeue_false"}).to_string());
    while world.demand(node, &format!("POST {BYSTANDER}/get"), &get)? == b"[]" {
        if world.now() > end {
            record("service: the delay of an unrelated message does not end", node);
            break;
        }
        world.run_until(100, |_| false)?;
    }
    reach("bystander: served".to_owned());
    world.demand(node, &format!("DELETE {BYSTANDER}"), "").map(drop)
}
