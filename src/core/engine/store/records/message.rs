//! Messages in the journal. Each has a record of its own, so that it can be read alone and its checksum
//! covers it alone.
//!
//! ```text
//! sequence 8 | transaction 8 | expires 8 | publisher 8 | priority 1 | flags 1
//! lengths: exchange 2, routing key 2, head 4, overlay 4, parts 4
//! exchange | routing key | head | overlay (MessagePack) | positions of parts, 8 each | body, if it is not in parts
//! ```
//!
//! Flags: bits 0 and 1 are the origin. A body above [`WHOLE_BODY`] bytes is in records of its own, its parts, which
//! come before it. The transaction is 0 for a message that belongs to none; for a copy it is the position copied from.
//!
//! Bit 2: the body was recorded with another queue's copy of the message. The parts say where: that message's
//! record, or the parts of its body if that is above [`WHOLE_BODY`]. The body's length follows them, in 8
//! bytes. Bit 3: the message is not persistent. Bit 4: the message was published with a due time, which
//! precedes the exchange in 8 bytes. Bit 5: the message is lost, and this empty one only keeps its entry's place.

use super::fields::{Fields, word};
use crate::model::{decode, encode_named};
use bytes::Bytes;
use fairlead_journal::{Position, ReadError};
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::{Body, MessageView, Overlay};
use fairlead_kernel::{ConnectionId, Origin, Sequence, Time};

/// The longest body that is in its message's record, in bytes; longer ones are cut into records of this length.
pub(crate) const WHOLE_BODY: usize = 1 << 20;

/// The flag of a body that was recorded with another queue's copy of the message.
const SHARED: u8 = 4;

/// The flag of a message that is not persistent, and was recorded by a quorum queue.
const TRANSIENT: u8 = 8;

/// The flag of a message that has a due time.
const DELAYED: u8 = 16;

/// The flag of a record that stands for a message of which no copy could be read.
const LOST: u8 = 32;
/// The offset of the flags in a record.
const FLAGS_AT: usize = 33;

/// The place of a message's body.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BodyAt<'p> {
    /// In the message's record, after everything else.
    Here,
    /// In records of its own, at these positions.
    Parts(&'p [u64]),
    /// With another queue's copy of the message.
    Shared {
        /// The position of that message's record, or of its body's parts.
        at: &'p [u64],
        /// Bytes of the body.
        length: u64,
    },
}

/// Encode a message's record, except a body that is in it.
pub(crate) fn encode(
    out: &mut Vec<u8>,
    sequence: Sequence,
    transaction: u64,
    entry: &NewEntry<'_>,
    body: BodyAt<'_>,
) {
    let (parts, shared) = match body {
        BodyAt::Here => (&[][..], None),
        BodyAt::Parts(parts) => (parts, None),
        BodyAt::Shared { at, length } => (at, Some(length)),
    };
    let message = &entry.message;
    let overlay = message.overlay.map(encode_overlay).unwrap_or_default();
    for number in [sequence.0, transaction, entry.expires.0, message.publisher.0] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    let flags = message.origin as u8
        | if shared.is_some() { SHARED } else { 0 }
        | if message.persistent { 0 } else { TRANSIENT }
        | if entry.due.0 == 0 { 0 } else { DELAYED };
    out.extend_from_slice(&[entry.priority, flags]);
    // These lengths fit: names and keys came as short strings, or their adapter has bounded them.
    out.extend_from_slice(&(message.exchange.len() as u16).to_le_bytes());
    out.extend_from_slice(&(message.routing_key.len() as u16).to_le_bytes());
    for length in [message.head.len(), overlay.len(), parts.len()] {
        out.extend_from_slice(&word(length).to_le_bytes());
    }
    if entry.due.0 != 0 {
        out.extend_from_slice(&entry.due.0.to_le_bytes());
    }
    out.extend_from_slice(message.exchange.as_bytes());
    out.extend_from_slice(message.routing_key.as_bytes());
    out.extend_from_slice(message.head);
    out.extend_from_slice(&overlay);
    parts.iter().copied().chain(shared).for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
}

/// Encodes a message with its body.
pub(crate) fn encode_whole(out: &mut Vec<u8>, entry: &NewEntry<'_>) {
    encode(out, Sequence(0), 0, entry, BodyAt::Here);
    match entry.message.body {
        Body::Slice(slice) => out.extend_from_slice(slice),
        Body::Segments(segments) => segments.iter().for_each(|segment| out.extend_from_slice(segment)),
    }
}

/// The record that stands for a lost message.
pub(crate) fn lost_message() -> Vec<u8> {
    let message = MessageView { persistent: true, ..MessageView::EMPTY };
    let mut out = Vec::new();
    encode_whole(&mut out, &NewEntry { message, expires: Time(0), due: Time(0), priority: 0 });
    out[FLAGS_AT] |= LOST;
    out
}

/// This cannot fail: it is plain data of known types.
fn encode_overlay(overlay: &Overlay) -> Vec<u8> {
    encode_named(overlay)
}

/// The fields at fixed offsets. Those from `exchange` on are lengths.
struct Front {
    sequence: Sequence,
    transaction: u64,
    expires: Time,
    publisher: ConnectionId,
    priority: u8,
    flags: u8,
    exchange: u16,
    routing_key: u16,
    head: u32,
    overlay: u32,
    parts: u32,
}

impl Front {
    const BYTES: usize = 50;

    #[inline]
    fn decode(record: &mut Fields<'_>) -> Option<Front> {
        let mut fields = Fields(record.take(Front::BYTES)?);
        Some(Front {
            sequence: Sequence(fields.long()?),
            transaction: fields.long()?,
            expires: Time(fields.long()?),
            publisher: ConnectionId(fields.long()?),
            priority: fields.byte()?,
            flags: fields.byte()?,
            exchange: fields.short()?,
            routing_key: fields.short()?,
            head: fields.word()?,
            overlay: fields.word()?,
            parts: fields.word()?,
        })
    }
}

/// Decodes a sequence of plain messages, which contain their body and have no overlay or due time. Repeated names are
/// validated once and returned as the same slices, which saves a queue from comparing them.
#[derive(Default)]
pub(crate) struct PlainMessages<'a> {
    exchange: &'a str,
    routing_key: &'a str,
}

impl<'a> PlainMessages<'a> {
    /// Returns `None` for any other record, which [`StoredMessage::decode`] has to decode.
    #[inline]
    pub(crate) fn decode(&mut self, payload: &'a [u8]) -> Option<NewEntry<'a>> {
        let mut fields = Fields(payload);
        let front = Front::decode(&mut fields).filter(|front| front.overlay == 0 && front.parts == 0)?;
        let message = MessageView {
            origin: Origin::from_byte(front.flags & !TRANSIENT)?,
            persistent: front.flags & TRANSIENT == 0,
            publisher: front.publisher,
            exchange: fields.repeated_text(front.exchange.into(), &mut self.exchange)?,
            routing_key: fields.repeated_text(front.routing_key.into(), &mut self.routing_key)?,
            head: fields.take(front.head as usize)?,
            body: Body::Slice(fields.0),
            overlay: None,
            shared: None,
        };
        Some(NewEntry { message, expires: front.expires, due: Time(0), priority: front.priority })
    }
}

/// A decoded record of a message.
#[derive(Debug)]
pub(crate) struct StoredMessage<'a> {
    pub(crate) sequence: Sequence,
    pub(crate) transaction: u64,
    pub(crate) expires: Time,
    pub(crate) due: Time,
    pub(crate) priority: u8,
    pub(crate) overlay: Option<Box<Overlay>>,
    /// Positions of the body's parts, if it has some.
    pub(crate) parts: Vec<u64>,
    /// The length of a body that was recorded with another queue's copy. `parts` says where it is.
    pub(crate) shared: Option<u64>,
    /// Whether the record only stands for a message that is lost.
    pub(crate) is_lost: bool,
    origin: Origin,
    persistent: bool,
    publisher: ConnectionId,
    exchange: &'a str,
    routing_key: &'a str,
    head: &'a [u8],
    body: &'a [u8],
}

impl<'a> StoredMessage<'a> {
    /// Decode a record with its body. Returns `None` if it is not a message.
    pub(crate) fn decode(payload: &'a [u8]) -> Option<StoredMessage<'a>> {
        let mut fields = Fields(payload);
        let front = Front::decode(&mut fields)?;
        let flags = front.flags;
        let origin = Origin::from_byte(flags & !(SHARED | TRANSIENT | DELAYED | LOST))?;
        let due = Time(if flags & DELAYED == 0 { 0 } else { fields.long()? });
        let exchange = fields.text(front.exchange.into())?;
        let routing_key = fields.text(front.routing_key.into())?;
        let head = fields.take(front.head as usize)?;
        let overlay = match front.overlay as usize {
            0 => None,
            length => Some(decode(fields.take(length)?).ok()?),
        };
        let parts = fields.take((front.parts as usize).checked_mul(8)?)?;
        let parts = parts.as_chunks::<8>().0.iter().filter_map(|part| Fields(part).long()).collect();
        let shared = if flags & SHARED == 0 { None } else { Some(fields.long()?) };
        Some(StoredMessage {
            sequence: front.sequence,
            transaction: front.transaction,
            expires: front.expires,
            due,
            priority: front.priority,
            overlay,
            parts,
            shared,
            is_lost: flags & LOST != 0,
            origin,
            persistent: flags & TRANSIENT == 0,
            publisher: front.publisher,
            exchange,
            routing_key,
            head,
            body: fields.0,
        })
    }

    /// Encode the record of a copy, except a body that is in it.
    pub(crate) fn moved(&self, sequence: Sequence, from: u64, body: BodyAt<'_>) -> Vec<u8> {
        let mut out = Vec::new();
        encode(&mut out, sequence, from, &self.entry(&[]), body);
        out[FLAGS_AT] |= u8::from(self.is_lost) * LOST;
        out
    }

    /// Encodes the message with its body. `segments` has the body if that is in parts.
    pub(crate) fn encode_whole(&self, out: &mut Vec<u8>, sequence: Sequence, segments: &[Bytes]) {
        let start = out.len();
        encode_whole(out, &self.entry(segments));
        out[start..start + 8].copy_from_slice(&sequence.0.to_le_bytes());
        out[start + FLAGS_AT] |= u8::from(self.is_lost) * LOST;
    }

    /// Read a body that is not in this record. `read` returns the payload of the record at a position.
    ///
    /// # Errors
    /// `read` fails, or there is no such body.
    pub(crate) fn read_body(
        &self,
        read: impl Fn(Position) -> Result<Bytes, ReadError>,
    ) -> Result<Vec<Bytes>, ReadError> {
        if self.parts.is_empty() {
            return Ok(Vec::new());
        }
        let mut records =
            self.parts.iter().map(|part| read(Position(*part))).collect::<Result<Vec<_>, _>>()?;
        if let (Some(length), [record]) = (self.shared, &mut records[..])
            && length <= WHOLE_BODY as u64
        {
            let other = StoredMessage::decode(record).filter(|other| other.body.len() as u64 == length);
            let other = other.ok_or(ReadError::NotFound(Position(self.parts[0])))?;
            *record = record.slice_ref(other.body);
        }
        Ok(records)
    }

    /// The exchange that the message was published to.
    pub(crate) fn exchange(&self) -> &str {
        self.exchange
    }

    /// The routing key.
    pub(crate) fn routing_key(&self) -> &str {
        self.routing_key
    }

    /// The size of the head, in bytes.
    pub(crate) fn head_bytes(&self) -> usize {
        self.head.len()
    }

    /// The size of the body in bytes, unless it is in parts.
    pub(crate) fn body_bytes(&self) -> u64 {
        self.shared.unwrap_or(self.body.len() as u64)
    }

    /// The body, if it is in the record.
    pub(crate) fn body(&self) -> &'a [u8] {
        self.body
    }

    /// The message in the form in which a queue takes it. `segments` has the body if that is in parts.
    pub(crate) fn entry<'m>(&'m self, segments: &'m [bytes::Bytes]) -> NewEntry<'m> {
        let body = if self.parts.is_empty() { Body::Slice(self.body) } else { Body::Segments(segments) };
        let message = MessageView {
            origin: self.origin,
            persistent: self.persistent,
            publisher: self.publisher,
            exchange: self.exchange,
            routing_key: self.routing_key,
            head: self.head,
            body,
            overlay: self.overlay.as_deref(),
            shared: None,
        };
        NewEntry { message, expires: self.expires, due: self.due, priority: self.priority }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::message::{Death, DeathReason};

    fn death() -> Death {
        Death {
            count: 3,
            reason: DeathReason::Rejected,
            queue: "source".into(),
            time: Time(17),
            exchange: "from".into(),
            routing_keys: vec!["a".into(), "b".into()],
            original_expiry: Some(60_000),
        }
    }

    #[test]
    fn what_is_encoded_is_read_back_and_nothing_shorter_is() {
        let overlay = Overlay { deaths: vec![death()], expiry_removed: true, ..Overlay::default() };
        let message = MessageView {
            origin: Origin::Amqp100,
            persistent: true,
            publisher: ConnectionId(9),
            exchange: "exchange",
            routing_key: "key.ключ",
            head: b"head",
            body: Body::Slice(b"body"),
            overlay: Some(&overlay),
            shared: None,
        };
        let entry = NewEntry { message, expires: Time(99), due: Time(98), priority: 7 };
        let mut bytes = Vec::new();
        encode(&mut bytes, Sequence(5), 6, &entry, BodyAt::Here);
        for length in 0..bytes.len() {
            assert!(StoredMessage::decode(&bytes[..length]).is_none(), "{length} bytes");
        }
        bytes.extend_from_slice(b"body");
        let read = StoredMessage::decode(&bytes).unwrap();
        assert_eq!((read.sequence, read.transaction), (Sequence(5), 6));
        let again = read.entry(&[]);
        assert_eq!((again.expires, again.due, again.priority), (Time(99), Time(98), 7));
        assert_eq!(again.message.to_shared(), message.to_shared());
        let mut bytes = Vec::new();
        encode(&mut bytes, Sequence(5), 0, &entry, BodyAt::Parts(&[10, 20]));
        let read = StoredMessage::decode(&bytes).unwrap();
        assert_eq!(read.parts, [10, 20]);
        let segments = [bytes::Bytes::from_static(b"bo"), bytes::Bytes::from_static(b"dy")];
        assert_eq!(read.entry(&segments).message.body.len(), 4);
    }

    #[test]
    fn plain_messages_decode_like_others_whatever_precedes_them() {
        let message =
            MessageView { exchange: "x", routing_key: "ключ", head: b"head", ..MessageView::EMPTY };
        let mut first = Vec::new();
        let entry = NewEntry { message, expires: Time(5), due: Time(0), priority: 3 };
        encode(&mut first, Sequence(1), 0, &entry, BodyAt::Here);
        first.extend_from_slice(b"a body that is long enough to be taken for other fields");
        let owned = |it: NewEntry<'_>| (it.message.to_shared(), it.expires, it.due, it.priority);
        for bit in 0..first.len() * 8 {
            let mut second = first.clone();
            second[bit / 8] ^= 1 << (bit % 8);
            let mut plain = PlainMessages::default();
            assert!(plain.decode(&first).is_some());
            let expected = StoredMessage::decode(&second).filter(|it| {
                it.overlay.is_none()
                    && it.parts.is_empty()
                    && it.shared.is_none()
                    && it.due.0 == 0
                    && !it.is_lost
            });
            assert_eq!(
                plain.decode(&second).map(owned),
                expected.map(|it| owned(it.entry(&[]))),
                "bit {bit}"
            );
        }
    }

    #[test]
    fn a_body_that_another_message_has_is_read_there() {
        let message = MessageView { body: Body::Slice(b"the body"), ..MessageView::EMPTY };
        let entry = NewEntry { message, expires: Time(0), due: Time(0), priority: 0 };
        let mut first = Vec::new();
        encode(&mut first, Sequence(1), 0, &entry, BodyAt::Here);
        first.extend_from_slice(b"the body");
        let first = Bytes::from(first);
        let read = |length| {
            let mut second = Vec::new();
            encode(&mut second, Sequence(7), 0, &entry, BodyAt::Shared { at: &[64], length });
            let second = StoredMessage::decode(&second).unwrap();
            assert_eq!((second.parts.as_slice(), second.body_bytes()), (&[64][..], length));
            second.read_body(|position| {
                assert_eq!(position, Position(64));
                Ok(first.clone())
            })
        };
        assert_eq!(read(8).unwrap(), [Bytes::from_static(b"the body")]);
        assert!(matches!(read(9), Err(ReadError::NotFound(Position(64)))), "it is another body");
        assert_eq!(read(2 << 20).unwrap(), std::slice::from_ref(&first), "a long one has records of its own");
    }
}
