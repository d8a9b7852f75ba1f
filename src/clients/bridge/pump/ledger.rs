//! The messages that a bridge has taken from its source and not finished, in the order of their arrival.

use super::end::{Room, size_of_message};
use fairlead_engine::{BridgeWindow, Broker};
use fairlead_kernel::{Message, Time};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

struct Entry {
    number: u64,
    /// The message as it arrived. `None` once it is stored or dropped.
    message: Option<Arc<Message>>,
    arrived: Time,
}

/// Messages usually leave in order, so that the source can be settled with one cumulative acknowledgement.
#[derive(Default)]
pub(super) struct Ledger {
    entries: VecDeque<Entry>,
    /// The number of the last message.
    last: u64,
    bytes: usize,
    window: BridgeWindow,
    /// The most bytes in flight, unless the last message is larger.
    max_bytes: usize,
    /// How many of the first entries came over a connection that has failed. They are still forwarded.
    orphans: usize,
}

impl Ledger {
    /// Adds a message, and returns its number.
    pub(super) fn push(&mut self, message: Arc<Message>, now: Time) -> u64 {
        self.bytes += size_of_message(&message);
        self.last += 1;
        self.entries.push_back(Entry { number: self.last, message: Some(message), arrived: now });
        self.last
    }

    fn position(&self, number: u64) -> Option<usize> {
        self.entries.binary_search_by_key(&number, |entry| entry.number).ok()
    }

    pub(super) fn message(&self, number: u64) -> Option<&Arc<Message>> {
        self.entries[self.position(number)?].message.as_ref()
    }

    pub(super) fn finish(&mut self, number: u64) {
        let entry = self.position(number).and_then(|position| self.entries.get_mut(position));
        self.bytes -= entry.and_then(|entry| entry.message.take()).map_or(0, |it| size_of_message(&it));
    }

    /// Removes the finished messages at the front. Returns how many of them the source can settle.
    pub(super) fn take_finished(&mut self) -> usize {
        let count = self.entries.iter().take_while(|entry| entry.message.is_none()).count();
        self.entries.drain(..count);
        let orphans = count.min(self.orphans);
        self.orphans -= orphans;
        count - orphans
    }

    /// Removes the last run of finished messages, although older ones wait. Returns their positions at the source.
    pub(super) fn take_overtaking(&mut self) -> Option<Range<usize>> {
        let end = self.entries.iter().rposition(|it| it.message.is_none()).filter(|_| self.orphans == 0)? + 1;
        let start = self.entries.range(..end).rposition(|it| it.message.is_some()).map_or(0, |last| last + 1);
        self.entries.drain(start..end);
        Some(start..end)
    }

    pub(super) fn orphan_all(&mut self) {
        self.orphans = self.entries.len();
    }

    pub(super) fn has_orphans(&self) -> bool {
        self.orphans > 0
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn oldest(&self) -> Option<Time> {
        self.entries.front().map(|entry| entry.arrived)
    }

    /// Counts the messages in the broker's memory budget, which decides how many more there may be.
    pub(super) fn update_budget(&mut self, broker: &Broker) {
        let max_bytes = broker.memory().update_window(&mut self.window, self.bytes as u64);
        self.max_bytes = usize::try_from(max_bytes).unwrap_or(usize::MAX);
    }

    /// Whether other bridges hold all the memory.
    pub(super) fn lacks_memory(&self) -> bool {
        self.max_bytes == 0 && self.bytes == 0
    }

    /// What may be added before there are `max_messages`.
    pub(super) fn room(&self, max_messages: usize) -> Room {
        Room {
            messages: max_messages.saturating_sub(self.len()),
            bytes: self.max_bytes.saturating_sub(self.bytes),
        }
    }
}
