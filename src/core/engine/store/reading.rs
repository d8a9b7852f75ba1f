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

/// A queue gets its messages whenever this many bytes are read. So they are still in the processor's cache,
/// and consumers work while the rest is read.
const GROUP_BYTES: usize = 64 << 10;
/// The same for bodies that are stored apart from their messages.
const BODY_BYTES: usize = 1 << 20;

/// A message, and its body if that is not in the same record.
pub(super) type WholeMessage<'a> = (&'a StoredMessage<'a>, &'a [Bytes]);

/// What a read of a message finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Readable,
    /// No copy of the message could be read, and its loss is already reported.
    Lost,
    /// The message's place on the disk is damaged, and its repair has not ended.
    Damaged,
    /// The message has moved or gone, or the whole disk refuses to read.
    Unavailable,
}

impl Store {
    /// Read messages and pass them to `take`, a group at a time. Returns those that cannot be read.
    pub(crate) fn read_messages(
        &self,
        (vhost, queue): (&str, &str),
        fetches: &[Fetch],
        mut take: impl FnMut(&[(Sequence, MessageView<'_>)]),
    ) -> Vec<Fetch> {
        let (mut group, mut lost) = (Group::default(), Vec::new());
        let mut lose = |fetch: &Fetch, error: Option<&dyn Display>| {
            if let Some(error) = error {
                let sequence = fetch.sequence.0;
                tracing::warn!(%error, queue, vhost, sequence, "cannot read a message at its recorded position");
            }
            lost.push(*fetch);
        };
        let mut remaining = fetches.iter();
        self.visit_payloads(fetches.iter().map(|fetch| fetch.position), |_, payload| {
            let Some(fetch) = remaining.next() else { return };
            match payload {
                Ok(payload) => group.add(fetch, payload),
                Err(error) => lose(fetch, worth_logging(&error)),
            }
            if group.bytes.len() >= GROUP_BYTES || remaining.len() == 0 {
                group.pass_on(self, &mut take, &mut lose);
            }
        });
        lost
    }

    /// Passes the messages at these positions to `each`, with their indexes.
    pub(super) fn visit_messages(
        &self,
        positions: impl IntoIterator<Item = u64>,
        mut each: impl FnMut(usize, Result<WholeMessage<'_>, ReadError>),
    ) {
        let mut index = 0;
        self.visit_records(positions, |read| {
            match read.and_then(|it| Ok((it.read_body(|part| self.journal.read_with_retries(part))?, it))) {
                Ok((body, message)) => each(index, Ok((&message, &body))),
                Err(error) => each(index, Err(error)),
            }
            index += 1;
        });
    }

    /// The same without the bodies that are stored apart.
    pub(super) fn visit_records(
        &self,
        positions: impl IntoIterator<Item = u64>,
        mut each: impl FnMut(Result<StoredMessage<'_>, ReadError>),
    ) {
        self.visit_payloads(positions, |position, payload| {
            each(
                payload
                    .and_then(|payload| StoredMessage::decode(payload).ok_or(ReadError::NotFound(position))),
            );
        });
    }

    /// Reads the records of messages. A message that was repaired is read from its replacement.
    #[inline]
    fn visit_payloads(
        &self,
        positions: impl IntoIterator<Item = u64>,
        mut each: impl FnMut(Position, Result<&[u8], ReadError>),
    ) {
        let replacements = self.repairs.replacements();
        let positions = positions.into_iter().map(|position| Position(replacements.place_of(position)));
        self.journal.visit_each(positions, |position, payload| match payload {
            Err(ReadError::Io { .. }) => match self.journal.read_with_retries(position) {
                Ok(payload) => each(position, Ok(&payload)),
                Err(error) => each(position, Err(error)),
            },
            payload => each(position, payload),
        });
    }

    /// Reads a message to find out why an earlier read has failed.
    pub(crate) fn condition_of(&self, position: u64) -> Condition {
        let mut condition = Condition::Unavailable;
        self.visit_messages([position], |_, read| match read {
            Ok((message, _)) if message.is_lost => condition = Condition::Lost,
            Ok(_) => condition = Condition::Readable,
            Err(error) if error.is_damage() => condition = Condition::Damaged,
            Err(_) => {}
        });
        condition
    }

    /// Reads a page of queue entries.
    pub(crate) fn read_page(&self, position: u64) -> Result<Page, ReadError> {
        let payload = self.journal.read_with_retries(Position(position))?;
        decode_page(&payload, self.opened_at).ok_or(ReadError::NotFound(Position(position)))
    }

    /// Reads the entries of a run, in the order of their sequences.
    pub(crate) fn read_run(&self, run: &StoredRun) -> Result<Page, ReadError> {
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
}

/// A missing record is normal: compaction has moved the message, or it has left its queue, and the queue knows that.
fn worth_logging(error: &ReadError) -> Option<&dyn Display> {
    if let ReadError::NotFound(_) = error { None } else { Some(error) }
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
        mut take: impl FnMut(&[(Sequence, MessageView<'_>)]),
        mut lose: impl FnMut(&Fetch, Option<&dyn Display>),
    ) {
        let (mut messages, mut others) = (Vec::with_capacity(self.records.len()), Vec::new());
        let (mut plain, mut body_bytes) = (PlainMessages::default(), 0);
        for (fetch, range) in self.records.drain(..) {
            // A small record may refer to a large body, so the group's size does not bound these.
            if body_bytes >= BODY_BYTES {
                pass_in_order(std::mem::take(&mut messages), &std::mem::take(&mut others), &mut take);
                body_bytes = 0;
            }
            let record = &self.bytes[range];
            if let Some(entry) = plain.decode(record) {
                messages.push((fetch.sequence, entry.message));
                continue;
            }
            let Some(message) = StoredMessage::decode(record) else {
                lose(&fetch, Some(&format_args!("expected a message at position {}", fetch.position)));
                continue;
            };
            match message.read_body(|position| store.journal.read_with_retries(position)) {
                Ok(_) if message.is_lost => lose(&fetch, Some(&"the message was lost earlier")),
                Ok(parts) => {
                    body_bytes += parts.iter().map(Bytes::len).sum::<usize>();
                    others.push((fetch.sequence, message, parts));
                }
                Err(error) => lose(&fetch, worth_logging(&error)),
            }
        }
        pass_in_order(messages, &others, &mut take);
        self.bytes.clear();
    }
}

fn pass_in_order<'a>(
    mut messages: Vec<(Sequence, MessageView<'a>)>,
    others: &'a [(Sequence, StoredMessage<'_>, Vec<Bytes>)],
    take: &mut impl FnMut(&[(Sequence, MessageView<'_>)]),
) {
    messages.extend(others.iter().map(|(sequence, it, parts)| (*sequence, it.entry(parts).message)));
    messages.sort_unstable_by_key(|(sequence, _)| *sequence);
    take(&messages);
}
