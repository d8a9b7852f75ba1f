//! The account of discarded messages: totals by reason, and the objects that have discarded messages most recently.
//!
//! The process has one set of totals, and each virtual host has an [`Account`]. Neither refers to a queue, so the counts
//! outlive it.

use fairlead_kernel::Time;
use fairlead_kernel::queue::DiscardReason;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The most names in an account. When it is full, the half with the oldest discards is removed. The other half
/// must cover the 1,000 sources that the API lists.
const MAX_NAMES: usize = 2048;

/// Numbers of discarded messages by reason.
#[derive(Debug, Default)]
pub(crate) struct DiscardTotals([AtomicU64; DiscardReason::ALL.len()]);

impl DiscardTotals {
    pub(crate) fn add(&self, reason: DiscardReason, messages: u64) {
        self.0[reason as usize].fetch_add(messages, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> Vec<(DiscardReason, u64)> {
        DiscardReason::ALL.iter().map(|it| (*it, self.0[*it as usize].load(Ordering::Relaxed))).collect()
    }
}

/// The kind of object at which a message was discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscardSite {
    /// A queue that held the message or was to receive it.
    Queue,
    /// The exchange to which the message was published.
    Exchange,
    /// A bridge.
    Bridge,
}

/// The messages that one object has discarded for one reason.
#[derive(Clone, Copy, Debug)]
pub struct DiscardCount {
    /// The kind of the object.
    pub site: DiscardSite,
    /// The reason.
    pub reason: DiscardReason,
    /// The number of messages.
    pub messages: u64,
    /// When the latest of them was discarded.
    pub last_at: Time,
}

/// The discards of one virtual host.
#[derive(Debug, Default)]
pub(crate) struct Account {
    pub(crate) totals: DiscardTotals,
    /// Rank: leaf.
    by_name: Mutex<BTreeMap<Arc<str>, Vec<DiscardCount>>>,
}

impl Account {
    pub(crate) fn add(&self, name: &str, new: DiscardCount) {
        self.totals.add(new.reason, new.messages);
        let mut by_name = self.by_name.lock();
        if let Some(counts) = by_name.get_mut(name) {
            match counts.iter_mut().find(|it| (it.site, it.reason) == (new.site, new.reason)) {
                Some(count) => *count = DiscardCount { messages: count.messages + new.messages, ..new },
                None => counts.push(new),
            }
            return;
        }
        if by_name.len() == MAX_NAMES {
            let mut all = Vec::from_iter(std::mem::take(&mut *by_name));
            all.sort_by_key(|(_, counts)| counts.iter().map(|it| it.last_at).max());
            by_name.extend(all.into_iter().skip(MAX_NAMES / 2));
        }
        by_name.insert(name.into(), vec![new]);
    }

    pub(crate) fn counts(&self) -> Vec<(Arc<str>, DiscardCount)> {
        let by_name = self.by_name.lock();
        by_name.iter().flat_map(|(name, counts)| counts.iter().map(|it| (Arc::clone(name), *it))).collect()
    }
}
