//! Provides the other components with the implementations for a single broker or for a node. Only this module
//! knows which of the two the broker is.

pub(super) mod application;
pub(super) mod declared;
pub(super) mod duties;
pub(super) mod follow;
pub(super) mod open_link;
pub(super) mod planning;
pub(super) mod remote_queues;

use crate::administration::{AnnotationKey, JournalLog, MetadataLog};
use crate::cluster::backup::coordinator::BackupError;
use crate::cluster::backup::export::Export;
use crate::cluster::backup::participant::BackupProgress;
use crate::cluster::client::Client;
use crate::cluster::format::{ELEVENTH_FORMAT, NINTH_FORMAT, TENTH_FORMAT};
use crate::cluster::link::addresses::NodeAddresses;
use crate::cluster::link::mailbox::Mailbox;
use crate::cluster::map::adoption::Adoption;
use crate::cluster::map::layout::Duty;
use crate::cluster::moving::requests::{MoveError, MoveReport};
use crate::cluster::replication::report::{GroupReport, ReplicaHashes};
use crate::cluster::serving::calls::{Call, Returned, copy_led_figures};
use crate::cluster::transaction::branches::{end_prepared, prepared_branches};
use crate::cluster::{Cluster, NodeSettings};
use crate::management::clients::{ClientQuery, Clients};
use crate::management::details::GroupDetails;
use crate::management::operations::{Operation, RemoteOperations};
use crate::management::search::{Discard, Discarded, Found, Search};
use crate::queue::{NoRemoteQueues, Owner, QueueCell, RemoteQueues};
use crate::runtime::BoxFuture;
use crate::services::Services;
use crate::session::{Dispatcher, LocalDispatcher};
use crate::store::group::{BranchRecord, Verdict};
use crate::store::{Distribution, RecoveredQueues};
use crate::transaction::{Asker, BranchReport};
use duties::{DutyError, MemberReport};
use fairlead_cluster_api::Application;
use fairlead_kernel::branch::{BranchFault, Xid};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;

/// How long a reader waits for fresh statistics before it uses the last ones.
const FIGURES_PATIENCE: Duration = Duration::from_millis(500);

/// Milliseconds between two ticks while this node moves queues, whose clients may be waiting.
const MOVING_TICK: u64 = 5;

#[derive(Clone)]
pub(crate) struct Clustering(Option<Arc<Cluster>>);

impl Clustering {
    pub(crate) fn single() -> Clustering {
        Clustering(None)
    }

    pub(crate) fn node(
        settings: NodeSettings,
        recovered: RecoveredQueues,
        adoption: Option<Adoption>,
    ) -> Clustering {
        Clustering(Some(Arc::new(Cluster::new(settings, recovered, adoption))))
    }

    /// Changes annotations in the data that this node's cluster has yet to adopt, if there is any.
    pub(crate) fn annotate_adoption(&self, changes: Vec<(AnnotationKey, Option<Arc<str>>)>) {
        if let Some(cluster) = &self.0
            && let Some(adoption) = &mut *cluster.adoption.lock()
        {
            adoption.annotate(changes);
        }
    }

    pub(crate) fn remote_queues(&self) -> Arc<dyn RemoteQueues> {
        match &self.0 {
            Some(cluster) => Arc::clone(cluster) as _,
            None => Arc::new(NoRemoteQueues),
        }
    }

    pub(crate) fn dispatcher(&self) -> Arc<dyn Dispatcher> {
        match &self.0 {
            Some(cluster) => Client::new(cluster, &Arc::default()),
            None => Arc::new(LocalDispatcher),
        }
    }

    pub(crate) fn metadata_log(&self, services: &Arc<Services>) -> Box<dyn MetadataLog> {
        match self.with(services) {
            Some(node) => Box::new(node),
            None => Box::new(JournalLog(Arc::clone(services))),
        }
    }

    pub(crate) fn application(&self, services: &Arc<Services>) -> Option<Arc<dyn Application>> {
        Some(Arc::new(self.with(services)?))
    }

    fn with(&self, services: &Arc<Services>) -> Option<Node> {
        Some(Node { services: Arc::clone(services), cluster: self.0.clone()? })
    }

    pub(crate) fn is_node(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn has_joined(&self) -> bool {
        self.0.as_ref().is_none_or(|cluster| cluster.has_joined())
    }

    /// The number of this node's incarnation, or 0 for a single broker. `None` while the node has not joined.
    pub(crate) fn incarnation(&self) -> Option<u32> {
        let Some(cluster) = &self.0 else { return Some(0) };
        cluster.nodes.load().run.as_ref().map(|(run, _)| run.0).filter(|_| cluster.has_joined())
    }

    /// Whether all nodes can read AMQP 1.0 messages and origin ids.
    pub(crate) fn has_amqp_1_0(&self) -> bool {
        self.0.as_ref().is_none_or(|cluster| cluster.nodes.load().format >= NINTH_FORMAT)
    }

    pub(crate) async fn joined(&self) {
        if let Some(cluster) = &self.0 {
            // The sender lives as long as the cluster, so this cannot fail.
            let _ = cluster.joined.subscribe().wait_for(|joined| *joined).await;
        }
    }

    /// Does the work that is due. Returns when to call again.
    pub(crate) fn run_due(&self, services: &Arc<Services>, now: Time) -> Option<Time> {
        let cluster = self.0.as_ref()?;
        cluster.transactions.held().run_due(&self.with(services)?, now);
        cluster.groups.run_due(services, now);
        cluster.propose_layout();
        let next = cluster.run_due(services, now);
        let is_moving = self.with(services)?.tend_moves(now);
        Some(if is_moving { next.min(now.after_milliseconds(MOVING_TICK)) } else { next })
    }

    pub(crate) fn end_run(&self, now: Time) {
        if let Some(cluster) = &self.0 {
            cluster.proposals.set_log(None);
            cluster.end_connections(now);
        }
    }

    pub(crate) fn advertise(&self, addresses: Vec<String>) {
        self.0.iter().for_each(|cluster| cluster.addresses.set_own(addresses.clone()));
    }

    pub(crate) fn addresses(&self) -> Option<watch::Receiver<NodeAddresses>> {
        Some(self.0.as_ref()?.addresses.subscribe())
    }

    pub(crate) fn map_hash(&self) -> Option<(u64, u64)> {
        Some(self.0.as_ref()?.map.lock().hash())
    }

    pub(crate) fn group_reports(&self) -> Vec<GroupReport> {
        self.0.as_ref().map(|cluster| cluster.group_reports()).unwrap_or_default()
    }

    pub(crate) fn member_reports(&self) -> Vec<MemberReport> {
        self.0.as_ref().map(|cluster| cluster.member_reports()).unwrap_or_default()
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.0.as_ref().is_some_and(|cluster| cluster.is_drained.load(Ordering::SeqCst))
    }

    pub(crate) async fn set_duty(
        &self,
        services: &Arc<Services>,
        name: &str,
        duty: Duty,
    ) -> Result<(), DutyError> {
        self.with(services).ok_or(Unavailable::NotJoined)?.set_duty(name, duty).await
    }

    pub(crate) async fn rebalance(&self, services: &Arc<Services>) -> Result<(), DutyError> {
        self.with(services).ok_or(Unavailable::NotJoined)?.rebalance().await
    }

    pub(crate) async fn back_up(
        &self,
        services: &Arc<Services>,
        folder: &str,
        report: impl FnMut(BackupProgress),
    ) -> Result<(), BackupError> {
        self.with(services).ok_or(BackupError::NotJoined)?.back_up(folder, report).await
    }

    pub(crate) fn prepare_export(&self, services: &Services, number: u64) -> Result<(), BackupError> {
        let store = services.store().ok_or(BackupError::NothingKept)?;
        let Some(cluster) = &self.0 else { return Ok(()) };
        if !cluster.has_joined() {
            return Err(BackupError::NotJoined);
        }
        cluster
            .backup
            .prepare(store, number, None, services.clock().now())
            .map(drop)
            .map_err(BackupError::Export)
    }

    pub(crate) async fn cut_export(&self, services: &Arc<Services>, number: u64) -> Result<(), BackupError> {
        self.with(services).ok_or(BackupError::NotJoined)?.cut_export(number).await
    }

    pub(crate) fn export(&self, services: &Services, number: u64) -> Result<Export, BackupError> {
        let store = services.store().ok_or(BackupError::NothingKept)?;
        match &self.0 {
            Some(cluster) => cluster.backup.export(store, number).map_err(BackupError::Export),
            None => Ok(Export::of_single_broker(store.export())),
        }
    }

    pub(crate) fn cancel_export(&self, number: u64) {
        if let Some(cluster) = &self.0 {
            cluster.backup.cancel(number);
        }
    }

    pub(crate) async fn request_moves(
        &self,
        services: &Arc<Services>,
        host: Option<&str>,
        names: &[String],
    ) -> Result<usize, MoveError> {
        self.with(services).ok_or(MoveError::NoGroups)?.request_moves(host, names).await
    }

    pub(crate) fn check_moves_possible(&self) -> Result<(), MoveError> {
        self.0.as_ref().ok_or(MoveError::NoGroups)?.check_moves_possible()
    }

    pub(crate) fn move_reports(&self, most: usize) -> (usize, Vec<MoveReport>) {
        self.0.as_ref().map(|cluster| cluster.move_reports(most)).unwrap_or_default()
    }

    pub(crate) fn group_commit_seconds(&self) -> Distribution {
        self.0.as_ref().map(|cluster| cluster.group_commit_seconds()).unwrap_or_default()
    }

    pub(crate) fn replica_hashes(&self) -> Vec<ReplicaHashes> {
        self.0.as_ref().map(|cluster| cluster.replica_hashes()).unwrap_or_default()
    }

    pub(crate) fn leave_groups(&self) {
        self.0.iter().for_each(|cluster| cluster.groups.begin_leaving());
    }

    pub(crate) fn has_left_groups(&self, now: Time) -> bool {
        self.0.as_ref().is_none_or(|cluster| cluster.groups.has_left(now))
    }

    pub(crate) async fn figures_caught_up(&self, services: &Services) -> Vec<Arc<str>> {
        let Some(cluster) = &self.0 else { return Vec::new() };
        let until = tokio::time::Instant::now() + FIGURES_PATIENCE;
        // A client expects to see its own acknowledgements, which count only when they are committed.
        for barrier in Vec::from_iter(cluster.groups.committing().iter().map(|peer| peer.call(Call::Barrier)))
        {
            // A slow group must leave time for the statistics of the others.
            let _ = tokio::time::timeout_at(until - FIGURES_PATIENCE / 2, barrier).await;
        }
        copy_led_figures(services);
        let calls: Vec<_> =
            cluster.nodes.load().node_peers().map(|peer| (peer.name(), peer.call(Call::Figures))).collect();
        let mut responded = Vec::new();
        for (name, call) in calls {
            // If a node does not respond, its last statistics are used.
            if let Ok(Ok(_)) = tokio::time::timeout_at(until, call).await {
                responded.push(name);
            }
        }
        responded
    }

    /// Without a majority there is nothing to wait for.
    pub(crate) async fn deletions_known(&self, now: Time) {
        let Some(cluster) = self.0.as_ref().filter(|it| it.nodes.load().has_majority()) else { return };
        let mailbox = Arc::new(Mailbox::default());
        if cluster.proposals.wait_until_known(true, (Arc::clone(&mailbox), now.after_milliseconds(500))) {
            mailbox.next().await;
        }
    }

    fn require_format(&self, format: u32, feature: &str) -> Result<(), Unavailable> {
        let is_possible = self.0.as_ref().is_some_and(|cluster| cluster.nodes.load().format >= format);
        is_possible.then_some(()).ok_or_else(|| Unavailable::Format(feature.to_owned()))
    }

    fn check_searches_possible(&self) -> Result<(), Unavailable> {
        self.require_format(NINTH_FORMAT, "this request about messages")
    }

    async fn call(&self, owner: Owner, call: Call) -> Result<Returned, Refusal> {
        let peer = self.0.as_ref().ok_or(Unavailable::NotJoined)?.nodes.load().peer(owner.place)?;
        peer.call(call).await
    }
}

impl RemoteOperations for Clustering {
    fn operate<'a>(
        &'a self,
        owner: Owner,
        queue: &'a QueueCell,
        operation: &'a Operation,
    ) -> BoxFuture<'a, Result<u64, Refusal>> {
        let call = Call::Operate(queue.host.name().to_string(), queue.name.to_string(), operation.clone());
        Box::pin(async move { Ok(self.call(owner, call).await?.messages) })
    }

    fn groups<'a>(&'a self, owner: Owner, queue: &'a QueueCell) -> BoxFuture<'a, Option<GroupDetails>> {
        let call = Call::Groups(queue.host.name().to_string(), queue.name.to_string());
        Box::pin(async move { self.call(owner, call).await.ok()?.groups })
    }

    fn search(&self, owner: Owner, search: Search) -> BoxFuture<'_, Result<Found, Refusal>> {
        Box::pin(async move {
            self.check_searches_possible()?;
            if search.filter.state == fairlead_kernel::queue::EntryState::Delayed {
                self.require_format(ELEVENTH_FORMAT, "the state 'delayed'")?;
            }
            Ok(*self.call(owner, Call::Search(search.into())).await?.found.ok_or(Unavailable::Leader)?)
        })
    }

    fn discard(&self, owner: Owner, discard: Discard) -> BoxFuture<'_, Result<u64, Refusal>> {
        Box::pin(async move {
            self.check_searches_possible()?;
            match discard.messages {
                Discarded::Listed(_) | Discarded::Below(_) => {}
                Discarded::Waiting { .. } | Discarded::Queue { .. } => {
                    self.require_format(TENTH_FORMAT, "confirm")?
                }
                Discarded::Delayed(..) => self.require_format(ELEVENTH_FORMAT, "the state 'delayed'")?,
            }
            Ok(self.call(owner, Call::Discard(discard.into())).await?.messages)
        })
    }

    fn ask_other_nodes<'a>(
        &'a self,
        query: &'a ClientQuery,
        within: Duration,
    ) -> BoxFuture<'a, Vec<(Arc<str>, Option<Clients>)>> {
        let nodes = self.0.as_ref().map(|cluster| cluster.nodes.load_full()).unwrap_or_default();
        Box::pin(async move {
            let until = tokio::time::Instant::now() + within;

            let peers =
                nodes.node_peers().filter(|peer| nodes.format >= NINTH_FORMAT && query.is_for(&peer.name()));
            let calls: Vec<_> =
                peers.map(|peer| (peer.name(), peer.call(Call::Clients(query.clone())))).collect();
            let mut answers = Vec::new();
            for (name, call) in calls {
                let returned = tokio::time::timeout_at(until, call).await.ok().and_then(Result::ok);
                answers.push((name, returned.and_then(|returned| Some(*returned.clients?))));
            }
            answers
        })
    }

    fn prepared_branches(&self) -> BoxFuture<'_, Result<Vec<BranchReport>, Refusal>> {
        Box::pin(async {
            let Some(cluster) = &self.0 else { return Ok(Vec::new()) };
            let report = |BranchRecord { host, xid, queues, bytes, .. }| BranchReport {
                vhost: host,
                xid,
                queues,
                bytes,
            };
            Ok(prepared_branches(cluster, None).await?.into_iter().map(report).collect())
        })
    }

    fn end_branch<'a>(
        &'a self,
        services: &'a Arc<Services>,
        (host, xid): (&'a str, &'a Xid),
        commit: bool,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(async move {
            let node =
                self.with(services).filter(|node| node.cluster.groups.exist()).ok_or(BranchFault::Unknown)?;
            end_prepared(
                &node,
                (host.into(), xid.clone()),
                Asker::Privileged,
                Some(if commit { Verdict::Commit } else { Verdict::Return }),
            )
            .await
        })
    }
}

/// A cluster together with the components that it works on. The cluster cannot own them, because the queues
/// own it.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) services: Arc<Services>,
    pub(crate) cluster: Arc<Cluster>,
}
