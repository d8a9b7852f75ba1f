//! Estimates when the oldest ready message of each queue arrived, without a timestamp per message.
//!
//! When the sampler finds that a queue with messages has changed, it notes the queue's next sequence and the time. A
//! message arrived no later than the first mark above its sequence. An empty queue has no marks.

use crate::queue::{QueueCell, QueueMap};
use fairlead_kernel::{QueueId, Sequence};
use std::collections::BTreeMap;

const MAX_MARKS: usize = 32;

/// All sequences below `next` existed at `seconds` since 1970.
#[derive(Clone, Copy, Debug)]
struct Mark {
    next: Sequence,
    seconds: u32,
}

/// The marks of one queue, oldest first.
#[derive(Debug, Default)]
struct Marks(Vec<Mark>);

impl Marks {
    /// Adds a mark, and returns the time of the oldest ready entry. Older entries keep their marks, because consumers may
    /// return them.
    fn update(&mut self, new: Mark, oldest: Sequence, ready: Option<Sequence>) -> Option<u32> {
        let marks = &mut self.0;
        marks.retain(|mark| oldest < mark.next && mark.next <= new.next);
        if marks.last().is_none_or(|last| last.next < new.next) {
            marks.reserve_exact(1);
            marks.push(new);
        }
        let current = marks.partition_point(|mark| ready.is_none_or(|ready| mark.next <= ready));
        let since = marks.get(current).map(|mark| mark.seconds);
        if marks.len() > MAX_MARKS {
            // Marks of delivered messages are needed least. Among the others, even gaps keep the error small.
            let loss = |index: &usize| {
                (*index > current, marks[index + 1].seconds.saturating_sub(marks[index - 1].seconds))
            };
            if let Some(index) = (1..MAX_MARKS).filter(|index| *index != current).min_by_key(loss) {
                marks.remove(index);
            }
        }
        since
    }
}

/// The marks of the queues that this node runs.
#[derive(Debug, Default)]
pub(super) struct Ages(BTreeMap<QueueId, Marks>);

impl Ages {
    /// Publishes the age of a queue in its statistics. This briefly locks the queue.
    pub(super) fn update(&mut self, cell: &QueueCell, seconds: u32) {
        cell.with_log(|queue, _| {
            let new = Mark { next: queue.state().next_applied_sequence(), seconds };
            let since = match queue.contents().oldest_sequence() {
                Some(oldest) => self.0.entry(cell.id()).or_default().update(
                    new,
                    oldest,
                    queue.contents_mut().oldest_ready_sequence(),
                ),
                None => self.0.remove(&cell.id()).and(None),
            };
            if let Some(marks) = self.0.get(&cell.id()).filter(|_| queue.discipline().is_fair()) {
                *cell.figures.rare_for_update().arrivals.lock() =
                    marks.0.iter().map(|it| (it.next, it.seconds)).collect();
            }
            cell.figures.publish_oldest_ready(since.unwrap_or(0));
        });
    }

    pub(super) fn remove_deleted(&mut self, queues: &QueueMap) {
        self.0.retain(|id, _| queues.contains_key(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_a_growing_backlog_is_a_close_lower_bound() {
        let mut marks = Marks::default();
        // One message arrives per second and one leaves every other second. A consumer holds the first one.
        for seconds in (5..50_000).step_by(5) {
            let (new, arrived) = (Mark { next: Sequence(seconds.into()), seconds }, seconds / 2);
            let since = marks.update(new, Sequence(0), Some(Sequence(arrived.into()))).unwrap();
            assert!((arrived..=arrived + 5 + arrived / 10).contains(&since), "{since} for {arrived}");
            assert!(marks.0.len() <= MAX_MARKS);
        }
        let new = Mark { next: Sequence(50_000), seconds: 50_000 };
        assert_eq!(marks.update(new, Sequence(0), Some(Sequence(0))), Some(5), "the requeued message");
    }
}
