//! Stores the messages of queues that are copied one after another, and shares the bodies that they have in common.
//!
//! Equal bodies are found by their contents, because the queues may come from several journals.

use super::transfer::Records;
use crate::store::records::message::{BodyAt, StoredMessage, WHOLE_BODY};
use crate::store::shared_bodies::SHARE_FROM;
use crate::store::{Store, kind};
use fairlead_journal::{Part, Position, StreamId};
use fairlead_kernel::QueueId;
use std::collections::BTreeSet;

/// The most bodies that are remembered, which takes about 30 MB. Further ones are stored once for each queue.
const MAX_BODIES: usize = 1 << 20;

/// The large bodies that one copy has stored.
#[derive(Default)]
pub(super) struct CopiedBodies {
    /// Each body's checksum, the turn of the last queue that uses it, and the position of its first message.
    stored: BTreeSet<(u32, u32, u64)>,
    queue: Option<QueueId>,
    turn: u32,
}

impl CopiedBodies {
    /// Appends a message whose encoding, `bytes`, includes its body. The position is 0 if the journal is closed.
    pub(super) fn append(
        &mut self,
        store: &Store,
        queue: QueueId,
        message: &StoredMessage<'_>,
        bytes: &[u8],
    ) -> Records {
        self.turn += u32::from(self.queue.replace(queue) != Some(queue));
        let (stream, body) = (StreamId(queue.0), message.body());
        if body.len() < SHARE_FROM {
            return store.append_whole_message((stream, kind::COPY), message, Part::Slice(bytes));
        }
        let checksum = crc32c::crc32c(body);
        if let Some(at) = self.candidate(checksum).and_then(|first| records_of_body(store, first, body))
            && store.refer_to(&at)
        {
            let record =
                message.moved(message.sequence, 0, BodyAt::Shared { at: &at, length: body.len() as u64 });
            return (store.append_live(stream, kind::COPY, &[Part::Slice(&record)]), at);
        }
        let records = store.append_whole_message((stream, kind::COPY), message, Part::Slice(bytes));
        if self.stored.len() < MAX_BODIES {
            self.stored.insert((checksum, self.turn, records.0));
        }
        records
    }

    /// A queue uses each stored body once, as after routing, so one damaged record costs it at most one message.
    fn candidate(&mut self, checksum: u32) -> Option<u64> {
        let found @ (.., position) = *self.stored.range((checksum, 0, 0)..(checksum, self.turn, 0)).next()?;
        self.stored.remove(&found);
        self.stored.insert((checksum, self.turn, position));
        Some(position)
    }
}

/// The records with the body of the message at `position`, if that body equals `wanted`.
fn records_of_body(store: &Store, position: u64, wanted: &[u8]) -> Option<Box<[u64]>> {
    let read = |position| store.journal.read(Position(position)).ok();
    let payload = read(position)?;
    let message = StoredMessage::decode(&payload)?;
    if message.parts.is_empty() {
        return (message.body() == wanted).then(|| [position].into());
    }
    let chunks = wanted.chunks(WHOLE_BODY);
    let is_equal = chunks.len() == message.parts.len()
        && chunks.zip(&message.parts).all(|(chunk, part)| read(*part).is_some_and(|stored| stored == chunk));
    is_equal.then(|| message.parts.into())
}
