//! The confirm of a publish that waits for other nodes or for groups.

use crate::runtime::counters::Counter;
use crate::runtime::outbox::Outbox;
use crate::services::Services;
use fairlead_journal::Position;
use fairlead_kernel::SessionId;
use fairlead_kernel::session::Event;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The confirm of one publish. The links that have to answer share it, and the last one tells it.
#[derive(Debug)]
pub(crate) struct Confirm {
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) number: u64,
    pub(crate) refused: AtomicBool,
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
}

impl Confirm {
    /// Note one node's answer. Returns the confirm if that was the last one.
    pub(crate) fn conclude(self: Arc<Self>, accepted: bool) -> Option<Confirm> {
        if !accepted {
            self.refused.store(true, Ordering::Relaxed);
        }
        Arc::into_inner(self)
    }

    fn is_accepted(&self) -> bool {
        !self.refused.load(Ordering::Relaxed)
    }
}

/// Tell confirms to their sessions, in ranges.
pub(crate) fn tell_confirms(services: &Services, confirms: impl Iterator<Item = Confirm>) {
    let mut confirms = confirms.peekable();
    while let Some(first) = confirms.next() {
        let (from, mut to, accepted) = (first.number, first.number, first.is_accepted());
        let alike =
            |next: &Confirm| Arc::ptr_eq(&next.publisher, &first.publisher) && next.is_accepted() == accepted;
        while confirms.next_if(|next| alike(next) && next.number == to + 1).is_some() {
            to += 1;
        }
        let Publisher { ref outbox, session, ref ended, position, relayed } = *first.publisher;
        if !ended.load(Ordering::Acquire) {
            services.counters().add(Counter::Confirmed, if accepted && !relayed { to - from + 1 } else { 0 });
            services.queues().tell_when_durable(
                outbox,
                position,
                Event::Confirmed { session, from, to, accepted },
            );
        }
    }
}
