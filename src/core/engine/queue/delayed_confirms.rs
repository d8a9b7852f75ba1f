//! Producer flow control: confirms are delayed until the target queues have capacity again.
//!
//! A queue with flow thresholds marks the publishes that arrive while it is too full. A confirm waits at
//! every queue that marked its publish. A queue releases its waiting confirms when it has capacity again or
//! is deleted. The last release notifies the connection, directly or through the journal. Only the confirms
//! are delayed; the messages are already enqueued.
//!
//! This applies to AMQP 0-10 and 1.0, where a broker slows a publisher down by completing transfers
//! late. An AMQP 0-9-1 publisher would treat a late confirm as a lost message and publish it again.

use crate::queue::Queues;
use crate::queue::cell::QueueCell;
use crate::queue::scratch::BatchScratch;
use crate::runtime::counters::{Counter, Counters};
use crate::runtime::outbox::Outbox;
use fairlead_journal::Position;
use fairlead_kernel::SessionId;
use fairlead_kernel::session::{Event, Publish};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Most confirms that wait at one queue. Beyond that, publishers are told at once.
pub(crate) const WAITING_MOST: usize = 65_536;

/// Confirms of one session that wait, as a range of numbers.
#[derive(Debug)]
pub(crate) struct DelayedConfirms {
    outbox: Arc<Outbox>,
    session: SessionId,
    from: u64,
    to: u64,
    /// Whether the session has ended. Its numbers may be another session's by now.
    ended: Arc<AtomicBool>,
    /// The journal position that has to be on disk before the confirms are told.
    position: Option<Position>,
    /// How many have still to release the confirms: queues, and the task that is handing the confirms to
    /// them.
    holders: AtomicUsize,
}

impl DelayedConfirms {
    fn event(&self) -> Event {
        Event::Confirmed { session: self.session, from: self.from, to: self.to, accepted: true }
    }

    /// Whether the session has ended, so that nobody will hear of the confirms.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Release the confirms for one holder. Returns true for the last one.
    fn release(&self) -> bool {
        self.holders.fetch_sub(1, Ordering::AcqRel) == 1
    }
}

/// A publish that came while a queue was too full: its index, and the queue.
pub(crate) type OverThreshold = (u32, Arc<QueueCell>);

/// Confirms that are to wait, and the queues at which they do.
pub(crate) struct ConfirmsToDelay {
    session: SessionId,
    from: u64,
    to: u64,
    cells: Vec<Arc<QueueCell>>,
}

/// The queues that the confirm of a publish has to wait for, in the order of their ids, or `None`.
/// `over_threshold` is sorted.
pub(crate) fn queues_to_wait_for(
    over_threshold: &[OverThreshold],
    index: usize,
    publish: &Publish<'_>,
) -> Option<Vec<Arc<QueueCell>>> {
    if over_threshold.is_empty() || !publish.message.origin.traits().flow_delays_confirms {
        return None;
    }
    let from = over_threshold.partition_point(|(at, _)| (*at as usize) < index);
    let of_index = over_threshold[from..].iter().take_while(|(at, _)| *at as usize == index);
    let cells: Vec<_> = of_index.map(|(_, cell)| Arc::clone(cell)).collect();
    (!cells.is_empty()).then_some(cells)
}

/// Add a confirm to those that are to wait, in one range with the last if both wait for the same queues.
pub(crate) fn add_confirm_to_delay(
    to_delay: &mut Vec<ConfirmsToDelay>,
    session: SessionId,
    number: u64,
    cells: Vec<Arc<QueueCell>>,
) {
    let same = |left: &[Arc<QueueCell>]| {
        left.len() == cells.len() && left.iter().zip(&cells).all(|(left, right)| Arc::ptr_eq(left, right))
    };
    match to_delay.last_mut() {
        Some(last) if last.session == session && last.to + 1 == number && same(&last.cells) => {
            last.to = number;
        }
        _ => to_delay.push(ConfirmsToDelay { session, from: number, to: number, cells }),
    }
}

impl BatchScratch {
    /// Sort by publish, then by queue, and drop duplicates.
    pub(crate) fn sort_over_threshold(&mut self) {
        self.over_threshold.sort_unstable_by_key(|(index, cell)| (*index, cell.id()));
        self.over_threshold.dedup_by_key(|(index, cell)| (*index, cell.id()));
    }
}

/// Tell confirms that a queue has released, once all their holders have. No lock may be held.
#[cold]
pub(crate) fn release_confirms(queues: &Queues, waiting: Vec<Arc<DelayedConfirms>>) {
    for waiting in waiting.into_iter().filter(|waiting| waiting.release() && !waiting.is_abandoned()) {
        queues.tell_when_durable(&waiting.outbox, waiting.position, waiting.event());
    }
}

impl ConfirmsToDelay {
    pub(crate) fn session(&self) -> SessionId {
        self.session
    }

    /// Makes the confirms wait at their queues, and for the journal to reach `position`. Returns them if all
    /// queues have capacity by now. `ended` is set when their session ends.
    #[cold]
    pub(crate) fn delay(
        self,
        counters: &Counters,
        outbox: &Arc<Outbox>,
        ended: Arc<AtomicBool>,
        position: Option<Position>,
    ) -> Option<Event> {
        let ConfirmsToDelay { session, from, to, cells } = self;
        let holders = AtomicUsize::new(cells.len() + 1);
        let waiting = Arc::new(DelayedConfirms {
            outbox: Arc::clone(outbox),
            session,
            from,
            to,
            ended,
            position,
            holders,
        });
        for cell in &cells {
            if cell.delay_confirms(&waiting) {
                counters.add(Counter::ConfirmsDelayed, to - from + 1);
            } else {
                waiting.release();
            }
        }
        waiting.release().then(|| waiting.event())
    }
}
