//! What a consumer must receive, according to docs/clients/translation.md. Every exception is a rule in this file.

use crate::addresses::{ReplyTo, topic_of};
use crate::cases::Case;
use crate::clients::{amqp_0_10, amqp_1_0};
use crate::model::Protocol::{Amqp010, Amqp091, Amqp100, Mqtt, Stomp};
use crate::model::{AMQP_VALUE, Address, Body, DATA, Deviation, Octets, TOPICS, Value};
use std::mem::discriminant;

/// What becomes of a reply address.
#[derive(Debug)]
pub enum WayBack {
    /// A reply to the delivered address reaches the destination that the publisher meant.
    Leads,
    /// The consumer must get no address, because its protocol cannot express the destination.
    Absent,
    /// An AMQP 0-9-1 consumer gets this text. It is not the name of a queue, so the application has to interpret it.
    Informs(String),
    /// The address has no meaning in the consumer's protocol, so any valid value may arrive.
    Undefined,
}

pub fn way_back(case: &Case) -> WayBack {
    if replaces_mqtt_properties(case) {
        return WayBack::Undefined;
    }
    let (address, route) = match (&case.reply_to, case.consumer) {
        (ReplyTo::None, _) | (_, Mqtt(..5)) | (ReplyTo::Private { .. }, Mqtt(_)) => return WayBack::Absent,
        (ReplyTo::Private { .. }, _) => return WayBack::Leads,
        (ReplyTo::Native(..), consumer) if discriminant(&consumer) == discriminant(&case.publisher) => {
            return WayBack::Leads;
        }
        (ReplyTo::Native(..) | ReplyTo::Arbitrary(_), _) => return WayBack::Undefined,
        (ReplyTo::Routed(address, route), _) => (address, route),
    };
    match (case.publisher, address, case.consumer) {
        (_, _, Mqtt(_)) if route.exchange != TOPICS || topic_of(&route.key).is_none() => WayBack::Absent,
        (Amqp091(_) | Stomp(_), Address::Text(text), Amqp091(_)) if *text != route.key => {
            WayBack::Informs(text.clone())
        }
        (_, Address::TopicKey(_), _) => WayBack::Leads,
        (Amqp010(_) | Amqp100(_), _, Amqp091(_)) if !route.exchange.is_empty() => {
            let text = format!("{}/{}", route.exchange, route.key);
            if text.len() <= 255 { WayBack::Informs(text) } else { WayBack::Absent }
        }
        _ => WayBack::Leads,
    }
}

/// Whether an MQTT subscriber may get the properties that a header encodes, instead of the translated ones.
fn replaces_mqtt_properties(case: &Case) -> bool {
    let headers = Value::Map(case.content.headers.clone());
    let mut maps = [&headers].into_iter().chain(case.content.property("message-annotations"));
    case.consumer == Mqtt(5)
        && case.publisher != Mqtt(5)
        && maps.any(|map| map.get("x-mqtt-properties").is_some())
}

pub fn body(case: &Case) -> Body {
    let bytes = |bytes| Body::Bytes(Octets(bytes));
    let section = |descriptor, value| Body::Sections(vec![(descriptor, value)]);
    match (case.content.body.clone(), case.consumer) {
        (Body::Bytes(bytes), Amqp100(_)) => section(DATA, Value::Bytes(bytes)),
        (Body::Missing, Amqp100(_)) => section(AMQP_VALUE, Value::Null),
        (Body::Structured(value), Amqp100(_)) => section(AMQP_VALUE, value),
        (body @ Body::Bytes(_), _)
        | (body @ Body::Sections(_), Amqp100(_))
        | (body @ (Body::Missing | Body::Structured(_)), Amqp010(_)) => body,
        (Body::Missing, _) => bytes(Vec::new()),
        (Body::Structured(value), _) => bytes(amqp_0_10::codec::encode(&value).1),
        (Body::Sections(sections), consumer) => match (&sections[..], consumer) {
            ([] | [(_, Value::Null)], _) => bytes(Vec::new()),
            ([(_, Value::Bytes(content) | Value::Text(content))], _) => Body::Bytes(content.clone()),
            ([(_, value @ (Value::Map(_) | Value::List(_)))], Amqp010(_)) => Body::Structured(value.clone()),
            _ => bytes(amqp_1_0::codec::encode_sections(&sections)),
        },
    }
}

/// The correlation id, if it must arrive unchanged: every protocol with properties can carry a short plain text.
pub fn correlation_id(case: &Case) -> Option<&[u8]> {
    let (Value::Text(id) | Value::Bytes(id)) = case.content.property("correlation-id")? else { return None };
    // UUIDs change their form, and the STOMP 1.0 of a publisher or consumer has no escapes.
    let is_plain = id.0.iter().all(|byte| byte.is_ascii_alphanumeric() || b" /%#+".contains(byte));
    let has_properties = case.consumer != Mqtt(4) && !replaces_mqtt_properties(case);
    (is_plain && (1..=255).contains(&id.0.len()) && has_properties).then_some(&id.0)
}

pub fn allows(case: &Case, deviation: Deviation) -> bool {
    match deviation {
        Deviation::OversizedProperties => {
            matches!((case.publisher, case.consumer), (Amqp010(_), Amqp091(131_072..)))
        }
        Deviation::BinaryId => matches!(case.publisher, Amqp091(_) | Amqp010(_)),
    }
}
