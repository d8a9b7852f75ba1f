//! Assembles the broker's segments into the commands of a session, and tracks which commands are complete.

use super::Error;
use fairlead_amqp_0_10::codec::frame::{FIRST_SEGMENT, LAST_FRAME, LAST_SEGMENT};
use fairlead_amqp_0_10::codec::{Frame, Reader, SegmentKind, SequenceSet, SequenceSetBuffer, extend};
use fairlead_amqp_0_10::spec::Control;

/// Completions that are told again at most, so that a range stays one in serial arithmetic.
const TOLD_MOST: u64 = 1 << 30;

/// The maximum sizes of incoming segments, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The limit for a command or a control.
    pub command: usize,
    /// The limit for the header of a message.
    pub header: usize,
    /// The limit for the body of a message.
    pub body: usize,
    /// Whether a larger header or body is reported in [`Content::skipped`] instead of as an error.
    pub skips_content: bool,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { command: 16 << 20, header: 16 << 20, body: 2 << 30, skips_content: false }
    }
}

/// The content of a transfer.
#[derive(Debug, Default)]
pub struct Content {
    /// The encoded header segment.
    pub header: Vec<u8>,
    /// The body.
    pub body: Vec<u8>,
    /// The first segment that exceeded its limit. If there is one, the content is incomplete.
    pub skipped: Option<SegmentKind>,
}

/// The segments of a command or a control.
#[derive(Debug, Default)]
pub struct Assembly {
    pub command: Vec<u8>,
    pub content: Content,
    is_whole: bool,
}

impl Assembly {
    /// Adds a frame, and returns whether it was the last one. The next command reuses the command buffer.
    #[inline]
    pub fn feed(&mut self, frame: &Frame<'_>, limits: &Limits) -> Result<bool, Error> {
        if std::mem::replace(&mut self.is_whole, frame.has(LAST_SEGMENT | LAST_FRAME)) {
            self.command.clear();
        }
        let (part, maximum, may_skip) = match frame.kind {
            _ if self.content.skipped.is_some() => return Ok(self.is_whole),
            SegmentKind::Command if !frame.has(FIRST_SEGMENT) => {
                let found = "the start of a command inside another command".to_owned();
                return Err(Error::Unexpected { found, expected: "a header or a body" });
            }
            SegmentKind::Control | SegmentKind::Command => (&mut self.command, limits.command, false),
            SegmentKind::Header => (&mut self.content.header, limits.header, limits.skips_content),
            SegmentKind::Body => (&mut self.content.body, limits.body, limits.skips_content),
        };
        if part.len() + frame.payload.len() <= maximum {
            part.extend_from_slice(frame.payload);
        } else if may_skip {
            self.content.skipped = Some(frame.kind);
        } else {
            return Err(Error::TooMuch { maximum, what: "as one segment" });
        }
        Ok(self.is_whole)
    }

    /// Decodes a whole control.
    pub fn control(&self) -> Result<Control<'_>, Error> {
        let mut reader = Reader::new(&self.command);
        Ok(Control::decode(reader.uint16()?, reader.rest())?)
    }
}

/// Numbers and completions.
#[derive(Debug, Default)]
pub struct Incoming {
    next: u64,
    /// Those that are complete, as first and last, in order.
    complete: Vec<(u64, u64)>,
    /// The broker knows of all below.
    known: u64,
}

impl Incoming {
    /// session.command-point. A session that is resumed goes on where it was.
    pub fn point(&mut self, number: u32) {
        if extend(self.next, number) == Some(self.next) {
            return;
        }
        *self = Incoming { next: number.into(), known: number.into(), complete: Vec::new() };
    }

    /// The number that the next command will have.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The number of the command that has come.
    pub fn number(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    /// A command is complete.
    pub fn complete(&mut self, number: u64) {
        let at = self.complete.partition_point(|(first, _)| *first <= number);
        let at = if at > 0 && self.complete[at - 1].1 + 1 >= number {
            self.complete[at - 1].1 = self.complete[at - 1].1.max(number);
            at - 1
        } else {
            self.complete.insert(at, (number, number));
            at
        };
        while let Some(&(first, last)) = self.complete.get(at + 1) {
            if first > self.complete[at].1 + 1 {
                break;
            }
            self.complete[at].1 = self.complete[at].1.max(last);
            self.complete.remove(at + 1);
        }
    }

    /// All that is complete and not known to be.
    pub fn completed(&self) -> SequenceSetBuffer {
        let mut set = SequenceSetBuffer::default();
        let from = self.known.max(self.next.saturating_sub(TOLD_MOST));
        for (first, last) in self.complete.iter().filter(|(_, last)| *last >= from) {
            set.push((*first).max(from) as u32, *last as u32);
        }
        set
    }

    /// Completes all commands and treats them as known. Returns those that were not known yet, if there are any.
    pub fn complete_all(&mut self) -> Option<SequenceSetBuffer> {
        let (first, mut set) = (std::mem::replace(&mut self.known, self.next), SequenceSetBuffer::default());
        self.complete.clear();
        (first < self.next && set.push(first as u32, (self.next - 1) as u32)).then_some(set)
    }

    /// session.known-completed.
    pub fn known(&mut self, set: SequenceSet<'_>) {
        let floor = self.complete.first().map_or(0, |(_, last)| last + 1);
        for (_, last) in set.ranges() {
            if let Some(last) = extend(self.next, last)
                && last < floor
            {
                self.known = self.known.max(last + 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(incoming: &Incoming) -> Vec<(u32, u32)> {
        incoming.completed().as_set().ranges().collect()
    }

    #[test]
    fn completions_are_told_together_until_they_are_known() {
        let mut incoming = Incoming::default();
        (0..8).for_each(|number| assert_eq!(incoming.number(), number));
        for number in [3, 0, 5, 4, 1] {
            incoming.complete(number);
        }
        assert_eq!(told(&incoming), [(0, 1), (3, 5)]);
        incoming.complete(2);
        assert_eq!(told(&incoming), [(0, 5)]);
        let mut known = SequenceSetBuffer::default();
        assert!(known.push(0, 3));
        incoming.known(known.as_set());
        assert_eq!(told(&incoming), [(4, 5)]);
        incoming.point(u32::MAX);
        let numbers = [incoming.number(), incoming.number()];
        numbers.into_iter().for_each(|number| incoming.complete(number));
        assert_eq!(told(&incoming), [(u32::MAX, 0)]);
    }
}
