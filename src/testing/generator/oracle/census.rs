//! Census: without faults, the broker reports as many messages in each queue as the model expects now. The two bounds are
//! equal unless the manual leaves something open, such as which consumer was faster than an expiry.

use super::definitions;
use super::reasons::Reasons;
use crate::client::{Client, KEEPER, LISTENER};
use crate::model::{Address, Entry, Message, Model, Outcome, Status, TOLERANCE};
use crate::plan::{DELAYED_EXCHANGE, Fault, Role, Step};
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
    // Dead letters need the share for deliveries, which consumers that do not read may hold.
    let may_wait = reasons.may_be_short
        && reasons.state.has("x-dead-letter-exchange")
        && reasons.model.connections.iter().any(|it| it.is_doubtful() && !it.has_ended);
    entry.is_purged
        || (is_settled
            && reasons.state.retries == 0
            && !reasons.state.may_time_out()
            && !reasons.state.is_moving)
        || (reasons.has_expired(message, entry, reasons.now) && !may_wait)
}

/// The ready and the unacknowledged messages that a queue may have.
fn expect(model: &Model, queue: usize, now: u64) -> RangeInclusive<u64> {
    let (reasons, state) = (Reasons::new(model, queue, now), &model.queues[queue]);
    let (mut least, mut most, mut fitting, mut is_plain) =
        (0, 0, 0, model.all_consumers(queue).next().is_none());
    let is_limited = state.has("x-max-length") || state.has("x-max-length-bytes");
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
            // A delayed exchange keeps what a full queue refuses.
            None if is_there && message.is_held() && is_limited => fitting += 1,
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
            && (message.status == Status::Confirmed || model.is_undisturbed())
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
        matches!(state.queue.role, Role::Work | Role::Session | Role::Subscription(_))
            && !state.is_bridged
            && !state.is_stream()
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

/// Messages that are due after the plan are still waiting, whatever has happened to their queues.
pub fn check_scheduled(world: &mut World) -> Checked {
    let end = world.now() + UPDATED_AFTER;
    while world.model.messages.iter().any(|it| world.now() < it.sent_at + it.delay) {
        let listed: Vec<Value> =
            world.get(world.healthy_node(), "/api/queues?columns=name,messages_delayed")?;
        let (model, now) = (&world.model, world.now());
        let is_held = |it: &&Message| {
            matches!(it.address, Address::Delayed(_))
                && it.status == Status::Confirmed
                && now + TOLERANCE < it.sent_at + it.delay
                && it.entries.iter().any(|it| it.excuse.is_none())
        };
        let holder =
            (format!("amq.delayed.{DELAYED_EXCHANGE}"), model.messages.iter().filter(is_held).count() as u64);
        let queues = model
            .queues
            .iter()
            .enumerate()
            .filter(|(_, it)| it.is_declared && !it.is_stream() && it.queue.role != Role::Copies);
        let mut expected =
            queues.map(|(at, it)| (it.queue.name.clone(), least_delayed(model, at, now))).chain([holder]);
        let found = |name: &str| listed.iter().find(|it| it["name"] == name)?["messages_delayed"].as_u64();
        let Some((name, least)) = expected.find(|(name, least)| found(name).unwrap_or(0) < *least) else {
            break;
        };
        if now > end {
            record(
                "fate: a scheduled message is lost",
                format_args!("{:?} in {name}, not {least}", found(&name)),
            );
            break;
        }
        world.run_until(500, |_| false)?;
    }
    Ok(())
}

/// A drained broker starts again from all that the plan has stored, and no message has returned.
pub fn check_after_outage(world: &mut World) -> Checked {
    let total = |world: &mut World| {
        let listed: Vec<Value> =
            world.get(0, "/api/queues?columns=messages,messages_delayed,messages_dlx")?;
        Ok(listed
            .iter()
            .filter_map(Value::as_object)
            .flatten()
            .filter_map(|(_, it)| it.as_u64())
            .sum::<u64>())
    };
    // In a cluster, this costs as much as a short plan.
    let is_drawn = !world.model.is_cluster || world.plan.seed.is_multiple_of(4);
    if !is_drawn || !world.is_simulated || world.has_lost_replicas {
        return Ok(());
    }
    // The wills of the last clients would arrive later.
    let has_wills = world.plan.clients.iter().any(|it| it.has_will);
    world.run_until(2 * TOLERANCE, |_| false)?;
    let was_empty = total(world)? == 0 && !has_wills;
    definitions::remember(world)?;
    world.begin_fault(0, Fault::Outage)?;
    world.run_until(if world.model.is_cluster { 3 * TOLERANCE } else { 0 }, |_| false)?;
    if let returned @ 1.. = total(world)?
        && was_empty
    {
        record("fate: messages return to drained queues after an outage", returned);
    }
    Ok(())
}

/// Whether a listener's selector has refused a message that its queue must still have.
fn must_keep(model: &Model, name: &str) -> bool {
    let connection = name.strip_prefix(KEEPER).and_then(|it| it.split('.').next()?.parse::<usize>().ok());
    let is_kept = |it: &Message, connection: usize| {
        it.status == Status::Confirmed
            && it.connection > connection
            && matches!(it.address, Address::Topic(_))
            && (it.delay, it.time_to_live) == (0, None)
            && !it.key.is_multiple_of(10)
            && !model.connections[it.connection].profile.is_mqtt_3
    };
    model.is_undisturbed() && connection.is_some_and(|at| model.messages.iter().any(|it| is_kept(it, at)))
}

/// The queue of a topic subscription keeps nothing for a subscriber that reads, not even what its selector refuses. Any
/// other queue keeps that.
pub fn check_subscriptions(world: &mut World) -> Checked {
    let end = world.now() + UPDATED_AFTER;
    while world.plan.steps.iter().any(|it| matches!(it, Step::Listen(_))) {
        let listed: Vec<Value> = world.get(world.healthy_node(), "/api/queues?columns=name,messages")?;
        let problem =
            listed.iter().find_map(|queue| match (queue["name"].as_str()?, queue["messages"].as_u64()?) {
                (name, 1..) if name.starts_with("stomp-subscription-") || name.starts_with(LISTENER) => {
                    Some(("census: the queue of a subscription keeps messages", queue))
                }
                (name, 0) if must_keep(&world.model, name) => {
                    Some(("fate: a queue drops what a selector refuses", queue))
                }
                _ => None,
            });
        let Some((condition, queue)) = problem else { break };
        if world.now() > end {
            record(condition, queue);
            break;
        }
        world.run_until(1_000, |_| false)?;
    }
    Ok(())
}
