//! Reads messages and pages of queue entries from the journal. These functions block.

use crate::store::Store;
use crate::store::records::entries::{Page, decode_page};
use crate::store::records::message::{PlainMessages, StoredMessage};
use bytes::Bytes;
use fairlead_journal::{Position, ReadError};
use fairlead_kernel::effect::Fetch;
use fairlead_kernel::queue::StoredRun;
use fairlead_kernel::{MessageView, Sequence};
use std::fmt::Display;
use std::ops::Range;

/// How often a read is tried when the disk refuses it, before its messages count as lost.
const TRIES: usize = 3;

/// A queue gets its messages whenever this many bytes are read. So they are still in the processor's cache,
/// and consumers work while the rest is read.
const GROUP_BYTES: usize = 64 << 10;

impl Store {
    /// Read messages and pass them to `take`, a group at a time. Returns those that cannot be read.
    pub(crate) fn read_messages(
        &self,
        (vhost, queue): (&str, &str),
        fetches: &[Fetch],
        mut take: impl FnMut(&[(Sequence, MessageView<'_>)]),
    ) -> Vec<Fetch> {
        let (mut group, mut lost) = (Group::default(), Vec::new());
        let mut lose = |fetch: &Fetch, error: &dyn Display| {
            let sequence = fetch.sequence.0;
            // If the message has moved or gone meanwhile, the queue knows it.
            tracing::warn!(%error, queue, vhost, sequence, "cannot read a message at its recorded position");
            lost.push(*fetch);
        };
        let mut remaining = fetches.iter();
        let positions = fetches.iter().map(|fetch| Position(fetch.position));
        self.journal.visit_each(positions, |position, payload| {
            let Some(fetch) = remaining.next() else { return };
            let added = match payload {
                Err(ReadError::Io { .. }) => self.read_with_retries(position).map(|it| group.add(fetch, &it)),
                payload => payload.map(|it| group.add(fetch, it)),
            };
            if let Err(error) = added {
                lose(fetch, &error);
            }
            if group.bytes.len() >= GROUP_BYTES || remaining.len() == 0 {
                group.pass_on(self, &mut take, &mut lose);
            }
        });
        lost
    }

    /// Reads a page of queue entries.
    pub(crate) fn read_page(&self, position: u64) -> Result<Page, String> {
        let payload = self.read_with_retries(Position(position)).map_err(|error| error.to_string())?;
        decode_page(&payload, self.opened_at)
            .ok_or_else(|| format!("expected a page of entries at position {position}"))
    }

    /// Reads the entries of a run, in the order of their sequences.
    pub(crate) fn read_run(&self, run: &StoredRun) -> Result<Page, String> {
        let mut all = Page::default();
        for (position, suspect_until) in &run.pages {
            let Page { mut entries, parts } = self.read_page(*position)?;
            entries.iter_mut().for_each(|entry| entry.redelivered |= entry.due <= *suspect_until);
            all.entries.append(&mut entries);
            all.parts.extend(parts);
        }
        all.entries.sort_unstable_by_key(|entry| entry.sequence);
        Ok(all)
    }

    /// Read a record, and try again if the disk refuses. Damage is not tried again.
    fn read_with_retries(&self, position: Position) -> Result<Bytes, ReadError> {
        let mut read = self.journal.read(position);
        for _ in 1..TRIES {
            if !matches!(read, Err(ReadError::Io { .. })) {
                break;
            }
            read = self.journal.read(position);
        }
        read
    }
}

/// Records of messages that were read and not decoded yet.
#[derive(Default)]
struct Group {
    bytes: Vec<u8>,
    records: Vec<(Fetch, Range<usize>)>,
}

impl Group {
    fn add(&mut self, fetch: &Fetch, payload: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(payload);
        self.records.push((*fetch, start..self.bytes.len()));
    }

    /// Empty the group. Its messages go to `take`, and those that cannot be read to `lose`.
    fn pass_on(
        &mut self,
        store: &Store,
        take: impl FnOnce(&[(Sequence, MessageView<'_>)]),
        mut lose: impl FnMut(&Fetch, &dyn Display),
    ) {
        let (mut messages, mut others) = (Vec::with_capacity(self.records.len()), Vec::new());
        let mut plain = PlainMessages::default();
        for (fetch, range) in self.records.drain(..) {
            let record = &self.bytes[range];
            if let Some(entry) = plain.decode(record) {
                messages.push((fetch.sequence, entry.message));
                continue;
            }
            let Some(message) = StoredMessage::decode(record) else {
                lose(&fetch, &format_args!("expected a message at position {}", fetch.position));
                continue;
            };
            match message.read_body(|position| store.read_with_retries(position)) {
                Ok(parts) => others.push((fetch.sequence, message, parts)),
                Err(error) => lose(&fetch, &error),
            }
        }
        messages.extend(others.iter().map(|(sequence, it, parts)| (*sequence, it.entry(parts).message)));
        messages.sort_unstable_by_key(|(sequence, _)| *sequence);
        take(&messages);
        self.bytes.clear();
    }
}
