//! Estimates when the messages of a queue arrived, without a timestamp per message.
//!
//! When the sampler finds that a queue with messages has changed, it notes the queue's next sequence and the time. A
//! message arrived no later than the first mark above its sequence. An empty queue has no marks.

use fairlead_kernel::Sequence;

const MAX_MARKS: usize = 32;
/// The number of marks that other nodes receive, and that a restart keeps.
const SUMMARY_MARKS: usize = 8;

/// All sequences below `next` existed at `seconds` since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mark {
    pub(crate) seconds: u32,
    pub(crate) next: Sequence,
}

/// The marks of one queue, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Arrivals(Box<[Mark]>);

impl Arrivals {
    /// Reads the result of [`Arrivals::summary`].
    pub(crate) fn from_summary(numbers: &[u64]) -> Arrivals {
        let pairs = numbers.as_chunks().0.iter().take(MAX_MARKS);
        Arrivals(
            pairs.map(|&[next, seconds]| Mark { next: Sequence(next), seconds: seconds as u32 }).collect(),
        )
    }

    /// The sequences and times of a few marks, including the one with the time `current`.
    pub(crate) fn summary(&self, current: u32) -> Vec<u64> {
        let mut marks = self.0.to_vec();
        thin_out(&mut marks, SUMMARY_MARKS, current);
        marks.iter().flat_map(|mark| [mark.next.0, mark.seconds.into()]).collect()
    }

    /// The time by which the message with this sequence had arrived. `None` if it is newer than all marks.
    pub(crate) fn time_of(&self, sequence: Sequence) -> Option<u32> {
        self.0.iter().find(|mark| sequence < mark.next).map(|mark| mark.seconds)
    }

    /// Adds marks from another source. The next [`Arrivals::update`] removes those that say nothing new.
    pub(crate) fn merge(&mut self, other: &Arrivals) {
        self.0 = [&*self.0, &*other.0].concat().into();
        self.0.sort_unstable();
    }

    /// Adds a mark, and returns the time of the oldest ready entry. Older entries keep their marks, because consumers may
    /// return them.
    pub(crate) fn update(&mut self, new: Mark, oldest: Sequence, ready: Option<Sequence>) -> Option<u32> {
        let (mut marks, mut covered) = ([&*self.0, &[new]].concat(), oldest);
        marks.retain_mut(|mark| {
            // After a restart, new messages can get the sequences of transient ones.
            mark.next = mark.next.min(new.next);
            let covers_more = covered < mark.next;
            covered = covered.max(mark.next);
            covers_more
        });
        let since = ready.and_then(|ready| marks.iter().find(|it| ready < it.next)).map(|it| it.seconds);
        thin_out(&mut marks, MAX_MARKS, since.unwrap_or(0));
        self.0 = marks.as_slice().into();
        since
    }
}

/// Keeps at most `count` marks, including the first, the last and the one with the time `current`.
fn thin_out(marks: &mut Vec<Mark>, count: usize, current: u32) {
    while marks.len() > count {
        // Marks of delivered messages are needed least. Among the others, even gaps keep the error small.
        let loss = |index: &usize| {
            let gap = marks[index + 1].seconds.saturating_sub(marks[index - 1].seconds);
            (marks[*index].seconds == current, marks[*index].seconds > current, gap)
        };
        let Some(index) = (1..marks.len() - 1).min_by_key(loss) else { return };
        marks.remove(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_a_growing_backlog_is_a_close_lower_bound() {
        let mut marks = Arrivals::default();
        // One message arrives per second and one leaves every other second. A consumer holds the first one.
        for seconds in (5..50_000).step_by(5) {
            let (new, arrived) = (Mark { next: Sequence(seconds.into()), seconds }, seconds / 2);
            let ready = Sequence(arrived.into());
            let since = marks.update(new, Sequence(0), Some(ready)).unwrap();
            assert!((arrived..=arrived + 5 + arrived / 10).contains(&since), "{since} for {arrived}");
            assert!(marks.0.len() <= MAX_MARKS);
            assert_eq!(Arrivals::from_summary(&marks.summary(since)).time_of(ready), Some(since));
        }
        let new = Mark { next: Sequence(50_000), seconds: 50_000 };
        assert_eq!(marks.update(new, Sequence(0), Some(Sequence(0))), Some(5), "the requeued message");
    }

    #[test]
    fn a_restored_mark_does_not_cover_sequences_that_are_used_again() {
        let mut marks = Arrivals::from_summary(&[3, 500]);
        marks.merge(&Arrivals::from_summary(&[10, 100]));
        let new = Mark { next: Sequence(3), seconds: 501 };
        assert_eq!(marks.update(new, Sequence(1), Some(Sequence(1))), Some(100));
        assert_eq!(marks.time_of(Sequence(3)), None);
    }
}
