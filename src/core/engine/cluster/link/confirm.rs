//! The confirm of a publish that waits for other nodes or for groups.

use crate::runtime::counters::Counter;
use crate::runtime::outbox::Outbox;
use crate::services::Services;
use fairlead_journal::Position;
use fairlead_kernel::SessionId;
use fairlead_kernel::session::{Event, Verdict};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The confirm of one publish, or the part of it that waits for one of several links.
#[derive(Debug)]
pub(crate) struct Confirm {
    publisher: Arc<Publisher>,
    number: u64,
    is_refused: bool,
    /// Whether any part is refused. The last part to conclude is sent to the client. Most publishes go to one place, and
    /// need no allocation.
    shared_refusal: Option<Arc<AtomicBool>>,
}

/// The session that a row of confirms is for.
#[derive(Debug)]
pub(crate) struct Publisher {
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) session: SessionId,
    /// Whether the session has ended. Its numbers may be another session's by now.
    pub(crate) ended: Arc<AtomicBool>,
    /// The position in this node's journal that has to be on disk first.
    pub(crate) position: Option<Position>,
    /// Whether another node has relayed the publishes, and counts their confirms.
    pub(crate) relayed: bool,
    /// Whether the connection has asked which publishes are duplicates.
    pub(crate) reports_duplicates: bool,
    /// Whether the client may ignore a nack, and therefore needs a verdict if another node refuses for its own shortage.
    pub(crate) reports_shortages: bool,
}

impl Confirm {
    pub(crate) fn new(publisher: &Arc<Publisher>, number: u64) -> Confirm {
        Confirm { publisher: Arc::clone(publisher), number, is_refused: false, shared_refusal: None }
    }

    /// Makes the confirm negative, whatever the links answer.
    pub(crate) fn refuse(&mut self) {
        self.is_refused = true;
    }

    /// The event that reports another node's verdict on this publish, and its receiver, if the publisher wants it.
    pub(super) fn report(&self, verdict: Verdict) -> Option<(Arc<Outbox>, Event)> {
        let Publisher { ref outbox, session, ref ended, reports_duplicates, reports_shortages, .. } =
            *self.publisher;
        let is_wanted =
            if matches!(verdict, Verdict::Duplicate) { reports_duplicates } else { reports_shortages };
        let event = Event::Verdict { session, number: self.number, verdict };
        (is_wanted && !ended.load(Ordering::Acquire)).then(|| (Arc::clone(outbox), event))
    }

    /// Returns a further part, which has to be concluded too.
    pub(crate) fn split(&mut self) -> Confirm {
        let shared_refusal = Some(Arc::clone(self.shared_refusal.get_or_insert_default()));
        Confirm { shared_refusal, ..Confirm::new(&self.publisher, self.number) }
    }

    /// Note one node's answer. Returns the confirm if that was the last one.
    pub(crate) fn conclude(mut self, accepted: bool) -> Option<Confirm> {
        self.is_refused |= !accepted;
        if let Some(shared) = self.shared_refusal.take() {
            shared.fetch_or(self.is_refused, Ordering::Relaxed);
            self.is_refused = Arc::into_inner(shared)?.into_inner();
        }
        Some(self)
    }

    fn is_accepted(&self) -> bool {
        !self.is_refused
    }
}

/// Sends confirms to their sessions, in ranges.
pub(crate) fn tell_confirms(services: &Services, confirms: impl Iterator<Item = Confirm>) {
    let (mut confirms, mut events) = (confirms.peekable(), Vec::new());
    while let Some(publisher) = confirms.peek().map(|first| Arc::clone(&first.publisher)) {
        let Publisher { ref outbox, session, ref ended, position, relayed, .. } = *publisher;
        let mut accepted_count = 0;
        while let Some(confirm) = confirms.next_if(|next| Arc::ptr_eq(&next.publisher, &publisher)) {
            let (number, is_accepted) = (confirm.number, confirm.is_accepted());
            accepted_count += u64::from(is_accepted && !relayed);
            match events.last_mut() {
                Some(Event::Confirmed { to, accepted, .. })
                    if (*to + 1, *accepted) == (number, is_accepted) =>
                {
                    *to = number
                }
                _ => {
                    events.push(Event::Confirmed { session, from: number, to: number, accepted: is_accepted })
                }
            }
        }
        let events = events.drain(..);
        if ended.load(Ordering::Acquire) {
            continue;
        }
        services.counters().add(Counter::Confirmed, accepted_count);
        if position.is_some() {
            events.for_each(|event| services.queues().tell_when_durable(outbox, position, event));
        } else if let Ok(Some(reader)) = outbox.send_all(events) {
            // A batch for several groups has many short ranges, which the reader sends in one write.
            reader.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_part_confirms_and_any_refusal_makes_it_negative() {
        let (outbox, ended) = Default::default();
        let publisher = Arc::new(Publisher {
            outbox,
            session: SessionId(1),
            ended,
            position: None,
            relayed: false,
            reports_duplicates: false,
            reports_shortages: false,
        });
        // Each of three parts can be refused by its link. The fourth case is a local queue's refusal.
        for refused in [None, Some(0), Some(1), Some(2), Some(3)] {
            for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
                let mut confirm = Confirm::new(&publisher, 7);
                if refused == Some(3) {
                    confirm.refuse();
                }
                let mut parts = [Some(confirm.split()), Some(confirm.split()), Some(confirm)];
                let results = order.map(|part| {
                    parts[part].take()?.conclude(refused != Some(part)).map(|it| it.is_accepted())
                });
                assert_eq!(results, [None, None, Some(refused.is_none())], "{refused:?} in {order:?}");
            }
        }
    }
}
