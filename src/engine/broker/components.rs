//! Access to the broker's components: by reference inside the engine, and by forwarding methods from outside.

use super::Broker;
use crate::access::AccessControl;
use crate::access::logins::Logins;
use crate::administration::restrictions::Restrictions;
use crate::administration::users::Users;
use crate::cluster::Cluster;
use crate::connections::Connections;
use crate::metadata::Metadata;
use crate::queue::Queues;
use crate::queue::consumers::reply_to::ReplyAddresses;
use crate::queue::figures::traffic::TotalTraffic;
use crate::runtime::Runtime;
use crate::runtime::delays::Delays;
use crate::runtime::events::EventSink;
use crate::runtime::log_limit::LogLimit;
use crate::session::internal::InternalQueue;
use crate::store::checkpoints::Maintenance;
use crate::store::paging::Pager;
use crate::store::startup::gate::StartupGate;
use crate::store::{Interrupt, Store};
use crate::topology::setting_warnings::SettingWarnings;
use crate::topology::virtual_hosts::VirtualHosts;
use crate::transaction::Coordinator;
use fairlead_auth::token::TokenVerifier;
use fairlead_journal::{CheckpointError, ReadError};
use fairlead_kernel::Time;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

impl Broker {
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
    pub(crate) fn delays(&self) -> &Delays {
        &self.delays
    }

    #[inline]
    pub(crate) fn connections(&self) -> &Connections {
        &self.connections
    }

    #[inline]
    pub(crate) fn replies(&self) -> &ReplyAddresses {
        &self.replies
    }

    #[inline]
    pub(crate) fn internal_queue(&self) -> &OnceLock<InternalQueue> {
        &self.internal_queue
    }

    #[inline]
    pub(crate) fn startup_gate(&self) -> &StartupGate {
        &self.startup_gate
    }

    #[inline]
    pub(crate) fn refused_logins(&self) -> &LogLimit {
        &self.refused_logins
    }

    #[inline]
    pub(crate) fn setting_warnings(&self) -> &SettingWarnings {
        &self.setting_warnings
    }

    #[inline]
    pub(crate) fn store(&self) -> Option<&Arc<Store>> {
        self.store.as_ref()
    }

    #[inline]
    pub(crate) fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref()
    }

    /// This broker in an `Arc`. `None` while it is being dropped.
    pub(crate) fn shared(&self) -> Option<Arc<Broker>> {
        self.this.upgrade()
    }

    pub(crate) fn begin_draining(&self) {
        self.draining.store(true, Ordering::Release);
    }

    pub(crate) fn user_administration(&self) -> Users<'_> {
        Users::new(&self.runtime, &self.metadata, &self.logins, &self.hosts)
    }

    pub(crate) fn restrictions(&self) -> Restrictions<'_> {
        Restrictions::new(&self.runtime, &self.metadata, &self.logins, &self.hosts)
    }

    pub(crate) fn pager(&self) -> Pager<'_> {
        Pager::new(&self.runtime, self.store(), &self.queues)
    }

    fn maintenance(&self) -> Maintenance<'_> {
        Maintenance::new(&self.runtime, self.store(), &self.metadata, &self.hosts, &self.queues)
    }

    /// Sets the verifier of tokens. Only the first call has an effect.
    pub fn set_token_verifier(&self, verifier: Arc<dyn TokenVerifier>) {
        self.logins.set_token_verifier(verifier);
    }

    /// Makes connections check their rights again, because users, permissions, limits or token issuers have changed.
    pub fn access_changed(&self) {
        self.metadata.access_changed();
    }

    /// Sets the receiver of events. Returns false if there is one already.
    pub fn set_event_sink(&self, sink: Arc<dyn EventSink>) -> bool {
        self.runtime.events().set(sink)
    }

    /// The traffic of all queues since startup, including deleted ones.
    #[must_use]
    pub fn total_traffic(&self) -> TotalTraffic {
        self.queues.deleted_queue_traffic().total_traffic(&self.queues.load())
    }

    /// Reads messages from the journal for queues, until the storage is closed. This blocks its thread.
    pub fn serve_fetches(&self) {
        self.pager().serve_fetches();
    }

    /// Serves one waiting read, for tests and the simulation. Returns false if there is none.
    pub fn fetch_next(&self, now: Time) -> bool {
        self.pager().fetch_next(now)
    }

    /// Writes checkpoints and compacts segments, until the storage is closed. This blocks its thread.
    pub fn serve_upkeep(&self) {
        self.maintenance().serve_upkeep();
    }

    /// Writes a checkpoint or compacts a segment, if one is due. Returns whether it did.
    ///
    /// # Errors
    /// A record cannot be read.
    pub fn maintain_storage(&self, now: Time) -> Result<bool, ReadError> {
        self.maintenance().maintain_storage(now)
    }

    /// Writes a checkpoint now. Returns false if that is not possible at the moment.
    ///
    /// # Errors
    /// The journal refuses it, or a record cannot be read.
    pub fn checkpoint(&self) -> Result<bool, CheckpointError> {
        self.maintenance().checkpoint()
    }

    /// Has `interrupt` called between the recording of a metadata change and its publication, for the simulation.
    pub fn interrupt_changes(&self, interrupt: Interrupt) {
        self.maintenance().interrupt_changes(interrupt);
    }
}
