//! Builds the data directory of a single broker from whatever can be read in one journal.
//!
//! That is the way back for a single broker whose journal is damaged. It also serves a node that has lost its Raft log.
//! Such a node has forgotten its votes, so it must never take part again, but its journal is the only place that has the
//! messages of its local queues. If the other nodes have gone back to old copies, the same is true of its replicas.

use super::copies::{MergeError, fault};
use super::outcome::{Merged, Tally};
use crate::cluster::transaction::held_parts::is_part;
use crate::model::{AdministeredChange, AdministeredState, DEFAULT_HOST, HostMetadata};
use crate::runtime::Clock;
use crate::store::damage::salvage::{Scope, SkippedRecords};
use crate::store::group::{GroupState, MergedJournal, QueueHead, Skipped, SourceQueue, Verdict};
use crate::store::{
    BranchesByNumber, CatalogueItem, Recovered, RecoveredQueues, SnapshotError, Store, TransactionOutcome,
    prepare_folder, recover_copy, write_journal,
};
use fairlead_journal::ReadOnlyFolder;
use fairlead_kernel::QueueId;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::settings::QueueSettings;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// A queue that is to be copied.
struct Found {
    id: QueueId,
    head: QueueHead,
    is_emptying: bool,
    source: SourceQueue,
}

/// Writes the data directory of a single broker to `target`, with everything that can be read in the journal of a
/// stopped broker. Of a node, it takes the local queues, and the queues of its replicas if `replicated` is set. The
/// journal is not changed. `report` gets a line of text before each long step.
///
/// # Errors
/// See [`MergeError`]. Nothing is left in `target`.
pub fn salvage_queues(
    journal: &Path,
    target: &Path,
    replicated: bool,
    readers: HeadReaders,
    report: &mut dyn FnMut(&str),
) -> Result<Merged, MergeError> {
    let now = Clock::from_machine().now();
    prepare_folder(target)?;
    report("reading the journal");
    let Recovered { store, queues: mut recovered, mut administered, hosts, skipped, .. } =
        recover_copy(ReadOnlyFolder::new(journal), readers, now).map_err(|error| fault(journal, error))?;
    let is_node = store.node().is_some();
    recovered.note_recorded(hosts.iter().cloned());
    let mut transactions = Transactions::of_local_queues(&mut recovered);
    let mut queues = local_queues(&store, &mut recovered, is_node);
    SourceQueue::search_for_messages(&store, &skipped, queues.iter_mut().map(|it| &mut it.source))
        .map_err(|error| fault(journal, error))?;
    let mut tally = Tally { merged: Merged { nodes: 1, ..Merged::default() }, skips_damage: true };
    tally.merged.skipped = describe(&skipped, &queues, replicated);
    tally.merged.skipped.extend(transactions.keep_doubtful(&recovered, &skipped, &queues));
    for (group, replica) in recovered.groups.into_iter().filter(|_| replicated) {
        let (log, mut state, contents) = replica.into_parts(&store, group);
        let cause =
            format!("the replica of group {} is damaged, so its queues may differ from the group's", group.0);
        tally.merged.skipped.extend(log.is_damaged.then(|| Skipped { cause, ..Skipped::default() }));
        transactions.add_group(&state);
        for parts in contents {
            let (id, source) = (parts.0.id(), SourceQueue::new(&store, parts, None));
            queues.extend(state.queues.remove(&id).map(|it| Found {
                id,
                head: it.head,
                is_emptying: false,
                source,
            }));
        }
    }
    let Transactions { committed, decided, mut branches } = transactions;
    branches.retain(|number, _| !decided.contains(number));
    if is_node {
        administered = AdministeredState::default();
        queues.iter_mut().for_each(|it| detach_from_exchange(&mut it.head));
    }
    let needed = queues.iter().map(|it| &it.head.host).chain(branches.values().map(|it| &it.0));
    for host in needed.filter(|_| is_node || skipped.may_lack_declarations()) {
        if !administered.hosts.contains_key(host) {
            administered.apply(&AdministeredChange::VirtualHost(Arc::clone(host), HostMetadata::default()));
        }
    }
    write_journal(target, |folder| {
        let mut output =
            MergedJournal::create(folder, administered, (readers, now)).map_err(SnapshotError::Journal)?;
        tally.merged.prepared_branches = branches.len();
        for (number, (host, xid, owner)) in &branches {
            output.add_branch(*number, host, xid, owner.as_ref());
        }
        let mut names = BTreeSet::new();
        for Found { mut head, is_emptying, source, .. } in queues {
            if !is_emptying {
                make_name_unique(&mut head, &mut names);
            }
            report(&format!("copying queue {:?} of virtual host {:?}", head.name, head.host));
            tally.add_queue(&mut output, (&head, is_emptying), (journal, Some(source)), &committed)?;
        }
        for (host, topology) in hosts.into_iter().filter(|_| !is_node) {
            let exchanges =
                topology.exchanges.into_iter().map(|(name, it)| CatalogueItem::Exchange(name, it));
            output
                .add_host(&host, exchanges.chain(topology.bindings.into_iter().map(CatalogueItem::Binding)));
        }
        output.finish().map_err(MergeError::Write)?;
        Ok(tally.merged)
    })
}

/// The queues of the catalogue, and then those whose declarations are lost.
fn local_queues(store: &Arc<Store>, recovered: &mut RecoveredQueues, is_node: bool) -> Vec<Found> {
    let declared = recovered.recorded.drain(..).map(|it| (it, false));
    let declared = Vec::from_iter(declared.chain(recovered.emptying_queues.drain(..).map(|it| (it, true))));
    let mut queues = Vec::new();
    for ((host, id, settings), is_emptying) in declared {
        // Without the node's exchanges, the messages of a deleted queue would have nowhere to go.
        let Some(queue) = recovered.queues.remove(&id).filter(|_| !(is_node && is_emptying)) else {
            continue;
        };
        let (head, backlog) =
            (QueueHead { host, name: Arc::clone(queue.queue.name()), settings }, queue.backlog);
        let source = SourceQueue::new(store, queue.into_parts(store), backlog);
        queues.push(Found { id, head, is_emptying, source });
    }
    let mut undeclared =
        Vec::from_iter(recovered.queues.drain().filter(|(_, it)| it.queue.state().holds_anything()));
    undeclared.sort_by_key(|(id, _)| *id);
    let settings = Arc::new(QueueSettings { durable: true, ..QueueSettings::default() });
    for (id, queue) in undeclared {
        let (host, name) = (DEFAULT_HOST.into(), Arc::clone(queue.queue.name()));
        let source = SourceQueue::new(store, queue.into_parts(store), None).undeclared();
        let head = QueueHead { host, name, settings: Arc::clone(&settings) };
        queues.push(Found { id, head, is_emptying: false, source });
    }
    queues
}

/// The skipped records, each with what it may have been.
fn describe(skipped: &SkippedRecords, queues: &[Found], replicated: bool) -> Vec<Skipped> {
    let without_queue =
        |what: &str, cause: &str| Skipped { cause: format!("{what}: {cause}"), ..Skipped::default() };
    let describe = |(scope, cause): &(Scope, String)| match *scope {
        Scope::Anything => Some(without_queue("records of any kind", cause)),
        Scope::Declarations => Some(without_queue("declarations, users or permissions", cause)),
        Scope::Group(group) => {
            replicated.then(|| without_queue(&format!("records of group {}", group.0), cause))
        }
        Scope::Queue(id) => Some(match queues.iter().find(|queue| queue.id == id) {
            Some(queue) => Skipped::in_queue(&queue.head, None, cause.clone()),
            None => without_queue("a record of an unknown queue", cause),
        }),
    };
    skipped.places.iter().filter_map(describe).collect()
}

/// Makes a holding queue an ordinary queue, which delivers its messages when they are due. A node's journal has no
/// exchanges, and a broker deletes a holding queue that has no exchange.
fn detach_from_exchange(head: &mut QueueHead) {
    if head.settings.delayed_exchange().is_some()
        && let Some(extensions) = &mut Arc::make_mut(&mut head.settings).extensions
    {
        Arc::make_mut(extensions).delayed_exchange = None;
    }
}

/// A queue that was being moved, or was deleted and declared again, can be in two places. Both copies are kept.
fn make_name_unique(head: &mut QueueHead, names: &mut BTreeSet<(Arc<str>, Arc<str>)>) {
    /// Leaves room for the suffix in a name of 255 bytes.
    const MAX_STEM: usize = 235;
    let (name, mut copy) = (Arc::clone(&head.name), 1);
    while !names.insert((Arc::clone(&head.host), Arc::clone(&head.name))) {
        copy += 1;
        head.name = format!("{}.copy-{copy}", &name[..name.floor_char_boundary(MAX_STEM)]).into();
    }
}

/// Names a transaction whose outcome this node may not know, so that an administrator can decide it.
fn undecided(number: u64, xid: Xid) -> Xid {
    Xid { global: format!("transaction-{number}").into_bytes().into(), ..xid }
}

/// The transactions of which the node has parts, by their numbers.
#[derive(Default)]
struct Transactions {
    committed: BTreeSet<u64>,
    /// Those that a group has committed or rolled back.
    decided: BTreeSet<u64>,
    branches: BranchesByNumber,
}

impl Transactions {
    fn of_local_queues(recovered: &mut RecoveredQueues) -> Transactions {
        let mut transactions = Transactions {
            committed: recovered.committed_transactions().collect(),
            ..Transactions::default()
        };
        for (number, (host, xid, owner)) in std::mem::take(&mut recovered.prepared) {
            let branch = if is_part(owner.as_deref()) {
                (host, undecided(number, xid), None)
            } else {
                (host, xid, owner)
            };
            transactions.branches.insert(number, branch);
        }
        transactions
    }

    /// Makes a branch of each transaction without an end, if its commit may be among the skipped records. Returns a
    /// notice for each of its queues.
    fn keep_doubtful(
        &mut self,
        recovered: &RecoveredQueues,
        skipped: &SkippedRecords,
        queues: &[Found],
    ) -> Vec<Skipped> {
        let keep = |&(id, number, outcome): &(QueueId, u64, TransactionOutcome)| {
            let is_doubtful = outcome == TransactionOutcome::RolledBack
                && (skipped.may_lack_declarations() || skipped.concerns(Scope::Queue(id)));
            if !is_doubtful {
                return None;
            }
            let head = &queues.iter().find(|queue| queue.id == id)?.head;
            let xid = undecided(number, Xid { format: 0, global: Box::default(), branch: Box::default() });
            self.branches.entry(number).or_insert_with(|| (Arc::clone(&head.host), xid, None));
            let cause = format!(
                "transaction {number} may have been committed; it waits as a prepared branch, see `fairlead ctl list \
                 branches`"
            );
            Some(Skipped::in_queue(head, None, cause))
        };
        recovered.transactions.iter().filter_map(keep).collect()
    }

    fn add_group(&mut self, state: &GroupState) {
        for (number, (decider, queues)) in &state.transactions.prepared {
            let Some(queue) = queues.iter().find_map(|id| state.queues.get(id)) else { continue };
            let xid = Xid { format: decider.0.into(), global: Box::default(), branch: Box::default() };
            self.branches
                .entry(*number)
                .or_insert_with(|| (Arc::clone(&queue.head.host), undecided(*number, xid), None));
        }
        for (number, decision) in &state.transactions.decisions {
            if let Some(verdict) = decision.verdict {
                self.decided.insert(*number);
                self.committed.extend((verdict == Verdict::Commit).then_some(*number));
            } else if let Some(branch) = decision.branch.clone() {
                self.branches.insert(*number, (branch.host, branch.xid, branch.owner));
            }
        }
    }
}
