//! Reads and writes header segments of messages: once when a message comes in or is delivered, and whenever a
//! queue or exchange needs a header.

use super::bodies::{ConvertedBody, structured_body};
use super::foreign::{common, foreign_header, reply_route};
use super::text_headers::{edited, edited_headers};
use super::values::{to_properties, to_value};
use crate::codec::writer::put_struct32;
use crate::codec::{Composite, DecodeError, Map, Reader, Struct32};
use crate::spec::message::{DeliveryMode, DeliveryProperties, MessageProperties};
use bytes::Bytes;
use fairlead_kernel::delay::{DELIVERY_DELAY, DELIVERY_TIME};
use fairlead_kernel::extensions::TRACE_HEADER;
use fairlead_kernel::ids::Origin;
use fairlead_kernel::message::{DEATH_QUEUES, HeadEdit, HeadReaders, MessageView};
use fairlead_kernel::properties::{BodyKind, CommonProperties};
use fairlead_kernel::{HeadReader, Value};

/// The structs of a header segment, in order. They end at the first error.
pub(crate) fn structs(head: &[u8]) -> impl Iterator<Item = Result<Struct32<'_>, DecodeError>> {
    let mut reader = Reader::new(head);
    std::iter::from_fn(move || {
        if reader.is_empty() {
            return None;
        }
        let found = reader.struct32();
        if found.is_err() {
            reader = Reader::new(&[]);
        }
        Some(found)
    })
}

/// The delivery-properties, if they exist and can be read.
pub(crate) fn delivery_properties(head: &[u8]) -> DeliveryProperties<'_> {
    find(head, DeliveryProperties::CODE)
        .and_then(|fields| DeliveryProperties::decode(fields).ok())
        .unwrap_or_default()
}

/// The message-properties, if they exist and can be read.
pub(crate) fn message_properties(head: &[u8]) -> MessageProperties<'_> {
    find(head, MessageProperties::CODE)
        .and_then(|fields| MessageProperties::decode(fields).ok())
        .unwrap_or_default()
}

fn find(head: &[u8], code: u16) -> Option<&[u8]> {
    structs(head).map_while(Result::ok).find(|found| found.code == code).map(|found| found.fields)
}

/// The properties of a message that the engine needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HeadFacts<'a> {
    pub(crate) routing_key: &'a str,
    pub(crate) persistent: bool,
    pub(crate) priority: u8,
    pub(crate) time_to_live: Option<u64>,
    pub(crate) user_id: Option<&'a [u8]>,
    /// Whether a header asks for delayed delivery.
    pub(crate) has_delay: bool,
}

/// Validates the header segment of an incoming message. Spec: each struct may come once, and unknown ones are
/// passed on.
///
/// # Errors
/// One of the structs cannot be read.
pub(crate) fn inspect(head: &[u8]) -> Result<HeadFacts<'_>, DecodeError> {
    let mut facts = HeadFacts::default();
    for found in structs(head) {
        let found = found?;
        match found.code {
            0 => return Err(DecodeError::UnknownCode(0)),
            <DeliveryProperties<'_> as Composite>::CODE => {
                let properties = DeliveryProperties::decode(found.fields)?;
                facts.routing_key = properties.routing_key.unwrap_or_default();
                facts.persistent = properties.delivery_mode == Some(DeliveryMode::PERSISTENT);
                facts.priority = properties.priority.unwrap_or_default().0;
                // As with qpidd, 0 means no limit.
                facts.time_to_live = properties.ttl.filter(|ttl| *ttl != 0);
            }
            <MessageProperties<'_> as Composite>::CODE => {
                let properties = MessageProperties::decode(found.fields)?;
                facts.has_delay = properties.application_headers.is_some_and(|headers| {
                    headers
                        .names()
                        .any(|name| name == DELIVERY_TIME.as_bytes() || name == DELIVERY_DELAY.as_bytes())
                });
                // Qpid's C++ client always sends this field. An empty one names no user.
                facts.user_id = properties.user_id.filter(|user_id| !user_id.is_empty());
            }
            _ => {}
        }
    }
    Ok(facts)
}

/// Reads the heads of AMQP 0-10 messages.
#[derive(Clone, Copy, Debug)]
pub struct Heads;

/// The reader for [`fairlead_kernel::message::HeadReaders`].
pub static HEAD_READER: Heads = Heads;

fn headers_of(head: &[u8]) -> Map<'_> {
    message_properties(head).application_headers.unwrap_or_default()
}

impl HeadReader for Heads {
    fn text_header<'a>(&self, head: &'a [u8], name: &str) -> Option<&'a [u8]> {
        super::text_header(head, name)
    }

    fn edited(&self, head: &[u8], edit: &HeadEdit) -> Option<Vec<u8>> {
        edited(head, edit)
    }

    fn with_text_header(&self, head: &[u8], name: &str, text: &str) -> Option<Vec<u8>> {
        super::with_text_header(head, name, text)
    }

    fn without_trace(&self, head: &[u8]) -> Option<Vec<u8>> {
        without_trace(head)
    }

    fn header(&self, head: &[u8], name: &str) -> Option<Value> {
        to_value(headers_of(head).get(name)?).ok()
    }

    fn headers(&self, head: &[u8]) -> Vec<(String, Value)> {
        to_properties(headers_of(head))
    }

    fn time_to_live(&self, head: &[u8]) -> Option<u64> {
        delivery_properties(head).ttl
    }

    fn extra_keys(&self, _head: &[u8], _hidden: bool) -> Vec<String> {
        Vec::new()
    }

    fn priority(&self, head: &[u8]) -> u8 {
        delivery_properties(head).priority.unwrap_or_default().0
    }

    fn common(&self, head: &[u8]) -> CommonProperties {
        common(head)
    }

    fn reply_route(&self, head: &[u8]) -> Option<(String, String)> {
        reply_route(&message_properties(head))
    }

    fn body_kind(&self, message: &MessageView<'_>) -> BodyKind {
        if is_without_body(message) { BodyKind::Missing } else { BodyKind::Bytes }
    }

    fn structured_body(&self, message: &MessageView<'_>) -> Option<Value> {
        structured_body(message)
    }

    fn size(&self, message: &MessageView<'_>) -> u64 {
        size_of(message)
    }
}

/// The size that counts for credit in this protocol: the header segment as it will be delivered, and the
/// body.
#[must_use]
pub fn size_of(message: &MessageView<'_>) -> u64 {
    // The size of a struct without fields, for publishers that sent none: its length, code and flags.
    const BARE: usize = 8;
    let has = find(message.head, DeliveryProperties::CODE).is_some();
    let exchange = 1 + message.exchange.len() + if has { 0 } else { BARE };
    (message.head.len() + exchange + message.body.len()) as u64
}

/// A copy of a header segment with a time stamp, in seconds since the Unix epoch.
pub(crate) fn stamped(head: &[u8], time: u64) -> Vec<u8> {
    let mut out = Vec::with_capacity(head.len() + 16);
    let mut properties = delivery_properties(head);
    properties.timestamp = Some(time);
    properties.put(&mut out);
    for other in structs(head).map_while(Result::ok).filter(|it| it.code != DeliveryProperties::CODE) {
        put_struct32(&mut out, other);
    }
    out
}

/// A copy of a header segment without the trace of brokers that the message has passed, so that it starts its
/// way anew. `None` if there is no trace.
#[must_use]
pub fn without_trace(head: &[u8]) -> Option<Vec<u8>> {
    headers_of(head).get(TRACE_HEADER)?;
    let set = vec![(TRACE_HEADER.to_owned(), Value::Text(String::new()))];
    edited(head, &HeadEdit { set, ..HeadEdit::default() })
}

/// Added to the header segment of a message without a body, not even an empty one. No peer can send such a
/// struct.
pub(super) const NO_BODY: [u8; 6] = [0, 0, 0, 2, 0, 0];

/// The header segment of a message without a body.
pub(crate) fn without_body(header: &[u8]) -> Bytes {
    [header, &NO_BODY].concat().into()
}

/// Whether a message came without a body.
pub(crate) fn is_without_body(message: &MessageView<'_>) -> bool {
    message.origin == Origin::Amqp010 && message.head.ends_with(&NO_BODY) && message.body.is_empty()
}

/// What a delivery says in addition to its publisher.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeliveryDetails<'a> {
    /// The body that replaces the stored one.
    pub(crate) converted: Option<&'a ConvertedBody>,
    pub(crate) redelivered: bool,
    /// The remaining time to live, in milliseconds. `None` if the message never expires, or not any more.
    pub(crate) time_to_live: Option<u64>,
}

/// Writes the header segment of a delivery.
pub(crate) fn put_delivered_header(
    out: &mut Vec<u8>,
    message: &MessageView<'_>,
    details: DeliveryDetails<'_>,
    readers: &HeadReaders,
) {
    let added = added(message, readers);
    if message.origin != Origin::Amqp010 {
        return foreign_header(out, message, details, added, readers.of(message.origin));
    }
    let mut properties = delivery_properties(message.head);
    properties.exchange = Some(message.exchange);
    // The publisher may have set the flag itself, for a message that it sent before in another session.
    properties.redelivered |= details.redelivered;
    properties.ttl = details.time_to_live;
    if message.overlay.is_some_and(|overlay| overlay.expiry_removed) {
        // This is a dead letter, which may have a new key.
        (properties.routing_key, properties.expiration) = (Some(message.routing_key), None);
    }
    properties.put(out);
    for other in structs(message.head).map_while(Result::ok) {
        if !added.is_empty() && other.code == MessageProperties::CODE {
            continue;
        }
        if other.code != DeliveryProperties::CODE && other.code != 0 {
            put_struct32(out, other);
        }
    }
    if !added.is_empty() {
        let mut properties = message_properties(message.head);
        let mut edit = HeadEdit::default();
        put_added(&mut edit.set, added);
        let headers = edited_headers(properties.application_headers.unwrap_or_default(), &edit);
        properties.application_headers = Some(Map::from_content(&headers));
        properties.put(out);
    }
}

/// The headers that the broker has added.
#[inline]
fn added(message: &MessageView<'_>, readers: &HeadReaders) -> Vec<(String, Value)> {
    let Some(overlay) = message.overlay else { return Vec::new() };
    let mut added = message.annotation_headers(readers);
    added.extend(overlay.headers.iter().map(|(name, value)| (name.to_string(), value.into())));
    // A deduplicating queue needs these to recognise its own dead letter, if that is published again.
    let died_in = |name: &str| Some((name.to_owned(), Value::Text(overlay.death_header(name)?.to_owned())));
    added.extend(DEATH_QUEUES.into_iter().filter_map(died_in));
    added
}

/// Writes the broker's headers, which replace those of the publisher.
pub(super) fn put_added(headers: &mut Vec<(String, Value)>, added: Vec<(String, Value)>) {
    for (name, value) in added {
        headers.retain(|(other, _)| *other != name);
        headers.push((name, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::message::ReplyTo;
    use crate::translate::map_content;

    /// A message as Qpid's C++ client sends it: always with a user id, and with fields that its program may
    /// have left empty.
    #[test]
    fn a_field_that_is_empty_says_nothing() {
        let (empty, reply_to) = (Some(&b""[..]), ReplyTo { exchange: Some(""), routing_key: Some("") });
        let properties = MessageProperties {
            user_id: empty,
            app_id: empty,
            correlation_id: empty,
            content_type: Some(""),
            content_encoding: Some(""),
            reply_to: Some(reply_to),
            application_headers: Some(Map::from_content(&[])),
            ..MessageProperties::default()
        };
        let mut head = Vec::new();
        properties.put(&mut head);
        assert_eq!(inspect(&head), Ok(HeadFacts::default()));
        assert_eq!(HEAD_READER.common(&head), CommonProperties::default());
        let mut named = Vec::new();
        MessageProperties { user_id: Some(b"ann"), ..properties }.put(&mut named);
        assert_eq!(inspect(&named).map(|facts| facts.user_id), Ok(Some(&b"ann"[..])));
    }

    #[test]
    fn a_delay_is_found_after_headers_of_any_width() {
        let values = [
            Value::Void,
            Value::Boolean(true),
            Value::Int16(1),
            Value::UInt32(1),
            Value::Float64(1.0),
            Value::Text(DELIVERY_DELAY.to_owned()),
            Value::Bytes(vec![0; 70_000]),
            Value::Map(vec![(DELIVERY_TIME.to_owned(), Value::Int64(1))]),
        ];
        for (name, has_delay) in [(DELIVERY_TIME, true), (DELIVERY_DELAY, true), ("x-opt-delivery", false)] {
            let mut headers: Vec<_> =
                (0..).zip(&values).map(|(n, value): (u8, _)| (format!("h{n}"), value.clone())).collect();
            headers.push((name.to_owned(), Value::Int64(1)));
            let (content, mut head) = (map_content(&headers), Vec::new());
            let application_headers = Some(Map::from_content(&content));
            MessageProperties { application_headers, ..MessageProperties::default() }.put(&mut head);
            assert_eq!(inspect(&head).map(|facts| facts.has_delay), Ok(has_delay), "{name}");
        }
    }

    #[test]
    fn republished_and_redelivered_messages_are_marked() {
        let readers = HeadReaders::uniform(&HEAD_READER);
        for (published, delivered) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut head = Vec::new();
            let properties = DeliveryProperties { redelivered: published, ..DeliveryProperties::default() };
            properties.put(&mut head);
            let message = MessageView { origin: Origin::Amqp010, head: &head, ..MessageView::EMPTY };
            let mut out = Vec::new();
            let details = DeliveryDetails { redelivered: delivered, time_to_live: None, converted: None };
            put_delivered_header(&mut out, &message, details, &readers);
            assert_eq!(delivery_properties(&out).redelivered, published || delivered);
        }
    }
}
