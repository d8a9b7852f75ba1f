//! Searches the journal for the messages of a local queue whose entries are lost.

use crate::store::records::fields::Fields;
use crate::store::records::message::StoredMessage;
use crate::store::{Store, kind};
use fairlead_journal::{Error, Stored};
use fairlead_kernel::{QueueId, Sequence};
use std::collections::BTreeMap;
use std::ops::Range;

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
        store.journal.visit_readable(0..u64::MAX, |record| {
            found.get_mut(&QueueId(record.stream.0)).and_then(|queue| queue.take(record, true));
        })
    }

    /// Finds only the messages in these segments, and reads the journal from the first of them up to `end`. This blocks.
    pub(super) fn in_segments(
        store: &Store,
        queue: QueueId,
        segments: &[Range<u64>],
        end: u64,
    ) -> Result<Self, Error> {
        let (mut found, start) = (FoundMessages::default(), segments.iter().map(|it| it.start).min());
        store.journal.visit_readable(start.unwrap_or(end)..end, |record| {
            if record.stream.0 == queue.0 {
                let is_wanted = segments.iter().any(|it| it.contains(&record.position.0));
                found.take(record, is_wanted);
            }
        })?;
        Ok(found)
    }

    fn take(&mut self, record: Stored<'_>, is_wanted: bool) -> Option<()> {
        let (mut fields, position) = (Fields(record.payload), record.position.0);
        match record.kind {
            kind::ENTRY | kind::MOVED | kind::COPY | kind::ANNOTATED => {
                let StoredMessage { sequence, transaction, .. } = StoredMessage::decode(record.payload)?;
                if record.kind == kind::ENTRY && transaction != 0 {
                    self.open.entry(transaction).or_default().push((sequence.0, position));
                } else if sequence.0 > 0 && is_wanted {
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
                self.messages.extend(activated.into_iter().map(|(place, at)| (Sequence(first + place), at)));
            }
            _ => {}
        }
        Some(())
    }

    /// Removes the messages in the ranges of a record. Returns the place of each in those ranges, and its position.
    fn remove(&mut self, mut ranges: Fields<'_>) -> Vec<(u64, u64)> {
        let (mut removed, mut before) = (Vec::new(), 0u64);
        while let Some((first, last)) = ranges.long().zip(ranges.long()) {
            let last = last.max(first);
            let messages = self.messages.extract_if(Sequence(first)..=Sequence(last), |_, _| true);
            removed.extend(
                messages.map(|(sequence, position)| (before.wrapping_add(sequence.0 - first), position)),
            );
            before = before.wrapping_add(last - first).wrapping_add(1);
        }
        removed
    }
}
