//! The events for deliveries that cannot be read. None of them ends the connection, because the source would then
//! count a failed delivery for every message in the window.

use crate::pump::end::Event;
use bytes::Bytes;
use fairlead_amqp_0_9_1::codec::{TableWriter, Value};
use fairlead_amqp_0_9_1::spec::BasicProperties;

pub(super) const PROPERTIES: &str =
    "the properties cannot be decoded; they are in the header x-bridge-properties";
pub(super) const ADDRESS: &str =
    "the exchange or the routing key is not UTF-8; the headers have them with escapes";
pub(super) const SECTIONS: &str = "the message cannot be decoded; its sections are in the body";

pub(super) fn large_body(limit: u64) -> Event {
    Event::Held(format!("a message is larger than {limit} bytes (limits.incomplete_message_bytes)"))
}

pub(super) fn large_head(limit: usize) -> Event {
    Event::Held(format!("a message has more than {limit} bytes of properties"))
}

/// AMQP 0-9-1 properties that hold undecodable ones in a header. RabbitMQ, for example, allows deeper nesting than this
/// broker.
pub(super) fn wrapped(malformed: &[u8]) -> Bytes {
    let (mut headers, mut head) = (TableWriter::new(), Vec::new());
    headers.put("x-bridge-properties", Value::Bytes(malformed));
    BasicProperties { headers: Some(headers.as_table()), delivery_mode: Some(2), ..Default::default() }
        .encode(&mut head);
    head.into()
}
