//! Loads messages that are only in the journal back into their queues.
//!
//! A queue step requests its next messages, and the requests are queued here. A blocking thread reads the
//! messages and passes them to the queue, which delivers them. Unreadable messages are lost, and the loss is
//! logged.

use super::Store;
use crate::queue::Queues;
use crate::queue::cell::{LockedQueue, QueueCell};
use crate::queue::scratch::Scratch;
use crate::runtime::Runtime;
use crate::runtime::counters::Counter;
use crate::store::records::entries;
use crate::store::records::message::StoredMessage;
use bytes::Bytes;
use fairlead_journal::{Position, ReadError};
use fairlead_kernel::effect::Fetch;
use fairlead_kernel::{MessageView, Sequence, Time};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often a read is tried when the disk refuses it, before its messages count as lost.
const TRIES: usize = 3;
/// A queue gets its messages whenever this many bytes are read. So they are still in the processor's cache, and
/// consumers work while the rest is read.
const GROUP_BYTES: usize = 64 << 10;

/// Requests of queues for messages on disk.
#[derive(Debug, Default)]
pub(crate) struct ReadRequests {
    /// Rank: leaf.
    waiting: Mutex<WaitingReads>,
    added: Condvar,
    closing: Condvar,
}

#[derive(Debug, Default)]
struct WaitingReads {
    requests: VecDeque<(Arc<QueueCell>, ReadRequest)>,
    closed: bool,
}

/// What a queue wants to have read.
#[derive(Debug)]
pub(crate) enum ReadRequest {
    /// These messages.
    Messages(Vec<Fetch>),
    /// The entries in that page.
    Page(u64),
}

impl ReadRequests {
    /// Add a request. This has no effect once the store is closed, because nobody reads any more.
    pub(crate) fn add(&self, cell: Arc<QueueCell>, read_request: ReadRequest) {
        let mut waiting = self.waiting.lock();
        if !waiting.closed {
            waiting.requests.push_back((cell, read_request));
            self.added.notify_one();
        }
    }

    /// Refuse requests from now on, and drop those that wait. They hold their queues, and these hold the
    /// store.
    pub(crate) fn close(&self) {
        let requests = {
            let mut waiting = self.waiting.lock();
            waiting.closed = true;
            std::mem::take(&mut waiting.requests)
        };
        drop(requests);
        self.added.notify_all();
        self.closing.notify_all();
    }

    /// Whether reading is closed, now or within that time.
    pub(super) fn closed_within(&self, time: Duration) -> bool {
        let mut waiting = self.waiting.lock();
        let end = Instant::now() + time;
        while !waiting.closed {
            if self.closing.wait_until(&mut waiting, end).timed_out() {
                break;
            }
        }
        waiting.closed
    }

    fn next(&self) -> Option<(Arc<QueueCell>, ReadRequest)> {
        self.waiting.lock().requests.pop_front()
    }

    /// Wait for the next request. Returns `None` once reading is closed.
    fn wait(&self) -> Option<(Arc<QueueCell>, ReadRequest)> {
        let mut waiting = self.waiting.lock();
        loop {
            if waiting.closed {
                return None;
            }
            if let Some(next) = waiting.requests.pop_front() {
                return Some(next);
            }
            self.added.wait(&mut waiting);
        }
    }
}

/// Reads messages and pages from the journal for the queues that need them.
pub(crate) struct Pager<'a> {
    runtime: &'a Runtime,
    store: Option<&'a Arc<Store>>,
    queues: &'a Queues,
}

impl<'a> Pager<'a> {
    pub(crate) fn new(runtime: &'a Runtime, store: Option<&'a Arc<Store>>, queues: &'a Queues) -> Self {
        Pager { runtime, store, queues }
    }
}

impl Pager<'_> {
    /// Serve queues' requests until the storage is closed. This is for a thread that may block.
    pub(crate) fn serve_fetches(&self) {
        let Some(store) = self.store else { return };
        while let Some((cell, read_request)) = store.read_requests.wait() {
            self.read_for_queue(store, &cell, &read_request, self.runtime.clock().now());
        }
    }

    /// Read what a queue has asked for, and give it to the queue. Blocks.
    pub(crate) fn read_for_queue(
        &self,
        store: &Store,
        cell: &Arc<QueueCell>,
        read_request: &ReadRequest,
        now: Time,
    ) {
        match read_request {
            ReadRequest::Messages(fetches) => self.fetch(store, cell, fetches, now),
            ReadRequest::Page(page) => self.fetch_page(store, cell, *page, now),
        }
    }

    fn fetch_page(&self, store: &Store, cell: &Arc<QueueCell>, page: u64, now: Time) {
        let read = store.read_with_retries(Position(page));
        let not_understood = || format!("expected a page of entries at position {page}");
        let read = read.map_err(|error| error.to_string());
        let read = read.and_then(|payload| entries::decode_page(&payload).ok_or_else(not_understood));
        if let Err(error) = &read {
            let (queue, vhost) = (&*cell.name, &**cell.host.name());
            // If somebody else was quicker, the queue knows it.
            tracing::warn!(error, queue, vhost, "cannot read a page of queue entries");
        }
        self.give_to_queue(cell, now, |q| {
            let read = read.as_ref().ok();
            if let (Some(read), Some(journaled)) = (read, q.turn.log.journaled_mut())
                && q.queue.next_page() == Some(page)
            {
                journaled.parts.extend(read.parts.iter().map(|(message, parts)| (*message, parts.clone())));
            }
            // If the queue was deleted meanwhile, nobody needs the entries.
            let _ = q.queue.page_loaded(page, read.map(|read| &*read.entries), &mut q.turn);
        });
    }

    /// Take a step that gives a queue what it has asked for, or says that it is lost.
    fn give_to_queue(&self, cell: &Arc<QueueCell>, now: Time, step: impl FnOnce(&mut LockedQueue<'_>)) {
        let unreadable = Scratch::with(|scratch| {
            let unreadable = cell.enter(self.queues, scratch, now, |q| {
                let unreadable =
                    |q: &LockedQueue<'_>| q.queue.seldom_counters().map_or(0, |seldom| seldom.unreadable);
                let before = unreadable(q);
                step(q);
                unreadable(q) - before
            });
            self.queues.follow_up(scratch, now);
            unreadable
        });
        if unreadable > 0 {
            self.runtime.counters().add(Counter::MessagesUnreadable, unreadable);
            let (queue, vhost) = (&*cell.name, &**cell.host.name());
            tracing::error!(
                queue,
                vhost,
                messages = unreadable,
                "messages are lost: they cannot be read from disk"
            );
        }
    }

    /// Serve the next request of a queue. Returns false if there is none.
    pub(crate) fn fetch_next(&self, now: Time) -> bool {
        let Some(store) = self.store else { return false };
        let Some((cell, read_request)) = store.read_requests.next() else { return false };
        self.read_for_queue(store, &cell, &read_request, now);
        true
    }

    fn fetch(&self, store: &Store, cell: &Arc<QueueCell>, fetches: &[Fetch], now: Time) {
        let lost = self.read_messages(store, cell, fetches, |messages| {
            self.give_to_queue(cell, now, |q| {
                // If the queue was deleted meanwhile, nobody needs the messages.
                let _ = q.queue.loaded(messages, &mut q.turn);
            });
        });
        if !lost.is_empty() {
            self.continue_without(cell, &lost, now);
        }
    }

    /// Have the queue go on without messages that cannot be read.
    pub(super) fn continue_without(&self, cell: &Arc<QueueCell>, lost: &[Fetch], now: Time) {
        self.give_to_queue(cell, now, |q| {
            // If the queue was deleted meanwhile, nobody misses the messages.
            let _ = q.queue.lost(lost, &mut q.turn);
        });
    }

    /// Give a recovered queue its messages, if it cannot work without them. It takes no other step yet.
    /// Returns the messages that cannot be read.
    pub(super) fn load_needed_messages(&self, store: &Store, cell: &Arc<QueueCell>, now: Time) -> Vec<Fetch> {
        let all: Vec<Fetch> = cell.with_log(|queue, _| {
            if !queue.needs_messages() {
                return Vec::new();
            }
            let all = queue.stored_within(0..u64::MAX);
            all.map(|(sequence, position)| Fetch { sequence, position, length: 0 }).collect()
        });
        if all.is_empty() {
            return all;
        }
        self.read_messages(store, cell, &all, |messages| {
            Scratch::with(|scratch| {
                cell.enter(self.queues, scratch, now, |q| q.queue.restore_messages(messages))
            });
        })
    }

    /// Read messages and pass them to `take`, a group at a time. Returns those that cannot be read.
    pub(super) fn read_messages(
        &self,
        store: &Store,
        cell: &Arc<QueueCell>,
        fetches: &[Fetch],
        mut take: impl FnMut(&[(Sequence, MessageView<'_>)]),
    ) -> Vec<Fetch> {
        let (mut group, mut lost) = (Group::default(), Vec::new());
        let mut lose = |fetch: &Fetch, error: &dyn Display| {
            let (queue, vhost, sequence) = (&*cell.name, &**cell.host.name(), fetch.sequence.0);
            // If the message has moved or gone meanwhile, the queue knows it.
            tracing::warn!(%error, queue, vhost, sequence, "cannot read a message at its recorded position");
            lost.push(*fetch);
        };
        let mut remaining = fetches.iter();
        let positions = fetches.iter().map(|fetch| Position(fetch.position));
        store.journal.visit_each(positions, |position, payload| {
            let Some(fetch) = remaining.next() else { return };
            let added = match payload {
                Err(ReadError::Io { .. }) => {
                    store.read_with_retries(position).map(|it| group.add(fetch, &it))
                }
                payload => payload.map(|it| group.add(fetch, it)),
            };
            if let Err(error) = added {
                lose(fetch, &error);
            }
            if group.bytes.len() >= GROUP_BYTES || remaining.len() == 0 {
                group.pass_on(store, &mut take, &mut lose);
            }
        });
        lost
    }
}

/// Records of messages that were read and not decoded yet.
#[derive(Default)]
struct Group {
    bytes: Vec<u8>,
    records: Vec<(Fetch, Range<usize>)>,
}

impl Group {
    fn add(&mut self, fetch: &Fetch, payload: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(payload);
        self.records.push((*fetch, start..self.bytes.len()));
    }

    /// Empty the group. Its messages go to `take`, and those that cannot be read to `lose`.
    fn pass_on(
        &mut self,
        store: &Store,
        take: impl FnOnce(&[(Sequence, MessageView<'_>)]),
        mut lose: impl FnMut(&Fetch, &dyn Display),
    ) {
        let (mut messages, mut others) = (Vec::with_capacity(self.records.len()), Vec::new());
        for (fetch, range) in self.records.drain(..) {
            let Some(message) = StoredMessage::decode(&self.bytes[range]) else {
                lose(&fetch, &format_args!("expected a message at position {}", fetch.position));
                continue;
            };
            if message.overlay.is_none() && message.parts.is_empty() {
                messages.push((fetch.sequence, message.bare_view()));
                continue;
            }
            match message.read_body(|position| store.read_with_retries(position)) {
                Ok(parts) => others.push((fetch.sequence, message, parts)),
                Err(error) => lose(&fetch, &error),
            }
        }
        messages.extend(others.iter().map(|(sequence, it, parts)| (*sequence, it.entry(parts).message)));
        messages.sort_by_key(|(sequence, _)| *sequence);
        take(&messages);
        self.bytes.clear();
    }
}

impl Store {
    /// Read a record, and try again if the disk refuses. Damage is not tried again.
    pub(super) fn read_with_retries(&self, position: Position) -> Result<Bytes, ReadError> {
        let mut read = self.journal.read(position);
        for _ in 1..TRIES {
            if !matches!(read, Err(ReadError::Io { .. })) {
                break;
            }
            read = self.journal.read(position);
        }
        read
    }
}
