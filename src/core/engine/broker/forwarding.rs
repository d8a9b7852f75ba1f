//! The broker's methods that only forward to a component.

use crate::administration::{Administration, SettingsError};
use crate::broker::Broker;
use crate::cluster::{BackupError, Export, NodeHandle};
use crate::connections::Endpoints;
use crate::lifecycle::{maintenance, shutdown};
use crate::management::Reports;
use crate::management::operations::Operations;
use crate::model::Settings;
use crate::queue::{Addressed, Pager};
use crate::runtime::counters::Counters;
use crate::runtime::events::EventSink;
use crate::runtime::{Clock, LogLimit, NodeAlarm};
use crate::session::{Connection, internal};
use crate::store::Interrupt;
use arc_swap::Guard;
use fairlead_auth::token::TokenVerifier;
use fairlead_journal::{CheckpointError, ReadError};
use fairlead_kernel::message::{HeadReaders, Message};
use fairlead_kernel::session::{SettlementBounds, Transport};
use fairlead_kernel::settings::TimeoutAction;
use fairlead_kernel::{QueueId, Refusal, Time};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Broker {
    #[cfg(test)]
    pub(crate) fn services(&self) -> &crate::services::Services {
        &self.services
    }

    /// Users, permissions, policies, virtual hosts and declarations.
    #[must_use]
    pub fn administration(&self) -> &Arc<Administration> {
        &self.administration
    }

    /// Statistics and listings.
    #[must_use]
    pub fn reports(&self) -> &Arc<Reports> {
        &self.reports
    }

    /// Operators' actions.
    #[must_use]
    pub fn operations(&self) -> &Operations {
        &self.operations
    }

    /// The clock. Callers read it once per batch and pass the time on.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        self.services.clock()
    }

    /// The readers of message heads, one for each protocol.
    #[must_use]
    pub fn readers(&self) -> &HeadReaders {
        self.services.readers()
    }

    /// The broker's counters.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        self.services.counters()
    }

    /// The settings that are in effect.
    #[must_use]
    pub fn settings(&self) -> Guard<Arc<Settings>> {
        self.services.settings()
    }

    /// Applies new settings, except the topology limits of existing virtual hosts.
    ///
    /// # Errors
    /// A declaration is invalid or conflicts with an existing object. Nothing has changed.
    pub fn reload(&self, settings: Settings) -> Result<(), SettingsError> {
        self.administration.take_settings(settings, false)
    }

    /// Whether adapters add the time of arrival to messages. Only AMQP 0-10 allows that.
    #[must_use]
    pub fn stamps_messages(&self) -> bool {
        self.stamps.load(Ordering::Relaxed)
    }

    /// Turns timestamps on or off until the process exits.
    pub fn stamp_messages(&self, stamp: bool) {
        self.stamps.store(stamp, Ordering::Relaxed);
    }

    /// Limits the log lines about sessions that were closed because of a client's error.
    #[must_use]
    pub fn session_faults(&self) -> &LogLimit {
        &self.session_faults
    }

    /// Limits the warnings about connections that were closed because of a client's error.
    #[must_use]
    pub fn connection_faults(&self) -> &LogLimit {
        &self.connection_faults
    }

    /// Opens a connection without TLS.
    ///
    /// # Errors
    /// Too many connections are open, or the broker is shutting down.
    pub fn connect(&self, endpoints: Endpoints, now: Time) -> Result<Connection, Refusal> {
        self.connect_over(endpoints, Transport::plain(endpoints.loopback), now)
    }

    /// Opens a connection with or without TLS.
    ///
    /// # Errors
    /// Too many connections are open, or the broker is shutting down.
    pub fn connect_over(
        &self,
        endpoints: Endpoints,
        transport: Transport,
        now: Time,
    ) -> Result<Connection, Refusal> {
        self.sessions.connect(endpoints, transport, now)
    }

    /// Opens a connection that answers its client's handshake with the limit that [`Broker::connect_over`] has reported.
    /// Returns `None` if the refusal names no limit, or too many clients are being refused.
    #[must_use]
    pub fn connect_to_refuse(
        &self,
        endpoints: Endpoints,
        transport: Transport,
        refusal: Refusal,
    ) -> Option<Connection> {
        self.sessions.connect_to_refuse(endpoints, transport, refusal)
    }

    /// Opens the internal connection, which receives the messages for which `addressed` is true. It is not
    /// counted, and its deliveries need no settlement.
    ///
    /// # Errors
    /// The virtual host does not exist, or the internal connection was opened before.
    pub fn open_inner(&self, vhost: &str, addressed: Addressed) -> Result<Connection, Refusal> {
        self.sessions.connect_inbox(vhost, addressed)
    }

    /// Whether one of these exchanges has a binding or an alternate exchange.
    #[must_use]
    pub fn any_has_routes(&self, vhost: &str, exchanges: &[&str]) -> bool {
        internal::any_has_routes(&self.services, vhost, exchanges)
    }

    /// Whether a message that the broker itself publishes would reach any queue.
    #[must_use]
    pub fn would_reach(&self, vhost: &str, exchange: &str, key: &str) -> bool {
        internal::would_reach(&self.services, vhost, exchange, key)
    }

    /// Publishes a message of the broker's own, and returns the number of queues that have accepted it.
    /// `time_to_live` is in milliseconds.
    pub fn publish_own(
        &self,
        vhost: &str,
        message: &Arc<Message>,
        time_to_live: Option<u64>,
        now: Time,
    ) -> usize {
        internal::publish_own(&self.services, vhost, message, time_to_live, now)
    }

    /// The number of open connections.
    #[must_use]
    pub fn connection_count(&self) -> usize {
        self.services.connections().len()
    }

    /// Why publishers are blocked, if they are.
    #[must_use]
    pub fn blocked(&self) -> Option<&'static str> {
        self.services.blocked()
    }

    /// The bytes that messages occupy in memory.
    #[must_use]
    pub fn message_memory(&self) -> u64 {
        self.services.runtime().memory().used()
    }

    /// Sets the verifier of tokens. Only the first call has an effect.
    pub fn set_token_verifier(&self, verifier: Arc<dyn TokenVerifier>) {
        self.services.logins().set_token_verifier(verifier);
    }

    /// Sets where passwords are looked up. Only the first call has an effect.
    pub fn set_login_steps(&self, steps: Vec<fairlead_auth::backend::LoginStep>) {
        self.services.logins().set_steps(steps);
    }

    /// Whether some valid credentials work with PLAIN but not with SCRAM, because token issuers are configured or a
    /// user has only a password hash. The users are scanned once per change.
    #[must_use]
    pub fn needs_plain_logins(&self) -> bool {
        self.services.logins().needs_plain()
    }

    /// Makes connections check their rights again, for example after the token issuers have changed.
    pub fn access_changed(&self) {
        self.services.metadata().access_changed();
    }

    /// Sets the receiver of events. Returns false if there is one already.
    pub fn set_event_sink(&self, sink: Arc<dyn EventSink>) -> bool {
        self.services.runtime().events().set(sink)
    }

    /// Reads messages from the journal for queues, until the storage is closed. This blocks its thread.
    pub fn serve_fetches(&self) {
        self.services.queues().pager().inspect(Pager::serve_fetches);
    }

    /// Reads old messages of streams for their consumers, until the storage is closed. This blocks its thread.
    pub fn serve_stream_reads(&self) {
        self.services.queues().stream_pager().inspect(|pager| pager.serve());
    }

    /// Lets connections that are ready at the same time share a sync, until the future is dropped. Without this task, each
    /// connection asks for its sync immediately.
    pub async fn run_group_commit(self: Arc<Self>) {
        if let Some(store) = self.services.store() {
            store.run_group_commit().await;
        }
    }

    /// Serves one pending read, for tests and the simulation. Returns false if there is none.
    pub fn fetch_next(&self, now: Time) -> bool {
        self.services.queues().pager().is_some_and(|pager| pager.fetch_next(now))
            || self.services.queues().stream_pager().is_some_and(|pager| pager.serve_next(now))
    }

    /// Writes checkpoints and compacts segments, until the storage is closed. This blocks its thread.
    pub fn serve_upkeep(&self) {
        maintenance::serve_upkeep(&self.services);
    }

    /// Writes a checkpoint, or compacts or measures a segment, if that is due. Returns whether it did.
    ///
    /// # Errors
    /// A record cannot be read.
    pub fn maintain_storage(&self, now: Time) -> Result<bool, ReadError> {
        maintenance::maintenance(&self.services).map_or(Ok(false), |it| it.maintain_storage(now))
    }

    /// Writes a checkpoint now. Returns false if that is not possible at the moment.
    ///
    /// # Errors
    /// The journal refuses it, or a record cannot be read.
    pub fn checkpoint(&self) -> Result<bool, CheckpointError> {
        maintenance::maintenance(&self.services).map_or(Ok(false), |it| it.checkpoint())
    }

    /// Has `interrupt` called between the recording of a metadata change and its publication, for the
    /// simulation.
    pub fn interrupt_changes(&self, interrupt: Interrupt) {
        if let Some(store) = self.services.store() {
            store.set_interrupt(interrupt);
        }
    }

    /// Has `write` called where a thread would block until the journal's writer has caught up, for a simulation that has
    /// only one thread.
    pub fn write_instead_of_waiting(&self, write: Interrupt) {
        if let Some(store) = self.services.store() {
            store.set_write(write);
        }
    }

    /// Refuses new connections, and closes the open ones with a reason.
    pub fn drain(&self) {
        shutdown::drain(&self.services);
    }

    /// Whether the broker is shutting down.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.services.connections().is_draining()
    }

    /// Stops recording. The journal's writer exits when everything is on disk. Call this after the
    /// connections and the timer task have ended. Otherwise the next start flags all messages as redelivered.
    pub fn close_storage(&self) {
        shutdown::close_storage(&self.services);
    }

    /// The operations of a cluster node. `None` for a single broker.
    #[must_use]
    pub fn node(&self) -> Option<&NodeHandle> {
        self.node.as_ref()
    }

    /// Whether the broker is a node of a cluster.
    #[must_use]
    pub fn is_node(&self) -> bool {
        self.node.is_some()
    }

    /// The resource alarms of the other nodes of the cluster.
    #[must_use]
    pub fn node_alarms(&self) -> Vec<NodeAlarm> {
        self.services.runtime().pressure().node_alarms()
    }

    /// Whether clients can be served. A node first has to join its cluster.
    #[must_use]
    pub fn has_joined(&self) -> bool {
        self.node().is_none_or(|node| *node.joined().borrow())
    }

    /// Waits until clients can be served.
    pub async fn joined(&self) {
        if let Some(node) = &self.node {
            // The sender lives as long as the node, so this cannot fail.
            let _ = node.joined().subscribe().wait_for(|joined| *joined).await;
        }
    }

    /// Waits briefly for the current statistics of queues on other nodes. Returns the nodes that have sent them.
    pub async fn figures_caught_up(&self) -> Vec<Arc<str>> {
        let Some(node) = &self.node else { return Vec::new() };
        node.figures_caught_up().await
    }

    /// Waits briefly until every node knows what this one has deleted, such as the exclusive queues of a
    /// connection that has just closed.
    pub async fn deletions_known(&self) {
        if let Some(node) = &self.node {
            node.deletions_known(self.clock().now()).await;
        }
    }

    /// Begins a backup that a client reads from this broker. In a cluster, every node must be prepared with the same
    /// number. This may wait for the disk.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn prepare_export(&self, number: u64) -> Result<(), BackupError> {
        let store = self.services.store().ok_or(BackupError::NothingKept)?;
        let Some(node) = &self.node else { return Ok(()) };
        if !self.has_joined() {
            return Err(BackupError::NotJoined);
        }
        node.backup().prepare(store, number, None, self.clock().now()).map(drop).map_err(BackupError::Export)
    }

    /// Returns the files of a prepared export: a single broker's data now, or a node's data at the moment of the cut.
    /// This may wait for the disk.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn export(&self, number: u64) -> Result<Export, BackupError> {
        let store = self.services.store().ok_or(BackupError::NothingKept)?;
        match &self.node {
            Some(node) => node.backup().export(store, number).map_err(BackupError::Export),
            None => Ok(Export::of_single_broker(store.export())),
        }
    }

    /// Gives up an export that is only prepared.
    pub fn cancel_export(&self, number: u64) {
        self.node().inspect(|node| node.backup().cancel(number));
    }

    /// Whether [`Broker::settling_frees_ids`] is true for any queue.
    #[must_use]
    #[inline]
    pub fn settling_may_free_ids(&self) -> bool {
        self.services.queues().acknowledgement_timeouts().any_frees_ids()
    }

    /// Whether this queue forgets a message's deduplication id when it is settled.
    #[must_use]
    pub fn settling_frees_ids(&self, queue: QueueId) -> bool {
        self.services.queues().acknowledgement_timeouts().frees_ids(queue)
    }
}

impl SettlementBounds for Broker {
    #[inline]
    fn shortest(&self) -> Option<u64> {
        self.services.queues().acknowledgement_timeouts().shortest()
    }

    fn of_queue(&self, queue: QueueId) -> Option<u64> {
        self.services.queues().acknowledgement_timeouts().of_queue(queue)
    }

    fn action(&self, queue: QueueId) -> TimeoutAction {
        let own = self.services.queues().acknowledgement_timeouts().own_action(queue);
        own.unwrap_or_else(|| self.services.settings().timeout_action)
    }
}
