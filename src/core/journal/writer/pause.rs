//! Keeps the durable position of a journal constant for a moment, as a stalled disk would.

use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::backend::Backend;
use crate::ids::Position;
use crate::journal::Journal;

/// The writer passes this before it announces that a batch is durable.
#[derive(Default)]
pub(crate) struct Gate {
    /// By the backend's clock.
    closed_until: Mutex<Option<Duration>>,
    opened: Condvar,
}

impl Gate {
    /// Waits until no pause is in effect. None can begin until the result is dropped.
    pub fn pass(&self, backend: &dyn Backend) -> MutexGuard<'_, Option<Duration>> {
        let mut closed_until = self.closed_until.lock();
        while let Some(until) = *closed_until {
            if self.opened.wait_for(&mut closed_until, until.saturating_sub(backend.now())).timed_out() {
                *closed_until = None;
            }
        }
        closed_until
    }
}

/// While this exists and its time is not over, no record becomes durable. Records can still be appended.
pub struct Pause {
    journal: Journal,
    position: Position,
}

impl Journal {
    /// Pauses the journal for at most `most`. Only one pause may exist at a time.
    #[must_use]
    pub fn pause(&self, most: Duration) -> Pause {
        *self.shared.gate.closed_until.lock() = Some(self.shared.backend.now() + most);
        Pause { journal: self.clone(), position: self.durable() }
    }
}

impl Pause {
    /// Ends the pause. Returns the durable position, or `None` if that has moved because the time was over.
    #[must_use]
    pub fn end(self) -> Option<Position> {
        Some(self.position).filter(|position| *position == self.journal.durable())
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        *self.journal.shared.gate.closed_until.lock() = None;
        self.journal.shared.gate.opened.notify_one();
    }
}
