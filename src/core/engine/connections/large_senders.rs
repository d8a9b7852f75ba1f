//! Decides which connection may finish its large message while incomplete messages have used up their share of memory.
//!
//! If all of them waited, none would ever complete. So one at a time has the turn, in the order in which their messages
//! first had to wait. A message is read in many steps, and would starve if it had to line up again for each of them.
//! Only the first in line checks again by itself. Each of the others is woken when it becomes the first.

use fairlead_kernel::Time;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::task::Waker;

/// A connection loses its turn if it does not send [`PROGRESS_BYTES`] within this many milliseconds.
const TURN_TIMEOUT: u64 = 1000;
/// The same while it sends nothing at all, if its message is small enough to stay unfinished beside the next one.
const SILENT_TIMEOUT: u64 = 100;
const PROGRESS_BYTES: u64 = 256 << 10;
/// A connection that has lost its turn keeps its place if it has sent this much in that turn, and its message is below
/// [`MEDIUM_BYTES`]. A small socket buffer can be empty for a moment however fast its client is.
const LEAST_PROGRESS_BYTES: u64 = 4 << 10;
/// Messages below this size may exceed the share by half, so that they do not wait behind much larger ones.
pub(crate) const MEDIUM_BYTES: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct LargeSenders {
    /// Rank: leaf.
    line: Mutex<Line>,
}

/// The place of a connection's message in the line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ticket {
    number: u64,
    /// The bytes with which the connection has got the turn, until it learns that it has lost it.
    turn_began_with: Option<u64>,
}

/// What a connection asks with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    /// The bytes that the connection holds.
    pub(crate) bytes: u64,
    /// By how much all incomplete messages exceed its share.
    pub(crate) excess: u64,
    /// Whether the broker is not reading it for another reason, which does not count as a stall.
    pub(crate) is_held: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Read,
    /// The connection has to ask again soon.
    First,
    /// The connection will be woken.
    Wait,
}

#[derive(Debug, Default)]
struct Line {
    turn: Option<Turn>,
    waiting: BTreeMap<u64, Waker>,
    tickets: u64,
}

#[derive(Debug)]
struct Turn {
    ticket: u64,
    /// The bytes that the connection held when it last made progress.
    bytes: u64,
    ends_at: Time,
    /// An earlier end, while the connection sends nothing.
    silence_ends_at: Option<Time>,
}

impl LargeSenders {
    /// Decides whether a connection may be read, and updates its ticket.
    pub(crate) fn ask(
        &self,
        ticket: &mut Option<Ticket>,
        demand: Demand,
        waker: &Waker,
        now: Time,
    ) -> Admission {
        let number = ticket.map(|it| it.number);
        if demand.excess == 0 {
            self.step_aside(*ticket);
            return Admission::Read;
        }
        let mut line = self.line.lock();
        let renewed = |ticket| Turn {
            ticket,
            bytes: demand.bytes,
            ends_at: now.after_milliseconds(TURN_TIMEOUT),
            silence_ends_at: None,
        };
        if let Some(turn) = line.turn.as_mut().filter(|turn| Some(turn.ticket) == number) {
            turn.silence_ends_at = None;
            if demand.is_held || demand.bytes >= turn.bytes + PROGRESS_BYTES {
                *turn = renewed(turn.ticket);
            }
            return Admission::Read;
        }
        // The message that has the turn does not count against the share.
        if line.turn.as_ref().is_some_and(|turn| turn.bytes >= demand.excess) {
            drop(line);
            self.step_aside(*ticket);
            return Admission::Read;
        }
        let has_used_turn = |before| (before + LEAST_PROGRESS_BYTES..MEDIUM_BYTES).contains(&demand.bytes);
        let kept = ticket.filter(|it| it.turn_began_with.is_none_or(has_used_turn));
        let own = kept.map_or(line.tickets + 1, |it| it.number);
        (line.tickets, *ticket) =
            (line.tickets.max(own), Some(Ticket { number: own, turn_began_with: None }));
        line.waiting.insert(own, waker.clone());
        if line.waiting.keys().next() != Some(&own) {
            return Admission::Wait;
        }
        if line
            .turn
            .as_ref()
            .is_some_and(|turn| now < turn.ends_at && turn.silence_ends_at.is_none_or(|end| now < end))
        {
            return Admission::First;
        }
        line.waiting.pop_first();
        line.turn = Some(renewed(own));
        *ticket = Some(Ticket { number: own, turn_began_with: Some(demand.bytes) });
        wake_first(line);
        Admission::Read
    }

    /// Shortens the turn of a connection that has nothing to read.
    pub(crate) fn note_silence(&self, ticket: Ticket, now: Time) {
        if let Some(turn) = self.line.lock().turn.as_mut().filter(|turn| turn.ticket == ticket.number) {
            turn.silence_ends_at.get_or_insert(now.after_milliseconds(SILENT_TIMEOUT));
        }
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.line.lock().waiting.is_empty()
    }

    /// Gives up the place of a message that is complete.
    pub(crate) fn leave(&self, ticket: &mut Option<Ticket>) {
        self.step_aside(ticket.take());
    }

    /// Ends a connection's turn or its wait. Its message keeps its place.
    pub(crate) fn step_aside(&self, ticket: Option<Ticket>) {
        let Some(Ticket { number: ticket, .. }) = ticket else { return };
        let mut line = self.line.lock();
        if line.waiting.remove(&ticket).is_some() | line.turn.take_if(|turn| turn.ticket == ticket).is_some()
        {
            wake_first(line);
        }
    }
}

fn wake_first(line: parking_lot::MutexGuard<'_, Line>) {
    let first = line.waiting.values().next().cloned();
    drop(line);
    first.into_iter().for_each(Waker::wake);
}

#[cfg(test)]
mod tests {
    use super::Admission::{First, Read, Wait};
    use super::*;

    #[test]
    fn a_message_keeps_its_place_until_it_is_complete() {
        let (senders, [mut holder, mut old, mut new]) = (LargeSenders::default(), [None; 3]);
        let ask = |ticket: &mut Option<Ticket>, excess| {
            senders.ask(ticket, Demand { bytes: 16 << 10, excess, is_held: false }, Waker::noop(), Time(0))
        };
        assert_eq!(
            [ask(&mut holder, 1 << 20), ask(&mut old, 1 << 20), ask(&mut old, 0)],
            [Read, First, Read]
        );
        assert_eq!(
            [ask(&mut new, 1 << 20), ask(&mut old, 1 << 20), ask(&mut new, 1 << 20)],
            [First, First, Wait]
        );
        senders.leave(&mut old);
        assert_eq!(ask(&mut old, 1 << 20), Wait);
    }

    #[test]
    fn one_sender_finishes_at_a_time_and_a_stalled_one_is_passed_over() {
        let (senders, [mut one, mut two, mut three]) = (LargeSenders::default(), [None; 3]);
        let ask = |ticket: &mut Option<Ticket>, mebibytes: u64, milliseconds| {
            let demand = Demand { bytes: mebibytes << 20, excess: 100 << 20, is_held: false };
            senders.ask(ticket, demand, Waker::noop(), Time(0).after_milliseconds(milliseconds))
        };
        assert_eq!([ask(&mut one, 1, 0), ask(&mut two, 1, 0), ask(&mut three, 1, 0)], [Read, First, Wait]);
        assert_eq!([ask(&mut one, 2, 900), ask(&mut two, 1, 1800)], [Read, First]);
        senders.leave(&mut one);
        assert_eq!(
            [ask(&mut three, 1, 1800), ask(&mut two, 1, 1800), ask(&mut three, 1, 2700)],
            [Wait, Read, First]
        );
        assert_eq!([ask(&mut three, 1, 2800), ask(&mut two, 1, 2800)], [Read, First]);
    }
}
