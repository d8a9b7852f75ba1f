//! The components that sessions, administration, management and the cluster share.

use crate::access::{AccessControl, Logins};
use crate::connections::Connections;
use crate::metadata::Metadata;
use crate::model::{AdministeredState, Settings};
use crate::queue::{Queues, RemoteQueues};
use crate::runtime::counters::Counters;
use crate::runtime::{Clock, Holder, Runtime};
use crate::store::Store;
use crate::topology::VirtualHosts;
use crate::transaction::Coordinator;
use arc_swap::Guard;
use fairlead_kernel::message::HeadReaders;
use std::sync::{Arc, OnceLock};

/// Answers another node in JSON, for a part of the broker outside the engine. It is set when that part starts.
type Responder<Q> = OnceLock<Box<dyn Fn(&Q) -> Option<String> + Send + Sync>>;

/// Creates the lower components in the order of their dependencies, and gives access to them.
pub(crate) struct Services {
    runtime: Arc<Runtime>,
    store: Option<Arc<Store>>,
    metadata: Arc<Metadata>,
    hosts: Arc<VirtualHosts>,
    logins: Arc<Logins>,
    access: AccessControl,
    queues: Arc<Queues>,
    coordinator: Coordinator,
    connections: Connections,
    /// Describes the bridges, with or without their statuses.
    pub(crate) bridge_reporter: Responder<bool>,
    /// Answers the HTTP API of another node.
    pub(crate) api_responder: Responder<str>,
}

impl std::fmt::Debug for Services {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Services").field("connections", &self.connections.len()).finish_non_exhaustive()
    }
}

impl Services {
    pub(crate) fn new(
        runtime: Runtime,
        store: Option<Arc<Store>>,
        administered: AdministeredState,
        remote: Arc<dyn RemoteQueues>,
    ) -> Services {
        let runtime = Arc::new(runtime);
        let metadata = Arc::new(Metadata::new(&runtime, store.clone(), administered));
        let hosts = Arc::new(VirtualHosts::new(&runtime, store.clone()));
        let logins = Arc::new(Logins::new(&runtime, &metadata));
        let access = AccessControl::new(&runtime, &metadata, &logins, &hosts);
        let queues = Arc::new(Queues::new(&runtime, store.clone(), (&hosts, &metadata), remote));
        let coordinator = Coordinator::new(&runtime, store.clone(), &hosts, &queues);
        let connections = Connections::new(runtime.memory().account(Holder::Deliveries).clone());
        Services {
            runtime,
            store,
            metadata,
            hosts,
            logins,
            access,
            queues,
            coordinator,
            connections,
            bridge_reporter: OnceLock::new(),
            api_responder: OnceLock::new(),
        }
    }

    /// `None` for a broker in memory.
    #[inline]
    pub(crate) fn store(&self) -> Option<&Arc<Store>> {
        self.store.as_ref()
    }

    #[inline]
    pub(crate) fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    #[inline]
    pub(crate) fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    #[inline]
    pub(crate) fn hosts(&self) -> &VirtualHosts {
        &self.hosts
    }

    #[inline]
    pub(crate) fn logins(&self) -> &Logins {
        &self.logins
    }

    #[inline]
    pub(crate) fn access(&self) -> &AccessControl {
        &self.access
    }

    #[inline]
    pub(crate) fn queues(&self) -> &Queues {
        &self.queues
    }

    #[inline]
    pub(crate) fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    #[inline]
    pub(crate) fn connections(&self) -> &Connections {
        &self.connections
    }

    #[inline]
    pub(crate) fn clock(&self) -> &Clock {
        self.runtime.clock()
    }

    #[inline]
    pub(crate) fn counters(&self) -> &Counters {
        self.runtime.counters()
    }

    #[inline]
    pub(crate) fn readers(&self) -> &HeadReaders {
        self.runtime.readers()
    }

    #[inline]
    pub(crate) fn settings(&self) -> Guard<Arc<Settings>> {
        self.runtime.settings()
    }

    /// Why publishers are blocked, if they are.
    pub(crate) fn blocked(&self) -> Option<&'static str> {
        self.runtime.pressure().reason().or_else(|| self.queues.remote().blocked())
    }
}
