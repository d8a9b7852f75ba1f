//! Writes a message as records of one stream. A long body is split into parts, and a body that another queue has
//! already written is referred to.

use super::records::message::{self, BodyAt, WHOLE_BODY};
use super::shared_bodies::{self, KeptBody, SHARE_FROM};
use super::{SPILLED, Store, kind};
use bytes::Bytes;
use fairlead_journal::{Kind, Part, StreamId};
use fairlead_kernel::Sequence;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Body;
use std::collections::HashMap;
use std::sync::Arc;

/// Its methods return the position of the message, or 0 if the journal takes no more records.
pub(super) struct MessageWriter<'a> {
    pub(super) store: &'a Arc<Store>,
    pub(super) stream: StreamId,
    pub(super) buffer: &'a mut Vec<u8>,
    /// Gets the positions of bodies that are stored apart, by the position of their message.
    pub(super) parts: &'a mut HashMap<u64, Box<[u64]>>,
}

impl MessageWriter<'_> {
    /// Writes a new message, without its body if the journal has that.
    #[inline]
    pub(super) fn entry(&mut self, sequence: Sequence, transaction: u64, entry: &NewEntry<'_>) -> u64 {
        let Some(message) = entry.message.shared.filter(|_| entry.message.body.len() >= SHARE_FROM) else {
            return self.whole_entry(kind::ENTRY, sequence, transaction, entry);
        };
        // A durable record must not refer to a spilled one, because a start releases that. The queues of a spilled
        // message write it at different times, so its position is kept for as long as the message is in memory.
        let spilled = (self.stream == SPILLED).then_some(&self.store.spilled_bodies);
        let known = spilled.map_or_else(|| shared_bodies::find(message), |bodies| bodies.lock().get(message));
        if let Some(at) = known.filter(|at| self.store.refer_to(at)) {
            self.buffer.clear();
            let body = BodyAt::Shared { at: &at, length: entry.message.body.len() as u64 };
            message::encode(self.buffer, sequence, transaction, entry, body);
            let position = self.store.append_live(self.stream, kind::ENTRY, &[Part::Slice(self.buffer)]);
            self.parts.insert(position, at);
            return position;
        }
        let position = self.whole_entry(kind::ENTRY, sequence, transaction, entry);
        let whole = [position];
        let at = self.parts.get(&position).map_or(&whole[..], |parts| parts);
        match spilled {
            _ if position == 0 => {}
            Some(bodies) => bodies.lock().insert(message, at),
            None => shared_bodies::remember(message, at, || Some(KeptBody::new(self.store, at))),
        }
        position
    }

    /// Writes a message with its body.
    pub(super) fn whole_entry(
        &mut self,
        kind: Kind,
        sequence: Sequence,
        transaction: u64,
        entry: &NewEntry<'_>,
    ) -> u64 {
        let body = entry.message.body;
        let parts = match body {
            Body::Segments(segments) if body.len() > WHOLE_BODY => self.parts(segments),
            Body::Slice(slice) if slice.len() > WHOLE_BODY => {
                let parts = slice.chunks(WHOLE_BODY);
                parts
                    .map(|part| self.store.append_live(self.stream, kind::BODY, &[Part::Slice(part)]))
                    .collect()
            }
            Body::Segments(_) | Body::Slice(_) => Vec::new(),
        };
        self.buffer.clear();
        let at = if parts.is_empty() { BodyAt::Here } else { BodyAt::Parts(&parts) };
        message::encode(self.buffer, sequence, transaction, entry, at);
        let front = Part::Slice(self.buffer);
        let append = |pieces: &[Part<'_>]| self.store.append_live(self.stream, kind, pieces);
        let position = match body {
            _ if !parts.is_empty() => append(&[front]),
            Body::Slice(slice) => append(&[front, Part::Slice(slice)]),
            Body::Segments([segment]) => append(&[front, Part::Shared(segment)]),
            Body::Segments(segments) => {
                let pieces: Vec<_> = [front].into_iter().chain(segments.iter().map(Part::Shared)).collect();
                append(&pieces)
            }
        };
        if !parts.is_empty() {
            self.parts.insert(position, parts.into());
        }
        position
    }

    /// Writes a long body in parts. Returns their positions.
    fn parts(&self, segments: &[Bytes]) -> Vec<u64> {
        let mut positions = Vec::new();
        let mut part: Vec<Bytes> = Vec::new();
        let mut room = WHOLE_BODY;
        for segment in segments {
            let mut rest = segment.clone();
            while !rest.is_empty() {
                let piece = rest.split_to(room.min(rest.len()));
                room -= piece.len();
                part.push(piece);
                if room == 0 {
                    positions.push(self.part(&part));
                    part.clear();
                    room = WHOLE_BODY;
                }
            }
        }
        if !part.is_empty() {
            positions.push(self.part(&part));
        }
        positions
    }

    fn part(&self, pieces: &[Bytes]) -> u64 {
        let pieces: Vec<Part<'_>> = pieces.iter().map(Part::Shared).collect();
        self.store.append_live(self.stream, kind::BODY, &pieces)
    }
}
