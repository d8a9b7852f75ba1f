//! The interface through which an adapter tells the engine what its connection holds, and learns what it may hold.
//!
//! - `permits`: the connection itself, its channels, links and consumers, and its buffers
//! - `arriving`: messages that are still being received

pub(super) mod arriving;
pub(super) mod permits;

use crate::runtime::budget;
use crate::session::Connection;
use crate::store::SpilledOutput;
use fairlead_kernel::session::{CloseReason, Event};
use fairlead_kernel::{Refusal, Time};
use permits::SocketPermit;

impl Connection {
    /// Records how many bytes of incomplete messages the adapter and its read buffer hold. They count as message memory.
    ///
    /// While all connections together exceed their share of memory, [`Connection::poll_caught_up`] lets only one at a
    /// time finish a large message.
    pub fn holds_incomplete(&mut self, bytes: u64) {
        self.arriving.set(&self.caller, bytes);
    }

    /// Whether the client has stopped in the middle of a large message. `has_input` is asked only if there is such a
    /// message. Do not read a silent connection, and do not let it wait in [`Connection::poll_caught_up`], where it would
    /// take the turn of a client that has something to send.
    #[inline]
    pub fn is_client_silent(&mut self, has_input: impl FnOnce() -> bool, now: Time) -> bool {
        self.arriving.is_silent(&self.caller, has_input, now)
    }

    /// Whether the connection may keep a read buffer of this size until its next turn. 0 returns the permit.
    #[inline]
    pub fn may_keep_read_buffer(&mut self, bytes: usize) -> bool {
        self.permits.cover_read_buffer(&self.caller, bytes as u64)
    }

    /// An empty permit for the buffers of the connection's socket.
    #[must_use]
    pub fn socket_permit(&self) -> SocketPermit {
        SocketPermit::new(&self.caller)
    }

    /// Takes permits for the adapter's links, which include its consumers. The connection is closed if there are none.
    pub fn count_links(&mut self, links: usize) {
        self.permits.sending_links = links.saturating_sub(self.subscriptions.len());
        self.update_permits();
    }

    /// Takes the permit for one more consumer.
    pub(super) fn permit_consumer(&mut self) -> Result<(), Refusal> {
        self.permits.cover(&self.caller, self.sessions.len(), self.subscriptions.len() + 1)
    }

    /// Makes the permits match what the connection has. Opening a channel has no refusal of its own in most protocols,
    /// so the connection is closed if it has too much.
    pub(super) fn update_permits(&mut self) {
        let (channels, consumers) = (self.sessions.len(), self.subscriptions.len());
        if self.permits.cover(&self.caller, channels, consumers).is_err() {
            let links = consumers + self.permits.sending_links;
            let text = format!(
                "the broker has no memory for further channels or links; this connection has {channels} channels, \
                 and {links} links or consumers"
            );
            self.caller.outbox().send_urgently(Event::Close { reason: CloseReason::Memory(text) });
        }
    }

    /// The most bytes to read from the socket at a time, if memory or disk space is so scarce that this is limited.
    #[inline]
    #[must_use]
    pub fn read_limit(&self) -> Option<usize> {
        self.arriving.read_limit(&self.caller, self.publisher.disk_room().is_scarce(&self.caller))
    }

    /// Records how many bytes of output wait for the socket. They count against the share of deliveries.
    #[inline]
    pub fn holds_output(&mut self, bytes: usize) {
        self.unwritten.set_for_output(self.caller.outbox().account(), bytes as u64);
    }

    /// Whether deliveries take so much memory that the output of slow clients should go to disk.
    #[must_use]
    pub fn are_deliveries_in_demand(&self) -> bool {
        self.caller.outbox().account().bytes()
            > self.caller.services.runtime().memory().share(budget::SLOW_CLIENTS)
    }

    /// Whether output can go to disk now.
    #[must_use]
    pub fn may_spill_output(&self) -> bool {
        self.caller.services.runtime().settings().spill_transient
            && self.caller.services.store().is_some_and(|store| !store.is_stalled())
    }

    /// An empty place on disk for output. `None` without a journal.
    #[must_use]
    pub fn new_spilled_output(&self) -> Option<SpilledOutput> {
        self.caller.services.store().cloned().map(SpilledOutput::new)
    }

    /// Notes that all encoded deliveries have left memory. Their consumers regain no credit.
    pub fn note_spilled_output(&mut self) {
        self.holds_output(0);
        self.count_encoded();
        self.free_output_buffers();
        self.subscriptions.report_spilled(&self.caller, &*self.dispatcher);
    }

    /// Whether the broker has memory to keep this session handle without a connection.
    #[must_use]
    pub fn can_be_kept(&self) -> bool {
        self.arriving.fits_replay_share(&self.caller)
    }
}
