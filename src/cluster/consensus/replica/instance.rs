//! The state that the tasks of one replica share, and the replica's startup.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::{self as api, ReplicaHost, ReplicaId, ReplicaOptions, SnapshotSink};
use openraft::async_runtime::WatchReceiver;
use openraft::{Config, RaftMetrics, SnapshotPolicy, StepDownPolicy};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, mpsc};

use super::answer::Intake;
use super::commands::{self, Command};
use super::messages::Address;
use super::{Network, Peers, Sender, Storage, election, view};
use crate::raft::either::{self, Raft};
use crate::raft::types::{LogId, Types};
use crate::{Runtime, Scope};

/// A leader and its followers give each other up after this long without a message.
pub const SILENCE_LIMIT: Duration = Duration::from_secs(2);

/// What the replicas of a node have in common.
pub struct Node {
    pub peers: Arc<dyn Peers>,
    pub outgoing_snapshots: Semaphore,
    pub incoming_snapshots: Semaphore,
}

/// The part of a replica that exists before openraft runs. Its storage and network refer to this.
pub struct Local {
    pub address: Address,
    pub host: Arc<dyn ReplicaHost>,
    pub node: Arc<Node>,
    /// The replica's own scope, which ends when the replica or its node stops.
    pub scope: Arc<Scope>,
    pub commands: mpsc::UnboundedSender<Command>,
    /// No call of the host is made while this is locked.
    pub state: Mutex<State>,
    /// Wakes the tasks that wait for a condition on `state`.
    pub changed: Notify,
    /// The first index that openraft was not asked to purge.
    pub first_retained: AtomicU64,
    /// Wakes the pipelines when `first_retained` has grown.
    pub purging: Arc<Notify>,
    /// A completely received snapshot, on its way through openraft to the state machine.
    pub received_snapshot: Mutex<Option<Box<dyn SnapshotSink>>>,
}

#[derive(Default)]
pub struct State {
    /// The last view that the host was given.
    pub view: api::GroupView,
    /// Whether openraft leads, even if the view has no leader.
    pub leads: bool,
    pub leader_contact: Option<LeaderContact>,
    /// The last term in which this replica has begun to transfer its leadership.
    pub transferred_term: Option<u64>,
    /// Until this time, a campaign would interrupt an election in which this replica has voted.
    pub election_until: Duration,
    /// How often a peer has become reachable.
    pub reconnections: u64,
    /// The highest index that the engine has allowed to be purged.
    pub purge_through: Option<u64>,
    /// The entry that openraft regards as the end of its snapshot.
    pub snapshot: Option<LogId>,
}

/// The last request of the newest leader.
#[derive(Clone, Copy)]
pub struct LeaderContact {
    pub term: u64,
    pub sender: Sender,
    pub time: Duration,
}

/// A replica whose Raft runs.
pub struct Instance {
    pub local: Arc<Local>,
    pub raft: Raft,
    pub intake: Mutex<Intake>,
    /// Locked while a snapshot is being received.
    pub receiving: tokio::sync::Mutex<()>,
}

impl Local {
    pub fn id(&self) -> u64 {
        self.address.replica
    }

    pub fn runtime(&self) -> &(dyn Runtime + 'static) {
        &*self.scope.runtime
    }

    /// The node and the address of another replica of the group.
    pub fn locate(&self, replica: u64) -> Option<(NodeId, Address)> {
        Some((self.host.node_of(ReplicaId(replica))?, Address { replica, ..self.address }))
    }

    pub fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.changed.notify_waiters();
    }

    pub async fn until(&self, condition: impl Fn(&State) -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition(&self.state.lock()) {
                return;
            }
            changed.await;
        }
    }

    /// Stops the node, unless the replica has been stopped.
    pub fn fail(&self, reason: &str) {
        self.scope.fail(&format!("queue group {}: {reason}", self.address.group));
    }
}

impl Instance {
    pub fn metrics<T>(&self, read: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
        read(&self.raft.metrics().borrow_watched())
    }

    /// Waits for a condition on openraft's metrics. Returns false if that takes longer than `limit`.
    pub async fn reaches(&self, limit: Duration, condition: impl Fn(&RaftMetrics<Types>) -> bool) -> bool {
        let mut metrics = self.raft.metrics();
        let wait = async {
            while !condition(&metrics.borrow_and_update()) {
                metrics.changed().await.ok()?;
            }
            Some(())
        };
        self.local.runtime().within(limit, wait).await.flatten().is_some()
    }
}

fn config() -> Config {
    let lease = SILENCE_LIMIT.as_millis() as u64;
    Config {
        // `election` sends the heartbeats and starts the campaigns. The next two durations remain the timeouts of
        // heartbeats and votes.
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: election::HEARTBEAT_INTERVAL.as_millis() as u64,
        election_timeout_min: 1200,
        // openraft also uses this as the leader's lease.
        election_timeout_max: lease,
        enable_pre_vote: Some(true),
        removed_leader_step_down: StepDownPolicy::After(10),
        // A former leader would otherwise campaign at its start without a pre-vote, and disturb its successor.
        enable_leader_restore: Some(false),
        // Otherwise a follower whose disk has lost entries makes the leader panic.
        allow_log_reversion: Some(true),
        // Only the engine decides when the log is purged.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 64,
        // The channels allocate on demand. This one has room for all requests that `answer` admits. The notification
        // channel keeps its large default, because openraft's core sends to it and would deadlock if it were full.
        api_channel_size: Some(2048),
        // A follower that applies slowly stops acknowledging entries.
        state_machine_channel_size: Some(16),
        // Nothing reads these statistics, which would take 140 KiB per group.
        log_stage_capacity: Some(16),
        ..Config::default()
    }
}

/// Writes what `Raft::initialize` would, without the election that each founder would begin.
async fn initialise(local: &Local, founders: BTreeSet<ReplicaId>) -> Result<(), String> {
    let stored = local.host.stored();
    if stored.vote.is_some() {
        return Ok(());
    }
    // A crash may have kept the entry and lost the vote.
    if stored.last.is_none() {
        let membership = api::Membership { voters: vec![founders.clone()], replicas: founders };
        let first = api::Entry { id: api::EntryId::default(), payload: api::Payload::Membership(membership) };
        local.host.append(vec![first], Box::new(|| {}))?;
    }
    let vote = api::Vote { term: election::INITIAL_TERM, voted_for: ReplicaId(local.id()), committed: false };
    super::storage::save_vote(local, vote).await;
    Ok(())
}

/// Starts Raft, publishes the instance, and carries out the engine's commands.
pub async fn run(
    local: Arc<Local>,
    options: ReplicaOptions,
    published: Arc<OnceLock<Arc<Instance>>>,
    commands: mpsc::UnboundedReceiver<Command>,
) -> Result<(), String> {
    initialise(&local, options.founders).await?;
    let config = Arc::new(config().validate().map_err(|error| error.to_string())?);
    let storage = Storage::new(Arc::clone(&local));
    let (log, machine) = (either::Log::Queues(storage.clone()), either::Machine::Queues(storage));
    let network = either::Network::Queues(Network(Arc::clone(&local)));
    let raft = Raft::new(local.id(), config, network, log, machine).await;
    let raft = raft.map_err(|error| error.to_string())?;
    let instance =
        Arc::new(Instance { local, raft, intake: Mutex::default(), receiving: Default::default() });
    published.get_or_init(|| Arc::clone(&instance));
    let scope = &instance.local.scope;
    scope.spawn(view::report(Arc::clone(&instance)));
    scope.spawn(election::replace_lost_leaders(Arc::clone(&instance)));
    scope.spawn(election::send_heartbeats(Arc::clone(&instance)));
    scope.spawn(commands::purge(Arc::clone(&instance)));
    commands::run(instance, commands).await;
    Ok(())
}
