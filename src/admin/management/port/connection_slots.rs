//! Limits the number of connections. At the limit, a new connection replaces the one that has been idle longest.
//!
//! Many clients poll every few seconds and keep their connections open. If idle connections kept their slots, a health
//! probe would have to wait, and the broker would be considered dead.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::{Notify, oneshot};

/// All connection slots of a port.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSlots(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limit: usize,
    occupants: Mutex<Occupants>,
    /// Notified when a slot became free or its connection idle.
    slot_may_be_free: Notify,
}

#[derive(Debug, Default)]
struct Occupants {
    next_id: u64,
    by_id: BTreeMap<u64, Occupant>,
}

#[derive(Debug)]
struct Occupant {
    /// `None` while a request is being answered.
    idle_since: Option<Instant>,
    /// Dropping this tells the connection to close.
    _keep_open: oneshot::Sender<()>,
}

impl Occupants {
    /// Since when the longest idle connection is so, and its id.
    fn longest_idle(&self) -> Option<(Instant, u64)> {
        self.by_id.iter().filter_map(|(id, occupant)| Some((occupant.idle_since?, *id))).min()
    }
}

/// The slots of all HTTP ports, which share the process's file descriptors.
#[derive(Clone, Debug, Default)]
pub(crate) struct AllSlots {
    ports: Arc<Mutex<Vec<ConnectionSlots>>>,
    /// Notified when a connection's socket has closed.
    pub(super) socket_closed: Arc<Notify>,
}

impl AllSlots {
    pub(crate) fn add_port(&self, limit: usize) -> ConnectionSlots {
        let slots = ConnectionSlots::new(limit);
        self.ports.lock().unwrap_or_else(PoisonError::into_inner).push(slots.clone());
        slots
    }

    /// Closes the connection that has been idle longest. Returns false if none is idle.
    pub(crate) fn evict_idle(&self) -> bool {
        let ports = self.ports.lock().unwrap_or_else(PoisonError::into_inner);
        let idle = ports.iter().filter_map(|port| Some((port.0.occupants().longest_idle()?, port)));
        let Some(((_, id), port)) = idle.min_by_key(|(longest, _)| *longest) else { return false };
        port.0.occupants().by_id.remove(&id);
        true
    }
}

impl ConnectionSlots {
    pub(crate) fn new(limit: usize) -> ConnectionSlots {
        ConnectionSlots(Arc::new(Shared {
            limit,
            occupants: Mutex::default(),
            slot_may_be_free: Notify::new(),
        }))
    }

    /// Returns a slot, and a receiver that completes when the connection has to give the slot up. This waits
    /// only while all other connections are answering requests. Only one task at a time may call it.
    pub(crate) async fn acquire(&self) -> (ConnectionSlot, oneshot::Receiver<()>) {
        loop {
            if let Some(acquired) = self.try_acquire() {
                return acquired;
            }
            self.0.slot_may_be_free.notified().await;
        }
    }

    fn try_acquire(&self) -> Option<(ConnectionSlot, oneshot::Receiver<()>)> {
        let mut occupants = self.0.occupants();
        if occupants.by_id.len() >= self.0.limit {
            let (_, longest) = occupants.longest_idle()?;
            occupants.by_id.remove(&longest);
        }
        let id = occupants.next_id;
        occupants.next_id += 1;
        let (keep_open, evicted) = oneshot::channel();
        occupants.by_id.insert(id, Occupant { idle_since: Some(Instant::now()), _keep_open: keep_open });
        Some((ConnectionSlot { shared: Arc::clone(&self.0), id }, evicted))
    }
}

impl Shared {
    fn occupants(&self) -> MutexGuard<'_, Occupants> {
        self.occupants.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Does nothing if another connection has the slot already.
    fn set_idle(&self, id: u64, idle_since: Option<Instant>) {
        if let Some(occupant) = self.occupants().by_id.get_mut(&id) {
            occupant.idle_since = idle_since;
        }
    }
}

/// The slot of a connection, which is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    shared: Arc<Shared>,
    id: u64,
}

impl ConnectionSlot {
    /// Keeps the slot from being given away until the result is dropped.
    pub(crate) fn mark_busy(&self) -> BusyGuard {
        self.shared.set_idle(self.id, None);
        BusyGuard { shared: Arc::clone(&self.shared), id: self.id }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.shared.occupants().by_id.remove(&self.id);
        self.shared.slot_may_be_free.notify_one();
    }
}

/// Marks a connection as busy with a request until this is dropped.
#[derive(Debug)]
pub(crate) struct BusyGuard {
    shared: Arc<Shared>,
    id: u64,
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.shared.set_idle(self.id, Some(Instant::now()));
        self.shared.slot_may_be_free.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot::error::TryRecvError;

    #[test]
    fn the_longest_idle_connection_makes_room_and_active_ones_stay() {
        let slots = ConnectionSlots::new(3);
        let mut occupants: Vec<_> = (0..3).map(|_| slots.try_acquire().unwrap()).collect();
        let busy = occupants[0].0.mark_busy();
        drop(occupants[1].0.mark_busy());
        let newcomer = slots.try_acquire().unwrap();
        let told: Vec<_> = occupants.iter_mut().map(|(_, evicted)| evicted.try_recv()).collect();
        assert_eq!(told, [Err(TryRecvError::Empty), Err(TryRecvError::Empty), Err(TryRecvError::Closed)]);
        let all_busy = (occupants[1].0.mark_busy(), newcomer.0.mark_busy());
        assert!(slots.try_acquire().is_none());
        drop(busy);
        assert!(slots.try_acquire().is_some());
        drop(all_busy);
    }

    #[test]
    fn a_slot_is_free_when_its_connection_ends() {
        let slots = ConnectionSlots::new(1);
        let (slot, _keep_open) = slots.try_acquire().unwrap();
        let _busy = slot.mark_busy();
        assert!(slots.try_acquire().is_none());
        drop(slot);
        assert!(slots.try_acquire().is_some());
    }
}
