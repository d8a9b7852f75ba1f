//! Proposals about the groups of replicated queues.

use crate::cluster::context::Cluster;
use crate::cluster::map::layout::LayoutChange;
use crate::cluster::map::planner::{Situation, plan};
use crate::cluster::map::{Change, Map, Proposal};
use crate::cluster::settings::Replicate;
use fairlead_kernel::Time;
use parking_lot::Mutex;

/// Milliseconds for which a node of a new cluster waits for the other founders. Queues that it declares
/// before there are groups stay local.
const FOUNDERS_WITHIN: u64 = 5000;

/// The planner's work on this node. Rank: above `Proposals`.
#[derive(Default)]
pub(super) struct Planning(Mutex<State>);

#[derive(Default)]
struct State {
    /// Whether the members or the layout have changed since the planner last ran.
    is_due: bool,
    /// The number of this node's last proposal about the layout.
    proposal: u64,
    /// Until when this node waits for the first groups.
    awaits_groups_until: Time,
}

impl Planning {
    pub(super) fn set_due(&self) {
        self.0.lock().is_due = true;
    }

    pub(super) fn begin(&self, now: Time) {
        *self.0.lock() =
            State { is_due: true, proposal: 0, awaits_groups_until: now.after_milliseconds(FOUNDERS_WITHIN) };
    }

    /// Whether this node should not declare queues yet, because the cluster is about to get its first groups.
    pub(super) fn awaits_groups(&self, cluster: &Cluster, map: &Map, now: Time) -> bool {
        let expects_groups = map.head.names.len() >= 3
            || (cluster.settings.peers >= 3 && now < self.0.lock().awaits_groups_until);
        adds_groups(cluster) && !map.head.layout.has_groups() && expects_groups
    }

    /// Runs the planner if that is due. Every node does so, and the metadata skips all but the first
    /// proposal.
    pub(crate) fn propose_layout(&self, cluster: &Cluster) {
        let mut planning = self.0.lock();
        if !planning.is_due || cluster.proposals.is_pending(planning.proposal) {
            return;
        }
        planning.is_due = false;
        drop(planning);
        let map = cluster.map.lock();
        let situation = situation(cluster, &map);
        if let Some(change) = changed_traits(cluster, &map).or_else(|| plan(&map.head.layout, &situation)) {
            cluster.proposals.propose(&Proposal::new(map.head.version, Change::Layout(change)), None);
            let mut planning = self.0.lock();
            (planning.is_due, planning.proposal) = (true, cluster.proposals.last());
        }
    }
}

pub(super) fn situation(cluster: &Cluster, map: &Map) -> Situation {
    Situation {
        members: map.head.names.keys().copied().collect(),
        living: map.head.living.keys().filter_map(|run| map.head.runs.get(run).copied()).collect(),
        groups_per_node: if adds_groups(cluster) { cluster.settings.groups_per_node() } else { 0 },
        queues: cluster.groups.known.load().groups.iter().map(|(id, it)| (*id, it.queue_count())).collect(),
    }
}

fn adds_groups(cluster: &Cluster) -> bool {
    cluster.settings.replicate != Replicate::None
}

/// The change that gives the metadata the traits of this node's configuration, if it has others.
fn changed_traits(cluster: &Cluster, map: &Map) -> Option<LayoutChange> {
    let own = cluster.nodes().own.filter(|own| map.head.names.contains_key(own))?;
    let traits = &cluster.settings.traits;
    (map.head.layout.traits(own) != traits).then(|| LayoutChange::Traits(own, traits.clone()))
}
