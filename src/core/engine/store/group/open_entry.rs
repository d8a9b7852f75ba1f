//! Collects the commands of a leader's queues for the next entries of the group's log.

use super::entry::{HEADER_BYTES, Header, Item, QueueCommand, put_message};
use crate::model::write_named;
use crate::store::records::message::BodyAt;
use crate::store::shared_bodies::SHARE_FROM;
use bytes::Bytes;
use fairlead_journal::Position;
use fairlead_kernel::QueueId;
use fairlead_kernel::command::{Apply, Command, DropReason, NewEntry, Settled};
use fairlead_kernel::message::Message;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

/// An entry is closed at the next opportunity once it has this many bytes.
const ENTRY_BYTES: usize = 1 << 20;
/// Once an entry is longer than that, its queues share bodies of this size too, although each read then needs two records.
pub(crate) const SHARED_IN_LONG_ENTRIES: usize = 256;

/// Who has to wait until a change is committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Waiters {
    /// The source repeats the change if it is lost, so it can wait for others to share an entry with.
    #[default]
    Nobody,
    /// Confirms wait, but the deliveries of other messages do not.
    Publishers,
    /// All later output waits.
    Everybody,
}

/// The entries of one leader epoch that are not proposed yet. Rank: leaf.
#[derive(Debug)]
pub(crate) struct OpenEntry {
    state: Mutex<State>,
    /// Wakes the task that proposes the entries.
    waker: Waker,
}

#[derive(Debug, Default)]
struct State {
    /// Space for the header, and the messages.
    data: Vec<u8>,
    items: Vec<u8>,
    messages: u64,
    waiters: Waiters,
    /// The number of the last entry that everybody waits for.
    barrier: u64,
    /// The large messages that several queues receive, by address, with their indexes.
    shared: HashMap<usize, (Arc<Message>, u64)>,
    /// The number of entries that were closed.
    closed: u64,
    /// Closed entries that are not proposed yet.
    waiting: VecDeque<Vec<u8>>,
    /// The length of the last entry, which predicts that of the next.
    last_length: usize,
    /// No entry may be proposed until this node's journal has synced this position.
    not_before: Option<Position>,
    is_only_replica: bool,
    has_ended: bool,
    is_damaged: bool,
}

impl OpenEntry {
    pub(crate) fn new(waker: Waker) -> OpenEntry {
        OpenEntry { state: Mutex::default(), waker }
    }

    pub(crate) fn add(&self, item: &Item) {
        let waiters = if let Item::Progress { .. } = item { Waiters::Nobody } else { Waiters::Everybody };
        self.change(waiters, |state| write_named(&mut state.items, item));
    }

    pub(in crate::store) fn record(&self, queue: QueueId, command: &Command<'_>) -> Apply {
        let Some(encoded) = QueueCommand::of(command) else { return Apply::Now };
        let waiters = match command {
            Command::Settle { outcome: Settled::Accepted, .. } => Waiters::Nobody,
            Command::Enqueue { .. } => Waiters::Publishers,
            _ => Waiters::Everybody,
        };
        self.change(waiters, |state| {
            match *command {
                Command::Enqueue { entries, .. } | Command::TxPart { entries, .. } => {
                    entries.iter().for_each(|entry| state.add_message(entry));
                }
                Command::Annotate { entry, .. } => state.add_message(entry),
                // One bad disk must not remove a message from the other replicas.
                Command::Drop { reason: DropReason::Unreadable, .. } if !state.is_only_replica => {
                    (state.is_damaged, state.has_ended) = (true, true);
                }
                _ => {}
            }
            write_named(&mut state.items, &Item::Command(queue, encoded));
        });
        Apply::Later
    }

    /// Returns the number of the entry with which the change, and all before it, is applied.
    fn change(&self, waiters: Waiters, change: impl FnOnce(&mut State)) -> u64 {
        let mut state = self.state.lock();
        if state.has_ended {
            // What is discarded after the end is never applied.
            return u64::MAX;
        }
        let before = state.is_awaited();
        change(&mut state);
        let number = state.closed + u64::from(!state.items.is_empty());
        if number > state.closed {
            state.waiters = state.waiters.max(waiters);
        }
        if waiters == Waiters::Everybody {
            state.barrier = number;
        }
        let wakes = state.is_awaited() != before || state.has_ended;
        drop(state);
        if wakes {
            self.waker.wake_by_ref();
        }
        number
    }

    /// The number of the entry with which everything that was added so far is applied. All later output waits for it.
    pub(crate) fn mark(&self) -> u64 {
        self.mark_for(Waiters::Everybody)
    }

    /// Like [`OpenEntry::mark`], for fewer waiters.
    pub(crate) fn mark_for(&self, waiters: Waiters) -> u64 {
        self.change(waiters, |_| ())
    }

    /// The number of the last entry that everybody waits for.
    pub(crate) fn barrier(&self) -> u64 {
        let state = self.state.lock();
        if state.has_ended { u64::MAX } else { state.barrier }
    }

    /// The number of the open entry, if it has items and nobody waits for them.
    pub(crate) fn unawaited(&self) -> Option<u64> {
        let state = self.state.lock();
        (state.is_awaited() == Some(false)).then_some(state.closed + 1)
    }

    /// The bytes of the messages in the entries that are not proposed yet.
    pub(crate) fn bytes(&self) -> usize {
        let state = self.state.lock();
        state.data.len() + state.waiting.iter().map(Vec::len).sum::<usize>()
    }

    /// Closes the open entry if it is full. Call this only between two records of a source.
    pub(crate) fn close_if_full(&self) {
        let mut state = self.state.lock();
        if state.data.len() + state.items.len() >= ENTRY_BYTES {
            state.close();
        }
    }

    /// The next entry to propose. Its header is created after its last item. The open entry is taken only if
    /// somebody waits for it, and its messages have `least_bytes`.
    pub(crate) fn take(&self, header: impl FnOnce() -> Header, least_bytes: usize) -> Option<Bytes> {
        let mut state = self.state.lock();
        if state.has_ended || state.not_before.is_some() {
            return None;
        }
        if state.waiting.is_empty() && state.is_awaited() == Some(true) && state.data.len() >= least_bytes {
            state.close();
        }
        let mut data = state.waiting.pop_front()?;
        data[..HEADER_BYTES].copy_from_slice(&header().encode());
        Some(data.into())
    }

    /// Holds all entries back until this node has synced a position.
    pub(in crate::store) fn wait_for_disk(&self, position: Position) {
        let mut state = self.state.lock();
        state.not_before = state.not_before.max(Some(position));
    }

    /// Reports that this node has synced a position.
    pub(in crate::store) fn on_disk(&self, position: Position) {
        self.state.lock().not_before.take_if(|awaited| *awaited <= position);
        self.waker.wake_by_ref();
    }

    /// The only replica of a group drops the messages that it cannot read, as a local queue does.
    pub(crate) fn set_only_replica(&self, is_only_replica: bool) {
        self.state.lock().is_only_replica = is_only_replica;
    }

    /// Whether a queue could not read a message. No further entry is proposed then.
    pub(crate) fn is_damaged(&self) -> bool {
        self.state.lock().is_damaged
    }

    /// Discards everything that is not proposed, now and later.
    pub(crate) fn end(&self) {
        let mut state = self.state.lock();
        *state = State { has_ended: true, is_damaged: state.is_damaged, ..State::default() };
    }
}

impl State {
    /// `None` if the open entry is empty.
    fn is_awaited(&self) -> Option<bool> {
        (!self.items.is_empty()).then_some(self.waiters > Waiters::Nobody)
    }

    fn begin(&mut self) {
        if self.data.is_empty() {
            self.data.reserve((self.last_length + self.last_length / 2).min(ENTRY_BYTES));
            self.data.resize(HEADER_BYTES, 0);
        }
    }

    fn add_message(&mut self, entry: &NewEntry<'_>) {
        self.begin();
        let (index, length) = (self.messages, entry.message.body.len());
        let least = if self.data.len() > ENTRY_BYTES { SHARED_IN_LONG_ENTRIES } else { SHARE_FROM };
        let first = entry.message.shared.filter(|_| length >= least).map_or(index, |message| {
            self.shared.entry(Arc::as_ptr(message).addr()).or_insert_with(|| (Arc::clone(message), index)).1
        });
        let body = if first == index {
            BodyAt::Here
        } else {
            BodyAt::Shared { at: &[first], length: length as u64 }
        };
        put_message(&mut self.data, entry, body);
        self.messages += 1;
    }

    fn close(&mut self) {
        self.begin();
        let (mut data, items) = (std::mem::take(&mut self.data), std::mem::take(&mut self.items));
        // These few bytes must not double the buffer of a large message.
        data.reserve_exact(items.len() + size_of::<u64>());
        data.extend_from_slice(&items);
        data.extend_from_slice(&(items.len() as u64).to_le_bytes());
        // The log counts the length of an entry as its memory.
        if data.capacity() > 2 * data.len() {
            data.shrink_to_fit();
        }
        (self.messages, self.shared, self.last_length) = (0, HashMap::new(), data.len());
        (self.closed, self.waiters) = (self.closed + 1, Waiters::Nobody);
        self.waiting.push_back(data);
    }
}
