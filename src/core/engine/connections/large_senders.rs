//! Decides which connection may finish its large message while incomplete messages have used up their share of memory.
//!
//! If all of them waited, none would ever complete. So one at a time has the turn, in the order in which they asked.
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

#[derive(Debug, Default)]
pub(crate) struct LargeSenders {
    /// Rank: leaf.
    line: Mutex<Line>,
}

/// A connection's place in the line, or its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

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
    waiting: BTreeMap<Ticket, Waker>,
    tickets: u64,
}

#[derive(Debug)]
struct Turn {
    ticket: Ticket,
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
        let mut line = self.line.lock();
        let renewed = |ticket| Turn {
            ticket,
            bytes: demand.bytes,
            ends_at: now.after_milliseconds(TURN_TIMEOUT),
            silence_ends_at: None,
        };
        if let Some(turn) = line.turn.as_mut().filter(|turn| Some(turn.ticket) == *ticket) {
            turn.silence_ends_at = None;
            if demand.is_held || demand.bytes >= turn.bytes + PROGRESS_BYTES {
                *turn = renewed(turn.ticket);
            }
            return Admission::Read;
        }
        // The message that has the turn does not count against the share.
        if line.turn.as_ref().is_some_and(|turn| turn.bytes >= demand.excess) {
            drop(line);
            self.leave(ticket);
            return Admission::Read;
        }
        // A connection that has lost its turn goes to the back.
        let own =
            ticket.filter(|ticket| line.waiting.contains_key(ticket)).unwrap_or(Ticket(line.tickets + 1));
        (line.tickets, *ticket) = (line.tickets.max(own.0), Some(own));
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
        wake_first(line);
        Admission::Read
    }

    /// Shortens the turn of a connection that has nothing to read.
    pub(crate) fn note_silence(&self, ticket: Ticket, now: Time) {
        if let Some(turn) = self.line.lock().turn.as_mut().filter(|turn| turn.ticket == ticket) {
            turn.silence_ends_at.get_or_insert(now.after_milliseconds(SILENT_TIMEOUT));
        }
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.line.lock().waiting.is_empty()
    }

    /// Ends a connection's turn or its wait.
    pub(crate) fn leave(&self, ticket: &mut Option<Ticket>) {
        let Some(ticket) = ticket.take() else { return };
        let mut line = self.line.lock();
        line.waiting.remove(&ticket);
        line.turn.take_if(|turn| turn.ticket == ticket);
        wake_first(line);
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
