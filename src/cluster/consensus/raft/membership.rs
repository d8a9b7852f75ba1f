//! Changes the members of a group.
//!
//! openraft's `change_membership` skips the joint configuration when the majorities intersect, but the proof in
//! `docs/internals/lease-safety.md` needs it. It can also join three sets of voters, which followers refuse.

use std::collections::BTreeSet;

use openraft::Precondition;
use openraft::async_runtime::WatchReceiver;

use super::either::Raft;
use super::types::{Membership, Payload};
use crate::{Error, Members, refused};

/// Takes one step towards these members: it adds learners, or else changes the voters, or else removes learners.
pub async fn step(
    raft: &Raft,
    from: &Members,
    voters: BTreeSet<u64>,
    nodes: &BTreeSet<u64>,
) -> Result<(), Error> {
    let mut last = *raft.metrics().borrow_watched().membership_config.log_id();
    if last.map_or(0, |id| id.index) != from.index {
        return Err(refused("the members have changed"));
    }
    for membership in entries(from, voters, nodes) {
        let unchanged = [Precondition::LastMembershipLogId { last_membership_log_id: last }];
        let written = raft.append_membership(membership, Payload::Blank, unchanged).await;
        last = Some(written.map_err(refused)?.log_id);
    }
    Ok(())
}

/// The entries of one step. Each shares a set of voters with the one before it.
fn entries(from: &Members, voters: BTreeSet<u64>, nodes: &BTreeSet<u64>) -> Vec<Membership> {
    let current = from.voters.last().cloned().unwrap_or_default();
    let (goal, nodes) = if !nodes.is_subset(&from.nodes) {
        (current.clone(), &from.nodes | nodes)
    } else if from.voters != std::slice::from_ref(&voters) {
        (voters, from.nodes.clone())
    } else {
        (voters, nodes.clone())
    };
    let joint = (!from.voters.contains(&goal)).then(|| vec![current, goal.clone()]);
    let sets = joint.into_iter().chain([vec![goal]]);
    sets.map(|sets| Membership::new_with_defaults(sets, nodes.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sets(sets: &[&[u64]]) -> Vec<BTreeSet<u64>> {
        sets.iter().map(|set| set.iter().copied().collect()).collect()
    }

    fn path(from: &[&[u64]], goal: &[u64]) -> Vec<Vec<BTreeSet<u64>>> {
        let from = Members { index: 1, voters: sets(from), nodes: (1..=5).collect() };
        let goal: BTreeSet<u64> = goal.iter().copied().collect();
        entries(&from, goal.clone(), &goal).iter().map(|entry| entry.get_joint_config().clone()).collect()
    }

    #[test]
    fn even_one_new_voter_needs_a_joint_configuration() {
        assert_eq!(path(&[&[1, 2]], &[1, 2, 3]), [sets(&[&[1, 2], &[1, 2, 3]]), sets(&[&[1, 2, 3]])]);
    }

    #[test]
    fn an_interrupted_change_never_leads_to_three_sets() {
        let joint: &[&[u64]] = &[&[1, 2, 3], &[1, 2, 4]];
        assert_eq!(path(joint, &[1, 4, 5]), [sets(&[&[1, 2, 4], &[1, 4, 5]]), sets(&[&[1, 4, 5]])]);
        assert_eq!(path(joint, &[1, 2, 3]), [sets(&[&[1, 2, 3]])]);
        // Node 6 becomes a learner first.
        assert_eq!(path(joint, &[1, 2, 6]), [sets(&[&[1, 2, 4]])]);
    }
}
