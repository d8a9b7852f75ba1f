//! Errors in encoded bytes.

/// Why bytes cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes end inside a value.
    #[error("a value is truncated")]
    Truncated,
    /// Bytes are left after the last field.
    #[error("{0} unexpected bytes after the last field")]
    TrailingBytes(usize),
    /// A text is not UTF-8.
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// There are packing flags for fields that do not exist.
    #[error("{what} has packing flags for unknown fields: {flags:#x}")]
    UnknownFlags {
        /// The struct, control or command.
        what: &'static str,
        /// All packing flags.
        flags: u32,
    },
    /// The control or command does not exist, or this broker does not know it.
    #[error("no control or command has class {:#x} and code {:#x}", .0 >> 8, .0 & 0xff)]
    UnknownCode(u16),
    /// The type code does not exist.
    #[error("unknown type code {0:#04x}")]
    UnknownType(u8),
    /// Values are nested too deep.
    #[error("values are nested deeper than {0}")]
    TooDeep(usize),
    /// The length of a sequence set does not fit whole ranges.
    #[error("a sequence set of {0} bytes, expected a multiple of 8")]
    SequenceSetLength(usize),
    /// The end of a range comes before its beginning.
    #[error("a sequence set with an inverted range: {first} to {last}")]
    InvertedRange {
        /// The beginning of the range.
        first: u32,
        /// The end of the range.
        last: u32,
    },
    /// The frame is shorter than its header, or longer than agreed.
    #[error("a frame of {length} bytes, expected 12 to {max}")]
    FrameSize {
        /// The length in the frame's header.
        length: u16,
        /// The largest length.
        max: u16,
    },
    /// The segment type does not exist.
    #[error("a frame with segment type {0}, expected 0 to 3")]
    SegmentKind(u8),
    /// Reserved bits in the frame's header are set.
    #[error("a frame with reserved bits set")]
    ReservedBits,
}
