//! Decides what a source queue does with a dead letter or a moved message after all targets have responded.

use super::Queues;
use crate::queue::cell::QueueCell;
use crate::queue::scratch::Scratch;
use crate::runtime::counters::Counter;
use crate::runtime::{Memory, budget};
use fairlead_kernel::command::DropReason;
use fairlead_kernel::message::DeathReason;
use fairlead_kernel::queue::KeptLetter;
use fairlead_kernel::{QueueId, Sequence, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An entry on its way to other queues.
#[derive(Debug)]
pub(crate) struct Leaving {
    pub(crate) sequence: Sequence,
    pub(crate) cause: Cause,
    pub(crate) progress: Progress,
}

/// Why an entry leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Death(DeathReason),
    /// An administrator moves it.
    Move,
}

/// What the targets have answered so far.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Whether a target has refused the message, or there was no target.
    pub(crate) incomplete: bool,
    /// For an at-least-once dead letter: the targets that have it.
    pub(crate) taken_by: Option<Vec<QueueId>>,
}

impl Progress {
    pub(crate) fn note(&mut self, target: QueueId, is_taken: bool) {
        self.incomplete |= !is_taken;
        self.taken_by.iter_mut().filter(|_| is_taken).for_each(|taken_by| taken_by.push(target));
    }
}

impl Leaving {
    /// Whether the source keeps the message unless every target takes it.
    pub(crate) fn must_arrive(&self) -> bool {
        self.cause == Cause::Move || self.progress.taken_by.is_some()
    }
}

/// How many refused dead letters a queue may set aside. Their entries cannot leave memory, so the letters of all queues
/// stop well below the memory alarm, which would also block the attempts that free them.
fn max_set_aside(memory: &Memory) -> u64 {
    let has_room = memory.used() < memory.evict_above().midpoint(memory.stop_above());
    if has_room { memory.share(budget::SMALL_ENTRIES) } else { 0 }
}

/// Removes entries from their source, except those that must arrive and have not.
pub(crate) fn conclude(
    queues: &Queues,
    source: &Arc<QueueCell>,
    entries: Vec<Leaving>,
    scratch: &mut Scratch,
    now: Time,
) {
    let (mut kept, mut staying) = (Vec::new(), Vec::new());
    let mut departed: BTreeMap<Cause, Vec<Sequence>> = BTreeMap::new();
    for Leaving { sequence, cause, progress } in entries {
        match (cause, progress.incomplete, progress.taken_by) {
            (Cause::Move, true, _) => staying.push(sequence),
            (Cause::Death(reason), true, Some(taken_by)) => {
                kept.push(KeptLetter { sequence, reason, taken_by })
            }
            (_, _, taken_by) => {
                queues
                    .runtime
                    .counters()
                    .add(Counter::DeadLettered, u64::from(taken_by.is_some() && !source.is_holding()));
                departed.entry(cause).or_default().push(sequence);
            }
        }
    }
    // A source that is gone has dropped everything, so it has nothing to remove.
    for (cause, sequences) in departed {
        let reason = match cause {
            Cause::Death(reason) => reason.into(),
            Cause::Move => DropReason::Moved,
        };
        let _ = source.enter(queues, scratch, now, |q| q.queue.departed(&sequences, reason, &mut q.turn));
    }
    if !staying.is_empty() {
        let stayed = source.enter(queues, scratch, now, |q| q.queue.stay(&staying, &mut q.turn));
        if stayed.is_err() {
            source.count_if_deleted(&queues.runtime, staying.len() as u64);
        }
    }
    if !kept.is_empty() {
        let count = kept.len() as u64;
        let is_gone = source.enter(queues, scratch, now, |q| {
            q.queue.keep_dead_letters(kept, max_set_aside(queues.runtime.memory()), &mut q.turn);
            q.queue.is_gone()
        });
        if is_gone {
            source.count_if_deleted(&queues.runtime, count);
        }
    }
}
