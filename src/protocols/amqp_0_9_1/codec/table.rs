//! Field tables and arrays, read in place.
//!
//! A `Table` or `Array` is a view of encoded bytes. They are validated completely, against the limits below,
//! when a method or properties are decoded. After that the iterators trust them. Spec: AMQP 0-9-1, clause
//! 4.2.5.5 "Field Tables".

use std::fmt;

use super::{DecodeError, Reader, Value};

/// How deep tables and arrays may be nested. The outermost one counts.
pub const DEPTH_MAX: usize = 16;

/// The longest table, in bytes. A table always fits into one frame, so this only matters if frame-max is
/// configured higher than the default.
pub const BYTES_MAX: usize = 1 << 20;

/// A field table: names with values, in the order they came. A name may occur twice.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Table<'a> {
    content: &'a [u8],
}

impl<'a> Table<'a> {
    /// The table without fields.
    pub const EMPTY: Table<'static> = Table { content: &[] };

    /// Checks `content`, the encoded fields without the 32-bit length before them.
    pub fn validate(content: &'a [u8]) -> Result<Self, DecodeError> {
        if content.len() > BYTES_MAX {
            return Err(DecodeError::TableTooLarge { size: content.len(), maximum: BYTES_MAX });
        }
        validate_fields(content, DEPTH_MAX)?;
        Ok(Self { content })
    }

    /// A table over content that was validated before. Iterating over any other content is safe, but ends at the
    /// first fault.
    #[inline]
    #[must_use]
    pub fn from_validated(content: &'a [u8]) -> Self {
        Self { content }
    }

    /// The encoded fields, without the length before them.
    #[inline]
    #[must_use]
    pub fn as_bytes(&self) -> &'a [u8] {
        self.content
    }

    /// True without fields.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.content.is_empty()
    }

    /// The fields in the order they came.
    #[inline]
    #[must_use]
    pub fn iter(&self) -> TableIter<'a> {
        TableIter { reader: Reader::new(self.content) }
    }

    /// The names of the fields, without a second check that they are UTF-8.
    #[inline]
    pub(crate) fn names(&self) -> impl Iterator<Item = &'a [u8]> {
        self.encoded_fields().map(|(name, _)| name)
    }

    /// Each name, with the bytes that begin with its value.
    #[inline]
    fn encoded_fields(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let mut rest = self.content;
        std::iter::from_fn(move || {
            let (name, value) = split_name(rest)?;
            rest = skip_string(value).or_else(|| skip_value(value))?;
            Some((name, value))
        })
    }

    /// The first value with this name.
    #[inline]
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Value<'a>> {
        let (_, value) = self.encoded_fields().find(|(found, _)| *found == name.as_bytes())?;
        Value::read(&mut Reader::new(value)).ok()
    }
}

impl fmt::Debug for Table<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<'a> IntoIterator for Table<'a> {
    type Item = (&'a str, Value<'a>);
    type IntoIter = TableIter<'a>;

    fn into_iter(self) -> TableIter<'a> {
        self.iter()
    }
}

/// The fields of a [`Table`].
#[derive(Clone, Debug)]
pub struct TableIter<'a> {
    reader: Reader<'a>,
}

impl<'a> Iterator for TableIter<'a> {
    type Item = (&'a str, Value<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.reader.rest().is_empty() {
            return None;
        }
        let name = self.reader.shortstr().ok()?;
        Some((name, Value::read(&mut self.reader).ok()?))
    }
}

/// An array of values, each with a type of its own.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Array<'a> {
    content: &'a [u8],
}

impl<'a> Array<'a> {
    /// An array over content that was validated before, as [`Table::from_validated`].
    #[inline]
    #[must_use]
    pub fn from_validated(content: &'a [u8]) -> Self {
        Self { content }
    }

    /// The encoded values, without the length before them.
    #[inline]
    #[must_use]
    pub fn as_bytes(&self) -> &'a [u8] {
        self.content
    }

    /// True without values.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.content.is_empty()
    }

    /// The values in order.
    #[inline]
    #[must_use]
    pub fn iter(&self) -> ArrayIter<'a> {
        ArrayIter { reader: Reader::new(self.content) }
    }
}

impl fmt::Debug for Array<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a> IntoIterator for Array<'a> {
    type Item = Value<'a>;
    type IntoIter = ArrayIter<'a>;

    fn into_iter(self) -> ArrayIter<'a> {
        self.iter()
    }
}

/// The values of an [`Array`].
#[derive(Clone, Debug)]
pub struct ArrayIter<'a> {
    reader: Reader<'a>,
}

impl<'a> Iterator for ArrayIter<'a> {
    type Item = Value<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.reader.rest().is_empty() {
            return None;
        }
        Value::read(&mut self.reader).ok()
    }
}

/// Splits a field's name from the bytes after it.
#[inline]
fn split_name(field: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = field.split_first()?;
    rest.split_at_checked(usize::from(*length))
}

/// The bytes after a value, if it is a complete long string. Most headers are strings, and need no decoding.
#[inline]
fn skip_string(value: &[u8]) -> Option<&[u8]> {
    let (&[b'S', length @ ..], rest) = value.split_first_chunk::<5>()? else { return None };
    rest.get(u32::from_be_bytes(length) as usize..)
}

/// The bytes after a value of any type.
#[inline(never)]
fn skip_value(value: &[u8]) -> Option<&[u8]> {
    let mut reader = Reader::new(value);
    Value::read(&mut reader).ok().map(|_| reader.rest())
}

/// Validates the fields of a table. `depth` is how many more levels are allowed, including this one.
fn validate_fields(mut content: &[u8], depth: usize) -> Result<(), DecodeError> {
    while !content.is_empty() {
        let Some((name, value)) = split_name(content) else { return Err(DecodeError::Truncated) };
        // The test for ASCII is much cheaper, and nearly always succeeds.
        if !name.is_ascii() && str::from_utf8(name).is_err() {
            return Err(DecodeError::MalformedUtf8);
        }
        content = if let Some(rest) = skip_string(value) {
            rest
        } else {
            let mut reader = Reader::new(value);
            validate_value(&mut reader, depth)?;
            reader.rest()
        };
    }
    Ok(())
}

fn validate_values(content: &[u8], depth: usize) -> Result<(), DecodeError> {
    let mut reader = Reader::new(content);
    while !reader.rest().is_empty() {
        validate_value(&mut reader, depth)?;
    }
    Ok(())
}

#[inline(never)]
fn validate_value(reader: &mut Reader<'_>, depth: usize) -> Result<(), DecodeError> {
    let inner = depth - 1;
    match Value::read(reader)? {
        Value::Table(_) | Value::Array(_) if inner == 0 => Err(DecodeError::TooDeep { maximum: DEPTH_MAX }),
        Value::Table(table) => validate_fields(table.content, inner),
        Value::Array(array) => validate_values(array.content, inner),
        _ => Ok(()),
    }
}
