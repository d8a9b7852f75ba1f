//! The metadata that administrators have created and no topology holds: users, permissions, policies, limits, parameters
//! and the settings of virtual hosts.
//!
//! Readers load an immutable snapshot. A change is decided on the newest snapshot, recorded in the journal and then
//! published.

use crate::model::{AdministeredChange, AdministeredState, Directory, Holder, Limit};
use crate::runtime::Runtime;
use crate::store::Store;
use arc_swap::{ArcSwap, Guard};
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
    /// Held during a change. Rank: below the topology writer.
    changing: Mutex<()>,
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

    /// Reads the current users.
    pub(crate) fn directory<R>(&self, read: impl FnOnce(Directory<'_>) -> R) -> R {
        read(Directory { settings: &self.runtime.settings(), state: &self.current.load() })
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

    /// Writes changes to the journal and publishes them.
    pub(crate) fn record(&self, changes: &[AdministeredChange]) {
        self.record_if(|_| true, changes);
    }

    /// Like [`Metadata::record`], if the newest state meets the condition.
    pub(crate) fn record_if(
        &self,
        condition: impl FnOnce(&AdministeredState) -> bool,
        changes: &[AdministeredChange],
    ) {
        let _changing = self.changing.lock();
        let mut next = (**self.current.load()).clone();
        if changes.is_empty() || !condition(&next) {
            return;
        }
        changes.iter().for_each(|change| next.apply(change));
        let next = Arc::new(next);
        // A checkpoint that begins after the records must contain their changes.
        self.newest.store(Arc::clone(&next));
        if let Some(store) = &self.store {
            changes.iter().for_each(|change| store.record_administered(change));
            store.interrupt();
        }
        self.current.store(next);
        self.access_changed();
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

    /// See [`AdministeredState::limit`].
    pub(crate) fn limit(&self, holder: &Holder, limit: Limit) -> u64 {
        self.current.load().limit(&self.runtime.settings(), holder, limit)
    }

    /// The lower of `max-bytes` and `max-stored-bytes`, which count the same bytes.
    pub(crate) fn byte_limit(&self, holder: &Holder) -> u64 {
        self.limit(holder, Limit::Bytes).min(self.limit(holder, Limit::StoredBytes))
    }
}
