//! Encodes many transfers into one buffer.

use super::CHANNEL;
use fairlead_amqp_0_10::codec::frame::{
    FIRST_SEGMENT, HEADER_SIZE, LAST_SEGMENT, Segment, put_command_payload, put_segment,
};
use fairlead_amqp_0_10::codec::{Map, SegmentKind, map_of, put_text_entry};
use fairlead_amqp_0_10::spec::message::{
    AcceptMode, AcquireMode, DeliveryMode, DeliveryProperties, MessageProperties, Transfer,
};
use fairlead_bench::typical::{CONTENT_TYPE, Message};

/// A transfer with all but its body encoded once: what repeats costs one copy. It is as qpid's clients send it: not to be
/// accepted, with the length of its body.
#[derive(Clone, Debug)]
pub struct TransferTemplate {
    /// The frames of command and header.
    head: Vec<u8>,
    body_size: usize,
    frame_max: u16,
}

impl TransferTemplate {
    /// For messages to an exchange by a key, with bodies of `body_size` bytes in frames of at most `frame_max` bytes.
    pub fn new((exchange, key): (&str, &str), persistent: bool, body_size: usize, frame_max: u16) -> Self {
        let delivery = DeliveryProperties { routing_key: Some(key), ..DeliveryProperties::default() };
        Self::with_properties(
            exchange,
            (delivery, MessageProperties::default()),
            persistent,
            body_size,
            frame_max,
        )
    }

    /// A typical message.
    pub fn typical(exchange: &str, message: &Message, persistent: bool, frame_max: u16) -> Self {
        let headers = map_of(message.headers.len(), |out| {
            message.headers.iter().for_each(|(name, value)| put_text_entry(out, name, value));
        });
        let delivery = DeliveryProperties {
            routing_key: Some(&message.key),
            timestamp: Some(message.timestamp),
            ..DeliveryProperties::default()
        };
        let properties = MessageProperties {
            message_id: Some(message.id),
            content_type: Some(CONTENT_TYPE),
            application_headers: Some(Map::from_content(&headers)),
            ..MessageProperties::default()
        };
        Self::with_properties(exchange, (delivery, properties), persistent, message.body_size, frame_max)
    }

    fn with_properties(
        exchange: &str,
        (delivery, properties): (DeliveryProperties<'_>, MessageProperties<'_>),
        persistent: bool,
        body_size: usize,
        frame_max: u16,
    ) -> Self {
        let transfer = Transfer {
            destination: Some(exchange),
            accept_mode: Some(AcceptMode::NONE),
            acquire_mode: Some(AcquireMode::PRE_ACQUIRED),
        };
        let mut command = Vec::new();
        put_command_payload(&mut command, false, &transfer);
        let delivery_mode = persistent.then_some(DeliveryMode::PERSISTENT);
        let mut header = Vec::new();
        DeliveryProperties { delivery_mode, ..delivery }.put(&mut header);
        let content_length = Some(body_size as u64);
        MessageProperties { content_length, ..properties }.put(&mut header);
        let mut head = Vec::new();
        put_segment(&mut head, segment(SegmentKind::Command, FIRST_SEGMENT), frame_max, &command);
        put_segment(&mut head, segment(SegmentKind::Header, 0), frame_max, &header);
        Self { head, body_size, frame_max }
    }

    /// The size of one encoded transfer, in bytes.
    pub fn encoded_size(&self) -> usize {
        let frames = self.body_size.div_ceil(usize::from(self.frame_max) - HEADER_SIZE).max(1);
        self.body_at() + self.body_size + (frames - 1) * HEADER_SIZE
    }

    /// Where the body begins in an encoded transfer.
    pub fn body_at(&self) -> usize {
        self.head.len() + HEADER_SIZE
    }

    /// Appends one transfer. `body` has the size that the template was made for.
    #[inline]
    pub fn encode(&self, body: &[u8], out: &mut Vec<u8>) {
        debug_assert_eq!(body.len(), self.body_size);
        out.extend_from_slice(&self.head);
        put_segment(out, segment(SegmentKind::Body, LAST_SEGMENT), self.frame_max, body);
    }
}

fn segment(kind: SegmentKind, flags: u8) -> Segment {
    Segment { kind, channel: CHANNEL, flags }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_is_that_of_the_frames() {
        for (body_size, frame_max) in [(0, 4096), (16, 4096), (4084, 4096), (4085, 4096), (65_536, u16::MAX)]
        {
            let template = TransferTemplate::new(("e", "k"), true, body_size, frame_max);
            let mut bytes = Vec::new();
            template.encode(&vec![b'.'; body_size], &mut bytes);
            assert_eq!(template.encoded_size(), bytes.len(), "{body_size} in frames of {frame_max}");
            assert!(bytes[template.body_at()..].iter().take(4000).all(|byte| *byte == b'.'));
        }
    }
}
