//! The policies that match a queue, and are overruled by another of the same priority.

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use crate::diagnostics::ties::{self, Tie, count_queues};
use fairlead_kernel::QueueId;
use fairlead_kernel::topology::{Policy, Topology};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

/// The number of ties that a finding names.
const NAMED: usize = 10;

/// The queues of one virtual host that have no tie. They are matched again only when the policies change.
#[derive(Default)]
pub(super) struct Ties {
    policies: Vec<Policy>,
    without_tie: HashSet<QueueId>,
}

impl Ties {
    /// One symptom covers the virtual host, because one tie can affect all its queues.
    pub(super) fn symptom(&mut self, vhost: &Arc<str>, topology: &Topology) -> Option<Symptom> {
        let mut known = std::mem::take(&mut self.without_tie);
        if self.policies != topology.policies() {
            self.policies = topology.policies().to_vec();
            known.clear();
        }
        // Policies are sorted by priority.
        self.policies.windows(2).find(|pair| pair[0].priority == pair[1].priority)?;
        let (mut found, mut affected) = (BTreeMap::new(), 0);
        for queue in topology.queues() {
            let is_new = !known.contains(&queue.id());
            let ties: Vec<_> = if is_new { ties::of_queue(topology, queue).collect() } else { Vec::new() };
            if ties.is_empty() {
                self.without_tie.insert(queue.id());
            } else {
                affected += 1;
            }
            for tie in ties {
                let names = (tie.loser.name.as_str(), tie.winner.name.as_str());
                found.entry(names).or_insert((tie, &**queue.name(), 0)).2 += 1;
            }
        }
        let sentences: Vec<_> = found.values().take(NAMED).map(describe).collect();
        let evidence = [("ties", found.len() as u64), ("queues", affected)];
        let object = Object::new("vhost", vhost, vhost);
        (affected > 0).then(|| Symptom::new(Code::PolicyOverruled, object, sentences.join(" "), &evidence))
    }
}

fn describe((tie, first, count): &(Tie<'_>, &str, u64)) -> String {
    let queues = match count {
        1 => format!("queue '{first}'"),
        _ => format!("{}, such as '{first}'", count_queues(*count)),
    };
    tie.describe(&queues) + "."
}
