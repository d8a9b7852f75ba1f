//! The share of memory for the messages that bridges have in flight.
//!
//! A bridge keeps a message until its target has stored it, which may take for ever. Each bridge therefore gets half of
//! what the others have left, so that blocked bridges leave room for those that work.

use super::{Charge, Holder, Memory, MemoryAccount, MemoryLevel, budget};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The bytes that one bridge may have in flight, however many or few the others have. Its last message may exceed them.
const WINDOW: std::ops::RangeInclusive<u64> = 64 << 10..=16 << 20;
/// A message of up to this many bytes arrives without waiting for its turn.
const SMALL_ARRIVAL: u64 = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct BridgeBudget {
    /// The part of [`Holder::Bridges`] that has not arrived completely.
    incomplete: MemoryAccount,
    /// Whether a source is finishing a message beyond the share.
    is_turn_taken: Arc<AtomicBool>,
}

impl Memory {
    fn complete_in_bridges(&self) -> u64 {
        self.account(Holder::Bridges).bytes().saturating_sub(self.bridges.incomplete.bytes())
    }

    /// Whether a bridge may add a message of any size. A reserve remains, because a bridge may be what drains a queue.
    fn admits_to_bridges(&self) -> bool {
        let is_high = self.process.level() >= MemoryLevel::High;
        self.complete_in_bridges()
            < self.share(if is_high { budget::DRAIN_RESERVE } else { budget::OVERDRAWN })
    }
}

/// The messages that one bridge has taken.
#[derive(Debug, Default)]
pub struct BridgeWindow(Charge);

impl BridgeWindow {
    pub(crate) fn set(&mut self, memory: &Memory, bytes: u64) {
        self.0.set(memory.account(Holder::Bridges), bytes);
    }

    /// The most bytes that the bridge may have in flight now.
    pub(crate) fn size(&self, memory: &Memory) -> u64 {
        let others = memory.complete_in_bridges().saturating_sub(self.0.bytes());
        let half = memory.share(budget::BRIDGES).saturating_sub(others) / 2;
        if memory.admits_to_bridges() { half.clamp(*WINDOW.start(), *WINDOW.end()) } else { 0 }
    }
}

/// The buffers of a bridge's connection to another broker.
#[derive(Debug, Default)]
pub struct BridgeBuffers {
    in_total: Charge,
    in_incomplete: Charge,
    turn: Option<Turn>,
    output: Charge,
}

#[derive(Debug)]
struct Turn(Arc<AtomicBool>);

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

impl BridgeBuffers {
    /// Counts the bytes of the message that is arriving, and returns whether more may be read.
    pub(crate) fn set_incomplete(&mut self, memory: &Memory, bytes: u64) -> bool {
        let bridges = &memory.bridges;
        self.in_total.set(memory.account(Holder::Bridges), bytes);
        self.in_incomplete.set(&bridges.incomplete, bytes);
        if bytes <= SMALL_ARRIVAL {
            self.turn = None;
            return true;
        }
        if self.turn.is_none() && memory.admits_to_bridges() {
            if bridges.incomplete.bytes() < memory.share(budget::INCOMPLETE_IN_BRIDGES) {
                return true;
            }
            let is_free = !bridges.is_turn_taken.swap(true, Ordering::Acquire);
            self.turn = is_free.then(|| Turn(Arc::clone(&bridges.is_turn_taken)));
        }
        self.turn.is_some()
    }

    /// Counts encoded messages as deliveries, so that queues hand out no further large ones meanwhile.
    pub(crate) fn set_output(&mut self, memory: &Memory, unwritten: u64) {
        self.output.set_for_output(memory.account(Holder::Deliveries), unwritten);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Settings;

    const MIB: u64 = 1 << 20;

    fn memory() -> Memory {
        Memory::new(&Settings { memory_limit: 512 * MIB, ..Settings::default() })
    }

    #[test]
    fn blocked_bridges_leave_room_for_others_up_to_a_bound() {
        let memory = memory();
        let mut windows: Vec<_> = (0..100).map(|_| BridgeWindow::default()).collect();
        let sizes = windows.iter_mut().map(|window| {
            let size = window.size(&memory);
            window.set(&memory, size);
            size
        });
        let sizes: Vec<u64> = sizes.collect();
        assert_eq!([sizes[0], sizes[1], sizes[99]], [16 * MIB, 8 * MIB, 64 << 10]);
        windows[0].set(&memory, 100 * MIB);
        assert_eq!(windows[1].size(&memory), 0);
    }

    #[test]
    fn large_messages_finish_one_at_a_time() {
        let (memory, [mut first, mut second, mut third]) = (memory(), <[BridgeBuffers; 3]>::default());
        assert!(first.set_incomplete(&memory, 10 * MIB) && second.set_incomplete(&memory, 10 * MIB));
        assert!(!first.set_incomplete(&memory, 10 * MIB) && second.set_incomplete(&memory, 120 * MIB));
        assert!(third.set_incomplete(&memory, SMALL_ARRIVAL));
        drop(second);
        assert!(first.set_incomplete(&memory, 120 * MIB));
    }
}
