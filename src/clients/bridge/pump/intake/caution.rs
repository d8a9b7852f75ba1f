//! Protects a source queue from a connection that keeps failing at one message.
//!
//! Each failure counts against the delivery limit of every message in the window. The bridge therefore takes those
//! messages one at a time, and stops if it cannot get the first of them.

use fairlead_kernel::Time;
use std::time::Duration;

/// A failure this soon after the start of a consumer may be caused by a delivery that has not arrived.
const YOUNG: Duration = Duration::from_secs(5);
/// The failures in a row at one message after which the bridge stops.
const MAX_FAILURES: u8 = 3;

#[derive(Default)]
pub(in crate::pump) struct Caution {
    /// The messages that are yet to be taken one at a time.
    suspects: u64,
    /// When the source has accepted this connection's consumer.
    consuming_since: Option<Time>,
    /// The backlog before this connection's consumer, until it gets a delivery.
    waiting: u64,
    failures: u8,
    /// The backlog at which the bridge has stopped, and the last failure.
    stop: Option<(u64, String)>,
}

impl Caution {
    pub(super) fn is_active(&self) -> bool {
        self.suspects > 0
    }

    /// The window in place of the wanted one.
    pub(super) fn limit(&self, wanted: Option<u32>) -> Option<u32> {
        wanted.filter(|_| self.stop.is_none()).map(|window| if self.is_active() { 1 } else { window })
    }

    /// Takes the result of an inspection while the bridge has no consumer.
    pub(super) fn note_backlog(&mut self, backlog: u64) {
        (self.suspects, self.waiting) = (self.suspects.min(backlog), backlog);
        // A shorter queue has probably lost the message.
        if self.stop.take_if(|(before, _)| backlog < *before).is_some() {
            self.failures = 0;
        }
    }

    pub(super) fn note_consumer(&mut self, now: Time) {
        self.consuming_since = Some(now);
    }

    pub(super) fn note_delivery(&mut self) {
        (self.suspects, self.waiting, self.failures) = (self.suspects.saturating_sub(1), 0, 0);
    }

    /// `window` is that of the failed connection's consumer.
    pub(super) fn note_failure(&mut self, window: u32, unsettled: usize, cause: &str, now: Time) {
        let is_young = self.consuming_since.take().is_some_and(|since| now.since(since) < YOUNG);
        let waiting = std::mem::take(&mut self.waiting);
        if is_young && self.is_active() && waiting > 0 {
            self.failures += 1;
            self.stop = (self.failures >= MAX_FAILURES).then(|| (waiting, cause.to_owned()));
        }
        if is_young || unsettled > 0 {
            self.suspects = (self.suspects + unsettled as u64).max(window.into());
        }
    }

    /// Why the bridge has stopped.
    pub(in crate::pump) fn problem(&self) -> Option<String> {
        self.stop.as_ref().map(|(_, cause)| {
            format!(
                "source: the connection failed {MAX_FAILURES} times at the first message, which stays there ({cause}); \
                 remove the message or choose another protocol, and restart the bridge"
            )
        })
    }
}
