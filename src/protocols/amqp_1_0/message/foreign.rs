//! Translates messages of the other protocols into the stored form of AMQP 1.0.

use super::addresses::address_of;
use super::changes::Changes;
use super::parse::is_body;
use super::sections::body_prefix;
use super::values::{milliseconds, put_value};
use super::{deaths, names};
use crate::codec::{Encoded, Writer, code};
use crate::spec::{Header, Properties, descriptor};
use bytes::Bytes;
use fairlead_adapter::jms::{JAVA_OBJECT_0_10, JAVA_OBJECT_1_0, JMS_TYPE_0_10};
use fairlead_kernel::properties::{
    BodyKind, LONG_CORRELATION_ID, LONG_MESSAGE_ID, SECTIONS_KIND, UUID_PREFIX, parse_uuid,
};
use fairlead_kernel::{HeadReader, MessageView, Origin, Value};

/// Values of [`names::JMS_TYPE`]. Without them, JMS presents a map or a list as an `ObjectMessage`.
const JMS_MAP: i8 = 2;
const JMS_STREAM: i8 = 4;

/// Returns the head, and the body if it differs from the stored one.
pub(super) fn translate(message: &MessageView<'_>, reader: &dyn HeadReader) -> (Vec<u8>, Option<Bytes>) {
    let mut common = reader.common(message.head);
    let message_id = match common.message_uuid {
        Some(id) => Some(Writer::collect(|writer| writer.uuid(id))),
        None => encode_id(common.message_id, LONG_MESSAGE_ID, &mut common.headers),
    };
    let correlation_id = encode_id(common.correlation_id, LONG_CORRELATION_ID, &mut common.headers);
    let reply_to = common
        .reply_to
        .and_then(|_| reader.reply_route(message.head))
        .or_else(|| take_reply_topic(&mut common.headers))
        .map(|(exchange, key)| address_of(&exchange, &key));
    let mut changes = Changes::new(&[]);
    // Only in AMQP 0-9-1 does 0 mean that the message expires at once.
    let ttl = common.time_to_live.filter(|ttl| *ttl != 0 || message.origin == Origin::Amqp091);
    if let Some(ttl) = ttl.filter(|ttl| *ttl > u64::from(u32::MAX)) {
        changes.annotate(names::LONG_TTL, |writer| writer.ulong(ttl));
    }
    let ttl = ttl.and_then(|ttl| ttl.max(1).try_into().ok());
    changes.header =
        Header { durable: Some(message.persistent), priority: common.priority, ttl, ..Header::default() };
    changes.properties = Properties {
        message_id: message_id.as_deref().map(Encoded),
        user_id: common.user_id.as_deref(),
        reply_to: reply_to.as_deref(),
        correlation_id: correlation_id.as_deref().map(Encoded),
        content_type: common.content_type.as_deref().filter(|symbol| symbol.is_ascii()),
        content_encoding: common.content_encoding.as_deref().filter(|symbol| symbol.is_ascii()),
        creation_time: common.timestamp.map(milliseconds),
        ..Properties::default()
    };
    if message.origin == Origin::Amqp010 {
        let jms_type = common.headers.iter().find(|(name, _)| name == JMS_TYPE_0_10);
        changes.properties.subject = jms_type.and_then(|(_, value)| value.as_text());
        if changes.properties.content_type == Some(JAVA_OBJECT_0_10) {
            changes.properties.content_type = Some(JAVA_OBJECT_1_0);
        }
    }
    // The first of two headers with the same name wins, as it does for routing and selectors.
    for (name, value) in common.headers.iter().rev() {
        if name != "BCC" || message.origin != Origin::Amqp091 {
            changes.add_header(name, value);
        }
    }
    let history = reader.history(message.head);
    deaths::annotate(&mut changes, &history.deaths, history.first_death.as_ref());
    if let Some(id) = common.app_id {
        changes.annotate(names::APP_ID, |writer| put_value(writer, &Value::text_or_bytes(id)));
    }
    match common.kind.as_deref() {
        Some(SECTIONS_KIND) if is_body(&message.body.contiguous()) => return (changes.to_head(), None),
        Some(kind) => changes.annotate(names::KIND, |writer| writer.string(kind)),
        None => {}
    }
    let body = translate_body(message, reader, &mut changes);
    (changes.to_head(), body)
}

/// Removes the response topic of an MQTT publisher from the headers, and returns its exchange and key.
fn take_reply_topic(headers: &mut Vec<(String, Value)>) -> Option<(String, String)> {
    let index = headers.iter().position(|(name, value)| {
        name == fairlead_kernel::properties::REPLY_TO_TOPIC && value.as_text().is_some()
    })?;
    Some(("amq.topic".to_owned(), headers.remove(index).1.as_text()?.to_owned()))
}

fn translate_body(
    message: &MessageView<'_>,
    reader: &dyn HeadReader,
    changes: &mut Changes<'_>,
) -> Option<Bytes> {
    let section = |value: &Value| {
        Writer::collect(|writer| {
            writer.descriptor(descriptor::AMQP_VALUE);
            put_value(writer, value);
        })
    };
    let structured = reader.structured_body(message);
    if let Some(value) = &structured {
        changes.properties.content_type = None;
        let kind = if matches!(value, Value::Map(_)) { JMS_MAP } else { JMS_STREAM };
        changes.annotate(names::JMS_TYPE, |writer| writer.byte(kind));
        return Some(section(value).into());
    }
    changes.body_prefix = match reader.body_kind(message) {
        BodyKind::Missing => section(&Value::Void).into(),
        BodyKind::Bytes | BodyKind::Sections => {
            body_prefix(descriptor::DATA, code::BINARY_8, message.body.len()).into()
        }
    };
    None
}

/// Encodes an id. If the property is absent, the id is taken from the header to which translation would have moved it.
fn encode_id(id: Option<Vec<u8>>, header: &str, headers: &mut Vec<(String, Value)>) -> Option<Vec<u8>> {
    let was_moved = |id: &[u8]| id.len() > usize::from(u8::MAX) || str::from_utf8(id).is_err();
    let id = id.map(Value::text_or_bytes).or_else(|| {
        let at = headers
            .iter()
            .position(|(name, value)| name == header && value.as_bytes().is_some_and(was_moved))?;
        Some(headers.remove(at).1)
    })?;
    let uuid = id.as_text().and_then(|text| parse_uuid(text.strip_prefix(UUID_PREFIX)?.as_bytes()));
    Some(Writer::collect(|writer| match uuid {
        Some(uuid) => writer.uuid(uuid),
        None => put_value(writer, &id),
    }))
}
