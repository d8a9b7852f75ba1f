//! How many applied entries a replica keeps in memory for others, and how a leader slows down for a replica that
//! cannot catch up.
//!
//! All replicas of a node share a part of its memory limit. A replica that lags further gets a snapshot, which has only
//! the messages that it lacks. If more entries arrive during a snapshot than the leader can keep, another one follows.
//! From then on the leader proposes only half as many bytes as it sends, so each snapshot is shorter than the last.

use crate::runtime::{Charge, Holder, Memory, MemoryLevel, budget};
use fairlead_kernel::Time;

/// The most bytes for a replica that is running, however much memory there is.
const MAX_BYTES: u64 = 64 << 20;
/// The same for one that is not running.
const MAX_BYTES_IF_ABSENT: u64 = 8 << 20;
/// The same while a snapshot is being sent, and for `AFTER_SNAPSHOT` milliseconds afterwards.
const MAX_BYTES_FOR_SNAPSHOT: u64 = 256 << 20;
const AFTER_SNAPSHOT: u64 = 10_000;
/// A leader that is slowed down still proposes an entry at this interval, in milliseconds.
const SLOWEST_PROPOSALS: u64 = 250;

/// Who may need a replica's applied entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    /// A running replica that this one leads.
    Follower,
    /// A replica that is absent or needs a snapshot anyway, or any replica once this one leads.
    Unlikely,
}

#[derive(Debug, Default)]
pub(super) struct Retention {
    /// The bytes of the log when it was last trimmed.
    counted: u64,
    charge: Charge,
    /// The bytes that the log was last allowed to keep.
    allowed: u64,
    /// Until when entries are kept for the receiver of a snapshot.
    snapshot_until: Time,
    /// The number of snapshots that have begun since all replicas were last caught up.
    snapshots: u32,
    /// The bytes that a leader may propose while it is slowed down.
    proposal_credit: i64,
    next_proposal: Time,
}

/// The bytes for all replicas of this node.
fn node_share(memory: &Memory) -> u64 {
    let is_high = memory.process().level() >= MemoryLevel::High;
    memory.share(if is_high { budget::LEAST_FOR_LAGGING_REPLICAS } else { budget::LAGGING_REPLICAS })
}

impl Retention {
    /// Counts the bytes that the log has now.
    pub(super) fn count(&mut self, memory: &Memory, bytes: u64) {
        self.counted = bytes;
        self.charge.set(memory.account(Holder::Replication), bytes);
    }

    /// Whether the log has grown so much that it must be trimmed before the next tick.
    pub(super) fn is_trim_due(&self, memory: &Memory, bytes: u64) -> bool {
        bytes > self.counted + memory.share(budget::LINK_CREDIT).min(MAX_BYTES_IF_ABSENT)
    }

    /// The bytes of applied entries to keep, on a node with this many groups.
    pub(super) fn allowed_bytes(&mut self, memory: &Memory, demand: Demand, groups: usize, now: Time) -> u64 {
        let share = node_share(memory);
        let least = (share / (2 * groups.max(1) as u64)).min(MAX_BYTES_IF_ABSENT);
        let others = memory.account(Holder::Replication).bytes().saturating_sub(self.counted);
        let most = match demand {
            _ if self.serves_snapshot(now) => MAX_BYTES_FOR_SNAPSHOT,
            Demand::Follower => MAX_BYTES,
            Demand::Unlikely => least,
        };
        self.allowed = share.saturating_sub(others).clamp(least, most);
        self.allowed
    }

    pub(super) fn serves_snapshot(&self, now: Time) -> bool {
        now < self.snapshot_until
    }

    pub(super) fn begin_snapshot(&mut self, now: Time) {
        self.snapshots += 1;
        self.proposal_credit = 0;
        self.note_chunk(0, now);
    }

    pub(super) fn note_chunk(&mut self, bytes: usize, now: Time) {
        self.snapshot_until = now.after_milliseconds(AFTER_SNAPSHOT);
        self.proposal_credit += bytes as i64 / 2;
    }

    /// Notes that no replica is waited for: all are caught up, or one is absent.
    pub(super) fn end_catching_up(&mut self) {
        self.snapshots = 0;
    }

    fn is_slowed(&self, now: Time) -> bool {
        self.snapshots > 1 && self.serves_snapshot(now) && self.counted > self.allowed / 2
    }

    pub(super) fn may_propose(&self, now: Time) -> bool {
        !self.is_slowed(now) || self.proposal_credit > 0 || self.next_proposal <= now
    }

    pub(super) fn note_proposal(&mut self, bytes: usize, now: Time) {
        if self.is_slowed(now) {
            self.proposal_credit = self.proposal_credit.max(0) - bytes as i64;
            self.next_proposal = now.after_milliseconds(SLOWEST_PROPOSALS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Settings;

    const MIB: u64 = 1 << 20;

    fn memory() -> Memory {
        Memory::new(&Settings { memory_limit: 576 * MIB, ..Settings::default() })
    }

    #[test]
    fn the_replicas_of_a_node_share_one_bound_even_during_snapshots() {
        let (memory, mut replicas) = (memory(), [(); 12].map(|()| Retention::default()));
        for replica in &mut replicas {
            replica.begin_snapshot(Time(1));
            let allowed = replica.allowed_bytes(&memory, Demand::Follower, 12, Time(1));
            replica.count(&memory, allowed);
        }
        for replica in &mut replicas {
            let allowed = replica.allowed_bytes(&memory, Demand::Follower, 12, Time(1));
            replica.count(&memory, allowed);
        }
        assert_eq!(memory.account(Holder::Replication).bytes(), 96 * MIB);
    }

    #[test]
    fn a_leader_slows_down_from_the_second_snapshot_until_its_follower_has_caught_up() {
        let (memory, mut leader, now) = (memory(), Retention::default(), Time(1));
        let allowed = leader.allowed_bytes(&memory, Demand::Follower, 12, now);
        leader.count(&memory, allowed);
        let proposals = |leader: &mut Retention| {
            (0..100)
                .take_while(|_| {
                    leader.may_propose(now) && {
                        leader.note_proposal(1 << 20, now);
                        true
                    }
                })
                .count()
        };
        leader.begin_snapshot(now);
        assert_eq!(proposals(&mut leader), 100);
        leader.begin_snapshot(now);
        leader.note_chunk(8 << 20, now);
        assert_eq!(proposals(&mut leader), 4);
        assert!(leader.may_propose(now.after_milliseconds(SLOWEST_PROPOSALS)));
        leader.end_catching_up();
        assert_eq!(proposals(&mut leader), 100);
    }
}
