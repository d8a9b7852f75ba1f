//! The broker's methods that only forward to a component.

use crate::administration::{Administration, SettingsError};
use crate::broker::Broker;
use crate::cluster::{BackupError, BackupProgress, Duty, DutyError, Export, MoveError, MoveReport};
use crate::connections::Endpoints;
use crate::lifecycle::{maintenance, shutdown};
use crate::management::Reports;
use crate::management::operations::Operations;
use crate::management::report::Distribution;
use crate::model::Settings;
use crate::queue::{Addressed, Pager};
use crate::runtime::counters::Counters;
use crate::runtime::events::EventSink;
use crate::runtime::{Clock, LogLimit, NodeAlarm};
use crate::session::{Connection, internal};
use crate::store::Interrupt;
use arc_swap::Guard;
use fairlead_auth::token::TokenVerifier;
use fairlead_cluster_api::Application;
use fairlead_journal::{CheckpointError, ReadError};
use fairlead_kernel::message::{HeadReaders, Message};
use fairlead_kernel::session::{SettlementBounds, Transport};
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
    }

    /// Writes checkpoints and compacts segments, until the storage is closed. This blocks its thread.
    pub fn serve_upkeep(&self) {
        maintenance::serve_upkeep(&self.services);
    }

    /// Writes a checkpoint or compacts a segment, if one is due. Returns whether it did.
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

    /// Whether the broker is a node of a cluster.
    #[must_use]
    pub fn is_node(&self) -> bool {
        self.clustering.is_node()
    }

    /// The resource alarms of the other nodes of the cluster.
    #[must_use]
    pub fn node_alarms(&self) -> Vec<NodeAlarm> {
        self.services.runtime().pressure().node_alarms()
    }

    /// Whether clients can be served. A node first has to join its cluster.
    #[must_use]
    pub fn has_joined(&self) -> bool {
        self.clustering.has_joined()
    }

    /// Waits until clients can be served.
    pub async fn joined(&self) {
        self.clustering.joined().await;
    }

    /// The interface for the cluster layer. `None` for a single broker.
    #[must_use]
    pub fn application(&self) -> Option<Arc<dyn Application>> {
        self.clustering.application(&self.services)
    }

    /// Refuses the requests that wait for the cluster. Call this after the cluster layer has stopped, so that
    /// their connections release the broker.
    pub fn end_run(&self) {
        self.clustering.end_run(self.clock().now());
    }

    /// The index of the last log entry that a node has applied, and a hash of its cluster metadata.
    #[must_use]
    pub fn map_hash(&self) -> Option<(u64, u64)> {
        self.clustering.map_hash()
    }

    /// Waits briefly for the current statistics of queues on other nodes. Returns the nodes that have sent them.
    pub async fn figures_caught_up(&self) -> Vec<Arc<str>> {
        self.clustering.figures_caught_up(&self.services).await
    }

    /// Waits briefly until every node knows what this one has deleted, such as the exclusive queues of a
    /// connection that has just closed.
    pub async fn deletions_known(&self) {
        self.clustering.deletions_known(self.clock().now()).await;
    }

    /// Sets the addresses at which clients can reach this node. The other nodes learn them.
    pub fn advertise(&self, addresses: Vec<String>) {
        self.clustering.advertise(addresses);
    }

    /// The advertised addresses of this node and of the nodes that it is linked to. `None` for a single
    /// broker.
    #[must_use]
    pub fn node_addresses(&self) -> Option<tokio::sync::watch::Receiver<crate::cluster::NodeAddresses>> {
        self.clustering.addresses()
    }

    /// The groups of replicated queues, as this node sees them.
    #[must_use]
    pub fn groups(&self) -> Vec<crate::cluster::GroupReport> {
        self.clustering.group_reports()
    }

    /// The members of the cluster. A single broker has none.
    #[must_use]
    pub fn members(&self) -> Vec<crate::cluster::MemberReport> {
        self.clustering.member_reports()
    }

    /// Whether an operator has taken this node out of service.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.clustering.is_drained()
    }

    /// Takes a node out of service, or back into it. Returns when every node knows that.
    ///
    /// # Errors
    /// See [`DutyError`].
    pub async fn set_duty(&self, node: &str, duty: Duty) -> Result<(), DutyError> {
        self.clustering.set_duty(&self.services, node, duty).await
    }

    /// Starts to move durable local queues into groups: the named ones of a virtual host, or without names all that
    /// have not asked to be local. Returns how many of them have yet to move.
    ///
    /// # Errors
    /// See [`MoveError`].
    pub async fn replicate_queues(&self, vhost: Option<&str>, names: &[String]) -> Result<usize, MoveError> {
        self.clustering.request_moves(&self.services, vhost, names).await
    }

    /// Checks that queues can move into groups.
    ///
    /// # Errors
    /// The cluster has an older format, or no groups.
    pub fn check_moves_possible(&self) -> Result<(), MoveError> {
        self.clustering.check_moves_possible()
    }

    /// The number of queues that have yet to move into groups, and at most `most` of them.
    #[must_use]
    pub fn moves(&self, most: usize) -> (usize, Vec<MoveReport>) {
        self.clustering.move_reports(most)
    }

    /// Lets the preferred nodes take over their groups without the usual delay.
    ///
    /// # Errors
    /// See [`DutyError`].
    pub async fn rebalance(&self) -> Result<(), DutyError> {
        self.clustering.rebalance(&self.services).await
    }

    /// Has every node of the cluster copy its data to a subdirectory of `folder` on its own machine. The copies are
    /// consistent with each other, and [`merge_backup`](crate::cluster::merge_backup) restores them.
    ///
    /// # Errors
    /// See [`BackupError`]. The copies that some nodes have finished stay.
    pub async fn back_up(&self, folder: &str, report: impl FnMut(BackupProgress)) -> Result<(), BackupError> {
        self.clustering.back_up(&self.services, folder, report).await
    }

    /// Begins a backup that a client reads from this broker. In a cluster, every node must be prepared with the same
    /// number. This may wait for the disk.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn prepare_export(&self, number: u64) -> Result<(), BackupError> {
        self.clustering.prepare_export(&self.services, number)
    }

    /// Has all nodes of the cluster choose the same moment for their prepared exports.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn cut_export(&self, number: u64) -> Result<(), BackupError> {
        self.clustering.cut_export(&self.services, number).await
    }

    /// Returns the files of a prepared export: a single broker's data now, or a node's data at the moment of the cut.
    /// This may wait for the disk.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn export(&self, number: u64) -> Result<Export, BackupError> {
        self.clustering.export(&self.services, number)
    }

    /// Gives up an export that is only prepared.
    pub fn cancel_export(&self, number: u64) {
        self.clustering.cancel_export(number);
    }

    /// The times from proposing an entry to applying it, in the groups that this node has led.
    #[must_use]
    pub fn group_commit_seconds(&self) -> Distribution {
        self.clustering.group_commit_seconds()
    }

    /// Digests of this node's replicas, with which a simulation compares the nodes.
    #[must_use]
    pub fn replica_hashes(&self) -> Vec<crate::cluster::ReplicaHashes> {
        self.clustering.replica_hashes()
    }

    /// Begins to hand the groups that this node leads to other nodes. Call this when the connections are
    /// closed.
    pub fn leave_groups(&self) {
        self.clustering.leave_groups();
    }

    /// Whether the work of [`Broker::leave_groups`] is done.
    #[must_use]
    pub fn has_left_groups(&self) -> bool {
        self.clustering.has_left_groups(self.clock().now())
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
}
