//! Joins the frames of a session's commands to segments, and these to a command with its content.
//!
//! ```text
//! Idle --command--> Command --last frame--> (whole, if it is the last segment)
//!                      `--header--> Header --last frame--> (whole, if it is the last segment)
//!                      `----body----`--body--> Body --last frame--> (whole)
//! ```
//!
//! Spec: AMQP 0-10, clause 4.4.1: the segments of a command come in order, and so do the frames of a segment.

use crate::codec::frame::{FIRST_FRAME, FIRST_SEGMENT, LAST_FRAME, LAST_SEGMENT};
use crate::codec::{Frame, SegmentKind};
use bytes::Bytes;

/// The largest command or header segment, in bytes.
const SEGMENT_MAX: usize = 1 << 20;

/// Pieces of a body that are shorter than this are joined, so that each costs little more than its bytes.
const PIECE_LEAST: usize = 4 << 10;

/// A complete command with its content.
#[derive(Debug, Default)]
pub(crate) struct AssembledCommand {
    pub(crate) command: Vec<u8>,
    pub(crate) header: Vec<u8>,
    pub(crate) body: Vec<Bytes>,
    /// Whether there was a body segment, perhaps an empty one.
    pub(crate) has_body: bool,
}

impl AssembledCommand {
    /// The number of bytes held.
    pub(crate) fn held(&self) -> u64 {
        let body: usize = self.body.iter().map(Bytes::len).sum();
        (self.command.len() + self.header.len() + body) as u64
    }
}

/// The result of adding a frame.
#[derive(Debug)]
pub(crate) enum FeedResult {
    /// The command is not complete yet.
    More,
    /// The command is complete.
    Complete(AssembledCommand),
    /// The frame cannot come here, for this reason.
    Illegal(&'static str),
}

/// The command that is being joined.
#[derive(Debug, Default)]
pub(crate) struct Assembly {
    assembled: AssembledCommand,
    /// Short pieces at the end of the body.
    tail: Vec<u8>,
    at: Option<Place>,
    held: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place {
    kind: SegmentKind,
    /// Whether the segment's last frame has come.
    ended: bool,
}

impl Assembly {
    /// Whether no command has begun.
    pub(crate) fn is_idle(&self) -> bool {
        self.at.is_none()
    }

    /// The number of bytes held.
    pub(crate) fn held(&self) -> u64 {
        self.held
    }

    /// Drops an incomplete command. Returns how many bytes were held.
    pub(crate) fn clear(&mut self) -> u64 {
        std::mem::take(self).held
    }

    /// Starts with complete segments: a command, and its header if that has come too.
    pub(crate) fn begin(&mut self, command: &[u8], header: Option<&[u8]>) {
        let kind = if header.is_some() { SegmentKind::Header } else { SegmentKind::Command };
        self.assembled.command = command.to_vec();
        self.assembled.header = header.unwrap_or_default().to_vec();
        self.at = Some(Place { kind, ended: true });
        self.held = self.assembled.held();
    }

    /// Adds the next frame.
    pub(crate) fn feed(&mut self, frame: &Frame<'_>) -> FeedResult {
        if let Some(fault) = self.out_of_order(frame) {
            return FeedResult::Illegal(fault);
        }
        self.held += frame.payload.len() as u64;
        self.assembled.has_body |= frame.kind == SegmentKind::Body;
        match frame.kind {
            SegmentKind::Command => self.assembled.command.extend_from_slice(frame.payload),
            SegmentKind::Header => self.assembled.header.extend_from_slice(frame.payload),
            SegmentKind::Body if frame.payload.is_empty() => {}
            SegmentKind::Body => self.take_body(frame.payload),
            SegmentKind::Control => return FeedResult::Illegal("a control on the command track"),
        }
        if self.assembled.command.len() > SEGMENT_MAX || self.assembled.header.len() > SEGMENT_MAX {
            return FeedResult::Illegal("a command or header segment of more than 1 MiB");
        }
        let ended = frame.has(LAST_FRAME);
        self.at = Some(Place { kind: frame.kind, ended });
        if ended && frame.has(LAST_SEGMENT) {
            self.end_piece();
            return FeedResult::Complete(std::mem::take(self).assembled);
        }
        FeedResult::More
    }

    fn take_body(&mut self, payload: &[u8]) {
        if payload.len() < PIECE_LEAST {
            self.tail.extend_from_slice(payload);
            if self.tail.len() >= PIECE_LEAST {
                self.end_piece();
            }
            return;
        }
        self.end_piece();
        self.assembled.body.push(Bytes::copy_from_slice(payload));
    }

    fn end_piece(&mut self) {
        if !self.tail.is_empty() {
            self.assembled.body.push(Bytes::copy_from_slice(&self.tail));
            self.tail.clear();
        }
    }

    fn out_of_order(&self, frame: &Frame<'_>) -> Option<&'static str> {
        let begins = frame.has(FIRST_FRAME);
        match self.at {
            None if !frame.has(FIRST_SEGMENT | FIRST_FRAME) || frame.kind != SegmentKind::Command => {
                Some("a continuation frame outside a command")
            }
            None => None,
            Some(_) if frame.has(FIRST_SEGMENT) && (begins || frame.kind != SegmentKind::Command) => {
                Some("a command starts before the previous command has ended")
            }
            Some(Place { kind, ended: false }) if frame.kind != kind || begins => {
                Some("a segment starts before the previous segment has ended")
            }
            Some(Place { ended: true, .. }) if !begins => Some("a continuation frame outside a segment"),
            Some(Place { kind, ended: true }) if frame.kind as u8 <= kind as u8 => {
                Some("segments in the wrong order")
            }
            Some(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::frame::FIRST_FRAME;

    fn body_frame(flags: u8, payload: &[u8]) -> Frame<'_> {
        Frame { flags, kind: SegmentKind::Body, track: 1, channel: 1, payload }
    }

    #[test]
    fn a_body_in_pieces_of_any_length_is_the_same_and_in_few() {
        let lengths = [1, 1, 5000, 3, 4096, 4095, 1, 9000, 0, 2];
        let mut assembly = Assembly::default();
        assembly.begin(b"c", Some(b"h"));
        let mut expect = Vec::new();
        for (index, length) in lengths.into_iter().enumerate() {
            let piece = vec![index as u8; length];
            expect.extend_from_slice(&piece);
            let first = if index == 0 { FIRST_FRAME } else { 0 };
            let last = if index + 1 == lengths.len() { LAST_FRAME } else { 0 };
            let result = assembly.feed(&body_frame(first | last | LAST_SEGMENT, &piece));
            assert_eq!(assembly.held() == 0, last != 0);
            if let FeedResult::Complete(assembled) = result {
                assert_eq!(assembled.body.concat(), expect);
                assert_eq!(assembled.body.len(), 7, "short ones are joined");
            }
        }
        assert!(assembly.is_idle());
    }

    #[test]
    fn bytes_one_by_one_are_held_as_pieces() {
        let mut assembly = Assembly::default();
        assembly.begin(b"c", Some(b"h"));
        for index in 0..10_000 {
            let first = if index == 0 { FIRST_FRAME } else { 0 };
            assert!(matches!(assembly.feed(&body_frame(first | LAST_SEGMENT, b"x")), FeedResult::More));
        }
        assert_eq!((assembly.held(), assembly.assembled.body.len()), (10_002, 2));
    }
}
