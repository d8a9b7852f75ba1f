//! Callbacks from the cluster layer: Raft log entries, snapshots, the start of an incarnation, and new links.

use super::Parts;
use super::duties::follow_duty;
use super::open_link::OpenLink;
use crate::cluster::context::Node;
use crate::cluster::map::adoption::ADOPTED_RUN;
use crate::cluster::map::{Change, Map};
use crate::cluster::transaction::held_parts::RecoveredParts;
use crate::lifecycle::Startup;
use crate::runtime::counters::Counter;
use crate::store::group::RecoveredGroup;
use fairlead_cluster_api::replication::{GroupId, Replication};
use fairlead_cluster_api::{Agreed, AgreedLog, Application, Link, NodeId, RunId, Unreadable};
use fairlead_kernel::Time;
use fairlead_kernel::session::CloseReason;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(super) struct Callbacks {
    pub(super) node: Node,
    pub(super) parts: Arc<Parts>,
}

impl Callbacks {
    fn follow_layout(&self, map: &Map, recovered: BTreeMap<GroupId, RecoveredGroup>) {
        let Node { services, cluster } = &self.node;
        let living = map.head.living.keys().copied().filter(|run| map.head.runs.contains_key(run)).collect();
        let last_run = map.head.runs.last_key_value().map_or(RunId::NONE, |(run, _)| *run);
        let (scope, timeout) = (self.node.link_scope(), cluster.settings.node_timeout);
        let added = cluster.groups.follow(scope, map.layout(), (living, last_run), timeout);
        self.parts.replicas.add(&self.node, added, recovered);
        cluster.groups.tick_all();
        follow_duty(&self.node, map.layout());
        self.parts.planning.set_due();
        services.runtime().janitor().wake();
    }

    /// Publish the map's runs and names. If this process's run has ended, its clients have lost their queues.
    fn follow_runs(&self, map: &Map) {
        let oldest_run = map.head.living.keys().next().copied();
        self.node.cluster.links.change_nodes(|nodes| {
            let known = nodes.runs.last().map_or(RunId(0), |(run, _)| *run);
            let runs =
                map.head.runs.get_key_value(&ADOPTED_RUN).into_iter().chain(map.head.runs.range(known..));
            runs.for_each(|(run, node)| nodes.runs.insert_mut(*run, *node));
            nodes.names.clone_from(&map.head.names);
            nodes.oldest_run = oldest_run;
        });
        self.node.services.runtime().set_cluster_format(map.head.format.unwrap_or(0));
        if self.own_run() != oldest_run {
            self.node.services.hosts().clear_histories();
        }
        if self.own_run().is_some_and(|run| !map.head.living.contains_key(&run)) {
            self.node.cluster.links.change_nodes(|nodes| nodes.run = None);
            self.node.cluster.joined.send_replace(false);
            self.node.cluster.proposals.set_log(None);
            let reason =
                CloseReason::NodeLost("this node was disconnected from its cluster for too long".to_owned());
            self.node.services.connections().close_open(&reason);
        }
    }

    /// Begins the work of this process's run. The first run also registers the queues of the journal.
    fn take_part(&self, map: &Map) {
        let Node { services, cluster } = &self.node;
        if let (Some(store), Some(node)) = (services.store(), cluster.nodes().own) {
            store.record_node(node);
        }
        let mut recovered = self.parts.recovered.lock().take();
        self.parts.planning.begin(services.clock().now());
        self.follow_layout(
            map,
            recovered.as_mut().map(|it| std::mem::take(&mut it.groups)).unwrap_or_default(),
        );
        if let Some(mut recovered) = recovered {
            let parts = RecoveredParts::take_from(&mut recovered);
            self.parts.server.clients.moving.follow(cluster, services, map);
            self.parts.follower.align(services, map);
            Startup(services).register_queues(recovered);
            self.parts.server.clients.transactions.held.restore(services, parts);
            self.parts.follower.following.store(true, Ordering::Release);
        }
        self.parts.follower.delete_missing_queues(services);
        self.parts.declaring.declare_soon(&self.node);
    }

    /// Continues a run that has waited for its adoption to be applied.
    fn follow_adoption(&self, map: &Map) -> Result<(), Unreadable> {
        if self.parts.adoption.end(map)? && self.own_run().is_some() {
            self.take_part(map);
        }
        Ok(())
    }

    fn own_run(&self) -> Option<RunId> {
        self.node.cluster.nodes().own_run()
    }

    /// The number of this run's last proposal that the map has had.
    fn own_number(&self, map: &Map) -> u64 {
        self.own_run().and_then(|run| map.head.living.get(&run).copied()).unwrap_or(0)
    }
}

impl Application for Callbacks {
    fn check_identity(&self, node: NodeId, is_member: bool) -> Result<(), String> {
        let recorded = self.node.services.store().and_then(|store| store.node());
        if let Some(adoption) = &mut *self.parts.adoption.0.lock() {
            adoption.node = node;
            if self.node.cluster.settings.adopt {
                return Ok(());
            }
            if !is_member {
                return Err("the journal has the data of a single broker; no message was changed: set \
                    `cluster.adopt: true` to make it the first node of a new cluster"
                    .to_owned());
            }
        }
        let recovered = self.parts.recovered.lock();
        let mut queues = recovered.iter().flat_map(|recovered| recovered.queues.keys());
        let owner = match recorded {
            Some(owner) if owner == node => return Ok(()),
            Some(NodeId(0)) => "a single broker".to_owned(),
            Some(NodeId(owner)) => format!("node {owner:016x}"),
            // The journal records no identity. A single broker numbers its queues from 1.
            None if !queues.any(|id| !is_member || RunId::of_number(id.0) == RunId(0)) => return Ok(()),
            None => "a single broker or another node".to_owned(),
        };
        Err(format!(
            "the journal belongs to {owner}, but the `cluster` directory belongs to node {:016x}; \
             no message was changed: \
             restore both directories from one copy, or empty the data directory to join as a new node",
            node.0
        ))
    }

    fn is_adopting(&self) -> bool {
        self.parts.adoption.0.lock().is_some()
    }

    fn set_replication(&self, replication: Arc<dyn Replication>) {
        self.node.cluster.tasks.set_replication(replication);
    }

    fn durable_position(&self) -> u64 {
        self.node.services.store().map_or(0, |store| store.durable().0)
    }

    fn time(&self) -> Option<Duration> {
        let clock = self.node.services.clock();
        (!clock.is_simulated()).then(|| clock.now().since(Time(0)))
    }

    fn follow_time(&self, time: Option<Duration>) {
        self.node.services.clock().follow_cluster(time.map(|time| Time(0).after(time)));
    }

    fn check_removal(&self, node: NodeId) -> Result<(), String> {
        self.node.cluster.groups.check_removal(&self.node.cluster.nodes(), node)
    }

    fn apply(&self, index: u64, agreed: Agreed<'_>) -> Result<(), Unreadable> {
        let Node { services, cluster } = &self.node;
        let mut map = cluster.map.lock();
        let changes = map.apply(index, agreed)?;
        cluster.proposals.applying(index);
        self.parts.replicas.set_metadata_version(map.head.version);
        if !matches!(agreed, Agreed::Change(..)) || matches!(changes[..], [Change::Adoption(_)]) {
            self.follow_runs(&map);
        }
        if self.parts.follower.is_following()
            && (!matches!(agreed, Agreed::Change(..)) || matches!(changes[..], [Change::Layout(_)]))
        {
            self.follow_layout(&map, BTreeMap::new());
        }
        if self.parts.follower.is_following() {
            self.parts.follower.end_closings(&self.node, &map);
        }
        let mut last = None;
        for change in changes.into_iter().filter(|_| self.parts.follower.is_following()) {
            last = Some(self.parts.follower.follow(services, &map, change));
        }
        if self.parts.follower.is_following() {
            self.parts.server.clients.moving.follow(cluster, services, &map);
        }
        let decided =
            cluster.proposals.applied(map.head.version, self.own_number(&map), last.as_ref()) as u64;
        services.counters().add(Counter::MetadataProposals, decided);
        if last.is_none() {
            services.counters().add(Counter::MetadataProposalsSkipped, decided);
        }
        self.follow_adoption(&map)?;
        if self.parts.declaring.is_due() {
            services.runtime().janitor().wake();
        }
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.node.cluster.map.lock().snapshot()
    }

    fn restore(&self, snapshot: &[u8]) -> Result<(), Unreadable> {
        let Node { services, cluster } = &self.node;
        let mut map = cluster.map.lock();
        *map = Map::restore(snapshot)?;
        cluster.proposals.applying(map.head.index);
        self.parts.replicas.set_metadata_version(map.head.version);
        self.follow_runs(&map);
        if self.parts.follower.is_following() {
            self.follow_layout(&map, BTreeMap::new());
            self.parts.follower.end_closings(&self.node, &map);
            self.parts.follower.align(services, &map);
            self.parts.server.clients.moving.follow(cluster, services, &map);
            self.parts.follower.delete_missing_queues(services);
        }
        cluster.proposals.applied(map.head.version, self.own_number(&map), None);
        self.follow_adoption(&map)
    }

    fn begin(&self, run: RunId, log: Arc<dyn AgreedLog>) {
        let Node { services, cluster } = &self.node;
        let map = cluster.map.lock();
        services.queues().registry().continue_at(run.first_number());
        services.connections().continue_at(run.first_number());
        services.queues().continue_transactions_at(run.first_number());
        cluster.links.change_nodes(|nodes| {
            nodes.own = map.head.runs.get(&run).copied();
            nodes.run = Some((run, Arc::clone(&log)));
        });
        cluster.proposals.set_log(Some(log));
        if !self.parts.adoption.propose(&cluster.proposals, &map) {
            self.take_part(&map);
        }
    }

    fn known_everywhere(&self, index: u64) {
        self.node.cluster.proposals.known_everywhere(index);
        self.parts.replicas.metadata_is_known();
        self.node
            .cluster
            .proposals
            .release(self.node.cluster.nodes().is_cut_off(), self.node.services.clock().now());
    }

    fn open_link(&self, peer: RunId) -> Arc<dyn Link> {
        Arc::new(OpenLink::new(&self.node, &self.parts, peer))
    }
}
