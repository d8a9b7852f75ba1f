//! Encodes values so that equal content gives equal bytes, and different content different bytes.
//!
//! The bytes identify bindings and are hashed for routing. They are never written to disk or sent to
//! other nodes.

use crate::settings::MatchMode;
use crate::value::Value;

fn number(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(&number.to_le_bytes());
}

fn bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn text(out: &mut Vec<u8>, text: &str) {
    bytes(out, text.as_bytes());
}

/// A value with its type.
pub(crate) fn value(out: &mut Vec<u8>, value: &Value) {
    let mut plain = |tag: u8, bytes: &[u8]| {
        out.push(tag);
        out.extend_from_slice(bytes);
    };
    match value {
        Value::Void => plain(0, &[]),
        Value::Boolean(v) => plain(1, &[u8::from(*v)]),
        Value::Int8(v) => plain(2, &v.to_le_bytes()),
        Value::UInt8(v) => plain(3, &v.to_le_bytes()),
        Value::Int16(v) => plain(4, &v.to_le_bytes()),
        Value::UInt16(v) => plain(5, &v.to_le_bytes()),
        Value::Int32(v) => plain(6, &v.to_le_bytes()),
        Value::UInt32(v) => plain(7, &v.to_le_bytes()),
        Value::Int64(v) => plain(8, &v.to_le_bytes()),
        Value::UInt64(v) => plain(9, &v.to_le_bytes()),
        Value::Float32(v) => plain(10, &v.to_bits().to_le_bytes()),
        Value::Float64(v) => plain(11, &v.to_bits().to_le_bytes()),
        Value::Decimal { scale, mantissa } => {
            plain(12, &[*scale]);
            out.extend_from_slice(&mantissa.to_le_bytes());
        }
        Value::Timestamp(v) => plain(13, &v.to_le_bytes()),
        Value::Text(v) => {
            plain(14, &[]);
            text(out, v);
        }
        Value::Bytes(v) => {
            plain(15, &[]);
            bytes(out, v);
        }
        Value::List(values) => {
            plain(16, &[]);
            number(out, values.len() as u64);
            values.iter().for_each(|item| self::value(out, item));
        }
        Value::Map(pairs) => {
            plain(17, &[]);
            self::pairs(out, pairs.iter());
        }
    }
}

/// Write names with values, in order.
fn pairs<'a>(out: &mut Vec<u8>, pairs: impl ExactSizeIterator<Item = &'a (String, Value)>) {
    number(out, pairs.len() as u64);
    for (name, item) in pairs {
        text(out, name);
        value(out, item);
    }
}

/// What distinguishes two bindings with the same source, destination and key: the match mode, and the
/// arguments in any order. Empty for a binding without either, so that most bindings need no memory for it.
pub(crate) fn binding_identity(mode: MatchMode, arguments: &[(String, Value)]) -> Vec<u8> {
    if mode == MatchMode::All && arguments.is_empty() {
        return Vec::new();
    }
    let mut sorted: Vec<_> = arguments.iter().collect();
    sorted.sort_by(|(left, _), (right, _)| left.cmp(right));
    let mut out = vec![mode as u8];
    pairs(&mut out, sorted.into_iter());
    out
}
