//! Builds the data directory of a single broker from a backup. It decides what the cluster would have decided
//! after a power failure: which log each group continues with, and how open transactions end.

use super::copies::{self, MergeError, NodeCopy, fault};
use super::outcome::{Merged, Tally};
use crate::cluster::map::Map;
use crate::cluster::transaction::held_parts::RecoveredParts;
use crate::model::group_of;
use crate::runtime::Clock;
use crate::store::damage::salvage::{Scope, SkippedRecords};
use crate::store::group::{GroupState, MergedJournal, QueueHead, Skipped, SourceQueue, Verdict};
use crate::store::{
    BranchesByNumber, CatalogueItem, JOURNAL_FOLDER, Log, Recovered, RecoveredQueues, SnapshotError, Store,
    durable_items, outlives_restart, prepare_folder, write_journal,
};
use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::QueueId;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::topology::{Topology, TopologyCommand};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// Writes the data directory of a single broker to `target`, from the nodes' copies in `backup`. The backup is
/// not changed. A damaged message is taken from another replica. With `skips_damage`, what no copy has is listed
/// instead of being an error. `report` gets a line of text before each long step.
///
/// # Errors
/// See [`MergeError`]. Nothing is left in `target`.
pub fn merge_backup(
    backup: &Path,
    target: &Path,
    skips_damage: bool,
    readers: HeadReaders,
    report: &mut dyn FnMut(&str),
) -> Result<Merged, MergeError> {
    let (map, copies) = copies::find(backup)?;
    prepare_folder(target)?;
    let now = Clock::from_machine().now();
    let mut tally = Tally { merged: Merged { nodes: copies.len(), ..Merged::default() }, skips_damage };
    let (mut contents, mut groups) = (Contents::default(), BTreeMap::<GroupId, Group<'_>>::new());
    for copy in &copies {
        report(&format!("checking the copy of node {}", copy.manifest.name));
        let Recovered { store, queues: mut recovered, skipped, .. } = copy.open(readers, now)?;
        for id in map.layout().groups.keys().copied() {
            let Some(planned) = map.layout().replica_of(id, copy.manifest.node) else { continue };
            let (group, is_hit) = (groups.entry(id).or_default(), skipped.concerns(Scope::Group(id)));
            let replica = recovered.groups.remove(&id).map(|replica| replica.into_parts(&store, id));
            // A replica that the layout no longer has may be from before its group was founded again.
            let replica = replica.filter(|(log, ..)| log.replica() == planned);
            let is_damaged = is_hit || replica.as_ref().is_some_and(|(log, ..)| log.is_damaged);
            group.damaged.extend(is_damaged.then_some(&*copy.manifest.name));
            group.replicas.extend(replica.map(|(_, state, queues)| Replica {
                copy,
                store: Arc::clone(&store),
                is_damaged,
                state,
                queues,
            }));
        }
        list_local_losses(&map, copy, &skipped, &mut tally)?;
        contents.add_node(copy, (&store, &skipped), recovered)?;
    }
    for (id, group) in groups {
        let absent = copies.iter().flat_map(|copy| &copy.manifest.absent);
        let absent = absent.filter(|node| map.layout().replica_of(id, **node).is_some()).count();
        // Every majority includes an intact replica, unless two are damaged or absent.
        let has_intact = group.replicas.iter().any(|replica| !replica.is_damaged);
        if !group.damaged.is_empty() && (!has_intact || group.damaged.len() + absent >= 2) {
            let cause = format!("the replicas of group {} on {} are damaged", id.0, group.damaged.join(", "));
            tally.skip(backup, Skipped { cause, ..Skipped::default() })?;
        }
        contents.add_group(group.replicas);
    }
    write_journal(target, |folder| {
        let mut journal = MergedJournal::create(folder, map.administered().clone(), (readers, now))
            .map_err(SnapshotError::Journal)?;
        contents.write(&map, &mut journal, &mut tally, report)?;
        journal.finish().map_err(MergeError::Write)?;
        Ok(tally.merged)
    })
}

/// Lists the skipped records that may belong to a node's local queues. The other copies have everything else.
fn list_local_losses(
    map: &Map,
    copy: &NodeCopy,
    skipped: &SkippedRecords,
    tally: &mut Tally,
) -> Result<(), MergeError> {
    let all =
        map.hosts().iter().flat_map(|(host, topology)| topology.queues().map(move |queue| (host, queue)));
    let is_local = |id| group_of(id).is_none() && map.owner_of(id) == Some(copy.manifest.node);
    let local =
        Vec::from_iter(all.filter(|(_, queue)| outlives_restart(queue.settings()) && is_local(queue.id())));
    for (scope, cause) in
        skipped.places.iter().filter(|it| !local.is_empty() && !matches!(it.0, Scope::Group(_)))
    {
        let queue = local.iter().find(|(_, queue)| Scope::Queue(queue.id()) == *scope);
        let (vhost, queue) = queue.map(|(host, queue)| (host.to_string(), queue.name().to_string())).unzip();
        let cause =
            if tally.skips_damage { format!("node {}: {cause}", copy.manifest.name) } else { cause.clone() };
        tally.skip(&copy.folder.join(JOURNAL_FOLDER), Skipped { vhost, queue, messages: None, cause })?;
    }
    Ok(())
}

#[derive(Default)]
struct Group<'a> {
    replicas: Vec<Replica<'a>>,
    /// The nodes whose replicas may lack entries of the log.
    damaged: Vec<&'a str>,
}

/// A replica that has applied its whole log.
struct Replica<'a> {
    copy: &'a NodeCopy,
    store: Arc<Store>,
    is_damaged: bool,
    state: GroupState,
    queues: Vec<(Queue, Log)>,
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
    fn add_node(
        &mut self,
        copy: &'a NodeCopy,
        (store, skipped): (&Arc<Store>, &SkippedRecords),
        mut recovered: RecoveredQueues,
    ) -> Result<(), MergeError> {
        // The groups have the decisions about these parts.
        RecoveredParts::take_from(&mut recovered);
        self.branches.append(&mut recovered.prepared);
        self.committed.extend(recovered.committed_transactions());
        self.unrecorded_from.insert(copy.manifest.node, recovered.unrecorded_from);
        for (host, id, settings) in recovered.emptying_queues {
            let name = recovered.queues.get(&id).map(|it| Arc::clone(it.queue.name()));
            self.emptying.extend(name.map(|name| (id, QueueHead { host, name, settings })));
        }
        let mut sources = BTreeMap::new();
        for (id, queue) in recovered.queues {
            let backlog = queue.backlog;
            sources.insert(id, SourceQueue::new(store, queue.into_parts(store), backlog));
        }
        SourceQueue::search_for_messages(store, skipped, sources.values_mut())
            .map_err(|error| fault(&copy.folder, error))?;
        self.queues.extend(sources.into_iter().map(|(id, source)| (id, (copy, source))));
        Ok(())
    }

    /// Takes the replica that would win an election. It has every committed entry, and the group could commit the rest.
    fn add_group(&mut self, mut replicas: Vec<Replica<'a>>) {
        // A replica that is still empty has less to offer than a damaged one.
        replicas.sort_by_key(|it| (it.state.applied.last.is_some(), !it.is_damaged, it.state.applied.last));
        let Some(Replica { copy, store, state, queues, .. }) = replicas.pop() else { return };
        let mut others = BTreeMap::<_, Vec<_>>::new();
        for Replica { store, queues, .. } in replicas.into_iter().rev() {
            for (queue, _) in queues {
                others.entry(queue.id()).or_default().push((Arc::clone(&store), queue));
            }
        }
        for parts in queues {
            let (id, source) = (parts.0.id(), SourceQueue::new(&store, parts, None));
            self.queues.insert(id, (copy, source.with_replicas(others.remove(&id).unwrap_or_default())));
        }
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
        tally: &mut Tally,
        report: &mut dyn FnMut(&str),
    ) -> Result<(), MergeError> {
        self.branches.retain(|_, (host, ..)| map.hosts().contains_key(host));
        for (number, (host, xid, owner)) in &self.branches {
            journal.add_branch(*number, host, xid, owner.as_ref());
        }
        tally.merged.prepared_branches = self.branches.len();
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
                // A queue without a copy is empty, so nothing is read for it.
                let place = copy.map_or(Path::new(""), |copy| &copy.folder);
                tally.add_queue(journal, (&head, is_emptying), (place, source), &self.committed)?;
            }
            let others =
                durable_items(&topology).into_iter().filter(|it| !matches!(it, CatalogueItem::Queue(..)));
            journal.add_host(host, others);
        }
        Ok(())
    }
}
