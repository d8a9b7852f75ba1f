//! Ends a connection whose client closes its socket while an alarm blocks it.
//!
//! A blocked socket is not read, so its end of stream is not seen. The socket is therefore checked at intervals. Once the
//! client has left, the adapter is unblocked and the rest of the input is handled as usual, except that the engine
//! discards the publishes that it has no room for. The acknowledgements after such a publish have no effect, because it
//! may have been the result of their jobs.

use crate::Driver;
use crate::sessions::Sessions;
use crate::socket::Socket;
use fairlead_adapter::Adapter;
use fairlead_engine::Connection;
use fairlead_kernel::session::{Event, Outcome, Publish, Request};
use fairlead_kernel::{SessionId, Time};
use std::collections::BTreeSet;
use std::time::Duration;

/// The runtime cannot wake a task for the end of a stream that has unread bytes, so the socket is polled.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The end of a stream waits behind the bytes that its client cannot send, but a write causes a reset if the client has
/// closed its socket. The intervals between such writes double up to this many checks, because some clients log each
/// unexpected heartbeat.
const MOST_CHECKS_PER_PROBE: u32 = 16;

/// Whether the client of a blocked connection is still there.
#[derive(Debug, Default)]
pub(crate) struct Departure {
    /// When the socket is checked next. `None` while the connection is not blocked.
    check_at: Option<Time>,
    /// The number of checks since the socket was last read.
    checks: u32,
    has_left: bool,
    /// The nacks of discarded publishes. In some protocols a nack ends the connection, so they wait until the later
    /// publishes are counted too.
    nacks: Vec<Event>,
    /// The sessions of the discarded publishes.
    failed_sessions: BTreeSet<SessionId>,
}

impl Departure {
    #[inline]
    pub(crate) fn has_left(&self) -> bool {
        self.has_left
    }

    /// When [`Driver::check_departure`] has to be called next.
    pub(crate) fn due(&self) -> Option<Time> {
        self.check_at
    }

    /// Whether the client has left, and the broker has no room for its messages.
    #[inline]
    pub(crate) fn is_discarding(&self, engine: &Connection) -> bool {
        self.has_left && !engine.can_store_despite_alarm()
    }

    /// Discards publishes if that is necessary, and returns whether it has.
    #[inline]
    pub(crate) fn discard(
        &mut self,
        engine: &Connection,
        publishes: &[Publish<'_>],
        now: Time,
        events: &mut Vec<Event>,
    ) -> bool {
        let is_discarded =
            self.is_discarding(engine) && engine.discard_publishes(publishes, now, events, &mut self.nacks);
        if is_discarded {
            self.failed_sessions.extend(publishes.iter().map(|publish| publish.session));
        }
        is_discarded
    }

    /// Keeps a settlement from removing messages after a publish of its session was discarded.
    #[inline]
    pub(crate) fn keep_jobs(&self, session: SessionId, request: &mut Request) {
        if let Request::Settle { outcome: outcome @ (Outcome::Accepted | Outcome::Rejected), .. } = request
            && self.failed_sessions.contains(&session)
        {
            *outcome = Outcome::Returned;
        }
    }
}

impl<A: Adapter, S: Sessions<A>> Driver<A, S> {
    /// Checks the socket if that is due. `is_held` says that it is not being read. Returns whether anything has changed.
    #[inline]
    pub(crate) fn check_departure(
        &mut self,
        socket: &Socket,
        is_held: bool,
        engine: &mut Connection,
        now: Time,
    ) -> bool {
        // After the client has left, the timer lets a connection that waits for memory notice that there will be none.
        if !(is_held && (self.status.is_blocked() || self.departure.has_left)) {
            (self.departure.check_at, self.departure.checks) = (None, 0);
            return false;
        }
        if self.release_nacks(engine, now) {
            return true;
        }
        if now < *self.departure.check_at.get_or_insert(now.after(CHECK_INTERVAL)) {
            return false;
        }
        self.departure.check_at = Some(now.after(CHECK_INTERVAL));
        if self.departure.has_left {
            return false;
        }
        self.departure.has_left = socket.is_closed_by_peer();
        self.departure.checks += 1;
        let checks = self.departure.checks;
        let is_probe_due = checks.is_power_of_two() || checks.is_multiple_of(MOST_CHECKS_PER_PROBE);
        if is_probe_due && !self.departure.has_left && self.adapter.is_open() && socket.may_be_full() {
            self.adapter.send_heartbeat();
        }
        self.departure.has_left
    }

    /// Passes the nacks of discarded publishes to the adapter. Returns whether there were any.
    pub(crate) fn release_nacks(&mut self, engine: &mut Connection, now: Time) -> bool {
        let nacks = std::mem::take(&mut self.departure.nacks);
        if nacks.is_empty() {
            return false;
        }
        nacks.into_iter().for_each(|nack| self.handle_event(nack, now));
        self.execute_requests(engine, now);
        true
    }
}
