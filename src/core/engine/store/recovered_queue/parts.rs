//! Reads the messages of the transactions that recovery has found open.

use crate::model::encode_named;
use crate::store::records::message::StoredMessage;
use fairlead_journal::{Journal, Position, ReadError};
use fairlead_kernel::command::RecordedEntry;
use fairlead_kernel::message::Message;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// Each queue has its own record of a message. The queues shared one copy in memory before the restart, and must do
/// so again, because only that copy was counted against the memory limit.
pub(crate) struct PartReader<'a> {
    journal: &'a Journal,
    /// The messages that were read, by the hash of their contents.
    messages: HashMap<u64, Vec<Arc<Message>>>,
}

impl<'a> PartReader<'a> {
    pub(crate) fn new(journal: &'a Journal) -> Self {
        PartReader { journal, messages: HashMap::new() }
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
                Ok((position.0, RecordedEntry { message: self.share(entry.message), ..entry }))
            }));
        });
        entries.into_iter().collect()
    }

    /// An equal message that was read before, or else this one.
    fn share(&mut self, message: Arc<Message>) -> Arc<Message> {
        let mut hasher = DefaultHasher::new();
        let Message { publisher, exchange, routing_key, head, body, overlay, .. } = &*message;
        (publisher, exchange, routing_key, head, body, overlay.as_ref().map(encode_named)).hash(&mut hasher);
        let candidates = self.messages.entry(hasher.finish()).or_default();
        candidates.iter().find(|it| **it == message).cloned().unwrap_or_else(|| {
            candidates.push(Arc::clone(&message));
            message
        })
    }
}
