//! Converts bytes to frames and values, and back.
//!
//! [`frame::decode`] finds a frame in a buffer. The generated decoders of `spec` use [`Reader`] to read its
//! payload, or several that were joined to a segment. The generated encoders use [`writer`], and [`frame`]
//! puts the result into frames. Decoding allocates nothing: all values borrow.

mod error;
pub mod frame;
pub mod protocol_header;
mod reader;
mod sequence_set;
#[cfg(test)]
mod tests;
mod value;
pub mod writer;

pub use error::DecodeError;
pub use frame::{Frame, SegmentKind};
pub use reader::Reader;
pub use sequence_set::{SequenceSet, SequenceSetBuffer, extend};
pub use value::{
    Array, DEPTH_MAX, List, Map, Struct32, Value, array_of_str16, map_of, put_text_entry, put_texts_entry,
};

/// A struct, or the arguments of a control or command, that can be encoded.
pub trait Composite {
    /// The class code and code; 0 for a struct without one.
    const CODE: u16;

    /// Appends packing flags and fields.
    fn encode(&self, out: &mut Vec<u8>);
}
