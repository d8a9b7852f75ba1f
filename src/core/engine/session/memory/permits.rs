//! The permits of one connection: for itself, for its channels, links and consumers, and for its socket.

use crate::runtime::{Charge, Holder, MemoryAccount, budget};
use crate::session::caller::Caller;
use fairlead_kernel::Refusal;
use std::sync::atomic::Ordering;

/// About what an idle connection takes, including [`INCLUDED_BYTES`] as far as most clients use them.
pub(in crate::session) const CONNECTION_BYTES: u64 = 10 << 10;
/// A connection may have this much in channels, links and consumers however much the others have.
const INCLUDED_BYTES: u64 = 8 << 10;
const CHANNEL_BYTES: u64 = 512;
/// A consumer, or a link on which a client sends.
const LINK_BYTES: u64 = 1 << 10;

#[derive(Debug, Default)]
pub(in crate::session) struct Permits {
    /// Empty unless the connection has a socket.
    _connection: Charge,
    channels: Charge,
    read_buffer: Charge,
    /// See [`Connection::count_links`](crate::Connection::count_links).
    pub(in crate::session) sending_links: usize,
}

impl Permits {
    pub(in crate::session) fn new(caller: &Caller) -> Permits {
        let mut connection = Charge::default();
        if caller.role.is_client() {
            connection.set_exactly(
                caller.services.runtime().memory().account(Holder::Connections),
                CONNECTION_BYTES,
            );
        }
        Permits { _connection: connection, ..Permits::default() }
    }

    /// See [`Connection::may_keep_read_buffer`](crate::Connection::may_keep_read_buffer).
    #[inline]
    pub(in crate::session) fn cover_read_buffer(&mut self, caller: &Caller, bytes: u64) -> bool {
        let memory = caller.services.runtime().memory();
        let (account, added) =
            (memory.account(Holder::ReadBuffers), bytes.saturating_sub(self.read_buffer.bytes()));
        let fits = added == 0 || account.bytes() + added <= memory.share(budget::READ_BUFFERS);
        self.read_buffer.set_exactly(account, if fits { bytes } else { 0 });
        fits
    }

    /// Takes or returns permits, so that they cover these numbers of channels and consumers.
    pub(in crate::session) fn cover(
        &mut self,
        caller: &Caller,
        channels: usize,
        consumers: usize,
    ) -> Result<(), Refusal> {
        let all = channels as u64 * CHANNEL_BYTES + (consumers + self.sending_links) as u64 * LINK_BYTES;
        let (bytes, runtime) = (all.saturating_sub(INCLUDED_BYTES), caller.services.runtime());
        if bytes > self.channels.bytes() && caller.role.is_refused_for_memory() {
            runtime.check_memory(Holder::Channels, bytes - self.channels.bytes())?;
        }
        self.channels.set_exactly(runtime.memory().account(Holder::Channels), bytes);
        caller.entry.holdings.channels.store(bytes, Ordering::Relaxed);
        Ok(())
    }
}

/// The bytes that the kernel may buffer for a client's socket, beyond the smallest size.
#[derive(Debug)]
pub struct SocketPermit {
    account: MemoryAccount,
    share: u64,
    charge: Charge,
}

impl SocketPermit {
    pub(in crate::session) fn new(caller: &Caller) -> SocketPermit {
        let memory = caller.services.runtime().memory();
        let account = memory.account(Holder::Sockets).clone();
        SocketPermit { account, share: memory.share(budget::SOCKETS), charge: Charge::default() }
    }

    /// Whether idle sockets have to do with the smallest buffers, so that half of the share is left for busy ones.
    #[must_use]
    pub fn is_scarce(&self) -> bool {
        self.account.bytes() > self.share / 2
    }

    /// The bytes that this socket may add. It leaves most of what is free to the others.
    #[must_use]
    pub fn room(&self) -> u64 {
        let others = self.account.bytes().saturating_sub(self.charge.bytes());
        (self.share.saturating_sub(others) / 3).saturating_sub(self.charge.bytes())
    }

    /// Counts these bytes instead of the previous ones.
    pub fn set(&mut self, bytes: u64) {
        self.charge.set_exactly(&self.account, bytes);
    }
}
