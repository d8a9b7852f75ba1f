//! The open sessions of a connection.

use crate::connections::Transactions;
use crate::queue::{QueueCell, SessionWindow};
use crate::runtime::counters::Counter;
use crate::session::caller::Caller;
use crate::transaction::{BranchCell, BufferedPublishes, SessionBranches};
use fairlead_kernel::queue::lists::reserve_sparingly;
use fairlead_kernel::session::Outcome;
use fairlead_kernel::{ConsumerId, QueueId, SessionId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The state of one session.
#[derive(Debug)]
pub(crate) struct Session {
    pub(super) id: SessionId,
    /// The window that all its consumers share, and the window's size.
    pub(super) window: Option<(Arc<SessionWindow>, u32)>,
    /// The queue that last filled the window. Other queues are served before it.
    pub(super) filled_by: QueueId,
    /// The number of deliveries that its consumers have not settled.
    pub(super) unsettled: u64,
    pub(super) transaction: BufferedPublishes,
    pub(super) branches: SessionBranches,
    /// The tokens of its direct reply-to addresses, by consumer.
    pub(super) reply_tokens: BTreeMap<ConsumerId, Box<str>>,
    /// False for a session that only holds transactions.
    pub(super) is_channel: bool,
    /// Queues that no other session can consume from, declare or delete. They outlive the session unless they
    /// are auto-deleted.
    pub(super) owned: BTreeMap<QueueId, Arc<QueueCell>>,
    /// Set when the session ends, so that delayed confirms do not reach a later session with the same id.
    ended: Option<Arc<AtomicBool>>,
    pub(super) transactions: Transactions,
}

impl Session {
    fn new(id: SessionId) -> Session {
        Session {
            id,
            window: None,
            filled_by: QueueId(0),
            unsettled: 0,
            transaction: BufferedPublishes::default(),
            branches: SessionBranches::default(),
            reply_tokens: BTreeMap::new(),
            is_channel: true,
            owned: BTreeMap::new(),
            ended: None,
            transactions: Transactions::default(),
        }
    }

    pub(crate) fn window_size(&self) -> Option<u32> {
        self.window.as_ref().map(|(_, size)| *size)
    }

    pub(crate) fn transaction(&mut self) -> &mut BufferedPublishes {
        &mut self.transaction
    }

    pub(crate) fn branches(&mut self) -> &mut SessionBranches {
        &mut self.branches
    }

    pub(crate) fn count_commit(&mut self) {
        self.transactions.committed += 1;
    }

    /// A flag that is set when the session ends.
    pub(crate) fn ended_flag(&mut self) -> Arc<AtomicBool> {
        Arc::clone(self.ended.get_or_insert_default())
    }

    /// Releases everything except the consumers, which must already be removed.
    pub(super) fn end(mut self, caller: &Caller, outcome: Outcome, now: Time) {
        let (services, queues) = (caller.services(), caller.services.queues());
        self.branches.leave(services.coordinator(), (caller.id, self.id), outcome, now);
        if let Some(ended) = &self.ended {
            ended.store(true, Ordering::Release);
        }
        for token in self.reply_tokens.values() {
            queues.remove_reply_address(token, now);
        }
        for cell in self.owned.values() {
            cell.disown();
            // A queue that was deleted meanwhile has no owner.
            let _ = queues.step(cell, now, |q| q.queue.disown(&mut q.turn));
        }
        self.transaction.take(services.runtime());
        services
            .counters()
            .add(Counter::SessionsClosed, u64::from(self.is_channel && !caller.role.is_forwarded()));
    }
}

/// The open sessions, sorted by id.
#[derive(Debug, Default)]
pub(crate) struct SessionTable(Vec<Session>);

impl SessionTable {
    #[inline]
    fn index(&self, id: SessionId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&id, |session| session.id)
    }

    #[inline]
    pub(crate) fn get(&self, id: SessionId) -> Option<&Session> {
        Some(&self.0[self.index(id).ok()?])
    }

    #[inline]
    pub(super) fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        let index = self.index(id).ok()?;
        Some(&mut self.0[index])
    }

    /// The session with this id. It is created if it does not exist.
    pub(crate) fn open(&mut self, id: SessionId) -> &mut Session {
        let index = self.index(id).unwrap_or_else(|index| {
            reserve_sparingly(&mut self.0);
            self.0.insert(index, Session::new(id));
            index
        });
        &mut self.0[index]
    }

    pub(super) fn remove(&mut self, id: SessionId) -> Option<Session> {
        let index = self.index(id).ok()?;
        Some(self.0.remove(index))
    }

    pub(super) fn take_all(&mut self) -> Vec<Session> {
        std::mem::take(&mut self.0)
    }

    /// The queues that the sessions own.
    pub(super) fn owned(&self) -> impl Iterator<Item = &Arc<QueueCell>> {
        self.0.iter().flat_map(|session| session.owned.values())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn channels(&self) -> usize {
        // Transaction sessions are numbered above the channels.
        self.0.partition_point(|session| session.is_channel)
    }

    /// The branch of a distributed transaction that a session works on.
    #[inline]
    pub(crate) fn branch_of(&self, id: SessionId) -> Option<&Arc<BranchCell>> {
        self.get(id)?.branches.current()
    }
}
