//! Expiry of messages that were in a queue before it got its time to live, for example by a policy.
//!
//! A message gets its expiry when it is enqueued. Older messages have none, or a later one than they would
//! get now, and would block the expiry of the messages after them. So they start to age when the queue gets
//! its time to live. They have the lowest sequences, so one watermark is enough for all of them.

use crate::command::{Command, CommandLog, DropReason, SequenceRange};
use crate::ids::{Sequence, Time};
use crate::queue::entries::entry::ExpiryCheck;
use crate::queue::{DiscardReason, Queue, STEP_LIMIT, Turn};
use crate::settings::Limits;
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

impl Queue {
    /// The messages that were here before the time to live in force.
    #[must_use]
    pub fn backlog(&self) -> Option<Backlog> {
        self.extended.as_ref()?.backlog
    }

    /// Put limits into force on a queue that a start has restored with the limits of its declaration. `noted`
    /// is the backlog that was noted before the broker stopped. Without one, its messages start to age now.
    pub fn resume(&mut self, limits: &Limits, noted: Option<Backlog>, now: Time) {
        let time_to_live = limits.message_ttl;
        let as_declared = self.state.limits.message_ttl == time_to_live;
        if *self.state.limits != *limits {
            self.apply(&Command::Configure { limits }, &[]);
        }
        if self.state.next > Sequence(1) {
            self.empty_bucket(now);
        }
        match noted.filter(|noted| Some(noted.time_to_live) == time_to_live) {
            Some(noted) => {
                // New messages must not get the sequences of lost ones that were not persistent.
                self.restore_next(noted.before);
                self.set_backlog(Some(noted));
            }
            // All messages got their expiry when they came in.
            None if as_declared => {}
            None => self.begin_time_to_live(time_to_live, now),
        }
    }

    /// Change the time to live; `None` removes it.
    pub(crate) fn begin_time_to_live(&mut self, time_to_live: Option<u64>, now: Time) {
        let is_empty = self.state.contents.is_empty() && self.proposed == self.state.next;
        let begun = time_to_live.filter(|_| !is_empty);
        let before = self.proposed;
        self.set_backlog(begun.map(|time_to_live| Backlog { time_to_live, since: now, before }));
    }

    fn set_backlog(&mut self, backlog: Option<Backlog>) {
        if backlog.is_some() || self.extended.is_some() {
            self.extension_state().backlog = backlog;
        }
    }

    /// The backlog, and when it expires. `None` until the limits with its time to live are applied.
    fn expiring_backlog(&self) -> Option<(&Backlog, Time)> {
        let backlog = self.extended.as_ref()?.backlog.as_ref()?;
        let in_force = self.state.limits.message_ttl == Some(backlog.time_to_live);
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

    /// Drop stored pages that have expired without reading them, because nobody needs their messages.
    pub(crate) fn drop_expired_pages<L: CommandLog, W>(
        &mut self,
        before: Sequence,
        turn: &mut Turn<'_, L, W>,
    ) {
        let expired = self
            .stored_pages()
            .take_while(|stored_page| stored_page.last < before)
            .filter(|stored_page| !self.page_is_purged(stored_page.last))
            .take(STEP_LIMIT);
        let (mut range, mut count, mut messages) = (None, 0, 0);
        for stored_page in expired {
            // There are no entries between two stored pages, so one range covers them.
            let first = range.map_or(stored_page.first, |range: SequenceRange| range.first);
            range = Some(SequenceRange { first, last: stored_page.last });
            count += 1;
            messages += stored_page.messages;
        }
        if let Some(range) = range {
            turn.effects.more |= count == STEP_LIMIT;
            self.counters.expired += messages;
            turn.effects.discard(DiscardReason::Expired, messages);
            self.commit(&Command::Drop { ids: &[range], reason: DropReason::Expired }, turn);
        }
    }
}
