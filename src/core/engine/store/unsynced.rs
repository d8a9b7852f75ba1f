//! The age of the oldest write that is not synced. It is the only measure of a disk that hangs.

use super::Store;
use fairlead_journal::{Position, Space};
use fairlead_kernel::Time;
use std::time::Duration;

/// The disk counts as stalled from this age on. With the intervals of the checks, findings then follow within 15 s.
const STALLED_AFTER: Duration = Duration::from_secs(8);
/// A longer time between two checks means that the process was paused or the clock was stepped.
const LONGEST_INTERVAL: Duration = Duration::from_secs(2);

/// The writes that were waiting at an earlier check.
#[derive(Debug, Default)]
pub(super) struct UnsyncedWrites {
    end: u64,
    age: Duration,
    checked_at: Time,
    is_stalled: bool,
}

impl UnsyncedWrites {
    fn update(&mut self, durable: Position, next: Position, now: Time) {
        if durable.0 < self.end {
            self.age += now.since(self.checked_at).min(LONGEST_INTERVAL);
        } else {
            (self.end, self.age) = (next.0, Duration::ZERO);
        }
        self.checked_at = self.checked_at.max(now);
    }
}

impl Store {
    /// Updates and returns the age. It must be called at least once per second.
    pub(crate) fn check_unsynced(&self, now: Time) -> Duration {
        let (next, durable, is_full) = (self.journal.next(), self.durable(), self.space() == Space::Full);
        let mut writes = self.unsynced.lock();
        writes.update(durable, next, now);
        // Writes that wait for free space have their own alarm.
        let (age, is_stalled) = (writes.age, writes.age >= STALLED_AFTER && !is_full);
        let was_stalled = std::mem::replace(&mut writes.is_stalled, is_stalled);
        drop(writes);
        match (was_stalled, is_stalled) {
            (false, true) => {
                tracing::warn!(seconds = age.as_secs(), "the disk does not respond: a write is not synced")
            }
            (true, false) => tracing::info!("the disk responds again"),
            _ => {}
        }
        age
    }

    /// The age at the last check.
    pub(crate) fn unsynced_for(&self) -> Duration {
        self.unsynced.lock().age
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.unsynced.lock().is_stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_is_that_of_the_oldest_write_and_ignores_a_pause() {
        let mut writes = UnsyncedWrites::default();
        // The second of each check, the durable position, the next position, and the age.
        for (second, durable, next, age) in [
            (0, 8, 8, 0),
            (50, 8, 16, 0),
            (51, 8, 24, 1),
            (52, 8, 24, 2),
            (900, 8, 24, 4),
            (901, 16, 24, 0),
            (902, 16, 24, 1),
        ] {
            writes.update(Position(durable), Position(next), Time(0).after(Duration::from_secs(second)));
            assert_eq!(writes.age, Duration::from_secs(age), "at second {second}");
        }
    }
}
