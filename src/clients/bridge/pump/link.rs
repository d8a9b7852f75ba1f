//! One connection of a bridge, which is opened again after each failure.

use super::end::{Cause, Connecting, End, Failure};
use fairlead_kernel::Time;
use std::task::{Context, Poll};

/// The shortest and the longest delay before a reconnect, in milliseconds.
const DELAYS: (u64, u64) = (1000, 30_000);
/// The delay after a broker has closed the connection because of one message, in milliseconds.
const AFTER_REJECTION: u64 = 100;
/// The time for a login and the declarations after it, in milliseconds.
const OPEN_TIMEOUT: u64 = 60_000;
/// The time for closing a connection that is being replaced, in milliseconds.
const CLOSE_TIMEOUT: u64 = 2000;

enum Phase {
    Waiting(Time),
    Connecting(Connecting, Time),
    Up(Box<dyn End>, Time),
    /// A new connection follows when this one is closed, or at the deadline.
    Leaving(Box<dyn End>, Time),
    Closed,
}

/// A connection with its retries.
pub(super) struct Link {
    /// The link's name in errors.
    label: &'static str,
    open: Box<dyn Fn(usize) -> Connecting + Send>,
    addresses: usize,
    phase: Phase,
    attempts: usize,
    /// The failures since the connection last did its work.
    recent_failures: usize,
    pub(super) failures: u64,
    /// The last failure, until the connection is open again.
    pub(super) error: Option<String>,
    /// Whether the last attempt to connect found that its queue does not exist.
    pub(super) lacks_queue: bool,
    random: u64,
}

impl Link {
    /// `open` receives the number of the attempt. The delay grows once all `addresses` have failed.
    pub(super) fn new(
        label: &'static str,
        addresses: usize,
        seed: u64,
        open: Box<dyn Fn(usize) -> Connecting + Send>,
    ) -> Link {
        let phase = Phase::Waiting(Time(0));
        Link {
            label,
            open,
            addresses,
            phase,
            attempts: 0,
            recent_failures: 0,
            failures: 0,
            error: None,
            lacks_queue: false,
            random: seed | 1,
        }
    }

    /// Connects if that is due. Returns true once for each new connection.
    pub(super) fn poll_open(&mut self, context: &mut Context<'_>, now: Time) -> bool {
        if let Phase::Leaving(end, deadline) = &mut self.phase
            && (end.poll_close(context, now).is_ready() || *deadline <= now)
        {
            // The address has worked, so it is used again.
            (self.phase, self.attempts) = (Phase::Waiting(now), self.attempts - 1);
        }
        if matches!(self.phase, Phase::Waiting(until) if until <= now) {
            self.phase = Phase::Connecting((self.open)(self.attempts), now.after_milliseconds(OPEN_TIMEOUT));
            self.attempts += 1;
            self.lacks_queue = false;
        }
        let Phase::Connecting(connecting, deadline) = &mut self.phase else { return false };
        match connecting.as_mut().poll(context) {
            Poll::Ready(Ok(end)) => {
                (self.phase, self.error) = (Phase::Up(end, now), None);
                return true;
            }
            Poll::Ready(Err(failure)) => {
                self.lacks_queue = failure.is_missing_queue();
                self.fail(&failure, now);
            }
            Poll::Pending if *deadline <= now => {
                self.fail(&Failure::other(format!("no reply within {} s", OPEN_TIMEOUT / 1000)), now);
            }
            Poll::Pending => {}
        }
        false
    }

    pub(super) fn end(&mut self) -> Option<&mut dyn End> {
        if let Phase::Up(end, _) = &mut self.phase { Some(&mut **end) } else { None }
    }

    pub(super) fn is_up(&self) -> bool {
        matches!(self.phase, Phase::Up(..))
    }

    pub(super) fn blocked(&self) -> Option<String> {
        let Phase::Up(end, _) = &self.phase else { return None };
        end.blocked().map(|reason| format!("{}: the broker blocks publishers: {reason:.200}", self.label))
    }

    /// Records that the connection has done its work, so that the next delay is the shortest.
    pub(super) fn note_success(&mut self) {
        self.recent_failures = 0;
    }

    /// Closes the connection after its settlements and opens another one, without counting a failure.
    pub(super) fn replace(&mut self, now: Time) {
        self.phase = match std::mem::replace(&mut self.phase, Phase::Closed) {
            Phase::Up(end, _) => Phase::Leaving(end, now.after_milliseconds(CLOSE_TIMEOUT)),
            other => other,
        };
    }

    /// Drops the connection, and schedules the next attempt.
    pub(super) fn fail(&mut self, failure: &Failure, now: Time) {
        if matches!(self.phase, Phase::Up(_, since) if since.after_milliseconds(DELAYS.1) <= now) {
            self.recent_failures = 0;
        }
        self.failures += 1;
        self.error = Some(format!("{}: {failure}", self.label));
        if failure.cause == Cause::Message {
            self.phase = Phase::Waiting(now.after_milliseconds(AFTER_REJECTION));
            return;
        }
        // The jitter keeps the bridges to one broker from reconnecting together.
        self.random = self.random.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(1);
        let shortest = (DELAYS.0 << (self.recent_failures / self.addresses).min(5)).min(DELAYS.1 * 2 / 3);
        self.phase = Phase::Waiting(now.after_milliseconds(shortest + (self.random >> 33) % (shortest / 2)));
        self.recent_failures += 1;
    }

    /// When the next attempt is due.
    pub(super) fn retry_at(&self) -> Option<Time> {
        if let Phase::Waiting(until) = self.phase { Some(until) } else { None }
    }

    pub(super) fn poll_close(&mut self, context: &mut Context<'_>, now: Time) -> Poll<()> {
        if self.end().is_some_and(|end| end.poll_close(context, now).is_pending()) {
            return Poll::Pending;
        }
        self.phase = Phase::Closed;
        Poll::Ready(())
    }
}
