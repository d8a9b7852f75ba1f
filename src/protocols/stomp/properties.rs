//! Translates between the headers of SEND and MESSAGE, and the properties of AMQP 0-9-1.

use crate::Fault;
use crate::destination::{REPLY_PREFIX, put_destination, put_encoded};
use crate::frame::{Head, Writer, invalid_header, number};
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::BasicProperties;
use fairlead_amqp_0_9_1::translate::{delivered_properties, header_text};
use fairlead_kernel::Origin;
use fairlead_kernel::delay::{DELIVERY_DELAY, DELIVERY_TIME, EXCHANGE_DELAY};
use fairlead_kernel::message::{HeadReaders, MessageView};
use fairlead_kernel::session::Delivery;
use std::collections::BTreeSet;

/// The headers that describe a frame, or stand for a property. They are never the message's own headers.
fn is_protocol_header(name: &str) -> bool {
    matches!(
        name,
        "destination"
            | "content-length"
            | "receipt"
            | "transaction"
            | "subscription"
            | "message-id"
            | "ack"
            | "redelivered"
            | "persistent"
            | "content-type"
            | "content-encoding"
            | "priority"
            | "correlation-id"
            | "reply-to"
            | "expiration"
            | "timestamp"
            | "type"
            | "user-id"
            | "app-id"
            | "amqp-message-id"
    )
}

/// Encodes the properties of a SEND frame. `reply_to` replaces the header of that name.
pub(crate) fn encode(head: &Head<'_>, reply_to: Option<&str>, out: &mut Vec<u8>) -> Result<(), Fault> {
    if head.get("message-id").is_some() {
        return Err("SEND must not have the header 'message-id'; use 'amqp-message-id'".into());
    }
    let (mut table, mut names) = (TableWriter::new(), BTreeSet::new());
    for (name, text) in
        head.headers.iter().filter(|(name, _)| !is_protocol_header(name) && names.insert(name))
    {
        match &**name {
            DELIVERY_TIME | DELIVERY_DELAY | EXCHANGE_DELAY => table.put_i64(name, number(name, text)?),
            _ if name.len() > 255 => {
                return Err(format!("the name of the header '{name:.100}' has more than 255 bytes").into());
            }
            _ => table.put_str(name, text),
        };
    }
    let short = |name| match head.get(name) {
        Some(text) if text.len() > 255 => Err(invalid_header(name, text, "at most 255 bytes")),
        text => Ok(text.map(str::as_bytes)),
    };
    let properties = BasicProperties {
        content_type: short("content-type")?,
        content_encoding: short("content-encoding")?,
        headers: Some(table.as_table()).filter(|table| !table.is_empty()),
        delivery_mode: head.flag("persistent")?.map(|is_persistent| 1 + u8::from(is_persistent)),
        priority: head.number("priority")?,
        correlation_id: short("correlation-id")?,
        reply_to: reply_to.map(str::as_bytes).or(short("reply-to")?),
        expiration: short("expiration")?,
        message_id: short("amqp-message-id")?,
        timestamp: head.number("timestamp")?,
        type_: short("type")?,
        user_id: short("user-id")?,
        app_id: short("app-id")?,
        reserved: None,
    };
    properties.encode(out);
    Ok(())
}

/// Writes the reply address as a destination. `text` is the property of AMQP 0-9-1, which is ambiguous or missing for
/// a message of another protocol.
fn write_reply_to(
    frame: &mut Writer<'_>,
    text: Option<&str>,
    message: &MessageView<'_>,
    readers: &HeadReaders,
) {
    let text = match message.origin {
        Origin::Amqp091 if text.is_none() => return,
        Origin::Amqp091 => text,
        _ => None,
    };
    let route = readers.of(message.origin).reply_route(message.head);
    let can_exist = |(exchange, key): &(String, String)| (1..=255).contains(&exchange.len().max(key.len()));
    let Some((exchange, key)) = route.filter(can_exist) else { return };
    match text {
        // The publisher's own destination is kept, because `/queue/` also creates the queue.
        Some(text) if text.starts_with('/') && text != key => frame.header("reply-to", text),
        _ if exchange.is_empty() => frame.plain("reply-to", |out| put_encoded(out, REPLY_PREFIX, &key)),
        _ => frame.plain("reply-to", |out| put_destination(out, &exchange, &key)),
    };
}

/// Writes the properties of a delivery as headers. Values that are not text or numbers are left out.
pub(crate) fn write(frame: &mut Writer<'_>, delivery: &Delivery<'_>, readers: &HeadReaders) {
    let count = Some(delivery.delivery_count).filter(|count| delivery.tell_delivery_count && *count > 0);
    let head = delivered_properties(&delivery.message, readers, count);
    let properties = BasicProperties::decode(&head).unwrap_or_default();
    let text = |bytes| str::from_utf8(bytes).ok();
    if let Some(offset) = delivery.sequence.stream_offset() {
        frame.number(fairlead_kernel::stream::OFFSET, offset);
    }
    for (name, value) in [
        ("content-type", properties.content_type),
        ("content-encoding", properties.content_encoding),
        ("persistent", properties.delivery_mode.map(|mode| if mode == 2 { &b"true"[..] } else { b"false" })),
        ("correlation-id", properties.correlation_id),
        ("expiration", properties.expiration),
        ("amqp-message-id", properties.message_id),
        ("type", properties.type_),
        ("user-id", properties.user_id),
        ("app-id", properties.app_id),
    ] {
        if let Some(value) = value.and_then(text) {
            frame.header(name, value);
        }
    }
    for (name, value) in
        [("priority", properties.priority.map(u64::from)), ("timestamp", properties.timestamp)]
    {
        if let Some(value) = value {
            frame.number(name, value);
        }
    }
    write_reply_to(frame, properties.reply_to.and_then(text), &delivery.message, readers);
    for (name, value) in properties
        .headers
        .unwrap_or_default()
        .iter()
        .filter(|(name, _)| !name.is_empty() && !is_protocol_header(name))
    {
        if let Some(value) = header_text(value) {
            frame.header(name, &value);
        }
    }
}
