//! Describes values and conflicting declarations in RabbitMQ's words.

use super::exchange_type_of;
use fairlead_kernel::Value;
use fairlead_kernel::refusal::{Difference, Resource};
use std::fmt;

/// Explains that a queue is exclusive to another connection.
#[must_use]
pub fn locked(name: &str, vhost: &str) -> String {
    format!(
        "cannot obtain exclusive access to locked queue '{name}' in vhost '{vhost}'. It could be originally \
         declared on another connection or the exclusive property value does not match that of the original \
         declaration."
    )
}

/// Explains how a declaration differs from the existing queue or exchange.
#[must_use]
pub fn inequivalent(resource: Resource, name: &str, difference: &Difference, vhost: &str) -> String {
    let (argument, received, current) = match difference {
        Difference::Kind { received, current } => {
            let [received, current] = [received, current].map(|kind| exchange_type_of(kind));
            ("type", format!("'{received}'"), format!("'{current}'"))
        }
        Difference::Flag { name, received, current } => {
            (*name, format!("'{received}'"), format!("'{current}'"))
        }
        Difference::Argument { name, received: Some(received), current: Some(current) } => {
            (name.as_str(), format!("'{}'", Shown(received)), format!("'{}'", Shown(current)))
        }
        Difference::Argument { name, received, current } => {
            (name.as_str(), described(received.as_ref()), described(current.as_ref()))
        }
    };
    format!(
        "inequivalent arg '{argument}' for {resource} '{name}' in vhost '{vhost}': received {received} but current \
         is {current}"
    )
}

fn described(value: Option<&Value>) -> String {
    value.map_or_else(
        || "none".to_owned(),
        |value| format!("the value '{}' of type '{}'", Shown(value), type_name(value)),
    )
}

/// Displays a value as RabbitMQ's texts do.
pub(super) struct Shown<'a>(pub(super) &'a Value);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::Void => f.write_str("undefined"),
            Value::Boolean(v) => write!(f, "{v}"),
            Value::Int8(v) => write!(f, "{v}"),
            Value::UInt8(v) => write!(f, "{v}"),
            Value::Int16(v) => write!(f, "{v}"),
            Value::UInt16(v) => write!(f, "{v}"),
            Value::Int32(v) => write!(f, "{v}"),
            Value::UInt32(v) => write!(f, "{v}"),
            Value::Int64(v) => write!(f, "{v}"),
            Value::UInt64(v) | Value::Timestamp(v) => write!(f, "{v}"),
            Value::Float32(v) => write!(f, "{v}"),
            Value::Float64(v) => write!(f, "{v}"),
            Value::Decimal { scale, mantissa } => write!(f, "{mantissa}e-{scale}"),
            Value::Text(v) => f.write_str(v),
            Value::Bytes(v) => f.write_str(&String::from_utf8_lossy(v)),
            Value::List(v) => write!(f, "array of {} values", v.len()),
            Value::Map(v) => write!(f, "table of {} fields", v.len()),
        }
    }
}

/// The name of a value's type in RabbitMQ's texts.
pub(super) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Void => "void",
        Value::Boolean(_) => "bool",
        Value::Int8(_) => "byte",
        Value::UInt8(_) => "unsignedbyte",
        Value::Int16(_) => "short",
        Value::UInt16(_) => "unsignedshort",
        Value::Int32(_) => "signedint",
        Value::UInt32(_) => "unsignedint",
        Value::Int64(_) | Value::UInt64(_) => "long",
        Value::Float32(_) => "float",
        Value::Float64(_) => "double",
        Value::Decimal { .. } => "decimal",
        Value::Timestamp(_) => "timestamp",
        Value::Text(_) => "longstr",
        Value::Bytes(_) => "binary",
        Value::List(_) => "array",
        Value::Map(_) => "table",
    }
}
