//! Our commands that the peer may not have received. They are kept until the peer reports them as complete or
//! confirmed.
//!
//! Only sessions that can be resumed keep commands. The caller limits their size: it grants no deliveries
//! while they take more than the configuration's `session_replay_bytes`.

use super::ranges::ranges;
use crate::codec::SequenceSet;
use bytes::Bytes;
use std::collections::VecDeque;

/// The memory of a command besides its own bytes.
const OVERHEAD: usize = 96;

/// A command as it was sent, in segments but not in frames.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) command: Vec<u8>,
    pub(crate) header: Option<Vec<u8>>,
    pub(crate) body: Option<Vec<Bytes>>,
}

impl Sent {
    fn bytes(&self) -> u64 {
        let header = self.header.as_ref().map_or(0, Vec::len);
        let body: usize = self.body.iter().flatten().map(Bytes::len).sum();
        (OVERHEAD + self.command.len() + header + body) as u64
    }
}

/// The kept commands of one session.
#[derive(Debug)]
pub(crate) struct Replay {
    /// The number of the first place.
    first: u64,
    places: VecDeque<Option<Sent>>,
    bytes: u64,
    /// How many of these bytes belong to commands without content.
    bare_bytes: u64,
    /// Whether sending is stopped until the peer says where to continue.
    pub(crate) held: bool,
    /// Whether the peer was asked to report what is complete.
    pub(crate) asked: bool,
}

impl Replay {
    /// Creates this for a session whose next command has this number.
    pub(crate) fn new(first: u64) -> Replay {
        Replay { first, places: VecDeque::new(), bytes: 0, bare_bytes: 0, held: false, asked: false }
    }

    /// The number of kept bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The number of kept bytes of commands without content, which are answers.
    pub(crate) fn bare_bytes(&self) -> u64 {
        self.bare_bytes
    }

    fn next(&self) -> u64 {
        self.first + self.places.len() as u64
    }

    /// Adds the next command.
    pub(crate) fn push(&mut self, sent: Sent) {
        let bytes = sent.bytes();
        self.bytes += bytes;
        self.bare_bytes += if sent.header.is_none() { bytes } else { 0 };
        self.places.push_back(Some(sent));
    }

    /// Removes commands that the peer has received.
    pub(crate) fn forget(&mut self, set: SequenceSet<'_>) {
        for (first, behind) in ranges(set, self.next(), (self.first, self.next())) {
            for number in first..behind {
                let place = self.places.get_mut((number - self.first) as usize);
                let Some(sent) = place.and_then(Option::take) else { continue };
                self.bytes -= sent.bytes();
                self.bare_bytes -= if sent.header.is_none() { sent.bytes() } else { 0 };
            }
        }
        while self.places.front().is_some_and(Option::is_none) {
            self.places.pop_front();
            self.first += 1;
        }
        if self.places.is_empty() {
            self.places.shrink_to(0);
        }
        self.asked = false;
    }

    /// Returns all commands from this number on; `None` if one of them was removed.
    pub(crate) fn from(&self, number: u64) -> Option<Vec<&Sent>> {
        if number > self.next() {
            return None;
        }
        let skipped = usize::try_from(number.checked_sub(self.first)?).ok()?;
        self.places.iter().skip(skipped).map(Option::as_ref).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::SequenceSetBuffer;

    fn from(replay: &Replay, number: u64) -> Option<Vec<u8>> {
        Some(replay.from(number)?.iter().map(|sent| sent.command[0]).collect())
    }

    #[test]
    fn missing_commands_are_replayed_in_order() {
        let mut replay = Replay::new(7);
        for command in 7..12 {
            replay.push(Sent { command: vec![command], header: None, body: None });
        }
        assert_eq!(from(&replay, 9), Some(vec![9, 10, 11]));
        replay.forget(SequenceSetBuffer::of(&[(0, 7), (9, 9)]).as_set());
        assert_eq!((from(&replay, 7), from(&replay, 8)), (None, None), "9 is gone");
        assert_eq!(from(&replay, 10), Some(vec![10, 11]));
        assert_eq!((from(&replay, 12), from(&replay, 13)), (Some(vec![]), None));
        replay.forget(SequenceSetBuffer::of(&[(0, 99)]).as_set());
        assert_eq!((replay.bytes(), replay.bare_bytes(), from(&replay, 12)), (0, 0, Some(vec![])));
    }
}
