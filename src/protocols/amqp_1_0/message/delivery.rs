//! Encodes a stored message of any protocol for a consumer.

use super::changes::Changes;
use super::sections::{Sections, entries};
use super::{MILLISECOND, deaths, foreign, names};
use crate::codec::{Encoded, Writer, code};
use crate::spec::{Header, descriptor};
use bytes::Bytes;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::session::Delivery;
use fairlead_kernel::stream::OFFSET;
use fairlead_kernel::{Body, MessageView, Origin, Overlay, Time, Value};

/// Appends the start of a delivered message to `prefix`. The returned body and footer follow it, in this order.
#[inline]
pub fn encode_delivery<'a>(
    delivery: &Delivery<'a>,
    readers: &HeadReaders,
    now: Time,
    prefix: &mut Vec<u8>,
) -> (Body<'a>, &'a [u8]) {
    let message = &delivery.message;
    if message.origin != Origin::Amqp100 || message.overlay.is_some() {
        return encode_changed(delivery, readers, now, prefix);
    }
    let sections = Sections::split(message.head);
    put_prefix(&sections, delivery, now, prefix);
    (message.body, sections.footer)
}

#[inline(never)]
fn encode_changed<'a>(
    delivery: &Delivery<'a>,
    readers: &HeadReaders,
    now: Time,
    prefix: &mut Vec<u8>,
) -> (Body<'a>, &'a [u8]) {
    let message = &delivery.message;
    let (head, body) = shown_message(message, readers);
    put_prefix(&Sections::split(&head), delivery, now, prefix);
    match body {
        Some(body) => {
            prefix.extend_from_slice(&body);
            (Body::Slice(&[]), &[])
        }
        None if message.origin == Origin::Amqp100 => (message.body, Sections::split(message.head).footer),
        None => (message.body, &[]),
    }
}

/// The AMQP 1.0 head of a message of any protocol, including its overlay, and the body if it differs from the stored one.
#[must_use]
pub fn shown_message(message: &MessageView<'_>, readers: &HeadReaders) -> (Vec<u8>, Option<Bytes>) {
    let (head, body) = match message.origin {
        Origin::Amqp100 => (message.head.to_vec(), None),
        origin => foreign::translate(message, readers.of(origin)),
    };
    (message.overlay.map(|overlay| with_overlay(&head, overlay)).unwrap_or(head), body)
}

fn with_overlay(head: &[u8], overlay: &Overlay) -> Vec<u8> {
    let headers: Vec<_> = overlay.headers.iter().map(|(name, value)| (name, Value::from(value))).collect();
    let mut changes = Changes::new(head);
    for (name, value) in &overlay.annotations {
        changes.annotate(&**name, |writer| writer.encoded(Encoded(value)));
    }
    if overlay.expiry_removed {
        changes.header.ttl = None;
        changes.remove_annotation(names::LONG_TTL);
        // This changes the bare message. Otherwise Qpid JMS would discard every expired dead letter on arrival.
        changes.properties.absolute_expiry_time.take_if(|time| *time != 0);
    }
    if overlay.extra_keys_removed {
        changes.remove_annotation(names::EXTRA_KEYS);
    }
    deaths::annotate(&mut changes, &overlay.deaths, overlay.first_death.as_ref());
    headers.iter().for_each(|(name, value)| changes.replace_header(name, value));
    changes.to_head()
}

#[inline]
fn put_prefix(sections: &Sections<'_>, delivery: &Delivery<'_>, now: Time, out: &mut Vec<u8>) {
    put_header(sections.read_header().priority, delivery, now, out);
    out.extend_from_slice(&[code::DESCRIBED, code::SMALL_ULONG, descriptor::MESSAGE_ANNOTATIONS as u8]);
    let offset = delivery.sequence.stream_offset();
    Writer::new(out).map(|map| {
        for (key, value) in entries(sections.annotations) {
            let name = key.value().as_text();
            if !matches!(name, Some(names::EXCHANGE | names::ROUTING_KEY))
                && (offset.is_none() || name != Some(OFFSET))
            {
                map.encoded(key);
                map.encoded(value);
            }
        }
        map.symbol(names::EXCHANGE);
        map.string(delivery.message.exchange);
        map.symbol(names::ROUTING_KEY);
        map.string(delivery.message.routing_key);
        if let Some(offset) = offset {
            map.symbol(OFFSET);
            map.long(offset.cast_signed());
        }
    });
    sections.put_bare(out);
}

#[inline]
fn put_header(priority: Option<u8>, delivery: &Delivery<'_>, now: Time, out: &mut Vec<u8>) {
    let (durable, is_first) = (delivery.message.persistent, !delivery.redelivered);
    if priority.is_none() && delivery.expires.0 == 0 && delivery.delivery_count == 0 {
        // The usual header has a fixed size, so it needs no encoder.
        let flag = |is_set| if is_set { code::TRUE } else { code::FALSE };
        out.extend_from_slice(&[
            code::DESCRIBED,
            code::SMALL_ULONG,
            descriptor::HEADER as u8,
            code::LIST_8,
            5,
            4,
        ]);
        return out.extend_from_slice(&[flag(durable), code::NULL, code::NULL, flag(is_first)]);
    }
    // Clients take 0 as no limit. A time beyond the field's 49 days is omitted, so that none expires a message early.
    let left = (delivery.expires.0.saturating_sub(now.0) / MILLISECOND).max(1);
    Writer::new(out).composite(&Header {
        durable: Some(durable),
        priority,
        ttl: left.try_into().ok().filter(|_| delivery.expires.0 != 0),
        first_acquirer: Some(is_first),
        delivery_count: Some(delivery.delivery_count.into()),
    });
}
