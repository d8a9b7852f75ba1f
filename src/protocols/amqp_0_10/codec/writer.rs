//! Writes values of primitive types. A string or binary that is too long for its type is truncated; callers
//! make sure that this does not happen.

use super::SequenceSet;
use super::value::{Array, Map, Struct32};

/// `uint8`
#[inline]
pub fn put_uint8(out: &mut Vec<u8>, value: u8) {
    out.push(value);
}

/// `uint16`
#[inline]
pub fn put_uint16(out: &mut Vec<u8>, value: u16) {
    out.extend_from_slice(&value.to_be_bytes());
}

/// `uint32` and `sequence-no`
#[inline]
pub fn put_uint32(out: &mut Vec<u8>, value: u32) {
    out.extend_from_slice(&value.to_be_bytes());
}

/// `uint64` and `datetime`
#[inline]
pub fn put_uint64(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&value.to_be_bytes());
}

/// `uuid`
pub fn put_uuid(out: &mut Vec<u8>, value: [u8; 16]) {
    out.extend_from_slice(&value);
}

/// `vbin8`
#[inline]
pub fn put_vbin8(out: &mut Vec<u8>, value: &[u8]) {
    let length = u8::try_from(value.len()).unwrap_or(u8::MAX);
    out.push(length);
    out.extend_from_slice(&value[..length.into()]);
}

/// `vbin16`
#[inline]
pub fn put_vbin16(out: &mut Vec<u8>, value: &[u8]) {
    let length = u16::try_from(value.len()).unwrap_or(u16::MAX);
    put_uint16(out, length);
    out.extend_from_slice(&value[..length.into()]);
}

/// `vbin32`
#[inline]
pub fn put_vbin32(out: &mut Vec<u8>, value: &[u8]) {
    let length = u32::try_from(value.len()).unwrap_or(u32::MAX);
    put_uint32(out, length);
    out.extend_from_slice(&value[..length as usize]);
}

/// `str8`
#[inline]
pub fn put_str8(out: &mut Vec<u8>, value: &str) {
    put_vbin8(out, &value.as_bytes()[..value.floor_char_boundary(u8::MAX.into())]);
}

/// `str16`
pub fn put_str16(out: &mut Vec<u8>, value: &str) {
    put_vbin16(out, &value.as_bytes()[..value.floor_char_boundary(u16::MAX.into())]);
}

/// `byte-ranges`, encoded already
pub fn put_byte_ranges(out: &mut Vec<u8>, value: &[u8]) {
    put_vbin16(out, value);
}

/// `sequence-set`
pub fn put_sequence_set(out: &mut Vec<u8>, value: SequenceSet<'_>) {
    put_vbin16(out, value.as_bytes());
}

/// `map`
pub fn put_map(out: &mut Vec<u8>, value: Map<'_>) {
    put_vbin32(out, value.content());
}

/// `array`
pub fn put_array(out: &mut Vec<u8>, value: Array<'_>) {
    put_vbin32(out, value.content());
}

/// `struct32`
pub fn put_struct32(out: &mut Vec<u8>, value: Struct32<'_>) {
    put_sized32(out, |out| {
        put_uint16(out, value.code);
        out.extend_from_slice(value.fields);
    });
}

/// Writes what `put` appends, after its length in two bytes.
pub fn put_sized16(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    put_uint16(out, 0);
    put(out);
    let length = u16::try_from(out.len() - at - 2).unwrap_or(u16::MAX);
    out[at..at + 2].copy_from_slice(&length.to_be_bytes());
}

/// Writes what `put` appends, after its length in four bytes.
pub fn put_sized32(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    put_uint32(out, 0);
    put(out);
    let length = u32::try_from(out.len() - at - 4).unwrap_or(u32::MAX);
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
}

/// Writes what `put` appends, after its length in one byte.
pub fn put_sized8(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    put_uint8(out, 0);
    put(out);
    out[at] = u8::try_from(out.len() - at - 1).unwrap_or(u8::MAX);
}
