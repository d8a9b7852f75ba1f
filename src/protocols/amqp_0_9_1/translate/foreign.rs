//! Translates message properties between AMQP 0-9-1 and the form that all protocols share.
//!
//! The mapping is described in docs/clients/translation.md.

use super::fitting::table_within_limits;
use super::values::to_map;
use crate::spec::BasicProperties;
use fairlead_kernel::message::{HeadEdit, HeadReaders};
use fairlead_kernel::properties::{
    BodyKind, CommonProperties, LONG_CORRELATION_ID, LONG_MESSAGE_ID, SECTIONS_KIND,
};
use fairlead_kernel::{HeadReader, MessageView, Origin, Value};

/// Converts 0-9-1 properties to the common form.
pub(super) fn common(head: &[u8]) -> CommonProperties {
    let properties = BasicProperties::decode(head).unwrap_or_default();
    let text = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let bytes = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
    CommonProperties {
        content_type: text(properties.content_type),
        content_encoding: text(properties.content_encoding),
        correlation_id: bytes(properties.correlation_id),
        // In 0-9-1 a reply address is the name of a queue.
        reply_to: text(properties.reply_to).filter(|name| !name.is_empty()).map(|name| (String::new(), name)),
        message_id: bytes(properties.message_id),
        user_id: bytes(properties.user_id),
        app_id: bytes(properties.app_id),
        kind: text(properties.type_),
        timestamp: properties.timestamp,
        priority: properties.priority,
        time_to_live: super::HEAD_READER.time_to_live(head),
        headers: properties.headers.map(to_map).unwrap_or_default(),
        ..CommonProperties::default()
    }
}

/// Whether AMQP 1.0 consumers have added annotations to the message.
#[inline]
pub(crate) fn is_annotated(message: &MessageView<'_>) -> bool {
    message.overlay.is_some_and(|overlay| !overlay.annotations.is_empty())
}

/// Returns the 0-9-1 properties of a message of any protocol, with its annotations as headers.
pub(crate) fn translated_head(message: &MessageView<'_>, readers: &HeadReaders) -> Vec<u8> {
    let head = match message.origin {
        Origin::Amqp091 => message.head.to_vec(),
        origin => foreign_head(message, readers.of(origin)),
    };
    if !is_annotated(message) {
        return head;
    }
    let edit = HeadEdit { set: message.annotation_headers(readers), ..HeadEdit::default() };
    super::text_headers::edited(&head, &edit).unwrap_or(head)
}

/// Turns ids that are not short strings into headers, as RabbitMQ does.
fn move_long_ids(common: &mut CommonProperties) {
    for (name, id) in
        [(LONG_MESSAGE_ID, &mut common.message_id), (LONG_CORRELATION_ID, &mut common.correlation_id)]
    {
        if let Some(id) = id.take_if(|id| id.len() > usize::from(u8::MAX) || str::from_utf8(id).is_err()) {
            common.headers.retain(|(other, _)| other != name);
            common.headers.push((name.to_owned(), Value::text_or_bytes(id)));
        }
    }
}

fn foreign_head(message: &MessageView<'_>, reader: &dyn HeadReader) -> Vec<u8> {
    let mut common = reader.common(message.head);
    if message.origin == Origin::Amqp100 {
        move_long_ids(&mut common);
    }
    if reader.body_kind(message) == BodyKind::Sections {
        common.kind = Some(SECTIONS_KIND.to_owned());
    }
    let headers = table_within_limits(&common.headers);
    let expiration = common.time_to_live.map(|milliseconds| milliseconds.to_string());
    let reply_to = common.reply_to.map(|(exchange, key)| match exchange.as_str() {
        "" => key,
        exchange => format!("{exchange}/{key}"),
    });
    let properties = BasicProperties {
        content_type: short(common.content_type.as_deref().map(str::as_bytes)),
        content_encoding: short(common.content_encoding.as_deref().map(str::as_bytes)),
        headers: (!common.headers.is_empty()).then(|| headers.as_table()),
        delivery_mode: Some(if message.persistent { 2 } else { 1 }),
        priority: common.priority,
        correlation_id: short(common.correlation_id.as_deref()),
        reply_to: short(reply_to.as_deref().map(str::as_bytes)),
        expiration: expiration.as_deref().map(str::as_bytes),
        message_id: short(common.message_id.as_deref()),
        timestamp: common.timestamp,
        type_: short(common.kind.as_deref().map(str::as_bytes)),
        user_id: short(common.user_id.as_deref()),
        app_id: short(common.app_id.as_deref()),
        reserved: None,
    };
    let mut head = Vec::new();
    properties.encode(&mut head);
    head
}

/// Leaves out what does not fit into a short string.
fn short(bytes: Option<&[u8]>) -> Option<&[u8]> {
    bytes.filter(|bytes| bytes.len() <= usize::from(u8::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::translate::table_of;

    #[test]
    fn properties_come_back_from_common_words() {
        let headers = [("a".to_owned(), Value::Int32(7)), ("b".to_owned(), Value::Text("x".to_owned()))];
        let table = table_of(&headers);
        let properties = BasicProperties {
            content_type: Some(b"text/plain"),
            headers: Some(table.as_table()),
            delivery_mode: Some(2),
            priority: Some(4),
            correlation_id: Some(b"c"),
            reply_to: Some(b"answers"),
            expiration: Some(b"60000"),
            message_id: Some(b"m"),
            timestamp: Some(99),
            type_: Some(b"quote"),
            user_id: Some(b"ann"),
            app_id: Some(b"app"),
            ..BasicProperties::default()
        };
        let mut head = Vec::new();
        properties.encode(&mut head);
        let message = MessageView { persistent: true, head: &head, ..MessageView::EMPTY };
        assert_eq!(foreign_head(&message, &super::super::HEAD_READER), head);
    }
}
