//! A message as the kernel sees it: mostly bytes that it does not read.
//!
//! An adapter gives a [`MessageView`], which is borrowed from its read buffer. A queue copies small messages
//! into its chunks, and keeps larger ones as a shared [`Message`]. Both are read as a [`MessageView`] again.

use crate::ids::{ConnectionId, Origin, OriginId, Time};
use crate::properties::{BodyKind, CommonProperties, Field};
use crate::value::Value;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

/// A body: one borrowed slice, or several shared segments.
#[derive(Clone, Copy, Debug)]
pub enum Body<'a> {
    /// The whole body, borrowed.
    Slice(&'a [u8]),
    /// Shared segments in order. A message of 1 GiB has many.
    Segments(&'a [Bytes]),
}

impl<'a> Body<'a> {
    /// The whole body. It is copied only if it has several segments.
    #[must_use]
    pub fn contiguous(self) -> Cow<'a, [u8]> {
        match self {
            Body::Slice(slice) => Cow::Borrowed(slice),
            Body::Segments([segment]) => Cow::Borrowed(segment),
            Body::Segments(segments) => Cow::Owned(segments.concat()),
        }
    }

    /// The length in bytes.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Body::Slice(slice) => slice.len(),
            Body::Segments(segments) => total_length(segments),
        }
    }

    /// Whether the body has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// This loop stays out of line, so that [`Body::len`] is small enough for the loops over messages.
#[inline(never)]
fn total_length(segments: &[Bytes]) -> usize {
    segments.iter().map(Bytes::len).sum()
}

/// A borrowed message.
#[derive(Clone, Copy, Debug)]
pub struct MessageView<'a> {
    /// The protocol whose encoding `head` has.
    pub origin: Origin,
    /// Whether a durable queue must keep the message on disk.
    pub persistent: bool,
    /// The connection that published the message.
    pub publisher: ConnectionId,
    /// The exchange that the message was published to.
    pub exchange: &'a str,
    /// The routing key that the message was published with.
    pub routing_key: &'a str,
    /// The properties in the encoding of their protocol.
    pub head: &'a [u8],
    /// The body.
    pub body: Body<'a>,
    /// What the broker has added to the message.
    pub overlay: Option<&'a Overlay>,
    /// The shared message behind this view, if there is one. The view may have another overlay. Queues that get the same
    /// shared message store its body once.
    pub shared: Option<&'a Arc<Message>>,
}

impl MessageView<'_> {
    /// An empty message without a publisher.
    pub const EMPTY: MessageView<'static> = MessageView {
        origin: Origin::OF_EMPTY_HEAD,
        persistent: false,
        publisher: ConnectionId(0),
        exchange: "",
        routing_key: "",
        head: &[],
        body: Body::Slice(&[]),
        overlay: None,
        shared: None,
    };

    /// The bytes of the head and the body.
    #[inline]
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        self.head.len() + self.body.len()
    }

    /// This message as a shared one. If it is shared already, nothing is copied.
    #[must_use]
    pub fn to_shared(&self) -> Arc<Message> {
        if let Some(shared) = self.shared
            && shared.overlay.as_deref() == self.overlay
        {
            return Arc::clone(shared);
        }
        Arc::new(Message {
            origin: self.origin,
            persistent: self.persistent,
            publisher: self.publisher,
            exchange: self.exchange.into(),
            routing_key: self.routing_key.into(),
            head: Bytes::copy_from_slice(self.head),
            body: match self.body {
                Body::Slice(slice) => vec![Bytes::copy_from_slice(slice)],
                Body::Segments(segments) => segments.to_vec(),
            },
            overlay: self.overlay.cloned().map(Box::new),
        })
    }

    /// The shared message that queues keep of this one, which has no origin id.
    #[must_use]
    pub fn to_shared_without_origin(&self) -> Arc<Message> {
        if self.origin_id().is_none() {
            return self.to_shared();
        }
        let overlay = self.overlay.and_then(Overlay::without_origin);
        MessageView { overlay: overlay.as_ref(), ..*self }.to_shared()
    }

    /// See [`Overlay::origin_id`].
    #[must_use]
    #[inline]
    pub fn origin_id(&self) -> Option<OriginId> {
        self.overlay?.origin_id
    }

    /// The queue that last dead-lettered the message, and the reason.
    #[must_use]
    pub fn latest_death(&self, readers: &HeadReaders) -> Option<(Box<str>, DeathReason)> {
        if let Some(death) = self.overlay.and_then(|overlay| overlay.deaths.first()) {
            return Some((death.queue.clone(), death.reason));
        }
        // A dead letter that a client has published again has its history in its headers.
        let death = readers.of(self.origin).history(self.head).deaths.into_iter().next()?;
        Some((death.queue, death.reason))
    }

    /// The annotations that AMQP 1.0 consumers have added, as headers for the other protocols.
    #[must_use]
    pub fn annotation_headers(&self, readers: &HeadReaders) -> Vec<(String, Value)> {
        self.overlay
            .map(|overlay| readers.of(Origin::OF_ANNOTATIONS).annotations(overlay))
            .unwrap_or_default()
    }

    /// The message with a header that the broker adds. It replaces a header of the same name.
    #[must_use]
    pub fn with_header(&self, name: &str, value: HeaderValue) -> Arc<Message> {
        let mut message = Arc::unwrap_or_clone(self.to_shared());
        let headers = &mut message.overlay.get_or_insert_default().headers;
        headers.retain(|(other, _)| **other != *name);
        headers.push((name.into(), value));
        Arc::new(message)
    }
}

/// A message that several queues may share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// See [`MessageView::origin`].
    pub origin: Origin,
    /// See [`MessageView::persistent`].
    pub persistent: bool,
    /// See [`MessageView::publisher`].
    pub publisher: ConnectionId,
    /// See [`MessageView::exchange`].
    pub exchange: Box<str>,
    /// See [`MessageView::routing_key`].
    pub routing_key: Box<str>,
    /// See [`MessageView::head`].
    pub head: Bytes,
    /// See [`MessageView::body`].
    pub body: Vec<Bytes>,
    /// See [`MessageView::overlay`].
    pub overlay: Option<Box<Overlay>>,
}

impl Message {
    /// Borrow a shared message.
    #[must_use]
    pub fn view(this: &Arc<Message>) -> MessageView<'_> {
        MessageView {
            origin: this.origin,
            persistent: this.persistent,
            publisher: this.publisher,
            exchange: &this.exchange,
            routing_key: &this.routing_key,
            head: &this.head,
            body: Body::Segments(&this.body),
            overlay: this.overlay.as_deref(),
            shared: Some(this),
        }
    }
}

/// What the broker has added to a message. Each adapter says it in its own protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Overlay {
    /// The dead-letter history, latest first, with one item for each queue and reason.
    pub deaths: Vec<Death>,
    /// The first death. It stays when `deaths` is reordered.
    pub first_death: Option<(Box<str>, DeathReason, Box<str>)>,
    /// The expiry in the head no longer counts, because a dead letter must not expire again in its new queue.
    pub expiry_removed: bool,
    /// The extra routing keys in the head no longer count, because dead-lettering gave the message a new key.
    pub extra_keys_removed: bool,
    /// Headers that replace those of the same name in the head.
    #[serde(default)]
    pub headers: Vec<(Box<str>, HeaderValue)>,
    /// Queues that were full and sent the message to their alternate exchanges, since a consumer last
    /// rejected it.
    #[serde(default)]
    pub displaced_from: Vec<Box<str>>,
    /// Message annotations that consumers have set. They replace those with the same keys in the head.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub annotations: Annotations,
    /// The id of a message on its way over a bridge. No message in a queue has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_id: Option<OriginId>,
}

/// The headers with the exchange, the queue and the reason of a message's first death, in RabbitMQ's order.
pub const FIRST_DEATH: [&str; 3] = ["x-first-death-exchange", "x-first-death-queue", "x-first-death-reason"];
/// The same for its last death.
pub const LAST_DEATH: [&str; 3] = ["x-last-death-exchange", "x-last-death-queue", "x-last-death-reason"];
/// The headers with the queues in which a message has died first and last.
pub const DEATH_QUEUES: [&str; 2] = [FIRST_DEATH[1], LAST_DEATH[1]];

/// Whether a header is one of [`FIRST_DEATH`] and [`LAST_DEATH`].
#[must_use]
pub fn is_death_header(name: &str) -> bool {
    FIRST_DEATH.contains(&name) || LAST_DEATH.contains(&name)
}

/// The names and values of the headers that summarise a history of deaths.
pub fn death_headers<'a>(
    first: Option<&'a (Box<str>, DeathReason, Box<str>)>,
    deaths: &'a [Death],
) -> impl Iterator<Item = (&'static str, &'a str)> {
    let first = first.map(|(queue, reason, exchange)| (FIRST_DEATH, [&**exchange, queue, reason.name()]));
    let last = deaths.first().map(|last| (LAST_DEATH, [&*last.exchange, &last.queue, last.reason.name()]));
    first.into_iter().chain(last).flat_map(|(names, values)| names.into_iter().zip(values))
}

impl Overlay {
    /// The names and values of the headers that summarise the deaths. There are none before the first death.
    pub fn death_headers(&self) -> impl Iterator<Item = (&'static str, &str)> {
        death_headers(self.first_death.as_ref(), &self.deaths)
    }

    /// The value of one of [`Overlay::death_headers`].
    #[must_use]
    pub fn death_header(&self, name: &str) -> Option<&str> {
        self.death_headers().find(|header| header.0 == name).map(|(_, value)| value)
    }

    /// An overlay that has only this id.
    #[must_use]
    pub fn of_origin(id: OriginId) -> Box<Overlay> {
        Box::new(Overlay { origin_id: Some(id), ..Overlay::default() })
    }

    /// A copy without the origin id, or `None` if that would be empty.
    #[must_use]
    pub fn without_origin(&self) -> Option<Overlay> {
        Some(Overlay { origin_id: None, ..self.clone() }).filter(|rest| *rest != Overlay::default())
    }
}

/// Message annotations of AMQP 1.0: each has a key and an encoded value.
pub type Annotations = Vec<(Box<str>, Box<[u8]>)>;

/// The value of a header that the broker adds.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HeaderValue {
    /// The number of the message in its exchange, or in the queue that delivers it.
    Number(u64),
    /// A text.
    Text(Box<str>),
}

impl From<&HeaderValue> for Value {
    fn from(value: &HeaderValue) -> Value {
        match value {
            HeaderValue::Number(number) => Value::UInt64(*number),
            HeaderValue::Text(text) => Value::Text(text.to_string()),
        }
    }
}

/// Why a queue dead-lettered a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DeathReason {
    /// The time to live ran out.
    Expired,
    /// A consumer rejected the message.
    Rejected,
    /// The queue was full.
    Displaced,
    /// The message was delivered too often.
    DeliveryLimit,
}

impl DeathReason {
    /// Every reason.
    pub const ALL: [DeathReason; 4] =
        [DeathReason::Expired, DeathReason::Rejected, DeathReason::Displaced, DeathReason::DeliveryLimit];

    /// The name of the reason in the `x-death` header.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            DeathReason::Expired => "expired",
            DeathReason::Rejected => "rejected",
            DeathReason::Displaced => "maxlen",
            DeathReason::DeliveryLimit => "delivery_limit",
        }
    }
}

/// One item of a dead-letter history.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Death {
    /// How often the message died in this queue for this reason.
    pub count: u64,
    /// Why the message died.
    pub reason: DeathReason,
    /// The queue where the message died.
    pub queue: Box<str>,
    /// When this first happened.
    pub time: Time,
    /// The exchange that the message had been published to.
    pub exchange: Box<str>,
    /// The routing keys of the message, including the extra ones in its head.
    pub routing_keys: Vec<Box<str>>,
    /// The time to live in the message's head, in milliseconds, if it had one.
    pub original_expiry: Option<u64>,
}

/// The deaths that the head of a newly published message lists. A client that publishes a message again sends
/// them along.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// See [`Overlay::deaths`].
    pub deaths: Vec<Death>,
    /// See [`Overlay::first_death`].
    pub first_death: Option<(Box<str>, DeathReason, Box<str>)>,
}

/// An operator's changes to a head.
#[derive(Clone, Debug, Default)]
pub struct HeadEdit {
    /// Headers to add or replace. Their names have at most 255 bytes.
    pub set: Vec<(String, Value)>,
    /// The names of headers to remove.
    pub remove: Vec<String>,
    /// The new body, if the body is replaced. A head can contain the body's length and type.
    pub body: Option<Bytes>,
}

impl HeadEdit {
    /// Whether the header with this name is set or removed.
    #[must_use]
    pub fn changes(&self, name: &str) -> bool {
        self.set.iter().map(|(name, _)| name).chain(&self.remove).any(|changed| changed == name)
    }
}

/// Reads properties from an encoded head. Each adapter has a reader, which is found by [`Origin`]. So a
/// stored message of any protocol can be read.
pub trait HeadReader: Send + Sync {
    /// The header with that name.
    fn header(&self, head: &[u8], name: &str) -> Option<Value>;
    /// All headers in the order in which they came.
    fn headers(&self, head: &[u8]) -> Vec<(String, Value)>;
    /// The publisher's id for the message.
    fn message_id(&self, head: &[u8]) -> Option<Value> {
        self.common(head).message_id.map(Value::Bytes)
    }
    /// The time to live that the publisher gave, in milliseconds.
    fn time_to_live(&self, head: &[u8]) -> Option<u64>;
    /// Extra routing keys: those of the CC header in 0-9-1, and if `hidden` also those of BCC.
    fn extra_keys(&self, head: &[u8], hidden: bool) -> Vec<String>;
    /// The priority that the publisher gave, or 0.
    fn priority(&self, head: &[u8]) -> u8;
    /// The deaths that the head lists, if the protocol has such a header.
    fn history(&self, _head: &[u8]) -> History {
        History::default()
    }
    /// The head without the list of queues that the message has passed; `None` if it has no such list.
    fn without_trace(&self, _head: &[u8]) -> Option<Vec<u8>> {
        None
    }
    /// The bytes of a header with a string value. They lie in `head`, so that a copy can be changed in place.
    fn text_header<'a>(&self, _head: &'a [u8], _name: &str) -> Option<&'a [u8]> {
        None
    }
    /// A copy of the head with one more string header. `None` if the head cannot be read.
    fn with_text_header(&self, _head: &[u8], _name: &str, _text: &str) -> Option<Vec<u8>> {
        None
    }
    /// A copy of the head with these changes and no others. `None` if the head cannot be read.
    fn edited(&self, _head: &[u8], _edit: &HeadEdit) -> Option<Vec<u8>> {
        None
    }
    /// All properties that other protocols know too.
    fn common(&self, head: &[u8]) -> CommonProperties {
        CommonProperties {
            priority: Some(self.priority(head)),
            time_to_live: self.time_to_live(head),
            headers: self.headers(head),
            ..CommonProperties::default()
        }
    }
    /// The exchange and routing key to which a consumer of another protocol must send its reply. It differs from
    /// [`CommonProperties::reply_to`] if the property holds the address of a third protocol.
    fn reply_route(&self, head: &[u8]) -> Option<(String, String)> {
        self.common(head).reply_to
    }
    /// A field for the filters of AMQP 1.0. A time is a number of milliseconds.
    fn field(&self, head: &[u8], field: Field<'_>) -> Option<Value> {
        match field {
            Field::Priority => self.common(head).priority.map(Value::UInt8),
            Field::Property(name) => self.common(head).into_field(name),
            Field::Application(name) => self.header(head, name).map(|value| match value {
                Value::Timestamp(seconds) => Value::UInt64(seconds.saturating_mul(1000)),
                other => other,
            }),
        }
    }

    /// Whether the head may contain a signature of the message, which a changed header would invalidate.
    fn may_be_signed(&self, _head: &[u8]) -> bool {
        false
    }
    /// What the bytes of the body are.
    fn body_kind(&self, _message: &MessageView<'_>) -> BodyKind {
        BodyKind::Bytes
    }
    /// The body as a map or a list, if it is one of at most
    /// [`MAX_STRUCTURED_BODY`](crate::properties::MAX_STRUCTURED_BODY) bytes.
    fn structured_body(&self, _message: &MessageView<'_>) -> Option<Value> {
        None
    }
    /// Decodes [`Overlay::annotations`] into headers. Only the reader of AMQP 1.0 can do so.
    fn annotations(&self, _overlay: &Overlay) -> Vec<(String, Value)> {
        Vec::new()
    }
    /// Bytes that a message takes of byte credit. Its protocol defines this; the head counts too.
    fn size(&self, message: &MessageView<'_>) -> u64 {
        message.content_bytes() as u64
    }
}

/// The readers of all protocols that this broker speaks.
#[derive(Clone, Copy)]
pub struct HeadReaders([&'static dyn HeadReader; Origin::ALL.len()]);

impl std::fmt::Debug for HeadReaders {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HeadReaders")
    }
}

impl HeadReaders {
    /// # Panics
    /// The readers are not in the order of [`Origin::ALL`].
    #[must_use]
    pub const fn new(readers: [(Origin, &'static dyn HeadReader); Origin::ALL.len()]) -> HeadReaders {
        let (mut all, mut index) = (HeadReaders::uniform(readers[0].1), 0);
        while index < readers.len() {
            assert!(readers[index].0 as usize == index);
            all.0[index] = readers[index].1;
            index += 1;
        }
        all
    }

    /// One reader for every origin, for programs whose messages all have the same encoding.
    #[must_use]
    pub const fn uniform(reader: &'static dyn HeadReader) -> HeadReaders {
        HeadReaders([reader; _])
    }

    /// The reader for messages of that protocol.
    #[must_use]
    pub fn of(&self, origin: Origin) -> &'static dyn HeadReader {
        self.0[origin as usize]
    }
}
