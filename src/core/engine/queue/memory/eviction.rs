//! Frees the memory of queues when message memory is above its threshold.
//!
//! A queue is listed when it has grown, so the one that has been listed longest goes first. All queues give up what the
//! journal already has before any of them writes more. The thread that finds memory short does the work, which slows
//! down the client that causes the shortage.

use crate::queue::cell::QueueCell;
use crate::runtime::{MEMORY_RETRY, Runtime};
use crate::store::{Log, Store};
use fairlead_journal::Space;
use fairlead_kernel::Time;
use fairlead_kernel::queue::{Activity, Queue};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// The bytes that a queue spills at a time, while its lock is held.
const SPILL_BYTES: usize = 4 << 20;
/// Milliseconds for which a queue keeps what it has read from the journal.
const READING_TIME: u64 = 100;
/// A queue is listed again when it has grown by this many bytes and a sixteenth. An eviction visits all its entries.
const GROWTH_BYTES: i64 = 2 << 10;

/// The lists of queues, in the order in which they are used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The queue may have messages that the journal has too.
    Evict,
    /// The queue has to write messages or entries to free their memory.
    Write,
    /// The queue was in use. It returns to [`Stage::Evict`] after a while.
    Retry,
}

/// What eviction keeps in each queue, under the queue's lock.
#[derive(Debug, Default)]
pub(crate) struct Evictability {
    /// The least memory of the queue since its last eviction.
    floor: i64,
    reading_until: Time,
    /// Whether the queue is in the list of each stage.
    is_listed: [bool; 3],
}

impl Evictability {
    /// Takes the queue's memory after a step. Returns true if the queue is to be listed for [`Stage::Evict`].
    #[inline]
    pub(crate) fn note_memory(&mut self, memory: i64) -> bool {
        self.floor = self.floor.min(memory);
        memory > self.floor + self.floor / 16 + GROWTH_BYTES && self.list(Stage::Evict)
    }

    pub(crate) fn note_read(&mut self, now: Time) {
        self.reading_until = now.after_milliseconds(READING_TIME);
    }

    fn list(&mut self, stage: Stage) -> bool {
        !std::mem::replace(&mut self.is_listed[stage as usize], true)
    }
}

/// The queues that may have memory to give up.
#[derive(Debug, Default)]
pub(crate) struct Evictor {
    /// Rank: leaf.
    lists: Mutex<Lists>,
    /// Held while memory is freed. Rank: above the queues.
    turn: Mutex<()>,
}

#[derive(Debug, Default)]
struct Lists {
    by_stage: [VecDeque<Weak<QueueCell>>; 3],
    /// When the queues of [`Stage::Retry`] are used again.
    retry_at: Time,
}

/// Why [`Evictor::free_memory`] has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Eviction {
    /// Enough is free, or no queue can give up more.
    Done,
    /// More can be freed in a moment, when the journal has caught up or queues have used what they have read.
    Pending,
    /// More can be freed when the disk has room again.
    NeedsDisk,
}

impl Eviction {
    pub(crate) fn retry_at(self, now: Time) -> Option<Time> {
        (self == Eviction::Pending).then(|| now.after_milliseconds(MEMORY_RETRY))
    }
}

impl Evictor {
    #[cold]
    pub(crate) fn add(&self, stage: Stage, cell: &Arc<QueueCell>) {
        let list = &mut self.lists.lock().by_stage[stage as usize];
        if list.len() == list.capacity() {
            // A weak reference keeps the allocation of a deleted queue's cell.
            list.retain(|cell| cell.strong_count() > 0);
            list.reserve(list.len() + 1);
        }
        list.push_back(Arc::downgrade(cell));
    }

    /// Frees memory until it is well below the threshold. No queue may be locked.
    #[cold]
    pub(crate) fn free_memory(&self, runtime: &Runtime, store: &Arc<Store>) -> Eviction {
        let _turn = self.turn.lock();
        let (memory, now) = (runtime.memory(), runtime.clock().now());
        let mut retries = self.due_retries(now);
        while memory.used() > memory.evict_above() / 8 * 7 {
            // Twice the bound for publishers, so that those with persistent messages do not starve the spilling.
            let obstacle = match store.space() {
                Space::Enough if store.is_behind_or_filling(2 * runtime.pressure().pending_most()) => {
                    Some(Eviction::Pending)
                }
                Space::Enough => None,
                Space::Low | Space::Full => Some(Eviction::NeedsDisk),
            };
            let mut lists = self.lists.lock();
            let [evict, write, retry] = &mut lists.by_stage;
            let (stage, cell) = if let Some(cell) = evict.pop_front() {
                (Stage::Evict, cell)
            } else if let Some(cell) = retry.pop_front_if(|_| retries > 0) {
                retries -= 1;
                (Stage::Retry, cell)
            } else if let Some(cell) = write.pop_front_if(|_| obstacle.is_none()) {
                (Stage::Write, cell)
            } else {
                let is_reading = (!retry.is_empty()).then_some(Eviction::Pending);
                return obstacle.filter(|_| !write.is_empty()).or(is_reading).unwrap_or(Eviction::Done);
            };
            drop(lists);
            if let Some(cell) = cell.upgrade() {
                self.free_queue(runtime, store, &cell, stage, now);
            }
        }
        Eviction::Done
    }

    /// The number of queues in the list of [`Stage::Retry`] that have waited long enough.
    fn due_retries(&self, now: Time) -> usize {
        let mut lists = self.lists.lock();
        if now < lists.retry_at {
            return 0;
        }
        lists.retry_at = now.after_milliseconds(READING_TIME / 2);
        lists.by_stage[Stage::Retry as usize].len()
    }

    fn free_queue(
        &self,
        runtime: &Runtime,
        store: &Arc<Store>,
        cell: &Arc<QueueCell>,
        stage: Stage,
        now: Time,
    ) {
        let free = |queue: &mut Queue, log: &mut Log, state: &mut Evictability| {
            state.is_listed[stage as usize] = false;
            let is_reading = now < state.reading_until;
            let activity = if is_reading { Activity::Reading } else { Activity::Idle };
            let spills = queue.paging().evict(activity) && runtime.settings().spill_transient;
            let has_more = stage != Stage::Write || (spills && log.spill(store, queue, SPILL_BYTES));
            if stage == Stage::Write {
                log.page_out(queue, activity);
            }
            state.floor = queue.memory() as i64;
            for (next, is_wanted) in [(Stage::Write, has_more), (Stage::Retry, is_reading)] {
                if is_wanted && state.list(next) {
                    self.add(next, cell);
                }
            }
        };
        cell.shrink(runtime, free);
    }
}
