//! Sits between Raft and the engine's replicas of groups, and reports their calls to the invariants.

use super::entries::{Chain, Contents, Item};
use super::{Failure, Loss, Witness};
use crate::cluster::Bug;
use crate::oracle::cluster::{agreed, elected, placed, quorum};
use crate::oracle::violated;
use bytes::Bytes;
use fairlead_cluster_api::replication::{
    Applied, Boxed, Entry, EntryId, GroupId, GroupView, OnDisk, Payload, Replica, ReplicaHost, ReplicaId,
    ReplicaOptions, Replication, SnapshotSink, SnapshotSource, StoredLog, Vote,
};
use fairlead_cluster_api::{NodeId, RunId};
use fairlead_engine::Broker;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once, Weak};

/// What all replicas of one group have shown.
#[derive(Default)]
pub(crate) struct Group {
    /// The first index that no replica has applied.
    next: u64,
    chain: Chain,
    states: agreed::QueueStates,
    votes: elected::Votes,
    logs: quorum::SyncedLogs,
    deleted: placed::DeletedQueues,
}

pub(crate) struct WatchedReplication {
    pub node: usize,
    pub witness: Arc<Witness>,
    pub replication: Arc<dyn Replication>,
}

impl Replication for WatchedReplication {
    fn start(&self, options: ReplicaOptions, host: Arc<dyn ReplicaHost>) -> Arc<dyn Replica> {
        let watch = Watch {
            node: self.node,
            group: options.group,
            replica: options.id,
            witness: Arc::clone(&self.witness),
        };
        let watched: Arc<dyn ReplicaHost> = Arc::new(WatchedHost {
            watch: watch.clone(),
            host,
            recovered: Once::new(),
            planted: Mutex::default(),
        });
        Arc::new(WatchedReplica {
            watch,
            host: Arc::downgrade(&watched),
            replication: Arc::downgrade(&self.replication),
            has_refused: AtomicBool::new(false),
            raft: self.replication.start(options, watched),
        })
    }

    fn spawn(&self, task: Boxed<()>) {
        self.replication.spawn(task);
    }
}

/// The witness, as one replica reports to it.
#[derive(Clone)]
struct Watch {
    node: usize,
    group: GroupId,
    replica: ReplicaId,
    witness: Arc<Witness>,
}

impl Watch {
    fn note(&self, kind: &'static str, details: std::fmt::Arguments<'_>) {
        let Watch { node, group: GroupId(group), replica: ReplicaId(replica), .. } = self;
        self.witness.note(kind, format_args!("group {group}, replica {replica} on node {node}, {details}"));
    }

    fn with_group<R>(&self, work: impl FnOnce(&mut Group) -> R) -> R {
        work(self.witness.groups.lock().entry(self.group).or_default())
    }

    /// Has the state checked after this step, because the engine may hold the replica's lock now.
    fn check_state(&self) {
        self.witness.changed_replicas.lock().insert(self.node);
    }

    fn recovered(&self, StoredLog { vote, last, applied, .. }: &StoredLog) {
        self.note("replica", format_args!("{vote:?}, {last:?}, applied {:?}", applied.last));
        self.witness.check(self.with_group(|group| group.votes.recovered(self.replica, *vote)));
        self.witness.check(self.with_group(|group| group.logs.recovered(self.replica, *last)));
        self.check_state();
    }

    /// Takes an entry that no replica has applied before.
    fn committed(&self, entry: &Entry) {
        let (index, witness) = (entry.id.index, &self.witness);
        self.with_group(|group| group.next = index + 1);
        let data = match &entry.payload {
            Payload::Data(data) => data,
            Payload::Blank => return,
            Payload::Membership(members) => return self.note("members", format_args!("{members:?}")),
        };
        let Some(contents) = Contents::decode(data) else {
            return witness.check(Err(violated("service", format!("entry {index} is malformed"))));
        };
        if !self.with_group(|group| group.chain.advance(index, &contents)) {
            return self.note("void entry", format_args!("index {index}"));
        }
        if contents.epoch == 0 {
            witness.losses.lock().push((self.node, Loss::Leader));
            return self.note("epoch", format_args!("index {index}"));
        }
        self.note("entry", format_args!("index {index}, {:?}", contents.items));
        for (item, subject) in contents.items.iter().filter_map(|item| Some((item, item.subject()?))) {
            match item.kind.as_str() {
                "Create" => {
                    witness.check(self.with_group(|group| group.deleted.created(subject)));
                }
                "Detached" => {
                    let node = witness.log.lock().node_of(RunId(subject as u32));
                    witness.losses.lock().extend(node.map(|node| (node, Loss::Claims)));
                }
                _ if item.deletes_queue() => self.with_group(|group| group.deleted.insert(subject)),
                _ => {}
            }
        }
    }
}

/// Checks that the replicas of a node have the states that others had at the same indexes.
pub(crate) fn check_states(witness: &Witness, node: usize, broker: &Broker) {
    for (group, index, hashes) in broker.node().into_iter().flat_map(|node| node.replica_hashes()) {
        let mut groups = witness.groups.lock();
        witness.check(groups.entry(GroupId(group)).or_default().states.check((node, group), index, hashes));
    }
}

/// Compares damaged replicas too from now on, because their groups have had the time to replace them.
pub(crate) fn expect_repairs(witness: &Witness) {
    let damaged: Vec<_> =
        witness.groups.lock().values_mut().filter_map(|it| it.states.damaged.take()).collect();
    witness.changed_replicas.lock().extend(damaged);
}

struct WatchedHost {
    watch: Watch,
    host: Arc<dyn ReplicaHost>,
    /// Raft's first look at the log shows what the replica has recovered.
    recovered: Once,
    planted: Mutex<Planted>,
}

/// What the planted bugs remember.
#[derive(Default)]
struct Planted {
    chain: Chain,
    unwritten_vote: Option<Vote>,
    leads: bool,
}

impl ReplicaHost for WatchedHost {
    fn stored(&self) -> StoredLog {
        let stored = self.host.stored();
        self.recovered.call_once(|| self.watch.recovered(&stored));
        StoredLog { vote: self.planted.lock().unwritten_vote.or(stored.vote), ..stored }
    }

    fn save_vote(&self, vote: Vote, on_disk: OnDisk) {
        let watch = self.watch.clone();
        let on_disk = Box::new(move || {
            watch.witness.check(watch.with_group(|group| group.votes.saved(watch.replica, vote)));
            on_disk();
        });
        if self.watch.witness.bug != Bug::GroupVoteNotSynced {
            return self.host.save_vote(vote, on_disk);
        }
        let previous = self.planted.lock().unwritten_vote.replace(vote);
        self.host.save_vote(previous.unwrap_or(vote), on_disk);
    }

    fn reserve(&self, bytes: usize) -> Option<Box<dyn Send>> {
        self.host.reserve(bytes)
    }

    fn append(&self, mut entries: Vec<Entry>, on_disk: OnDisk) -> Result<(), String> {
        let watch = self.watch.clone();
        for entry in entries.iter_mut().filter(|_| watch.witness.bug == Bug::ChainIgnored && watch.node == 1)
        {
            if let Payload::Data(data) = &mut entry.payload
                && let Some(mut contents) = Contents::decode(data)
            {
                self.planted.lock().chain.force(entry.id.index, &mut contents);
                *data = contents.encode();
            }
        }
        let write =
            entries.last().map(|last| watch.with_group(|group| group.logs.begin(watch.replica, last.id)));
        let on_disk = Box::new(move || {
            write.into_iter().for_each(|write| watch.with_group(|group| group.logs.synced(write)));
            on_disk();
        });
        self.host.append(entries, on_disk)
    }

    fn truncate(&self, from: u64) {
        self.watch.note("truncated", format_args!("from index {from}"));
        self.watch.with_group(|group| group.logs.truncated(self.watch.replica));
        self.host.truncate(from);
    }

    fn purge(&self, last: EntryId) {
        self.host.purge(last);
    }

    fn entries(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry> {
        self.host.entries(range, max_bytes)
    }

    fn apply(&self, through: u64) -> Result<(), String> {
        let next = self.watch.with_group(|group| group.next);
        if next <= through {
            self.host.entries(next..through + 1, usize::MAX).iter().for_each(|it| self.watch.committed(it));
        }
        self.watch.check_state();
        let failed_reads = || self.watch.witness.queue_disks[self.watch.node].lock().failed_reads;
        let (before, result) = (failed_reads(), self.host.apply(through));
        if failed_reads() > before {
            self.watch.with_group(|group| group.states.damaged = Some(self.watch.node));
        }
        result
    }

    fn set_view(&self, view: GroupView) {
        let (watch, leads) = (&self.watch, view.leader == Some(self.watch.replica));
        watch.note("view", format_args!("term {}, leader {:?}", view.term, view.leader.map(|id| id.0)));
        if leads {
            watch.witness.check(watch.with_group(|group| group.votes.leads(watch.replica, view.term)));
        }
        let has_led = std::mem::replace(&mut self.planted.lock().leads, leads);
        if watch.witness.bug == Bug::FormerLeaderConfirms && has_led && !leads {
            // The entries are the leader's own, so they are understood.
            let _ = self.host.apply(u64::MAX);
        }
        self.host.set_view(view);
    }

    fn proposal_failed(&self) {
        self.watch.note("proposal failed", format_args!("resigns"));
        self.host.proposal_failed();
    }

    fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.host.node_of(replica)
    }

    fn receive_snapshot(&self) -> Box<dyn SnapshotSink> {
        Box::new(WatchedSink { watch: self.watch.clone(), sink: self.host.receive_snapshot() })
    }

    fn send_snapshot(&self, inventory: Bytes) -> Result<(Applied, Box<dyn SnapshotSource>), String> {
        self.host.send_snapshot(inventory)
    }
}

struct WatchedSink {
    watch: Watch,
    sink: Box<dyn SnapshotSink>,
}

impl SnapshotSink for WatchedSink {
    fn inventory(&self) -> Bytes {
        self.sink.inventory()
    }

    fn receive(&mut self, chunk: Bytes) -> Boxed<Result<(), String>> {
        let (watch, received) = (self.watch.clone(), self.sink.receive(chunk));
        Box::pin(async move {
            received.await.inspect_err(|reason| watch.note("snapshot refused", format_args!("{reason}")))
        })
    }

    fn install(self: Box<Self>, applied: Applied) -> Boxed<Result<(), String>> {
        let WatchedSink { watch, sink } = *self;
        watch.note("group snapshot", format_args!("{:?}", applied.last));
        Box::pin(async move {
            let installed = sink.install(applied).await;
            watch.check_state();
            installed
        })
    }
}

struct WatchedReplica {
    watch: Watch,
    /// The host owns this, so the references to it are weak.
    host: Weak<dyn ReplicaHost>,
    replication: Weak<dyn Replication>,
    raft: Arc<dyn Replica>,
    /// Whether a proposal has failed, and the host does not know it yet.
    has_refused: AtomicBool,
}

impl WatchedReplica {
    fn report_refusal(&self) {
        if self.has_refused.swap(false, Ordering::Relaxed)
            && let Some((replication, host)) = self.replication.upgrade().zip(self.host.upgrade())
        {
            replication.spawn(Box::pin(async move { host.proposal_failed() }));
        }
    }
}

/// Changes an entry as a leader with that bug would have written it.
fn with_bug(bug: Bug, data: Bytes) -> Bytes {
    let omitted = match bug {
        Bug::RefusalNotLogged => "Keep",
        Bug::VoidClaimAccepted => "Detached",
        Bug::HorizonIgnored => "Horizon",
        Bug::TombstoneMissing => "",
        _ => return data,
    };
    let Some(mut contents) = Contents::decode(&data) else { return data };
    contents.items.retain(|item| item.kind != omitted || item.keeps_result_of_call());
    if bug == Bug::TombstoneMissing {
        let deleted = contents.items.iter().filter(|item| item.deletes_queue()).filter_map(Item::subject);
        let forgotten: Vec<Item> = deleted.filter_map(|queue| Item::new("Forget", queue)).collect();
        contents.items.extend(forgotten);
    }
    contents.encode()
}

impl Replica for WatchedReplica {
    fn propose(&self, data: Bytes) {
        // Raft may refuse a proposal and accept the next one, or report a failure and commit the entry.
        let keeps_response = data.windows(5).any(|bytes| bytes == b"\xa4Keep");
        let failure = self.watch.witness.proposal_failure(keeps_response);
        if failure != Some(Failure::Refused) {
            self.raft.propose(with_bug(self.watch.witness.bug, data));
        }
        self.report_refusal();
        self.has_refused.store(failure.is_some(), Ordering::Relaxed);
        if failure == Some(Failure::Appended) {
            self.report_refusal();
        }
    }

    fn sleep(&self, time: std::time::Duration) -> Boxed<()> {
        self.raft.sleep(time)
    }

    fn campaign(&self) {
        self.raft.campaign();
    }

    fn transfer_leadership(&self, to: ReplicaId) {
        self.watch.note("handover", format_args!("to replica {}", to.0));
        self.raft.transfer_leadership(to);
    }

    fn change_membership(&self, voters: BTreeSet<ReplicaId>, replicas: BTreeSet<ReplicaId>) {
        self.raft.change_membership(voters, replicas);
    }

    fn remove_lost(&self, lost: BTreeSet<ReplicaId>) {
        let words =
            format!("group {} is taken over although it has lost only one replica", self.watch.group.0);
        self.watch.witness.check(Err(violated("elected", words)));
        self.raft.remove_lost(lost);
    }

    fn purge(&self, through: u64) {
        self.raft.purge(through);
    }

    fn matched(&self) -> BTreeMap<ReplicaId, u64> {
        // A leader calls this at every tick, which bounds the delay of the report.
        self.report_refusal();
        self.raft.matched()
    }

    fn stop(&self) {
        self.watch.note("replica removed", format_args!("stops"));
        self.raft.stop();
    }
}
