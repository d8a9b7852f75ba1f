//! Fate: each accepted message is held, consumed, or discarded for a reason that the user chose. Each duplicate has a cause.

use crate::model::{Entry, Message, Model, Outcome, QueueState, Status, TOLERANCE};
use crate::plan::{Role, Settling};
use crate::report::{reach, record};
use serde_json::Value;
use std::collections::BTreeMap;

/// More than the properties of a message count towards a limit in bytes.
const HEAD_BYTES: u64 = 200;
/// A queue with any of these may drop a message whose id it has seen.
const DEDUPLICATING: [&str; 4] =
    ["x-deduplication-window", "x-message-deduplication", "x-cache-ttl", "x-cache-size"];

/// Judges a delivery from a queue when it arrives.
pub fn check_delivery(model: &Model, number: usize, queue: usize, now: u64) {
    let Message { sent_at, delay, .. } = model.messages[number];
    let detail = format_args!("message {number} of {sent_at} ms from queue {queue} at {now} ms");
    if now + TOLERANCE < sent_at + delay {
        let cause = if model.has_wrong_clock { " by a wrong clock" } else { "" };
        record(format!("fate: a delay ends early{cause}"), detail);
    }
    if model.queues[queue].paused_since.is_some_and(|first| number >= first) {
        record("fate: a paused queue delivers", detail);
    }
}

fn describe_loss(model: &Model, queue: usize) -> &'static str {
    let state = &model.queues[queue];
    if model.has_wrong_clock && (state.has("x-message-ttl") || state.has("x-expires")) {
        "fate: a message or its queue expires early by a wrong clock"
    } else if state.had_paused_consumer && state.has("x-expires") {
        "fate: a queue expires while its consumer's node pauses"
    } else {
        "fate: an accepted message or its queue is lost"
    }
}

fn must_exist(state: &QueueState) -> bool {
    !state.may_be_gone && !state.is_changing
}

/// The broker cancels a consumer only if its queue has gone, or for a timeout.
pub fn check_cancellation(model: &Model, queue: usize) {
    if must_exist(&model.queues[queue]) && !model.queues[queue].may_time_out() {
        record(describe_loss(model, queue), format_args!("a consumer of queue {queue} is cancelled"));
    }
}

/// `listed` is the broker's list of queues.
pub fn check_queues(model: &Model, listed: &[Value]) {
    for (queue, state) in model.queues.iter().enumerate().filter(|(_, it)| it.is_declared && must_exist(it)) {
        if !listed.iter().any(|it| it["name"] == *state.queue.name) {
            record(describe_loss(model, queue), format_args!("queue {queue} is not listed"));
        }
    }
}

/// The broker returns a message only if no queue is bound for it.
pub fn check_return(model: &Model, number: usize) {
    let mut entries = model.messages[number].entries.iter();
    if let Some(entry) = entries.find(|it| it.excuse.is_none() && must_exist(&model.queues[it.queue])) {
        record(describe_loss(model, entry.queue), format_args!("message {number} is returned"));
    }
}

/// The messages that have not reached a consumer.
#[derive(Default)]
pub struct Losses {
    /// Those that the broker must have counted as discards.
    pub counted: u64,
    /// Those that a length limit or a time to live has removed.
    pub by_limits: u64,
}

/// The facts about a queue that decide the fate of its messages.
struct Judge<'a> {
    model: &'a Model,
    queue: usize,
    state: &'a QueueState,
    now: u64,
    may_be_full: bool,
    messages_by_key: BTreeMap<u64, u64>,
    /// The consumers whose connections may have ended with deliveries that no client has seen.
    lost_consumers: u64,
    /// Whether such a consumer may have had no acknowledgements, also in the queue for dead letters.
    may_abandon: bool,
}

impl<'a> Judge<'a> {
    fn new(model: &'a Model, queue: usize, now: u64) -> Judge<'a> {
        let (state, mut messages_by_key) = (&model.queues[queue], BTreeMap::new());
        let (mut messages, mut bytes) = (0, 0);
        for (_, message, _) in model.entries(queue) {
            (messages, bytes) = (messages + 1, bytes + message.size + HEAD_BYTES);
            *messages_by_key.entry(message.key).or_default() += 1;
        }
        let may_be_full = state.least("x-max-length").is_some_and(|limit| messages > limit)
            || state.least("x-max-length-bytes").is_some_and(|limit| bytes > limit);
        let lost = |queue| model.all_consumers(queue).filter(|(it, _)| model.connections[*it].is_doubtful);
        let may_abandon = [queue]
            .into_iter()
            .chain(model.dead_letter_queue(queue))
            .any(|queue| lost(queue).any(|(_, it)| it.settling == Settling::Automatic));
        let lost_consumers = lost(queue).count() as u64;
        Judge { model, queue, state, now, may_be_full, messages_by_key, lost_consumers, may_abandon }
    }

    /// The most deliveries of an entry that may have failed.
    fn failures(&self, entry: &Entry) -> u64 {
        let seen = entry.deliveries.iter().filter(|it| !it.is_dead_letter).count() as u64;
        if self.state.may_time_out() { u64::MAX } else { seen + self.lost_consumers }
    }

    /// Why an entry may have become a dead letter until this time.
    fn death(&self, message: &Message, entry: &Entry, at: u64) -> Option<&'static str> {
        let (state, age) = (self.state, at - message.sent_at + TOLERANCE);
        first_that_applies([
            (entry.deliveries.iter().any(|it| it.outcome == Outcome::Rejected), "rejected"),
            (state.least("x-delivery-limit").is_some_and(|it| self.failures(entry) > it), "delivery limit"),
            (state.least("x-message-ttl").is_some_and(|ttl| message.delay + ttl <= age), "expired"),
            (self.may_be_full && state.may_drop_head(), "length limit"),
        ])
    }

    /// Why an entry may be missing without a count of its queue.
    fn absence(&self, message: &Message, entry: &Entry) -> Option<&'static str> {
        let (state, age) = (self.state, self.now - message.sent_at);
        let is_silent = message.status == Status::Unopposed;
        // The oracle cannot make retries ready in these queues.
        let keeps_retries =
            state.has("x-delayed-retry-min") && (self.may_be_full || state.least("x-message-ttl") == Some(0));
        let has_qos_0 =
            state.queue.role == Role::Session && !message.is_persistent && self.lost_consumers > 0;
        entry.excuse.filter(|excuse| *excuse != Entry::PURGED).or(first_that_applies([
            (message.delay > 0 && message.delay + 9 * TOLERANCE > age, "not due"),
            (keeps_retries && self.failures(entry) > 0, "retry not due"),
            (state.may_be_gone, "queue deleted"),
            (is_silent && self.model.has_failed_over, "not confirmed before a failover"),
            (self.may_abandon || has_qos_0, "lost with a consumer without acknowledgements"),
        ]))
    }

    /// Why a queue may have dropped an entry without making it a dead letter.
    fn discard(&self, message: &Message, entry: &Entry) -> Option<&'static str> {
        let (state, is_silent) = (self.state, message.status == Status::Unopposed);
        let has_twin = self.messages_by_key[&message.key] > 1;
        entry.excuse.or(first_that_applies([
            (is_silent && self.may_be_full && state.may_reject(), "refused by a full queue"),
            (is_silent && message.delay > 0 && state.has("x-max-delayed"), "limit on delays"),
            (has_twin && state.has("x-last-value-key"), "replaced"),
            (has_twin && DEDUPLICATING.iter().any(|name| state.has(name)), "duplicate id"),
        ]))
    }

    fn check_deliveries(&self, message: &Message, entry: &Entry) -> Result<(), String> {
        let Some(first) = entry.deliveries.first() else { return Ok(()) };
        let (model, state) = (self.model, self.state);
        let dead_letter = entry.deliveries.iter().find(|it| it.is_dead_letter);
        let is_refusal = self.may_be_full && state.dead_letters_refusals();
        if let Status::Void(reason) = message.status {
            return Err(format!("fate: a message is delivered although {reason}"));
        } else if entry.is_purged {
            return Err("fate: a purged message is delivered".to_owned());
        } else if dead_letter.is_some_and(|it| !is_refusal && self.death(message, entry, it.at).is_none()) {
            return Err(
                describe_loss(model, self.queue).replace("is lost", "is dead-lettered without a reason")
            );
        }
        // A crash or a failover can repeat a dead letter or its retry, and each of these is a new message.
        if !model.is_undisturbed() && (dead_letter.is_some() || state.retries > 0) {
            return Ok(());
        }
        let unflagged = |is_dead_letter: bool| {
            entry.deliveries.iter().filter(|it| !it.is_flagged && it.is_dead_letter == is_dead_letter).count()
        };
        let lasting = entry.deliveries.iter().filter(|it| {
            matches!(it.outcome, Outcome::Held | Outcome::Consumed)
                && !model.connections[it.connection].is_doubtful
        });
        if unflagged(false).max(unflagged(true)) > 1 + state.retries {
            Err("fate: a duplicate is not flagged".to_owned())
        } else if lasting.count() > 1 && !model.has_failed_over && !state.may_time_out() {
            Err("fate: a duplicate has no cause".to_owned())
        } else {
            reach(format!("fate: {}", if first.is_dead_letter { "dead letter" } else { "delivered" }));
            Ok(())
        }
    }

    fn check_all(&self) -> Losses {
        let mut losses = Losses::default();
        for (number, message, entry) in self.model.entries(self.queue) {
            let detail = format_args!("message {number} in queue {}: {message:?}", self.queue);
            if let Err(condition) = self.check_deliveries(message, entry) {
                record(condition, detail);
            }
            if entry.is_consumed() || !matches!(message.status, Status::Confirmed | Status::Unopposed) {
                continue;
            }
            let absence = self.absence(message, entry);
            losses.counted += u64::from(absence.is_none() && message.status == Status::Confirmed);
            match (absence.or_else(|| self.discard(message, entry)), self.death(message, entry, self.now)) {
                (Some(reason), _) => reach(format!("fate: {reason}")),
                (None, Some(_)) if self.state.routed_since.is_some_and(|first| number >= first) => {
                    record("fate: a dead letter is lost", detail);
                }
                (None, Some(reason)) => {
                    losses.by_limits += u64::from(self.failures(entry) == 0);
                    reach(format!("fate: {reason}"));
                }
                (None, None) if self.model.has_wrong_clock && message.delay > 0 => {
                    record("fate: a delay does not end by a wrong clock", detail);
                }
                (None, None) => record(describe_loss(self.model, self.queue), detail),
            }
        }
        losses
    }
}

fn first_that_applies<const N: usize>(reasons: [(bool, &'static str); N]) -> Option<&'static str> {
    reasons.into_iter().find(|(applies, _)| *applies).map(|(_, reason)| reason)
}

/// Judges all messages, after every queue has been drained. Returns the losses of each queue.
pub fn check_all(model: &Model, now: u64) -> Vec<Losses> {
    (0..model.queues.len()).map(|queue| Judge::new(model, queue, now).check_all()).collect()
}
