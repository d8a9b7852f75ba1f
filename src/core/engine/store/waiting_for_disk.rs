//! Connections that wait for disk writes.
//!
//! Confirms and responses to declarations are sent when their records are on disk. Each connection has its
//! own ordered list of pending events. After each sync, the journal's writer releases the events that are now
//! durable and wakes their connections. While the write backlog is too large, the broker does not read from
//! connections that have records in it.

use crate::runtime::PausedReaders;
use crate::runtime::outbox::Outbox;
use crate::store::Store;
use fairlead_cluster_api::replication::OnDisk;
use fairlead_journal::Position;
use fairlead_kernel::ConnectionId;
use fairlead_kernel::session::Event;
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::sync::{Notify, oneshot};

/// Everything that waits for records to be on disk.
#[derive(Default)]
pub(crate) struct DurabilityWaits {
    /// Held while events are sent. Without it, a thread that knows an older position could hide the list
    /// of connections from the journal's writer, and their confirms would wait for another sync. Leaves may be
    /// locked under it.
    sending: Mutex<()>,
    /// The outboxes that hold events. Rank: leaf.
    connections: Mutex<Vec<Arc<Outbox>>>,
    /// The wakers of connections that are not read until more is on disk. Rank: leaf.
    paused: Mutex<PausedReaders>,
    /// Callers without a connection, such as management. Rank: leaf.
    callers: Mutex<Vec<(Position, oneshot::Sender<()>)>>,
    /// The writes of replicas. The lock is held during the calls, which keeps their order. Leaves may be locked under it.
    callbacks: Mutex<Vec<(Position, OnDisk)>>,
    /// Notified when room on the disk has changed.
    pub(super) changed: Arc<Notify>,
}

impl DurabilityWaits {
    /// Sends an event to a connection when the record at `position` is on disk.
    pub(super) fn send_when_durable(&self, outbox: &Arc<Outbox>, position: Position, event: Event) {
        if outbox.hold(position, event) {
            self.connections.lock().push(Arc::clone(outbox));
        }
    }

    /// Returns a channel that gets a message when the record at `position` is on disk, for callers without a
    /// connection.
    pub(super) fn notify_when_durable(&self, position: Position) -> oneshot::Receiver<()> {
        let (teller, told) = oneshot::channel();
        self.callers.lock().push((position, teller));
        told
    }

    pub(super) fn call_when_durable(&self, position: Position, on_disk: OnDisk) {
        self.callbacks.lock().push((position, on_disk));
    }

    /// Wake the connection's task when more records are on disk.
    pub(super) fn pause_reader(&self, connection: ConnectionId, waker: &Waker) {
        self.paused.lock().add(connection, waker);
    }

    /// Do not wake the connection's task any more.
    pub(super) fn forget_paused(&self, connection: ConnectionId) {
        self.paused.lock().remove(connection);
    }

    /// The number of connections that are not read.
    pub(super) fn paused(&self) -> usize {
        self.paused.lock().len()
    }

    /// Tell what waits for records before `durable`, which are on disk now.
    pub(super) fn release_before(&self, durable: Position) {
        self.callbacks
            .lock()
            .extract_if(.., |(position, _)| *position < durable)
            .for_each(|(_, on_disk)| on_disk());
        self.send_events(durable);
        for (_, teller) in self.callers.lock().extract_if(.., |(position, _)| *position < durable) {
            // A caller that has gone needs no message.
            let _ = teller.send(());
        }
        let paused = std::mem::take(&mut *self.paused.lock());
        paused.wake_all();
    }

    fn send_events(&self, durable: Position) {
        let _sending = self.sending.lock();
        let mut still = std::mem::take(&mut *self.connections.lock());
        still.retain(|outbox| outbox.release_before(durable));
        if !still.is_empty() {
            self.connections.lock().append(&mut still);
        }
    }
}

/// The broker has ended before something was on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the broker stopped before the change was written to disk: the outcome is unknown")]
pub struct NotOnDisk;

/// The result of an operation whose records may not be on disk yet.
#[derive(Debug)]
pub struct PendingWrite<T> {
    outcome: T,
    /// `None` if there is nothing to wait for.
    written: Option<oneshot::Receiver<()>>,
}

impl<T: Copy> PendingWrite<T> {
    /// `recorded` is the position of the operation's last record.
    pub(crate) fn new(outcome: T, store: Option<&Arc<Store>>, recorded: Option<Position>) -> Self {
        let pending = store.zip(recorded).filter(|(store, position)| !store.is_durable(*position));
        PendingWrite { outcome, written: pending.map(|(store, position)| store.when_durable(position)) }
    }

    /// The outcome, which a crash could still undo.
    #[must_use]
    pub fn outcome(&self) -> T {
        self.outcome
    }

    /// Waits until the outcome is on disk, and returns it.
    ///
    /// # Errors
    /// The broker has stopped before that.
    pub async fn on_disk(mut self) -> Result<T, NotOnDisk> {
        std::future::poll_fn(|context| self.poll_on_disk(context)).await
    }

    pub(crate) fn poll_on_disk(&mut self, context: &mut Context<'_>) -> Poll<Result<T, NotOnDisk>> {
        let Some(written) = &mut self.written else { return Poll::Ready(Ok(self.outcome)) };
        Pin::new(written).poll(context).map(|written| written.map(|()| self.outcome).map_err(|_| NotOnDisk))
    }
}
