//! Connections that are not read because memory is short. The timer task wakes them to check again.

use fairlead_kernel::ConnectionId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::task::Waker;

#[derive(Debug, Default)]
pub(crate) struct PausedReaders {
    /// Rank: leaf.
    wakers: Mutex<BTreeMap<ConnectionId, Waker>>,
}

impl PausedReaders {
    /// Returns whether the connection is the first one.
    pub(crate) fn add(&self, connection: ConnectionId, waker: &Waker) -> bool {
        let mut wakers = self.wakers.lock();
        wakers.insert(connection, waker.clone()).is_none() && wakers.len() == 1
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.wakers.lock().is_empty()
    }

    pub(crate) fn wake_all(&self) {
        let wakers = std::mem::take(&mut *self.wakers.lock());
        wakers.into_values().for_each(Waker::wake);
    }
}
