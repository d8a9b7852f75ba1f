//! MessagePack encoding for the journal, the Raft log and the links between nodes.
//!
//! The encoded values are plain data and are written to memory, so an error is a bug. These functions panic
//! on it, because a missing record would lose data silently.

use serde::Serialize;
use std::io::Write;

/// How the fields of a struct are identified. Decoders accept both forms.
#[derive(Clone, Copy)]
pub(crate) enum FieldKeys {
    Names,
    Positions,
}

pub(crate) fn encode_into(out: &mut impl Write, keys: FieldKeys, value: &(impl Serialize + ?Sized)) {
    let written = match keys {
        FieldKeys::Names => rmp_serde::encode::write_named(out, value),
        FieldKeys::Positions => rmp_serde::encode::write(out, value),
    };
    if let Err(error) = written {
        panic!("cannot encode {}: {error}", std::any::type_name_of_val(value));
    }
}

/// Encodes a value with its field names, so that later releases can add fields.
pub(crate) fn encode_named(value: &(impl Serialize + ?Sized)) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_into(&mut bytes, FieldKeys::Names, value);
    bytes
}

/// Encodes a value without its field names.
pub(crate) fn encode_compact(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_into(&mut bytes, FieldKeys::Positions, value);
    bytes
}
