//! Views of encoded values.
//!
//! Input is checked once, by [`Reader::encoded`]. The views therefore return no errors: in unchecked bytes, a malformed
//! value reads as null and ends its list.

use super::{Composite, DecodeError, Reader, code};

/// The bytes of one value, including its constructor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoded<'a>(pub &'a [u8]);

impl<'a> Encoded<'a> {
    /// The null value.
    pub const NULL: Encoded<'static> = Encoded(&[code::NULL]);

    /// Decodes the outermost level.
    #[must_use]
    pub fn value(self) -> Value<'a> {
        Reader::new(self.0).value().unwrap_or(Value::Null)
    }

    /// The numeric descriptor, if the value is described. See [`Reader::descriptor`].
    #[must_use]
    pub fn descriptor(self) -> Option<u64> {
        Reader::new(self.0).descriptor().ok()
    }

    /// Decodes a composite type.
    pub fn decode<T: Composite<'a>>(self) -> Result<T, DecodeError> {
        Reader::new(self.0).composite()
    }

    /// The entries, if the value is a map, and otherwise none.
    #[must_use]
    pub fn entries(self) -> Map<'a> {
        if let Value::Map(map) = self.value() { map } else { Map::default() }
    }
}

/// A value whose outermost level is decoded.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the variants are the standard's types")]
pub enum Value<'a> {
    Null,
    Boolean(bool),
    UByte(u8),
    UShort(u16),
    UInt(u32),
    ULong(u64),
    Byte(i8),
    Short(i16),
    Int(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    /// An IEEE 754 decimal of 4, 8 or 16 bytes.
    Decimal(&'a [u8]),
    /// A code point. Java clients can send a lone surrogate.
    Char(u32),
    /// Milliseconds since 1970.
    Timestamp(i64),
    Uuid([u8; 16]),
    Binary(&'a [u8]),
    String(&'a str),
    Symbol(&'a str),
    List(List<'a>),
    Map(Map<'a>),
    Array(Array<'a>),
    /// A descriptor, and the value that it describes.
    Described(Encoded<'a>, Encoded<'a>),
}

impl<'a> Value<'a> {
    /// The text of a string or a symbol.
    #[must_use]
    pub fn as_text(&self) -> Option<&'a str> {
        match *self {
            Value::String(text) | Value::Symbol(text) => Some(text),
            _ => None,
        }
    }

    /// An integer of any width, if it fits.
    #[must_use]
    pub fn as_integer(&self) -> Option<i64> {
        match *self {
            Value::UByte(number) => Some(number.into()),
            Value::UShort(number) => Some(number.into()),
            Value::UInt(number) => Some(number.into()),
            Value::ULong(number) => number.try_into().ok(),
            Value::Byte(number) => Some(number.into()),
            Value::Short(number) => Some(number.into()),
            Value::Int(number) => Some(number.into()),
            Value::Long(number) => Some(number),
            _ => None,
        }
    }
}

/// The elements of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List<'a> {
    /// The number of remaining elements.
    pub count: u32,
    /// Their bytes.
    pub bytes: &'a [u8],
}

impl<'a> Iterator for List<'a> {
    type Item = Encoded<'a>;

    #[inline]
    fn next(&mut self) -> Option<Encoded<'a>> {
        self.count = self.count.checked_sub(1)?;
        let mut reader = Reader::new(self.bytes);
        let element = reader.skip().ok()?;
        self.bytes = reader.rest();
        Some(element)
    }
}

/// The keys and values of a map, alternating.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Map<'a>(pub List<'a>);

impl<'a> Map<'a> {
    /// The value whose key is this string or symbol.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Encoded<'a>> {
        self.clone().find(|(found, _)| found.value().as_text() == Some(key)).map(|(_, value)| value)
    }
}

impl<'a> Iterator for Map<'a> {
    type Item = (Encoded<'a>, Encoded<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        Some((self.0.next()?, self.0.next()?))
    }
}

/// The elements of an array, which share one constructor. A descriptor in the constructor is skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Array<'a> {
    pub(super) code: u8,
    pub(super) count: u32,
    pub(super) elements: Reader<'a>,
}

impl<'a> Iterator for Array<'a> {
    type Item = Value<'a>;

    fn next(&mut self) -> Option<Value<'a>> {
        self.count = self.count.checked_sub(1)?;
        self.elements.value_of(self.code).ok()
    }
}
