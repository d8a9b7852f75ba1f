//! Copies messages with their bodies. A long body is copied part by part, because the process may not have room for all of it.

use crate::store::live_state::LiveState;
use crate::store::records::message::{BodyAt, StoredMessage, WHOLE_BODY};
use crate::store::shared_bodies::SHARE_FROM;
use crate::store::{Store, kind};
use bytes::Bytes;
use fairlead_journal::{Claim, Kind, Part, Position, Purpose, ReadError, StreamId, with_padding};
use fairlead_kernel::Sequence;
use std::collections::HashMap;
use std::ops::Range;

/// The positions of a body's records, and its length.
type StoredBody = (Box<[u64]>, u64);

/// The bodies that are copied out of a segment. One that several messages share is copied once.
pub(super) struct Bodies<'s> {
    store: &'s Store,
    /// The positions of the segment.
    pub(super) from: Range<u64>,
    /// The copies, by their old positions.
    copied: HashMap<Box<[u64]>, StoredBody>,
    /// The room for the others. A compaction that dead letters have left no room to finish would free nothing.
    claim: Claim,
}

/// A message whose body is ready for the record of its copy.
pub(super) struct MessageToCopy<'m> {
    /// The message's present position.
    pub(super) from: u64,
    message: &'m StoredMessage<'m>,
    length: u64,
    /// The body, if it goes into the new record and is not in the old one.
    segments: Vec<Bytes>,
    /// Otherwise the records of the body, which stay live until the copy takes them over.
    apart: Vec<u64>,
    /// Whether those were written for another message.
    is_shared: bool,
    store: &'m Store,
}

impl Drop for MessageToCopy<'_> {
    fn drop(&mut self) {
        self.apart.iter().for_each(|position| self.store.release(*position));
    }
}

impl MessageToCopy<'_> {
    /// The present records of the body.
    fn records(&self) -> &[u64] {
        if self.message.parts.is_empty() { std::slice::from_ref(&self.from) } else { &self.message.parts }
    }
}

impl<'s> Bodies<'s> {
    pub(super) fn new(store: &'s Store, from: Range<u64>, claim: Claim) -> Self {
        Bodies { store, from, copied: HashMap::new(), claim }
    }

    /// Finds, reads or copies the body of a message. `None` if the journal has no room, or takes no more records. No queue may
    /// be locked, and no checkpoint may separate the new parts from their message.
    pub(super) fn prepare<'m>(
        &mut self,
        (from, message): (u64, &'m StoredMessage<'m>),
        stream: impl FnOnce() -> Option<StreamId>,
        state: &impl LiveState,
    ) -> Result<Option<MessageToCopy<'m>>, ReadError>
    where
        's: 'm,
    {
        let (store, length) = (self.store, message.shared.unwrap_or(message.body().len() as u64));
        let (segments, apart) = (Vec::new(), Vec::new());
        let mut copy = MessageToCopy { from, message, length, segments, apart, is_shared: false, store };
        if let Some((at, length)) = self.reusable(&copy)?.filter(|(at, _)| store.refer_to(at)) {
            (copy.apart, copy.length, copy.is_shared) = (at.into(), length, true);
        } else if message.parts.len() > 1 {
            // A body in parts is copied as a whole, so it can be much larger than the segment.
            let most = message.shared.unwrap_or((message.parts.len() * WHOLE_BODY) as u64);
            let Some(stream) = stream().filter(|_| self.claim.cover(with_padding(most), Purpose::Compaction))
            else {
                return Ok(None);
            };
            copy.length = 0;
            for part in &message.parts {
                let bytes = store.journal.read_with_retries(Position(*part))?;
                match store.append_live(stream, kind::BODY, &[Part::Shared(&bytes)]) {
                    0 => return Ok(None),
                    position => copy.apart.push(position),
                }
                copy.length += bytes.len() as u64;
                self.claim.spend(with_padding(bytes.len() as u64));
                state.keep_pace_with_disk();
            }
        } else if self.claim.cover(with_padding(length), Purpose::Compaction) {
            copy.segments = message.read_body(|part| store.journal.read_with_retries(part))?;
        } else {
            return Ok(None);
        }
        Ok(Some(copy))
    }

    /// A body that needs no new copy, because it has one or is in another segment.
    fn reusable(&self, copy: &MessageToCopy<'_>) -> Result<Option<StoredBody>, ReadError> {
        let (known, parts) = (self.copied.get(copy.records()), &copy.message.parts);
        // The record at `from` may be the damaged one that this message has replaced.
        if known.is_some() || parts.is_empty() || parts.iter().any(|part| self.from.contains(part)) {
            return Ok(known.cloned());
        }
        let length_of = |part: &u64| Ok(self.store.journal.read_with_retries(Position(*part))?.len() as u64);
        let length = copy
            .message
            .shared
            .map_or_else(|| parts.iter().map(length_of).sum::<Result<_, ReadError>>(), Ok)?;
        Ok(Some((parts[..].into(), length)))
    }

    /// Appends the copy of a message. Returns its position, or 0 if the journal takes no more records, and the positions of
    /// its body if that is not in the same record.
    pub(super) fn append(
        &mut self,
        (stream, kind): (StreamId, Kind),
        (sequence, transaction): (Sequence, u64),
        mut copy: MessageToCopy<'_>,
    ) -> (u64, Box<[u64]>) {
        let (message, length, at) =
            (copy.message, copy.length, Box::<[u64]>::from(std::mem::take(&mut copy.apart)));
        let place = match &*at {
            [] => BodyAt::Here,
            at if copy.is_shared => BodyAt::Shared { at, length },
            at => BodyAt::Parts(at),
        };
        let payload = message.moved(sequence, transaction, place);
        let mut pieces = vec![Part::Slice(&payload)];
        if at.is_empty() {
            pieces.push(Part::Slice(message.body()));
            pieces.extend(copy.segments.iter().map(Part::Shared));
        }
        let to = self.store.append_live(stream, kind, &pieces);
        self.claim.spend(with_padding(payload.len() as u64 + if at.is_empty() { length } else { 0 }));
        if !copy.is_shared && length >= SHARE_FROM as u64 && to != 0 {
            let records = if at.is_empty() { [to].into() } else { at.clone() };
            self.copied.insert(copy.records().into(), (records, length));
        }
        (to, at)
    }
}
