//! The share of memory for deliveries, and the queues that wait for it.
//!
//! Transfer windows bound the small messages of each consumer, but a single large message may exceed any window. Large
//! messages are therefore read and delivered only while all deliveries in transit are within their share. A reserve
//! remains however short memory is, so that consumers can always drain.

use crate::runtime::{Holder, Memory, MemoryAccount, MemoryLevel, Runtime, budget};
use fairlead_journal::Space;
use fairlead_kernel::queue::{Allowance, LARGE_MESSAGE, READ_AHEAD};
use fairlead_kernel::{QueueId, Time};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Unsettled deliveries are counted in groups of this size, so that most steps leave the shared count alone.
pub(crate) const UNSETTLED_GROUP: u64 = 8;
/// The unsettled deliveries that each queue may have, however many the others have.
const LEAST_UNSETTLED: u64 = 32;
/// The last quarter of the unsettled deliveries is reserved for queues that have fewer than this.
const FEW_UNSETTLED: u64 = 1000;
/// Milliseconds without any room after which the consumers that hold the share count as stalled.
const STALLED_AFTER: u64 = 1000;
/// The further milliseconds that the largest messages wait, because a consumer that is only slow would pile them up.
const LARGEST_WAIT: u64 = 4000;
/// The same on a node with little room. A large message can wait for seconds behind those of thousands of other queues,
/// and each node would add a second one.
const SPARING_LARGEST_WAIT: u64 = 20_000;
/// Thousands of consumers can each hold one message beyond their windows. Once deliveries are well above their share,
/// a message with more bytes than this therefore counts as large.
const LARGE_WHEN_FULL: u32 = 4 << 10;
/// The bytes that a queue reads ahead while memory is short.
const SHORT_READ_AHEAD: usize = 64 << 10;
/// The same for each delivery that the queue may have. Thousands of queues would otherwise evict each other's reads.
const READ_AHEAD_PER_DELIVERY: usize = 1 << 10;
/// The bytes of large messages per step that a queue with a reserve gets. This is more than a transfer window.
const RESERVE: u64 = 1 << 20;

/// Whether the queue with this name must not wait for slow clients. Only the owner of MQTT's state reads it, which bounds what
/// it holds, and all MQTT clients wait for that owner.
pub(crate) fn has_reserve(queue: &str) -> bool {
    matches!(queue, "amq.mqtt.inbox" | "amq.mqtt.sessions")
}

/// Extends the allowance of a queue that [`has_reserve`], as far as the process has memory.
#[cold]
pub(crate) fn add_reserve(allowance: &mut Allowance, memory: &Memory) {
    if memory.process().level() < MemoryLevel::High {
        allowance.grant(RESERVE);
    }
}

#[derive(Debug, Default)]
pub(crate) struct DeliveryBudget {
    unsettled: AtomicU64,
    /// The sum of all consumers' transfer windows.
    windows: MemoryAccount,
    /// Rank: leaf.
    waiting: Mutex<WaitingQueues>,
    has_waiting: AtomicBool,
    /// When the share will have been used up for too long, in nanoseconds. 0 if there was room at the last check.
    stalled_at: AtomicU64,
    /// The least bytes of deliveries since the share was found to be used up. Only these can belong to stalled consumers.
    stalled_bytes: AtomicU64,
}

/// What a queue or a request that has waited may deliver or read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub(crate) bytes: u64,
    /// The most bytes of one message.
    pub(crate) largest: u64,
}

/// The bytes that count against the share. A resumable session keeps its deliveries after they are written.
#[inline]
fn held(memory: &Memory) -> u64 {
    memory.account(Holder::Deliveries).bytes() + memory.account(Holder::SessionReplay).bytes()
}

#[derive(Debug, Default)]
struct WaitingQueues {
    in_order: VecDeque<QueueId>,
    all: BTreeSet<QueueId>,
}

impl DeliveryBudget {
    pub(crate) fn windows(&self) -> &MemoryAccount {
        &self.windows
    }

    /// The bytes of large messages that may be read or delivered now.
    #[inline]
    fn room(&self, memory: &Memory) -> u64 {
        let is_full = memory.process().level() >= MemoryLevel::High || memory.used() > memory.stop_above();
        let share = if is_full { memory.share(budget::DRAIN_RESERVE) } else { memory.delivery_share() };
        share.saturating_sub(held(memory))
    }

    /// The same for a queue or a request that has waited. If stalled consumers hold the share, others still get one
    /// message at a time, as far as the process has memory. That extra is small, because the consumers may be on
    /// another node, which then holds the extra of every node.
    pub(crate) fn room_after_waiting(&self, memory: &Memory, now: Time) -> Room {
        let (room, held) = (self.room(memory), held(memory));
        let stalled_at = match (room, self.stalled_at.load(Ordering::Relaxed)) {
            (1.., _) => 0,
            (0, 0) => {
                self.stalled_bytes.store(held, Ordering::Relaxed);
                now.after_milliseconds(STALLED_AFTER).0
            }
            (0, stalled_at) => stalled_at,
        };
        self.stalled_at.store(stalled_at, Ordering::Relaxed);
        let most = self.stalled_bytes.fetch_min(held, Ordering::Relaxed).min(held)
            + memory.share(budget::BESIDE_STALLED);
        // The stalled consumers of large messages must not take the room of the others too.
        let has_memory = memory.process().level() < MemoryLevel::High
            && held < most + memory.share(budget::BESIDE_STALLED);
        // Within the share, a message has at most a quarter of the limit, which gives the same total.
        let mut largest =
            if room > 0 { u64::MAX } else { memory.share(budget::MOST_DELIVERIES).saturating_sub(held) };
        let wait = if memory.spares_other_nodes() { SPARING_LARGEST_WAIT } else { LARGEST_WAIT };
        if room == 0 && now < Time(stalled_at).after_milliseconds(wait) {
            largest = largest.min(memory.share(budget::DRAIN_RESERVE));
        } else if room == 0 && memory.spares_other_nodes() {
            // The queue and a frame each have a copy, and other nodes may send theirs to this one at the same time.
            largest = largest.min((memory.process().headroom() / 2).max(memory.share(budget::DRAIN_RESERVE)));
        }
        if room == 0 && held >= most {
            largest = LARGE_MESSAGE.into();
        }
        Room { bytes: room.max(u64::from(has_memory && largest > 0 && stalled_at <= now.0)), largest }
    }

    #[inline]
    fn is_open(memory: &Memory) -> bool {
        let most = match memory.process().level() {
            MemoryLevel::Ample | MemoryLevel::Tight => memory.share(budget::ALL_DELIVERIES),
            MemoryLevel::High => memory.share(budget::DELIVERIES),
            MemoryLevel::Critical | MemoryLevel::Exhausted => memory.share(budget::DRAIN_RESERVE),
        };
        held(memory) < most
    }

    /// What a queue may do in its next step. Its `letters` count as unsettled deliveries, because their entries stay in memory
    /// too, and a rejection turns one into the other.
    #[inline]
    pub(crate) fn allowance(&self, runtime: &Runtime, own_unsettled: u64, letters: u64) -> Allowance {
        let (memory, room) = (runtime.memory(), self.room(runtime.memory()));
        let (bound, unsettled) = (memory.max_unsettled(), self.unsettled.load(Ordering::Relaxed));
        // A step replaces the deliveries that it turns into letters, so letters beyond the bound have to reduce the next ones.
        let up_to = |bound: u64| {
            let excess = unsettled.saturating_sub(bound).min(letters);
            (own_unsettled + bound.saturating_sub(unsettled)).saturating_sub(excess)
        };
        let least = memory.for_unsettled(LEAST_UNSETTLED);
        let is_overdrawn = room == 0 && held(memory) > memory.for_deliveries(memory.share(budget::OVERDRAWN));
        let most = up_to(bound / 4 * 3).max(up_to(bound).clamp(least, FEW_UNSETTLED));
        // Each of the two kinds may always have a few.
        let max_unsettled = most.max(least + letters.min(least)).saturating_sub(letters);
        Allowance {
            large_above: if is_overdrawn { LARGE_WHEN_FULL } else { LARGE_MESSAGE },
            large_bytes: if self.has_waiting() { 0 } else { room },
            // Steps run at the same time, and each would find the same room. Larger messages line up for one thread.
            largest: memory.share(budget::NODE_MESSAGE),
            largest_read: memory.largest_read(),
            is_open: Self::is_open(memory),
            max_unsettled,
            max_letters: most.saturating_sub(own_unsettled.saturating_sub(letters)).max(least),
            read_ahead: match room {
                0 => 1,
                _ if memory.is_short() || room < memory.delivery_share() / 2 => {
                    SHORT_READ_AHEAD.min((max_unsettled as usize).saturating_mul(READ_AHEAD_PER_DELIVERY))
                }
                _ => READ_AHEAD,
            },
            loads_index: !runtime.pressure().memory(),
            marks_letters: runtime.has_format_17(),
            is_disk_full: runtime.pressure().disk() == Space::Full,
            adds_ids: memory.has_room_for_ids(),
            changes_size_rule: true,
            lacks_bytes: false,
            lacks_entries: false,
        }
    }

    /// Replaces the unsettled deliveries that were counted for one queue.
    #[inline]
    pub(crate) fn replace_unsettled(&self, before: u64, after: u64) {
        if before != after {
            self.unsettled.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    #[inline]
    pub(crate) fn has_waiting(&self) -> bool {
        self.has_waiting.load(Ordering::Relaxed)
    }

    /// Lines a queue up. Returns whether it is the first.
    #[cold]
    pub(crate) fn add_waiting(&self, queue: QueueId) -> bool {
        let mut waiting = self.waiting.lock();
        if waiting.all.insert(queue) {
            waiting.in_order.push_back(queue);
        }
        !self.has_waiting.swap(true, Ordering::Relaxed)
    }

    /// Offers the room to at most `most` queues, from the one that has waited longest on, and to each of them once.
    pub(crate) fn serve_waiting(
        &self,
        memory: &Memory,
        (most, now): (usize, Time),
        mut serve: impl FnMut(QueueId, Room),
    ) {
        if !self.has_waiting() {
            return;
        }
        let count = self.waiting.lock().in_order.len().min(most);
        for _ in 0..count {
            let room = self.room_after_waiting(memory, now);
            let Some(queue) = (room.bytes > 0).then(|| self.waiting.lock().pop()).flatten() else { break };
            serve(queue, room);
        }
        // A queue whose message is too large has lined up again. As the first in line, it would wake this task at once.
        let waiting = self.waiting.lock();
        self.has_waiting.store(!waiting.all.is_empty(), Ordering::Relaxed);
    }
}

impl WaitingQueues {
    fn pop(&mut self) -> Option<QueueId> {
        let queue = self.in_order.pop_front()?;
        self.all.remove(&queue);
        Some(queue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Settings;

    #[test]
    fn a_node_with_thousands_of_queues_adds_a_largest_message_later_and_only_if_it_fits() {
        for (queue_overhead, process, expected) in [
            (0, 100, [false, true, true]),
            (40 << 20, 100, [false, false, true]),
            (40 << 20, 160, [false; 3]),
        ] {
            let memory = Memory::new(&Settings {
                memory_limit: 256 << 20,
                memory_stop_above: 100 << 20,
                shares_consumers: true,
                ..Settings::default()
            });
            memory.queue_overhead().change(queue_overhead);
            memory.account(Holder::Deliveries).change(32 << 20);
            memory.process().set_probe(Box::new(move || Some(process << 20)));
            memory.sample();
            let budget = DeliveryBudget::default();
            let rooms = [0, 6000, 22_000]
                .map(|at| budget.room_after_waiting(&memory, Time(1).after_milliseconds(at)));
            assert_eq!(rooms.map(|room| room.bytes > 0 && room.largest >= 16 << 20), expected);
        }
    }

    #[test]
    fn a_queue_that_cannot_use_the_room_is_offered_it_once_and_wakes_no_task() {
        let (budget, memory, mut offers) = (DeliveryBudget::default(), Memory::new(&Settings::default()), 0);
        assert!(budget.add_waiting(QueueId(1)));
        budget.serve_waiting(&memory, (64, Time(1)), |queue, _| {
            offers += 1;
            assert!(!budget.add_waiting(queue));
        });
        assert!(offers == 1 && budget.has_waiting());
        budget.serve_waiting(&memory, (64, Time(1)), |_, _| {});
        assert!(!budget.has_waiting());
    }
}
