//! Converts AMQP values and field tables to JSON.

use crate::model::Table;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_kernel::Value;
use serde_json::{Value as Json, json};

/// Converts an AMQP value. Bytes become a string, in base64 unless they are UTF-8.
pub(crate) fn value(value: &Value) -> Json {
    match value {
        Value::Void => Json::Null,
        Value::Boolean(v) => json!(v),
        Value::Float32(v) => json!(v),
        Value::Float64(v) => json!(v),
        Value::Timestamp(v) | Value::UInt64(v) => json!(v),
        Value::Decimal { scale, mantissa } => json!(f64::from(*mantissa) / 10f64.powi(i32::from(*scale))),
        Value::Text(v) => json!(v),
        Value::Bytes(v) => str::from_utf8(v).map_or_else(|_| json!(BASE64.encode(v)), |text| json!(text)),
        Value::List(items) => items.iter().map(self::value).collect(),
        Value::Map(entries) => Json::Object(map(entries)),
        Value::Int8(_)
        | Value::UInt8(_)
        | Value::Int16(_)
        | Value::UInt16(_)
        | Value::Int32(_)
        | Value::UInt32(_)
        | Value::Int64(_) => json!(value.as_integer()),
    }
}

/// Whether JSON has a type for this value, so that reading it back gives an equal one.
pub(crate) fn is_exact(value: &Value) -> bool {
    match value {
        Value::Timestamp(_) | Value::Decimal { .. } | Value::Float32(_) => false,
        Value::Float64(v) => v.is_finite(),
        Value::Bytes(v) => str::from_utf8(v).is_ok(),
        Value::List(items) => items.iter().all(is_exact),
        Value::Map(entries) => entries.iter().all(|(_, v)| is_exact(v)),
        _ => true,
    }
}

/// Converts named values to an object.
pub(crate) fn map(entries: &[(String, Value)]) -> Table {
    entries.iter().map(|(name, v)| (key(name), value(v))).collect()
}

/// The JSON parser reserves some keys. One client could otherwise make a list unreadable for `ctl` and the operator.
fn key(name: &str) -> String {
    name.strip_prefix("$serde_json::").map_or_else(|| name.to_owned(), |rest| format!("$serde_json:_{rest}"))
}
