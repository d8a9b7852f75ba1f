//! Reads old messages of streams for their readers. This has a thread of its own, so that a replay does not delay the
//! queues that wait for their next messages.

use crate::queue::Queues;
use crate::queue::cell::{LockedQueue, QueueCell};
use crate::queue::paging::postponed::{Obstacle, Read};
use crate::runtime::MEMORY_RETRY;
use crate::store::{Condition, Store};
use fairlead_kernel::Time;
use fairlead_kernel::effect::Fetch;
use fairlead_kernel::queue::{ReadAhead, ReadSource, StreamRead};
use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

/// A read of more bytes than this has a single large message, and waits for room even while memory is ample.
const ONE_LARGE_MESSAGE: u64 = 1 << 20;

/// Serves the requests of streams' readers.
pub(crate) struct StreamPager<'a> {
    pub(super) store: &'a Store,
    pub(super) queues: &'a Queues,
}

/// A request whose messages are chosen, so that their size is known.
struct PlannedRead {
    cell: Arc<QueueCell>,
    read: StreamRead,
    /// `None` if the page cannot be read.
    plan: Option<(Vec<Fetch>, ReadAhead)>,
    bytes: u64,
}

impl StreamPager<'_> {
    /// Serves requests until the storage is closed. This blocks its thread.
    pub(crate) fn serve(&self) {
        let (requests, mut waiting) = (&self.queues.stream_reads, Vec::new());
        loop {
            let request = if waiting.is_empty() { requests.wait() } else { requests.next() };
            let is_idle = request.is_none();
            waiting.extend(request.map(|request| self.plan(request)));
            match self.first_with_room(&waiting) {
                Some(index) => self.answer(waiting.remove(index), || self.queues.runtime.clock().now()),
                None if is_idle && requests.closed_within(Duration::from_millis(MEMORY_RETRY)) => return,
                None => {}
            }
        }
    }

    /// Serves the next request. Returns false if there is none.
    pub(crate) fn serve_next(&self, now: Time) -> bool {
        self.queues.stream_reads.next().map(|request| self.answer(self.plan(request), || now)).is_some()
    }

    fn plan(&self, (cell, read): (Arc<QueueCell>, StreamRead)) -> PlannedRead {
        let plan = match &read.source {
            ReadSource::Entries(entries) => Some(read.plan(entries)),
            ReadSource::Page(position) => {
                self.store.read_page(*position).ok().map(|page| read.plan(&page.entries))
            }
        };
        let bytes = plan.iter().flat_map(|(fetches, _)| fetches).map(|fetch| u64::from(fetch.length)).sum();
        PlannedRead { cell, read, plan, bytes }
    }

    fn first_with_room(&self, waiting: &[PlannedRead]) -> Option<usize> {
        let (memory, clock) = (self.queues.runtime.memory(), self.queues.runtime.clock());
        let room = LazyCell::new(|| self.queues.delivery_budget.room_after_waiting(memory, clock.now()));
        waiting.iter().position(|it| {
            (it.bytes <= ONE_LARGE_MESSAGE && !memory.is_short())
                || (room.bytes > 0 && it.bytes <= room.largest)
        })
    }

    fn answer(&self, PlannedRead { cell, read, plan, bytes }: PlannedRead, now: impl FnOnce() -> Time) {
        let (buffer, obstacle) = match (plan, &read.source) {
            (Some((fetches, buffer)), _) => self.read(&cell, &fetches, buffer),
            (None, ReadSource::Page(page)) => (None, Some(Obstacle::Page(*page))),
            (None, ReadSource::Entries(_)) => (None, None),
        };
        if let Some(obstacle) = obstacle.filter(|it| it.awaits_repair(self.store, &cell)) {
            return self.queues.postponed.add(&cell, obstacle, Read::Stream(read));
        }
        let receive = |q: &mut LockedQueue<'_>| {
            if bytes > ONE_LARGE_MESSAGE {
                // In the reader's buffer, it would not count against the room for the next read.
                q.turn.effects.allowance.grant(1);
            }
            q.queue.stream_read(&read, buffer, &mut q.turn)
        };
        if !self.queues.step(&cell, now(), receive) {
            let (queue, vhost) = (&*cell.name, &**cell.host.name());
            tracing::error!(
                queue,
                vhost,
                "a consumer is cancelled: the stream's next message cannot be read from disk"
            );
        }
    }

    /// Fills the buffer up to the first unreadable message, which it also returns. Lost messages are skipped.
    fn read(
        &self,
        cell: &QueueCell,
        fetches: &[Fetch],
        mut buffer: ReadAhead,
    ) -> (Option<ReadAhead>, Option<Obstacle>) {
        let mut unread = self.store.read_messages((cell.host.name(), &cell.name), fetches, |messages| {
            messages.iter().for_each(|(sequence, message)| buffer.push(*sequence, message));
        });
        unread.retain(|fetch| self.store.condition_of(fetch.position) != Condition::Lost);
        let first = unread.into_iter().min_by_key(|fetch| fetch.sequence);
        first.inspect(|fetch| buffer.end_before(fetch.sequence));
        (Some(buffer), first.map(|fetch| Obstacle::Message(fetch.position)))
    }
}
