//! A message that a search has found, and its encoding between nodes.

use bytes::Bytes;
use fairlead_kernel::message::{Message, Overlay};
use fairlead_kernel::queue::{Cursor, Seen};
use fairlead_kernel::settings::QueueKind;
use fairlead_kernel::{ConnectionId, Origin, Time};
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

/// A message with the state of its entry.
#[derive(Debug, Serialize, Deserialize)]
pub struct FoundMessage {
    /// Its position in the queue.
    pub position: Cursor,
    /// The message, with the requested part of its body.
    #[serde(serialize_with = "write_message", deserialize_with = "read_message")]
    pub message: Arc<Message>,
    /// The length of the whole body.
    pub body_bytes: usize,
    /// Whether the message may have been delivered before.
    pub redelivered: bool,
    /// The number of failed deliveries, if the queue reports it to consumers.
    pub delivery_count: Option<u16>,
    /// The due time and the failed deliveries of a delayed message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<(Time, u16)>,
    /// When a stream has received the message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived: Option<Time>,
}

impl FoundMessage {
    pub(super) fn new(seen: &Seen, message: Arc<Message>, kind: QueueKind) -> FoundMessage {
        FoundMessage {
            position: seen.cursor,
            body_bytes: Message::view(&message).body.len(),
            message,
            redelivered: seen.redelivered,
            delivery_count: (kind == QueueKind::Quorum).then_some(seen.delivery_count),
            delay: seen.due.map(|due| (due, seen.delivery_count)),
            arrived: (kind == QueueKind::Stream).then_some(seen.expires),
        }
    }

    /// The part is copied, because a slice would keep the whole body in memory.
    pub(super) fn with_body_part(mut self, mut offset: usize, length: usize) -> FoundMessage {
        if offset > 0 || length < self.body_bytes {
            let mut part = Vec::with_capacity(length.min(self.body_bytes.saturating_sub(offset)));
            for segment in &self.message.body {
                let rest = segment.get(offset..).unwrap_or_default();
                part.extend_from_slice(&rest[..rest.len().min(length - part.len())]);
                offset = offset.saturating_sub(segment.len());
            }
            Arc::make_mut(&mut self.message).body = vec![part.into()];
        }
        self
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Origin")]
enum OriginForm {
    Amqp091,
    Amqp010,
    Amqp100,
}

#[derive(Serialize, Deserialize)]
struct MessageForm {
    #[serde(with = "OriginForm")]
    origin: Origin,
    persistent: bool,
    publisher: ConnectionId,
    exchange: Box<str>,
    routing_key: Box<str>,
    head: Binary,
    body: Vec<Binary>,
    overlay: Option<Box<Overlay>>,
}

fn write_message<S: Serializer>(message: &Arc<Message>, to: S) -> Result<S::Ok, S::Error> {
    let Message { origin, persistent, publisher, exchange, routing_key, head, body, overlay } =
        Message::clone(message);
    let (head, body) = (Binary(head), body.into_iter().map(Binary).collect());
    MessageForm { origin, persistent, publisher, exchange, routing_key, head, body, overlay }.serialize(to)
}

fn read_message<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<Message>, D::Error> {
    let MessageForm { origin, persistent, publisher, exchange, routing_key, head, body, overlay } =
        MessageForm::deserialize(from)?;
    let (head, body) = (head.0, body.into_iter().map(|segment| segment.0).collect());
    Ok(Arc::new(Message { origin, persistent, publisher, exchange, routing_key, head, body, overlay }))
}

/// Bytes that are encoded as one binary value. Serde would encode a vector byte by byte.
struct Binary(Bytes);

impl Serialize for Binary {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Binary {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Binary, D::Error> {
        from.deserialize_byte_buf(BinaryVisitor)
    }
}

struct BinaryVisitor;

impl Visitor<'_> for BinaryVisitor {
    type Value = Binary;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Binary, E> {
        Ok(Binary(Bytes::copy_from_slice(bytes)))
    }
}
