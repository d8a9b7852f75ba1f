//! Decodes values from a slice.

use super::DecodeError::{self, Count, Expected, Truncated};
use super::{
    Array, Composite, Encoded, Fields, List, MAX_DEPTH, MAX_EMPTY_ELEMENTS, Map, Symbols, Value, code,
};

type Result<T> = std::result::Result<T, DecodeError>;

/// A position in encoded bytes. Each public method reads one value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Starts at the beginning of `bytes`.
    #[inline]
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader { bytes }
    }

    /// The bytes that are not read yet.
    #[inline]
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    #[inline]
    fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) = self.bytes.split_first_chunk().ok_or(Truncated)?;
        self.bytes = rest;
        Ok(*taken)
    }

    #[inline]
    fn byte(&mut self) -> Result<u8> {
        self.fixed().map(|[byte]| byte)
    }

    /// Consumes the next byte if it is this format code.
    #[inline]
    pub(super) fn take_code(&mut self, code: u8) -> bool {
        self.bytes.first() == Some(&code) && self.byte().is_ok()
    }

    /// A size or a count, whose width depends on the format code.
    #[inline]
    fn size(&mut self, code: u8) -> Result<u32> {
        if code & 0x10 == 0 { self.byte().map(u32::from) } else { self.fixed().map(u32::from_be_bytes) }
    }

    /// The bytes of a value after its format code and size.
    #[inline]
    fn payload(&mut self, code: u8) -> Result<&'a [u8]> {
        let length = match code >> 4 {
            4 => 0,
            category @ 5..=9 => 1 << (category - 5),
            0xa..=0xf => self.size(code)? as usize,
            _ => return Err(DecodeError::UnknownCode(code)),
        };
        self.bytes.split_off(..length).ok_or(Truncated)
    }

    #[inline]
    fn text_of(&mut self, code: u8) -> Result<&'a str> {
        std::str::from_utf8(self.payload(code)?).map_err(|_| Expected("text in UTF-8"))
    }

    #[inline]
    fn compound(&mut self, code: u8) -> Result<List<'a>> {
        let mut inner = Reader::new(self.payload(code)?);
        Ok(List { count: inner.size(code)?, bytes: inner.bytes })
    }

    /// Skips descriptors, and returns the format code after them.
    #[inline]
    fn constructor(&mut self) -> Result<u8> {
        for _ in 0..=MAX_DEPTH {
            match self.byte()? {
                code::DESCRIBED => self.byte().and_then(|code| self.payload(code))?,
                code => return Ok(code),
            };
        }
        Err(DecodeError::TooDeep)
    }

    fn array(&mut self, code: u8) -> Result<Array<'a>> {
        let List { count, bytes } = self.compound(code)?;
        let mut elements = Reader::new(bytes);
        // Some encoders omit the constructor of an empty array.
        let code = if count == 0 && bytes.is_empty() { code::NULL } else { elements.constructor()? };
        if code >> 4 == 4 && count > MAX_EMPTY_ELEMENTS {
            return Err(DecodeError::EmptyElements);
        }
        Ok(Array { code, count, elements })
    }

    /// Any value, without a check of its contents.
    #[inline]
    pub fn skip(&mut self) -> Result<Encoded<'a>> {
        let start = self.bytes;
        let code = self.constructor()?;
        self.payload(code)?;
        Ok(Encoded(&start[..start.len() - self.bytes.len()]))
    }

    /// Any value, with all its contents checked.
    pub fn encoded(&mut self) -> Result<Encoded<'a>> {
        let start = self.bytes;
        if !self.skip_short_ascii() {
            check(self.value()?, 0)?;
        }
        Ok(Encoded(&start[..start.len() - self.bytes.len()]))
    }

    /// Consumes the next value if it is a short string or symbol in ASCII. Most keys and values of a message are, and
    /// this test is much cheaper than decoding them.
    #[inline]
    fn skip_short_ascii(&mut self) -> bool {
        let [code::STRING_8 | code::SYMBOL_8, length, rest @ ..] = self.bytes else { return false };
        let ascii = rest.split_at_checked(usize::from(*length)).filter(|(text, _)| text.is_ascii());
        ascii.map(|(_, rest)| self.bytes = rest).is_some()
    }

    /// Any value. Only its outermost level is checked.
    #[inline]
    pub fn value(&mut self) -> Result<Value<'a>> {
        let code = self.byte()?;
        self.value_of(code)
    }

    pub(super) fn value_of(&mut self, code: u8) -> Result<Value<'a>> {
        Ok(match code {
            code::DESCRIBED if self.take_code(code::DESCRIBED) => {
                return Err(Expected("a primitive descriptor"));
            }
            code::DESCRIBED => Value::Described(self.skip()?, self.skip()?),
            code::NULL => Value::Null,
            code::TRUE | code::FALSE => Value::Boolean(code == code::TRUE),
            code::BOOLEAN => Value::Boolean(self.byte()? != 0),
            code::UBYTE => Value::UByte(self.byte()?),
            code::USHORT => Value::UShort(u16::from_be_bytes(self.fixed()?)),
            code::UINT_0 => Value::UInt(0),
            code::SMALL_UINT => Value::UInt(self.byte()?.into()),
            code::UINT => Value::UInt(u32::from_be_bytes(self.fixed()?)),
            code::ULONG_0 => Value::ULong(0),
            code::SMALL_ULONG => Value::ULong(self.byte()?.into()),
            code::ULONG => Value::ULong(u64::from_be_bytes(self.fixed()?)),
            code::BYTE => Value::Byte(self.byte()?.cast_signed()),
            code::SHORT => Value::Short(i16::from_be_bytes(self.fixed()?)),
            code::SMALL_INT => Value::Int(self.byte()?.cast_signed().into()),
            code::INT => Value::Int(i32::from_be_bytes(self.fixed()?)),
            code::SMALL_LONG => Value::Long(self.byte()?.cast_signed().into()),
            code::LONG => Value::Long(i64::from_be_bytes(self.fixed()?)),
            code::FLOAT => Value::Float(f32::from_be_bytes(self.fixed()?)),
            code::DOUBLE => Value::Double(f64::from_be_bytes(self.fixed()?)),
            code::DECIMAL_32 | code::DECIMAL_64 | code::DECIMAL_128 => Value::Decimal(self.payload(code)?),
            code::CHAR => Value::Char(u32::from_be_bytes(self.fixed()?)),
            code::TIMESTAMP => Value::Timestamp(i64::from_be_bytes(self.fixed()?)),
            code::UUID => Value::Uuid(self.fixed()?),
            code::BINARY_8 | code::BINARY_32 => Value::Binary(self.payload(code)?),
            code::STRING_8 | code::STRING_32 => Value::String(self.text_of(code)?),
            code::SYMBOL_8 | code::SYMBOL_32 => Value::Symbol(self.text_of(code)?),
            code::LIST_0 => Value::List(List::default()),
            code::LIST_8 | code::LIST_32 => Value::List(self.compound(code)?),
            code::MAP_8 | code::MAP_32 => Value::Map(Map(self.compound(code)?)),
            code::ARRAY_8 | code::ARRAY_32 => Value::Array(self.array(code)?),
            _ => return Err(DecodeError::UnknownCode(code)),
        })
    }

    /// A descriptor as a number; the described value follows. A symbol that the standard does not define gives
    /// `u64::MAX`.
    #[inline]
    pub fn descriptor(&mut self) -> Result<u64> {
        if let [code::DESCRIBED, code::SMALL_ULONG, number, rest @ ..] = self.bytes {
            self.bytes = rest;
            return Ok((*number).into());
        }
        self.long_descriptor()
    }

    #[cold]
    fn long_descriptor(&mut self) -> Result<u64> {
        if !self.take_code(code::DESCRIBED) {
            return Err(Expected("a described type"));
        }
        match self.value()? {
            Value::ULong(number) => Ok(number),
            Value::Symbol(name) => Ok(crate::spec::descriptor::of_name(name).unwrap_or(u64::MAX)),
            _ => Err(Expected("a ulong or a symbol as a descriptor")),
        }
    }

    /// A composite type with its descriptor.
    #[inline]
    pub fn composite<T: Composite<'a>>(&mut self) -> Result<T> {
        if self.descriptor()? != T::DESCRIPTOR {
            return Err(Expected(T::NAME));
        }
        self.fields()
    }

    /// A composite type whose descriptor is already read.
    #[inline]
    pub fn fields<T: Composite<'a>>(&mut self) -> Result<T> {
        T::read_fields(&mut Fields::new(self.list()?))
    }

    /// A list, without a check of its elements.
    #[inline]
    pub fn list(&mut self) -> Result<List<'a>> {
        match self.byte()? {
            code::LIST_0 => Ok(List::default()),
            code @ (code::LIST_8 | code::LIST_32) => self.compound(code),
            _ => Err(Expected("a list")),
        }
    }

    /// A map, with all its contents checked.
    pub fn map(&mut self) -> Result<Encoded<'a>> {
        match self.bytes.first() {
            Some(&(code::MAP_8 | code::MAP_32)) => self.encoded(),
            _ => Err(Expected("a map")),
        }
    }

    /// A `boolean`.
    #[inline]
    pub fn boolean(&mut self) -> Result<bool> {
        match self.byte()? {
            code::TRUE => Ok(true),
            code::FALSE => Ok(false),
            code::BOOLEAN => Ok(self.byte()? != 0),
            _ => Err(Expected("a boolean")),
        }
    }

    /// A `ubyte`.
    #[inline]
    pub fn ubyte(&mut self) -> Result<u8> {
        if self.take_code(code::UBYTE) { self.byte() } else { Err(Expected("a ubyte")) }
    }

    /// A `ushort`.
    pub fn ushort(&mut self) -> Result<u16> {
        if let Value::UShort(number) = self.value()? { Ok(number) } else { Err(Expected("a ushort")) }
    }

    /// A `uint`.
    #[inline]
    pub fn uint(&mut self) -> Result<u32> {
        match self.byte()? {
            code::UINT_0 => Ok(0),
            code::SMALL_UINT => self.byte().map(u32::from),
            code::UINT => self.fixed().map(u32::from_be_bytes),
            _ => Err(Expected("a uint")),
        }
    }

    /// A `ulong`.
    pub fn ulong(&mut self) -> Result<u64> {
        if let Value::ULong(number) = self.value()? { Ok(number) } else { Err(Expected("a ulong")) }
    }

    /// A `timestamp`, in milliseconds since 1970.
    #[inline]
    pub fn timestamp(&mut self) -> Result<i64> {
        if self.take_code(code::TIMESTAMP) {
            self.fixed().map(i64::from_be_bytes)
        } else {
            Err(Expected("a timestamp"))
        }
    }

    /// A `binary`.
    #[inline]
    pub fn binary(&mut self) -> Result<&'a [u8]> {
        match self.byte()? {
            code @ (code::BINARY_8 | code::BINARY_32) => self.payload(code),
            _ => Err(Expected("a binary")),
        }
    }

    /// A `string` or a `symbol`. Clients in languages with one text type confuse the two.
    #[inline]
    pub fn text(&mut self) -> Result<&'a str> {
        match self.byte()? {
            code @ (code::STRING_8 | code::STRING_32 | code::SYMBOL_8 | code::SYMBOL_32) => {
                self.text_of(code)
            }
            _ => Err(Expected("a string or a symbol")),
        }
    }

    /// One symbol or an array of symbols.
    pub fn symbols(&mut self) -> Result<Symbols<'a>> {
        self.encoded().map(Symbols::Encoded)
    }
}

/// Checks the contents of a value that is inside `depth` others.
fn check(value: Value<'_>, depth: u32) -> Result<()> {
    if depth > MAX_DEPTH {
        return Err(DecodeError::TooDeep);
    }
    let (count, mut elements, code) = match value {
        Value::Described(descriptor, described) => {
            check(Reader::new(descriptor.0).value()?, depth + 1)?;
            (1, Reader::new(described.0), None)
        }
        Value::Map(Map(list)) if list.count % 2 != 0 => return Err(Count),
        Value::List(list) | Value::Map(Map(list)) => (list.count, Reader::new(list.bytes), None),
        Value::Array(array) => (array.count, array.elements, Some(array.code)),
        _ => return Ok(()),
    };
    for _ in 0..count {
        if code.is_none() && depth < MAX_DEPTH && elements.skip_short_ascii() {
            continue;
        }
        let code = code.map_or_else(|| elements.byte().map_err(|_| Count), Ok)?;
        check(elements.value_of(code)?, depth + 1)?;
    }
    if elements.bytes.is_empty() { Ok(()) } else { Err(Count) }
}
