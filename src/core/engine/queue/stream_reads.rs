//! Reads old messages of streams for their readers. This has a thread of its own, so that a replay does not delay the
//! queues that wait for their next messages.

use crate::queue::Queues;
use crate::queue::cell::QueueCell;
use crate::runtime::MEMORY_RETRY;
use crate::store::Store;
use fairlead_kernel::Time;
use fairlead_kernel::queue::{ReadAhead, ReadSource, StreamRead};
use std::sync::Arc;
use std::time::Duration;

/// Serves the requests of streams' readers.
pub(crate) struct StreamPager<'a> {
    pub(super) store: &'a Store,
    pub(super) queues: &'a Queues,
}

impl StreamPager<'_> {
    /// Serves requests until the storage is closed. This blocks its thread.
    pub(crate) fn serve(&self) {
        while let Some((cell, read)) = self.queues.stream_reads.wait() {
            // The size of the messages is unknown until they are read, so no memory was reserved for them.
            let memory = self.queues.runtime.memory();
            while memory.is_short()
                && self
                    .queues
                    .delivery_budget
                    .room_after_waiting(memory, self.queues.runtime.clock().now())
                    .bytes
                    == 0
                && !self.queues.stream_reads.closed_within(Duration::from_millis(MEMORY_RETRY))
            {}
            self.answer(&cell, &read, || self.queues.runtime.clock().now());
        }
    }

    /// Serves the next request. Returns false if there is none.
    pub(crate) fn serve_next(&self, now: Time) -> bool {
        self.queues.stream_reads.next().map(|(cell, read)| self.answer(&cell, &read, || now)).is_some()
    }

    fn answer(&self, cell: &Arc<QueueCell>, read: &StreamRead, now: impl FnOnce() -> Time) {
        let buffer = self.read(cell, read);
        if !self.queues.step(cell, now(), |q| q.queue.stream_read(read, buffer, &mut q.turn)) {
            let (queue, vhost) = (&*cell.name, &**cell.host.name());
            tracing::error!(
                queue,
                vhost,
                "a consumer is cancelled: the stream's next message cannot be read from disk"
            );
        }
    }

    fn read(&self, cell: &QueueCell, read: &StreamRead) -> Option<ReadAhead> {
        let (fetches, mut buffer) = match &read.source {
            ReadSource::Entries(entries) => read.plan(entries),
            ReadSource::Page(position) => read.plan(&self.store.read_page(*position).ok()?.entries),
        };
        let lost = self.store.read_messages((cell.host.name(), &cell.name), &fetches, |messages| {
            messages.iter().for_each(|(sequence, message)| buffer.push(*sequence, message));
        });
        lost.iter().for_each(|fetch| buffer.end_before(fetch.sequence));
        Some(buffer)
    }
}
