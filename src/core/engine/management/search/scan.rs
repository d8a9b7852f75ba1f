//! Reads the messages of a queue without an effect on it. Messages on disk are read for the scan only, so the queue's
//! memory stays as it is.

use super::Filter;
use crate::queue::QueueCell;
use crate::services::Services;
use fairlead_journal::ReadError;
use fairlead_kernel::effect::Fetch;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{Ahead, Cursor, SavedEntry, SavedMessage, Seen};
use fairlead_kernel::selector::MessageProperties;
use fairlead_kernel::{MessageView, Refusal, Sequence};
use std::collections::VecDeque;
use std::sync::Arc;

/// The most entries, and roughly the most bytes, that are read from disk at a time.
const BATCH_ENTRIES: usize = 256;
const BATCH_BYTES: u64 = 4 << 20;
/// Compaction can move a page during a read, so only this many failures in a row mean that it is unreadable.
const READ_ATTEMPTS: usize = 3;

/// A scan over one queue of this node.
pub(super) struct Scan<'a> {
    services: &'a Services,
    cell: &'a QueueCell,
    filter: &'a Filter,
    /// Entries that were found and not examined yet, with the sizes of those from stored pages.
    pending: VecDeque<(Seen, u32)>,
    /// The position behind the pending entries.
    ahead: Cursor,
    /// Messages that arrive during the scan are not shown, so that it ends.
    until: Sequence,
    /// The position behind the last examined entry.
    pub(super) cursor: Cursor,
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        services: &'a Services,
        cell: &'a QueueCell,
        filter: &'a Filter,
        from: Cursor,
        until: Sequence,
    ) -> Scan<'a> {
        Scan { services, cell, filter, pending: VecDeque::new(), ahead: from, until, cursor: from }
    }

    /// The next entries, all of one priority level. `None` at the end. This may read the disk.
    pub(super) fn next_batch(&mut self) -> Result<Option<Vec<Seen>>, Refusal> {
        if self.pending.is_empty() && !self.look_ahead()? {
            return Ok(None);
        }
        let (mut count, mut bytes) = (0, 0);
        while count < self.pending.len().min(BATCH_ENTRIES) && bytes < BATCH_BYTES {
            bytes += u64::from(self.pending[count].1);
            count += 1;
        }
        let batch: Vec<Seen> = self.pending.drain(..count).map(|(seen, _)| seen).collect();
        self.cursor = self.pending.front().map_or(self.ahead, |(seen, _)| seen.cursor);
        Ok(Some(batch))
    }

    /// The entries of a batch that pass the filter, with their messages. This may read the disk.
    pub(super) fn select(&self, mut batch: Vec<Seen>) -> Vec<(Seen, Arc<Message>)> {
        let selects = |seen: &Seen, message: MessageView<'_>| {
            let properties = MessageProperties {
                message,
                readers: self.services.readers(),
                redelivered: seen.redelivered,
                expires: seen.expires,
            };
            self.filter.selects(&properties)
        };
        let stored = batch.iter().filter(|seen| seen.message.is_none());
        let fetches: Vec<_> = stored
            .map(|seen| Fetch { sequence: seen.cursor.sequence, position: seen.position, length: 0 })
            .collect();
        batch
            .retain(|seen| seen.message.as_ref().is_none_or(|message| selects(seen, Message::view(message))));
        if let (Some(store), false) = (self.services.store(), fetches.is_empty()) {
            // A message that cannot be read was consumed meanwhile.
            store.read_messages((self.cell.host.name(), &self.cell.name), &fetches, |messages| {
                for (sequence, message) in messages {
                    self.services.runtime().note_intake(message.body.len() as u64);
                    if let Ok(index) = batch.binary_search_by_key(sequence, |seen| seen.cursor.sequence)
                        && selects(&batch[index], *message)
                    {
                        batch[index].message = Some(message.to_shared());
                    }
                }
            });
        }
        batch.into_iter().filter_map(|mut seen| seen.message.take().map(|message| (seen, message))).collect()
    }

    /// Finds the next entries. Returns false at the end of the queue. A result without the entries of an unreadable page
    /// would look complete, so that is an error.
    fn look_ahead(&mut self) -> Result<bool, Refusal> {
        let mut result = self.try_look_ahead();
        for _ in 1..READ_ATTEMPTS {
            result = result.or_else(|_| self.try_look_ahead());
        }
        result.map_err(|error| {
            let (queue, vhost) = (&*self.cell.name, &**self.cell.host.name());
            tracing::error!(%error, queue, vhost, "a search cannot read a page of the queue's entries");
            Refusal::Unsupported(format!(
                "the result would be incomplete, because the disk cannot supply a part of queue '{queue}'"
            ))
        })
    }

    fn try_look_ahead(&mut self) -> Result<bool, ReadError> {
        let ids = self.filter.ids.as_ref();
        if let Some(ids) = ids {
            let Some(next) = ids.range(self.ahead..).next() else { return Ok(false) };
            self.ahead = *next;
        }
        let now = self.services.clock().now();
        match self.cell.with_log(|queue, _| queue.look_ahead(self.ahead, self.filter.state, now)) {
            Ahead::End => return Ok(false),
            Ahead::Entries(entries, ahead) => {
                self.pending.extend(entries.into_iter().map(|seen| (seen, 0)));
                self.ahead = ahead;
            }
            Ahead::Run(run, in_memory) => {
                let read =
                    self.services.store().map(|store| store.read_run(&run)).transpose()?.unwrap_or_default();
                let stored = read.entries.iter().filter(|entry| entry.sequence >= self.ahead.sequence);
                let size = |entry: &SavedEntry| {
                    if let SavedMessage::Stored { length } = entry.message { length } else { 0 }
                };
                self.pending.extend(stored.map(|entry| (Seen::of_delayed(entry), size(entry))));
                self.pending.extend(in_memory.into_iter().map(|seen| (seen, 0)));
                self.pending.make_contiguous().sort_by_key(|(seen, _)| seen.cursor);
                self.ahead = Cursor { level: 0, sequence: run.last }.next();
            }
            Ahead::Page { position, redelivered, from, last } => {
                let page = self.services.store().map(|store| store.read_page(position)).transpose()?;
                self.ahead = Cursor { sequence: last, ..from }.next();
                let entries = page.map(|page| page.entries).unwrap_or_default();
                for entry in
                    entries.iter().filter(|it| it.sequence >= from.sequence && it.priority == from.level)
                {
                    let SavedMessage::Stored { length } = entry.message else { continue };
                    let seen = Seen {
                        cursor: Cursor { sequence: entry.sequence, ..from },
                        message: None,
                        position: entry.position,
                        redelivered: redelivered || entry.redelivered,
                        delivery_count: entry.delivery_count,
                        expires: entry.expires,
                        due: None,
                    };
                    self.pending.push_back((seen, length));
                }
            }
        }
        self.pending.retain(|(seen, _)| {
            seen.cursor.sequence < self.until
                && self.filter.includes_due_time(seen.due)
                && self.filter.arrived_from.is_none_or(|time| seen.expires >= time)
                && !self.filter.spares(seen.cursor)
                && ids.is_none_or(|ids| ids.contains(&seen.cursor))
        });
        if self.ahead.sequence >= self.until {
            // The rest of this level came later.
            self.ahead.sequence = Sequence(u64::MAX);
        }
        Ok(true)
    }
}
