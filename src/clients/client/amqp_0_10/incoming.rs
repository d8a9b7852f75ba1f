//! Assembles the broker's segments into the commands of a session, and tracks which commands are complete.

use super::Error;
use fairlead_amqp_0_10::codec::frame::{FIRST_SEGMENT, LAST_FRAME, LAST_SEGMENT};
use fairlead_amqp_0_10::codec::{Frame, SegmentKind, SequenceSet, SequenceSetBuffer, extend};

/// Bytes of a message's body that are held at most.
const BODY_MAX: usize = 2 * 1024 * 1024 * 1024;

/// Bytes of a command, or of a header segment, that are held at most.
const HEAD_MAX: usize = 16 * 1024 * 1024;

/// Completions that are told again at most, so that a range stays one in serial arithmetic.
const TOLD_MOST: u64 = 1 << 30;

/// The segments of a command.
#[derive(Debug, Default)]
pub struct Assembly {
    pub command: Vec<u8>,
    pub header: Vec<u8>,
    pub body: Vec<u8>,
}

impl Assembly {
    /// Takes a frame in; true when its command is whole.
    pub fn feed(&mut self, frame: &Frame<'_>) -> Result<bool, Error> {
        let (part, most) = match frame.kind {
            SegmentKind::Control | SegmentKind::Command => (&mut self.command, HEAD_MAX),
            SegmentKind::Header => (&mut self.header, HEAD_MAX),
            SegmentKind::Body => (&mut self.body, BODY_MAX),
        };
        if !frame.has(FIRST_SEGMENT) && matches!(frame.kind, SegmentKind::Command) {
            let found = "the start of a command inside another command".to_owned();
            return Err(Error::Unexpected { found, expected: "a header or a body" });
        }
        if part.len() + frame.payload.len() > most {
            return Err(Error::TooMuch { maximum: most, what: "as one segment" });
        }
        part.extend_from_slice(frame.payload);
        Ok(frame.has(LAST_SEGMENT | LAST_FRAME))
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
