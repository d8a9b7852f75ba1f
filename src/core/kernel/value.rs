//! A typed value of a header or an argument, wide enough for the field tables of all three protocols.

use serde::{Deserialize, Serialize};

/// A value with its type, so that it can be returned as it came.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    /// No value.
    Void,
    /// True or false.
    Boolean(bool),
    /// Signed, 8 bits.
    Int8(i8),
    /// Unsigned, 8 bits.
    UInt8(u8),
    /// Signed, 16 bits.
    Int16(i16),
    /// Unsigned, 16 bits.
    UInt16(u16),
    /// Signed, 32 bits.
    Int32(i32),
    /// Unsigned, 32 bits.
    UInt32(u32),
    /// Signed, 64 bits.
    Int64(i64),
    /// Unsigned, 64 bits.
    UInt64(u64),
    /// IEEE 754, 32 bits.
    Float32(f32),
    /// IEEE 754, 64 bits.
    Float64(f64),
    /// `mantissa / 10^scale`.
    Decimal {
        /// Digits behind the point.
        scale: u8,
        /// The digits as a whole number.
        mantissa: i32,
    },
    /// Seconds since the Unix epoch.
    Timestamp(u64),
    /// Text. Text that is not UTF-8 becomes `Bytes`.
    Text(String),
    /// Bytes without an encoding.
    Bytes(Vec<u8>),
    /// Values in order.
    List(Vec<Value>),
    /// Names with values, in the order in which they came.
    Map(Vec<(String, Value)>),
}

impl Value {
    /// Text if the bytes are UTF-8, and otherwise bytes.
    #[must_use]
    pub fn text_or_bytes(bytes: Vec<u8>) -> Value {
        String::from_utf8(bytes).map_or_else(|error| Value::Bytes(error.into_bytes()), Value::Text)
    }

    /// The number, if the value is an integer that fits into 64 signed bits.
    #[must_use]
    pub fn as_integer(&self) -> Option<i64> {
        match *self {
            Value::Int8(v) => Some(v.into()),
            Value::UInt8(v) => Some(v.into()),
            Value::Int16(v) => Some(v.into()),
            Value::UInt16(v) => Some(v.into()),
            Value::Int32(v) => Some(v.into()),
            Value::UInt32(v) => Some(v.into()),
            Value::Int64(v) => Some(v),
            Value::UInt64(v) => i64::try_from(v).ok(),
            _ => None,
        }
    }

    /// The nearest floating-point number, if the value is a number of any type or the text of one.
    pub(crate) fn as_number(&self) -> Option<f64> {
        match *self {
            Value::Float32(number) => Some(number.into()),
            Value::Float64(number) => Some(number),
            Value::UInt64(number) => Some(number as f64),
            Value::Decimal { scale, mantissa } => Some(f64::from(mantissa) / 10_f64.powi(scale.into())),
            _ => self.as_integer().map(|number| number as f64).or_else(|| self.parse()),
        }
    }

    /// The text, if the value is text.
    #[must_use]
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The text of a string. An AMQP 0-9-1 string that is not UTF-8 arrives as bytes.
    #[must_use]
    pub fn as_string(&self) -> Option<String> {
        match self {
            Value::Text(text) => Some(text.clone()),
            Value::Bytes(bytes) if str::from_utf8(bytes).is_err() => {
                Some(String::from_utf8_lossy(bytes).into_owned())
            }
            _ => None,
        }
    }

    /// The bytes, if the value is text or bytes.
    #[must_use]
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Value::Text(text) => Some(text.as_bytes()),
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// The number that a text holds. Some clients, such as those of AMQP 0-10, give settings as strings.
    pub(crate) fn parse<T: std::str::FromStr>(&self) -> Option<T> {
        str::from_utf8(self.as_bytes()?).ok()?.trim().parse().ok()
    }

    /// The whole number of a setting, given as an integer or as a text.
    #[must_use]
    pub fn as_count(&self) -> Option<u64> {
        self.as_integer().and_then(|number| u64::try_from(number).ok()).or_else(|| self.parse())
    }

    /// Whether two values mean the same. Integers are compared by value whatever their width, text and bytes
    /// by their bytes, everything else by type and value.
    #[must_use]
    pub fn means_same(&self, other: &Value) -> bool {
        match (self.as_integer(), other.as_integer()) {
            (Some(left), Some(right)) => left == right,
            (None, None) => match (self.as_bytes(), other.as_bytes()) {
                (Some(left), Some(right)) => left == right,
                _ => self == other,
            },
            _ => false,
        }
    }
}
