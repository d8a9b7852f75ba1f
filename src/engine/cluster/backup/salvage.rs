//! Builds the data directory of a single broker from the local queues of one node.
//!
//! A node that has lost its Raft log has forgotten its votes, so it must never take part again. Its journal
//! is still the only place that has the messages of its local queues.

use super::copies::{MergeError, copy_fault, fault};
use super::merge::Merged;
use crate::cluster::transaction::held_parts::is_part;
use crate::model::{AdministeredChange, AdministeredState, HostMetadata};
use crate::runtime::Clock;
use crate::store::group::{MergedJournal, QueueHead, SourceQueue};
use crate::store::{SnapshotError, recover_copy, write_journal};
use fairlead_journal::ReadOnlyFolder;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::message::HeadReaders;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// Writes the data directory of a single broker to `target`, with the local queues in the journal of a
/// stopped node. The journal is not changed. `report` gets a line of text before each long step.
///
/// # Errors
/// See [`MergeError`]. Nothing is left in `target`.
pub fn salvage_queues(
    journal: &Path,
    target: &Path,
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
    let mut administered = AdministeredState::default();
    for host in recovered.recorded.iter().map(|it| &it.0).chain(recovered.prepared.values().map(|it| &it.0)) {
        administered.apply(&AdministeredChange::VirtualHost(Arc::clone(host), HostMetadata::default()));
    }
    let committed: BTreeSet<u64> = recovered.committed_transactions().collect();
    write_journal(target, |folder| {
        let mut output =
            MergedJournal::create(folder, administered, (readers, now)).map_err(SnapshotError::Journal)?;
        let mut merged =
            Merged { nodes: 1, prepared_branches: recovered.prepared.len(), ..Merged::default() };
        for (number, (host, xid, owner)) in &recovered.prepared {
            if is_part(owner.as_deref()) {
                // Only a group knows the outcome, so an administrator has to decide.
                let xid = Xid { global: format!("transaction-{number}").into_bytes().into(), ..xid.clone() };
                output.add_branch(*number, host, &xid, None);
            } else {
                output.add_branch(*number, host, xid, owner.as_ref());
            }
        }
        for (host, id, settings) in recovered.recorded {
            let Some(queue) = recovered.queues.remove(&id) else { continue };
            let (head, backlog) =
                (QueueHead { host, name: Arc::clone(queue.queue.name()), settings }, queue.backlog);
            report(&format!("copying queue {:?} of virtual host {:?}", head.name, head.host));
            let source = SourceQueue::new(&store, queue.into_parts(&store), backlog);
            let added = output.add_queue((&head, false), Some(source), &committed);
            merged.messages += added.map_err(|error| copy_fault(journal, &head.name, error))?;
            merged.queues += 1;
        }
        output.finish().map_err(MergeError::Write)?;
        Ok(merged)
    })
}
