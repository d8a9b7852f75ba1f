//! The work of a branch. The branch, not the session, owns the work until the branch completes.

use super::ending::FAILED;
use super::{BranchCell, BranchWork};
use crate::queue::QueueCell;
use crate::runtime::Holder;
use crate::runtime::OVERHEAD;
use crate::runtime::counters::Counter;
use crate::transaction::SettlementsByQueue;
use crate::transaction::{Coordinator, QueueSettlements, WaitingPublish, buffered_size};
use fairlead_kernel::queue::Delivered;
use fairlead_kernel::refusal::{Bound, Refusal};
use fairlead_kernel::session::{Outcome, Publish};
use fairlead_kernel::{SessionId, Time};
use std::sync::Arc;

impl Coordinator {
    /// Keep a publish until the branch ends. If the branch was rolled back meanwhile the publish is dropped,
    /// and the session is told when it ends its work on the branch.
    pub(crate) fn hold_in_branch(&self, cell: &BranchCell, publish: &Publish<'_>) -> Result<(), Refusal> {
        let waiting = WaitingPublish::from_publish(publish);
        self.add_work(cell, buffered_size(publish), |work| work.waiting_publishes.push(waiting)).map(drop)
    }

    /// Adds accepted deliveries to a branch. Returns false if the branch cannot take them. It can then only be rolled
    /// back, and the caller must requeue them.
    pub(crate) fn accept_in_branch(
        &self,
        cell: &Arc<BranchCell>,
        session: SessionId,
        queue: &Arc<QueueCell>,
        deliveries: Vec<Delivered>,
        now: Time,
    ) -> bool {
        let added = self.add_work(cell, deliveries.len() as u64 * OVERHEAD, |work| {
            let (_, settlements) = work
                .accepted
                .entry(queue.id())
                .or_insert_with(|| (Arc::clone(queue), QueueSettlements::new()));
            settlements.push((Outcome::Accepted, deliveries));
        });
        self.fail_unless_added(cell, session, added, now)
    }

    /// Like [`Coordinator::accept_in_branch`], for deliveries of queues outside this broker. `hand_over` passes them to their queues. It is called under the branch's lock, so a rollback cannot overtake it.
    pub(crate) fn accept_remotely(
        &self,
        cell: &Arc<BranchCell>,
        (session, deliveries): (SessionId, usize),
        now: Time,
        hand_over: impl FnOnce(),
    ) -> bool {
        let added = self.add_work(cell, deliveries as u64 * OVERHEAD, |work| {
            work.has_remote_parts = true;
            hand_over();
        });
        self.fail_unless_added(cell, session, added, now)
    }

    fn fail_unless_added(
        &self,
        cell: &Arc<BranchCell>,
        session: SessionId,
        added: Result<bool, Refusal>,
        now: Time,
    ) -> bool {
        added.unwrap_or_else(|refusal| {
            tracing::warn!(xid = %cell.xid, session = session.0, "branch rolled back: {refusal}");
            self.fail_branch(cell, false, FAILED, now);
            false
        })
    }

    /// Add work to the branch, if the limits allow it. Returns false if the branch takes none any more.
    fn add_work(
        &self,
        cell: &BranchCell,
        bytes: u64,
        work: impl FnOnce(&mut BranchWork),
    ) -> Result<bool, Refusal> {
        let (limit, of_host, of_broker) = {
            let settings = self.runtime.settings();
            (settings.transaction_bytes, settings.branch_bytes, self.runtime.transaction_memory())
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
        if self.runtime.memory().account(Holder::Transactions).bytes() + bytes > of_broker {
            return Err(Refusal::TooMany { bound: Bound::BranchBytes, limit: of_broker });
        }
        if cell.host.branches().add_bytes(bytes) > of_host {
            cell.host.branches().remove_bytes(bytes);
            return Err(Refusal::TooMany { bound: Bound::BranchBytes, limit: of_host });
        }
        state.bytes += bytes;
        work(&mut state.work);
        drop(state);
        self.runtime.holder_changed(Holder::Transactions, bytes as i64);
        Ok(true)
    }

    /// Count `bytes` less for the branch.
    pub(super) fn count_freed(&self, cell: &BranchCell, bytes: u64) {
        cell.host.branches().remove_bytes(bytes);
        self.runtime.holder_changed(Holder::Transactions, -(bytes as i64));
    }

    /// Drop the branch's work. Its deliveries go back to their queues.
    pub(super) fn drop_work(&self, cell: &BranchCell, work: BranchWork, back: Outcome, now: Time) {
        if work.has_remote_parts {
            self.queues.remote().roll_back_parts(cell.number, back);
        }
        self.requeue_accepted(work.accepted, back, now);
    }

    /// Gives deliveries back that a transaction has accepted and not passed to their queues.
    pub(crate) fn requeue_accepted(&self, accepted: SettlementsByQueue, back: Outcome, now: Time) {
        for (queue, part) in accepted.into_values() {
            for (_, deliveries) in part {
                self.runtime.counters().add(Counter::Released, deliveries.len() as u64);
                // A deleted queue has nothing to requeue.
                let _ = self.queues.step(&queue, now, |q| q.queue.settle(&deliveries, back, &mut q.turn));
            }
        }
    }
}
