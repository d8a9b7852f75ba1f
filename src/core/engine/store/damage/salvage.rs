//! What a salvage has skipped in a journal, and the search for messages whose entries it has lost that way.

use crate::model::group_of;
use crate::store::records::fields::Fields;
use crate::store::records::message::StoredMessage;
use crate::store::{ADMINISTERED, CATALOGUE, SPILLED, Store, kind};
use fairlead_cluster_api::replication::GroupId;
use fairlead_journal::{Error, Stored, StreamId};
use fairlead_kernel::{QueueId, Sequence};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// Whose records were skipped. For a damaged record, this is what its header says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Anything,
    /// Exchanges, queues, bindings, users, permissions and policies.
    Declarations,
    Group(GroupId),
    Queue(QueueId),
}

impl Scope {
    fn of(stream: Option<StreamId>) -> Scope {
        match stream {
            None => Scope::Anything,
            Some(CATALOGUE | ADMINISTERED) => Scope::Declarations,
            Some(StreamId(id)) => group_of(QueueId(id)).map_or(Scope::Queue(QueueId(id)), Scope::Group),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct SkippedRecords {
    /// Each place, with what is wrong there.
    pub(crate) places: Vec<(Scope, String)>,
    scopes: BTreeSet<Scope>,
    /// The scopes in which messages may be readable although their entries are lost.
    lost_indexes: BTreeSet<Scope>,
}

impl SkippedRecords {
    /// Adds what the journal has reported.
    pub(in crate::store) fn add(&mut self, stream: Option<StreamId>, error: &Error) {
        match error {
            // The record depends on one that was skipped, and so may thousands of others.
            Error::Rejected { .. } if self.concerns(Scope::of(stream)) => {
                _ = self.scopes.insert(Scope::of(stream))
            }
            Error::Rejected { .. } => self.add_record(stream, error),
            _ => self.add_index(stream, error),
        }
    }

    /// Adds records that were to be replayed.
    pub(crate) fn add_record(&mut self, stream: Option<StreamId>, cause: &dyn Display) {
        if stream != Some(SPILLED) {
            self.scopes.insert(Scope::of(stream));
            self.places.push((Scope::of(stream), cause.to_string()));
        }
    }

    /// Adds a page, a part of a checkpoint, or a whole file.
    pub(in crate::store) fn add_index(&mut self, stream: Option<StreamId>, cause: &dyn Display) {
        self.lost_indexes.insert(Scope::of(stream));
        self.add_record(stream, cause);
    }

    /// Whether records of this scope may have been skipped.
    pub(crate) fn concerns(&self, scope: Scope) -> bool {
        self.scopes.contains(&scope) || self.scopes.contains(&Scope::Anything)
    }

    pub(crate) fn may_lack_declarations(&self) -> bool {
        self.concerns(Scope::Declarations)
    }

    /// Whether any entries of a local queue may be lost, beyond those of its unreadable pages.
    pub(crate) fn may_lack_entries(&self, queue: QueueId) -> bool {
        [Scope::Queue(queue), Scope::Anything].iter().any(|scope| self.lost_indexes.contains(scope))
    }
}

/// The messages that the readable records of a local queue add and do not remove. A message may have been consumed all
/// the same, if the record of that is no longer in the journal.
#[derive(Default)]
pub(crate) struct FoundMessages {
    /// The position of each message.
    pub(crate) messages: BTreeMap<Sequence, u64>,
    /// The place and the position of each message of the transactions that have not ended.
    open: BTreeMap<u64, Vec<(u64, u64)>>,
}

impl FoundMessages {
    /// Reads the whole journal for the queues in `found`. This blocks.
    pub(crate) fn search(store: &Store, found: &mut BTreeMap<QueueId, FoundMessages>) -> Result<(), Error> {
        if found.is_empty() {
            return Ok(());
        }
        store.journal.visit_readable(|record| {
            found.get_mut(&QueueId(record.stream.0)).and_then(|queue| queue.take(record));
        })
    }

    fn take(&mut self, record: Stored<'_>) -> Option<()> {
        let (mut fields, position) = (Fields(record.payload), record.position.0);
        match record.kind {
            kind::ENTRY | kind::MOVED | kind::COPY | kind::ANNOTATED => {
                let StoredMessage { sequence, transaction, .. } = StoredMessage::decode(record.payload)?;
                if record.kind == kind::ENTRY && transaction != 0 {
                    self.open.entry(transaction).or_default().push((sequence.0, position));
                } else if sequence.0 > 0 {
                    self.messages.insert(sequence, position);
                }
            }
            kind::COMMIT | kind::COMMIT_FOUND => {
                let (part, first) = (self.open.remove(&fields.long()?)?, fields.long()?);
                for ((place, position), number) in part.into_iter().zip(0..) {
                    let offset = if record.kind == kind::COMMIT { place } else { number };
                    self.messages.insert(Sequence(first + offset), position);
                }
            }
            kind::ROLLBACK => drop(self.open.remove(&fields.long()?)),
            kind::REMOVE | kind::UNSCHEDULE => drop(self.remove(fields)),
            kind::ACTIVATE => {
                let first = fields.long()?;
                fields.take(16)?;
                let activated = self.remove(fields);
                self.messages.extend((first..).map(Sequence).zip(activated));
            }
            _ => {}
        }
        Some(())
    }

    /// Removes the messages in the ranges of a record, and returns their positions.
    fn remove(&mut self, mut ranges: Fields<'_>) -> Vec<u64> {
        let mut removed = Vec::new();
        while let Some((first, last)) = ranges.long().zip(ranges.long()) {
            let range = Sequence(first)..=Sequence(last.max(first));
            removed.extend(self.messages.extract_if(range, |_, _| true).map(|(_, position)| position));
        }
        removed
    }
}
