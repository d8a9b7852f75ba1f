//! The sections of an AMQP 1.0 message: their order, and the types of their fields.

use super::codec::{decode, encode, encode_sections};
use crate::clients::wire::Input;
use crate::model::{AMQP_SEQUENCE, AMQP_VALUE, Address, Body, Content, DATA, Delivery, Value};

const HEADER: u8 = 0x70;
const DELIVERY_ANNOTATIONS: u8 = 0x71;
const MESSAGE_ANNOTATIONS: u8 = 0x72;
const PROPERTIES: u8 = 0x73;
const APPLICATION_PROPERTIES: u8 = 0x74;
const FOOTER: u8 = 0x78;
/// The annotation whose value 1 marks the reply address as a topic.
const JMS_REPLY_TO: &str = "x-opt-jms-reply-to";

/// The names of a section's fields, and the format codes that each may have.
type Fields = &'static [(&'static str, &'static [u8])];

const BOOLEAN: &[u8] = &[0x41, 0x42, 0x56];
const UINT: &[u8] = &[0x43, 0x52, 0x70];
const STRING: &[u8] = &[0xa1, 0xb1];
const SYMBOL: &[u8] = &[0xa3, 0xb3];
const ID: &[u8] = &[0x44, 0x53, 0x80, 0x98, 0xa0, 0xb0, 0xa1, 0xb1];
const HEADER_FIELDS: Fields = &[
    ("durable", BOOLEAN),
    ("priority", &[0x50]),
    ("ttl", UINT),
    ("first-acquirer", BOOLEAN),
    ("delivery-count", UINT),
];
const PROPERTY_FIELDS: Fields = &[
    ("message-id", ID),
    ("user-id", &[0xa0, 0xb0]),
    ("to", STRING),
    ("subject", STRING),
    ("reply-to", STRING),
    ("correlation-id", ID),
    ("content-type", SYMBOL),
    ("content-encoding", SYMBOL),
    ("absolute-expiry-time", &[0x83]),
    ("creation-time", &[0x83]),
    ("group-id", STRING),
    ("group-sequence", UINT),
    ("reply-to-group-id", STRING),
];

pub fn encode_message(reply_to: Option<&Address>, mut content: Content) -> Vec<u8> {
    if let Some(Address::Text(address) | Address::JmsTopic(address)) = reply_to {
        content.set("reply-to", Value::text(address));
    }
    if let Some(Address::JmsTopic(_)) = reply_to {
        let mut annotations = vec![(Value::symbol(JMS_REPLY_TO), Value::raw(0x51, [1]))];
        if let Some(Value::Map(others)) = content.property("message-annotations") {
            annotations.extend_from_slice(others);
        }
        content.set("message-annotations", Value::Map(annotations));
    }
    let map = |descriptor, name| Some((descriptor, content.property(name)?.clone()));
    let list = |descriptor, fields: Fields| {
        let values = Vec::from_iter(
            fields.iter().map(|(name, _)| content.property(name).cloned().unwrap_or(Value::Null)),
        );
        values.iter().any(|value| *value != Value::Null).then_some((descriptor, Value::List(values)))
    };
    let head = [
        list(HEADER, HEADER_FIELDS),
        map(DELIVERY_ANNOTATIONS, "delivery-annotations"),
        map(MESSAGE_ANNOTATIONS, "message-annotations"),
        list(PROPERTIES, PROPERTY_FIELDS),
        (!content.headers.is_empty()).then(|| (APPLICATION_PROPERTIES, Value::Map(content.headers.clone()))),
    ];
    let body = match content.body.clone() {
        Body::Sections(sections) => sections,
        Body::Bytes(bytes) => vec![(DATA, Value::Bytes(bytes))],
        _ => unreachable!(),
    };
    encode_sections(&Vec::from_iter(head.into_iter().flatten().chain(body).chain(map(FOOTER, "footer"))))
}

/// Checks the types of a section's fields, and returns those that are not null as a map.
fn named(fields: Fields, values: &[Value]) -> Value {
    assert!(values.len() <= fields.len(), "no further fields exist");
    let present = fields.iter().zip(values).filter(|(_, value)| **value != Value::Null);
    let checked = present.map(|((name, codes), value)| {
        assert!(codes.contains(&encode(value)[0]), "{name} cannot be {value:?}");
        (Value::text(name), value.clone())
    });
    Value::Map(checked.collect())
}

pub fn decode_message(bytes: &[u8]) -> Delivery {
    let (mut properties, mut is_topic, mut body, mut previous) = (Value::Null, false, Vec::new(), 0);
    for section in Input(bytes).all(decode) {
        let Value::Described(descriptor, value) = section else { panic!("{section:?} is not a section") };
        let may_repeat = matches!(descriptor, DATA | AMQP_SEQUENCE);
        assert!(descriptor > previous || descriptor == previous && may_repeat, "the order of the sections");
        previous = descriptor;
        match (descriptor, &*value) {
            (HEADER, Value::List(values)) => _ = named(HEADER_FIELDS, values),
            (PROPERTIES, Value::List(values)) => properties = named(PROPERTY_FIELDS, values),
            (DELIVERY_ANNOTATIONS | MESSAGE_ANNOTATIONS | FOOTER, Value::Map(entries)) => {
                assert!(
                    entries.iter().all(|(key, _)| matches!(key, Value::Symbol(_))),
                    "annotations have symbols as keys"
                );
                is_topic |= value.get(JMS_REPLY_TO) == Some(&Value::raw(0x51, [1]));
            }
            (APPLICATION_PROPERTIES, Value::Map(entries)) => {
                for (key, value) in entries {
                    let is_simple = !matches!(value, Value::List(_) | Value::Map(_));
                    assert!(
                        matches!(key, Value::Text(_)) && is_simple,
                        "the application property {key:?}: {value:?}"
                    );
                }
            }
            (DATA, Value::Bytes(_)) | (AMQP_SEQUENCE, Value::List(_)) | (AMQP_VALUE, _) => {
                body.push((descriptor, *value))
            }
            _ => panic!("the section {descriptor:#x} cannot be {value:?}"),
        }
    }
    let address = if is_topic { Address::JmsTopic } else { Address::Text };
    Delivery {
        correlation_id: properties.get("correlation-id").cloned(),
        reply_to: properties.get("reply-to").map(Value::string).map(address),
        body: Body::Sections(body),
        deviations: Vec::new(),
    }
}
