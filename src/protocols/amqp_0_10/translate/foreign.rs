//! Translates message properties between AMQP 0-10 and the form that all protocols share.
//!
//! The mapping is described in docs/clients/translation.md. Properties that 0-10 does not have are put into headers,
//! and read back from them.

use super::heads::{DeliveryDetails, delivery_properties, message_properties, put_added};
use super::values::{map_content, to_properties};
use crate::codec::Map;
use crate::spec::message::{DeliveryMode, DeliveryPriority, DeliveryProperties, MessageProperties, ReplyTo};
use fairlead_adapter::jms::{JAVA_OBJECT_0_10, JAVA_OBJECT_1_0, JMS_TYPE_0_10};
use fairlead_kernel::message::MessageView;
use fairlead_kernel::properties::{
    BodyKind, CommonProperties, JMS_INTERFACE, LONG_CORRELATION_ID, SECTIONS_KIND, SUBJECT, UUID_PREFIX,
    hyphenated, parse_uuid,
};
use fairlead_kernel::{HeadReader, Origin, Value};

/// The header for a message id that is not a UUID.
const MESSAGE_ID: &str = "x-amqp-message-id";
/// The header for the type of a message.
const KIND: &str = "x-amqp-type";

/// Converts a header segment to the common form.
pub(super) fn common(head: &[u8]) -> CommonProperties {
    let (delivery, message) = (delivery_properties(head), message_properties(head));
    // Qpid's clients also send fields that their programs have not set. Empty ones mean nothing.
    let text = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
    let bytes = |bytes: Option<&[u8]>| bytes.filter(|bytes| !bytes.is_empty()).map(<[u8]>::to_vec);
    let mut headers = to_properties(message.application_headers.unwrap_or_default());
    let mut taken = |name: &str| {
        let at = headers.iter().position(|(other, _)| other == name)?;
        headers.remove(at).1.as_bytes().map(<[u8]>::to_vec)
    };
    let message_id = taken(MESSAGE_ID);
    let message_uuid = message.message_id.filter(|_| message_id.is_none());
    let message_id = message_id.or_else(|| message_uuid.map(|id| hyphenated(id).into_bytes()));
    let kind = taken(KIND).map(|kind| String::from_utf8_lossy(&kind).into_owned());
    CommonProperties {
        content_type: text(message.content_type),
        content_encoding: text(message.content_encoding),
        correlation_id: bytes(message.correlation_id),
        reply_to: reply_route(&message),
        message_id,
        message_uuid,
        user_id: bytes(message.user_id),
        app_id: bytes(message.app_id),
        kind,
        timestamp: delivery.timestamp,
        timestamp_milliseconds: None,
        priority: delivery.priority.map(|priority| priority.0),
        time_to_live: delivery.ttl,
        headers,
    }
}

/// The exchange and routing key of `reply-to`, unless both are empty.
pub(super) fn reply_route(message: &MessageProperties<'_>) -> Option<(String, String)> {
    let ReplyTo { exchange, routing_key } = message.reply_to?;
    let (exchange, key) = (exchange.unwrap_or_default(), routing_key.unwrap_or_default());
    (!exchange.is_empty() || !key.is_empty()).then(|| (exchange.to_owned(), key.to_owned()))
}

/// Gives a JMS message of AMQP 1.0 the form in which the JMS client of AMQP 0-10 would have sent it.
fn follow_jms_conventions(common: &mut CommonProperties) {
    const ID: &[u8] = b"ID:";
    common.timestamp = common.timestamp_milliseconds;
    if common.content_type.as_deref() == Some(JAVA_OBJECT_1_0) {
        common.content_type = Some(JAVA_OBJECT_0_10.to_owned());
    }
    if let Some((_, subject)) = common.headers.iter().find(|(name, _)| name == SUBJECT) {
        let kind = vec![(JMS_TYPE_0_10.to_owned(), subject.clone())];
        put_added(&mut common.headers, kind);
    }
    // That client shows a message id as `ID:` and the UUID, and expects this text in a reply.
    if let Some(id) = &mut common.correlation_id
        && id.strip_prefix(UUID_PREFIX.as_bytes()).and_then(parse_uuid).is_some()
    {
        *id = [ID, &id[UUID_PREFIX.len()..]].concat();
    }
    if let Some(id) = &common.message_id
        && let Some(uuid) = id.strip_prefix(ID).and_then(parse_uuid)
    {
        common.message_uuid = Some(uuid);
        put_added(&mut common.headers, vec![(MESSAGE_ID.to_owned(), Value::text_or_bytes(id.clone()))]);
    }
}

/// Removes the properties that are too long for their types, because the encoder would truncate them. A
/// correlation id becomes a header, as it does for AMQP 0-9-1.
fn remove_oversized(common: &mut CommonProperties) {
    let (str8_max, vbin16_max) = (usize::from(u8::MAX), usize::from(u16::MAX));
    common.content_type.take_if(|text| text.len() > str8_max);
    common.content_encoding.take_if(|text| text.len() > str8_max);
    common.reply_to.take_if(|(exchange, key)| exchange.len().max(key.len()) > str8_max);
    common.user_id.take_if(|id| id.len() > vbin16_max);
    common.app_id.take_if(|id| id.len() > vbin16_max);
    if let Some(id) = common.correlation_id.take_if(|id| id.len() > vbin16_max) {
        put_added(&mut common.headers, vec![(LONG_CORRELATION_ID.to_owned(), Value::text_or_bytes(id))]);
    }
}

/// Writes the header segment of a message that came by another protocol.
pub(super) fn foreign_header(
    out: &mut Vec<u8>,
    message: &MessageView<'_>,
    told: DeliveryDetails<'_>,
    added: Vec<(String, Value)>,
    reader: &dyn HeadReader,
) {
    let mut common = reader.common(message.head);
    common.reply_to = common.reply_to.and_then(|_| reader.reply_route(message.head));
    if message.origin == Origin::Amqp100 && common.headers.iter().any(|(name, _)| name == JMS_INTERFACE) {
        follow_jms_conventions(&mut common);
    }
    remove_oversized(&mut common);
    if let Some(body) = told.converted {
        common.content_type = Some(body.content_type.to_owned());
    } else if reader.body_kind(message) == BodyKind::Sections {
        common.kind = Some(SECTIONS_KIND.to_owned());
    }
    let mode = if message.persistent { DeliveryMode::PERSISTENT } else { DeliveryMode::NON_PERSISTENT };
    let delivery = DeliveryProperties {
        redelivered: told.redelivered,
        // The JMS client closes its connection when it receives a priority that the specification does not define.
        priority: common.priority.map(|priority| DeliveryPriority(priority.min(DeliveryPriority::HIGHEST.0))),
        delivery_mode: Some(mode),
        ttl: told.time_to_live,
        timestamp: common.timestamp,
        exchange: Some(message.exchange),
        routing_key: Some(message.routing_key),
        ..DeliveryProperties::default()
    };
    delivery.put(out);
    let uuid = common.message_uuid.or_else(|| parse_uuid(common.message_id.as_deref()?));
    if let (None, Some(id)) = (uuid, common.message_id.take()) {
        put_added(&mut common.headers, vec![(MESSAGE_ID.to_owned(), Value::text_or_bytes(id))]);
    }
    if let Some(kind) = common.kind.take() {
        put_added(&mut common.headers, vec![(KIND.to_owned(), Value::Text(kind))]);
    }
    put_added(&mut common.headers, added);
    let headers = map_content(&common.headers);
    let reply_to = common
        .reply_to
        .as_ref()
        .map(|(exchange, key)| ReplyTo { exchange: Some(exchange), routing_key: Some(key) });
    let properties = MessageProperties {
        content_length: Some(told.converted.map_or(message.body.len(), |body| body.bytes.len()) as u64),
        message_id: uuid,
        correlation_id: common.correlation_id.as_deref(),
        reply_to,
        content_type: common.content_type.as_deref(),
        content_encoding: common.content_encoding.as_deref(),
        user_id: common.user_id.as_deref(),
        app_id: common.app_id.as_deref(),
        application_headers: (!common.headers.is_empty()).then(|| Map::from_content(&headers)),
    };
    properties.put(out);
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixed(CommonProperties);

    impl HeadReader for Fixed {
        fn header(&self, _: &[u8], _: &str) -> Option<Value> {
            None
        }
        fn headers(&self, _: &[u8]) -> Vec<(String, Value)> {
            Vec::new()
        }
        fn time_to_live(&self, _: &[u8]) -> Option<u64> {
            None
        }
        fn extra_keys(&self, _: &[u8], _: bool) -> Vec<String> {
            Vec::new()
        }
        fn priority(&self, _: &[u8]) -> u8 {
            0
        }
        fn common(&self, _: &[u8]) -> CommonProperties {
            self.0.clone()
        }
    }

    #[test]
    fn properties_come_back_from_common_words() {
        for id in ["any text", "00112233-4455-6677-8899-aabbccddeeff", "00112233-4455-6677-8899-AABBCCDDEEFF"]
        {
            let given = CommonProperties {
                content_type: Some("text/plain".to_owned()),
                content_encoding: Some("gzip".to_owned()),
                correlation_id: Some(b"c".to_vec()),
                reply_to: Some(("e".to_owned(), "k".to_owned())),
                message_id: Some(id.as_bytes().to_vec()),
                user_id: Some(b"ann".to_vec()),
                app_id: Some(b"app".to_vec()),
                kind: Some("quote".to_owned()),
                timestamp: Some(99),
                timestamp_milliseconds: None,
                message_uuid: parse_uuid(id.as_bytes()),
                priority: Some(4),
                time_to_live: Some(60_000),
                headers: vec![("a".to_owned(), Value::Int32(7))],
            };
            let mut header = Vec::new();
            let told =
                DeliveryDetails { redelivered: true, time_to_live: given.time_to_live, converted: None };
            foreign_header(&mut header, &MessageView::EMPTY, told, Vec::new(), &Fixed(given.clone()));
            assert_eq!(common(&header), given);
            assert!(delivery_properties(&header).redelivered);
        }
    }
}
