//! Per-connection delays: the login response after wrong passwords, and the next read from a publisher that
//! exceeds its rate limit. The timer task ends the delays.

use crate::runtime::outbox::Outbox;
use fairlead_kernel::session::Event;
use fairlead_kernel::{ConnectionId, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

/// What happens at the end of a delay.
pub(crate) enum Delayed {
    /// The connection gets this event.
    Event(Arc<Outbox>, Event),
    /// The connection is read again.
    Read(Waker),
    /// The flag is set, and the connection is woken to look at it.
    Flag(Arc<Outbox>, Arc<AtomicBool>),
}

/// What connections wait for until a certain time.
#[derive(Default)]
pub(crate) struct Delays {
    /// Delays by their ends. A flag has a key of its own, so that it cannot replace another delay. Rank: leaf.
    by_end: Mutex<BTreeMap<(Time, ConnectionId, bool), Delayed>>,
}

impl Delays {
    /// Returns whether the delay is new.
    pub(super) fn insert(&self, connection: ConnectionId, until: Time, delayed: Delayed) -> bool {
        let key = (until, connection, matches!(delayed, Delayed::Flag(..)));
        self.by_end.lock().insert(key, delayed).is_none()
    }

    /// End the delays that are over. Returns when the next one is.
    pub(crate) fn end_delays(&self, now: Time) -> Option<Time> {
        loop {
            let mut delays = self.by_end.lock();
            let first = delays.first_entry()?;
            if first.key().0 > now {
                return Some(first.key().0);
            }
            let delayed = first.remove();
            drop(delays);
            match delayed {
                Delayed::Event(outbox, event) => outbox.send_first(event),
                Delayed::Read(waker) => waker.wake(),
                Delayed::Flag(outbox, flag) => {
                    flag.store(true, Ordering::Release);
                    outbox.nudge();
                }
            }
        }
    }

    /// Sends a connection's delayed event now, unless its delay has ended already.
    pub(crate) fn send_early(&self, connection: ConnectionId, until: Time) {
        let delayed = self.by_end.lock().remove(&(until, connection, false));
        if let Some(Delayed::Event(outbox, event)) = delayed {
            outbox.send_and_wake(event);
        }
    }

    /// Cancels a connection's delayed event or read.
    pub(crate) fn cancel(&self, connection: ConnectionId, until: Time) {
        self.by_end.lock().remove(&(until, connection, false));
    }
}
