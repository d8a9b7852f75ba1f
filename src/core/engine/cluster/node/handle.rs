//! The interface of a node for the rest of the broker.

use super::Parts;
use super::application::Callbacks;
use super::duties::{DutyError, MemberReport, change_layout, change_of_duty};
use super::planning::situation;
use super::replacement::replace_queues;
use crate::cluster::backup::coordinator::{BackupError, back_up, cut_export};
use crate::cluster::backup::participant::Participant;
use crate::cluster::client::Client;
use crate::cluster::context::Node;
use crate::cluster::link::addresses::NodeAddresses;
use crate::cluster::link::figures::copy_led_figures;
use crate::cluster::link::mailbox::Mailbox;
use crate::cluster::map::Map;
use crate::cluster::map::layout::{Duty, LayoutChange};
use crate::cluster::map::planner::spread_queues;
use crate::cluster::moving::requests::{
    MoveError, MoveReport, check_moves_possible, move_reports, request_moves,
};
use crate::cluster::replication::report::{GroupReport, ReplicaHashes};
use crate::cluster::settings::Replicate;
use crate::cluster::wire::calls::{BackupProgress, Call};
use crate::model::{AnnotationKey, Place};
use crate::services::Services;
use crate::session::Dispatcher;
use crate::store::Distribution;
use fairlead_cluster_api::{Application, NodeId};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{QueueId, Time};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a reader waits for fresh statistics before it uses the last ones.
const FIGURES_PATIENCE: Duration = Duration::from_millis(500);

/// What a broker can do only as a node of a cluster.
#[derive(Clone)]
pub struct NodeHandle {
    pub(super) node: Node,
    pub(super) parts: Arc<Parts>,
}

impl NodeHandle {
    pub(crate) fn new(services: &Arc<Services>, parts: Arc<Parts>) -> NodeHandle {
        NodeHandle {
            node: Node { services: Arc::clone(services), cluster: Arc::clone(&parts.cluster) },
            parts,
        }
    }

    /// The interface for the cluster layer.
    #[must_use]
    pub fn application(&self) -> Arc<dyn Application> {
        Arc::new(Callbacks { node: self.node.clone(), parts: Arc::clone(&self.parts) })
    }

    /// Refuses the requests that wait for the cluster. Call this after the cluster layer has stopped, so that
    /// their connections release the broker.
    pub fn end_run(&self) {
        self.node.cluster.proposals.set_log(None);
        self.parts.server.clients.end_connections(self.node.services.clock().now());
    }

    /// The index of the last log entry that a node has applied, and a hash of its cluster metadata.
    #[must_use]
    pub fn map_hash(&self) -> (u64, u64) {
        self.node.cluster.map.lock().hash()
    }

    /// Sets the addresses at which clients can reach this node. The other nodes learn them.
    pub fn advertise(&self, addresses: Vec<String>) {
        self.parts.addresses.set_own(addresses);
    }

    /// The advertised addresses of this node and of the nodes that it is linked to.
    #[must_use]
    pub fn node_addresses(&self) -> tokio::sync::watch::Receiver<NodeAddresses> {
        self.parts.addresses.subscribe()
    }

    /// The groups of replicated queues, as this node sees them.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupReport> {
        self.parts.replicas.reports(&self.node.cluster)
    }

    /// The members of the cluster.
    #[must_use]
    pub fn members(&self) -> Vec<MemberReport> {
        let head = &self.node.cluster.map.lock().head;
        let report = |(node, name): (&NodeId, &Arc<str>)| MemberReport {
            name: Arc::clone(name),
            traits: head.layout.traits(*node).clone(),
            duty: head.layout.duty(*node),
            differences: self.parts.comparison.differences(name),
        };
        head.names.iter().map(report).collect()
    }

    /// Which queues this node's configuration replicates.
    #[must_use]
    pub fn replicate(&self) -> Replicate {
        self.node.cluster.settings.replicate
    }

    /// Whether an operator has taken this node out of service.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.node.cluster.is_drained.load(Ordering::SeqCst)
    }

    /// Takes a node out of service, or back into it. Returns when every node knows that.
    ///
    /// # Errors
    /// See [`DutyError`].
    pub async fn set_duty(&self, node: &str, duty: Duty) -> Result<(), DutyError> {
        change_layout(&self.node, |map| change_of_duty(map, node, duty)).await
    }

    /// Chooses the leaders by the numbers of their groups' queues, and lets them take over without the usual delay.
    ///
    /// # Errors
    /// See [`DutyError`].
    pub async fn rebalance(&self) -> Result<(), DutyError> {
        let spread = |map: &Map| Ok(spread_queues(map.layout(), &situation(&self.node.cluster, map)));
        change_layout(&self.node, spread).await?;
        change_layout(&self.node, |_| Ok(LayoutChange::Rebalance)).await
    }

    /// Starts to move durable local queues into groups: the named ones of a virtual host, or without names all that
    /// have not asked to be local. Returns how many of them have yet to move.
    ///
    /// # Errors
    /// See [`MoveError`].
    pub async fn replicate_queues(&self, vhost: Option<&str>, names: &[String]) -> Result<usize, MoveError> {
        request_moves(&self.node, vhost, names).await
    }

    /// Replaces the durable queues that only these stopped nodes store with empty queues that have the same settings and
    /// bindings. Returns the virtual host and the name of each.
    ///
    /// # Errors
    /// This node has not joined, or the cluster has no majority. Some queues may have been replaced.
    pub async fn replace_queues(
        &self,
        owners: &BTreeSet<NodeId>,
    ) -> Result<BTreeSet<(Arc<str>, Arc<str>)>, Unavailable> {
        replace_queues(&self.node, owners).await
    }

    /// Checks that queues can move into groups.
    ///
    /// # Errors
    /// The cluster has no groups.
    pub fn check_moves_possible(&self) -> Result<(), MoveError> {
        check_moves_possible(&self.node.cluster.map.lock())
    }

    /// The number of queues that have yet to move into groups, and at most `most` of them.
    #[must_use]
    pub fn moves(&self, most: usize) -> (usize, Vec<MoveReport>) {
        move_reports(&self.node.cluster, most)
    }

    /// Has every node of the cluster copy its data to a subdirectory of `folder` on its own machine. The copies are
    /// consistent with each other, and [`merge_backup`](crate::cluster::merge_backup) restores them.
    ///
    /// # Errors
    /// See [`BackupError`]. The copies that some nodes have finished stay.
    pub async fn back_up(&self, folder: &str, report: impl FnMut(BackupProgress)) -> Result<(), BackupError> {
        back_up(&self.node, &self.parts.server.backup, folder, report).await
    }

    /// Has all nodes of the cluster choose the same moment for their prepared exports.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn cut_export(&self, number: u64) -> Result<(), BackupError> {
        cut_export(&self.node, &self.parts.server.backup, number).await
    }

    /// The times from proposing an entry to applying it, in the groups that this node has led.
    #[must_use]
    pub fn group_commit_seconds(&self) -> Distribution {
        self.parts.replicas.commit_seconds()
    }

    /// Digests of this node's replicas, with which a simulation compares the nodes.
    #[must_use]
    pub fn replica_hashes(&self) -> Vec<ReplicaHashes> {
        self.parts.replicas.hashes()
    }

    /// Begins to hand the groups that this node leads to other nodes. Call this when the connections are
    /// closed.
    pub fn leave_groups(&self) {
        self.parts.replicas.begin_leaving();
    }

    /// Whether the work of [`Self::leave_groups`] is done.
    #[must_use]
    pub fn has_left_groups(&self) -> bool {
        self.parts.replicas.has_left(self.node.services.clock().now())
    }

    pub(crate) fn dispatcher(&self) -> Arc<dyn Dispatcher> {
        Client::new(&self.parts.server.clients, &Arc::default(), None)
    }

    pub(crate) fn backup(&self) -> &Participant {
        &self.parts.server.backup
    }

    /// Changes annotations in the data that the cluster has yet to adopt, if there is any.
    pub(crate) fn annotate_adoption(&self, changes: Vec<(AnnotationKey, Option<Arc<str>>)>) {
        if let Some(adoption) = &mut *self.parts.adoption.0.lock() {
            adoption.annotate(changes);
        }
    }

    pub(crate) fn joined(&self) -> &tokio::sync::watch::Sender<bool> {
        &self.node.cluster.joined
    }

    /// `None` while the node has not joined.
    pub(crate) fn incarnation(&self) -> Option<u32> {
        self.node.cluster.nodes().own_run().map(|run| run.0).filter(|_| self.node.cluster.has_joined())
    }

    /// Whether a queue is on this node or a linked one, or its group has a leader.
    pub(crate) fn reaches(&self, queue: QueueId) -> bool {
        let nodes = self.node.cluster.nodes();
        match nodes.home_of(queue) {
            Some(Place::Group(group)) => self.node.cluster.groups.leader_name(&nodes, group).is_some(),
            Some(Place::Node(node)) => nodes.reaches(node),
            None => true,
        }
    }

    pub(crate) fn run_due(&self, now: Time) -> Time {
        self.parts.run_due(&self.node, now)
    }

    pub(crate) async fn figures_caught_up(&self) -> Vec<Arc<str>> {
        let Node { services, cluster } = &self.node;
        let until = tokio::time::Instant::now() + FIGURES_PATIENCE;
        // A client expects to see its own acknowledgements, which count only when they are committed.
        for barrier in Vec::from_iter(cluster.groups.committing().iter().map(|peer| peer.call(Call::Barrier)))
        {
            // A slow group must leave time for the statistics of the others.
            let _ = tokio::time::timeout_at(until - FIGURES_PATIENCE / 2, barrier).await;
        }
        copy_led_figures(services);
        let calls: Vec<_> =
            cluster.nodes().node_peers().map(|peer| (peer.name(), peer.call(Call::Figures))).collect();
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
        let (cluster, mailbox) = (&self.node.cluster, Arc::new(Mailbox::default()));
        let waiter = (Arc::clone(&mailbox), now.after_milliseconds(500));
        if cluster.nodes().has_majority() && cluster.proposals.wait_until_known(true, waiter) {
            mailbox.next().await;
        }
    }
}
