//! Proposals about the groups of replicated queues.

use crate::cluster::context::Cluster;
use crate::cluster::map::layout::{LayoutChange, Traits};
use crate::cluster::map::planner::{Situation, plan};
use crate::cluster::map::{Change, Map, Proposal};
use crate::cluster::settings::Replicate;
use fairlead_kernel::Time;
use parking_lot::Mutex;
use std::time::Duration;

/// Milliseconds for which a node of a new cluster waits for the other founders. Queues that it declares
/// before there are groups stay local.
const FOUNDERS_WITHIN: u64 = 5000;
/// A node seems ahead for a moment when it reads delayed heartbeats.
const AHEAD_FOR: Duration = Duration::from_secs(2);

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
    ahead_since: Option<Time>,
    /// Whether this node's clock has been ahead for so long that other nodes should be preferred as leaders.
    is_ahead: bool,
}

impl Planning {
    pub(super) fn set_due(&self) {
        self.0.lock().is_due = true;
    }

    pub(super) fn begin(&self, now: Time) {
        let awaits_groups_until = now.after_milliseconds(FOUNDERS_WITHIN);
        *self.0.lock() = State { is_due: true, awaits_groups_until, ..State::default() };
    }

    /// Whether this node should not declare queues yet, because the cluster is about to get its first groups.
    pub(super) fn awaits_groups(&self, cluster: &Cluster, map: &Map, now: Time) -> bool {
        let expects_groups = map.head.names.len() >= 3
            || (cluster.settings.peers >= 3 && now < self.0.lock().awaits_groups_until);
        adds_groups(cluster) && !map.head.layout.has_groups() && expects_groups
    }

    /// Runs the planner if that is due. Every node does so, and the metadata skips all but the first
    /// proposal.
    pub(crate) fn propose_layout(&self, cluster: &Cluster, now: Time) {
        let nodes = cluster.nodes();
        let seems_ahead = nodes.own.and_then(|own| nodes.isolation(own)).is_some_and(|it| it.is_ahead);
        let mut planning = self.0.lock();
        planning.ahead_since = seems_ahead.then(|| planning.ahead_since.unwrap_or(now));
        let is_ahead = planning.ahead_since.is_some_and(|since| now.since(since) >= AHEAD_FOR);
        planning.is_due |= std::mem::replace(&mut planning.is_ahead, is_ahead) != is_ahead;
        if !planning.is_due || cluster.proposals.is_pending(planning.proposal) {
            return;
        }
        planning.is_due = false;
        drop(planning);
        let map = cluster.map.lock();
        let situation = situation(cluster, &map);
        if let Some(change) =
            changed_traits(cluster, &map, is_ahead).or_else(|| plan(&map.head.layout, &situation))
        {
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

/// The change that gives the metadata the traits of this node, if it has others.
fn changed_traits(cluster: &Cluster, map: &Map, is_ahead: bool) -> Option<LayoutChange> {
    let own = cluster.nodes().own.filter(|own| map.head.names.contains_key(own))?;
    let configured = cluster.settings.traits.clone();
    let traits = Traits { avoids_leading: configured.avoids_leading || is_ahead, ..configured };
    (*map.head.layout.traits(own) != traits).then_some(LayoutChange::Traits(own, traits))
}
