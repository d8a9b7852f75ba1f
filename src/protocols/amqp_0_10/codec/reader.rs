//! Reads values of primitive types. Every length is checked against the remaining bytes.

use super::value::{Array, Map, Struct32};
use super::{DecodeError, SequenceSet};

/// Reads a slice from its start.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Starts at the first byte of `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { bytes }
    }

    /// The bytes that were not read yet.
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    /// Whether everything was read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns an error if something is left.
    pub fn finish(&self) -> Result<(), DecodeError> {
        if self.bytes.is_empty() { Ok(()) } else { Err(DecodeError::TrailingBytes(self.bytes.len())) }
    }

    /// The next `length` bytes.
    #[inline]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.bytes.split_at_checked(length).ok_or(DecodeError::Truncated)?;
        self.bytes = rest;
        Ok(taken)
    }

    #[inline]
    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (chunk, rest) = self.bytes.split_first_chunk().ok_or(DecodeError::Truncated)?;
        self.bytes = rest;
        Ok(*chunk)
    }

    /// `uint8`
    #[inline]
    pub fn uint8(&mut self) -> Result<u8, DecodeError> {
        self.chunk::<1>().map(|[byte]| byte)
    }

    /// `uint16`
    #[inline]
    pub fn uint16(&mut self) -> Result<u16, DecodeError> {
        self.chunk().map(u16::from_be_bytes)
    }

    /// `uint32` and `sequence-no`
    #[inline]
    pub fn uint32(&mut self) -> Result<u32, DecodeError> {
        self.chunk().map(u32::from_be_bytes)
    }

    /// `uint64` and `datetime`
    #[inline]
    pub fn uint64(&mut self) -> Result<u64, DecodeError> {
        self.chunk().map(u64::from_be_bytes)
    }

    /// `uuid`
    pub fn uuid(&mut self) -> Result<[u8; 16], DecodeError> {
        self.chunk()
    }

    /// `vbin8`
    #[inline]
    pub fn vbin8(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.uint8()?;
        self.take(length.into())
    }

    /// `vbin16`
    #[inline]
    pub fn vbin16(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.uint16()?;
        self.take(length.into())
    }

    /// `vbin32`
    #[inline]
    pub fn vbin32(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.uint32()?;
        self.take(usize::try_from(length).map_err(|_| DecodeError::Truncated)?)
    }

    /// `str8`
    #[inline]
    pub fn str8(&mut self) -> Result<&'a str, DecodeError> {
        std::str::from_utf8(self.vbin8()?).map_err(|_| DecodeError::NotUtf8)
    }

    /// `str16`
    pub fn str16(&mut self) -> Result<&'a str, DecodeError> {
        std::str::from_utf8(self.vbin16()?).map_err(|_| DecodeError::NotUtf8)
    }

    /// `byte-ranges`, not decoded
    pub fn byte_ranges(&mut self) -> Result<&'a [u8], DecodeError> {
        self.vbin16()
    }

    /// `sequence-set`
    pub fn sequence_set(&mut self) -> Result<SequenceSet<'a>, DecodeError> {
        SequenceSet::new(self.vbin16()?)
    }

    /// `map`
    pub fn map(&mut self) -> Result<Map<'a>, DecodeError> {
        self.vbin32().map(Map::from_content)
    }

    /// `array`
    pub fn array(&mut self) -> Result<Array<'a>, DecodeError> {
        self.vbin32().map(Array::from_content)
    }

    /// `struct32`
    pub fn struct32(&mut self) -> Result<Struct32<'a>, DecodeError> {
        let mut inside = Reader::new(self.vbin32()?);
        Ok(Struct32 { code: inside.uint16()?, fields: inside.rest() })
    }
}
