//! The metadata that administrators have created and no topology holds: users, permissions, policies, limits, parameters
//! and the settings of virtual hosts.
//!
//! Readers load an immutable snapshot. A change is decided on the newest snapshot, recorded in the journal and then
//! published.

use crate::access::limits::{Holder, Limit, NO_LIMIT};
use crate::model::administered::{AdministeredChange, AdministeredState};
use crate::runtime::Runtime;
use crate::store::Store;
use crate::topology::virtual_host::VirtualHost;
use arc_swap::{ArcSwap, Guard};
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::settings::{Argument, Order, QueueKind, QueueSettings};
use fairlead_kernel::topology::{QueueDecision, Topology, TopologyCommand};
use fairlead_kernel::{Refusal, Value};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The current metadata, and the only way to change it.
pub(crate) struct Metadata {
    runtime: Arc<Runtime>,
    store: Option<Arc<Store>>,
    current: ArcSwap<AdministeredState>,
    /// Like `current`, with the change that is being recorded.
    newest: ArcSwap<AdministeredState>,
    /// Held during a change. It collects the changes of a dry run. Rank: below the topology writer.
    changing: Mutex<Option<Vec<AdministeredChange>>>,
    /// Rises whenever a user's rights may have changed.
    version: AtomicU64,
}

impl Metadata {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        store: Option<Arc<Store>>,
        state: AdministeredState,
    ) -> Metadata {
        let state = Arc::new(state);
        Metadata {
            runtime: Arc::clone(runtime),
            store,
            newest: ArcSwap::new(Arc::clone(&state)),
            current: ArcSwap::new(state),
            changing: Mutex::default(),
            version: AtomicU64::new(0),
        }
    }

    /// The published state.
    pub(crate) fn load(&self) -> Guard<Arc<AdministeredState>> {
        self.current.load()
    }

    /// The state with every change that the journal may have. A checkpoint must save this one.
    pub(crate) fn load_newest(&self) -> Guard<Arc<AdministeredState>> {
        self.newest.load()
    }

    /// A number that rises whenever a user's rights may have changed.
    #[inline]
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Runs `work`, and returns its result with the changes that it has made.
    pub(crate) fn collect_changes<R>(&self, work: impl FnOnce() -> R) -> (R, Vec<AdministeredChange>) {
        *self.changing.lock() = Some(Vec::new());
        let result = work();
        (result, self.changing.lock().take().unwrap_or_default())
    }

    /// Decide on the newest state. The resulting records are written to the journal and come into force.
    /// `decide` must be quick. Rank: below the topology writer; the journal's intake may be locked under it.
    pub(crate) fn change_administered<R>(
        &self,
        decide: impl FnOnce(&AdministeredState, &mut Vec<AdministeredChange>) -> R,
    ) -> R {
        let mut changing = self.changing.lock();
        let mut next = (**self.current.load()).clone();
        let mut records = Vec::new();
        let result = decide(&next, &mut records);
        if records.is_empty() {
            return result;
        }
        records.iter().for_each(|record| next.apply(record));
        let next = Arc::new(next);
        // This comes first, so that a checkpoint that begins after the records has their changes.
        self.newest.store(Arc::clone(&next));
        if let Some(store) = &self.store {
            records.iter().for_each(|record| store.record_administered(record));
            store.interrupt();
        }
        self.current.store(next);
        changing.iter_mut().for_each(|collected| collected.append(&mut records));
        self.access_changed();
        result
    }

    /// Take the state that a cluster has agreed on.
    pub(crate) fn set_administered(&self, agreed: AdministeredState) {
        let _changing = self.changing.lock();
        self.current.store(Arc::new(agreed));
        self.access_changed();
    }

    /// Note that users, permissions, limits or token issuers may have changed.
    pub(crate) fn access_changed(&self) {
        self.version.fetch_add(1, Ordering::Release);
        self.runtime.janitor().wake();
    }

    /// The value of a limit; the largest number if none is set.
    pub(crate) fn limit(&self, holder: &Holder, limit: Limit) -> u64 {
        let key = (holder.clone(), limit);
        let of_file = self.runtime.settings().access.limits.get(&key).copied();
        of_file.or_else(|| self.current.load().limits.get(&key).copied()).unwrap_or(NO_LIMIT)
    }

    /// The settings of a declaration with its virtual host's default queue type, or `None` if that changes nothing. An
    /// existing classic queue, and one that cannot be a quorum queue, stay classic.
    pub(crate) fn with_default_type(
        &self,
        vhost: &str,
        topology: &Topology,
        name: &str,
        settings: &QueueSettings,
    ) -> Option<QueueSettings> {
        const TYPE: &str = "x-queue-type";
        let may_be_quorum = settings.durable
            && !settings.auto_delete
            && settings.exclusive.is_none()
            && settings.order == Order::Fifo;
        let applies = may_be_quorum
            && self.current.load().hosts.get(vhost).is_some_and(|host| host.quorum_by_default)
            && settings
                .arguments
                .iter()
                .all(|argument| argument.name != TYPE && argument.name != "x-queue-mode")
            && topology.queue(name).is_none_or(|queue| queue.settings().kind == QueueKind::Quorum);
        applies.then(|| {
            let mut settings = QueueSettings { kind: QueueKind::Quorum, ..settings.clone() };
            settings.arguments.push(Argument {
                name: TYPE.to_owned(),
                value: Value::Text("quorum".to_owned()),
                compared: true,
            });
            settings
        })
    }

    /// The commands that a decision asks for, unless the virtual host has reached its `max-queues`.
    pub(crate) fn commands_within_limit(
        &self,
        host: &VirtualHost,
        topology: &Topology,
        decision: QueueDecision,
    ) -> Result<Vec<TopologyCommand>, Refusal> {
        let QueueDecision::Create(command) = decision else { return Ok(Vec::new()) };
        match self.limit(&host.holder(), Limit::Queues) {
            limit if topology.queue_count() as u64 >= limit => {
                Err(Refusal::TooMany { bound: Bound::Queues, limit })
            }
            _ => Ok(vec![command]),
        }
    }
}
