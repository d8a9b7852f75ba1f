//! Frames: a header of twelve bytes and a payload, which is a part of a segment.
//!
//! ```text
//! 0      1      2..4    4      5       6..8     8..12
//! flags  kind   length  0      track   channel  0
//! ```
//!
//! Spec: AMQP 0-10, clause 4.4.1 "Frame Format".

use super::writer::{put_uint8, put_uint16};
use super::{Composite, DecodeError};

/// Bytes of a frame's header.
pub const HEADER_SIZE: usize = 12;

/// Flag: the first segment of a command or control with its content.
pub const FIRST_SEGMENT: u8 = 0x08;
/// Flag: the last segment.
pub const LAST_SEGMENT: u8 = 0x04;
/// Flag: the first frame of a segment.
pub const FIRST_FRAME: u8 = 0x02;
/// Flag: the last frame of a segment.
pub const LAST_FRAME: u8 = 0x01;
/// The flags of a command or control that is one segment in one frame.
pub const ALONE: u8 = FIRST_SEGMENT | LAST_SEGMENT | FIRST_FRAME | LAST_FRAME;

/// The content of a segment. Spec: domain `segment-type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum SegmentKind {
    /// A control.
    Control = 0,
    /// A command.
    Command = 1,
    /// The header of a command's content.
    Header = 2,
    /// The body of a command's content.
    Body = 3,
}

/// The track for controls.
pub const TRACK_CONTROL: u8 = 0;
/// The track for commands.
pub const TRACK_COMMAND: u8 = 1;

/// A frame, borrowed from the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The flags: [`FIRST_SEGMENT`], [`LAST_SEGMENT`], [`FIRST_FRAME`], [`LAST_FRAME`].
    pub flags: u8,
    /// The content of its segment.
    pub kind: SegmentKind,
    /// The track: [`TRACK_CONTROL`] or [`TRACK_COMMAND`], if the peer follows the rules.
    pub track: u8,
    /// The channel.
    pub channel: u16,
    /// This frame's part of the segment.
    pub payload: &'a [u8],
}

impl Frame<'_> {
    /// Whether all of these flags are set.
    #[inline]
    #[must_use]
    pub fn has(&self, flags: u8) -> bool {
        self.flags & flags == flags
    }
}

/// Decodes the first frame of `bytes`. Returns it with its length, header included, or `None` while it is
/// incomplete.
///
/// # Errors
/// [`DecodeError::FrameSize`], [`DecodeError::SegmentKind`], [`DecodeError::ReservedBits`].
#[inline]
pub fn decode(bytes: &[u8], frame_max: u16) -> Result<Option<(Frame<'_>, usize)>, DecodeError> {
    let Some(header) = bytes.first_chunk::<HEADER_SIZE>() else { return Ok(None) };
    let [flags, kind, l0, l1, _, track, c0, c1, ..] = *header;
    let length = u16::from_be_bytes([l0, l1]);
    if usize::from(length) < HEADER_SIZE || length > frame_max {
        return Err(DecodeError::FrameSize { length, max: frame_max });
    }
    if flags & 0xf0 != 0 || track & 0xf0 != 0 {
        return Err(DecodeError::ReservedBits);
    }
    let kind = match kind {
        0 => SegmentKind::Control,
        1 => SegmentKind::Command,
        2 => SegmentKind::Header,
        3 => SegmentKind::Body,
        other => return Err(DecodeError::SegmentKind(other)),
    };
    let Some(payload) = bytes.get(HEADER_SIZE..length.into()) else { return Ok(None) };
    let channel = u16::from_be_bytes([c0, c1]);
    Ok(Some((Frame { flags, kind, track, channel, payload }, length.into())))
}

/// The kind, channel and flags of a segment.
#[derive(Clone, Copy, Debug)]
pub struct Segment {
    /// The content of the segment.
    pub kind: SegmentKind,
    /// The channel.
    pub channel: u16,
    /// The flags [`FIRST_SEGMENT`] and [`LAST_SEGMENT`].
    pub flags: u8,
}

/// Writes the header of a frame with `payload` bytes of payload.
#[inline]
pub fn put_header(out: &mut Vec<u8>, segment: Segment, frame_flags: u8, payload: usize) {
    let [l0, l1] = u16::try_from(HEADER_SIZE + payload).unwrap_or(u16::MAX).to_be_bytes();
    let [c0, c1] = segment.channel.to_be_bytes();
    let track = if segment.kind == SegmentKind::Control { TRACK_CONTROL } else { TRACK_COMMAND };
    let flags = segment.flags | frame_flags;
    out.extend_from_slice(&[flags, segment.kind as u8, l0, l1, 0, track, c0, c1, 0, 0, 0, 0]);
}

/// Writes a segment in as many frames as it needs.
pub fn put_segment(out: &mut Vec<u8>, segment: Segment, frame_max: u16, payload: &[u8]) {
    let most = usize::from(frame_max) - HEADER_SIZE;
    if payload.len() <= most {
        put_header(out, segment, FIRST_FRAME | LAST_FRAME, payload.len());
        out.extend_from_slice(payload);
        return;
    }
    let mut flags = FIRST_FRAME;
    let mut rest = payload;
    while !rest.is_empty() {
        let (piece, behind) = rest.split_at(most.min(rest.len()));
        if behind.is_empty() {
            flags |= LAST_FRAME;
        }
        put_header(out, segment, flags, piece.len());
        out.extend_from_slice(piece);
        flags = 0;
        rest = behind;
    }
}

/// Writes a segment whose payload is in several parts, without joining them first.
pub fn put_segment_parts(out: &mut Vec<u8>, segment: Segment, frame_max: u16, parts: &[impl AsRef<[u8]>]) {
    let most = usize::from(frame_max) - HEADER_SIZE;
    let mut pieces = parts.iter().flat_map(|part| part.as_ref().chunks(most)).peekable();
    let mut flags = FIRST_FRAME;
    while flags & LAST_FRAME == 0 {
        let piece = pieces.next().unwrap_or_default();
        flags |= if pieces.peek().is_none() { LAST_FRAME } else { 0 };
        put_header(out, segment, flags, piece.len());
        out.extend_from_slice(piece);
        flags &= LAST_FRAME;
    }
}

/// Writes a segment whose payload `put` appends. The payload is built in place, and only split if it does not
/// fit into one frame.
#[inline]
pub fn put_built_segment(
    out: &mut Vec<u8>,
    segment: Segment,
    frame_max: u16,
    put: impl FnOnce(&mut Vec<u8>),
) {
    let start = out.len();
    put_header(out, segment, FIRST_FRAME | LAST_FRAME, 0);
    put(out);
    let length = out.len() - start;
    if length <= usize::from(frame_max) {
        let [l0, l1] = (length as u16).to_be_bytes();
        (out[start + 2], out[start + 3]) = (l0, l1);
    } else {
        let payload = out.split_off(start + HEADER_SIZE);
        out.truncate(start);
        put_segment(out, segment, frame_max, &payload);
    }
}

/// Writes a control.
pub fn put_control<C: Composite>(out: &mut Vec<u8>, channel: u16, frame_max: u16, control: &C) {
    let segment = Segment { kind: SegmentKind::Control, channel, flags: FIRST_SEGMENT | LAST_SEGMENT };
    put_built_segment(out, segment, frame_max, |out| {
        put_uint16(out, C::CODE);
        control.encode(out);
    });
}

/// Writes a command's payload: code, session header, arguments.
#[inline]
pub fn put_command_payload<C: Composite>(out: &mut Vec<u8>, sync: bool, command: &C) {
    put_uint16(out, C::CODE);
    put_uint8(out, 1);
    put_uint8(out, u8::from(sync));
    command.encode(out);
}

/// Writes a command without content.
pub fn put_command<C: Composite>(out: &mut Vec<u8>, channel: u16, frame_max: u16, command: &C) {
    let segment = Segment { kind: SegmentKind::Command, channel, flags: FIRST_SEGMENT | LAST_SEGMENT };
    put_built_segment(out, segment, frame_max, |out| put_command_payload(out, false, command));
}

/// Splits a command's payload into its code, its sync bit, and the packing flags with the arguments.
///
/// # Errors
/// [`DecodeError::Truncated`], [`DecodeError::UnknownFlags`].
pub fn split_command(payload: &[u8]) -> Result<(u16, bool, &[u8]), DecodeError> {
    let mut reader = super::Reader::new(payload);
    let code = reader.uint16()?;
    let header = reader.vbin8()?;
    let flags = header.first().copied().unwrap_or(0);
    if flags & !1 != 0 || header.len() > 1 {
        return Err(DecodeError::UnknownFlags { what: "session.header", flags: flags.into() });
    }
    Ok((code, flags != 0, reader.rest()))
}
