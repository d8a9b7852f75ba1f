//! The work of a branch. The branch, not the session, owns the work until the branch completes.

use super::ending::FAILED;
use super::{BranchCell, BranchWork};
use crate::queue::scratch::Scratch;
use crate::runtime::counters::Counter;
use crate::session::Connection;
use crate::session::consume::settle::sort_by_queue;
use crate::transaction::{Coordinator, OVERHEAD, QueueSettlements, WaitingPublish};
use fairlead_kernel::refusal::{Bound, Refusal};
use fairlead_kernel::session::{Outcome, Unsettled};
use fairlead_kernel::{SessionId, Time};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Coordinator {
    /// Keep a publish until the branch ends. If the branch was rolled back meanwhile the publish is dropped,
    /// and the session is told when it ends its work on the branch.
    pub(crate) fn hold_in_branch(
        &self,
        cell: &BranchCell,
        publish: WaitingPublish,
        bytes: u64,
    ) -> Result<(), Refusal> {
        self.add_work(cell, bytes, |work| work.waiting_publishes.push(publish)).map(drop)
    }

    /// Add work to the branch, if the limits allow it. Returns false if the branch takes none any more.
    fn add_work(
        &self,
        cell: &BranchCell,
        bytes: u64,
        work: impl FnOnce(&mut BranchWork),
    ) -> Result<bool, Refusal> {
        let (limit, of_host) = {
            let settings = self.runtime.settings();
            (settings.transaction_bytes, settings.branch_bytes)
        };
        let mut state = cell.state.lock();
        if state.moved_to.is_some() {
            return Err(Refusal::SeveralNodes);
        }
        if !state.branch.takes_work() {
            return Ok(false);
        }
        if state.bytes + bytes > limit {
            return Err(Refusal::TooMany { bound: Bound::Transaction, limit });
        }
        cell.host.branches.take(bytes, of_host)?;
        state.bytes += bytes;
        work(&mut state.work);
        drop(state);
        self.runtime.memory_changed(bytes as i64);
        Ok(true)
    }

    /// Count `bytes` less for the branch.
    pub(super) fn count_freed(&self, cell: &BranchCell, bytes: u64) {
        cell.host.branches.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.runtime.memory_changed(-(bytes as i64));
    }

    /// Drop the branch's work. Its deliveries go back to their queues.
    pub(super) fn drop_work(&self, work: BranchWork, back: Outcome, now: Time) {
        for (queue, part) in work.accepted.into_values() {
            for (_, deliveries) in part {
                self.runtime.counters().add(Counter::Released, deliveries.len() as u64);
                Scratch::with(|scratch| {
                    queue.enter(&self.queues, scratch, now, |q| {
                        // A queue that is gone has nothing to take back.
                        let _ = q.queue.settle(&deliveries, back, &mut q.turn);
                    });
                    self.queues.follow_up(scratch, now);
                });
            }
        }
    }
}

impl Connection {
    /// Add accepted deliveries to the branch that the session works on. If the branch cannot take them, they
    /// go back to their queues and the branch can only be rolled back.
    pub(crate) fn accept_in_branch(
        &mut self,
        session: SessionId,
        cell: &Arc<BranchCell>,
        mut deliveries: Vec<Unsettled>,
        now: Time,
    ) {
        sort_by_queue(&mut deliveries);
        for of_queue in deliveries.chunk_by(|left, right| left.queue == right.queue) {
            let Some(queue) = self.queue_of_delivery(&of_queue[0]) else { continue };
            let mut delivered = Vec::new();
            self.with_slots(of_queue, &mut delivered);
            let bytes = delivered.len() as u64 * OVERHEAD;
            let taken = self.broker.coordinator().add_work(cell, bytes, |work| {
                let (_, part) = work
                    .accepted
                    .entry(queue.id())
                    .or_insert_with(|| (Arc::clone(&queue), QueueSettlements::new()));
                part.push((Outcome::Accepted, delivered));
            });
            if let Err(refusal) = &taken {
                tracing::warn!(xid = %cell.xid, session = session.0, "branch rolled back: {refusal}");
                self.broker.coordinator().fail_branch(cell, false, FAILED, now);
            }
            if !taken.unwrap_or(false) {
                self.settle_all(FAILED, of_queue.to_vec(), now);
            }
        }
    }
}
