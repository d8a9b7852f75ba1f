//! Finds the policies that match a queue, but lose to another of the same priority. Only their names decide that, so it
//! is rarely intended.

use super::settings::policies;
use fairlead_kernel::topology::{Policy, PolicyKind, QueueRecord, Topology};

/// Two policies of the same kind and priority that match one queue.
pub(crate) struct Tie<'t> {
    pub(crate) winner: &'t Policy,
    pub(crate) loser: &'t Policy,
}

impl Tie<'_> {
    /// A sentence without its full stop. `queues` names the queues that it is about.
    pub(crate) fn describe(&self, queues: &str) -> String {
        let kind = if self.loser.kind() == PolicyKind::Regular { "Policy" } else { "Operator policy" };
        format!(
            "{kind} '{}' has no effect on {queues}, because '{}' has the same priority and its name sorts first",
            self.loser.name, self.winner.name
        )
    }
}

/// The ties that the queue's policy and its operator policy have won.
pub(crate) fn of_queue<'t>(topology: &'t Topology, queue: &'t QueueRecord) -> impl Iterator<Item = Tie<'t>> {
    policies(topology, queue).into_iter().flatten().flat_map(move |winner| {
        let rivals = topology.policies().iter().filter(move |it| {
            (it.kind(), it.priority) == (winner.kind(), winner.priority) && it.name > winner.name
        });
        let losers = rivals.filter(|it| it.applies_to_queue(queue.name(), queue.settings()));
        losers.map(move |loser| Tie { winner, loser })
    })
}

/// A number of queues with its noun.
pub(crate) fn count_queues(count: u64) -> String {
    if count == 1 { "1 queue".to_owned() } else { format!("{count} queues") }
}
