//! What a seed chooses before its cluster starts.

use super::model::NUMBERING;
use fairlead_engine::cluster::{Replicate, Traits};
use fairlead_journal::backend::simulated::Random;

/// Which faults a seed has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    /// All faults are too short to cost a client anything.
    Mild,
    /// The only faults are graceful restarts of one node at a time.
    Rolling,
    Harsh,
}

/// How a seed loses stored data. Both kinds together could destroy two replicas of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataLoss {
    None,
    /// Nodes lose their disks, one at a time.
    LostDisks,
    /// The disk of this node fails to read at times.
    Unreadable(usize),
}

/// Times are in milliseconds.
#[derive(Debug)]
pub(crate) struct Plan {
    pub nodes: usize,
    /// The nodes that bootstrap the cluster. A further one joins later.
    pub founders: usize,
    /// The node whose first process does not offer the cluster format of groups.
    pub outdated: Option<usize>,
    pub severity: Severity,
    pub data_loss: DataLoss,
    pub replicate: Replicate,
    /// The bytes of applied entries that a replica keeps for others.
    pub retention: Option<usize>,
    /// `None` is the number that real clusters have. Fewer groups make a seed faster, and put more queues into each.
    pub groups_per_node: Option<usize>,
    /// Whether two small entries can be in flight, as large ones are in real clusters.
    pub overlaps_small_entries: bool,
    /// One in so many proposals of a group's leader fails. 0 is never.
    pub failing_proposal_one_in: u64,
    /// Whether the nodes are in zones and the last founder avoids leading, so that replicas and leaders have to move.
    has_traits: bool,
    /// The node for all shared queues.
    pub place: Option<usize>,
    /// The exchange that queues are bound to.
    pub exchange: &'static str,
    pub node_timeout: u64,
    pub link_window: usize,
    pub snapshot_every: u64,
    pub actions: u64,
    pub fault_one_in: u64,
    /// Whether the scenarios of `drills` follow the actions, which are then few.
    pub has_drills: bool,
    /// Whether the journals are scrubbed every second. Otherwise that begins after a minute.
    pub scrubs_often: bool,
}

impl Plan {
    pub fn of(seed: u64, random: &mut Random) -> Plan {
        let nodes = [2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5][random.below(12) as usize];
        let severity = match random.below(8) {
            0 => Severity::Mild,
            1 if nodes > 2 => Severity::Rolling,
            _ => Severity::Harsh,
        };
        let is_harsh = severity == Severity::Harsh;
        let grows = is_harsh && (nodes == 4 || (nodes == 3 && random.one_in(10)));
        let plan = Plan {
            nodes,
            founders: nodes - usize::from(grows),
            outdated: (severity != Severity::Mild && random.one_in(10)).then_some(1),
            severity,
            data_loss: match random.below(4) {
                0 if is_harsh && nodes > 2 => DataLoss::LostDisks,
                1 if is_harsh => DataLoss::Unreadable(random.below(nodes as u64) as usize),
                _ => DataLoss::None,
            },
            replicate: match random.below(10) {
                0 => Replicate::None,
                1 => Replicate::Quorum,
                _ => Replicate::Durable,
            },
            retention: [Some(0), Some(4 << 10), None][random.below(3) as usize],
            groups_per_node: (!seed.is_multiple_of(9)).then_some(1),
            overlaps_small_entries: seed % 4 == 1,
            failing_proposal_one_in: if is_harsh { [0, 30, 200][random.below(3) as usize] } else { 0 },
            has_traits: is_harsh && seed.is_multiple_of(5),
            place: random.one_in(8).then_some(0),
            exchange: if seed % 4 == 3 { NUMBERING } else { "amq.direct" },
            node_timeout: if !is_harsh || random.one_in(6) { 15_000 } else { 4_000 },
            link_window: if random.one_in(3) { 2 << 10 } else { 8 << 20 },
            snapshot_every: [4, 16, 4096][random.below(3) as usize],
            actions: 300 + random.below(500),
            fault_one_in: 25 + random.below(75),
            has_drills: false,
            scrubs_often: false,
        };
        let replicates = nodes > 2 && plan.replicate == Replicate::Durable;
        let has_drills = is_harsh && replicates && seed % 7 == 3;
        Plan { has_drills, actions: if has_drills { plan.actions / 10 } else { plan.actions }, ..plan }
    }

    pub fn traits(&self, node: usize) -> Traits {
        let zone = self.has_traits.then(|| (node / 2).to_string());
        Traits { zone, avoids_leading: self.has_traits && node + 1 == self.founders }
    }

    pub fn is_mild(&self) -> bool {
        self.severity == Severity::Mild
    }

    pub fn is_harsh(&self) -> bool {
        self.severity == Severity::Harsh
    }

    /// Whether the cluster has groups once all nodes have joined.
    pub fn replicates(&self) -> bool {
        self.nodes > 2 && self.replicate != Replicate::None
    }
}
