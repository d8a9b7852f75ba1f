//! Assembles a delivered or returned AMQP 0-9-1 message from its frames.

use super::socket::malformed;
use super::unreadable;
use crate::pump::end::{Event, Failure};
use bytes::Bytes;
use fairlead_amqp_0_9_1::codec::{DecodeError, Payload, Reader, properties};
use fairlead_kernel::{ConnectionId, Message, Origin};
use std::sync::Arc;

/// The class and method ids of `basic.deliver`.
pub(super) const DELIVER: [u8; 4] = [0, 60, 0, 60];
/// The most memory that is reserved for a body before it arrives, in bytes.
const MAX_RESERVED: u64 = 1 << 20;

/// A message whose content is arriving.
#[derive(Default)]
pub(super) struct Arriving {
    /// The delivery tag. A returned message has none.
    pub(super) tag: Option<u64>,
    exchange: Box<str>,
    routing_key: Box<str>,
    has_invalid_address: bool,
    head: Bytes,
    body: Vec<u8>,
    /// The bytes of the body that have not arrived. `None` before the content header.
    missing: Option<u64>,
    /// The event for a message whose body is skipped.
    held: Option<Event>,
}

impl Arriving {
    pub(super) fn returned(exchange: &str, routing_key: &str) -> Arriving {
        Arriving { exchange: exchange.into(), routing_key: routing_key.into(), ..Arriving::default() }
    }

    /// Decodes the arguments of `basic.deliver`. Unlike the codec, RabbitMQ allows names that are not UTF-8.
    pub(super) fn delivered(arguments: &[u8]) -> Result<Arriving, DecodeError> {
        let mut reader = Reader::new(arguments);
        let (_consumer, tag, _redelivered) = (reader.shortstr_bytes()?, reader.longlong()?, reader.octet()?);
        let mut has_invalid_address = false;
        let [exchange, routing_key] = [reader.shortstr_bytes()?, reader.shortstr_bytes()?].map(|name| {
            let text = str::from_utf8(name);
            has_invalid_address |= text.is_err();
            text.map_or_else(|_| name.escape_ascii().to_string().into(), Box::<str>::from)
        });
        Ok(Arriving { tag: Some(tag), exchange, routing_key, has_invalid_address, ..Arriving::default() })
    }

    /// Adds a content frame. The limits are in bytes.
    pub(super) fn add(
        &mut self,
        payload: Payload<'_>,
        max_head: usize,
        max_body: u64,
    ) -> Result<(), Failure> {
        match (payload, self.missing) {
            (Payload::Header { body_size, properties, .. }, None) => {
                self.missing = Some(body_size);
                if body_size > max_body {
                    self.held = Some(unreadable::large_body(max_body));
                } else if properties.len() > max_head {
                    self.held = Some(unreadable::large_head(max_head));
                } else {
                    self.head = Bytes::copy_from_slice(properties);
                    self.body.reserve_exact(body_size.min(MAX_RESERVED) as usize);
                }
            }
            (Payload::Body(part), Some(missing)) if part.len() as u64 <= missing => {
                self.missing = Some(missing - part.len() as u64);
                if self.held.is_none() {
                    self.body.extend_from_slice(part);
                }
            }
            _ => return Err(malformed(())),
        }
        Ok(())
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing == Some(0)
    }

    pub(super) fn into_event(self) -> Event {
        if let Some(held) = self.held {
            return held;
        }
        let scanned = properties::scan(&self.head).ok();
        let message = Arc::new(Message {
            origin: Origin::Amqp091,
            persistent: scanned.is_none_or(|it| it.delivery_mode == Some(2)),
            publisher: ConnectionId(0),
            exchange: self.exchange,
            routing_key: self.routing_key,
            head: if scanned.is_some() { self.head } else { unreadable::wrapped(&self.head) },
            body: vec![self.body.into()],
            overlay: None,
        });
        match (self.tag, scanned) {
            (None, _) => Event::Returned(message),
            (_, None) => Event::Malformed(message, unreadable::PROPERTIES),
            _ if self.has_invalid_address => Event::Malformed(message, unreadable::ADDRESS),
            _ => Event::Delivery(message),
        }
    }
}
