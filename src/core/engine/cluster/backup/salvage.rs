//! Builds the data directory of a single broker from the queues of one node.
//!
//! A node that has lost its Raft log has forgotten its votes, so it must never take part again. Its journal
//! is still the only place that has the messages of its local queues. If the other nodes have gone back to old
//! copies, the same is true of its replicas.

use super::copies::{MergeError, copy_fault, fault};
use super::merge::Merged;
use crate::cluster::transaction::held_parts::is_part;
use crate::model::{AdministeredChange, AdministeredState, HostMetadata};
use crate::runtime::Clock;
use crate::store::group::{GroupState, MergedJournal, QueueHead, SourceQueue, Verdict};
use crate::store::{BranchesByNumber, SnapshotError, recover_copy, write_journal};
use fairlead_journal::ReadOnlyFolder;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::message::HeadReaders;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// Writes the data directory of a single broker to `target`, with the local queues in the journal of a
/// stopped node, and with the queues of its replicas if `replicated` is set. The journal is not changed.
/// `report` gets a line of text before each long step.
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
    let (store, mut recovered) =
        recover_copy(ReadOnlyFolder::new(journal), readers, now).map_err(|error| fault(journal, error))?;
    if store.node().is_none() {
        return Err(fault(
            journal,
            "this is the journal of a single broker, expected that of a cluster node",
        ));
    }
    let mut transactions =
        Transactions { committed: recovered.committed_transactions().collect(), ..Transactions::default() };
    for (number, (host, xid, owner)) in recovered.prepared {
        let branch =
            if is_part(owner.as_deref()) { (host, undecided(number, xid), None) } else { (host, xid, owner) };
        transactions.branches.insert(number, branch);
    }
    let mut queues = Vec::new();
    for (host, id, settings) in recovered.recorded {
        let Some(queue) = recovered.queues.remove(&id) else { continue };
        let (head, backlog) =
            (QueueHead { host, name: Arc::clone(queue.queue.name()), settings }, queue.backlog);
        queues.push((head, SourceQueue::new(&store, queue.into_parts(&store), backlog)));
    }
    for (group, replica) in recovered.groups.into_iter().filter(|_| replicated) {
        let (_, mut state, contents) = replica.into_parts(&store, group);
        transactions.add_group(&state);
        for parts in contents {
            let Some(queue) = state.queues.remove(&parts.0.id()) else { continue };
            queues.push((queue.head, SourceQueue::new(&store, parts, None)));
        }
    }
    let Transactions { committed, decided, mut branches } = transactions;
    branches.retain(|number, _| !decided.contains(number));
    let mut administered = AdministeredState::default();
    for host in queues.iter().map(|it| &it.0.host).chain(branches.values().map(|it| &it.0)) {
        administered.apply(&AdministeredChange::VirtualHost(Arc::clone(host), HostMetadata::default()));
    }
    write_journal(target, |folder| {
        let mut output =
            MergedJournal::create(folder, administered, (readers, now)).map_err(SnapshotError::Journal)?;
        let mut merged = Merged { nodes: 1, prepared_branches: branches.len(), ..Merged::default() };
        for (number, (host, xid, owner)) in &branches {
            output.add_branch(*number, host, xid, owner.as_ref());
        }
        let mut names = BTreeSet::new();
        for (mut head, source) in queues {
            make_name_unique(&mut head, &mut names);
            report(&format!("copying queue {:?} of virtual host {:?}", head.name, head.host));
            let added = output.add_queue((&head, false), Some(source), &committed);
            merged.messages += added.map_err(|error| copy_fault(journal, &head.name, error))?;
            merged.queues += 1;
        }
        output.finish().map_err(MergeError::Write)?;
        Ok(merged)
    })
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
