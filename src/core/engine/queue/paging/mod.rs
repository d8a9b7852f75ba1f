//! Loads messages that are only in the journal back into their queues.
//!
//! A queue step requests its next messages, and the requests are queued here. A blocking thread reads the
//! messages and passes them to the queue, which delivers them. A read waits if a damaged record can be
//! repaired. Other unreadable messages are lost, and the loss is logged.

pub(super) mod postponed;

use crate::queue::Queues;
use crate::queue::cell::{LockedQueue, QueueCell};
use crate::queue::scratch::Scratch;
use crate::runtime::counters::Counter;
use crate::runtime::{Charge, run_blocking};
use crate::store::EqualMessages;
use crate::store::{Condition, Page, Store};
use fairlead_kernel::Sequence;
use fairlead_kernel::Time;
use fairlead_kernel::command::{DropReason, push_sequence};
use fairlead_kernel::effect::{Fetch, Slot};
use fairlead_kernel::message::{Message, MessageView};
use fairlead_kernel::queue::is_worth_sharing;
use parking_lot::{Condvar, Mutex};
use postponed::{Obstacle, Read};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Requests of queues for messages on disk.
#[derive(Debug)]
pub(crate) struct ReadRequests<R = ReadRequest> {
    /// Rank: leaf.
    waiting: Mutex<WaitingReads<R>>,
    added: Condvar,
    closing: Condvar,
}

#[derive(Debug)]
struct WaitingReads<R> {
    requests: VecDeque<(Arc<QueueCell>, R)>,
    closed: bool,
}

/// What a queue wants to have read.
#[derive(Debug)]
pub(crate) enum ReadRequest {
    /// These messages, whose memory is reserved until they are read.
    Messages { fetches: Vec<Fetch>, _reserved: Charge },
    /// The entries in that page.
    Page(u64),
    /// The delayed entries in that page.
    DelayedPage(u64),
}

impl<R> ReadRequests<R> {
    pub(super) fn new() -> Self {
        let waiting = Mutex::new(WaitingReads { requests: VecDeque::new(), closed: false });
        ReadRequests { waiting, added: Condvar::new(), closing: Condvar::new() }
    }

    /// Add a request. This has no effect once the store is closed, because nobody reads any more.
    pub(crate) fn add(&self, cell: Arc<QueueCell>, read_request: R) {
        let mut waiting = self.waiting.lock();
        if !waiting.closed {
            waiting.requests.push_back((cell, read_request));
            self.added.notify_one();
        }
    }

    /// Refuse requests from now on, and drop those that wait.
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
    pub(crate) fn closed_within(&self, time: Duration) -> bool {
        let mut waiting = self.waiting.lock();
        let end = Instant::now() + time;
        while !waiting.closed {
            if self.closing.wait_until(&mut waiting, end).timed_out() {
                break;
            }
        }
        waiting.closed
    }

    pub(super) fn next(&self) -> Option<(Arc<QueueCell>, R)> {
        self.waiting.lock().requests.pop_front()
    }

    /// Wait for the next request. Returns `None` once reading is closed.
    pub(super) fn wait(&self) -> Option<(Arc<QueueCell>, R)> {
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
    pub(super) store: &'a Store,
    pub(super) queues: &'a Queues,
}

impl Pager<'_> {
    /// Serve queues' requests until the storage is closed. This is for a thread that may block.
    pub(crate) fn serve_fetches(&self) {
        while let Some((cell, read_request)) = self.queues.read_requests.wait() {
            self.read_for_queue(&cell, &read_request, self.queues.runtime.clock().now());
        }
    }

    /// Read what a queue has asked for, and give it to the queue. Blocks.
    pub(crate) fn read_for_queue(&self, cell: &Arc<QueueCell>, read_request: &ReadRequest, now: Time) {
        match read_request {
            ReadRequest::Messages { fetches, .. } => self.fetch(cell, fetches, now),
            ReadRequest::Page(page) => self.fetch_page(cell, *page, now),
            ReadRequest::DelayedPage(page) => self.fetch_delayed_page(cell, *page, now),
        }
    }

    /// Reads a page and passes it to `take`, or `None` if it is lost. The `request` waits if the page is being repaired.
    fn with_page(
        &self,
        (cell, page): (&Arc<QueueCell>, u64),
        request: fn(u64) -> ReadRequest,
        now: Time,
        take: impl FnOnce(&mut LockedQueue<'_>, Option<&Page>),
    ) {
        let read = self.store.read_page(page);
        if let Err(error) = &read {
            let (queue, vhost) = (&*cell.name, &**cell.host.name());
            // A page is missing if the queue has loaded it meanwhile. A real loss is logged when the queue counts it.
            if !matches!(error, fairlead_journal::ReadError::NotFound(_)) {
                tracing::warn!(%error, queue, vhost, "cannot read a page of queue entries");
            }
            if Obstacle::Page(page).awaits_repair(self.store, cell) {
                return self.queues.postponed.add(cell, Obstacle::Page(page), Read::Page(request(page)));
            }
        }
        self.give_to_queue(cell, now, |q| take(q, read.as_ref().ok()));
    }

    fn fetch_delayed_page(&self, cell: &Arc<QueueCell>, page: u64, now: Time) {
        self.with_page((cell, page), ReadRequest::DelayedPage, now, |q, read| {
            if let (Some(read), Some(_)) = (read, q.queue.contents().run_beginning_with(page)) {
                q.turn.log.page_loaded(read);
            }
            // This fails only if the queue was deleted meanwhile, and the entries are then not needed.
            let _ = q.queue.delayed_page_loaded(page, read.map(|read| &*read.entries), &mut q.turn);
        });
    }

    fn fetch_page(&self, cell: &Arc<QueueCell>, page: u64, now: Time) {
        self.with_page((cell, page), ReadRequest::Page, now, |q, read| {
            if let (Some(read), true) = (read, q.queue.state().page_to_load(page).is_some()) {
                q.turn.log.page_loaded(read);
            }
            // This fails only if the queue was deleted meanwhile, and the entries are then not needed.
            let _ = q.queue.page_loaded(page, read.map(|read| &*read.entries), &mut q.turn);
        });
    }

    /// Take a step that gives a queue what it has asked for, or says that it is lost.
    fn give_to_queue(&self, cell: &Arc<QueueCell>, now: Time, step: impl FnOnce(&mut LockedQueue<'_>)) {
        let unreadable = self.queues.step(cell, now, |q| {
            let unreadable =
                |q: &LockedQueue<'_>| q.queue.seldom_counters().map_or(0, |seldom| seldom.unreadable);
            let before = unreadable(q);
            q.evictability.note_read(self.queues.runtime.clock().now());
            step(q);
            // A leader that cannot read resigns, and the other replicas keep the messages.
            if q.turn.log.open_entry().is_some_and(|it| it.is_damaged()) { 0 } else { unreadable(q) - before }
        });
        if unreadable > 0 {
            self.queues.runtime.counters().add(Counter::MessagesUnreadable, unreadable);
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
        let Some((cell, read_request)) = self.queues.read_requests.next() else { return false };
        self.read_for_queue(&cell, &read_request, now);
        true
    }

    fn fetch(&self, cell: &Arc<QueueCell>, fetches: &[Fetch], now: Time) {
        // Caches make room for a large message before it is read.
        self.queues.runtime.note_intake(fetches.iter().map(|fetch| u64::from(fetch.length)).sum());
        self.queues.free_memory_if_short();
        let lost = self.store.read_messages((cell.host.name(), &cell.name), fetches, |messages| {
            self.give_to_queue(cell, now, |q| {
                let large_above = q.turn.effects.allowance.large_above;
                let large =
                    messages.iter().map(|(_, it)| it.body.len() as u64).filter(|it| *it > large_above.into());
                q.turn.effects.allowance.grant(large.sum());
                // If the queue was deleted meanwhile, nobody needs the messages.
                let _ = q.queue.loaded(messages, &mut q.turn);
            });
        });
        if !lost.is_empty() {
            self.continue_without(cell, &lost, now);
        }
    }

    /// Have the queue go on without messages that cannot be read, unless they can be repaired. This blocks.
    pub(crate) fn continue_without(&self, cell: &Arc<QueueCell>, unread: &[Fetch], now: Time) {
        let (queues, mut lost, mut unreadable) = (self.queues, Vec::new(), Vec::new());
        for fetch in unread.iter().copied() {
            let obstacle = Obstacle::Message(fetch.position);
            if obstacle.awaits_repair(self.store, cell) {
                queues.postponed.add(cell, obstacle, Read::Message(fetch));
                continue;
            }
            match self.store.condition_of(fetch.position) {
                Condition::Readable => {
                    queues.read_requests.add(Arc::clone(cell), queues.read_request_for(vec![fetch]));
                }
                Condition::Lost => lost.push(fetch),
                Condition::Damaged | Condition::Unavailable => unreadable.push(fetch),
            }
        }
        self.give_to_queue(cell, now, |q| {
            // If the queue was deleted meanwhile, nobody misses the messages.
            if !lost.is_empty() {
                let _ = q.queue.lost(&lost, DropReason::Lost, &mut q.turn);
            }
            let _ = q.queue.lost(&unreadable, DropReason::Unreadable, &mut q.turn);
        });
    }

    /// Gives deliveries of an earlier leader back to their holder, and returns those that it cannot have.
    /// This blocks while their messages are read.
    pub(crate) fn reclaim(
        &self,
        cell: &Arc<QueueCell>,
        holder: Option<Slot>,
        deliveries: &[Sequence],
        now: Time,
    ) -> Vec<Sequence> {
        let reclaim = |some| move |q: &mut LockedQueue<'_>| q.queue.reclaim(holder, some);
        if cell.with_log(|queue, _| queue.discipline().has_groups()) {
            // One at a time, because together they may not fit into memory.
            deliveries.chunks(1).flat_map(|one| self.with_loaded(cell, one, now, reclaim(one))).collect()
        } else {
            self.queues.step(cell, now, |q| {
                load_entries(q, deliveries);
                reclaim(deliveries)(q)
            })
        }
    }

    /// Takes a step with these entries and their messages in memory. This blocks while they are read.
    pub(crate) fn with_loaded<R>(
        &self,
        cell: &Arc<QueueCell>,
        deliveries: &[Sequence],
        now: Time,
        step: impl FnOnce(&mut LockedQueue<'_>) -> R,
    ) -> R {
        let mut lost = Vec::new();
        // This is a single step, because the end of a step may page out entries that are not acquired yet.
        let result = self.queues.step(cell, now, |q| {
            load_entries(q, deliveries);
            let fetches = q.queue.contents_mut().stored_among(deliveries);
            if !fetches.is_empty() {
                let name = (&**cell.host.name(), &*cell.name);
                lost = run_blocking(|| {
                    self.store.read_messages(name, &fetches, |messages| q.queue.restore_messages(messages))
                });
            }
            step(q)
        });
        if !lost.is_empty() {
            self.continue_without(cell, &lost, now);
        }
        result
    }

    /// Give a recovered queue its messages, if it cannot work without them. It takes no other step yet.
    /// Returns the messages that cannot be read.
    pub(crate) fn load_needed_messages(
        &self,
        cell: &Arc<QueueCell>,
        equal: &mut EqualMessages,
        now: Time,
    ) -> Vec<Fetch> {
        let all: Vec<Fetch> = cell.with_log(|queue, _| {
            if !queue.discipline().needs_messages() {
                return Vec::new();
            }
            let all = queue.contents().stored_within(0..u64::MAX);
            all.map(|(sequence, position)| Fetch { sequence, position, length: 0 }).collect()
        });
        if all.is_empty() {
            return all;
        }
        self.store.read_messages((cell.host.name(), &cell.name), &all, |messages| {
            let mut share = |it: &MessageView<'_>| is_worth_sharing(it).then(|| equal.share(it.to_shared()));
            let shared: Vec<_> = messages.iter().map(|(_, message)| share(message)).collect();
            let messages: Vec<_> = (messages.iter().zip(&shared))
                .map(|((sequence, read), shared)| (*sequence, shared.as_ref().map_or(*read, Message::view)))
                .collect();
            Scratch::with(|scratch| {
                cell.enter(self.queues, scratch, now, |q| q.queue.restore_messages(&messages))
            });
        })
    }
}

/// Loads the pages that have these entries. This blocks while they are read.
fn load_entries(q: &mut LockedQueue<'_>, entries: &[Sequence]) {
    let mut ids = Vec::new();
    entries.iter().for_each(|sequence| push_sequence(&mut ids, *sequence));
    // The queue meets an unreadable page again when it needs the page itself.
    if q.queue.contents().page_touched(&ids, false).is_some() {
        let _ = run_blocking(|| {
            q.queue.contents_mut().load_touched_pages(&ids, false, |page| q.turn.log.read_page(page))
        });
    }
}
