//! Formats refusals for operators, for example how a declaration differs from the existing object.

use fairlead_kernel::refusal::{Difference, Refusal};
use fairlead_kernel::value::Value;

/// Say why something cannot be declared, without its name.
#[must_use]
pub fn explain(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Inequivalent { difference, .. } => explain_difference(difference),
        Refusal::NotFound(..)
        | Refusal::Locked(_)
        | Refusal::InExclusiveUse(_)
        | Refusal::InUse(..)
        | Refusal::NotEmpty(_)
        | Refusal::QueueFull(_)
        | Refusal::SystemExchange(_)
        | Refusal::DefaultExchange
        | Refusal::Internal(_)
        | Refusal::BadBinding(_)
        | Refusal::NoVirtualHost(_)
        | Refusal::LoginRefused
        | Refusal::TooMany { .. }
        | Refusal::Forbidden(_)
        | Refusal::ForbiddenHost(_)
        | Refusal::NoPermissions(_)
        | Refusal::UserId { .. }
        | Refusal::NoReplyConsumer
        | Refusal::SessionWindow(_)
        | Refusal::Branch(_)
        | Refusal::Unavailable(_)
        | Refusal::SeveralNodes
        | Refusal::UnknownNode(_)
        | Refusal::Invalid(_)
        | Refusal::NeedsQuorum(_)
        | Refusal::Unsupported(_)
        | Refusal::ShuttingDown => refusal.to_string(),
    }
}

fn explain_difference(difference: &Difference) -> String {
    match difference {
        Difference::Kind { received, current } => {
            format!("it exists with type {current}, but is declared with type {received}")
        }
        Difference::Flag { name, received, current } => {
            format!("it exists with {name} {current}, but is declared with {name} {received}")
        }
        Difference::Argument { name, received: Some(received), current: Some(current) } => {
            let (received, current) = (describe_value(received), describe_value(current));
            format!("it exists with {name} {current}, but is declared with {name} {received}")
        }
        Difference::Argument { name, received: Some(received), current: None } => {
            format!("it exists without {name}, but is declared with {name} {}", describe_value(received))
        }
        Difference::Argument { name, received: None, current: Some(current) } => {
            format!("it exists with {name} {}, but is declared without it", describe_value(current))
        }
        Difference::Argument { name, received: None, current: None } => format!("{name} differs"),
    }
}

fn describe_value(value: &Value) -> String {
    let joined = |items: Vec<String>| items.join(", ");
    match value {
        Value::Void => "nothing".to_owned(),
        Value::Boolean(value) => value.to_string(),
        Value::Int8(_)
        | Value::UInt8(_)
        | Value::Int16(_)
        | Value::UInt16(_)
        | Value::Int32(_)
        | Value::UInt32(_)
        | Value::Int64(_) => value.as_integer().map(|number| number.to_string()).unwrap_or_default(),
        Value::UInt64(number) | Value::Timestamp(number) => number.to_string(),
        Value::Float32(number) => number.to_string(),
        Value::Float64(number) => number.to_string(),
        Value::Decimal { scale, mantissa } => {
            (f64::from(*mantissa) / 10f64.powi(i32::from(*scale))).to_string()
        }
        Value::Text(text) => format!("{text:?}"),
        Value::Bytes(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::List(items) => format!("[{}]", joined(items.iter().map(describe_value).collect())),
        Value::Map(entries) => {
            let entries = entries.iter().map(|(name, value)| format!("{name}: {}", describe_value(value)));
            format!("{{{}}}", joined(entries.collect()))
        }
    }
}
