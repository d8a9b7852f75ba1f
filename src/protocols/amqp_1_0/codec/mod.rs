//! The type system and the framing of AMQP 1.0. Decoded values borrow from their input.

pub mod code;
mod composite;
pub mod frame;
mod reader;
mod value;
mod writer;

pub use composite::{Composite, Fields, Symbols};
pub use reader::Reader;
pub use value::{Array, Encoded, List, Map, Value};
pub use writer::Writer;

/// The deepest nesting of lists, maps, arrays and described values.
pub const MAX_DEPTH: u32 = 32;
/// The most elements in an array whose elements take no bytes, such as nulls.
pub const MAX_EMPTY_ELEMENTS: u32 = 64;

/// Why bytes could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A value extends beyond its container.
    #[error("a value is longer than the bytes that remain")]
    Truncated,
    /// The standard does not define this format code.
    #[error("unknown format code {0:#04x}")]
    UnknownCode(u8),
    /// A value has another type than the named one.
    #[error("expected {0}")]
    Expected(&'static str),
    /// The named field is mandatory.
    #[error("the mandatory field {0} is missing")]
    Missing(&'static str),
    /// The count of a list, map or array does not match its contents.
    #[error("the element count of a list, map or array does not match its size")]
    Count,
    /// See [`MAX_DEPTH`].
    #[error("values are nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    /// See [`MAX_EMPTY_ELEMENTS`].
    #[error("an array has more than {MAX_EMPTY_ELEMENTS} elements of zero width")]
    EmptyElements,
}
