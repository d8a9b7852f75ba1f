//! A connection that has published during an alarm.
//!
//! An MQTT client has one connection for its publishes and its acknowledgements, and only the latter can end the alarm.
//! The broker therefore reads a few more publishes. If the alarm lasts, it also reads past those of a stored session, and
//! leaves them unanswered. It closes that connection after the alarm, and the client then has to send them again.

use fairlead_kernel::Time;
use std::time::Duration;

/// The bytes that a subscriber may publish after an alarm has stopped it, including [`OVERHEAD`] for each packet.
const ALLOWANCE: usize = 8 << 10;
/// The bytes that a message takes in a queue besides its packet.
const OVERHEAD: usize = 256;
/// A shorter alarm costs no client its connection.
const SKIP_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Skipping {
    Never,
    From(Time),
    Allowed,
    Begun,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Stall {
    allowance: usize,
    skipping: Skipping,
}

impl Stall {
    /// Only the client of a stored session repeats its unanswered publishes.
    pub(super) fn new(has_stored_session: bool, now: Time) -> Stall {
        let skipping =
            if has_stored_session { Skipping::From(now.after(SKIP_AFTER)) } else { Skipping::Never };
        Stall { allowance: ALLOWANCE, skipping }
    }

    /// Whether the client must not be read.
    pub(super) fn holds_input(&self, awaits_acknowledgements: bool) -> bool {
        self.allowance == 0 || !awaits_acknowledgements
    }

    pub(super) fn count_publish(&mut self, bytes: usize) {
        self.allowance = self.allowance.saturating_sub(bytes + OVERHEAD);
    }

    /// Decides whether a publish is left unanswered. If one is, all later ones with a QoS are too, which keeps their order.
    pub(super) fn skips(&mut self, qos: u8) -> bool {
        let skips = qos > 0 && matches!(self.skipping, Skipping::Allowed | Skipping::Begun);
        if skips {
            self.skipping = Skipping::Begun;
        }
        skips
    }

    pub(super) fn has_skipped(&self) -> bool {
        self.skipping == Skipping::Begun
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        if let (Skipping::From(time), 0) = (self.skipping, self.allowance) { Some(time) } else { None }
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        if self.poll_timeout().is_some_and(|time| time <= now) {
            *self = Stall { allowance: ALLOWANCE, skipping: Skipping::Allowed };
        }
    }
}
