//! Formats refusals for operators, for example how a declaration differs from the existing object.

use fairlead_kernel::refusal::{Bound, Difference, Refusal};
use fairlead_kernel::value::Value;

/// Say why something cannot be declared, without its name.
#[must_use]
pub fn explain(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Inequivalent { difference, .. } => explain_difference(difference),
        Refusal::TooMany { bound, limit } => {
            format!("the limit of {limit} {} is reached", describe_bound(*bound))
        }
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
        | Refusal::Forbidden(_)
        | Refusal::ForbiddenHost(_)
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

fn describe_bound(bound: Bound) -> &'static str {
    match bound {
        Bound::Queues => "queues per virtual host",
        Bound::Exchanges => "exchanges per virtual host",
        Bound::Bindings => "bindings per virtual host",
        Bound::Consumers => "consumers per session",
        Bound::Connections => "connections",
        Bound::UserConnections => "connections per user",
        Bound::HostConnections => "connections in this virtual host",
        Bound::HostBytes => "bytes of messages in this virtual host",
        Bound::Memory => "bytes of memory for the broker",
        Bound::Disk => "bytes of room on the disk",
        Bound::TransactionMemory => "bytes of memory for all open transactions",
        Bound::RoutingSteps => "routing steps per message",
        Bound::Transaction => "bytes per transaction",
        Bound::Branches => "distributed transaction branches per virtual host",
        Bound::BranchBytes => "bytes in distributed transaction branches per virtual host",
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
