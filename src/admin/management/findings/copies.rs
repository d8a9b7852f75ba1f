//! Queues that have fewer copies than `cluster.replicate` asks for.

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use crate::AppState;
use fairlead_engine::cluster::{GroupReport, REPLICAS, Replicate};
use fairlead_engine::report::QueueReport;
use std::collections::BTreeMap;

const REPLICATE: &str = "Run `fairlead ctl cluster replicate`. A queue that should stay local needs the argument \
    x-quorum-initial-group-size: 1, or another cluster.replicate.";

/// The copies that the cluster's queues have, and should have.
#[derive(Hash)]
pub(super) struct Copies {
    /// The intact voters of each group.
    groups: BTreeMap<u8, usize>,
    wanted: Replicate,
}

impl Copies {
    pub(super) fn of(state: &AppState, groups: &[GroupReport]) -> Copies {
        let voters = |group: &GroupReport| group.replicas.iter().filter(|it| it.voter && !it.damaged).count();
        // A cluster that has never had three nodes replicates nothing.
        let cluster = state.options.cluster.as_ref().filter(|_| !groups.is_empty());
        Copies {
            groups: groups.iter().map(|group| (group.id, voters(group))).collect(),
            wanted: cluster.map_or(Replicate::None, |cluster| cluster.replicate()),
        }
    }

    pub(super) fn symptom(&self, queue: &QueueReport) -> Option<Symptom> {
        let copies = queue.group.map_or(Some(1), |group| self.groups.get(&group).copied())?;
        (copies < REPLICAS && self.wanted.applies_to(&queue.settings)).then(|| {
            let summary = match (queue.group, copies) {
                (None, _) => "The queue is not replicated, so it is lost with the disk of its node.",
                (Some(_), 2) => "The queue has only two replicas, so the failure of either node stops it.",
                (Some(_), _) => "The queue has only one replica, so it is lost with the disk of that node.",
            };
            let object = Object::new("queue", &queue.vhost, &queue.name);
            Symptom::new(Code::TooFewCopies, object, summary, &[("copies", copies as u64)])
                .with_action(queue.group.is_none().then_some(REPLICATE))
        })
    }
}
