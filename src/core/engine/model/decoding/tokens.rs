//! Splits MessagePack into tokens: scalar values, and the headers of arrays and maps. No token allocates memory.

use super::{DecodeError, Result};
use rmp::Marker;
use serde::de::{Error as _, Expected, Unexpected};

#[derive(Clone, Copy)]
pub(super) enum Token<'a> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    F32(f32),
    F64(f64),
    String(&'a str),
    Binary(&'a [u8]),
    /// This many elements follow.
    Array(u32),
    /// This many pairs of a key and a value follow.
    Map(u32),
}

impl Token<'_> {
    /// The error for this token in place of another one. It omits strings, which may be large or secret.
    #[cold]
    pub(super) fn unexpected(self, expected: &dyn Expected) -> DecodeError {
        let found = match self {
            Token::Nil => "nil",
            Token::Bool(_) => "boolean",
            Token::Unsigned(_) | Token::Signed(_) => "integer",
            Token::F32(_) | Token::F64(_) => "floating-point number",
            Token::String(_) => "string",
            Token::Binary(_) => "byte string",
            Token::Array(_) => "array",
            Token::Map(_) => "map",
        };
        DecodeError::invalid_type(Unexpected::Other(found), expected)
    }
}

/// Identifies a field or a variant.
pub(super) enum Identifier<'a> {
    /// It is only compared with the known names, so it need not be validated as UTF-8.
    Name(&'a [u8]),
    Index(u64),
}

pub(super) struct Tokens<'a> {
    rest: &'a [u8],
}

impl<'a> Tokens<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Tokens<'a> {
        Tokens { rest: bytes }
    }

    /// The bytes that have not been read.
    pub(super) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    // One copy serves all types. Inlined, it would be compiled again for each of them.
    #[inline(never)]
    pub(super) fn next(&mut self) -> Result<Token<'a>> {
        let [first] = self.fixed()?;
        Ok(match Marker::from_u8(first) {
            Marker::Null => Token::Nil,
            Marker::False => Token::Bool(false),
            Marker::True => Token::Bool(true),
            Marker::FixPos(value) => Token::Unsigned(value.into()),
            Marker::U8 => Token::Unsigned(self.length::<1>()?.into()),
            Marker::U16 => Token::Unsigned(self.length::<2>()?.into()),
            Marker::U32 => Token::Unsigned(self.length::<4>()?.into()),
            Marker::U64 => Token::Unsigned(u64::from_be_bytes(self.fixed()?)),
            Marker::FixNeg(value) => Token::Signed(value.into()),
            Marker::I8 => Token::Signed(i8::from_be_bytes(self.fixed()?).into()),
            Marker::I16 => Token::Signed(i16::from_be_bytes(self.fixed()?).into()),
            Marker::I32 => Token::Signed(i32::from_be_bytes(self.fixed()?).into()),
            Marker::I64 => Token::Signed(i64::from_be_bytes(self.fixed()?)),
            Marker::F32 => Token::F32(f32::from_be_bytes(self.fixed()?)),
            Marker::F64 => Token::F64(f64::from_be_bytes(self.fixed()?)),
            Marker::FixStr(length) => string(self.take(length.into())?)?,
            Marker::Str8 => string(self.counted::<1>()?)?,
            Marker::Str16 => string(self.counted::<2>()?)?,
            Marker::Str32 => string(self.counted::<4>()?)?,
            Marker::Bin8 => Token::Binary(self.counted::<1>()?),
            Marker::Bin16 => Token::Binary(self.counted::<2>()?),
            Marker::Bin32 => Token::Binary(self.counted::<4>()?),
            Marker::FixArray(length) => Token::Array(length.into()),
            Marker::Array16 => Token::Array(self.length::<2>()?),
            Marker::Array32 => Token::Array(self.length::<4>()?),
            Marker::FixMap(length) => Token::Map(length.into()),
            Marker::Map16 => Token::Map(self.length::<2>()?),
            Marker::Map32 => Token::Map(self.length::<4>()?),
            // The encoder writes no extension types.
            _ => return Err(DecodeError::custom(format_args!("unsupported MessagePack type {first:#04x}"))),
        })
    }

    /// Reads the header of an array, and returns its length.
    pub(super) fn array(&mut self, expected: &dyn Expected) -> Result<u32> {
        match self.next()? {
            Token::Array(length) => Ok(length),
            token => Err(token.unexpected(expected)),
        }
    }

    #[inline(never)]
    pub(super) fn identifier(&mut self) -> Result<Identifier<'a>> {
        if let [first, rest @ ..] = self.rest
            && let Marker::FixStr(length) = Marker::from_u8(*first)
        {
            self.rest = rest;
            return self.take(length.into()).map(Identifier::Name);
        }
        match self.next()? {
            Token::String(name) => Ok(Identifier::Name(name.as_bytes())),
            Token::Unsigned(index) => Ok(Identifier::Index(index)),
            token => Err(token.unexpected(&"the name of a field or a variant")),
        }
    }

    /// Reads the big-endian bytes of a 128-bit integer, which the encoder writes as a byte string.
    pub(super) fn wide_integer(&mut self) -> Result<[u8; 16]> {
        let token = self.next()?;
        let bytes = if let Token::Binary(bytes) = token { bytes.try_into().ok() } else { None };
        bytes.ok_or_else(|| token.unexpected(&"16 bytes"))
    }

    /// Reads the next token if it is nil.
    pub(super) fn skip_nil(&mut self) -> bool {
        self.skip(Marker::Null)
    }

    /// Reads the next token if it begins a map with one entry, as a variant with content does.
    pub(super) fn skip_variant_map(&mut self) -> bool {
        self.skip(Marker::FixMap(1))
    }

    fn skip(&mut self, marker: Marker) -> bool {
        self.rest.strip_prefix(&[marker.to_u8()]).map(|rest| self.rest = rest).is_some()
    }

    fn take(&mut self, length: u32) -> Result<&'a [u8]> {
        self.rest.split_off(..length as usize).ok_or_else(truncated)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(truncated)?;
        self.rest = rest;
        Ok(*bytes)
    }

    /// Reads a big-endian number of `N` bytes, where `N` is at most 4.
    fn length<const N: usize>(&mut self) -> Result<u32> {
        Ok(self.fixed::<N>()?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }

    /// Reads a length of `N` bytes, and then that many bytes.
    fn counted<const N: usize>(&mut self) -> Result<&'a [u8]> {
        let length = self.length::<N>()?;
        self.take(length)
    }
}

fn string(bytes: &[u8]) -> Result<Token<'_>> {
    str::from_utf8(bytes).map(Token::String).map_err(DecodeError::custom)
}

#[cold]
fn truncated() -> DecodeError {
    DecodeError::custom("the bytes end in the middle of a value")
}
