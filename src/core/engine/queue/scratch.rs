//! Per-thread buffers that are reused for every batch, so that connections and queues need no buffers of
//! their own.

use crate::queue::cell::QueueCell;
use crate::queue::delayed_confirms::OverThreshold;
use crate::queue::registry::QueueMap;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::effect::{Crossing, DeliveryBatch, Effects};
use fairlead_kernel::topology::Targets;
use std::cell::Cell;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::task::Waker;

use fairlead_kernel::QueueId;

/// Bytes that each buffer of a queue's effects may keep between batches.
pub(crate) const KEEP: usize = 640 * 1024;

/// Assignments that a thread keeps room for between batches.
const ASSIGNMENTS_KEPT: usize = 64 * 1024;

/// Up to this many groups are searched one by one. For more there is a map.
const FEW_GROUPS: usize = 16;

/// A thread's buffers, and what steps on queues have left to do.
#[derive(Default)]
pub(crate) struct Scratch {
    pub(crate) effects: Effects,
    /// Tasks to be woken when no lock is held.
    pub(crate) wakers: Vec<Waker>,
    /// Deliveries to connections that have gone.
    pub(crate) undeliverable: Vec<DeliveryBatch>,
    /// Queues with dead letters to be sent when no queue is locked.
    pub(crate) dead_letter_queues: Vec<Arc<QueueCell>>,
    /// Queues to be deleted when no queue is locked, and whether only if they are unused.
    pub(crate) deletions: Vec<(Arc<QueueCell>, bool)>,
    /// Thresholds that queues have crossed, to be reported when no queue is locked.
    pub(crate) crossings: Vec<(Arc<QueueCell>, Crossing)>,
    pub(crate) targets: Targets,
    pub(crate) batch: BatchScratch,
}

/// Buffers for one batch of publishes.
#[derive(Default)]
pub(crate) struct BatchScratch {
    pub(crate) assignments: Vec<Assignment>,
    pub(crate) groups: Vec<Group>,
    /// The index of each queue's group, once there are many.
    pub(crate) group_of: HashMap<QueueId, u32>,
    /// Indices of publishes, sorted by group.
    pub(crate) ordered: Vec<u32>,
    pub(crate) entries: Vec<NewEntry<'static>>,
    /// Indices of publishes that a queue refused.
    pub(crate) refused: Vec<u32>,
    /// Indices of publishes that found their queue gone.
    pub(crate) missed: Vec<u32>,
    /// Publishes that came while a queue was too full, with the queue.
    pub(crate) over_threshold: Vec<OverThreshold>,
    /// Whether each publish has gone to another node, which confirms it. Empty if none has.
    pub(crate) forwarded: Vec<bool>,
}

/// A publish that goes to the queue of a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Assignment {
    pub(crate) group: u32,
    pub(crate) publish: u32,
}

/// The publishes of a batch that go to one queue.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) cell: Arc<QueueCell>,
    pub(crate) count: u32,
}

impl BatchScratch {
    /// The index of a queue's group, which is created if it is missing.
    pub(crate) fn group(&mut self, cell: &Arc<QueueCell>) -> u32 {
        let found = if self.groups.len() <= FEW_GROUPS {
            self.groups.iter().position(|group| Arc::ptr_eq(&group.cell, cell)).map(|at| at as u32)
        } else {
            self.group_of.get(&cell.id()).copied()
        };
        found.unwrap_or_else(|| {
            let at = self.groups.len() as u32;
            if self.groups.len() == FEW_GROUPS {
                let known = self.groups.iter().enumerate();
                self.group_of.extend(known.map(|(at, group)| (group.cell.id(), at as u32)));
            }
            if self.groups.len() >= FEW_GROUPS {
                self.group_of.insert(cell.id(), at);
            }
            self.groups.push(Group { cell: Arc::clone(cell), count: 0 });
            at
        })
    }

    /// Like [`BatchScratch::group`], but looks for the queue in `queues` only if it has no group yet.
    pub(crate) fn group_by_id(&mut self, id: QueueId, queues: &QueueMap) -> Option<u32> {
        let found = if self.groups.len() <= FEW_GROUPS {
            self.groups.iter().position(|group| group.cell.id() == id).map(|at| at as u32)
        } else {
            self.group_of.get(&id).copied()
        };
        found.or_else(|| Some(self.group(queues.get(&id)?)))
    }

    /// Add a publish to a group.
    #[inline]
    pub(crate) fn place(&mut self, group: u32, index: usize) {
        self.groups[group as usize].count += 1;
        self.assignments.push(Assignment { group, publish: index as u32 });
    }

    /// Adds consecutive publishes to a group.
    #[inline]
    pub(crate) fn place_all(&mut self, group: u32, indexes: Range<u32>) {
        self.groups[group as usize].count += indexes.len() as u32;
        self.assignments.extend(indexes.map(|publish| Assignment { group, publish }));
    }

    /// Sort the assignments by group. Those of one group keep the order of publishes.
    pub(crate) fn order(&mut self) {
        self.ordered.clear();
        if self.groups.len() <= 1 || self.assignments.is_sorted_by_key(|assignment| assignment.group) {
            self.ordered.extend(self.assignments.iter().map(|assignment| assignment.publish));
            return;
        }
        let mut next = Vec::with_capacity(self.groups.len());
        let mut sum = 0;
        for group in &self.groups {
            next.push(sum);
            sum += group.count as usize;
        }
        self.ordered.resize(self.assignments.len(), 0);
        for assignment in &self.assignments {
            let at = &mut next[assignment.group as usize];
            self.ordered[*at] = assignment.publish;
            *at += 1;
        }
    }

    /// Empty the buffers after a batch.
    pub(crate) fn clear(&mut self) {
        self.assignments.clear();
        self.groups.clear();
        self.group_of.clear();
        self.ordered.clear();
        self.refused.clear();
        self.missed.clear();
        self.forwarded.clear();
        self.over_threshold.clear();
        self.assignments.shrink_to(ASSIGNMENTS_KEPT);
        self.ordered.shrink_to(ASSIGNMENTS_KEPT);
    }
}

thread_local! {
    static SPARE: Cell<Option<Box<Scratch>>> = const { Cell::new(None) };
}

impl Scratch {
    /// Borrow the thread's buffers. A call inside `f` gets others.
    pub(crate) fn with<R>(f: impl FnOnce(&mut Scratch) -> R) -> R {
        let mut scratch = SPARE.take().unwrap_or_default();
        let result = f(&mut scratch);
        SPARE.set(Some(scratch));
        result
    }

    /// Wake the tasks that have got something.
    pub(crate) fn wake(&mut self) {
        self.wakers.drain(..).for_each(Waker::wake);
    }
}

/// Reuse the memory of a vector of entries for entries with another lifetime. (Collecting a vector's own
/// iterator into a vector of a type with the same layout keeps its memory.)
pub(crate) fn recycle<'to>(mut entries: Vec<NewEntry<'_>>) -> Vec<NewEntry<'to>> {
    entries.clear();
    entries.into_iter().map_while(|_| None).collect()
}
