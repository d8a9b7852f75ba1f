//! Session-wide windows: how many unsettled messages all consumers of a session may hold together.
//!
//! A window spans queues, so each queue that serves one of the session's consumers asks it before a delivery.
//! A window is a leaf without a lock.

use fairlead_kernel::queue::SharedWindows;
use fairlead_kernel::{ConnectionId, SessionId};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// A session's window: how many more messages its consumers may hold.
#[derive(Debug)]
pub(crate) struct SessionWindow {
    /// Free places. The number is negative if the window was made smaller than what was held.
    free: AtomicI64,
}

impl SessionWindow {
    /// Create a window with `free` free places.
    pub(crate) fn new(free: u32) -> SessionWindow {
        SessionWindow { free: AtomicI64::new(free.into()) }
    }

    fn take(&self) -> bool {
        let taken =
            self.free.try_update(Ordering::AcqRel, Ordering::Acquire, |free| (free > 0).then(|| free - 1));
        taken.is_ok()
    }

    /// Whether a place is free.
    pub(crate) fn is_open(&self) -> bool {
        self.free.load(Ordering::Acquire) > 0
    }

    /// Return places to the window. Returns true if it was full and has room now.
    pub(crate) fn return_places(&self, places: u64) -> bool {
        let places = i64::try_from(places).unwrap_or(i64::MAX);
        let before = self.free.fetch_add(places, Ordering::AcqRel);
        before <= 0 && before + places > 0
    }

    /// Make the window larger by `difference`, or smaller if that is negative.
    pub(crate) fn grow(&self, difference: i64) {
        self.free.fetch_add(difference, Ordering::AcqRel);
    }
}

/// The session windows of one queue's consumers, sorted by connection and session.
#[derive(Debug, Default)]
pub(crate) struct SessionWindows(Vec<(ConnectionId, SessionId, Arc<SessionWindow>)>);

impl SessionWindows {
    /// Have a session's consumers at this queue share `window`, or none.
    pub(crate) fn set(
        &mut self,
        connection: ConnectionId,
        session: SessionId,
        window: Option<Arc<SessionWindow>>,
    ) {
        match (self.find(connection, session), window) {
            (Ok(at), Some(window)) => self.0[at].2 = window,
            (Err(at), Some(window)) => self.0.insert(at, (connection, session, window)),
            (Ok(at), None) => {
                self.0.remove(at);
                self.0.shrink_to_fit();
            }
            (Err(_), None) => {}
        }
    }

    fn find(&self, connection: ConnectionId, session: SessionId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&(connection, session), |(c, s, _)| (*c, *s))
    }
}

impl SharedWindows for SessionWindows {
    fn take(&mut self, connection: ConnectionId, session: SessionId) -> bool {
        self.find(connection, session).map_or(true, |at| self.0[at].2.take())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_opens_when_a_place_comes_back() {
        let window = Arc::new(SessionWindow::new(2));
        let mut windows = SessionWindows::default();
        windows.set(ConnectionId(1), SessionId(1), Some(Arc::clone(&window)));
        let mut take = |session| windows.take(ConnectionId(1), SessionId(session));
        assert!(take(1) && take(1) && !take(1) && take(2));
        assert!(window.return_places(1));
        assert!(!window.return_places(1), "it was open");
        window.grow(-4);
        assert!(!take(1));
        assert!(!window.return_places(1) && window.return_places(2));
    }

    #[test]
    fn each_session_has_its_own_window() {
        let mut windows = SessionWindows::default();
        let sessions = [(3, 1), (1, 2), (2, 9), (1, 1)];
        for (at, (connection, session)) in sessions.into_iter().enumerate() {
            let window = Arc::new(SessionWindow::new(at as u32));
            windows.set(ConnectionId(connection), SessionId(session), Some(window));
        }
        for (at, (connection, session)) in sessions.into_iter().enumerate() {
            let taken = (0..9).filter(|_| windows.take(ConnectionId(connection), SessionId(session))).count();
            assert_eq!(taken, at);
        }
        windows.set(ConnectionId(1), SessionId(2), None);
        assert!(windows.take(ConnectionId(1), SessionId(2)), "without one there is no bound");
        assert!(!windows.take(ConnectionId(1), SessionId(1)));
    }
}
