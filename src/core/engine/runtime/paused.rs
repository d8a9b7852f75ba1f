//! Connections that are not read until something has room again.

use fairlead_kernel::ConnectionId;
use std::collections::BTreeMap;
use std::task::Waker;

/// They are woken in the order in which they came. The first few use up the room and then come back behind the others,
/// whereas any fixed order would starve the last ones.
#[derive(Debug, Default)]
pub(crate) struct PausedReaders {
    wakers: BTreeMap<ConnectionId, (u64, Waker)>,
    tickets: u64,
}

impl PausedReaders {
    /// Returns whether the connection is the first one.
    pub(crate) fn add(&mut self, connection: ConnectionId, waker: &Waker) -> bool {
        let was_empty = self.wakers.is_empty();
        self.tickets += 1;
        self.wakers.entry(connection).or_insert_with(|| (self.tickets, waker.clone())).1.clone_from(waker);
        was_empty
    }

    pub(crate) fn remove(&mut self, connection: ConnectionId) {
        self.wakers.remove(&connection);
    }

    pub(crate) fn len(&self) -> usize {
        self.wakers.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.wakers.is_empty()
    }

    /// No lock may be held.
    pub(crate) fn wake_all(self) {
        let mut wakers: Vec<_> = self.wakers.into_values().collect();
        wakers.sort_unstable_by_key(|(ticket, _)| *ticket);
        wakers.into_iter().for_each(|(_, waker)| waker.wake());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use std::sync::Arc;
    use std::task::Wake;

    struct Reader(u64, Arc<Mutex<Vec<u64>>>);

    impl Wake for Reader {
        fn wake(self: Arc<Self>) {
            self.1.lock().push(self.0);
        }
    }

    #[test]
    fn a_reader_keeps_its_place_until_it_is_woken() {
        let (mut paused, woken) = (PausedReaders::default(), Arc::default());
        for id in [7, 2, 9, 7, 4] {
            paused.add(ConnectionId(id), &Arc::new(Reader(id, Arc::clone(&woken))).into());
        }
        paused.remove(ConnectionId(9));
        paused.wake_all();
        assert_eq!(*woken.lock(), [7, 2, 4]);
    }
}
