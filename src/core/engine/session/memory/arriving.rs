//! Limits the memory of messages that have not been received completely, by pausing their senders.

use crate::connections::large_senders::{Admission, Demand, MEDIUM_BYTES, Ticket};
use crate::runtime::{Holder, Memory, MemoryLevel, Runtime, budget};
use crate::session::caller::Caller;
use fairlead_kernel::Time;
use fairlead_kernel::queue::LARGE_MESSAGE;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

/// While memory is scarce, a connection reads this many bytes at a time, and any longer message counts as large.
/// Otherwise the first reads of a few thousand connections would exceed the limit.
const SCARCE_BYTES: usize = 8 << 10;
/// Incomplete messages can reach the bound at which connections are closed while the process still has ample memory. So
/// memory also counts as scarce above this many shares, an eighth of the limit. Only a message of that size slows down
/// the other senders by itself; with fewer shares, smaller ones would.
const AMPLE_SHARES: u64 = 3;
/// A smaller decrease is the framing of a part that has moved from the read buffer to its message.
const FRAMING_BYTES: u64 = 1 << 10;

/// The bytes of incomplete messages that a connection holds.
#[derive(Debug, Default)]
pub(in crate::session) struct Arriving {
    bytes: u64,
    ticket: Option<Ticket>,
    is_silent: bool,
}

/// [`budget::INCOMPLETE`], in proportion to the bound at which a connection is closed.
fn share(memory: &Memory) -> u64 {
    memory.arriving_most() / 8
}

#[inline]
fn is_scarce(runtime: &Runtime) -> bool {
    let memory = runtime.memory();
    let shares = match memory.process().level() {
        MemoryLevel::Ample => AMPLE_SHARES,
        MemoryLevel::Tight => 1,
        MemoryLevel::High | MemoryLevel::Critical | MemoryLevel::Exhausted => return true,
    };
    runtime.pressure().memory()
        || memory.account(Holder::Arriving).bytes() > shares * share(memory)
        || is_forwarding_full(memory)
}

/// Blocking the publishers is not enough then, because each of them may finish the messages that it has credit for. Every
/// replica gets what all nodes have forwarded, however full its memory is by then.
#[inline]
fn is_forwarding_full(memory: &Memory) -> bool {
    let is_ample = memory.process().level() == MemoryLevel::Ample;
    let most = if is_ample { budget::MOST_FORWARDING } else { budget::FORWARDING };
    memory.account(Holder::Forwarding).bytes() > memory.share(most)
}

/// The limit of detached sessions is enough to bound replay buffers of this size.
const SMALL_REPLAY_BYTES: u64 = 4 << 10;

impl Arriving {
    /// See [`Connection::holds_incomplete`](crate::Connection::holds_incomplete).
    #[inline]
    pub(in crate::session) fn set(&mut self, caller: &Caller, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return;
        }
        let (runtime, difference) = (caller.services.runtime(), bytes.wrapping_sub(before).cast_signed());
        if caller.role.is_unlisted() {
            return runtime.holder_changed(Holder::SessionReplay, difference);
        }
        runtime.holder_changed(Holder::Arriving, difference);
        let connections = caller.services.connections();
        caller.entry.holdings.incomplete.store(bytes, Ordering::Relaxed);
        let most = runtime.memory().arriving_most();
        if bytes > before && runtime.memory().account(Holder::Arriving).bytes() > most {
            connections.close_largest_sender(most, caller.services.clock().now());
        }
        if bytes == 0 || bytes + FRAMING_BYTES < before {
            connections.large_senders.leave(&mut self.ticket);
        } else {
            caller.services.queues().free_memory_if_short();
        }
    }

    /// Whether a session handle keeps almost nothing for its resumption, or the others keep less than their share.
    pub(in crate::session) fn fits_replay_share(&self, caller: &Caller) -> bool {
        let memory = caller.services.runtime().memory();
        let others = memory.account(Holder::SessionReplay).bytes().saturating_sub(self.bytes);
        self.bytes <= SMALL_REPLAY_BYTES || others < memory.share(budget::DELIVERIES)
    }

    /// See [`Connection::read_limit`](crate::Connection::read_limit).
    #[inline]
    pub(in crate::session) fn read_limit(&self, caller: &Caller, is_disk_scarce: bool) -> Option<usize> {
        ((is_disk_scarce || is_scarce(caller.services.runtime())) && self.bytes < MEDIUM_BYTES)
            .then_some(SCARCE_BYTES)
    }

    /// See [`Connection::is_client_silent`](crate::Connection::is_client_silent).
    #[inline]
    pub(in crate::session) fn is_silent(
        &mut self,
        caller: &Caller,
        has_input: impl FnOnce() -> bool,
        now: Time,
    ) -> bool {
        let is_silent = self.bytes >= SCARCE_BYTES as u64 && !has_input();
        if is_silent != self.is_silent {
            self.change_silence(caller, is_silent, now);
        }
        is_silent
    }

    fn change_silence(&mut self, caller: &Caller, is_silent: bool, now: Time) {
        self.is_silent = is_silent;
        caller.entry.holdings.silent_since.store(if is_silent { now.0 } else { 0 }, Ordering::Relaxed);
        if let Some(ticket) = self.ticket.filter(|_| is_silent && self.bytes < MEDIUM_BYTES) {
            caller.services.connections().large_senders.note_silence(ticket, now);
        }
    }

    /// Ready when the connection may send more of its message.
    #[inline]
    pub(in crate::session) fn poll(&mut self, caller: &Caller, context: &mut Context<'_>) -> Poll<()> {
        if self.bytes < SCARCE_BYTES as u64 || caller.role.is_unlisted() {
            return Poll::Ready(());
        }
        if self.bytes <= LARGE_MESSAGE.into() && !is_scarce(caller.services.runtime()) {
            // This applies to a message that has lined up too, or all later ones would pass it.
            caller.services.connections().large_senders.step_aside(self.ticket);
            return Poll::Ready(());
        }
        match self.admission(caller, context) {
            Admission::Read => return Poll::Ready(()),
            Admission::First => caller.services.runtime().pause_reader(caller.id, context.waker()),
            Admission::Wait => {}
        }
        Poll::Pending
    }

    fn admission(&mut self, caller: &Caller, context: &Context<'_>) -> Admission {
        let (services, memory) = (&caller.services, caller.services.runtime().memory());
        // Earlier messages must leave memory first, or each sender's next one would be added to them.
        let is_held = self.bytes >= MEDIUM_BYTES
            && (services
                .store()
                .is_some_and(|it| it.is_behind(services.runtime().pressure().pending_most()))
                || memory.account(Holder::Forwarding).bytes() > memory.share(budget::FORWARDING));
        // Returned messages wait for no share, so only the senders can be stopped when too many are unread.
        let is_held = is_held
            || is_forwarding_full(memory)
            || memory.account(Holder::Deliveries).bytes() > memory.share(budget::MOST_DELIVERIES);
        let share = if self.bytes < MEDIUM_BYTES { share(memory) / 2 * 3 } else { share(memory) };
        let excess = memory.account(Holder::Arriving).bytes().saturating_sub(share);
        let demand = Demand { bytes: self.bytes, excess, is_held };
        let admission = services.connections().large_senders.ask(
            &mut self.ticket,
            demand,
            context.waker(),
            services.clock().now(),
        );
        if is_held && admission == Admission::Read { Admission::First } else { admission }
    }
}
