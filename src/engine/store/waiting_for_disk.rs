//! Connections that wait for disk writes.
//!
//! Confirms and responses to declarations are sent when their records are on disk. Each connection has its
//! own ordered list of pending events. After each sync, the journal's writer releases the events that are now
//! durable and wakes their connections. While the write backlog is too large, the broker does not read from
//! connections that have records in it.

use crate::connections::Entry;
use crate::session::Connection;
use fairlead_journal::Position;
use fairlead_kernel::ConnectionId;
use fairlead_kernel::session::Event;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;
use tokio::sync::{Notify, oneshot};

/// Everything that waits for records to be on disk.
#[derive(Debug, Default)]
pub(crate) struct DurabilityWaits {
    /// Held while events are sent. Without it, a thread that knows an older position could hide the list
    /// of connections from the journal's writer, and their confirms would wait for another sync. Leaves may be
    /// locked under it.
    sending: Mutex<()>,
    /// Rank: leaf.
    connections: Mutex<Vec<Arc<Entry>>>,
    /// The wakers of connections that are not read until more is on disk. Rank: leaf.
    paused: Mutex<BTreeMap<ConnectionId, Waker>>,
    /// Callers without a connection, such as management. Rank: leaf.
    callers: Mutex<Vec<(Position, oneshot::Sender<()>)>>,
    /// Notified when room on the disk has changed.
    pub(super) changed: Arc<Notify>,
}

/// Events that wait for one connection.
#[derive(Debug, Default)]
pub(crate) struct ConnectionWaits {
    /// Events with the positions that they wait for, which only grow.
    events: VecDeque<(Position, Event)>,
    /// Whether the connection is listed as waiting, or will be.
    listed: bool,
}

impl DurabilityWaits {
    /// Send an event to a connection when the record at `position` is on disk.
    pub(super) fn send_when_durable(&self, entry: &Arc<Entry>, position: Position, event: Event) {
        let listed = {
            let mut waits = entry.waits.lock();
            // An event that waits for an older record is told in its turn.
            let position = waits.events.back().map_or(position, |(last, _)| position.max(*last));
            waits.events.push_back((position, event));
            std::mem::replace(&mut waits.listed, true)
        };
        if !listed {
            self.connections.lock().push(Arc::clone(entry));
        }
    }

    /// Returns a channel that gets a message when the record at `position` is on disk, for callers without a
    /// connection.
    pub(super) fn notify_when_durable(&self, position: Position) -> oneshot::Receiver<()> {
        let (teller, told) = oneshot::channel();
        self.callers.lock().push((position, teller));
        told
    }

    /// Wake the connection's task when more records are on disk.
    pub(super) fn pause_reader(&self, connection: ConnectionId, waker: &Waker) {
        self.paused.lock().insert(connection, waker.clone());
    }

    /// Do not wake the connection's task any more.
    pub(super) fn forget_paused(&self, connection: ConnectionId) {
        self.paused.lock().remove(&connection);
    }

    /// The number of connections that are not read.
    pub(super) fn paused(&self) -> usize {
        self.paused.lock().len()
    }

    /// Tell what waits for records before `durable`, which are on disk now.
    pub(super) fn release_before(&self, durable: Position) {
        self.send_events(durable);
        for (_, teller) in self.callers.lock().extract_if(.., |(position, _)| *position < durable) {
            // A caller that has gone needs no message.
            let _ = teller.send(());
        }
        let paused = std::mem::take(&mut *self.paused.lock());
        paused.into_values().for_each(Waker::wake);
    }

    fn send_events(&self, durable: Position) {
        let _sending = self.sending.lock();
        let entries = std::mem::take(&mut *self.connections.lock());
        let mut still = Vec::new();
        for entry in entries {
            let (ready, more) = {
                let mut waits = entry.waits.lock();
                let count = waits.events.partition_point(|(position, _)| *position < durable);
                let ready: Vec<Event> = waits.events.drain(..count).map(|(_, event)| event).collect();
                waits.listed = !waits.events.is_empty();
                if !waits.listed {
                    waits.events.shrink_to(0);
                }
                (ready, waits.listed)
            };
            let mut waker = None;
            for event in ready {
                // A connection that has gone needs no event.
                waker = entry.outbox.send(event).ok().flatten().or(waker);
            }
            if let Some(waker) = waker {
                waker.wake();
            }
            if more {
                still.push(entry);
            }
        }
        if !still.is_empty() {
            self.connections.lock().append(&mut still);
        }
    }
}

impl Connection {
    /// Return an event if what it tells of is on disk. Otherwise the connection gets the event when the
    /// journal has reached `recorded`.
    pub(crate) fn delay_until_durable(&self, recorded: Option<Position>, event: Event) -> Option<Event> {
        match (recorded, self.broker.store()) {
            (Some(position), Some(store)) if !store.is_durable(position) => {
                store.send_when_durable(&self.entry, position, event);
                None
            }
            _ => Some(event),
        }
    }
}
