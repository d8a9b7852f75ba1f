//! Views of encoded maps, arrays and structs, and the values in them.

use super::writer::{put_sized32, put_str8, put_str16, put_uint8, put_uint32};
use super::{DecodeError, Reader};

/// How deep values may be nested.
pub const DEPTH_MAX: usize = 32;

/// A value of any type, borrowed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    /// `void`
    Void,
    /// `boolean`, and `bit`, which is always true.
    Boolean(bool),
    /// `int8`
    Int8(i8),
    /// `uint8`, `bin8` and `char`
    Uint8(u8),
    /// `int16`
    Int16(i16),
    /// `uint16` and `bin16`
    Uint16(u16),
    /// `int32`
    Int32(i32),
    /// `uint32`, `bin32`, `char-utf32`
    Uint32(u32),
    /// `int64`
    Int64(i64),
    /// `uint64` and `bin64`
    Uint64(u64),
    /// `float`
    Float(f32),
    /// `double`
    Double(f64),
    /// `datetime`: seconds since the Unix epoch.
    Datetime(u64),
    /// `uuid`
    Uuid([u8; 16]),
    /// `dec32`: exponent and mantissa.
    Dec32(i8, i32),
    /// `str8` or `str16`
    Text(&'a str),
    /// Bytes, or a text in another encoding, of any width.
    Binary(&'a [u8]),
    /// `map`
    Map(Map<'a>),
    /// `list`
    List(List<'a>),
    /// `array`
    Array(Array<'a>),
    /// `struct32`
    Struct32(Struct32<'a>),
}

impl<'a> Value<'a> {
    /// Reads a value with this type code.
    ///
    /// # Errors
    /// [`DecodeError::UnknownType`], [`DecodeError::NotUtf8`], [`DecodeError::Truncated`].
    pub fn read(code: u8, reader: &mut Reader<'a>) -> Result<Value<'a>, DecodeError> {
        Ok(match code {
            0xf0 => Value::Void,
            0xf1 => Value::Boolean(true),
            0x08 => Value::Boolean(reader.uint8()? != 0),
            0x01 => Value::Int8(reader.uint8()?.cast_signed()),
            0x00 | 0x02 | 0x04 => Value::Uint8(reader.uint8()?),
            0x11 => Value::Int16(reader.uint16()?.cast_signed()),
            0x10 | 0x12 => Value::Uint16(reader.uint16()?),
            0x21 => Value::Int32(reader.uint32()?.cast_signed()),
            0x20 | 0x22 | 0x27 => Value::Uint32(reader.uint32()?),
            0x31 => Value::Int64(reader.uint64()?.cast_signed()),
            0x30 | 0x32 => Value::Uint64(reader.uint64()?),
            0x23 => Value::Float(f32::from_bits(reader.uint32()?)),
            0x33 => Value::Double(f64::from_bits(reader.uint64()?)),
            0x38 => Value::Datetime(reader.uint64()?),
            0x48 => Value::Uuid(reader.uuid()?),
            0xc8 => Value::Dec32(reader.uint8()?.cast_signed(), reader.uint32()?.cast_signed()),
            0x85 => Value::Text(reader.str8()?),
            0x95 => Value::Text(reader.str16()?),
            0xa8 => Value::Map(reader.map()?),
            0xa9 => Value::List(List(reader.vbin32()?)),
            0xaa => Value::Array(reader.array()?),
            0xab => Value::Struct32(reader.struct32()?),
            other => Value::Binary(read_binary(other, reader)?),
        })
    }
}

/// Reads a type that is nothing but bytes. Spec: clause 3.3: the upper half of the type code is its width.
#[inline]
fn read_binary<'a>(code: u8, reader: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    match code >> 4 {
        width @ 0..=7 => reader.take(1 << width),
        8 => reader.vbin8(),
        9 => reader.vbin16(),
        0xa => reader.vbin32(),
        0xc => reader.take(5),
        0xd => reader.take(9),
        _ => Err(DecodeError::UnknownType(code)),
    }
}

/// A map, as the bytes after its size: the number of entries, and the entries. They are checked when they are
/// read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Map<'a>(&'a [u8]);

impl<'a> Map<'a> {
    /// Views bytes as a map. They must follow the map's size.
    #[must_use]
    pub fn from_content(content: &'a [u8]) -> Map<'a> {
        Map(content)
    }

    /// The bytes after the map's size.
    #[must_use]
    pub fn content(self) -> &'a [u8] {
        self.0
    }

    /// The entries, in order. They end at the first error.
    pub fn entries(self) -> impl Iterator<Item = Result<(&'a str, Value<'a>), DecodeError>> {
        items(self.0, |reader| {
            let name = reader.str8()?;
            let code = reader.uint8()?;
            Ok((name, Value::read(code, reader)?))
        })
    }

    /// The names of the entries. This only skips the values, and does not check that any text is UTF-8.
    #[inline]
    pub(crate) fn names(self) -> impl Iterator<Item = &'a [u8]> {
        let names = items(self.0, |reader| {
            let (name, code) = (reader.vbin8()?, reader.uint8()?);
            // The last class of types takes no bytes.
            if code < 0xf0 {
                read_binary(code, reader)?;
            }
            Ok(name)
        });
        names.map_while(Result::ok)
    }

    /// The value with this name; `None` if it, or an entry before it, cannot be read.
    #[must_use]
    pub fn get(self, name: &str) -> Option<Value<'a>> {
        self.entries().map_while(Result::ok).find(|(found, _)| *found == name).map(|(_, value)| value)
    }
}

/// A list, which is encoded like a map without names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct List<'a>(&'a [u8]);

impl<'a> List<'a> {
    /// The values, in order. They end at the first error.
    pub fn values(self) -> impl Iterator<Item = Result<Value<'a>, DecodeError>> {
        items(self.0, |reader| {
            let code = reader.uint8()?;
            Value::read(code, reader)
        })
    }
}

/// An array of values of one type, as the bytes after its size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Array<'a>(&'a [u8]);

impl<'a> Array<'a> {
    /// Views bytes as an array. They must follow the array's size.
    #[must_use]
    pub fn from_content(content: &'a [u8]) -> Array<'a> {
        Array(content)
    }

    /// The bytes after the array's size.
    #[must_use]
    pub fn content(self) -> &'a [u8] {
        self.0
    }

    /// The values, in order. They end at the first error.
    pub fn values(self) -> impl Iterator<Item = Result<Value<'a>, DecodeError>> {
        let (code, rest) = self.0.split_first().map_or((0xf0, &[][..]), |(code, rest)| (*code, rest));
        items(rest, move |reader| Value::read(code, reader))
    }
}

/// A struct that starts with its code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Struct32<'a> {
    /// The class code and code.
    pub code: u16,
    /// The packing flags and fields.
    pub fields: &'a [u8],
}

/// Reads a number of items, then the items. No bytes at all mean no items. The number of items that take no
/// bytes is limited too.
fn items<'a, T>(
    content: &'a [u8],
    mut read: impl FnMut(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> impl Iterator<Item = Result<T, DecodeError>> {
    let mut reader = Reader::new(content);
    let mut left = if content.is_empty() { Ok(0) } else { reader.uint32() };
    std::iter::from_fn(move || match left {
        Ok(0) => None,
        Ok(count) => {
            if reader.is_empty() {
                left = Ok(0);
                return Some(Err(DecodeError::Truncated));
            }
            let item = read(&mut reader);
            left = if item.is_ok() { Ok(count - 1) } else { Ok(0) };
            Some(item)
        }
        Err(error) => {
            left = Ok(0);
            Some(Err(error))
        }
    })
}

/// Encodes the content of a map with `count` entries. `put` appends each of them, with [`put_str8`] and its
/// value.
pub fn map_of(count: usize, put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut content = Vec::new();
    put_uint32(&mut content, u32::try_from(count).unwrap_or(u32::MAX));
    put(&mut content);
    content
}

/// Encodes the content of an array of `str16`.
#[must_use]
pub fn array_of_str16(texts: &[&str]) -> Vec<u8> {
    let mut content = Vec::new();
    put_uint8(&mut content, 0x95);
    put_uint32(&mut content, u32::try_from(texts.len()).unwrap_or(u32::MAX));
    for text in texts {
        put_str16(&mut content, text);
    }
    content
}

/// Writes a map entry with a text.
pub fn put_text_entry(out: &mut Vec<u8>, name: &str, text: &str) {
    put_str8(out, name);
    put_uint8(out, 0x95);
    put_str16(out, text);
}

/// Writes a map entry with a list of texts.
pub fn put_texts_entry(out: &mut Vec<u8>, name: &str, texts: &[&str]) {
    put_str8(out, name);
    put_uint8(out, 0xa9);
    put_sized32(out, |out| {
        put_uint32(out, u32::try_from(texts.len()).unwrap_or(u32::MAX));
        for text in texts {
            put_uint8(out, 0x95);
            put_str16(out, text);
        }
    });
}
