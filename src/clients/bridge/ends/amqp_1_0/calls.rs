//! The requests to the management node, and their responses.

use crate::ends::socket::malformed;
use crate::pump::end::{Binding, Depth, Failure};
use crate::remote::encoded;
use crate::route::Arguments;
use fairlead_amqp_0_9_1::translate::exchange_type_of;
use fairlead_amqp_1_0::codec::{Encoded, Reader, Value as Field, Writer};
use fairlead_amqp_1_0::message::{address_of, put_value, to_value};
use fairlead_amqp_1_0::spec::{Properties, descriptor};
use fairlead_kernel::Value;
use fairlead_kernel::settings::ExchangeKind;

/// An encoded request.
pub(super) struct Call {
    message: Vec<u8>,
    /// If the request lists bindings, the arguments of the one to delete. Only the broker knows its location.
    unbinds: Option<Value>,
}

/// What follows a successful response.
pub(super) enum Progress {
    Done(Depth),
    Next(Call),
}

pub(super) fn on_queue(method: &str, name: &str) -> Call {
    Call::new(method, &address_of("", name), &Value::Void)
}

pub(super) fn declare_queue(name: &str, arguments: &Arguments) -> Call {
    let body = map([("durable", Value::Boolean(true)), ("arguments", Value::Map(arguments.clone()))]);
    Call::new("PUT", &address_of("", name), &body)
}

pub(super) fn declare_exchange(name: &str, kind: ExchangeKind) -> Call {
    let body = map([("durable", Value::Boolean(true)), ("type", text(exchange_type_of(kind.name())))]);
    Call::new("PUT", &address_of(name, ""), &body)
}

pub(super) fn bind(queue: &str, binding: &Binding) -> Call {
    let body = map([
        ("source", text(&binding.exchange)),
        ("destination_queue", text(queue)),
        ("binding_key", text(&binding.key)),
        ("arguments", Value::Map(binding.arguments.clone())),
    ]);
    Call::new("POST", "/bindings", &body)
}

pub(super) fn unbind(queue: &str, Binding { exchange, key, arguments }: Binding) -> Call {
    let path = format!("/bindings?src={}&dstq={}&key={}", encoded(&exchange), encoded(queue), encoded(&key));
    Call { unbinds: Some(Value::Map(arguments)), ..Call::new("GET", &path, &Value::Void) }
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn map<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Map(fields.map(|(name, value)| (name.to_owned(), value)).into())
}

/// Compares values without regard to the order of maps, the width of integers and the type of strings, which brokers
/// do not preserve.
fn is_equivalent(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Map(left), Value::Map(right)) => {
            let has = |(name, value): &(String, Value)| {
                right.iter().any(|it| it.0 == *name && is_equivalent(value, &it.1))
            };
            left.len() == right.len() && left.iter().all(has)
        }
        (Value::List(left), Value::List(right)) => {
            left.len() == right.len()
                && left.iter().zip(right).all(|(left, right)| is_equivalent(left, right))
        }
        _ if left.as_integer().is_some() => left.as_integer() == right.as_integer(),
        _ if left.as_bytes().is_some() => left.as_bytes() == right.as_bytes(),
        _ => left == right,
    }
}

fn status_and_body(response: &[u8]) -> Option<(u16, Encoded<'_>)> {
    let (mut reader, mut status, mut body) = (Reader::new(response), None, Encoded::NULL);
    while !reader.rest().is_empty() {
        match reader.descriptor().ok()? {
            descriptor::PROPERTIES => status = reader.fields::<Properties<'_>>().ok()?.subject,
            descriptor::AMQP_VALUE => body = reader.encoded().ok()?,
            _ => _ = reader.skip().ok()?,
        }
    }
    Some((status?.parse().ok()?, body))
}

impl Call {
    fn new(method: &str, path: &str, body: &Value) -> Call {
        // One request is pending at a time, so its id need not be unique.
        let id = Writer::collect(|writer| writer.ulong(1));
        let (message_id, to, subject) = (Some(Encoded(&id)), Some(path), Some(method));
        let message = Writer::collect(|writer| {
            writer.composite(&Properties {
                message_id,
                to,
                subject,
                reply_to: Some("$me"),
                ..Properties::default()
            });
            writer.descriptor(descriptor::AMQP_VALUE);
            put_value(writer, body);
        });
        Call { message, unbinds: None }
    }

    pub(super) fn message(&self) -> &[u8] {
        &self.message
    }

    pub(super) fn read_response(&self, response: &[u8]) -> Result<Progress, Failure> {
        let (status, body) = status_and_body(response).ok_or_else(|| malformed(()))?;
        if !(200..300).contains(&status) {
            return Err(Failure::of_peer(status, body.value().as_text().unwrap_or_default()));
        }
        if let (Some(wanted), Field::List(bindings)) = (&self.unbinds, body.value()) {
            let found = bindings.map(Encoded::entries).find(|binding| {
                binding.get("arguments").and_then(to_value).is_some_and(|it| is_equivalent(wanted, &it))
            });
            if let Some(location) = found.and_then(|binding| binding.get("location")?.value().as_text()) {
                return Ok(Progress::Next(Call::new("DELETE", location, &Value::Void)));
            }
        }
        let count = |name| {
            body.entries().get(name).and_then(|it| it.value().as_integer()).map_or(0, i64::unsigned_abs)
        };
        let is_stream = body.entries().get("type").is_some_and(|it| it.value().as_text() == Some("stream"));
        Ok(Progress::Done(Depth {
            messages: count("message_count"),
            consumers: count("consumer_count"),
            is_stream,
        }))
    }
}
