//! Protocol headers and frames.

use super::{Composite, Writer};

/// The protocol header that starts AMQP itself.
pub const AMQP_HEADER: [u8; 8] = *b"AMQP\x00\x01\x00\x00";
/// The protocol header that starts the SASL layer.
pub const SASL_HEADER: [u8; 8] = *b"AMQP\x03\x01\x00\x00";
/// The frame type of performatives.
pub const AMQP: u8 = 0;
/// The frame type of the SASL layer.
pub const SASL: u8 = 1;
/// The size of a frame header in bytes.
pub const HEADER_SIZE: usize = 8;
/// The frame size that every peer must accept.
pub const MIN_MAX_SIZE: u32 = 512;
/// An empty frame.
pub const HEARTBEAT: [u8; HEADER_SIZE] = [0, 0, 0, 8, 2, AMQP, 0, 0];

/// Why bytes cannot be split into frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame's size, and the limit that it exceeds.
    #[error("a frame has {0} bytes; expected at most {1}")]
    TooLarge(usize, usize),
    /// The size or the data offset is impossible.
    #[error("expected a data offset of at least 8 bytes that lies within the frame")]
    Offset,
}

/// A complete frame.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    /// [`AMQP`] or [`SASL`].
    pub kind: u8,
    /// The sender's channel.
    pub channel: u16,
    /// The performative and its payload. A heartbeat has neither.
    pub body: &'a [u8],
    /// The size of the whole frame in bytes.
    pub size: usize,
}

/// The frame at the start of `bytes`, or `None` if it is incomplete.
#[inline]
pub fn read(bytes: &[u8], max_size: usize) -> Result<Option<Frame<'_>>, FrameError> {
    let Some(&[size @ .., offset, kind, high, low]) = bytes.first_chunk::<HEADER_SIZE>() else {
        return Ok(None);
    };
    let (size, offset) = (u32::from_be_bytes(size) as usize, usize::from(offset) * 4);
    if size > max_size {
        return Err(FrameError::TooLarge(size, max_size));
    }
    if !(HEADER_SIZE..=size).contains(&offset) {
        return Err(FrameError::Offset);
    }
    Ok(bytes.get(offset..size).map(|body| Frame {
        kind,
        channel: u16::from_be_bytes([high, low]),
        body,
        size,
    }))
}

/// Appends a frame without a payload.
pub fn write<'a>(bytes: &mut Vec<u8>, kind: u8, channel: u16, performative: &impl Composite<'a>) {
    let start = bytes.len();
    let [high, low] = channel.to_be_bytes();
    bytes.extend_from_slice(&[0, 0, 0, 0, 2, kind, high, low]);
    Writer::new(bytes).composite(performative);
    set_size(&mut bytes[start..], 0);
}

/// Sets the size of a frame that consists of `frame` and `more` bytes after it.
#[inline]
pub fn set_size(frame: &mut [u8], more: usize) {
    let size = (frame.len() + more) as u32;
    frame[..4].copy_from_slice(&size.to_be_bytes());
}
