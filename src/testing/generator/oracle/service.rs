//! Service: the broker refuses a publish or ends a consumer only for a cause, and nothing that a plan does to its own
//! queues stops another application.

use crate::http::text;
use crate::model::{Message, Model, TOLERANCE};
use crate::plan::{MIB, Protocol, Role, User};
use crate::report::{Checked, reach, record};
use crate::world::World;
use serde_json::json;

/// While a plan has published less, no broker is short of memory or disk.
const LITTLE: u64 = 4 * MIB;
/// So many listeners take little memory.
const FEW: u64 = 50;
/// Milliseconds within which a shortage that stops clients raises an alarm.
pub const ALARMED_AFTER: u64 = 20_000;
/// More than the broker keeps with each message.
const OVERHEAD: u64 = 1_000;
/// Milliseconds within which a message with a short delay must be there.
const PROMPT: u64 = 5_000;
const BYSTANDER: &str = "/api/queues/%2F/bystander";

/// Whether the clients have asked for so much that the broker may be short of something.
pub fn may_be_short(model: &Model) -> bool {
    let listeners: u64 = model.connections.iter().filter_map(|it| it.subscriptions).map(|it| it.max(1)).sum();
    let copies = |it: &Message| it.entries.iter().map(|it| model.copies(it)).sum::<u64>().max(1) + listeners;
    model.has_quota
        || model.has_neglected_requests
        || listeners > FEW
        || model.messages.iter().map(|it| (it.bytes() + OVERHEAD) * copies(it)).sum::<u64>() > LITTLE
        || model.connections.iter().any(|it| it.leaked_channels > 0)
}

/// Whether a broker without faults may refuse a message.
pub fn may_refuse(model: &Model, message: &Message) -> bool {
    let mut queues = message.entries.iter().map(|entry| &model.queues[entry.queue]);
    model.connections[message.connection].profile.user != User::Administrator
        || message.user_id.is_some()
        || message.odd_header.is_some()
        || message.entries.iter().all(|entry| entry.excuse.is_some())
        || queues.any(|it| it.may_reject() || it.has("x-max-delayed") || it.may_have_gone() || it.is_changing)
        || may_be_short(model)
}

pub fn check_nack(model: &Model, number: usize) {
    let (message, has_listeners) =
        (&model.messages[number], model.connections.iter().any(|it| it.subscriptions.is_some()));
    let is_spared = !model.connections[message.connection].is_doubtful()
        && !has_listeners
        && !message.is_retained
        && message.entries.iter().all(|it| model.fails_over(it.queue));
    if (model.is_undisturbed() || is_spared) && !may_refuse(model, message) {
        record("service: a publish is refused without a cause", format_args!("message {number}"));
    }
}

/// Judges the broker's end of a connection that has no request under way.
pub fn check_end(model: &Model, number: usize) {
    let connection = &model.connections[number];
    let is_kept = |queue: usize| {
        let state = &model.queues[queue];
        let outlasts_owner = connection.profile.protocol == Protocol::Amqp091 && !state.queue.is_auto_delete;
        // A later link takes a durable subscription over.
        let is_contested = state.queue.role == Role::Subscription(Protocol::Amqp10)
            && model.all_consumers(queue).count() > 1;
        state.keeps_consumers()
            && !is_contested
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

/// An application with a queue of its own delays a message and gets it, which needs the timers too. Only an alarm may
/// stop it.
pub fn check_bystander(world: &mut World) -> Checked {
    // The alarm of a disk that has hung outlasts its fault.
    let is_recent =
        world.model.faults.last().is_some_and(|it| it.end.saturating_add(TOLERANCE) > world.now());
    if is_recent {
        world.run_until(TOLERANCE, |_| false)?;
    }
    if world.fault.is_some() || world.is_rabbitmq || world.model.has_quota {
        return Ok(());
    }
    let end = world.now() + if may_be_short(&world.model) { ALARMED_AFTER } else { 0 };
    while let Some(failure) = use_own_queue(world)? {
        if world.has_alarm()? {
            return Ok(());
        } else if world.now() > end {
            let cause =
                if world.model.has_neglected_requests { " behind neglected HTTP requests" } else { "" };
            record(format!("service: an unrelated application is not served{cause}"), failure);
            return Ok(());
        }
        world.run_until(TOLERANCE, |_| false)?;
    }
    reach("bystander: served".to_owned());
    Ok(())
}

/// Returns what has failed.
fn use_own_queue(world: &mut World) -> Checked<Option<String>> {
    // All queues share the memory for delayed messages.
    let may_refuse = may_be_short(&world.model)
        && (world.model.messages.iter().any(|it| it.delay > 0)
            || world.model.queues.iter().any(|it| it.has("x-delayed-retry-min")));
    let properties =
        json!({"delivery_mode": 2, "headers": {"x-opt-delivery-delay": if may_refuse { 0 } else { 50 }}});
    let requests = [
        (format!("PUT {BYSTANDER}"), json!({"durable": true})),
        (
            "POST /api/exchanges/%2F/amq.default/publish".to_owned(),
            json!({"routing_key": "bystander", "payload": "unrelated", "properties": properties}),
        ),
        (format!("POST {BYSTANDER}/get"), json!({"count": 100, "ackmode": "ack_requeue_false"})),
        (format!("DELETE {BYSTANDER}"), json!({})),
    ];
    for (request, body) in requests {
        let end = world.now() + PROMPT;
        loop {
            match world.http_as(User::Administrator, world.healthy_node(), &request, &body.to_string())? {
                (200..300, body) if body != b"[]" => break,
                (200, _) if world.now() < end => world.run_until(100, |_| false)?,
                (status, body) => return Ok(Some(format!("{request}: {status} {}", text(&body)))),
            };
        }
    }
    Ok(None)
}
