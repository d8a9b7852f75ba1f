//! The services that all components use: the clock, settings, counters, events, memory accounting, outboxes
//! and timers.

pub(crate) mod audit;
mod blocking;
mod clock;
pub mod counters;
mod delays;
mod discards;
pub mod events;
mod history;
mod janitor;
mod log_limit;
mod memory;
pub mod outbox;
mod paused;
mod pressure;

pub(crate) use blocking::{BoxFuture, run_blocking};
pub(crate) use clock::ClockSteps;
pub use clock::{Clock, ClockHand};
pub(crate) use delays::Delayed;
pub(crate) use discards::{Account, DiscardTotals};
pub use discards::{DiscardCount, DiscardSite};
pub use history::{History, QueueHistory, RETENTION};
pub(crate) use history::{Round, TICK_SECONDS, tick_of};
pub(crate) use janitor::{Deadline, Janitor, NEVER};
pub use log_limit::LogLimit;
pub use memory::{BridgeBuffers, BridgeWindow, LOW_ON_MEMORY, MemoryLevel, MemoryProbe, budget};
pub(crate) use memory::{COPY_OVERHEAD, Charge, Holder, Memory, MemoryAccount, OVERHEAD};
pub(crate) use paused::PausedReaders;
pub(crate) use pressure::{Alarms, DiskState};
pub use pressure::{LOW_ON_DISK, NodeAlarm};

use crate::model::Settings;
use crate::runtime::counters::Counters;
use crate::runtime::delays::Delays;
use crate::runtime::events::{BrokerEvent, Events};
use crate::runtime::pressure::Pressure;
use arc_swap::{ArcSwap, Guard};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::{ConnectionId, Refusal, Time};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Waker;

/// A generous estimate of the bytes that a declaration allocates.
const DECLARATION_BYTES: u64 = 32 << 10;
/// Milliseconds after which whatever waits for memory checks again.
pub(crate) const MEMORY_RETRY: u64 = 10;

/// The services that every component uses: time, settings, counters, events, memory accounting and the timer task.
pub(crate) struct Runtime {
    clock: Clock,
    counters: Counters,
    discards: DiscardTotals,
    events: Events,
    memory: Memory,
    /// A single broker has every format.
    cluster_format: AtomicU32,
    pressure: Pressure,
    readers: HeadReaders,
    settings: ArcSwap<Settings>,
    janitor: Janitor,
    delays: Delays,
}

impl Runtime {
    pub(crate) fn new(settings: &Settings, readers: HeadReaders, clock: Clock, janitor: Janitor) -> Runtime {
        Runtime {
            clock,
            counters: Counters::default(),
            discards: DiscardTotals::default(),
            events: Events::default(),
            memory: Memory::new(settings),
            cluster_format: AtomicU32::new(u32::MAX),
            pressure: Pressure::new(settings.journal_pending),
            readers,
            settings: ArcSwap::from_pointee(settings.clone()),
            janitor,
            delays: Delays::default(),
        }
    }

    #[inline]
    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    #[inline]
    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The messages that this process has discarded, including those of deleted virtual hosts.
    pub(crate) fn discards(&self) -> &DiscardTotals {
        &self.discards
    }

    #[inline]
    pub(crate) fn events(&self) -> &Events {
        &self.events
    }

    #[inline]
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    /// False while a node of the cluster knows neither receipts for deliveries nor reports of a shortage.
    #[inline]
    pub(crate) fn has_format_17(&self) -> bool {
        self.cluster_format.load(Ordering::Relaxed) >= 17
    }

    pub(crate) fn set_cluster_format(&self, format: u32) {
        self.cluster_format.store(format, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn pressure(&self) -> &Pressure {
        &self.pressure
    }

    #[inline]
    pub(crate) fn readers(&self) -> &HeadReaders {
        &self.readers
    }

    #[inline]
    pub(crate) fn janitor(&self) -> &Janitor {
        &self.janitor
    }

    /// The settings that are in effect.
    pub(crate) fn settings(&self) -> Guard<Arc<Settings>> {
        self.settings.load()
    }

    /// Puts reloaded settings into effect.
    pub(crate) fn set_settings(&self, settings: Settings) {
        self.memory.set_marks(&settings);
        self.pressure.set_pending_most(settings.journal_pending);
        self.settings.store(Arc::new(settings));
    }

    /// Notes that queues take `difference` bytes more, or less if it is negative.
    #[inline]
    pub(crate) fn memory_changed(&self, difference: i64) {
        self.memory.change(difference);
        if difference > 0 {
            self.note_intake(difference.cast_unsigned());
        }
        // An alarm of the process differs from that of the messages for as long as it lasts. The timer task's own steps
        // would then wake it for ever.
        let stopped = self.pressure.memory();
        if self.memory.alarm(stopped) != stopped && (!stopped || difference < 0) {
            self.janitor.wake();
        }
    }

    /// Like [`Runtime::memory_changed`], for another holder of message memory.
    pub(crate) fn holder_changed(&self, holder: Holder, difference: i64) {
        if difference != 0 {
            self.memory.account(holder).change(difference);
            self.memory_changed(difference);
        }
    }

    /// Notes work that may have allocated this many bytes, so that the memory of the process is sampled in time.
    #[inline]
    pub(crate) fn note_intake(&self, bytes: u64) {
        if self.memory.note_intake(bytes) {
            self.janitor.wake();
        }
    }

    /// Measures the memory of the process now.
    pub(crate) fn sample_memory(&self) -> MemoryLevel {
        if self.memory.sample() {
            self.janitor.wake();
        }
        self.memory.process().level()
    }

    /// Refuses to let a holder add these bytes, unless there is a permit for them.
    pub(crate) fn check_memory(&self, holder: Holder, bytes: u64) -> Result<(), Refusal> {
        self.note_intake(bytes);
        if self.memory.admits(holder, bytes) { Ok(()) } else { Err(self.lack_of_memory()) }
    }

    /// Refuses a new queue, exchange or binding. They outlive their clients, so only the process's memory limits them.
    pub(crate) fn check_memory_for_declaration(&self) -> Result<(), Refusal> {
        self.note_intake(DECLARATION_BYTES);
        if self.memory.process().level() < MemoryLevel::Critical {
            Ok(())
        } else {
            Err(self.lack_of_memory())
        }
    }

    fn lack_of_memory(&self) -> Refusal {
        Refusal::TooMany { bound: Bound::Memory, limit: self.memory.limit() }
    }

    /// The most bytes that all open transactions may have now.
    pub(crate) fn transaction_memory(&self) -> u64 {
        self.settings().transaction_memory.min(self.memory.allowed_for(Holder::Transactions))
    }

    /// Has the timer task wake a connection that waits for memory.
    pub(crate) fn pause_reader(&self, connection: ConnectionId, waker: &Waker) {
        let is_first = self.memory.paused().lock().add(connection, waker);
        if is_first {
            self.janitor.wake();
        }
    }

    /// Raise an event. No lock may be held. The event is built only if there is a sink.
    #[inline]
    pub(crate) fn emit(&self, event: impl FnOnce() -> BrokerEvent) {
        // A broker that serves clients always has a sink, so the audit trail gets every event.
        self.events.emit(&self.clock, || {
            let event = event();
            audit::event(&event);
            event
        });
    }

    pub(crate) fn delays(&self) -> &Delays {
        &self.delays
    }

    /// Schedules an action of a connection for the time `until`.
    pub(crate) fn delay(&self, connection: ConnectionId, until: Time, delayed: Delayed) {
        if self.delays.insert(connection, until, delayed) {
            self.janitor.wake();
        }
    }
}
