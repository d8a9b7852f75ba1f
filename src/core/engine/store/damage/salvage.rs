//! What a salvage has skipped in a journal.

use crate::model::group_of;
use crate::store::{ADMINISTERED, CATALOGUE, SPILLED};
use fairlead_cluster_api::replication::GroupId;
use fairlead_journal::{Error, StreamId};
use fairlead_kernel::QueueId;
use std::collections::BTreeSet;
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
