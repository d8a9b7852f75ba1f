//! Translates between the properties of MQTT and those of AMQP 0-9-1, with which every message is stored.
//!
//! The mapping is RabbitMQ's. Headers that begin with `x-mqtt-` carry what it cannot express.

use crate::Fault;
use crate::codec::primitives::Reader;
use crate::codec::publish::Properties;
use crate::fault::reason;
use crate::owner::Position;
use crate::topic::swapped;
use fairlead_amqp_0_9_1::codec::{Table, TableWriter, Value};
use fairlead_amqp_0_9_1::spec::BasicProperties;
use fairlead_amqp_0_9_1::translate::header_text;
use fairlead_kernel::delay::{DELIVERY_DELAY, DELIVERY_TIME, EXCHANGE_DELAY};
use fairlead_kernel::extensions::TRACE_HEADER;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::properties::{LONG_CORRELATION_ID, MQTT_RETAIN as RETAIN, REPLY_TO_TOPIC};
use fairlead_kernel::settings::deduplication::MOVED_FROM;
use fairlead_kernel::topology::TOPICS;
use fairlead_kernel::{MessageView, Origin};
use std::collections::BTreeSet;

const OWN_PREFIX: &str = "x-mqtt-";
/// The QoS, if it is 2. Otherwise the delivery mode tells it.
const QOS: &str = "x-mqtt-qos";
/// The client id of a publisher that has a subscription with No Local.
const PUBLISHER: &str = "x-mqtt-publisher";
/// The encoded properties, if the mapping has lost some of them.
const EXACT: &str = "x-mqtt-properties";
/// The place of a stored retained message in the order of its owner.
const POSITION: &str = "x-mqtt-position";

/// The headers that bridges add for their own use.
const OF_BRIDGES: [&str; 3] = [TRACE_HEADER, "x-bridge-fingerprint", MOVED_FROM];

/// The most bytes of properties. Stored twice, they still fit into AMQP's default frame.
const MAX_PROPERTIES: usize = 48 * 1024;

/// The heads of messages with QoS 0 and 1 that have no properties: only the delivery mode.
const PLAIN: [[u8; 3]; 2] = [[0x10, 0, 1], [0x10, 0, 2]];

/// What a head says apart from its [`Properties`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Marks<'a> {
    pub(crate) qos: u8,
    pub(crate) retain: bool,
    pub(crate) publisher: Option<&'a str>,
}

fn is_reserved(name: &str) -> bool {
    name.starts_with(OWN_PREFIX) || matches!(name, REPLY_TO_TOPIC | LONG_CORRELATION_ID)
}

/// Appends the head of a message. `expiry` is in seconds.
pub(crate) fn encode(
    marks: Marks<'_>,
    properties: &Properties<'_>,
    expiry: Option<u32>,
    out: &mut Vec<u8>,
) -> Result<(), Fault> {
    if let (Marks { qos: qos @ (0 | 1), retain: false, publisher: None }, None) = (marks, expiry)
        && *properties == Properties::default()
    {
        out.extend_from_slice(&PLAIN[usize::from(qos)]);
        return Ok(());
    }
    let (mut table, mut exact) = (TableWriter::new(), Vec::new());
    properties.write(&mut exact);
    if exact.len() > MAX_PROPERTIES {
        return Err(Fault::new(
            reason::IMPLEMENTATION_SPECIFIC,
            format!("the properties of the message have more than {MAX_PROPERTIES} bytes"),
        ));
    }
    let content_type = properties.content_type.filter(|text| text.len() <= 255);
    let correlation_id = properties
        .correlation_data
        .filter(|data| data.len() <= 255 && str::from_utf8(data).is_ok_and(|text| !text.contains('\0')));
    let is_exact = put_user_properties(&mut table, &properties.user)
        && content_type == properties.content_type
        && properties.is_text.is_none();
    if let (Some(data), None) = (properties.correlation_data, correlation_id) {
        table.put(LONG_CORRELATION_ID, Value::LongString(data));
    }
    if let Some(topic) = properties.response_topic {
        table.put_str(REPLY_TO_TOPIC, &swapped(topic));
    }
    for (name, value) in [
        (QOS, (marks.qos == 2).then_some(Value::Int8(2))),
        (RETAIN, marks.retain.then_some(Value::Boolean(true))),
        (PUBLISHER, marks.publisher.map(|id| Value::LongString(id.as_bytes()))),
        (EXACT, (!is_exact).then_some(Value::Bytes(&exact))),
    ] {
        if let Some(value) = value {
            table.put(name, value);
        }
    }
    let expiration = expiry.map(|seconds| {
        (u64::from(seconds) * 1000).min(fairlead_kernel::settings::EXPIRY_MAX.unsigned_abs()).to_string()
    });
    let head = BasicProperties {
        content_type: content_type.map(str::as_bytes),
        headers: Some(table.as_table()).filter(|table| !table.is_empty()),
        delivery_mode: Some(1 + u8::from(marks.qos > 0)),
        correlation_id,
        expiration: expiration.as_deref().map(str::as_bytes),
        ..BasicProperties::default()
    };
    head.encode(out);
    Ok(())
}

/// Returns false if the headers do not represent the properties exactly.
fn put_user_properties(table: &mut TableWriter, user: &[(&str, &str)]) -> bool {
    let (mut names, mut is_exact) = (BTreeSet::new(), true);
    for &(name, text) in user {
        // CC and BCC would be further routing keys.
        if is_reserved(name) || matches!(name, "" | "CC" | "BCC") || name.len() > 255 || !names.insert(name) {
            is_exact = false;
        } else if let (DELIVERY_TIME | DELIVERY_DELAY | EXCHANGE_DELAY, Ok(number)) =
            (name, text.parse::<i64>())
        {
            is_exact &= number.to_string() == text;
            table.put_i64(name, number);
        } else {
            is_exact &= !OF_BRIDGES.contains(&name);
            table.put_str(name, text);
        }
    }
    is_exact
}

/// The head with which a retained message is stored.
pub(crate) fn with_position(head: &[u8], position: Position) -> Vec<u8> {
    let (properties, mut added, mut out) = (
        BasicProperties::decode(head).unwrap_or_default(),
        TableWriter::new(),
        Vec::with_capacity(head.len() + 48),
    );
    added.put(
        POSITION,
        Value::Bytes([position.series, position.sequence].map(u64::to_be_bytes).as_flattened()),
    );
    let headers = [properties.headers.unwrap_or_default().as_bytes(), added.as_table().as_bytes()].concat();
    BasicProperties { headers: Some(Table::from_validated(&headers)), ..properties }.encode(&mut out);
    out
}

/// The head of a stored message.
pub(crate) struct Head<'a> {
    pub(crate) marks: Marks<'a>,
    /// `None` if the head has nothing but a delivery mode.
    rest: Option<Box<BasicProperties<'a>>>,
}

impl<'a> Head<'a> {
    #[inline]
    pub(crate) fn read(head: &'a [u8]) -> Head<'a> {
        match *head {
            [0x10, 0, mode] => {
                Head { marks: Marks { qos: u8::from(mode == 2), ..Marks::default() }, rest: None }
            }
            _ => Head::decode(head),
        }
    }

    fn decode(head: &'a [u8]) -> Head<'a> {
        let rest = BasicProperties::decode(head).unwrap_or_default();
        let mut marks = Marks { qos: u8::from(rest.delivery_mode == Some(2)), ..Marks::default() };
        for (name, value) in rest.headers.unwrap_or_default().iter() {
            match name {
                QOS if marks.qos == 1 && value.as_integer() == Some(2) => marks.qos = 2,
                RETAIN => marks.retain = value.as_bool() == Some(true),
                PUBLISHER => marks.publisher = value.as_str(),
                _ => {}
            }
        }
        Head { marks, rest: Some(Box::new(rest)) }
    }

    /// Reads what [`with_position`] has added.
    pub(crate) fn position(&self) -> Option<Position> {
        let Value::Bytes(bytes) = self.rest.as_ref()?.headers?.get(POSITION)? else { return None };
        let (&[series, sequence], []) = bytes.as_chunks::<8>() else { return None };
        Some(Position { series: u64::from_be_bytes(series), sequence: u64::from_be_bytes(sequence) })
    }

    /// The routing key of the reply address of `message`, if that address is a topic. This head is the translation of
    /// `message`, which omits a long address.
    #[inline]
    pub(crate) fn reply_key(&self, message: &MessageView<'_>, readers: &HeadReaders) -> Option<String> {
        if message.origin == Origin::Amqp091 {
            self.rest.as_ref()?.reply_to?;
        }
        let (exchange, key) = readers.of(message.origin).reply_route(message.head)?;
        (exchange == TOPICS).then_some(key)
    }

    /// Appends the properties for a subscriber with MQTT 5, without the expiry interval.
    #[inline]
    pub(crate) fn put_properties(&self, reply_key: Option<&str>, out: &mut Vec<u8>) {
        match &self.rest {
            Some(head) => put_properties(head, reply_key, out),
            None if reply_key.is_some() => put_properties(&BasicProperties::default(), reply_key, out),
            None => {}
        }
    }
}

fn put_properties(head: &BasicProperties<'_>, reply_key: Option<&str>, out: &mut Vec<u8>) {
    let headers = head.headers.unwrap_or_default();
    let bytes_of = |name| match headers.get(name)? {
        Value::LongString(bytes) | Value::Bytes(bytes) => Some(bytes),
        _ => None,
    };
    if let Some(bytes) = bytes_of(EXACT) {
        // Any AMQP client can set this header, so it is checked.
        let mut exact = Properties::default();
        if Reader(bytes).each_property(|id, value| exact.read(id, value)).is_ok() {
            return exact.write(out);
        }
    }
    let key = headers.get(REPLY_TO_TOPIC).and_then(|value| value.as_str()).or(reply_key);
    // Replacing a wildcard, as in the topic of a delivery, would send the reply elsewhere.
    let response_topic = key.map(swapped).filter(|topic| !topic.contains(['+', '#']));
    let texts: Vec<_> = headers
        .iter()
        .filter(|(name, _)| !is_reserved(name) && !OF_BRIDGES.contains(name))
        .filter_map(|(name, value)| Some((name, header_text(value)?)))
        .collect();
    let properties = Properties {
        is_text: None,
        content_type: head.content_type.and_then(|bytes| str::from_utf8(bytes).ok()),
        response_topic: response_topic.as_deref(),
        correlation_data: head.correlation_id.or_else(|| bytes_of(LONG_CORRELATION_ID)),
        user: texts.iter().map(|(name, text)| (*name, &**text)).collect(),
    };
    properties.write(out);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_and_properties_return_unchanged() {
        let plain = Properties::default();
        let mapped = Properties {
            content_type: Some("a"),
            response_topic: Some("b/c.d"),
            correlation_data: Some(b"\xff"),
            user: vec![("e", "f")],
            ..plain.clone()
        };
        let inexact = Properties {
            is_text: Some(true),
            user: vec![("a", "1"), ("a", "2"), (QOS, "2"), (EXCHANGE_DELAY, "+7")],
            ..plain.clone()
        };
        for properties in [plain, mapped, inexact] {
            for (qos, retain, publisher) in
                [(0, false, None), (1, false, None), (2, false, None), (0, true, Some("id"))]
            {
                let (marks, mut head, mut sent, mut received) =
                    (Marks { qos, retain, publisher }, Vec::new(), Vec::new(), Vec::new());
                encode(marks, &properties, None, &mut head).unwrap();
                properties.write(&mut sent);
                Head::read(&head).put_properties(None, &mut received);
                assert_eq!(
                    (Head::read(&head).marks, Head::decode(&head).marks, received),
                    (marks, marks, sent)
                );
            }
        }
    }
}
