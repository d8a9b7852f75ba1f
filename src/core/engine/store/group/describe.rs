//! Human-readable descriptions of the records in a group's stream.

use super::entry::{Item, QueueHead, Sections};
use super::kind;
use super::log::{EntryRecord, LogChange, SavedReplica};
use super::state::GroupState;
use crate::model::{decode, decode_next};
use crate::store::records::describe::{Detail, Details, message_details};
use crate::store::records::message::StoredMessage;
use fairlead_cluster_api::replication::EntryId;
use fairlead_journal::Stored;
use fairlead_kernel::QueueId;

/// Describes the records of one group in the order of the journal.
#[derive(Debug, Default)]
pub(in crate::store) struct GroupDescriber {
    /// The parts of the replica's checkpoint so far.
    saved: Vec<u8>,
    /// The pieces since the last entry.
    pieces: Vec<Vec<u8>>,
}

impl GroupDescriber {
    /// Takes a part of the newest checkpoint. Returns the replica's queues after the last part.
    pub(in crate::store) fn learn(&mut self, part: &[u8]) -> Option<Vec<(QueueId, QueueHead)>> {
        self.saved.extend_from_slice(part);
        let saved: SavedReplica<GroupState> = SavedReplica::decode_whole(&self.saved)?.ok()?;
        Some(saved.state.queues.into_iter().map(|(id, queue)| (id, queue.head)).collect())
    }

    /// Returns `None` if the record is not understood. `created` gets the queues that an entry creates.
    pub(in crate::store) fn describe(
        &mut self,
        record: &Stored<'_>,
        created: &mut Vec<(QueueId, QueueHead)>,
    ) -> Option<(&'static str, Details)> {
        Some(match record.kind {
            kind::MESSAGE => {
                let mut details = message_details(&StoredMessage::decode(record.payload)?, "transaction");
                // A message gets its sequence when its entry is applied.
                details.retain(|(name, _)| *name != "sequence");
                ("replicated message", details)
            }
            kind::BODY => ("part of a body", Vec::new()),
            kind::PIECE => {
                self.pieces.push(record.payload.to_vec());
                ("part of a log entry", Vec::new())
            }
            kind::ENTRY => self.entry(record.payload, created)?,
            kind::CHANGE => change(&decode(record.payload).ok()?),
            _ => return None,
        })
    }

    fn entry(
        &mut self,
        mut rest: &[u8],
        created: &mut Vec<(QueueId, QueueHead)>,
    ) -> Option<(&'static str, Details)> {
        let earlier = std::mem::take(&mut self.pieces);
        let with = |id: EntryId, more: &[(&'static str, usize)]| {
            let more = more.iter().map(|(name, count)| (*name, *count as u64));
            numbers([("term", id.term), ("index", id.index)].into_iter().chain(more))
        };
        Some(match decode_next(&mut rest).ok()? {
            EntryRecord::Blank(id) => ("blank log entry", with(id, &[])),
            EntryRecord::Membership(id, membership) => {
                ("membership log entry", with(id, &[("replicas", membership.replicas.len())]))
            }
            EntryRecord::Data { id, messages, pieces } => {
                // The pieces may have been in a segment that no longer exists.
                let whole = earlier
                    .len()
                    .checked_sub(pieces)
                    .map(|first| [&earlier[first..].concat(), rest].concat());
                for item in whole.map_or(Some(Vec::new()), |whole| Sections::of(&whole)?.items().ok())? {
                    if let Item::Create(id, head) = item {
                        created.push((id, head));
                    }
                }
                ("log entry", with(id, &[("messages", messages)]))
            }
        })
    }
}

fn numbers(all: impl IntoIterator<Item = (&'static str, u64)>) -> Details {
    all.into_iter().map(|(name, number)| (name, Detail::Number(number))).collect()
}

fn change(change: &LogChange) -> (&'static str, Details) {
    match *change {
        LogChange::Created(replica) => ("replica created", numbers([("replica", replica.0)])),
        LogChange::Removed => ("replica removed", Vec::new()),
        LogChange::Vote(vote) => ("vote", numbers([("term", vote.term), ("replica", vote.voted_for.0)])),
        LogChange::Truncated(index) => ("log truncated", numbers([("index", index)])),
        LogChange::Applied(index) => ("log applied", numbers([("index", index)])),
    }
}
