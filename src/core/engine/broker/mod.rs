//! Wires the engine's components together, and runs the timer task.

mod bridging;
mod data_id;
mod forwarding;
mod hosting;
mod memory;
mod open;

pub use bridging::{Bridging, QueueDemand};
pub use data_id::RestoreError;
pub use hosting::Hosting;
pub use memory::{MemoryReport, ProcessMemory};
pub use open::{OpenError, Opened, Storage};

use crate::administration::{Administration, JournalLog, MetadataLog, SettingsError};
use crate::cluster::{NodeHandle, Parts};
use crate::management::Reports;
use crate::management::operations::Operations;
use crate::model::{AdministeredState, Settings};
use crate::queue::{Eviction, NoRemoteQueues, RemoteQueues};
use crate::runtime::{Alarms, Clock, ClockSteps, DiskState, Janitor, LogLimit, Runtime};
use crate::services::Services;
use crate::session::{LocalDispatcher, Sessions};
use crate::store::Store;
use fairlead_kernel::Time;
use fairlead_kernel::message::HeadReaders;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The entry point to the engine. It creates the components and forwards to them.
pub struct Broker {
    services: Arc<Services>,
    sessions: Sessions,
    administration: Arc<Administration>,
    reports: Arc<Reports>,
    operations: Operations,
    node: Option<NodeHandle>,
    /// Whether recovered queues stay paused until a definitions file is imported.
    awaits_definitions: AtomicBool,
    /// Limits the log lines about sessions that were closed because of a client's error.
    session_faults: LogLimit,
    connection_faults: LogLimit,
    /// Whether adapters add a timestamp to messages.
    stamps: AtomicBool,
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker").field("services", &self.services).finish_non_exhaustive()
    }
}

impl Broker {
    /// Creates a broker in memory, with the declarations of its settings. `readers` read the message heads of
    /// all protocols.
    ///
    /// # Errors
    /// The settings contradict themselves.
    pub fn new(settings: Settings, readers: HeadReaders) -> Result<Arc<Broker>, SettingsError> {
        let broker = Broker::assemble(
            &settings,
            (readers, Clock::from_machine()),
            None,
            AdministeredState::default(),
            None,
        );
        broker.reload(settings)?;
        Ok(broker)
    }

    /// Creates a broker without virtual hosts.
    pub(crate) fn assemble(
        settings: &Settings,
        (readers, clock): (HeadReaders, Clock),
        store: Option<Arc<Store>>,
        administered: AdministeredState,
        parts: Option<Arc<Parts>>,
    ) -> Arc<Broker> {
        let janitor =
            store.as_ref().map_or_else(Janitor::default, |store| Janitor::woken_by(store.space_changed()));
        let runtime = Runtime::new(settings, readers, clock, janitor);
        let remote = parts.clone().map_or(Arc::new(NoRemoteQueues) as Arc<dyn RemoteQueues>, |it| it);
        let services = Arc::new(Services::new(runtime, store, administered, remote));
        let node = parts.map(|parts| NodeHandle::new(&services, parts));
        let (dispatcher, log): (_, Box<dyn MetadataLog>) = match &node {
            Some(node) => (node.dispatcher(), Box::new(node.clone())),
            None => (Arc::new(LocalDispatcher) as _, Box::new(JournalLog(Arc::clone(&services)))),
        };
        let sessions = Sessions::new(Arc::clone(&services), dispatcher);
        Arc::new(Broker {
            administration: Arc::new(Administration::new(sessions.clone(), log)),
            reports: Arc::new(Reports::new(Arc::clone(&services))),
            operations: Operations::new(Arc::clone(&services), node.clone().map(|it| Box::new(it) as _)),
            services,
            sessions,
            node,
            awaits_definitions: AtomicBool::new(settings.awaits_definitions),
            session_faults: LogLimit::default(),
            connection_faults: LogLimit::default(),
            stamps: AtomicBool::new(false),
        })
    }

    /// What bridges need to know about the broker.
    #[must_use]
    pub fn bridging(&self) -> Bridging<'_> {
        Bridging(self)
    }

    /// What the background tasks of a protocol need.
    #[must_use]
    pub fn hosting(&self) -> Hosting<'_> {
        Hosting(self)
    }

    /// The memory of the process and its holders.
    #[must_use]
    pub fn memory(&self) -> ProcessMemory<'_> {
        ProcessMemory(&self.services)
    }

    /// Lets recovered queues act, after the import that [`Settings::awaits_definitions`] has announced.
    pub fn definitions_applied(&self) {
        self.awaits_definitions.store(false, Ordering::Release);
        self.resume_queues_if_ready(self.clock().now());
    }

    /// The configuration of a node is applied when the node has joined.
    fn resume_queues_if_ready(&self, now: Time) {
        if !self.awaits_definitions.load(Ordering::Acquire) && self.has_joined() {
            self.services.queues().resume_paused(now);
        }
    }

    /// Does the work that is due at `now`. Returns when to call again, which may be immediately.
    pub fn run_due(&self, now: Time) -> Option<Time> {
        let services = &*self.services;
        let disk = services.store().map_or(DiskState::NONE, |store| {
            store.check_unsynced(now);
            // The publishers of a node continue, because the other replicas confirm their messages.
            let is_stalled = store.is_stalled() && self.node().is_none();
            DiskState { space: store.space(), free_and_threshold: store.free_bytes_and_mark(), is_stalled }
        });
        let eviction = services.queues().free_memory_if_short();
        let alarms =
            Alarms::new(services.runtime(), disk).update(now, eviction == Eviction::Pending, |event| {
                services.connections().send_to_all(event)
            });
        if services.access().take_change() {
            services.connections().wake_all();
        }
        let delays = services.runtime().delays().end_delays(now);
        let has_more = services.queues().run_due(now) | !services.coordinator().end_branches(now);
        let cluster = self.node().map(|node| node.run_due(now));
        self.resume_queues_if_ready(now);
        let next = [
            services.queues().next_due(now),
            services.coordinator().branches().next(),
            alarms,
            services.connections().reclaim(services.runtime(), now),
            eviction.retry_at(now),
            delays,
            cluster,
        ];
        if has_more { Some(now) } else { next.into_iter().flatten().min() }
    }

    /// Run what is due, for as long as the broker lives.
    pub async fn run_janitor(self: Arc<Self>) {
        let (runtime, mut steps) = (self.services.runtime(), ClockSteps::default());
        loop {
            let now = runtime.clock().now();
            steps.check(runtime.clock(), now);
            // Nothing wakes this task when the disk hangs, or when a step of the wall clock makes delayed messages due.
            let latest = now.after_milliseconds(1000);
            let next = self.run_due(now).map_or(latest, |next| next.min(latest));
            if next <= now {
                tokio::task::yield_now().await;
                continue;
            }
            tokio::select! {
                () = tokio::time::sleep_until(runtime.clock().instant(next).into()) => {}
                () = runtime.janitor().woken() => {}
            }
        }
    }
}
