//! Reads the ready messages of a queue without an effect on it. Messages on disk are read for the scan only, so the queue's
//! memory stays as it is.

use crate::queue::QueueCell;
use crate::services::Services;
use crate::session::Connection;
use fairlead_kernel::effect::Fetch;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{Ahead, Cursor, SavedMessage, Seen};
use fairlead_kernel::selector::{MessageProperties, Selector};
use fairlead_kernel::settings::QueueKind;
use fairlead_kernel::{MessageView, QueueId, Refusal, Sequence};
use std::collections::VecDeque;
use std::sync::Arc;

/// The most entries, and roughly the most bytes, that are read from disk at a time.
const BATCH_ENTRIES: usize = 256;
const BATCH_BYTES: u64 = 4 << 20;

/// A scan over one queue of this node.
#[derive(Debug)]
pub struct Scan {
    services: Arc<Services>,
    cell: Arc<QueueCell>,
    selector: Option<Selector>,
    /// Entries that were found and not examined yet, with the sizes of those from stored pages.
    pending: VecDeque<(Seen, u32)>,
    /// The position behind the pending entries.
    ahead: Cursor,
    /// Messages that arrive during the scan are not shown, so that it ends.
    until: Sequence,
    /// The position behind the last examined entry.
    pub cursor: Cursor,
    /// The number of examined entries.
    pub scanned: u64,
}

impl Scan {
    /// Begins a scan with the rights of a connection. `None` if another node owns or leads the queue.
    ///
    /// # Errors
    /// The queue does not exist, or belongs to another connection.
    pub fn open(
        connection: &Connection,
        queue: &str,
        selector: Option<Selector>,
    ) -> Result<Option<Scan>, Refusal> {
        let cell = connection.caller().queue(queue)?;
        let services = connection.caller().shared_services();
        let cell = services.queues().led().get(cell.id()).unwrap_or(cell);
        Ok(cell.is_local().then(|| Scan {
            services,
            until: cell.with_log(|queue, _| queue.next_sequence()),
            cell,
            selector,
            pending: VecDeque::new(),
            ahead: Cursor::START,
            cursor: Cursor::START,
            scanned: 0,
        }))
    }

    /// Continues an earlier scan. Call this before the first step.
    pub fn seek(&mut self, cursor: Cursor) {
        (self.ahead, self.cursor) = (cursor, cursor);
    }

    /// The queue's id, its type and the number of its ready messages.
    #[must_use]
    pub fn queue(&self) -> (QueueId, QueueKind, u64) {
        self.cell.with_log(|queue, _| (queue.id(), queue.kind(), queue.ready().messages))
    }

    /// Examines some entries, and returns the selected ones with their messages. `None` at the end. This may read the disk.
    pub fn step(&mut self) -> Option<Vec<(Seen, Arc<Message>)>> {
        if self.pending.is_empty() && !self.look_ahead() {
            return None;
        }
        let (mut count, mut bytes) = (0, 0);
        while count < self.pending.len().min(BATCH_ENTRIES) && bytes < BATCH_BYTES {
            bytes += u64::from(self.pending[count].1);
            count += 1;
        }
        let batch: Vec<Seen> = self.pending.drain(..count).map(|(seen, _)| seen).collect();
        self.cursor = self.pending.front().map_or(self.ahead, |(seen, _)| seen.cursor);
        self.scanned += batch.len() as u64;
        Some(self.select(batch))
    }

    fn select(&self, mut batch: Vec<Seen>) -> Vec<(Seen, Arc<Message>)> {
        let selects = |seen: &Seen, message: MessageView<'_>| {
            let properties = MessageProperties {
                message,
                readers: self.services.readers(),
                redelivered: seen.redelivered,
                expires: seen.expires,
            };
            self.selector.as_ref().is_none_or(|selector| selector.selects(&properties, &mut 0))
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

    /// Finds the next entries. Returns false at the end of the queue.
    fn look_ahead(&mut self) -> bool {
        let now = self.services.clock().now();
        match self.cell.with_log(|queue, _| queue.look_ahead(self.ahead, now)) {
            Ahead::End => return false,
            Ahead::Entries(entries, ahead) => {
                self.pending.extend(entries.into_iter().map(|seen| (seen, 0)));
                self.ahead = ahead;
            }
            Ahead::Page { position, redelivered, from, last } => {
                self.ahead = Cursor { sequence: last, ..from }.next();
                let page = self.services.store().and_then(|store| store.read_page(position).ok());
                let entries = page.map(|page| page.entries).unwrap_or_default();
                for entry in entries.iter().filter(|entry| entry.sequence >= from.sequence) {
                    let SavedMessage::Stored { length } = entry.message else { continue };
                    let seen = Seen {
                        cursor: Cursor { sequence: entry.sequence, ..from },
                        message: None,
                        position: entry.position,
                        redelivered: redelivered || entry.redelivered,
                        delivery_count: entry.delivery_count,
                        expires: entry.expires,
                    };
                    self.pending.push_back((seen, length));
                }
            }
        }
        self.pending.retain(|(seen, _)| seen.cursor.sequence < self.until);
        if self.ahead.sequence >= self.until {
            // The rest of this level came later.
            self.ahead.sequence = Sequence(u64::MAX);
        }
        true
    }
}
