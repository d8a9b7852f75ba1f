//! Messages that a bridge receives from another broker, or sends to one.

use super::changes::Changes;
use super::sections::{Sections, entries};
use super::values::short_text;
use super::{MessageError, names, parse};
use bytes::Bytes;
use fairlead_kernel::message::HeadEdit;
use fairlead_kernel::{Body, ConnectionId, Message, MessageView, Origin, Time};
use std::borrow::Cow;

/// Creates a message from the bytes that another broker has delivered. If that broker does not report a routing key,
/// the subject takes its place.
pub fn received_message(bytes: &Bytes) -> Result<Message, MessageError> {
    // The other broker has applied the delivery time already, so none is too far ahead.
    let incoming = parse(bytes, Time(u64::MAX))?;
    let head = match incoming.head {
        Cow::Borrowed(head) => bytes.slice_ref(head),
        Cow::Owned(head) => head.into(),
    };
    let annotations = entries(Sections::split(&head).annotations);
    let text = |name| annotations.get(name).and_then(short_text);
    let subject = incoming.subject.filter(|subject| subject.len() <= usize::from(u8::MAX));
    Ok(Message {
        origin: Origin::Amqp100,
        persistent: incoming.durable,
        publisher: ConnectionId(0),
        exchange: text(names::EXCHANGE).unwrap_or_default().into(),
        routing_key: text(names::ROUTING_KEY).or(subject).unwrap_or_default().into(),
        head,
        body: vec![bytes.slice_ref(incoming.body)],
        overlay: None,
    })
}

/// An edited copy of a head, without the details of its previous delivery.
#[must_use]
pub fn republished_head(head: &[u8], edit: &HeadEdit, keeps_user_id: bool) -> Vec<u8> {
    let mut changes = Changes::new(head);
    (changes.header.first_acquirer, changes.header.delivery_count) = (None, None);
    changes.remove_annotation(names::EXCHANGE);
    changes.remove_annotation(names::ROUTING_KEY);
    changes.properties.user_id.take_if(|id| !keeps_user_id && !id.is_empty());
    changes.edit(edit);
    changes.to_head()
}

/// A copy of a head with this destination address, for a link without a target.
#[must_use]
pub fn with_to(head: &[u8], address: &str) -> Vec<u8> {
    let mut changes = Changes::new(head);
    changes.properties.to = Some(address);
    changes.to_head()
}

/// Like [`super::encode_delivery`] for an AMQP 1.0 message without an overlay, but adds nothing to it.
pub fn encode_stored<'a>(message: &MessageView<'a>, prefix: &mut Vec<u8>) -> (Body<'a>, &'a [u8]) {
    let sections = Sections::split(message.head);
    prefix.extend_from_slice(sections.header);
    prefix.extend_from_slice(sections.annotations);
    sections.put_bare(prefix);
    (message.body, sections.footer)
}
