//! The queues that are in the last phase of a move, and may get no new messages.
//!
//! Work that routes messages or looks up a queue takes a [`Passage`] before it loads the topology, and keeps it until
//! it has handed everything to a queue or a link. Once the passages from before a change have ended, no work of this
//! node is still on its way to a closing queue.

use arc_swap::{ArcSwap, Guard};
use fairlead_kernel::QueueId;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

/// The queues that were closing when a piece of work began.
pub(crate) type Passage = Guard<Arc<BTreeSet<QueueId>>>;

#[derive(Default)]
pub(crate) struct ClosingQueues {
    current: ArcSwap<BTreeSet<QueueId>>,
    /// Earlier sets, which live as long as their passages. Rank: leaf.
    earlier: Mutex<Vec<Weak<BTreeSet<QueueId>>>>,
}

impl ClosingQueues {
    #[inline]
    pub(crate) fn enter(&self) -> Passage {
        self.current.load()
    }

    pub(crate) fn set(&self, queues: BTreeSet<QueueId>) {
        let mut earlier = self.earlier.lock();
        if **self.current.load() != queues {
            earlier.retain(|set| set.strong_count() > 0);
            earlier.push(Arc::downgrade(&self.current.swap(Arc::new(queues))));
        }
    }

    /// Whether all work has ended that began before the last change.
    pub(crate) fn is_settled(&self) -> bool {
        self.earlier.lock().iter().all(|set| set.strong_count() == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_settled_when_the_passages_from_before_it_have_ended() {
        let closing = ClosingQueues::default();
        let before = closing.enter();
        closing.set([QueueId(7)].into());
        let after = closing.enter();
        assert!(before.is_empty() && after.contains(&QueueId(7)));
        assert!(!closing.is_settled());
        drop(before);
        assert!(closing.is_settled());
    }
}
