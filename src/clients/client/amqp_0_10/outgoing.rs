//! Tracks the client's commands in a session: their numbers, their completion and their results.

use fairlead_amqp_0_10::codec::frame::Segment;
use fairlead_amqp_0_10::codec::{SequenceSet, extend};
use std::collections::{BTreeMap, VecDeque};

/// A command's number within its session. On the wire it has 32 bits and wraps; here it does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommandNumber(pub u64);

/// The value of an execution.result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Code of its struct.
    pub code: u16,
    /// Packing flags and fields.
    pub fields: Vec<u8>,
}

/// A command that may not be complete.
#[derive(Debug)]
struct Place {
    name: &'static str,
    complete: bool,
    /// As it was sent, if it may have to be sent again.
    sent: Option<Sent>,
}

/// The segments of a command. They are kept without frames, because the channel and the frame size may change.
pub type Sent = Vec<(Segment, Vec<u8>)>;

/// See the module's text.
#[derive(Debug, Default)]
pub struct Outgoing {
    /// All below are complete.
    floor: u64,
    places: VecDeque<Place>,
    /// Commands are kept until they are complete: the session may be resumed.
    pub resumable: bool,
    answers: BTreeMap<u64, Answer>,
}

impl Outgoing {
    /// The number that the next command will have.
    pub fn next(&self) -> u64 {
        self.floor + self.places.len() as u64
    }

    /// Gives a number to a command.
    pub fn push(&mut self, name: &'static str) -> CommandNumber {
        self.places.push_back(Place { name, complete: false, sent: None });
        CommandNumber(self.next() - 1)
    }

    /// Keeps a segment of the command that was numbered last.
    pub fn keep(&mut self, segment: Segment, put: impl Fn(&mut Vec<u8>)) {
        if self.resumable
            && let Some(place) = self.places.back_mut()
        {
            let mut payload = Vec::new();
            put(&mut payload);
            place.sent.get_or_insert_default().push((segment, payload));
        }
    }

    /// All commands from that number on; `None` if one of them was not kept.
    pub fn kept_from(&self, number: u32) -> Option<Vec<&Sent>> {
        let skipped = extend(self.next(), number)?.checked_sub(self.floor)?;
        let skipped = usize::try_from(skipped).ok().filter(|skipped| *skipped <= self.places.len())?;
        self.places.iter().skip(skipped).map(|place| place.sent.as_ref()).collect()
    }

    /// The number of the first command that is not known to be complete.
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// How many commands are not known to be complete, nor all before them.
    pub fn outstanding(&self) -> usize {
        self.places.len()
    }

    pub fn is_complete(&self, number: CommandNumber) -> bool {
        self.place(number.0).is_none_or(|place| place.complete)
    }

    /// The name of a command that is not complete.
    pub fn name(&self, number: u32) -> Option<&'static str> {
        extend(self.next(), number).and_then(|number| self.place(number)).map(|place| place.name)
    }

    fn place(&self, number: u64) -> Option<&Place> {
        self.places.get(usize::try_from(number.checked_sub(self.floor)?).ok()?)
    }

    /// session.completed.
    pub fn completed(&mut self, set: SequenceSet<'_>) {
        let behind = self.next();
        for (first, last) in set.ranges() {
            let first = extend(behind, first).unwrap_or(0).max(self.floor);
            let Some(last) = extend(behind, last) else { continue };
            for number in first..behind.min(last.saturating_add(1)) {
                if let Some(place) = self.places.get_mut((number - self.floor) as usize) {
                    place.complete = true;
                }
            }
        }
        while self.places.front().is_some_and(|place| place.complete) {
            self.places.pop_front();
            self.floor += 1;
        }
    }

    /// execution.result. One that nobody asked for is dropped.
    pub fn answered(&mut self, number: u32, answer: Answer) {
        if let Some(number) = extend(self.next(), number)
            && self.place(number).is_some()
        {
            self.answers.insert(number, answer);
        }
    }

    /// Takes a command's result.
    pub fn take_answer(&mut self, number: CommandNumber) -> Option<Answer> {
        self.answers.remove(&number.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_amqp_0_10::codec::SequenceSetBuffer;

    fn set(ranges: &[(u32, u32)]) -> SequenceSetBuffer {
        let mut set = SequenceSetBuffer::default();
        ranges.iter().for_each(|(first, last)| assert!(set.push(*first, *last)));
        set
    }

    #[test]
    fn completions_come_in_any_order_and_more_than_once() {
        let mut outgoing = Outgoing::default();
        let numbers: Vec<_> = (0..5).map(|_| outgoing.push("message.transfer")).collect();
        outgoing.completed(set(&[(2, 3)]).as_set());
        assert_eq!(outgoing.outstanding(), 5);
        assert!(outgoing.is_complete(numbers[2]) && !outgoing.is_complete(numbers[1]));
        outgoing.completed(set(&[(0, 1), (2, 3), (9, 9)]).as_set());
        assert_eq!(outgoing.outstanding(), 1);
        assert_eq!(outgoing.name(4), Some("message.transfer"));
        outgoing.completed(set(&[(0, 4)]).as_set());
        assert_eq!((outgoing.outstanding(), outgoing.next()), (0, 5));
        assert_eq!(outgoing.name(4), None);
    }

    #[test]
    fn numbers_wrap() {
        let mut outgoing = Outgoing { floor: u64::from(u32::MAX), ..Outgoing::default() };
        let (last, first) = (outgoing.push("queue.query"), outgoing.push("queue.query"));
        outgoing.answered(0, Answer { code: 1, fields: Vec::new() });
        assert!(outgoing.take_answer(last).is_none());
        assert!(outgoing.take_answer(first).is_some());
        outgoing.completed(set(&[(u32::MAX, 0)]).as_set());
        assert_eq!(outgoing.outstanding(), 0);
    }
}
