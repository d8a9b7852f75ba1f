//! The reasons for which the manual lets a message leave a queue without reaching a consumer.

use super::service;
use crate::model::{
    Address, Consumer, Delivery, Entry, Message, Model, Outcome, QueueState, Removal, Right, Status,
    TOLERANCE,
};
use crate::plan::{Protocol, Publishing, Role, Settling, User};
use std::collections::BTreeMap;

/// More than the properties of a message count towards a limit in bytes.
const HEAD_BYTES: u64 = 200;
/// Less than the broker buffers for a consumer.
const LIGHT_BYTES: u64 = 16_000;
/// More milliseconds than a cluster takes to declare a node down.
const NODE_TIMEOUT: u64 = 18_000;
/// A queue with any of these may drop a message whose id it has seen, even if the first one has left.
const WINDOWS: [&str; 3] = ["x-deduplication-window", "x-cache-ttl", "x-cache-size"];

/// The facts about a queue that decide the fate of its messages.
pub struct Reasons<'a> {
    pub model: &'a Model,
    pub queue: usize,
    pub state: &'a QueueState,
    /// The queue to which its messages were published.
    pub source: &'a QueueState,
    pub now: u64,
    pub may_be_full: bool,
    pub may_be_short: bool,
    /// The first of the messages that a stream certainly keeps.
    first_retained: Option<usize>,
    /// Whether only the credit of its consumers limits its deliveries.
    is_light: bool,
    /// The messages with each key that the queue may have stored.
    pub by_key: BTreeMap<u64, Vec<(usize, &'a Message, &'a Entry)>>,
    /// The consumers whose connections may have ended with deliveries that no client has seen.
    lost_consumers: u64,
    /// Those of them whose end counts as a failure.
    failed_consumers: u64,
    /// Those of the queue whose dead letters it takes, if it matters when these have arrived.
    upstream: Option<Box<Reasons<'a>>>,
    /// Whether such a consumer may have had no acknowledgements.
    may_abandon: bool,
}

fn first_that_applies<const N: usize>(reasons: [(bool, &'static str); N]) -> Option<&'static str> {
    reasons.into_iter().find(|(applies, _)| *applies).map(|(_, reason)| reason)
}

/// The end of a connection is a failure for a queue that ends with it.
fn is_spared(model: &Model, queue: usize, connection: usize) -> bool {
    model.connections[connection].is_spared
        && !(model.queues[queue].queue.is_local() && model.has_failed_over)
}

/// The first of the last messages of a stream that fit into it, if all of them have one publisher.
fn first_retained(model: &Model, queue: usize) -> Option<usize> {
    let state = &model.queues[queue];
    let mut room = state
        .least("x-max-length-bytes")
        .filter(|_| state.is_stream() && state.retries == 0 && !state.is_bridged)?;
    let entries: Vec<_> = model.entries(queue).collect();
    let (_, last, _) = entries.last().filter(|(_, it, _)| it.status == Status::Confirmed)?;
    let fitting = entries.iter().rev().take_while(|(_, message, _)| {
        room = room.saturating_sub(message.bytes() + 2 * HEAD_BYTES);
        room > 0 && message.connection == last.connection
    });
    let (first, oldest, _) = fitting.last()?;
    let is_earlier =
        |it: &Message| it.connection == last.connection || it.is_confirmed_before(oldest.sent_at);
    entries.iter().all(|(_, it, _)| is_earlier(it) && !it.is_held() && !it.is_retained).then_some(*first)
}

impl<'a> Reasons<'a> {
    pub const LENGTH_LIMIT: &'static str = "length limit";
    pub const REJECTED: &'static str = "rejected";

    pub fn new(model: &'a Model, queue: usize, now: u64) -> Reasons<'a> {
        let (state, mut by_key) = (&model.queues[queue], BTreeMap::<_, Vec<_>>::new());
        let (mut messages, mut bytes) = (0, 0);
        for entry @ (_, message, _) in
            model.entries(model.source(queue)).filter(|it| !matches!(it.1.status, Status::Void(_)))
        {
            (messages, bytes) = (messages + 1, bytes + message.bytes() + HEAD_BYTES);
            by_key.entry(message.key).or_default().push(entry);
        }
        let may_be_full = state.least("x-max-length").is_some_and(|limit| messages > limit)
            || state.least("x-max-length-bytes").is_some_and(|limit| bytes > limit);
        let lost = || model.all_consumers(queue).filter(|(it, _)| model.connections[*it].is_doubtful());
        let may_abandon = lost().any(|(_, it)| it.settling == Settling::Automatic) && !state.is_stream();
        let (source, lost_consumers) = (&model.queues[model.source(queue)], lost().count() as u64);
        let failed_consumers = lost().filter(|(it, _)| !is_spared(model, queue, *it)).count() as u64;
        let upstream = match state.queue.role {
            Role::DeadLetters { source } if !state.removals.is_empty() => {
                Some(Box::new(Reasons::new(model, source, now)))
            }
            _ => None,
        };
        let may_be_short = service::may_be_short(model);
        let is_light = state.delivers_freely()
            && model.is_undisturbed()
            && !may_be_short
            && bytes < LIGHT_BYTES
            && model.source(queue) == queue
            && !state.is_bridged
            && state.gets == 0
            && state.retries == 0;
        Reasons {
            model,
            queue,
            state,
            source,
            now,
            may_be_full,
            may_be_short,
            first_retained: first_retained(model, queue),
            is_light,
            by_key,
            lost_consumers,
            failed_consumers,
            upstream,
            may_abandon,
        }
    }

    /// Those of a queue, and of the queues for its dead letters.
    pub fn for_chain(model: &'a Model, queue: usize, now: u64) -> Vec<Reasons<'a>> {
        model.chain(queue).map(|link| Reasons::new(model, link, now)).collect()
    }

    /// The queue whose dead letters it takes.
    fn feeder(&self) -> Option<&QueueState> {
        if let Role::DeadLetters { source } = self.state.queue.role {
            Some(&self.model.queues[source])
        } else {
            None
        }
    }

    /// Whether it may refuse a message that its sender does not keep.
    pub fn may_refuse_for_good(&self) -> bool {
        // No strategy keeps a publish that the feeder has refused.
        let is_kept = self.feeder().is_some_and(|it| it.keeps_dead_letters() && !it.dead_letters_refusals())
            && !self.state.may_never_accept();
        self.may_be_full && self.state.may_reject() && !is_kept
    }

    /// Whether a consumer may have had an entry.
    pub fn may_be_delivered(&self, entry: &Entry) -> bool {
        self.lost_consumers > 0
            || entry.deliveries_from(self.queue).next().is_some()
            || self.failures(entry) > 0
    }

    /// The most deliveries of an entry that may have failed.
    fn failures(&self, entry: &Entry) -> u64 {
        let has_failed = |it: &&Delivery| {
            it.outcome == Outcome::Requeued || !is_spared(self.model, self.queue, it.connection)
        };
        let seen = entry.deliveries_from(self.queue).filter(has_failed).count() as u64;
        // RabbitMQ counts a get that requeues.
        let unseen = self.failed_consumers + self.state.gets;
        if self.state.may_time_out() || self.state.is_bridged { u64::MAX } else { seen + unseen }
    }

    /// Whether a bridge has lost the right to read before it could take a message.
    pub fn is_bridge_forbidden(&self, message: &Message) -> bool {
        let denied = self.model.denied_since(User::Contractor, Right::Read);
        self.state.is_bridged
            && !self.state.has_other_bridge
            && denied.is_some_and(|(_, at)| at + TOLERANCE < message.sent_at)
    }

    /// Whether an entry may have passed from this queue to the next one until this time.
    pub fn may_pass(&self, message: &Message, entry: &Entry, at: u64) -> bool {
        (self.state.is_bridged && !self.is_bridge_forbidden(message))
            || self.death(message, entry, at).is_some()
            || (self.may_refuse_for_good() && self.state.dead_letters_refusals())
    }

    /// Whether an entry may have been in the queue for a removal.
    fn is_removed(&self, message: &Message, entry: &Entry, removal: &Removal) -> bool {
        // Dead letters that are kept wait while their target is missing.
        let is_kept = self.feeder().is_some_and(|it| it.keeps_dead_letters() && !it.is_bridged)
            && self.state.queue.copies == 0;
        let until = removal.deleted_at.filter(|_| is_kept).unwrap_or(removal.until).min(self.now);
        let is_held = |it: &Delivery| {
            it.at < removal.began
                && (it.outcome == Outcome::Held || it.settled_at > until)
                && self.model.connections[it.connection].doubted_at.is_none_or(|at| at > until)
                && !self.model.connections[it.connection].has_published
        };
        let is_spared = self.model.is_undisturbed()
            && self.source.retries == 0
            && self.state.keeps_consumers()
            && entry.deliveries_from(self.queue).any(is_held);
        message.sent_at <= until
            && removal.key.is_none_or(|key| key == message.key)
            && !is_spared
            && self.upstream.as_ref().is_none_or(|it| it.may_pass(message, entry, until))
    }

    /// Whether a deletion, or else a purge, may have removed an entry.
    fn has_removal(&self, message: &Message, entry: &Entry, is_deletion: bool) -> bool {
        let mut removals = self.state.removals.iter().filter(|it| it.deleted_at.is_some() == is_deletion);
        removals.any(|it| self.is_removed(message, entry, it))
    }

    /// Whether a consumer with credit was waiting when an entry became ready, so that it has had no time to expire.
    fn was_awaited(&self, message: &Message, entry: &Entry) -> bool {
        let (model, Some(confirmed_at)) = (self.model, message.confirmed_at) else { return false };
        let (due, end) = (message.sent_at + message.delay, confirmed_at + message.delay + TOLERANCE);
        let consumers = || model.all_consumers(self.queue).filter(|(_, it)| it.asked_at < end);
        let stays = |(connection, _): (usize, &Consumer)| {
            let connection = &model.connections[connection];
            connection.doubted_at.unwrap_or(self.now) > end
                && !connection.is_closing
                && !connection.has_published
        };
        let waits = |it: &Consumer| {
            it.keeps_up() && it.prefetch == 0 && it.active.start + 20 < due && it.active.end > end
        };
        self.is_light
            && model.connections[message.connection].profile.publishing != Publishing::Transactions
            && entry.deliveries.iter().all(|it| it.queue != self.queue)
            && consumers().all(stays)
            && consumers().any(|(it, consumer)| {
                waits(consumer) && model.connections[it].profile.protocol != Protocol::Mqtt
            })
    }

    /// Why an entry may have become a dead letter until this time.
    pub fn death(&self, message: &Message, entry: &Entry, at: u64) -> Option<&'static str> {
        let (state, age) = (self.state, (at + TOLERANCE).saturating_sub(message.sent_at));
        // A dead letter has lost its own time to live, but a bridge keeps it.
        let own = message.time_to_live.filter(|_| self.feeder().is_none_or(|_| self.source.is_bridged));
        let delay = if self.source.is_stream() { 0 } else { message.delay };
        let mut lives = state.least("x-message-ttl").into_iter().chain(own);
        let is_rejected = |it: &Delivery| it.outcome == Outcome::Rejected && it.settled_at <= at + TOLERANCE;
        let reason = first_that_applies([
            (state.least("x-delivery-limit").is_some_and(|it| self.failures(entry) > it), "delivery limit"),
            (lives.any(|ttl| delay + ttl <= age) && !self.was_awaited(message, entry), "expired"),
            (self.may_be_full && state.may_drop_head(), Reasons::LENGTH_LIMIT),
            // This is the last one, so that it says that there can be no other.
            (
                state.has_unseen_rejections || entry.deliveries_from(self.queue).any(is_rejected),
                Reasons::REJECTED,
            ),
        ]);
        reason.filter(|_| !state.is_stream())
    }

    /// Whether an entry has certainly expired at this time. A consumer may hold one for longer.
    pub fn has_expired(&self, message: &Message, entry: &Entry, at: u64) -> bool {
        let expiry = self.state.fixed("x-message-ttl").zip(message.confirmed_at);
        expiry.is_some_and(|(ttl, confirmed)| confirmed + ttl + TOLERANCE < at)
            && message.delay == 0
            && !self.may_be_delivered(entry)
            && self.source.retries == 0
    }

    /// Whether a message had reached the queue before the queue was deleted as empty.
    fn prevents_deletion(&self, message: &Message, entry: &Entry) -> bool {
        let Some((deleted_at, counts_all)) = self.state.empty_at else { return false };
        let is_dead = |it: &Delivery| {
            it.outcome == Outcome::Rejected && self.model.is_heard(it) && it.settled_at + 20 < deleted_at
        };
        message.confirmed_at.is_some_and(|at| at < deleted_at)
            && (counts_all
                || (entry.deliveries_from(self.queue).any(is_dead) && self.state.keeps_dead_letters()))
            && !message.is_held()
            && self.state.retries == 0
    }

    /// Why an entry may be missing without a count of its queue.
    pub fn absence(&self, message: &Message, entry: &Entry) -> Option<&'static str> {
        let (state, age) = (self.state, self.now - message.sent_at);
        let is_silent = message.status == Status::Unopposed;
        // The oracle cannot make retries ready in these queues.
        let keeps_retries =
            state.has("x-delayed-retry-min") && (self.may_be_full || state.least("x-message-ttl") == Some(0));
        let is_too_large =
            self.source.least("x-max-length-bytes").is_some_and(|it| message.bytes() + HEAD_BYTES > it);
        let lacks_key = state.queue.bridge_options.contains_key("keep_routing_key")
            && self.model.revoked.is_some_and(|it| it.kind.takes(Right::Topics));
        // The broker ends the channel if it loses a message for a single queue on the way to another node.
        let publisher = &self.model.connections[message.connection];
        // In AMQP 1.0, it does so only if it already knows that the node is down.
        let is_known_down =
            self.model.faults.iter().any(|it| (it.start + NODE_TIMEOUT..it.end).contains(&message.sent_at));
        let is_reported = !publisher.is_doubtful()
            && publisher.profile.protocol != Protocol::Mqtt
            && (publisher.profile.protocol != Protocol::Amqp10 || is_known_down)
            && matches!(message.address, Address::Queue(_));
        let is_resent = !publisher.is_doubtful() && self.model.fails_over(self.queue) && !self.may_be_short;
        let has_qos_0 = matches!(state.queue.role, Role::Session | Role::Subscription(Protocol::Mqtt))
            && !message.is_persistent
            && self.lost_consumers > 0;
        let is_deleted = state.may_be_gone || self.has_removal(message, entry, true);
        // A bridge into a retry queue gets each message back, and parks it after 16 rounds.
        let circulates = self.model.has_retry_loop(self.queue);
        entry.excuse.or(first_that_applies([
            (message.delay > 0 && message.delay + TOLERANCE > age, "not due"),
            (keeps_retries && self.may_be_delivered(entry), "retry not due"),
            (is_deleted && !self.prevents_deletion(message, entry), "queue deleted"),
            (
                state.is_bridged && ((self.feeder().is_some() && is_too_large) || lacks_key || circulates),
                "parked by a bridge",
            ),
            (
                is_silent && self.model.has_failed_over && !is_reported && !is_resent,
                "not confirmed before a failover",
            ),
            (self.may_abandon || has_qos_0, "lost with a consumer without acknowledgements"),
        ]))
    }

    /// Why a queue may have dropped an entry without making it a dead letter.
    pub fn discard(&self, number: usize, message: &Message, entry: &Entry) -> Option<&'static str> {
        let (state, is_silent) = (self.state, message.status == Status::Unopposed);
        let deduplicates = state.has("x-message-deduplication") || WINDOWS.iter().any(|name| state.has(name));
        // The broker does not check dead letters.
        let is_checked = self.feeder().is_none_or(|it| it.is_bridged);
        let is_mqtt = self.model.connections[message.connection].profile.protocol == Protocol::Mqtt;
        let twins = || self.by_key[&message.key].iter().filter(|twin| twin.0 != number);
        // The messages of one publisher arrive in order, unless something holds one back.
        let is_ordered = |twin: &Message| {
            twin.connection == message.connection
                && twin.delay + message.delay == 0
                && self.source.retries == 0
                && self.feeder().is_none()
        };
        // A retry skips the dead letters of a last-value queue, but nothing else that returns them does.
        let may_return = self.source.was_moved
            || self.feeder().is_some()
            || self.model.has_retry_loop(self.queue)
            || self.model.chain(self.queue).any(|it| self.model.queues[it].is_bridged);
        let is_older = |earlier: usize, twin: &Message| {
            let is_before =
                twin.connection == message.connection || twin.is_confirmed_before(message.sent_at);
            earlier < number && is_before && twin.delay + message.delay == 0 && !may_return
        };
        let may_replace = |(other, twin, _): &(usize, &Message, &Entry)| !is_older(*other, twin);
        // A worker may reuse the id of the job that it has just settled.
        let has_freed_id = |twin: usize, twin_entry: &Entry| {
            message.job == Some(twin)
                && twin_entry.deliveries.len() == 1
                && !WINDOWS.iter().any(|name| state.has(name))
                && !state.may_time_out()
                && self.feeder().is_none()
                && self.model.is_undisturbed()
        };
        let may_suppress = |(earlier, twin, twin_entry): &(usize, &Message, &Entry)| {
            (*earlier < number || !is_ordered(twin))
                && !has_freed_id(*earlier, twin_entry)
                && self.remembers(twin, twin_entry, message.sent_at)
        };
        entry.excuse.or(first_that_applies([
            (self.has_removal(message, entry, false), "purged"),
            ((is_silent || self.feeder().is_some()) && self.may_refuse_for_good(), "refused by a full queue"),
            (is_silent && is_mqtt && self.may_be_short, "QoS 0 during a shortage"),
            (is_silent && self.model.has_quota, "refused by a quota"),
            (is_silent && message.delay > 0 && state.has("x-max-delayed"), "limit on delays"),
            (state.is_stream() && self.may_be_displaced(number), "retention"),
            (state.has("x-last-value-key") && twins().any(may_replace), "replaced"),
            (deduplicates && is_checked && twins().any(may_suppress), "duplicate id"),
        ]))
    }

    /// Whether a message and those that may follow it exceed the size of a stream.
    fn may_be_displaced(&self, number: usize) -> bool {
        self.may_be_full && self.first_retained.is_none_or(|first| number < first)
    }

    /// Whether the queue may have stored this message, and may still know its id at this time or later.
    fn remembers(&self, message: &Message, entry: &Entry, at: u64) -> bool {
        let (state, is_delayed) = (self.state, message.is_held());
        let may_be_stored = message.status != Status::Confirmed
            || !state.removals.is_empty()
            || !entry.deliveries.is_empty()
            || self.absence(message, entry).or(self.death(message, entry, self.now)).is_some()
            || state.has("x-last-value-key");
        let is_over =
            |window| message.confirmed_at.is_some_and(|it| it + window + TOLERANCE < at) && !is_delayed;
        let is_consumed = entry.deliveries.last().is_some_and(|it| {
            it.outcome == Outcome::Consumed && it.settled_at + TOLERANCE < at && self.model.is_heard(it)
        });
        let has_left = if WINDOWS.iter().any(|name| state.has(name)) {
            state.fixed("x-deduplication-window").is_some_and(is_over)
        } else {
            (is_consumed && state.retries == 0 && !state.may_time_out())
                || self.has_expired(message, entry, at)
        };
        // Before the drain, the model cannot know which of the twins was stored.
        (may_be_stored || !self.model.is_drained) && !(has_left && self.model.is_undisturbed())
    }
}
