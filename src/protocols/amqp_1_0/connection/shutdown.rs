//! Lets a client finish its work when the broker stops.

use fairlead_kernel::Time;
use std::time::Duration;

const IDLE_TIMEOUT: Duration = Duration::from_millis(750);
const TOTAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Watches the number of unsettled deliveries and unconfirmed publishes.
#[derive(Debug)]
pub(super) struct Shutdown {
    unfinished: u64,
    started: Time,
    last_progress: Time,
}

impl Shutdown {
    pub(super) fn new(now: Time) -> Shutdown {
        Shutdown { unfinished: 0, started: now, last_progress: now }
    }

    pub(super) fn deadline(&self) -> Time {
        self.last_progress.after(IDLE_TIMEOUT).min(self.started.after(TOTAL_TIMEOUT))
    }

    /// Whether the client has finished, or has had enough time.
    pub(super) fn is_due(&mut self, unfinished: u64, now: Time) -> bool {
        if unfinished != self.unfinished {
            (self.unfinished, self.last_progress) = (unfinished, now);
        }
        unfinished == 0 || now >= self.deadline()
    }
}
