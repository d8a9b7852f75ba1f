//! Expiry of messages that were in a queue before it got its time to live, for example by a policy.
//!
//! A message gets its expiry when it is enqueued. Older messages have none, or a later one than they would
//! get now, and would block the expiry of the messages after them. So they start to age when the queue gets
//! its time to live. They have the lowest sequences, so one watermark is enough for all of them.

use crate::ids::{Sequence, Time};
use crate::queue::entries::entry::{ExpiryCheck, earlier};
use crate::queue::entries::saved::SavedEntry;
use crate::queue::state::State;
use serde::{Deserialize, Serialize};

/// The messages that were in a queue before it got its time to live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// The time to live, in milliseconds.
    pub time_to_live: u64,
    /// When the time to live came into force.
    pub since: Time,
    /// These messages have lower sequences.
    pub before: Sequence,
}

impl State {
    /// The messages that were here before the time to live in force.
    #[must_use]
    pub fn backlog(&self) -> Option<Backlog> {
        self.backlog.as_deref().copied()
    }

    /// Change the time to live; `None` removes it.
    pub(crate) fn begin_time_to_live(&mut self, time_to_live: Option<u64>, now: Time) {
        let is_empty = self.contents.is_empty() && self.proposed == self.next;
        let begun = time_to_live.filter(|_| !is_empty);
        let before = self.proposed;
        self.backlog = begun.map(|time_to_live| Box::new(Backlog { time_to_live, since: now, before }));
    }

    /// The backlog, and when it expires. `None` until the limits with its time to live are applied.
    fn expiring_backlog(&self) -> Option<(&Backlog, Time)> {
        let backlog = self.backlog.as_deref()?;
        let in_force = self.limits.message_ttl == Some(backlog.time_to_live);
        in_force.then(|| (backlog, backlog.since.after_milliseconds(backlog.time_to_live)))
    }

    /// What entries are compared with to see whether they have expired by `now`.
    #[inline]
    pub(crate) fn expiry_check(&self, now: Time) -> ExpiryCheck {
        let expired_below = match self.expiring_backlog() {
            Some((backlog, end)) if end <= now => backlog.before,
            _ => Sequence(0),
        };
        ExpiryCheck { now, expired_below }
    }

    /// When the backlog expires, if that is still to come.
    pub(crate) fn backlog_deadline(&self, now: Time) -> Option<Time> {
        self.expiring_backlog().map(|(_, end)| end).filter(|end| *end > now)
    }
}

impl Backlog {
    /// When an entry expires, including the time to live that its queue has got after it.
    #[must_use]
    pub fn expiry_of(&self, entry: &SavedEntry) -> Time {
        let end = self.since.after_milliseconds(self.time_to_live);
        if entry.sequence < self.before && entry.due.0 == 0 {
            earlier(entry.expires, end)
        } else {
            entry.expires
        }
    }
}
