//! Fate: each accepted message is held, consumed, or discarded for a reason that the user chose. Each duplicate has a cause.

use super::reasons::Reasons;
use super::{effects, jobs};
use crate::model::{Delivery, Entry, Message, Model, Outcome, QueueState, Status, TOLERANCE};
use crate::plan::{Publishing, Revocation, Role};
use crate::report::{reach, record};
use serde_json::Value;

const LOSS: &str = "fate: an accepted message or its queue is lost";

/// Judges a delivery from a queue when it arrives.
pub fn check_delivery(model: &Model, number: usize, queue: usize, now: u64) {
    let Message { sent_at, delay, .. } = model.messages[number];
    let detail = format_args!("message {number} of {sent_at} ms from queue {queue} at {now} ms");
    if now + TOLERANCE < sent_at + delay && !model.queues[model.source(queue)].is_stream() {
        record("fate: a delay ends early", detail);
    }
    if model.prepared.contains(&number) {
        record("fate: a message is delivered before the commit of its branch", detail);
    }
    if model.queues[queue].paused_since.is_some_and(|first| number >= first) {
        record("fate: a paused queue delivers", detail);
    }
}

fn must_exist(state: &QueueState) -> bool {
    !state.may_be_gone && !state.is_changing
}

/// The broker cancels a consumer only if its queue has gone, or for a timeout.
pub fn check_cancellation(model: &Model, queue: usize) {
    if model.queues[queue].keeps_consumers() {
        record(LOSS, format_args!("a consumer of queue {queue} is cancelled"));
    }
}

/// `listed` is the broker's list of queues.
pub fn check_queues(model: &Model, listed: &[Value]) {
    for (queue, state) in model.queues.iter().enumerate().filter(|(_, it)| it.is_declared && must_exist(it)) {
        if !listed.iter().any(|it| it["name"] == *state.queue.name) {
            record(LOSS, format_args!("queue {queue} is not listed"));
        }
    }
}

/// The broker returns a message only if no queue is bound for it.
pub fn check_return(model: &Model, number: usize) {
    let (mut entries, sent_at) = (model.messages[number].entries.iter(), model.messages[number].sent_at);
    let was_there = |state: &QueueState| {
        must_exist(state) && state.removals.iter().all(|it| it.deleted_at.is_none() || it.until < sent_at)
    };
    if entries.any(|it| it.excuse.is_none() && was_there(&model.queues[it.queue])) {
        record(LOSS, format_args!("message {number} is returned"));
    }
}

/// The messages that have not reached a consumer.
#[derive(Default)]
pub struct Losses {
    /// Those that the broker must have counted as discards.
    pub counted: u64,
    /// Those from before the last change of settings that a length limit or a time to live has removed.
    pub by_limits: u64,
    /// Those that were waiting in its retry queue at the last change of that queue's settings, and have expired there.
    pub in_retry_queue: u64,
}

fn check_duplicates(chain: &[Reasons<'_>], message: &Message, entry: &Entry) -> Result<(), &'static str> {
    let (Reasons { model, state, .. }, deliveries) = (&chain[0], &entry.deliveries);
    // A crash or a failover can repeat the step from one queue to another, and each result is a new message.
    let has_moved =
        deliveries.iter().any(|it| it.queue != entry.queue) || state.retries > 0 || message.is_retained;
    // A queue delivers before its disk has the message, and an MQTT client repeats what was not confirmed. Only a
    // subscriber with QoS 2 is spared that duplicate.
    let is_repeated = model.connections[message.connection].profile.publishing == Publishing::ExactlyOnce
        && message.confirmed_at.is_none_or(|at| deliveries[0].at < at)
        && !state.queue.has_qos_2;
    // A backup knows neither the MQTT packets that were sent after it, nor what a delayed exchange has routed since.
    let is_during_backup = || model.faults.iter().any(|it| it.contains(&deliveries[0].at));
    let is_restored =
        model.is_restored && (message.is_held() || (state.queue.role == Role::Session && is_during_backup()));
    if (has_moved || is_repeated || is_restored) && !model.is_undisturbed() {
        return Ok(());
    }
    let unflagged =
        |link: &Reasons<'_>| entry.deliveries_from(link.queue).filter(|it| !it.is_flagged).count();
    let lasting = deliveries.iter().filter(|it| {
        matches!(it.outcome, Outcome::Held | Outcome::Consumed)
            && !model.connections[it.connection].is_doubtful()
    });
    let returns = |first: &Delivery| {
        first.outcome == Outcome::Consumed
            && model.is_heard(first)
            && deliveries.last().is_some_and(|last| last.at > first.settled_at + TOLERANCE)
    };
    if chain.iter().any(|link| unflagged(link) > 1 + state.retries) {
        Err("fate: a duplicate is not flagged")
    } else if state.may_time_out() {
        Ok(())
    } else if lasting.count() > 1 && !model.has_failed_over {
        Err("fate: a duplicate has no cause")
    } else if deliveries.iter().any(returns) {
        Err("fate: an acknowledged message returns")
    } else {
        Ok(())
    }
}

fn describe_forbidden_bridge(model: &Model) -> &'static str {
    if model.revoked.is_some_and(|it| it.kind == Revocation::ReplaceUser) {
        "access: a bridge continues with the rights of a new user of the same name"
    } else {
        "access: a bridge continues after a revocation"
    }
}

fn describe_early_death(chain: &[Reasons<'_>], message: &Message) -> &'static str {
    match chain {
        [first, ..] if first.is_bridge_forbidden(message) => describe_forbidden_bridge(first.model),
        [source, target, ..] if source.state.is_bridged && target.state.dead_letters_refusals() => {
            "fate: a full queue dead-letters each attempt of a bridge"
        }
        _ => "fate: a dead letter has no reason",
    }
}

fn check_deliveries(chain: &[Reasons<'_>], message: &Message, entry: &Entry) -> Result<(), String> {
    let Some(first) = entry.deliveries.first() else { return Ok(()) };
    reach(format!("fate: {}", if first.queue == entry.queue { "delivered" } else { "dead letter" }));
    let has_reasons = |delivery: &Delivery| {
        let mut earlier = chain.iter().take_while(|link| link.queue != delivery.queue);
        earlier.all(|link| link.may_pass(message, entry, delivery.at))
    };
    if let Status::Void(reason) = message.status {
        Err(format!("fate: a message is delivered although {reason}"))
    } else if entry.is_purged {
        Err("fate: a purged message is delivered".to_owned())
    } else if !entry.deliveries.iter().all(has_reasons) {
        Err(describe_early_death(chain, message).to_owned())
    } else if chain.iter().any(|link| link.state.is_stream() || link.state.is_bridged) {
        Ok(())
    } else {
        Ok(check_duplicates(chain, message, entry)?)
    }
}

/// Whether a dead letter may be a cycle, or may be refused, when it returns to its first queue.
fn may_end_in_loop(first: &Reasons<'_>, message: &Message, entry: &Entry) -> bool {
    first.death(message, entry, first.now) != Some(Reasons::REJECTED)
        || (first.may_be_full && first.state.may_reject())
        || first.state.may_have_gone()
}

/// Whether a rejection had put an entry into the retry queue when that was last changed.
fn has_awaited_change(chain: &[Reasons<'_>], message: &Message, entry: &Entry) -> bool {
    let [first, second] = chain else { return false };
    let last = entry.deliveries.last().zip(second.state.promise);
    second.state.queue.is_retry_queue
        && !may_end_in_loop(first, message, entry)
        && !first.state.has_unseen_rejections
        && last.is_some_and(|(it, promise)| {
            it.outcome == Outcome::Rejected && first.model.is_heard(it) && it.settled_at + 20 < promise.at
        })
        && first.model.all_consumers(second.queue).count() <= 1
}

/// Follows an entry that no consumer has got. Returns the position in the chain at which it may have ended, and why.
fn explain(
    chain: &[Reasons<'_>],
    (number, message, entry): (usize, &Message, &Entry),
) -> Result<(usize, &'static str), &'static str> {
    let model = chain[0].model;
    let mut loss = LOSS;
    for (position, link) in chain.iter().enumerate() {
        let is_routed = link.state.routed_since.is_some_and(|first| number >= first);
        let death = link.death(message, entry, link.now);
        if let Some(reason) = link.discard(number, message, entry).or(death.filter(|_| !is_routed)) {
            return Ok((position, reason));
        } else if !link.may_pass(message, entry, link.now) {
            break;
        } else if link.state.queue.is_retry_queue && may_end_in_loop(&chain[0], message, entry) {
            return Ok((position, "dropped in a retry loop"));
        }
        loss = "fate: a dead letter is lost";
    }
    let is_full_or_down =
        chain[0].may_refuse_for_good() || (model.has_failed_over && !model.fails_over(entry.queue));
    Err(if message.is_retained && message.delay > 0 && is_full_or_down {
        "fate: a delayed retained message misses a queue that is full or down"
    } else if chain[0].is_bridge_forbidden(message) {
        describe_forbidden_bridge(model)
    } else {
        loss
    })
}

fn check_queue(model: &Model, queue: usize, now: u64) -> Losses {
    let chain = Reasons::for_chain(model, queue, now);
    effects::check_deduplication(&chain[0]);
    // Otherwise an entry may also have ended in a later queue.
    let (mut losses, is_plain) = (
        Losses::default(),
        chain.len() <= 2 && chain[1..].iter().all(|it| model.all_consumers(it.queue).count() <= 1),
    );
    let may_lack_route = |it: &QueueState| it.routed_since.is_none() || model.has_retry_loop(queue);
    let may_wait = chain.iter().any(|Reasons { state, .. }| {
        state.may_never_accept()
            || state.queue.role == Role::Copies
            || (state.had("x-dead-letter-strategy", "at-least-once") && may_lack_route(state))
    });
    let promised = model.queues[queue].promise.map_or(0, |promise| promise.messages);
    for (number, message, entry) in model.entries(queue) {
        let detail = format_args!("message {number} in queue {queue}: {message:?}");
        if let Err(condition) = check_deliveries(&chain, message, entry) {
            record(condition, detail);
        }
        if entry.is_consumed() || !message.status.is_accepted() {
            continue;
        }
        let reached = 1 + chain.iter().take_while(|link| link.may_pass(message, entry, now)).count();
        if let Some(reason) = chain.iter().take(reached).find_map(|link| link.absence(message, entry)) {
            reach(format!("fate: {reason}"));
            continue;
        }
        losses.counted += u64::from(message.status == Status::Confirmed && !may_wait);
        match explain(&chain, (number, message, entry)) {
            Ok((position, reason)) => {
                // A preview does not count what expires by its own time to live.
                let has_expired = reason == "expired" && chain[0].state.has("x-message-ttl");
                let is_by_limit = position == 0 && (has_expired || reason == Reasons::LENGTH_LIMIT);
                // A lower length limit counts the unacknowledged messages too.
                let is_announced = (reason == Reasons::LENGTH_LIMIT
                    && entry.deliveries.iter().all(|it| it.outcome == Outcome::Held))
                    || !chain[0].may_be_delivered(entry);
                losses.by_limits += u64::from(is_by_limit && is_plain && number < promised && is_announced);
                losses.in_retry_queue += u64::from(
                    position == 1 && reason == "expired" && has_awaited_change(&chain, message, entry),
                );
                reach(format!("fate: {reason}"));
            }
            Err(condition) => record(condition, detail),
        }
    }
    losses
}

/// Whether a message that no consumer has got cannot have been in its queue, because it has no reason to be missing.
pub(super) fn was_never_stored(chain: &[Reasons<'_>], number: usize, message: &Message) -> bool {
    message.entries.iter().all(|entry| {
        entry.deliveries.is_empty()
            && chain.iter().all(|link| link.absence(message, entry).is_none())
            && explain(chain, (number, message, entry)).is_err()
    })
}

/// Judges all messages, after every queue has been drained. Returns the losses of each queue.
pub fn check_all(model: &mut Model, now: u64) -> Vec<Losses> {
    model.end_run();
    jobs::check(model, now);
    (0..model.queues.len()).map(|queue| check_queue(model, queue, now)).collect()
}
