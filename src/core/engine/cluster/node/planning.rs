//! Proposals about the groups of replicated queues, and how this node follows the agreed layout.

use super::Node;
use crate::cluster::Cluster;
use crate::cluster::format::NINTH_FORMAT;
use crate::cluster::group::placement::Replicate;
use crate::cluster::map::layout::LayoutChange;
use crate::cluster::map::planner::{Situation, plan};
use crate::cluster::map::{Change, Map, Proposal};
use crate::store::group::{QueueHead, RecoveredGroup};
use fairlead_cluster_api::RunId;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::topology::TopologyCommand;
use fairlead_kernel::{QueueId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Milliseconds for which a node of a new cluster waits for the other founders. Queues that it declares
/// before there are groups stay local.
const FOUNDERS_WITHIN: u64 = 5000;

/// The planner's work on this node.
#[derive(Default)]
pub(crate) struct Planning {
    /// Whether the members or the layout have changed since the planner last ran.
    is_due: bool,
    /// The number of this node's last proposal about the layout.
    proposal: u64,
    /// Until when this node waits for the first groups.
    awaits_groups_until: Time,
}

impl Node {
    pub(super) fn follow_layout(&self, map: &Map, recovered: BTreeMap<GroupId, RecoveredGroup>) {
        let living = map.head.living.keys().copied().filter(|run| map.head.runs.contains_key(run)).collect();
        let last_run = map.head.runs.last_key_value().map_or(RunId::NONE, |(run, _)| *run);
        self.cluster.groups.follow(self, &map.head.layout, (living, last_run), recovered);
        self.follow_duty(&map.head.layout);
        self.cluster.planning.lock().is_due = true;
        self.services.runtime().janitor().wake();
    }
}

impl Cluster {
    fn adds_groups(&self, map: &Map) -> bool {
        self.settings.replicate != Replicate::None && map.head.format() >= NINTH_FORMAT
    }

    pub(super) fn begin_planning(&self, now: Time) {
        *self.planning.lock() = Planning {
            is_due: true,
            proposal: 0,
            awaits_groups_until: now.after_milliseconds(FOUNDERS_WITHIN),
        };
    }

    /// Whether this node should not declare queues yet, because the cluster is about to get its first groups.
    pub(super) fn awaits_groups(&self, map: &Map, now: Time) -> bool {
        let expects_groups = map.head.names.len() >= 3
            || (self.settings.peers >= 3 && now < self.planning.lock().awaits_groups_until);
        self.adds_groups(map) && !map.head.layout.has_groups() && expects_groups
    }

    /// The change that gives the metadata the traits of this node's configuration, if it has others.
    fn changed_traits(&self, map: &Map) -> Option<LayoutChange> {
        let own = self
            .nodes
            .load()
            .own
            .filter(|own| map.head.format() >= NINTH_FORMAT && map.head.names.contains_key(own))?;
        let traits = &self.settings.traits;
        (map.head.layout.traits(own) != traits).then(|| LayoutChange::Traits(own, traits.clone()))
    }

    /// Runs the planner if that is due. Every node does so, and the metadata skips all but the first
    /// proposal.
    pub(crate) fn propose_layout(&self) {
        let mut planning = self.planning.lock();
        if !planning.is_due || self.proposals.is_pending(planning.proposal) {
            return;
        }
        planning.is_due = false;
        drop(planning);
        let map = self.map.lock();
        let situation = Situation {
            members: map.head.names.keys().copied().collect(),
            living: map.head.living.keys().filter_map(|run| map.head.runs.get(run).copied()).collect(),
            groups_per_node: if self.adds_groups(&map) { self.groups_per_node() } else { 0 },
            moves_replicas: map.head.format() >= NINTH_FORMAT,
        };
        if let Some(change) = self.changed_traits(&map).or_else(|| plan(&map.head.layout, &situation)) {
            self.proposals.propose(&Proposal::new(map.head.version, Change::Layout(change)), None);
            let mut planning = self.planning.lock();
            (planning.is_due, planning.proposal) = (true, self.proposals.last());
        }
    }

    /// Proposes a replica's report, unless the metadata cannot take it now. The replica repeats it.
    pub(crate) fn report_to_layout(&self, change: LayoutChange) {
        if self.nodes.load().has_majority() && self.proposals.check_room().is_ok() {
            self.proposals.propose(&Proposal::of_fact(Change::Layout(change)), None);
        }
    }

    /// Removes a replicated queue from the metadata, after its group has deleted it.
    pub(crate) fn propose_removal(&self, id: QueueId, head: &QueueHead) {
        let commands = vec![TopologyCommand::DeleteQueue { id, name: Arc::clone(&head.name) }];
        self.proposals.propose(&Proposal::of_fact(Change::Topology(Arc::clone(&head.host), commands)), None);
    }
}
