//! Builds the data directory of a single broker from a backup. It decides what the cluster would have decided
//! after a power failure: which log each group continues with, and how open transactions end.

use super::copies::{self, MergeError, NodeCopy, copy_fault, fault};
use crate::cluster::map::Map;
use crate::cluster::transaction::held_parts::RecoveredParts;
use crate::model::group_of;
use crate::runtime::Clock;
use crate::store::group::{GroupLog, GroupState, MergedJournal, QueueHead, SourceQueue, Verdict};
use crate::store::{
    BranchesByNumber, CatalogueItem, Log, RecoveredQueues, SnapshotError, Store, durable_items,
    outlives_restart, prepare_folder, write_journal,
};
use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::QueueId;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::topology::{Topology, TopologyCommand};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// What the new data directory contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Merged {
    /// The number of nodes whose copies were merged.
    pub nodes: usize,
    /// The number of queues.
    pub queues: usize,
    /// The number of messages in these queues.
    pub messages: u64,
    /// The number of prepared branches of distributed transactions.
    pub prepared_branches: usize,
}

/// Writes the data directory of a single broker to `target`, from the nodes' copies in `backup`. The backup is
/// not changed. `report` gets a line of text before each long step.
///
/// # Errors
/// See [`MergeError`]. Nothing is left in `target`.
pub fn merge_backup(
    backup: &Path,
    target: &Path,
    readers: HeadReaders,
    report: &mut dyn FnMut(&str),
) -> Result<Merged, MergeError> {
    let (map, copies) = copies::find(backup)?;
    prepare_folder(target)?;
    let now = Clock::from_machine().now();
    let (mut contents, mut replicas) = (Contents::default(), BTreeMap::<GroupId, Vec<Replica<'_>>>::new());
    for copy in &copies {
        report(&format!("checking the copy of node {}", copy.manifest.name));
        let (store, mut recovered) = copy.open(readers, now)?;
        for (group, replica) in std::mem::take(&mut recovered.groups) {
            let (log, state, queues) = replica.into_parts(&store, group);
            // A replica that the layout no longer has may be from before its group was founded again.
            if map.layout().replica_of(group, copy.manifest.node) == Some(log.replica()) {
                let store = Arc::clone(&store);
                replicas.entry(group).or_default().push(Replica { copy, store, log, state, queues });
            }
        }
        contents.add_node(copy, &store, recovered);
    }
    for (group, replicas) in replicas {
        let absent = copies.iter().flat_map(|copy| &copy.manifest.absent);
        let absent = absent.filter(|node| map.layout().replica_of(group, **node).is_some()).count();
        contents.add_group(most_advanced(group, replicas, absent).map_err(|cause| fault(backup, cause))?);
    }
    write_journal(target, |folder| {
        let mut journal = MergedJournal::create(folder, map.administered().clone(), (readers, now))
            .map_err(SnapshotError::Journal)?;
        let merged = contents.write(&map, &mut journal, report)?;
        journal.finish().map_err(MergeError::Write)?;
        Ok(Merged { nodes: copies.len(), ..merged })
    })
}

/// A replica that has applied its whole log.
struct Replica<'a> {
    copy: &'a NodeCopy,
    store: Arc<Store>,
    log: GroupLog,
    state: GroupState,
    queues: Vec<(Queue, Log)>,
}

/// The replica that would win an election. It has every committed entry, and the group could commit the rest.
fn most_advanced(group: GroupId, replicas: Vec<Replica<'_>>, absent: usize) -> Result<Replica<'_>, String> {
    let (damaged, intact): (Vec<_>, Vec<_>) =
        replicas.into_iter().partition(|replica| replica.log.is_damaged);
    // Every majority includes an intact replica, unless two are damaged or absent.
    let best = intact.into_iter().max_by_key(|replica| replica.state.applied.last);
    best.filter(|_| damaged.len() + absent < 2).ok_or_else(|| {
        let names: Vec<_> = damaged.iter().map(|replica| &*replica.copy.manifest.name).collect();
        format!(
            "the replicas of group {} on {} were damaged when the backup was taken",
            group.0,
            names.join(", ")
        )
    })
}

/// What the nodes and the groups have stored.
#[derive(Default)]
struct Contents<'a> {
    queues: BTreeMap<QueueId, (&'a NodeCopy, SourceQueue)>,
    /// Deleted queues whose messages are on their way to an alternate exchange.
    emptying: BTreeMap<QueueId, QueueHead>,
    tombstones: BTreeSet<QueueId>,
    /// No journal of a node has recorded a queue with this id or a higher one.
    unrecorded_from: BTreeMap<NodeId, QueueId>,
    /// The numbers of transactions are unique in the cluster.
    committed: BTreeSet<u64>,
    branches: BranchesByNumber,
}

impl<'a> Contents<'a> {
    fn add_node(&mut self, copy: &'a NodeCopy, store: &Arc<Store>, mut recovered: RecoveredQueues) {
        // The groups have the decisions about these parts.
        RecoveredParts::take_from(&mut recovered);
        self.branches.append(&mut recovered.prepared);
        self.committed.extend(recovered.committed_transactions());
        self.unrecorded_from.insert(copy.manifest.node, recovered.unrecorded_from);
        for (host, id, settings) in recovered.emptying_queues {
            let name = recovered.queues.get(&id).map(|it| Arc::clone(it.queue.name()));
            self.emptying.extend(name.map(|name| (id, QueueHead { host, name, settings })));
        }
        for (id, queue) in recovered.queues {
            let backlog = queue.backlog;
            self.queues.insert(id, (copy, SourceQueue::new(store, queue.into_parts(store), backlog)));
        }
    }

    fn add_group(&mut self, Replica { copy, store, state, queues, .. }: Replica<'a>) {
        let sources = queues.into_iter().map(|it| (it.0.id(), (copy, SourceQueue::new(&store, it, None))));
        self.queues.extend(sources);
        let emptying = state.queues.into_iter().filter(|(_, queue)| queue.is_emptying);
        self.emptying.extend(emptying.map(|(id, queue)| (id, queue.head)));
        self.tombstones.extend(state.tombstones);
        for (number, decision) in state.transactions.decisions {
            match (decision.verdict, decision.branch) {
                (Some(Verdict::Commit), _) => drop(self.committed.insert(number)),
                (None, Some(branch)) => {
                    drop(self.branches.insert(number, (branch.host, branch.xid, branch.owner)))
                }
                (Some(Verdict::Fail | Verdict::Return) | None, _) => {}
            }
        }
    }

    /// Whether the place of a queue has deleted it, although the metadata still lists it. A queue that its
    /// place has never had is new and empty.
    fn is_deleted(&self, map: &Map, id: QueueId) -> bool {
        let was_recorded = match group_of(id) {
            Some(_) => self.tombstones.contains(&id),
            None => {
                map.owner_of(id).and_then(|node| self.unrecorded_from.get(&node)).is_some_and(|it| id < *it)
            }
        };
        self.emptying.contains_key(&id) || (was_recorded && !self.queues.contains_key(&id))
    }

    /// A topology without the queues that are deleted, or would end with their nodes' incarnations.
    fn surviving(&self, map: &Map, topology: &Topology) -> Topology {
        let gone =
            topology.queues().filter(|it| !outlives_restart(it.settings()) || self.is_deleted(map, it.id()));
        let delete = gone.map(|it| TopologyCommand::DeleteQueue { id: it.id(), name: Arc::clone(it.name()) });
        topology.apply_all(&Vec::from_iter(delete))
    }

    fn write(
        mut self,
        map: &Map,
        journal: &mut MergedJournal,
        report: &mut dyn FnMut(&str),
    ) -> Result<Merged, MergeError> {
        self.branches.retain(|_, (host, ..)| map.hosts().contains_key(host));
        for (number, (host, xid, owner)) in &self.branches {
            journal.add_branch(*number, host, xid, owner.as_ref());
        }
        let mut merged = Merged { prepared_branches: self.branches.len(), ..Merged::default() };
        for (host, topology) in map.hosts() {
            let topology = self.surviving(map, topology);
            let named = topology.queues().map(|it| {
                let (name, settings) = (Arc::clone(it.name()), Arc::clone(it.settings()));
                (it.id(), QueueHead { host: Arc::clone(host), name, settings }, false)
            });
            let emptying = self.emptying.iter().filter(|(_, head)| head.host == *host);
            for (id, head, is_emptying) in emptying.map(|(id, head)| (*id, head.clone(), true)).chain(named) {
                let (copy, source) = self.queues.remove(&id).unzip();
                report(&format!("copying queue {:?} of virtual host {host:?}", head.name));
                let added = journal.add_queue((&head, is_emptying), source, &self.committed);
                // A queue without a copy is empty, so nothing is read for it.
                let place = copy.map_or(Path::new(""), |copy| &copy.folder);
                merged.messages += added.map_err(|error| copy_fault(place, &head.name, error))?;
                merged.queues += usize::from(!is_emptying);
            }
            let others =
                durable_items(&topology).into_iter().filter(|it| !matches!(it, CatalogueItem::Queue(..)));
            journal.add_host(host, others);
        }
        Ok(merged)
    }
}
