//! Connects the memory budget to the process, and reports it to operators.

use crate::connections::LargestHolder;
use crate::runtime::{BridgeBuffers, BridgeWindow};
use crate::runtime::{Holder, MemoryLevel, MemoryProbe};
use crate::services::Services;

/// The memory of the process. Without a probe, only the accounts are known.
pub struct ProcessMemory<'a>(pub(super) &'a Services);

/// Where the memory of the process is, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryReport {
    /// What the process may use.
    pub limit: u64,
    /// The anonymous memory of the process, or 0 if the system does not tell.
    pub process: u64,
    /// The bytes of each holder, by name. A message that two holders share counts for both.
    pub holders: Vec<(&'static str, u64)>,
}

impl MemoryReport {
    /// The bytes of all holders within the process.
    #[must_use]
    pub fn accounted(&self) -> u64 {
        let within = self.holders.iter().filter(|(name, _)| *name != Holder::Sockets.name());
        within.map(|(_, bytes)| bytes).sum()
    }

    /// The rest of the process: the topology, threads, and free memory that the allocator keeps.
    #[must_use]
    pub fn unaccounted(&self) -> u64 {
        self.process.saturating_sub(self.accounted())
    }
}

impl ProcessMemory<'_> {
    /// Sets how the memory of the process is measured. Only the first call has an effect.
    pub fn set_probe(&self, probe: MemoryProbe) {
        self.0.runtime().memory().process().set_probe(probe);
    }

    /// Measures the memory of the process now.
    pub fn sample(&self) -> MemoryLevel {
        // An alarm ends between two levels.
        if self.0.runtime().pressure().memory() {
            self.0.runtime().janitor().wake();
        }
        self.0.runtime().sample_memory()
    }

    /// Waits until the memory of the process has risen to a higher level.
    pub async fn tightened(&self) {
        self.0.runtime().memory().process().tightened().await;
    }

    /// Announces an allocation outside the engine, so that queues make room for it in time.
    pub fn note_allocation(&self, bytes: u64) {
        self.0.runtime().note_intake(bytes);
    }

    /// Counts the bytes that a bridge has in flight, and returns how many it may have.
    pub fn update_window(&self, window: &mut BridgeWindow, bytes: u64) -> u64 {
        window.set(self.0.runtime().memory(), bytes);
        window.size(self.0.runtime().memory())
    }

    /// Counts the bytes of the message that a bridge is receiving, and returns whether it may read more.
    pub fn update_incomplete(&self, buffers: &mut BridgeBuffers, bytes: u64) -> bool {
        buffers.set_incomplete(self.0.runtime().memory(), bytes)
    }

    /// Counts the bytes that a bridge has encoded and not written.
    pub fn update_output(&self, buffers: &mut BridgeBuffers, unwritten: u64) {
        buffers.set_output(self.0.runtime().memory(), unwritten);
    }

    /// The connection that holds the most memory.
    #[must_use]
    pub fn largest_holder(&self) -> Option<LargestHolder> {
        self.0.connections().largest_holder()
    }

    /// The bytes that the process may use.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.0.runtime().memory().limit()
    }

    /// Whether the process has room to borrow these bytes.
    #[must_use]
    pub fn has_room_for(&self, bytes: u64) -> bool {
        bytes <= self.0.runtime().memory().largest_read()
    }

    /// The present figures.
    #[must_use]
    pub fn report(&self) -> MemoryReport {
        self.0.runtime().sample_memory();
        let memory = self.0.runtime().memory();
        let journal = self.0.store().map_or(0, |store| store.pending_bytes());
        let mut holders = vec![("queues", memory.in_queues()), ("journal", journal)];
        holders.extend(Holder::ALL.map(|holder| (holder.name(), memory.account(holder).bytes())));
        MemoryReport { limit: memory.limit(), process: memory.process().bytes(), holders }
    }
}
