//! Decides which connection may finish its large message while incomplete messages have used up their share of memory.
//!
//! If all of them waited, none would ever complete. So one at a time has the turn, in the order in which they asked.

use fairlead_kernel::{ConnectionId, Time};
use parking_lot::Mutex;
use std::collections::VecDeque;

/// A connection loses its turn if it does not send [`PROGRESS_BYTES`] within this many milliseconds.
const PATIENCE: u64 = 1000;
const PROGRESS_BYTES: u64 = 256 << 10;

#[derive(Debug, Default)]
pub(crate) struct LargeSenders {
    /// Rank: leaf.
    line: Mutex<Line>,
}

#[derive(Debug, Default)]
struct Line {
    turn: Option<Turn>,
    waiting: VecDeque<ConnectionId>,
}

#[derive(Debug)]
struct Turn {
    connection: ConnectionId,
    /// The bytes that the connection held when it last made progress.
    bytes: u64,
    ends_at: Time,
}

impl LargeSenders {
    /// Whether a connection that holds `bytes` may be read. `excess` is by how much all incomplete messages exceed its
    /// share. With `is_held`, the broker is not reading it for another reason, which does not count as a stall.
    pub(crate) fn may_read(
        &self,
        (connection, bytes): (ConnectionId, u64),
        excess: u64,
        is_held: bool,
        now: Time,
    ) -> bool {
        let line = &mut *self.line.lock();
        let renewed = Turn { connection, bytes, ends_at: now.after_milliseconds(PATIENCE) };
        if let Some(turn) = line.turn.as_mut().filter(|turn| turn.connection == connection) {
            if is_held || bytes >= turn.bytes + PROGRESS_BYTES {
                *turn = renewed;
            }
            return true;
        }
        line.turn.take_if(|turn| turn.ends_at <= now);
        if line.turn.as_ref().is_some_and(|turn| turn.bytes >= excess) {
            line.waiting.retain(|other| *other != connection);
            return true;
        }
        if !line.waiting.contains(&connection) {
            line.waiting.push_back(connection);
        }
        if line.turn.is_some() {
            return false;
        }
        // The next one may have stopped asking. Then its turn simply runs out.
        let next = line.waiting.pop_front().unwrap_or(connection);
        line.turn =
            Some(if next == connection { renewed } else { Turn { connection: next, bytes: 0, ..renewed } });
        next == connection
    }

    /// Ends a connection's turn or its wait. Returns whether it had the turn.
    pub(crate) fn leave(&self, connection: ConnectionId) -> bool {
        let mut line = self.line.lock();
        line.waiting.retain(|other| *other != connection);
        line.turn.take_if(|turn| turn.connection == connection).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_sender_finishes_at_a_time_and_a_stalled_one_is_passed_over() {
        let senders = LargeSenders::default();
        let asks = |id, mebibytes: u64, milliseconds| {
            senders.may_read(
                (ConnectionId(id), mebibytes << 20),
                100 << 20,
                false,
                Time(0).after_milliseconds(milliseconds),
            )
        };
        assert_eq!([asks(1, 1, 0), asks(2, 1, 0), asks(3, 1, 0)], [true, false, false]);
        assert_eq!([asks(1, 2, 900), asks(2, 1, 1800)], [true, false]);
        assert!(senders.leave(ConnectionId(1)));
        assert_eq!([asks(3, 1, 1800), asks(2, 1, 1800), asks(3, 1, 2700)], [false, true, false]);
        assert_eq!([asks(3, 1, 2800), asks(2, 1, 2800)], [true, false]);
    }
}
