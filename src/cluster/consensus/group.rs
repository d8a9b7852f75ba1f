//! One node's membership in a Raft group.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use openraft::{Config, LogIdOptionExt, ServerState, SnapshotPolicy};
use tokio::sync::{RwLock, oneshot};

use crate::codec::Codec;
use crate::raft::either::{self, Raft};
use crate::raft::network::{Network, Request};
use crate::raft::storage::{Log, Machine};
use crate::raft::types::{
    Data, Entry, LogId, Membership, Payload, Snapshot, SnapshotMeta, Vote, log_id, members_of,
};
use crate::raft::wire::Appended;
use crate::raft::{divergence, membership};
use crate::store::Update;
use crate::{Boxed, Error, Store, refused};

/// A snapshot is also made after so many bytes of entries, or as many as the last snapshot has.
const SNAPSHOT_AFTER_BYTES: usize = 8 << 20;
/// The shortest silence of a leader after which a follower asks for votes, in milliseconds.
const ELECTION_TIMEOUT: u64 = 1200;

/// What a group asks of its node. The first four calls come one at a time.
pub trait Host: Send + Sync {
    /// Apply an entry. Those of the group itself have no data.
    ///
    /// # Errors
    /// The entry is not understood. That is fatal.
    fn apply(&self, index: u64, data: Option<Bytes>) -> Result<(), String>;
    /// The entry or snapshot that comes next has these members.
    fn set_members(&self, members: Members);
    /// The state after the last applied entry.
    fn snapshot(&self) -> Bytes;
    /// Replace the state.
    ///
    /// # Errors
    /// The snapshot is not understood. That is fatal.
    fn restore(&self, index: u64, snapshot: Bytes) -> Result<(), String>;
    /// The leader or the members have changed.
    fn set_view(&self, view: View);
    /// Whether a call to that node may succeed. It saves encoding a snapshot for nobody.
    fn reaches(&self, node: u64) -> bool;
    /// Carry a request to [`Group::answer`] of another node, and bring the answer. Give up when the node is silent.
    fn call(&self, node: u64, request: Bytes) -> Boxed<Option<Bytes>>;
}

/// The nodes of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The entry that names them.
    pub index: u64,
    /// One set of voters, or two during a change. A decision needs a majority of each.
    pub voters: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub nodes: BTreeSet<u64>,
}

impl Members {
    /// Whether a node votes.
    #[must_use]
    pub fn is_voter(&self, node: u64) -> bool {
        self.voters.iter().any(|set| set.contains(&node))
    }

    /// The highest value that a majority has reached.
    pub fn majority<T: Ord + Default>(&self, value: impl Fn(u64) -> T) -> T {
        self.ranked(value, |count| count / 2)
    }

    /// The highest value that somebody in every majority has reached.
    pub fn in_every_majority<T: Ord + Default>(&self, value: impl Fn(u64) -> T) -> T {
        self.ranked(value, |count| count.saturating_sub(1) / 2)
    }

    fn ranked<T: Ord + Default>(&self, value: impl Fn(u64) -> T, rank: fn(usize) -> usize) -> T {
        let of_set = |set: &BTreeSet<u64>| {
            let mut values: Vec<T> = set.iter().map(|node| value(*node)).collect();
            values.sort();
            values.into_iter().nth_back(rank(set.len())).unwrap_or_default()
        };
        self.voters.iter().map(of_set).min().unwrap_or_default()
    }
}

/// What a node knows of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The current term.
    pub term: u64,
    /// Its leader.
    pub leader: Option<u64>,
    /// The newest members in the log, committed or not.
    pub members: Members,
}

/// What a group is started with.
pub struct GroupOptions {
    /// This node.
    pub id: u64,
    /// The first voters. They are the same on every node, also on one that joins later.
    pub founders: BTreeSet<u64>,
    /// A snapshot is made after so many entries. A quarter as many stay in the log behind it.
    pub snapshot_every: u64,
}

/// One node's part in a group. It runs until the scope of its store stops.
#[derive(Clone)]
pub struct Group {
    raft: Raft,
    store: Arc<Store>,
    /// Nothing else is taken from a leader while a snapshot is installed. openraft can panic if it gets to apply
    /// entries that a waiting snapshot has purged already.
    installing: Arc<RwLock<()>>,
    /// Until when the last request of a leader shows that it works.
    leader_until: Arc<parking_lot::Mutex<Duration>>,
}

fn config(options: &GroupOptions) -> Result<Config, Error> {
    let config = Config {
        // This is also the timeout of a heartbeat.
        heartbeat_interval: 500,
        election_timeout_min: ELECTION_TIMEOUT,
        election_timeout_max: 2000,
        enable_pre_vote: Some(true),
        // A former leader would otherwise campaign at its start without a pre-vote, and disturb its successor.
        enable_leader_restore: Some(false),
        // Otherwise a follower whose disk has lost entries makes the leader panic.
        allow_log_reversion: Some(true),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(options.snapshot_every.max(1)),
        max_in_snapshot_log_to_keep: options.snapshot_every / 4,
        api_channel_size: Some(1024),
        ..Config::default()
    };
    config.validate().map_err(refused)
}

impl Group {
    /// Give the host the snapshot and the entries that are known to be committed, and take part.
    pub fn start(
        options: GroupOptions,
        store: Arc<Store>,
        host: Arc<dyn Host>,
    ) -> Boxed<Result<Self, Error>> {
        Arc::clone(&store.scope).enter(Box::pin(async move {
            let config = Arc::new(config(&options)?);
            if store.vote().is_none() {
                // What `Raft::initialize` writes, without the election that each founder would begin.
                let payload = Payload::Membership(Membership::new_with_defaults(vec![options.founders], []));
                let first = Entry { log_id: log_id(0, 0), payload };
                store.save(vec![Update::Entry(first), Update::Vote(Vote::new(1, options.id))]).await?;
            }
            let machine = Machine {
                host: Arc::clone(&host),
                store: Arc::clone(&store),
                applied: SnapshotMeta::default(),
            };
            let network = either::Network::Metadata(Network(Arc::clone(&host)));
            let log = either::Log::Metadata(Log(Arc::clone(&store)));
            let machine = either::Machine::Metadata(machine);
            let raft = Raft::new(options.id, config, network, log, machine).await.map_err(refused)?;
            let group = Self { raft, store, installing: Arc::default(), leader_until: Arc::default() };
            group.in_background(|group| async move {
                let Err(error) = group.watch(&*host).await;
                group.store.scope.fail(&format!("the Raft log has stopped: {error}"));
            });
            Ok(group)
        }))
    }

    /// Tell the host what changes, and keep the log short in bytes.
    async fn watch(&self, host: &dyn Host) -> Result<std::convert::Infallible, Error> {
        let mut receiver = self.raft.metrics();
        let (mut told, mut last_snapshot) = (View::default(), None);
        loop {
            let (view, snapshot) = {
                let metrics = receiver.borrow_and_update();
                metrics.running_state.as_ref().map_err(refused)?;
                let leads = metrics.state == ServerState::Leader;
                let leader = metrics.current_leader.filter(|leader| *leader != metrics.id || leads);
                let members = members_of(&metrics.membership_config);
                (View { term: metrics.current_term, leader, members }, metrics.snapshot)
            };
            if view != told {
                told = view.clone();
                host.set_view(view);
            }
            if snapshot != last_snapshot
                && let Some(older) = std::mem::replace(&mut last_snapshot, snapshot)
            {
                self.raft.trigger().purge_log(older.index).await.map_err(refused)?;
            }
            if self.take_snapshot_due() {
                self.raft.trigger().snapshot().await.map_err(refused)?;
            }
            receiver.changed().await.map_err(refused)?;
        }
    }

    fn take_snapshot_due(&self) -> bool {
        let mut contents = self.store.contents.lock();
        let limit = contents.snapshot.as_ref().map_or(0, |(_, data)| data.len()).max(SNAPSHOT_AFTER_BYTES);
        let due = contents.bytes_since_snapshot > limit;
        if due {
            contents.bytes_since_snapshot = 0;
        }
        due
    }

    fn in_scope<F: Future + Send + 'static>(&self, work: impl FnOnce(Self) -> F) -> Boxed<F::Output> {
        self.store.scope.enter(Box::pin(work(self.clone())))
    }

    fn in_background<F: Future<Output = ()> + Send + 'static>(&self, work: impl FnOnce(Self) -> F) {
        self.store.scope.spawn(work(self.clone()));
    }

    /// Stops the node if entries of a leader's log contradict what is committed here.
    fn check_leader(&self, vote: &Vote, entries: impl Iterator<Item = LogId>) -> Result<(), Error> {
        let contents = self.store.contents.lock();
        let own = (contents.vote, contents.committed);
        drop(contents);
        let Some(reason) = divergence::find(own, vote, entries) else { return Ok(()) };
        self.store.scope.fail(&format!("cluster metadata: {reason}"));
        Err(refused(reason))
    }

    /// Answer the request of another node. `reaches_leader` says whether the leader's process is known to run.
    pub fn answer(&self, request: Bytes, reaches_leader: bool) -> Boxed<Result<Bytes, Error>> {
        self.in_scope(|group| async move {
            let request = Request::decode(request)?;
            request.check()?;
            let now = group.store.scope.runtime.now();
            Ok(match request {
                Request::Append(request) => {
                    group.check_leader(&request.vote, divergence::named_in(&request))?;
                    if group.store.vote().is_none_or(|(term, _)| request.vote.leader_id.term >= term) {
                        *group.leader_until.lock() = now + Duration::from_millis(ELECTION_TIMEOUT);
                    }
                    let _shared = group.installing.read().await;
                    Appended::from(group.raft.append_entries(request).await.map_err(refused)?).encode()
                }
                Request::Vote(candidacy) => {
                    let request = candidacy.into_request(group.store.contents.lock().vote);
                    group.raft.vote(request).await.map_err(refused)?.encode()
                }
                Request::PreVote(candidacy) => {
                    let mut response =
                        group.raft.pre_vote(candidacy.into_request(None)).await.map_err(refused)?;
                    // openraft never renews a lease that `give_up_leader` has ended. After a false suspicion, it would
                    // let any returning node depose a working leader.
                    response.vote_granted &= !(reaches_leader && now < *group.leader_until.lock());
                    response.encode()
                }
                Request::Snapshot(vote, meta, snapshot) => {
                    group.check_leader(&vote, meta.last_log_id.into_iter())?;
                    let alone = Arc::clone(&group.installing).write_owned().await;
                    let (sender, receiver) = oneshot::channel();
                    // A task of its own keeps the lock when the caller goes away.
                    group.in_background(|group| async move {
                        let result =
                            group.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
                        drop((alone, sender.send(result)));
                    });
                    receiver.await.map_err(refused)?.map_err(refused)?.vote.encode()
                }
            })
        })
    }

    /// As the leader, add an entry. Gives its index when it is applied here. After an error it may still be applied.
    pub fn propose(&self, bytes: Bytes) -> Boxed<Result<u64, Error>> {
        self.in_scope(|group| async move {
            Ok(group.raft.client_write(Data { bytes }).await.map_err(refused)?.log_id.index)
        })
    }

    /// As the leader, take one step from the present members toward these.
    pub fn change_members(
        &self,
        from: &Members,
        voters: BTreeSet<u64>,
        nodes: &BTreeSet<u64>,
    ) -> Boxed<Result<(), Error>> {
        let (from, nodes) = (from.clone(), nodes.clone());
        self.in_scope(|group| async move { membership::step(&group.raft, &from, voters, &nodes).await })
    }

    /// Add an entry and remove nodes without a majority, as if one of them had done so as the leader of `term`.
    ///
    /// They must never come back, this node must have the longest log of the others, and the term must be new.
    pub fn remove_lost(&self, term: u64, lost: BTreeSet<u64>, bytes: Bytes) -> Boxed<Result<(), Error>> {
        self.in_scope(|group| async move {
            let members = members_of(&group.raft.metrics().borrow_watched().membership_config);
            let mut voters = &members.voters.into_iter().flatten().collect::<BTreeSet<u64>>() - &lost;
            voters.insert(*group.raft.node_id());
            let membership = Membership::new_with_defaults(vec![voters], &members.nodes - &lost);
            let prev_log_id = group.store.contents.lock().last();
            let entries = (prev_log_id.next_index()..)
                .zip([Payload::Normal(Data { bytes }), Payload::Membership(membership)])
                .map(|(index, payload)| Entry { log_id: log_id(term, index), payload })
                .collect();
            let vote =
                Vote::new_committed(term, *lost.first().ok_or_else(|| refused("no node is marked as lost"))?);
            let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None };
            let answer = group.raft.append_entries(request).await.map_err(refused)?;
            answer.map(drop).map_err(|_| refused("the log changed during the operation"))
        })
    }

    /// The leader of that term is gone: vote for another one without waiting for its time to run out.
    pub fn give_up_leader(&self, term: u64, leader: u64) -> Boxed<()> {
        // A transfer to somebody else does just that.
        let request = TransferLeaderRequest::new(Vote::new_committed(term, leader), leader, None);
        self.in_scope(|group| async move { drop(group.raft.handle_transfer_leader(request).await) })
    }

    /// Ask for votes now. A leader that a majority follows is not disturbed.
    pub fn campaign(&self) -> Boxed<()> {
        self.in_scope(|group| async move { drop(group.raft.trigger().elect(true).await) })
    }

    /// A node can be reached again: a leader sends to it now.
    pub fn reached(&self, node: u64) -> Boxed<()> {
        self.in_scope(|group| async move {
            drop(group.raft.trigger().reset_backoff([node]).await);
            drop(group.raft.trigger().heartbeat().await);
        })
    }
}
