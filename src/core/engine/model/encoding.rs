//! MessagePack encoding for the journal, the Raft log and the links between nodes.
//!
//! The encoded values are plain data and are written to memory, so an error is a bug. These functions panic
//! on it, because a missing record would lose data silently.
//!
//! All of them write to `dyn Write`, so that each type's encoder is compiled once instead of once per kind of buffer.

use serde::Serialize;
use std::io::Write;

/// Writes a value with its field names, so that later releases can add fields.
pub(crate) fn write_named<T: Serialize + ?Sized>(out: &mut dyn Write, value: &T) {
    expect_written(rmp_serde::encode::write_named(out, value), std::any::type_name::<T>());
}

/// Writes a value without its field names. Decoders accept both forms.
pub(crate) fn write_compact<T: Serialize + ?Sized>(out: &mut dyn Write, value: &T) {
    expect_written(rmp_serde::encode::write(out, value), std::any::type_name::<T>());
}

/// Returns the bytes that [`write_named`] writes.
pub(crate) fn encode_named(value: &(impl Serialize + ?Sized)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_named(&mut bytes, value);
    bytes
}

/// Returns the bytes that [`write_compact`] writes.
pub(crate) fn encode_compact(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_compact(&mut bytes, value);
    bytes
}

fn expect_written(result: Result<(), rmp_serde::encode::Error>, type_name: &str) {
    if let Err(error) = result {
        panic!("cannot encode {type_name}: {error}");
    }
}
