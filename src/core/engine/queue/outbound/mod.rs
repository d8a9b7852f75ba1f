//! The pump that sends the letters of the queues' outbound lists: dead letters, messages for an alternate exchange, and due
//! messages of delayed exchanges.
//!
//! One task at a time pumps a queue, so its letters arrive in order. That is first the task whose step has added a letter.
//! After a few batches, or if the letters have to wait, the timer task takes over.
//!
//! The pump pauses if it appends records faster than the disk writes them. A million messages that expire at once must
//! neither exhaust memory nor delay other records.
//!
//! - `routing`: the targets of a letter
//! - `disk`: the disk space that it may use
//! - `batch`: reserves room for the letters of a batch, and sends them
//! - `flights`: letters on their way to other nodes
//! - `losses`: counts and logs the letters that do not arrive

mod batch;
mod disk;
mod flights;
mod losses;
mod routing;

pub(crate) use disk::{Effect, disk_bytes};
pub(crate) use flights::{Flight, Hold, Load};

use super::{Passage, QueueCell, Queues, Scratch, TURN};
use crate::runtime::LogLimit;
use fairlead_kernel::{QueueId, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The most letters of one queue in one batch.
const BATCH: usize = 1024;
/// Letters wait when this many times as much waits for the disk as stops publishers. So publishers alone cannot stop them.
const BEHIND: u64 = 2;
/// Milliseconds after which the timer task checks again whether letters may be sent at all.
const LOOK_AGAIN: u64 = 5;

/// Who pumps a queue next. This is kept under the queue's lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum PumpState {
    /// No letter waits.
    #[default]
    Idle,
    /// A task has the queue in its [`Scratch`], or it is in [`Pumps::due`].
    Claimed,
    /// It is in [`Pumps::paused`] with this time.
    Paused(Time),
}

impl PumpState {
    /// Claims the pump if letters are due earlier than anyone has planned for.
    #[inline]
    pub(super) fn claim(&mut self, due: Time) -> bool {
        let is_needed = match *self {
            PumpState::Idle => true,
            PumpState::Claimed => false,
            PumpState::Paused(until) => due < until,
        };
        if is_needed {
            *self = PumpState::Claimed;
        }
        is_needed
    }
}

/// The queues that the timer task has to pump. Rank: leaf.
#[derive(Default)]
pub(super) struct Pumps {
    due: Mutex<VecDeque<Arc<QueueCell>>>,
    paused: Mutex<BTreeMap<(Time, QueueId), Arc<QueueCell>>>,
    /// Limits the log lines about letters that no queue has taken.
    log_limit: LogLimit,
    away_log_limit: LogLimit,
}

impl Queues {
    /// Whether letters have to wait for the disk, or are blocked.
    fn letters_wait(&self) -> bool {
        let most = self.runtime.pressure().pending_most().saturating_mul(BEHIND);
        self.store.as_ref().is_some_and(|store| store.is_behind_or_filling(most))
            || self.blocks_letters(&self.closing.enter())
    }

    /// Whether letters have to wait even during a shutdown: for memory, for the end of a move, or because this node may
    /// not know all bindings.
    fn blocks_letters(&self, closing: &Passage) -> bool {
        self.runtime.memory().holds_back_letters() || self.remote.is_cut_off() || !closing.is_empty()
    }

    /// Sends one batch of each queue that the steps of this task have claimed. Returns false if letters have to wait.
    pub(super) fn pump_claimed(&self, scratch: &mut Scratch, now: Time) -> bool {
        let _passage = self.closing.enter();
        let mut may_send = true;
        for source in std::mem::take(&mut scratch.dead_letter_queues) {
            may_send = may_send && !self.letters_wait();
            if may_send {
                self.pump(source, BATCH, false, scratch, now);
            } else {
                scratch.dead_letter_queues.push(source);
            }
        }
        may_send
    }

    /// Leaves the claimed queues to the timer task.
    pub(super) fn hand_over_claimed(&self, scratch: &mut Scratch) {
        if !scratch.dead_letter_queues.is_empty() {
            self.pumps.due.lock().extend(scratch.dead_letter_queues.drain(..));
            self.runtime.janitor().wake();
        }
    }

    /// When the timer task has to call [`Queues::send_left_dead_letters`].
    pub(crate) fn left_dead_letters_due(&self, now: Time) -> Option<Time> {
        let paused = self.pumps.paused.lock().first_key_value().map(|((until, _), _)| *until);
        let due = if self.pumps.due.lock().is_empty() { paused? } else { now };
        Some(due.max(now.after_milliseconds(if self.letters_wait() { LOOK_AGAIN } else { 0 })))
    }

    /// Sends letters that other tasks have left, or whose pause is over. Returns true if more are due.
    pub(crate) fn send_left_dead_letters(&self, now: Time) -> bool {
        let closing = self.closing.enter();
        if self.blocks_letters(&closing) {
            return false;
        }
        let resumed: Vec<_> =
            self.pumps.paused.lock().extract_if(..=(now, QueueId(u64::MAX)), |_, _| true).collect();
        for ((until, _), source) in resumed {
            // A step may have claimed the queue meanwhile.
            if source.with_pump(|pump, _| *pump == PumpState::Paused(until) && pump.claim(Time(0))) {
                self.pumps.due.lock().push_back(source);
            }
        }
        let sources: Vec<Arc<QueueCell>> = {
            let mut due = self.pumps.due.lock();
            let some = due.len().min(TURN);
            due.drain(..some).collect()
        };
        Scratch::with(|scratch| {
            // Each queue sends some, and together they do not send too many.
            let share = BATCH.div_ceil(sources.len().max(1));
            for source in sources {
                if self.runtime.memory().holds_back_letters() {
                    scratch.dead_letter_queues.push(source);
                } else {
                    self.pump(source, share, true, scratch, now);
                }
            }
            self.follow_up(scratch, now);
        });
        !self.pumps.due.lock().is_empty()
    }

    /// Sends one batch of a claimed queue, and decides who pumps it next.
    fn pump(&self, source: Arc<QueueCell>, most: usize, has_waited: bool, scratch: &mut Scratch, now: Time) {
        let batch = source.enter(self, scratch, now, |q| {
            // The letters have waited like a queue that lines up for the share of deliveries, so they get the same room.
            let room =
                has_waited.then(|| self.delivery_budget.room_after_waiting(self.runtime.memory(), now));
            if let Some(room) = room.filter(|room| room.bytes > 0) {
                q.turn.effects.allowance.extend(room.bytes, room.largest);
            }
            if q.queue.needs_generation() {
                // A deleted queue sends its last letters without ids.
                let _ = q.queue.name_generation(self.runtime.clock().new_generation(), &mut q.turn);
            }
            q.queue.take_letters(most, &mut q.turn)
        });
        if let Some(batch) = batch {
            self.send_batch(&source, batch, scratch, now);
        }
        let next = source.with_pump(|pump, queue| {
            *pump = match queue.letters_due() {
                None => PumpState::Idle,
                Some(due) if due <= now => PumpState::Claimed,
                Some(due) => PumpState::Paused(due),
            };
            if let PumpState::Paused(until) = *pump {
                self.pumps.paused.lock().insert((until, source.id()), Arc::clone(&source));
            }
            *pump
        });
        match next {
            PumpState::Idle => {}
            PumpState::Claimed => scratch.dead_letter_queues.push(source),
            PumpState::Paused(_) => self.runtime.janitor().wake(),
        }
    }
}
