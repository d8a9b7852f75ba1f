//! The header segments of messages that a bridge receives from another broker, or sends to one.

use super::bodies::converted_body;
use super::heads::{
    DeliveryDetails, delivery_properties, inspect, message_properties, put_delivered_header, structs,
};
use super::text_headers::edited_headers;
use crate::codec::writer::put_struct32;
use crate::codec::{DecodeError, Map};
use crate::spec::message::{DeliveryProperties, MessageProperties};
use bytes::Bytes;
use fairlead_kernel::message::{HeadEdit, HeadReaders, Message, MessageView};
use fairlead_kernel::{ConnectionId, Origin};

/// Creates a message from the header segment and the body that another broker has delivered.
///
/// # Errors
/// The header segment is malformed.
pub fn received_message(head: Bytes, body: Vec<Bytes>) -> Result<Message, DecodeError> {
    let facts = inspect(&head)?;
    Ok(Message {
        origin: Origin::Amqp010,
        persistent: facts.persistent,
        publisher: ConnectionId(0),
        exchange: delivery_properties(&head).exchange.unwrap_or_default().into(),
        routing_key: facts.routing_key.into(),
        head,
        body,
        overlay: None,
    })
}

/// The header segment that a consumer would get, with the time to live that the publisher gave, and the body if it
/// differs from the stored one.
#[must_use]
pub fn shown_message(message: &MessageView<'_>, readers: &HeadReaders) -> (Vec<u8>, Option<Bytes>) {
    let expires = message.overlay.is_none_or(|overlay| !overlay.expiry_removed);
    let time_to_live = readers.of(message.origin).time_to_live(message.head).filter(|_| expires);
    let mut head = Vec::with_capacity(message.head.len() + 64);
    let converted = converted_body(message, readers);
    let details = DeliveryDetails { redelivered: false, time_to_live, converted: converted.as_ref() };
    put_delivered_header(&mut head, message, details, readers);
    (head, converted.map(|body| body.bytes))
}

/// A copy of a header segment for publishing with this routing key, and with the headers that `edit` leaves.
#[must_use]
pub fn republished_head(head: &[u8], routing_key: &str, keeps_user_id: bool, edit: &HeadEdit) -> Vec<u8> {
    let mut out = Vec::with_capacity(head.len() + 128);
    let delivery = delivery_properties(head);
    DeliveryProperties { routing_key: Some(routing_key), exchange: None, redelivered: false, ..delivery }
        .put(&mut out);
    let properties = message_properties(head);
    let headers = edited_headers(properties.application_headers.unwrap_or_default(), edit);
    let user_id = properties.user_id.filter(|_| keeps_user_id);
    MessageProperties { application_headers: Some(Map::from_content(&headers)), user_id, ..properties }
        .put(&mut out);
    let is_other = |code| ![DeliveryProperties::CODE, MessageProperties::CODE, 0].contains(&code);
    structs(head)
        .map_while(Result::ok)
        .filter(|it| is_other(it.code))
        .for_each(|it| put_struct32(&mut out, it));
    out
}
