//! Branches of distributed transactions, which hold the work of sessions until the transaction manager
//! decides the outcome.
//!
//! A session starts or joins a branch ([`membership`]). Its publishes and accepted deliveries move from the
//! session to the branch ([`work`]). Prepare passes all queues their parts and records the branch, commit
//! applies the parts, and rollback returns the deliveries ([`ending`]). The timer task rolls back a branch
//! that is not prepared in time. A prepared branch never times out and survives restarts.
//! [`fairlead_kernel::branch`] defines the permitted operations in each state.

pub(super) mod asker;
pub(crate) mod ending;
pub(crate) mod membership;
pub(crate) mod operator;
pub(crate) mod work;

use crate::model::Place;
use crate::topology::VirtualHost;
use crate::transaction::{Coordinator, PreparedParts, SettlementsByQueue, WaitingPublish};
use fairlead_kernel::Time;
use fairlead_kernel::branch::{Branch, BranchFault, Member, Xid};
use fairlead_kernel::refusal::{Bound, Refusal};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Seconds until an open branch is rolled back, unless its client asks for another timeout.
pub(crate) const TIMEOUT: u32 = 60;
/// The longest timeout, in seconds. A rolled back branch is also remembered this long.
pub(crate) const TIMEOUT_MOST: u32 = 3600;

/// A branch as sessions, its transaction manager and the janitor share it.
#[derive(Debug)]
pub(crate) struct BranchCell {
    pub(crate) host: Arc<VirtualHost>,
    pub(crate) xid: Xid,
    /// The user who began the branch, if that is known.
    pub(crate) owner: Option<Arc<str>>,
    /// The branch's transaction number, in queues and in the journal.
    pub(crate) number: u64,
    /// Rank: leaf, except that the list of deadlines is locked under it.
    state: Mutex<BranchState>,
}

#[derive(Debug)]
struct BranchState {
    branch: Branch,
    /// The timeout in seconds.
    timeout: u32,
    /// When the branch is rolled back, or forgotten if it was.
    deadline: Option<Time>,
    work: BranchWork,
    /// The parts that queues hold, once the branch is prepared.
    prepared_parts: PreparedParts,
    /// Bytes that are counted for the branch.
    bytes: u64,
    /// The node on which the branch goes on. It takes no work here any more.
    moved_to: Option<Place>,
}

/// Publishes and accepted deliveries that wait for the branch's end.
#[derive(Debug, Default)]
struct BranchWork {
    waiting_publishes: Vec<WaitingPublish>,
    accepted: SettlementsByQueue,
    /// Whether queues outside this broker hold deliveries that the branch has accepted.
    has_remote_parts: bool,
}

/// The virtual host's name and the branch's id.
type BranchKey = (Arc<str>, Xid);

/// All branches of a broker.
#[derive(Debug, Default)]
pub(crate) struct Branches {
    /// Rank: leaf.
    known: Mutex<BTreeMap<BranchKey, Arc<BranchCell>>>,
    /// Branches by deadline and number. Rank: leaf, under a branch.
    deadlines: Mutex<BTreeMap<(Time, u64), Arc<BranchCell>>>,
}

impl BranchCell {
    fn new(
        host: &Arc<VirtualHost>,
        xid: Xid,
        owner: Option<Arc<str>>,
        number: u64,
        branch: Branch,
    ) -> Arc<BranchCell> {
        let state = BranchState {
            branch,
            timeout: TIMEOUT,
            deadline: None,
            work: BranchWork::default(),
            prepared_parts: PreparedParts::held_by(number, []),
            bytes: 0,
            moved_to: None,
        };
        Arc::new(BranchCell { host: Arc::clone(host), xid, owner, number, state: Mutex::new(state) })
    }

    pub(crate) fn moved_to(&self) -> Option<Place> {
        self.state.lock().moved_to
    }

    /// Whether the branch is neither rolled back nor being ended.
    pub(crate) fn takes_work(&self) -> bool {
        self.state.lock().branch.takes_work()
    }

    /// The publishes of an open branch, and whether it has accepted deliveries of queues outside this broker.
    pub(crate) fn peek_work(&self) -> (Vec<WaitingPublish>, bool) {
        let state = self.state.lock();
        (state.work.waiting_publishes.clone(), state.work.has_remote_parts)
    }

    /// The timeout in seconds.
    pub(crate) fn timeout(&self) -> u32 {
        self.state.lock().timeout
    }

    /// Restarts the timeout. Zero seconds select the default.
    pub(crate) fn set_timeout(
        self: &Arc<Self>,
        coordinator: &Coordinator,
        seconds: u32,
        now: Time,
    ) -> Result<(), BranchFault> {
        if seconds > TIMEOUT_MOST {
            return Err(BranchFault::TimeoutTooLong { limit: TIMEOUT_MOST });
        }
        let mut state = self.state.lock();
        state.timeout = if seconds == 0 { TIMEOUT } else { seconds };
        let deadline = now.after(Duration::from_secs(state.timeout.into()));
        if state.branch.takes_work() && coordinator.branches.set_deadline(self, &mut state, Some(deadline)) {
            coordinator.runtime.janitor().wake();
        }
        Ok(())
    }

    fn key(&self) -> BranchKey {
        (Arc::clone(self.host.name()), self.xid.clone())
    }
}

impl Branches {
    fn find(&self, host: &VirtualHost, xid: &Xid) -> Result<Arc<BranchCell>, BranchFault> {
        let key = (Arc::clone(host.name()), xid.clone());
        self.known.lock().get(&key).cloned().ok_or(BranchFault::Unknown)
    }

    /// Start a branch, if the virtual host has fewer than `limit`.
    fn start(
        &self,
        (host, xid): (&Arc<VirtualHost>, &Xid),
        number: u64,
        (by, owner): (Member, Option<Arc<str>>),
        limit: u64,
    ) -> Result<Arc<BranchCell>, Refusal> {
        let cell = BranchCell::new(host, xid.clone(), owner, number, Branch::start(by));
        let mut known = self.known.lock();
        if known.contains_key(&cell.key()) {
            return Err(BranchFault::Known.into());
        }
        if host.branches().count() >= limit {
            return Err(Refusal::TooMany { bound: Bound::Branches, limit });
        }
        Branches::insert(&mut known, &cell);
        Ok(cell)
    }

    fn insert(known: &mut BTreeMap<BranchKey, Arc<BranchCell>>, cell: &Arc<BranchCell>) {
        cell.host.branches().add_branch();
        known.insert(cell.key(), Arc::clone(cell));
    }

    /// Forget a branch that has ended. Its id is free again.
    fn forget(&self, cell: &Arc<BranchCell>) {
        self.set_deadline(cell, &mut cell.state.lock(), None);
        let mut known = self.known.lock();
        let key = cell.key();
        if known.get(&key).is_some_and(|found| Arc::ptr_eq(found, cell)) {
            known.remove(&key);
            cell.host.branches().remove_branch();
        }
    }

    /// Set or remove a deadline. Returns true if it is the earliest one now.
    fn set_deadline(&self, cell: &Arc<BranchCell>, state: &mut BranchState, deadline: Option<Time>) -> bool {
        let mut deadlines = self.deadlines.lock();
        if let Some(before) = std::mem::replace(&mut state.deadline, deadline) {
            deadlines.remove(&(before, cell.number));
        }
        let Some(deadline) = deadline else { return false };
        deadlines.insert((deadline, cell.number), Arc::clone(cell));
        deadlines.first_key_value().is_some_and(|((first, _), _)| *first == deadline)
    }

    /// The next branch whose deadline has come.
    pub(crate) fn due(&self, now: Time) -> Option<Arc<BranchCell>> {
        let deadlines = self.deadlines.lock();
        deadlines.first_key_value().filter(|((time, _), _)| *time <= now).map(|(_, cell)| Arc::clone(cell))
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<Time> {
        self.deadlines.lock().first_key_value().map(|((time, _), _)| *time)
    }

    /// All branches, sorted by virtual host and id.
    pub(crate) fn all(&self) -> Vec<Arc<BranchCell>> {
        self.known.lock().values().cloned().collect()
    }

    /// The prepared branches of one virtual host, or of all, sorted by virtual host and id.
    pub(crate) fn prepared(&self, host: Option<&str>) -> Vec<Arc<BranchCell>> {
        let mut cells = self.all();
        cells.retain(|cell| {
            host.is_none_or(|host| host == &**cell.host.name()) && cell.state.lock().branch.is_prepared()
        });
        cells
    }

    /// Whether a branch that is not prepared has accepted deliveries of a queue.
    pub(crate) fn have_accepted_from(&self, queue: fairlead_kernel::QueueId) -> bool {
        self.all().iter().any(|cell| cell.state.lock().work.accepted.contains_key(&queue))
    }

    /// The number of branches, and of prepared ones.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let cells = self.all();
        let prepared = cells.iter().filter(|cell| cell.state.lock().branch.is_prepared()).count();
        (cells.len() as u64, prepared as u64)
    }
}
