//! The layout of a small message as contiguous bytes, in a chunk and in a batch of deliveries.
//!
//! Little-endian: number of the label (4 bytes), length of the head (2), length of the body (2), head, body.
//! The rest of the message is in its label: see `labels`.

use super::labels::Labels;
use super::message_memory::to_u32;
use crate::message::{Body, MessageView};
use crate::output::SHARE_FROM;

/// Bytes before the head of a packed message.
pub(crate) const HEADER: usize = 8;
/// Larger bodies are shared instead of packed. Smaller ones would be copied into a socket's output in any case.
pub(crate) const LARGEST_BODY: usize = SHARE_FROM - 1;
/// The limit for a body that is shared already, so that several queues do not each keep a copy.
const LARGEST_SHARED_BODY: usize = 1024;
/// Larger heads are shared instead of packed.
const LARGEST_HEAD: usize = 1024;
/// Longer names are shared instead of packed.
const LONGEST_NAME: usize = 1024;

/// Lengths of a message that can be packed, as in its header: the body's in the upper 16 bits, the head's in
/// the lower 16.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lengths(u32);

impl Lengths {
    /// The length of the body.
    #[inline]
    pub(crate) fn body(self) -> u32 {
        self.0 >> 16
    }

    #[inline]
    fn head(self) -> usize {
        (self.0 & 0xffff) as usize
    }

    /// The length of the packed message, including its header.
    #[inline]
    pub(crate) fn packed(self) -> usize {
        HEADER + self.head() + self.body() as usize
    }
}

/// The lengths of a message to be packed. `None` if it must be shared, because it is too large or the broker
/// has changed it.
#[inline]
#[allow(clippy::cast_possible_truncation, reason = "the lengths are bounded before")]
pub(crate) fn lengths(message: &MessageView<'_>) -> Option<Lengths> {
    let body = message.body.len();
    let head = message.head.len();
    let names = message.exchange.len() + message.routing_key.len();
    let largest = if let Body::Slice(_) = message.body { LARGEST_BODY } else { LARGEST_SHARED_BODY };
    if body > largest || head > LARGEST_HEAD || names > LONGEST_NAME || message.overlay.is_some() {
        return None;
    }
    Some(Lengths((body as u32) << 16 | head as u32))
}

/// Whether queues that are given this message as a shared one keep it that way, instead of copying it.
#[must_use]
pub fn is_worth_sharing(message: &MessageView<'_>) -> bool {
    message.body.len() > LARGEST_SHARED_BODY || lengths(message).is_none()
}

/// Packed messages with their labels. A message is identified by its offset.
#[derive(Debug, Default)]
pub(crate) struct PackedMessages {
    pub(crate) bytes: Vec<u8>,
    pub(crate) labels: Labels,
}

impl PackedMessages {
    /// Appends a message, and returns its offset and the number of its label. `lengths` are those that [`lengths`] gave
    /// for it.
    #[inline(always)]
    pub(crate) fn push(&mut self, message: &MessageView<'_>, lengths: Lengths) -> (u32, u32) {
        let (offset, label) = (to_u32(self.bytes.len()), self.labels.note(message));
        self.bytes.extend_from_slice(&(u64::from(label) | u64::from(lengths.0) << 32).to_le_bytes());
        self.bytes.extend_from_slice(message.head);
        match message.body {
            Body::Slice(slice) => self.bytes.extend_from_slice(slice),
            Body::Segments(segments) => pack_segments(segments, &mut self.bytes),
        }
        (offset, label)
    }

    /// The number of the label and the lengths of the message at this offset.
    #[inline]
    #[allow(clippy::cast_possible_truncation, reason = "the fields are cut out of the header")]
    pub(crate) fn header(&self, offset: u32) -> (u32, Lengths) {
        let mut header = [0u8; HEADER];
        header.copy_from_slice(&self.bytes[offset as usize..][..HEADER]);
        let header = u64::from_le_bytes(header);
        (header as u32, Lengths((header >> 32) as u32))
    }

    /// The message at this offset. The caller gives its label, because joining two batches renumbers labels without
    /// rewriting the headers.
    #[inline(always)]
    pub(crate) fn view(&self, offset: u32, label: u32) -> MessageView<'_> {
        let (_, lengths) = self.header(offset);
        let (head, body) = self.bytes[offset as usize..][HEADER..lengths.packed()].split_at(lengths.head());
        self.labels.view(label, head, body)
    }

    /// Bytes allocated.
    #[inline]
    pub(crate) fn memory(&self) -> usize {
        self.bytes.capacity() + self.labels.memory()
    }
}

#[inline(never)]
fn pack_segments(segments: &[bytes::Bytes], into: &mut Vec<u8>) {
    segments.iter().for_each(|segment| into.extend_from_slice(segment));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ConnectionId, Origin};
    use crate::message::Overlay;
    use bytes::Bytes;

    fn message<'a>(head: &'a [u8], body: Body<'a>) -> MessageView<'a> {
        MessageView {
            origin: Origin::Amqp010,
            persistent: true,
            publisher: ConnectionId(u64::MAX - 3),
            exchange: "amq.topic",
            routing_key: "a.ключ",
            head,
            body,
            overlay: None,
            shared: None,
        }
    }

    #[test]
    fn a_packed_message_is_read_back() {
        let segments = [Bytes::from_static(b"one"), Bytes::new(), Bytes::from_static(b"two")];
        let large = [9u8; LARGEST_BODY];
        let mut packed = PackedMessages::default();
        for (body, whole) in [
            (Body::Slice(b"sixteen bytes ok"), &b"sixteen bytes ok"[..]),
            (Body::Slice(b""), b""),
            (Body::Segments(&segments), b"onetwo"),
            (Body::Slice(&large), &large),
        ] {
            let original = message(&[7; LARGEST_HEAD], body);
            let lengths = lengths(&original).expect("it is small");
            let (offset, label) = packed.push(&original, lengths);
            assert_eq!(label, 0, "one label serves all");
            assert_eq!(packed.bytes.len(), offset as usize + lengths.packed());
            assert_eq!(lengths.body() as usize, whole.len());
            packed.bytes.extend_from_slice(b"what follows");
            assert_eq!(packed.header(offset), (label, lengths));
            let read = packed.view(offset, label);
            assert_eq!((read.origin, read.persistent), (Origin::Amqp010, true));
            assert_eq!(read.publisher, original.publisher);
            assert_eq!((read.exchange, read.routing_key), ("amq.topic", "a.ключ"));
            assert_eq!(read.head, original.head);
            assert!(matches!(read.body, Body::Slice(slice) if slice == whole));
        }
    }

    #[test]
    fn every_difference_makes_another_label() {
        let mut labels = Labels::default();
        let first = message(&[], Body::Slice(&[]));
        let others = [
            MessageView { persistent: false, ..first },
            MessageView { origin: Origin::Amqp100, ..first },
            MessageView { publisher: ConnectionId(1), ..first },
            MessageView { exchange: "amq.topi", routing_key: "ca.ключ", ..first },
            MessageView { routing_key: "", ..first },
            first,
        ];
        assert_eq!(labels.note(&first), 0);
        for (number, other) in (1..).zip(&others) {
            assert_eq!((labels.note(other), labels.note(other)), (number, number));
            let read = labels.view(number, &[], &[]);
            assert_eq!((read.exchange, read.routing_key), (other.exchange, other.routing_key));
            assert_eq!((read.publisher, read.origin, read.persistent), {
                (other.publisher, other.origin, other.persistent)
            });
        }
    }

    #[test]
    fn large_and_changed_messages_are_not_packed() {
        assert!(lengths(&message(&[0; 1024], Body::Slice(&[0; 1024]))).is_some());
        assert_eq!(lengths(&message(&[0; 1025], Body::Slice(&[]))), None);
        assert_eq!(lengths(&message(&[], Body::Slice(&[0; LARGEST_BODY + 1]))), None);
        assert_eq!(lengths(&message(&[], Body::Segments(&[Bytes::from_static(&[0; 1025])]))), None);
        let overlay = Overlay::default();
        let changed = MessageView { overlay: Some(&overlay), ..message(&[], Body::Slice(&[])) };
        assert_eq!(lengths(&changed), None);
        let long = "k".repeat(1020);
        let long = MessageView { routing_key: &long, ..message(&[], Body::Slice(&[])) };
        assert_eq!(lengths(&long), None);
    }
}
