//! The set of virtual hosts.

use super::virtual_host::VirtualHost;
use crate::runtime::Holder;
use crate::runtime::events::BrokerEvent;
use crate::runtime::{Runtime, run_blocking};
use crate::store::Store;
use crate::topology::setting_warnings::SettingWarnings;
use arc_swap::{ArcSwap, Guard};
use fairlead_kernel::topology::Topology;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Virtual hosts by name.
pub(crate) type Hosts = BTreeMap<Arc<str>, Arc<VirtualHost>>;

/// All virtual hosts. Readers load an immutable snapshot.
pub(crate) struct VirtualHosts {
    runtime: Arc<Runtime>,
    store: Option<Arc<Store>>,
    by_name: ArcSwap<Hosts>,
    changing: Mutex<()>,
    setting_warnings: SettingWarnings,
}

impl VirtualHosts {
    pub(crate) fn new(runtime: &Arc<Runtime>, store: Option<Arc<Store>>) -> VirtualHosts {
        VirtualHosts {
            runtime: Arc::clone(runtime),
            store,
            by_name: ArcSwap::default(),
            changing: Mutex::default(),
            setting_warnings: SettingWarnings::default(),
        }
    }

    pub(crate) fn load(&self) -> Guard<Arc<Hosts>> {
        self.by_name.load()
    }

    pub(crate) fn publish(&self, hosts: Arc<Hosts>) {
        self.by_name.store(hosts);
    }

    pub(crate) fn setting_warnings(&self) -> &SettingWarnings {
        &self.setting_warnings
    }

    /// Serialises reloads and administrative commands. Rank: above the topology writer.
    pub(crate) fn lock_changes(&self) -> MutexGuard<'_, ()> {
        // The deletion of a virtual host can hold the lock for a long time.
        self.changing.try_lock().unwrap_or_else(|| run_blocking(|| self.changing.lock()))
    }

    pub(crate) fn host(&self, name: &str) -> Option<Arc<VirtualHost>> {
        self.by_name.load().get(name).cloned()
    }

    /// Create a virtual host in which nothing is declared.
    pub(crate) fn new_host(&self, name: Arc<str>) -> Arc<VirtualHost> {
        Arc::new(VirtualHost::new(name, Topology::new(self.runtime.settings().topology), self.store.clone()))
    }

    /// Report exchanges that went with a change which did not name them, because their last bindings have
    /// gone.
    pub(crate) fn emit_exchanges_gone(&self, host: &VirtualHost, before: &Topology, after: &Topology) {
        if before.exchange_count() == after.exchange_count() {
            return;
        }
        self.forget_histories(host);
        if !self.runtime.events().has_sink() {
            return;
        }
        for gone in before.exchanges().filter(|exchange| after.exchange(exchange.name()).is_none()) {
            self.runtime.emit(|| BrokerEvent::ExchangeDeleted {
                actor: None,
                vhost: Arc::clone(host.name()),
                name: Arc::clone(gone.name()),
            });
        }
    }

    /// Forgets the sequence numbers and last messages of all exchanges.
    pub(crate) fn clear_histories(&self) {
        self.runtime.holder_changed(
            Holder::ExchangeHistories,
            -self.load().values().map(|host| host.histories().clear()).sum::<i64>(),
        );
    }

    /// Forgets the sequence numbers and last messages of exchanges that were deleted.
    pub(crate) fn forget_histories(&self, host: &VirtualHost) {
        self.runtime.holder_changed(Holder::ExchangeHistories, -host.histories().prune(host));
    }
}
