//! Reads the messages of the transactions that recovery has found open.

use crate::store::EqualMessages;
use crate::store::records::message::StoredMessage;
use fairlead_journal::{Journal, Position, ReadError};
use fairlead_kernel::command::RecordedEntry;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct PartReader<'a> {
    journal: &'a Journal,
    messages: EqualMessages,
}

impl<'a> PartReader<'a> {
    pub(crate) fn new(journal: &'a Journal) -> Self {
        PartReader { journal, messages: EqualMessages::default() }
    }

    /// The entries at these positions. They are read in ascending order, because most lie close together.
    pub(super) fn read(
        &mut self,
        positions: BTreeSet<u64>,
    ) -> Result<BTreeMap<u64, RecordedEntry>, ReadError> {
        let (journal, mut entries) = (self.journal, Vec::new());
        journal.read_each(positions.into_iter().map(Position), |position, payload| {
            entries.push(payload.and_then(|payload| {
                let stored = StoredMessage::decode(&payload).ok_or(ReadError::NotFound(position))?;
                let body = stored.read_body(|position| journal.read(position))?;
                let entry = RecordedEntry::from(&stored.entry(&body));
                Ok((position.0, RecordedEntry { message: self.messages.share(entry.message), ..entry }))
            }));
        });
        entries.into_iter().collect()
    }
}
