//! The memory that each connection holds, and the closing of those that keep it from the others.

use super::{Connections, Entry};
use crate::runtime::{Holder, MemoryAccount, Runtime, budget};
use fairlead_kernel::Time;
use fairlead_kernel::session::{CloseReason, Event};
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Milliseconds after which an alarm counts as lasting.
const LASTING: u64 = 10_000;
/// Milliseconds of silence after which a message counts as abandoned. TCP can take many seconds to repeat a segment that a
/// full buffer has dropped.
const ABANDONED_AFTER: u64 = 30_000;
/// Milliseconds of silence after which a sender is closed before those that still send.
const STALLED_AFTER: u64 = 1000;
/// Milliseconds between two searches for stalled connections.
const SEARCH_INTERVAL: u64 = 250;

/// The bytes that one connection holds.
#[derive(Debug, Default)]
pub(crate) struct Holdings {
    pub(crate) incomplete: AtomicU64,
    pub(crate) transactions: MemoryAccount,
    /// Beyond the first few.
    pub(crate) channels: AtomicU64,
    /// Since when the client has sent nothing more of a large message, in nanoseconds. 0 if it has.
    pub(crate) silent_since: AtomicU64,
    /// Whether the connection was told to close, and will free all this.
    is_closing: AtomicBool,
}

impl Holdings {
    fn incomplete(&self) -> u64 {
        self.incomplete.load(Ordering::Relaxed)
    }

    fn is_silent_for(&self, milliseconds: u64, now: Time) -> bool {
        let since = self.silent_since.load(Ordering::Relaxed);
        since != 0 && Time(since).after_milliseconds(milliseconds) <= now
    }

    /// The bytes of a message that its client does not finish.
    fn abandoned(&self, now: Time) -> u64 {
        if self.is_silent_for(ABANDONED_AFTER, now) { self.incomplete() } else { 0 }
    }

    fn largest_part(&self) -> (u64, &'static str) {
        (self.incomplete(), "incomplete messages")
            .max((self.transactions.bytes(), "open transactions"))
            .max((self.channels.load(Ordering::Relaxed), "channels, links and consumers"))
    }
}

/// The connection that holds the most memory.
#[derive(Clone, Debug)]
pub struct LargestHolder {
    /// The name of the connection.
    pub connection: String,
    /// What it holds most of.
    pub part: &'static str,
    /// The bytes of that part.
    pub bytes: u64,
}

/// The times of the searches for stalled connections.
#[derive(Debug, Default)]
pub(super) struct Reclaiming {
    /// Since when there is a memory alarm that no queue can end.
    alarm_since: Option<Time>,
    search_at: Time,
}

impl Entry {
    fn close_for_memory(&self, text: String) {
        self.holdings.is_closing.store(true, Ordering::Relaxed);
        self.outbox.send_urgently(Event::Close { reason: CloseReason::Memory(text) });
    }
}

impl Connections {
    pub(crate) fn largest_holder(&self) -> Option<LargestHolder> {
        let entry = self.all().into_iter().max_by_key(|entry| entry.holdings.largest_part())?;
        let (bytes, part) = entry.holdings.largest_part();
        Some(LargestHolder { connection: entry.name(), part, bytes })
    }

    /// The connections that are not closing yet, with what `held` counts for each, from the largest on.
    fn ranked(&self, held: impl Fn(&Holdings) -> u64) -> Vec<(u64, Arc<Entry>)> {
        let open = self.all().into_iter().filter(|it| !it.holdings.is_closing.load(Ordering::Relaxed));
        let mut all: Vec<_> = open.map(|it| (held(&it.holdings), it)).filter(|it| it.0 > 0).collect();
        all.sort_by_key(|(bytes, _)| Reverse(*bytes));
        all
    }

    /// Call this when incomplete messages have more than `most` bytes. It closes the connection with the largest part, so
    /// that one stalled large message cannot get the small ones of others refused.
    #[cold]
    pub(crate) fn close_largest_sender(&self, most: u64, now: Time) {
        let _one_at_a_time = self.reclaiming.lock();
        let senders = self.ranked(Holdings::incomplete);
        if senders.iter().map(|(bytes, _)| bytes).sum::<u64>() > most {
            let stalled = senders.iter().find(|(_, entry)| entry.holdings.is_silent_for(STALLED_AFTER, now));
            stalled.unwrap_or(&senders[0]).1.close_for_memory(format!(
                "incomplete messages of all connections hold more than {most} bytes; publish again later"
            ));
        }
    }

    /// Closes the connections that hold the most memory and cannot free it, while others wait for that memory. Returns when
    /// to call this again.
    pub(crate) fn reclaim(&self, runtime: &Runtime, now: Time) -> Option<Time> {
        let (memory, mut state) = (runtime.memory(), self.reclaiming.lock());
        let is_alarm_of_process = runtime.pressure().memory() && !memory.alarm(true);
        state.alarm_since = is_alarm_of_process.then(|| state.alarm_since.unwrap_or(now));
        let has_waiting_senders = self.large_senders.has_waiting();
        if !is_alarm_of_process && !has_waiting_senders {
            return None;
        } else if now < state.search_at {
            return Some(state.search_at);
        }
        state.search_at = now.after_milliseconds(SEARCH_INTERVAL);
        // The alarm keeps these transactions from reaching their commits.
        let ends_transactions = state.alarm_since.is_some_and(|it| it.after_milliseconds(LASTING) <= now)
            && memory.account(Holder::Transactions).bytes() >= memory.share(budget::WORTH_RECLAIMING);
        let stuck =
            |it: &Holdings| it.abandoned(now) + u64::from(ends_transactions) * it.transactions.bytes();
        let stuck = self.ranked(stuck);
        let mut left: u64 = stuck.iter().map(|(bytes, _)| bytes).sum();
        // What is left of them no longer keeps anybody waiting, or is examined again by the next search.
        let (harmless, step) = (memory.share(budget::INCOMPLETE) / 2, memory.share(budget::LEAST_OF_HOLDER));
        let enough = left.saturating_sub(step).max(harmless);
        for (bytes, entry) in stuck {
            if left <= enough {
                break;
            }
            entry.close_for_memory(format!(
                "the broker is short of memory, and this connection holds {bytes} bytes of unfinished messages or transactions"
            ));
            left -= bytes;
        }
        Some(state.search_at)
    }
}
