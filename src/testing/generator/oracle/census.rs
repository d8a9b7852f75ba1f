//! Census: without faults, the broker reports as many messages in each queue as the model expects now. The two bounds are
//! equal unless the manual leaves something open, such as which consumer was faster than an expiry.

use super::reasons::Reasons;
use crate::client::Client;
use crate::model::{Entry, Message, Model, Outcome, Status, TOLERANCE};
use crate::plan::{Role, Step};
use crate::report::{Checked, reach, record};
use crate::world::World;
use serde_json::Value;
use std::ops::RangeInclusive;

/// Milliseconds within which the statistics follow the queues.
const UPDATED_AFTER: u64 = 10_000;

fn has_left(reasons: &Reasons<'_>, message: &Message, entry: &Entry) -> bool {
    let is_settled = entry.deliveries.last().is_some_and(|it| {
        matches!(it.outcome, Outcome::Consumed | Outcome::Rejected) && reasons.model.is_heard(it)
    });
    entry.is_purged
        || (is_settled
            && reasons.state.retries == 0
            && !reasons.state.may_time_out()
            && !reasons.state.is_moving)
        || reasons.has_expired(message, entry, reasons.now)
}

/// The ready and the unacknowledged messages that a queue may have.
fn expect(model: &Model, queue: usize, now: u64) -> RangeInclusive<u64> {
    let (reasons, state) = (Reasons::new(model, queue, now), &model.queues[queue]);
    let (mut least, mut most, mut fitting, mut is_plain) =
        (0, 0, 0, model.all_consumers(queue).next().is_none());
    for (number, message, entry) in model.entries(queue) {
        let is_open = model.connections[message.connection].uncommitted.binary_search(&number).is_ok();
        let is_waiting = now + TOLERANCE < message.sent_at + message.delay;
        if is_open || is_waiting || matches!(message.status, Status::Void(_)) {
            continue;
        }
        most += u64::from(!has_left(&reasons, message, entry));
        let is_due = message.is_confirmed_before(now.saturating_sub(message.delay + TOLERANCE));
        let may_wait = (message.delay > 0 && !is_due)
            || (state.has("x-delayed-retry-min") && reasons.may_be_delivered(entry));
        let is_there = message.status == Status::Confirmed
            && !may_wait
            && !entry.is_consumed()
            && reasons.absence(message, entry).or(reasons.discard(number, message, entry)).is_none();
        match reasons.death(message, entry, now) {
            None if is_there => least += 1,
            Some(Reasons::LENGTH_LIMIT) if is_there => fitting += 1,
            _ => is_plain = false,
        }
    }
    if is_plain && state.retries == 0 && !state.has("x-max-length-bytes") {
        least += state.least("x-max-length").map_or(0, |limit| limit.min(fitting));
        most = state.fixed("x-max-length").map_or(most, |limit| limit.min(most)).max(least);
    }
    least..=most
}

/// The messages that must be waiting in a queue for the end of their delay.
fn least_delayed(model: &Model, queue: usize, now: u64) -> u64 {
    let reasons = Reasons::new(model, queue, now);
    let waits = |(number, message, entry): &(usize, &Message, &Entry)| {
        now + TOLERANCE < message.sent_at + message.delay
            && message.status.is_accepted()
            && !message.is_held()
            && reasons.discard(*number, message, entry).is_none()
    };
    if reasons.state.may_have_gone() { 0 } else { model.entries(queue).filter(waits).count() as u64 }
}

/// Compares the queues with the model, if nothing is under way.
pub fn check(world: &mut World) -> Checked {
    if !world.model.is_undisturbed() || world.clients.iter().any(Client::is_waiting) || world.has_alarm()? {
        return Ok(());
    }
    let end = world.now() + UPDATED_AFTER;
    let is_counted = |queue: &usize| {
        let state = &world.model.queues[*queue];
        matches!(state.queue.role, Role::Work | Role::Session) && !state.is_bridged && !state.is_stream()
    };
    let mut open: Vec<usize> = (0..world.model.queues.len()).filter(is_counted).collect();
    loop {
        let listed: Vec<Value> =
            world.get(world.healthy_node(), "/api/queues?columns=name,messages,messages_delayed")?;
        let (model, now) = (&world.model, world.now());
        open.retain(|queue| {
            let Some(found) = listed.iter().find(|it| it["name"] == *model.queues[*queue].queue.name) else {
                return false;
            };
            let delayed =
                (found["messages_delayed"].as_u64().unwrap_or(0), least_delayed(model, *queue, now));
            let (found, expected) = (found["messages"].as_u64(), expect(model, *queue, now));
            let is_right = found.is_some_and(|found| expected.contains(&found)) && delayed.0 >= delayed.1;
            if is_right {
                reach(format!(
                    "census: {}",
                    if expected.start() == expected.end() { "exact" } else { "within bounds" }
                ));
            } else if now > end {
                let side = if found > Some(*expected.end()) { "many" } else { "few" };
                record(
                    format!("census: a queue has too {side} messages"),
                    format_args!("{found:?} in queue {queue}, not {expected:?}; delayed: {delayed:?}"),
                );
            }
            !is_right && now <= end
        });
        if open.is_empty() {
            return Ok(());
        }
        world.run_until(500, |_| false)?;
    }
}

/// The queue of a topic subscription keeps nothing for a subscriber that reads, not even what its selector refuses.
pub fn check_subscriptions(world: &mut World) -> Checked {
    let is_growing = |queue: &Value| {
        queue["name"].as_str().is_some_and(|it| it.starts_with("stomp-subscription-"))
            && queue["messages"].as_u64() > Some(0)
    };
    let end = world.now() + UPDATED_AFTER;
    while world.plan.steps.iter().any(|it| matches!(it, Step::Listen { .. }))
        && let listed = world.get::<Vec<Value>>(world.healthy_node(), "/api/queues?columns=name,messages")?
        && let Some(queue) = listed.iter().find(|it| is_growing(it))
    {
        if world.now() > end {
            record("census: the queue of a subscription keeps messages", queue);
            break;
        }
        world.run_until(1_000, |_| false)?;
    }
    Ok(())
}
