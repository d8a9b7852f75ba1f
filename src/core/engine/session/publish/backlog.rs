//! Stops reading from a publisher while too many records wait for the disk and some of them are its own, and while the
//! memory of the process is high.

use crate::runtime::MemoryLevel;
use crate::runtime::counters::Counter;
use crate::session::caller::Caller;
use fairlead_journal::Position;
use std::task::{Context, Poll};

#[derive(Debug, Default)]
pub(crate) struct WriteBacklog {
    /// The position of the connection's last record, unless that is known to be on disk.
    recorded: Option<Position>,
    is_waiting: bool,
    /// Whether the connection has published while memory was short, and has not been read since.
    needs_memory: bool,
}

impl WriteBacklog {
    #[inline]
    pub(crate) fn add(&mut self, recorded: Option<Position>) {
        self.recorded = recorded.or(self.recorded);
    }

    #[inline]
    pub(crate) fn has_records(&self) -> bool {
        self.recorded.is_some() || self.needs_memory
    }

    /// Notes a batch of publishes.
    #[inline]
    pub(crate) fn note_publishes(&mut self, caller: &Caller) {
        let memory = caller.services.runtime().memory();
        if memory.is_short() || memory.process().level() > MemoryLevel::Ample {
            self.needs_memory = true;
            // Its messages may cause others to be spilled, so a transient publisher must not outrun the disk either.
            self.add(caller.services.store().map(|store| store.last_appended()));
        }
    }

    /// Ready when the connection may be read.
    pub(crate) fn poll(&mut self, caller: &Caller, context: &mut Context<'_>) -> Poll<()> {
        if self.needs_memory {
            let runtime = caller.services.runtime();
            // During an alarm the adapter decides what is read, so that acknowledgements get through.
            if runtime.memory().process().level() >= MemoryLevel::High && !runtime.pressure().memory() {
                runtime.pause_reader(caller.id, context.waker());
                return Poll::Pending;
            }
            self.needs_memory = false;
        }
        let (Some(recorded), Some(store)) = (self.recorded, caller.services.store()) else {
            return Poll::Ready(());
        };
        let limit = caller.services.runtime().pressure().pending_most();
        let is_ready = || store.is_durable(recorded) || !store.is_behind_or_filling(limit);
        if !is_ready() {
            store.wake_on_progress(caller.id, context.waker());
            // A sync may have completed between the first check and the registration.
            if !is_ready() {
                if !std::mem::replace(&mut self.is_waiting, true) {
                    caller.services.counters().add(Counter::JournalWaits, 1);
                    tracing::debug!(
                        connection = caller.entry.name(),
                        "publisher paused until the journal's write backlog shrinks"
                    );
                }
                return Poll::Pending;
            }
            store.forget_waker(caller.id);
        }
        self.is_waiting = false;
        self.recorded = self.recorded.filter(|recorded| !store.is_durable(*recorded));
        Poll::Ready(())
    }

    /// Cancels the wake-up of a connection that has closed.
    pub(crate) fn close(&self, caller: &Caller) {
        if let (Some(store), true) = (caller.services.store(), self.is_waiting) {
            store.forget_waker(caller.id);
        }
    }
}
