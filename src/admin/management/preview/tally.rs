//! Applies new limits to the statistics of one queue. The forecast then routes the messages that leave it.

use super::routing::Route;
use fairlead_api::preview::PreviewedQueue;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::settings::{Limits, Overflow, QueueKind};
use fairlead_kernel::topology::QueueRecord;

const UNUSED: &str = "It has no consumers, so `expires` deletes it with its messages, possibly at once.";
pub(super) const SIZES: &str =
    "The number depends on the sizes of the messages, so all ready messages are counted.";
const AGES: &str = "The number depends on the ages of the messages, so all of them are counted.";
const WHEN_DUE: &str =
    "The count includes what may not fit when unacknowledged messages return or delayed ones are due.";
const HELD_MAY_EXPIRE: &str = "The count includes unacknowledged messages, which can expire if they return.";
const DISPLACED: &str = "The dead letters of another queue may push its messages out.";
/// A time to live of at least this many milliseconds leaves consumers time to settle the messages that they hold. It
/// counts from the change, whatever their ages are. Without this threshold, a busy queue would always be at risk.
const LONG_TTL: u64 = 3_600_000;

/// The messages in delayed exchanges that may reach a queue.
#[derive(Clone, Copy, Default)]
pub(super) struct Upstream {
    pub(super) messages: u64,
    pub(super) is_stale: bool,
}

/// What is left in a queue, and what has become of its other messages.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) ready: Volume,
    pub(super) unacknowledged: Volume,
    pub(super) delayed: u64,
    /// `None` until the limits of the queue change.
    pub(super) upstream: Option<Upstream>,
    /// The dead letters that wait for a target.
    pub(super) leaving: u64,
    /// The age of a stream's oldest message in milliseconds, and 0 for an empty stream.
    pub(super) oldest_age: Option<u64>,
    pub(super) is_stale: bool,
    pub(super) shown: PreviewedQueue,
}

fn is_lower(new: Option<u64>, old: Option<u64>) -> bool {
    new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX)
}

fn max_age(limits: &Limits) -> Option<u64> {
    limits.retention.as_ref()?.max_age
}

/// The route that the messages of a deleted queue take.
pub(super) fn alternate_route(queue: &QueueRecord) -> Option<Route<'_>> {
    Some((queue.settings().alternate.as_deref()?, None))
}

/// Queues do not report the size of delayed messages and waiting dead letters, so these count as a terabyte.
fn of_unknown_size(messages: u64) -> Volume {
    Volume { messages, bytes: if messages == 0 { 0 } else { 1 << 40 } }
}

fn drops_excess(limits: &Limits) -> bool {
    matches!(limits.overflow.unwrap_or_default(), Overflow::DropHead | Overflow::DropLowest)
}

impl Tally {
    /// The messages that the holding queue of a delayed exchange has yet to route.
    pub(super) fn waiting(&self) -> u64 {
        self.ready.messages + self.delayed + self.leaving
    }

    /// Whether `max-length` drops messages if this many arrive and none is consumed.
    pub(super) fn would_overflow(&self, limits: &Limits, arriving: u64) -> bool {
        drops_excess(limits) && is_lower(limits.max_messages, Some(self.ready.messages + arriving))
    }

    /// Counts the remaining messages if they get a shorter time to live.
    pub(super) fn count_expiring(&mut self, old: &Limits, new: &Limits) {
        let is_shorter = is_lower(new.message_ttl, old.message_ttl);
        if is_shorter || is_lower(max_age(new), max_age(old)) {
            self.shown.would_expire = self.ready.messages + self.delayed;
        }
        if is_shorter && is_lower(new.message_ttl, Some(LONG_TTL)) && self.unacknowledged.messages > 0 {
            self.shown.held_would_expire = self.unacknowledged.messages;
            self.shown.would_expire += self.unacknowledged.messages;
            self.shown.notes.insert(HELD_MAY_EXPIRE.into());
        }
    }

    /// What counts against the limits of a queue that refuses messages or deletes itself.
    pub(super) fn counted(&self, queue: &QueueRecord) -> Volume {
        let counts_held = queue.settings().extensions.as_ref().is_some_and(|it| it.limits_count_held);
        let held = if counts_held { self.unacknowledged } else { Volume::default() };
        self.ready + held + Volume { messages: self.leaving, bytes: 0 }
    }

    /// Counts the queue's own messages that this many surplus dead letters push out, but none of them twice.
    pub(super) fn displace(&mut self, limits: &Limits, surplus: u64) {
        let shown = &mut self.shown;
        let displaced =
            shown.messages.saturating_sub(shown.would_lose + shown.would_dead_letter).min(surplus);
        if drops_excess(limits) && limits.max_messages.is_some() && displaced > 0 {
            shown.would_lose += displaced;
            shown.notes.insert(DISPLACED.into());
        }
    }

    /// Deletes the queue, and returns its messages.
    pub(super) fn take_all(&mut self) -> Volume {
        let mut all = std::mem::take(&mut self.ready) + std::mem::take(&mut self.unacknowledged);
        all += of_unknown_size(std::mem::take(&mut self.delayed) + std::mem::take(&mut self.leaving));
        self.shown.would_delete = true;
        self.shown.would_drop += all.messages;
        all
    }

    /// Applies the new limits of a queue. Returns the most that leaves it, and the route that this takes.
    pub(super) fn enforce<'q>(
        &mut self,
        old: &Limits,
        queue: &'q QueueRecord,
    ) -> (Volume, Option<Route<'q>>) {
        if queue.settings().kind == QueueKind::Stream {
            return (self.retain(old, queue.effective_limits()), None);
        }
        let (new, counted) = (queue.effective_limits(), self.counted(queue));
        let overflow = new.overflow.unwrap_or_default();
        let bounds = |it: &Limits| {
            let drops = !matches!(it.overflow, Some(Overflow::Reject | Overflow::RejectDeadLetter));
            [it.max_messages.filter(|_| drops), it.max_bytes.filter(|_| drops), it.message_ttl, it.expires]
        };
        self.shown.uncounted |=
            self.is_stale && bounds(new).into_iter().zip(bounds(old)).any(|(new, old)| is_lower(new, old));
        let is_unused = is_lower(new.expires, old.expires) && self.shown.consumers == 0;
        let is_over = is_lower(new.max_messages, Some(counted.messages))
            || is_lower(new.max_bytes, Some(counted.bytes));
        if is_unused || (is_over && overflow == Overflow::SelfDestruct) {
            self.shown.notes.extend(is_unused.then_some(UNUSED.into()));
            return (self.take_all(), alternate_route(queue));
        }
        // Dead letters that have found no target so far are dropped when the queue stops keeping them.
        let keeps =
            |it: &Limits| it.dead_letters_at_least_once == Some(true) && it.dead_letter_exchange.is_some();
        if keeps(old) && !keeps(new) {
            self.shown.uncounted |= self.is_stale;
            self.shown.would_drop += self.leaving;
            self.shown.would_lose += std::mem::take(&mut self.leaving);
        }
        if new.message_ttl == Some(0) {
            let mut expired = std::mem::take(&mut self.ready);
            self.shown.would_drop += expired.messages;
            if old.message_ttl != Some(0) {
                self.shown.would_drop += self.delayed;
                expired += self.take_later_excess(Some(0), None);
            }
            // Expired messages do not go to the alternate exchange.
            return (expired, queue.dead_letter_route().filter(|_| new.dead_letter_exchange.is_some()));
        }
        let drops = drops_excess(new);
        let mut excess = if drops { self.take_excess(new) } else { Volume::default() };
        let [old_messages, old_bytes, ..] = bounds(old);
        let max_messages = new.max_messages.filter(|_| is_lower(new.max_messages, old_messages));
        let max_bytes = new.max_bytes.filter(|_| is_lower(new.max_bytes, old_bytes));
        if drops && max_messages.or(max_bytes).is_some() {
            excess += self.take_later_excess(max_messages, max_bytes);
        }
        (excess, queue.dead_letter_route())
    }

    /// Applies the new retention of a stream. Returns the most that it removes at once.
    fn retain(&mut self, old: &Limits, new: &Limits) -> Volume {
        let (is_smaller, is_shorter) =
            (is_lower(new.kept_bytes(), old.kept_bytes()), is_lower(max_age(new), max_age(old)));
        self.shown.uncounted |= self.is_stale && (is_smaller || is_shorter);
        if is_shorter && is_lower(max_age(new), self.oldest_age) {
            self.shown.notes.insert(AGES.into());
            self.shown.would_drop += self.ready.messages;
            return std::mem::take(&mut self.ready);
        }
        self.take_excess(&Limits { max_bytes: new.kept_bytes().filter(|_| is_smaller), ..Limits::default() })
    }

    /// Takes the messages that exceed these limits when the unacknowledged ones return and the delayed ones are due.
    fn take_later_excess(&mut self, max_messages: Option<u64>, max_bytes: Option<u64>) -> Volume {
        let upstream = self.upstream.get_or_insert_default();
        self.shown.uncounted |= upstream.is_stale;
        let all = self.ready + self.unacknowledged + of_unknown_size(self.delayed + upstream.messages);
        let fitting = if is_lower(max_bytes, Some(all.bytes)) { 0 } else { max_messages.unwrap_or(u64::MAX) };
        let excess = all.messages.saturating_sub(fitting);
        if excess == 0 {
            return Volume::default();
        }
        self.shown.notes.insert(WHEN_DUE.into());
        let mut rest = excess;
        for count in [
            &mut upstream.messages,
            &mut self.delayed,
            &mut self.unacknowledged.messages,
            &mut self.ready.messages,
        ] {
            let taken = rest.min(*count);
            *count -= taken;
            rest -= taken;
        }
        Volume { messages: excess, ..all }
    }

    fn take_excess(&mut self, limits: &Limits) -> Volume {
        let Volume { messages, bytes } = self.ready;
        let fitting = |limit: u64| (u128::from(limit) * u128::from(messages) / u128::from(bytes)) as u64;
        let by_bytes = limits.max_bytes.filter(|limit| *limit < bytes).map(fitting);
        let staying = limits.max_messages.into_iter().chain(by_bytes).fold(messages, u64::min);
        self.shown.would_drop += messages - staying;
        self.shown.notes.extend(by_bytes.map(|_| SIZES.into()));
        // The bytes may be in any of the messages, so they count as both staying and leaving.
        self.ready.messages = if by_bytes.is_some() { 0 } else { staying };
        Volume { messages: messages - self.ready.messages, bytes }
    }
}
