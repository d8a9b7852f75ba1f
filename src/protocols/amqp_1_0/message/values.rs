//! Converts values between this protocol and the kernel.

use crate::codec::{Encoded, Value as Field, Writer};
use fairlead_kernel::Value;
use fairlead_kernel::properties::hyphenated;

/// The deepest nesting of lists and maps that fits into the headers of AMQP 0-9-1.
const MAX_DEPTH: usize = 15;
/// How many more values than bytes a conversion may produce. Array elements can have zero width.
const EXTRA_VALUES: usize = 1024;
/// Timestamps from this value on would be after the year 5000 in seconds, so they are taken as milliseconds. JMS
/// clients of AMQP 0-10 send that unit.
const FIRST_IN_MILLISECONDS: u64 = 100_000_000_000;

/// Converts values in memory that is proportional to their encoded size.
pub(super) struct Converter {
    remaining_values: usize,
}

impl Converter {
    pub(super) fn new(encoded_bytes: usize) -> Self {
        Converter { remaining_values: encoded_bytes + EXTRA_VALUES }
    }

    /// See [`to_value`].
    pub(super) fn convert(&mut self, value: Encoded<'_>) -> Option<Value> {
        self.at_depth(value.value(), 0)
    }

    fn at_depth(&mut self, field: Field<'_>, depth: usize) -> Option<Value> {
        self.remaining_values = self.remaining_values.checked_sub(1)?;
        Some(match field {
            Field::Null => Value::Void,
            Field::Boolean(value) => Value::Boolean(value),
            Field::UByte(value) => Value::UInt8(value),
            Field::UShort(value) => Value::UInt16(value),
            Field::UInt(value) => Value::UInt32(value),
            Field::ULong(value) => Value::UInt64(value),
            Field::Byte(value) => Value::Int8(value),
            Field::Short(value) => Value::Int16(value),
            Field::Int(value) => Value::Int32(value),
            Field::Long(value) => Value::Int64(value),
            Field::Float(value) => Value::Float32(value),
            Field::Double(value) => Value::Float64(value),
            Field::Decimal(bytes) => Value::Float64(decimal(bytes)?),
            Field::Char(point) => {
                Value::Text(char::from_u32(point).unwrap_or(char::REPLACEMENT_CHARACTER).into())
            }
            Field::Timestamp(time) => {
                let seconds = time.div_euclid(1000);
                seconds.try_into().map_or(Value::Int64(seconds), Value::Timestamp)
            }
            Field::Uuid(id) => Value::Text(hyphenated(id)),
            Field::Binary(bytes) => Value::Bytes(bytes.to_vec()),
            Field::String(text) | Field::Symbol(text) => Value::Text(text.to_owned()),
            _ if depth >= MAX_DEPTH => return None,
            Field::Described(_, value) => self.at_depth(value.value(), depth + 1)?,
            Field::List(_) | Field::Array(_) => Value::List(
                elements(field).map(|element| self.at_depth(element, depth + 1)).collect::<Option<_>>()?,
            ),
            Field::Map(map) => {
                let entries = map.map(|(key, value)| {
                    Some((short_text(key)?.to_owned(), self.at_depth(value.value(), depth + 1)?))
                });
                Value::Map(entries.collect::<Option<_>>()?)
            }
        })
    }
}

/// Converts a value. Returns `None` if the other protocols cannot express it, because it is nested too deeply or has a
/// map key that is not a short text.
#[must_use]
pub fn to_value(value: Encoded<'_>) -> Option<Value> {
    Converter::new(value.0.len()).convert(value)
}

/// A string or symbol that is short enough to be a name in the other protocols.
pub(super) fn short_text(value: Encoded<'_>) -> Option<&str> {
    value.value().as_text().filter(|text| text.len() <= usize::from(u8::MAX))
}

/// The elements of a list or an array. Other values have none.
pub(super) fn elements(mut value: Field<'_>) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || match &mut value {
        Field::List(list) => list.next().map(Encoded::value),
        Field::Array(array) => array.next(),
        _ => None,
    })
}

/// The double that is nearest to an IEEE 754 decimal in its binary integer encoding.
fn decimal(bytes: &[u8]) -> Option<f64> {
    let (exponent_bits, bias) = match bytes.len() {
        4 => (8, 101),
        8 => (10, 398),
        16 => (14, 6176),
        _ => return None,
    };
    let bits = bytes.iter().fold(0_u128, |bits, byte| bits << 8 | u128::from(*byte));
    let low = |bits: u128, count: usize| bits & ((1 << count) - 1);
    let sign = if bytes[0] & 0x80 == 0 { 1.0 } else { -1.0 };
    let width = bytes.len() * 8 - 1 - exponent_bits;
    let (exponent, coefficient) = match bytes[0] >> 2 & 0b11111 {
        0b11111 => return Some(f64::NAN),
        0b11110 => return Some(sign * f64::INFINITY),
        // In this form, the coefficient starts with the implicit bits 100.
        0b11000.. => (bits >> (width - 2), 1 << width | low(bits, width - 2)),
        _ => (bits >> width, low(bits, width)),
    };
    let magnitude: f64 =
        format!("{coefficient}e{}", low(exponent, exponent_bits) as i32 - bias).parse().ok()?;
    Some(sign * magnitude)
}

/// Converts a timestamp of the other protocols.
pub(super) fn milliseconds(timestamp: u64) -> i64 {
    if timestamp < FIRST_IN_MILLISECONDS { timestamp * 1000 } else { timestamp }
        .try_into()
        .unwrap_or(i64::MAX)
}

/// Encodes a kernel value.
pub fn put_value(writer: &mut Writer<'_>, value: &Value) {
    match value {
        Value::Void => writer.null(),
        Value::Boolean(value) => writer.boolean(*value),
        Value::Int8(value) => writer.byte(*value),
        Value::UInt8(value) => writer.ubyte(*value),
        Value::Int16(value) => writer.short(*value),
        Value::UInt16(value) => writer.ushort(*value),
        Value::Int32(value) => writer.int(*value),
        Value::UInt32(value) => writer.uint(*value),
        Value::Int64(value) => writer.long(*value),
        Value::UInt64(value) => writer.ulong(*value),
        Value::Float32(value) => writer.float(*value),
        Value::Float64(value) => writer.double(*value),
        // Clients return the decimal types as raw bits, if they decode them at all.
        Value::Decimal { scale, mantissa } => {
            writer.double(f64::from(*mantissa) / 10_f64.powi((*scale).into()))
        }
        Value::Timestamp(time) => writer.timestamp(milliseconds(*time)),
        Value::Text(text) => writer.string(text),
        Value::Bytes(bytes) => writer.binary(bytes),
        Value::List(values) => writer.list(|list| values.iter().for_each(|value| put_value(list, value))),
        Value::Map(entries) => writer.map(|map| {
            for (key, value) in entries {
                map.string(key);
                put_value(map, value);
            }
        }),
    }
}

/// Like [`to_value`], for filters, which compare times in milliseconds.
pub(crate) fn filter_value(encoded: Encoded<'_>) -> Option<Value> {
    match encoded.value() {
        Field::Timestamp(milliseconds) => Some(Value::Int64(milliseconds)),
        _ => to_value(encoded),
    }
}
