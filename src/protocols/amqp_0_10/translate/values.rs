//! Converts values between this protocol and the kernel.

use crate::codec::writer::{
    put_sized32, put_str8, put_str16, put_uint8, put_uint16, put_uint32, put_uint64, put_vbin16, put_vbin32,
};
use crate::codec::{DEPTH_MAX, DecodeError, Map, Value as Field, map_of};
use fairlead_kernel::Value;
use fairlead_kernel::session::Properties;

/// Converts a value to a kernel value.
///
/// # Errors
/// A value inside cannot be read, or is nested too deep.
pub fn to_value(field: Field<'_>) -> Result<Value, DecodeError> {
    at_depth(field, 0)
}

fn at_depth(field: Field<'_>, depth: usize) -> Result<Value, DecodeError> {
    if depth > DEPTH_MAX {
        return Err(DecodeError::TooDeep(DEPTH_MAX));
    }
    let list = |values: &mut dyn Iterator<Item = Result<Field<'_>, DecodeError>>| {
        let values: Result<Vec<_>, _> = values.map(|value| at_depth(value?, depth + 1)).collect();
        values.map(Value::List)
    };
    Ok(match field {
        Field::Void => Value::Void,
        Field::Boolean(value) => Value::Boolean(value),
        Field::Int8(value) => Value::Int8(value),
        Field::Uint8(value) => Value::UInt8(value),
        Field::Int16(value) => Value::Int16(value),
        Field::Uint16(value) => Value::UInt16(value),
        Field::Int32(value) => Value::Int32(value),
        Field::Uint32(value) => Value::UInt32(value),
        Field::Int64(value) => Value::Int64(value),
        Field::Uint64(value) => Value::UInt64(value),
        Field::Float(value) => Value::Float32(value),
        Field::Double(value) => Value::Float64(value),
        Field::Datetime(value) => Value::Timestamp(value),
        Field::Uuid(value) => Value::Bytes(value.to_vec()),
        // The kernel's scale is the negative exponent.
        Field::Dec32(exponent, mantissa) if exponent <= 0 => {
            Value::Decimal { scale: exponent.unsigned_abs(), mantissa }
        }
        Field::Dec32(exponent, mantissa) => Value::Float64(f64::from(mantissa) * 10f64.powi(exponent.into())),
        Field::Text(value) => Value::Text(value.to_owned()),
        Field::Binary(value) => Value::Bytes(value.to_vec()),
        Field::Struct32(value) => Value::Bytes(value.fields.to_vec()),
        Field::List(values) => list(&mut values.values())?,
        Field::Array(values) => list(&mut values.values())?,
        Field::Map(map) => Value::Map(map_at_depth(map, depth + 1)?),
    })
}

/// Converts the entries of a map.
///
/// # Errors
/// One of the entries cannot be read.
pub fn to_map(map: Map<'_>) -> Result<Vec<(String, Value)>, DecodeError> {
    map_at_depth(map, 0)
}

fn map_at_depth(map: Map<'_>, depth: usize) -> Result<Vec<(String, Value)>, DecodeError> {
    map.entries()
        .map(|entry| {
            let (name, value) = entry?;
            Ok((name.to_owned(), at_depth(value, depth)?))
        })
        .collect()
}

/// Converts the entries of a map, up to the first that cannot be read.
pub fn to_properties(map: Map<'_>) -> Properties {
    map.entries()
        .map_while(Result::ok)
        .filter_map(|(name, value)| Some((name.to_owned(), to_value(value).ok()?)))
        .collect()
}

/// Encodes entries as the content of a map. Names that do not fit into a `str8` are left out.
#[must_use]
pub fn map_content(entries: &[(String, Value)]) -> Vec<u8> {
    let fits = |(name, _): &&(String, Value)| name.len() <= usize::from(u8::MAX);
    map_of(entries.iter().filter(fits).count(), |out| {
        for (name, value) in entries.iter().filter(fits) {
            put_str8(out, name);
            put_value(out, value);
        }
    })
}

/// Writes a value after its type code.
pub fn put_value(out: &mut Vec<u8>, value: &Value) {
    let fixed = |out: &mut Vec<u8>, code: u8, bytes: &[u8]| {
        out.push(code);
        out.extend_from_slice(bytes);
    };
    match value {
        Value::Void => out.push(0xf0),
        Value::Boolean(value) => fixed(out, 0x08, &[u8::from(*value)]),
        Value::Int8(value) => fixed(out, 0x01, &value.to_be_bytes()),
        Value::UInt8(value) => fixed(out, 0x02, &[*value]),
        Value::Int16(value) => fixed(out, 0x11, &value.to_be_bytes()),
        Value::UInt16(value) => fixed(out, 0x12, &value.to_be_bytes()),
        Value::Int32(value) => fixed(out, 0x21, &value.to_be_bytes()),
        Value::UInt32(value) => fixed(out, 0x22, &value.to_be_bytes()),
        Value::Int64(value) => fixed(out, 0x31, &value.to_be_bytes()),
        Value::UInt64(value) => fixed(out, 0x32, &value.to_be_bytes()),
        Value::Float32(value) => fixed(out, 0x23, &value.to_be_bytes()),
        Value::Float64(value) => fixed(out, 0x33, &value.to_be_bytes()),
        Value::Timestamp(value) => {
            put_uint8(out, 0x38);
            put_uint64(out, *value);
        }
        // This does not use dec32: no known client reads it, and qpid.messaging gives up its connection.
        Value::Decimal { scale, mantissa } => {
            let number = f64::from(*mantissa) / 10f64.powi((*scale).into());
            fixed(out, 0x33, &number.to_be_bytes());
        }
        Value::Text(text) if text.len() <= usize::from(u16::MAX) => {
            put_uint8(out, 0x95);
            put_str16(out, text);
        }
        Value::Text(text) => put_long(out, text.as_bytes()),
        Value::Bytes(bytes) if bytes.len() <= usize::from(u16::MAX) => {
            put_uint8(out, 0x90);
            put_vbin16(out, bytes);
        }
        Value::Bytes(bytes) => put_long(out, bytes),
        Value::List(values) => {
            put_uint8(out, 0xa9);
            put_sized32(out, |out| {
                put_uint32(out, u32::try_from(values.len()).unwrap_or(u32::MAX));
                values.iter().for_each(|value| put_value(out, value));
            });
        }
        Value::Map(entries) => {
            put_uint8(out, 0xa8);
            put_vbin32(out, &map_content(entries));
        }
    }
}

/// Writes a long text as bytes, because no text type is long enough.
fn put_long(out: &mut Vec<u8>, bytes: &[u8]) {
    put_uint8(out, 0xa0);
    put_vbin32(out, bytes);
}

/// Writes a struct of a header segment: size, code, fields.
pub fn put_header_struct(out: &mut Vec<u8>, code: u16, put: impl FnOnce(&mut Vec<u8>)) {
    put_sized32(out, |out| {
        put_uint16(out, code);
        put(out);
    });
}
