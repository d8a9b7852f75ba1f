//! The peer's commands: which number comes next, which commands are complete, and which completions the peer
//! knows.
//!
//! Numbers have 32 bits in the protocol and wrap around. Here they have 64 bits and do not.

use super::ranges::ranges;
use crate::codec::{SequenceSet, SequenceSetBuffer, extend};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The most completed commands that are reported again, so that they stay one range in serial arithmetic.
const TOLD_MOST: u64 = 1 << 30;

/// Why commands cannot continue from a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommandPointError {
    #[error("cannot continue from command {number}: the commands below {known} are known to be complete")]
    Over { number: u32, known: u32 },
    #[error("cannot continue from command {number}: expected {expected}, so commands would be lost")]
    Gap { number: u32, expected: u32 },
}

/// The peer's commands and their completions.
#[derive(Debug, Default)]
pub(crate) struct Completed {
    /// The next command's number.
    next: u64,
    /// The first command's number.
    first: u64,
    /// Whether the session can be resumed. Then a number always means the same command, even if the peer
    /// sends it again.
    resumable: bool,
    /// Set if the peer is repeating commands: the number of the next one.
    again: Option<u64>,
    /// All commands below this number are complete.
    floor: u64,
    /// Completed commands after that, as first and last.
    beyond: BTreeMap<u64, u64>,
    /// The peer knows that all commands below this number are complete.
    known: u64,
    /// Commands that are complete when all commands before them are.
    waiting: VecDeque<u64>,
    /// Whether there are completions that were not reported.
    unreported: bool,
}

impl Completed {
    /// Makes the session resumable.
    pub(crate) fn make_resumable(&mut self) {
        self.resumable = true;
    }

    /// Whether no command has come yet.
    pub(crate) fn is_new(&self) -> bool {
        self.next == self.first
    }

    /// The numbers from that of the first incomplete command to that of the next command.
    pub(crate) fn incomplete(&self) -> Range<u64> {
        self.floor..self.next
    }

    /// Handles session.command-point: the next command has this number. The first one may have any number. If
    /// the session can be resumed, commands that were received before are skipped when they come again.
    /// Otherwise they count as new commands, because a client that repeats commands in a new session gives
    /// them numbers of its own.
    pub(crate) fn point(&mut self, number: u32) -> Result<(), CommandPointError> {
        if self.resumable && !self.is_new() {
            return self.point_again(number);
        }
        let number = if self.next == 0 { number.into() } else { extend(self.next, number).unwrap_or(0) };
        if number != self.next {
            let resumable = self.resumable;
            *self = Completed {
                next: number,
                first: number,
                floor: number,
                known: number,
                resumable,
                ..Completed::default()
            };
        }
        Ok(())
    }

    fn point_again(&mut self, number: u32) -> Result<(), CommandPointError> {
        let (known, expected) = (self.known as u32, self.next as u32);
        match extend(self.next, number) {
            Some(at) if at > self.next => return Err(CommandPointError::Gap { number, expected }),
            Some(at) if at >= self.known.max(self.first) => {
                self.again = (at < self.next).then_some(at);
            }
            _ => return Err(CommandPointError::Over { number, known }),
        }
        Ok(())
    }

    /// Handles session.gap: the peer will not send these commands, so they count as complete. It sends the
    /// gap where the commands would have been, and the command after it has the next number. Commands that
    /// were received already are not affected.
    ///
    /// Returns whether the next command is in the gap. What was received of it is dropped.
    pub(crate) fn gap(&mut self, set: SequenceSet<'_>) -> Result<bool, CommandPointError> {
        let mut is_next = false;
        for (from, behind) in ranges(set, self.next, (0, u64::MAX)) {
            let expected = self.again.unwrap_or(self.next);
            if from > expected {
                return Err(CommandPointError::Gap { number: from as u32, expected: expected as u32 });
            }
            if behind <= expected {
                continue;
            }
            is_next = true;
            self.again = (behind < self.next).then_some(behind);
            if behind > self.next {
                let first = std::mem::replace(&mut self.next, behind);
                self.complete_range(first, behind - 1);
            }
        }
        self.unreported = true;
        Ok(is_next)
    }

    /// Returns the number of the command that has just come.
    #[inline]
    pub(crate) fn next(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    /// Returns the number of the command that has just come; `None` if it was received before and is skipped.
    #[inline]
    pub(crate) fn next_new(&mut self) -> Option<u64> {
        if self.next_is_repeated() {
            self.skip_repeated();
            return None;
        }
        Some(self.next())
    }

    /// Whether the next command was received before.
    #[inline]
    pub(crate) fn next_is_repeated(&self) -> bool {
        self.again.is_some()
    }

    #[cold]
    fn skip_repeated(&mut self) {
        self.again = self.again.map(|at| at + 1).filter(|at| *at < self.next);
        // It may have been complete for long without the peer knowing, so completions are reported again.
        self.unreported = true;
    }

    /// The number of the next command.
    pub(crate) fn expected(&self) -> u64 {
        self.next
    }

    /// Records that a command is complete.
    pub(crate) fn complete(&mut self, number: u64) {
        self.complete_range(number, number);
    }

    /// Records that a range of commands is complete.
    pub(crate) fn complete_range(&mut self, first: u64, last: u64) {
        if last < self.floor || last >= self.next {
            return;
        }
        self.unreported = true;
        if first > self.floor {
            self.insert(first, last);
            return;
        }
        self.floor = last + 1;
        while let Some((&first, &last)) = self.beyond.first_key_value() {
            if first > self.floor {
                break;
            }
            self.floor = self.floor.max(last + 1);
            self.beyond.pop_first();
        }
        while self.waiting.front().is_some_and(|number| *number == self.floor) {
            self.waiting.pop_front();
            let next = self.floor;
            self.complete_range(next, next);
        }
    }

    fn insert(&mut self, first: u64, last: u64) {
        match self.beyond.range_mut(..=first).next_back() {
            Some((_, end)) if *end + 1 >= first => *end = (*end).max(last),
            _ => {
                self.beyond.insert(first, last);
            }
        }
    }

    /// Records a command that is complete when all commands before it are.
    pub(crate) fn complete_in_order(&mut self, number: u64) {
        if number == self.floor {
            self.complete(number);
        } else {
            self.waiting.push_back(number);
        }
    }

    /// Handles session.known-completed: completions up to this number need not be reported again.
    pub(crate) fn known_up_to(&mut self, last: u32) {
        if let Some(last) = extend(self.floor, last)
            && last < self.floor
        {
            self.known = self.known.max(last + 1);
        }
    }

    /// Splits a range of received commands into complete and incomplete parts. `each` gets the first and last
    /// number of a part, and whether it is complete.
    pub(crate) fn split(&self, mut first: u64, last: u64, mut each: impl FnMut(u64, u64, bool)) {
        if first < self.floor {
            let end = last.min(self.floor - 1);
            each(first, end, true);
            first = end + 1;
        }
        let begin = self.beyond.range(..=first).next_back().map_or(first, |(begin, _)| *begin);
        for (&begin, &end) in self.beyond.range(begin..) {
            if first > last || begin > last {
                break;
            }
            if end < first {
                continue;
            }
            if begin > first {
                each(first, begin - 1, false);
                first = begin;
            }
            let end = end.min(last);
            each(first, end, true);
            first = end + 1;
        }
        if first <= last {
            each(first, last, false);
        }
    }

    /// Whether there are completions that were not reported.
    pub(crate) fn has_unreported(&self) -> bool {
        self.unreported
    }

    /// Makes the next report contain everything, even if nothing is new.
    pub(crate) fn report_anyway(&mut self) {
        self.unreported = true;
    }

    /// Takes all completions that the peer does not know, if any is new.
    pub(crate) fn take_unreported(&mut self) -> Option<SequenceSetBuffer> {
        if !std::mem::take(&mut self.unreported) {
            return None;
        }
        let mut set = SequenceSetBuffer::default();
        let from = self.known.max(self.floor.saturating_sub(TOLD_MOST));
        let below = (from < self.floor).then(|| (from, self.floor - 1));
        for (first, last) in below.into_iter().chain(self.beyond.iter().map(|(first, last)| (*first, *last)))
        {
            set.push(first as u32, last as u32);
        }
        Some(set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_reported(completed: &mut Completed) -> Vec<(u32, u32)> {
        completed.take_unreported().map(|set| set.as_set().ranges().collect()).unwrap_or_default()
    }

    #[test]
    fn completions_are_reported_together_until_the_peer_knows_them() {
        let mut completed = Completed::default();
        (0..6).for_each(|number| assert_eq!(completed.next(), number));
        completed.complete(0);
        completed.complete(2);
        completed.complete(3);
        assert_eq!(take_reported(&mut completed), [(0, 0), (2, 3)]);
        assert_eq!(take_reported(&mut completed), []);
        completed.complete_in_order(5);
        completed.complete(1);
        assert_eq!(take_reported(&mut completed), [(0, 3)]);
        completed.known_up_to(2);
        completed.complete(4);
        assert_eq!(take_reported(&mut completed), [(3, 5)], "5 waited for 4");
        completed.complete(9);
        assert_eq!(take_reported(&mut completed), [], "a command that never came");
    }

    #[test]
    fn numbers_wrap() {
        let mut completed = Completed::default();
        assert_eq!(completed.point(u32::MAX), Ok(()));
        let (last, first) = (completed.next(), completed.next());
        completed.complete_range(last, first);
        assert_eq!(take_reported(&mut completed), [(u32::MAX, 0)]);
        completed.known_up_to(0);
        let next = completed.next();
        completed.complete(next);
        assert_eq!(take_reported(&mut completed), [(1, 1)]);
        assert_eq!(extend(3, u32::MAX), None);
        assert_eq!(extend(1 << 32, u32::MAX), Some(u32::MAX.into()));
    }

    #[test]
    fn a_command_point_sets_the_next_number() {
        let mut completed = Completed::default();
        completed.next();
        assert_eq!(completed.point(1), Ok(()));
        completed.complete(0);
        assert_eq!(take_reported(&mut completed), [(0, 0)], "where it was: nothing changes");
        assert_eq!(completed.point(7), Ok(()));
        assert_eq!(completed.next(), 7);
        assert_eq!(take_reported(&mut completed), []);
    }
}
