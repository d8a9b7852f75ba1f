//! Tests that the cluster simulation is deterministic, covers the intended situations, and detects the
//! injected bugs.

use super::plan::{DataLoss, Plan, Severity};
use super::*;
use fairlead_engine::cluster::Replicate;
use fairlead_journal::backend::simulated::Random;

/// The most seeds that a test tries. A seed can take seconds in a debug build.
const ATTEMPTS: usize = 100;

/// The first seeds with three nodes whose plans suit a test.
fn seeds(suits: impl Fn(&Plan) -> bool) -> impl Iterator<Item = u64> {
    let is_chosen = move |seed: &u64| {
        let plan = Plan::of(*seed, &mut Random::new(*seed));
        plan.nodes == 3 && suits(&plan)
    };
    (0..).filter(is_chosen).take(ATTEMPTS)
}

fn has_only_local_queues(plan: &Plan) -> bool {
    plan.is_harsh() && plan.replicate == Replicate::None
}

fn replicates_from_the_start(plan: &Plan) -> bool {
    plan.replicate == Replicate::Durable && plan.founders == 3 && plan.outdated.is_none()
}

/// An entry is void if it follows a refused one, so two must be in flight.
fn can_have_void_entries(plan: &Plan) -> bool {
    plan.overlaps_small_entries && (1..100).contains(&plan.failing_proposal_one_in)
}

/// Runs seeds until all these kinds of events have occurred.
fn assert_covered(suits: impl Fn(&Plan) -> bool, kinds: &[&str]) {
    let mut missing = kinds.to_vec();
    for seed in seeds(suits) {
        match run(seed, Bug::None, false).result {
            Ok(counts) => missing.retain(|kind| !counts.0.contains_key(kind)),
            Err(violation) => panic!("{violation}; fairlead-sim --cluster --seed {seed} --trace"),
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed has {missing:?}");
}

#[test]
fn seeds_hold_and_go_through_what_they_are_for() {
    let faults =
        ["broken connections", "partition", "one-way cut", "slow link", "pause", "power cut", "exit", "stop"];
    let results = [
        "confirmed",
        "nacked",
        "committed",
        "remote delivery",
        "dead letter",
        "closed",
        "blocked",
        "snapshot",
    ];
    assert_covered(has_only_local_queues, &[faults, results].concat());
}

#[test]
fn groups_outlive_lost_disks() {
    assert_covered(
        |plan| {
            replicates_from_the_start(plan)
                && plan.data_loss == DataLoss::LostDisks
                && can_have_void_entries(plan)
        },
        &["lost disk", "forget", "group snapshot", "replicated delivery", "void entry", "committed branch"],
    );
}

#[test]
fn groups_replace_unreadable_replicas() {
    assert_covered(
        |plan| replicates_from_the_start(plan) && matches!(plan.data_loss, DataLoss::Unreadable(_)),
        &["unreadable disk", "replica removed"],
    );
}

#[test]
fn rolling_restarts_hand_groups_over() {
    assert_covered(
        |plan| replicates_from_the_start(plan) && plan.severity == Severity::Rolling,
        &["handover"],
    );
}

/// In this seed, a leader no longer hears a node that still hears it, and no other replica reaches more nodes.
#[test]
fn a_node_that_a_leader_does_not_hear_stops_being_ready_in_time() {
    run(157, Bug::None, false).result.unwrap_or_else(|violation| panic!("{violation}"));
}

#[test]
fn the_same_seed_gives_the_same_trace_and_another_one_does_not() {
    let mut hashes = std::collections::BTreeSet::new();
    for seed in seeds(|plan| plan.is_harsh() && replicates_from_the_start(plan)).take(2) {
        let (first, second) = (run(seed, Bug::None, true), run(seed, Bug::None, true));
        assert_eq!(
            first.lines.iter().zip(&second.lines).find(|(one, other)| one != other),
            None,
            "seed {seed}"
        );
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert!(hashes.insert(first.hash));
    }
}

/// Whether a seed has what a bug needs in order to show.
fn can_show(bug: Bug, plan: &Plan) -> bool {
    let has_groups = plan.is_harsh() && replicates_from_the_start(plan);
    match bug {
        Bug::UnreadableDropped => has_groups && matches!(plan.data_loss, DataLoss::Unreadable(_)),
        Bug::ChainIgnored => has_groups && can_have_void_entries(plan),
        Bug::RefusalNotLogged | Bug::HorizonIgnored | Bug::TombstoneMissing => {
            has_groups && (1..100).contains(&plan.failing_proposal_one_in)
        }
        Bug::GroupVoteNotSynced
        | Bug::FormerLeaderConfirms
        | Bug::VoidClaimAccepted
        | Bug::GetOvertakes
        | Bug::LateCommitAccepted => has_groups,
        Bug::FeatureIgnored | Bug::CutsIgnored => plan.has_drills,
        _ => has_only_local_queues(plan),
    }
}

/// The seed that has found a rare bug, which is tried first to save the search. A change to the cluster code can make
/// it miss. The test then searches again, and prints the seed that belongs here.
fn known_seed(bug: Bug) -> Option<u64> {
    match bug {
        Bug::ChainIgnored | Bug::VoidClaimAccepted => Some(9),
        Bug::FeatureIgnored => Some(10),
        Bug::EndlessLease => Some(21),
        Bug::LateCommitAccepted => Some(43),
        Bug::HorizonIgnored | Bug::TombstoneMissing => Some(50),
        Bug::CutsIgnored => Some(52),
        Bug::LossConfirmed => Some(62),
        Bug::FormerLeaderConfirms => Some(69),
        Bug::RefusalNotLogged => Some(520),
        Bug::VoteForgotten => Some(307),
        _ => None,
    }
}

/// Checks that these invariants find all the bugs that are planted for them.
fn assert_bugs_are_found(invariants: &[&str]) {
    for (bug, invariant) in Bug::ALL.into_iter().filter(|(_, invariant)| invariants.contains(invariant)) {
        let finds =
            |seed: &u64| run(*seed, bug, false).result.is_err_and(|found| found.invariant == invariant);
        let Some(seed) = known_seed(bug).into_iter().chain(seeds(|plan| can_show(bug, plan))).find(finds)
        else {
            panic!("{invariant} does not find {bug:?}")
        };
        println!("{invariant} finds {bug:?} in seed {seed}");
    }
}

#[test]
fn bugs_are_found_by_agreed_and_elected() {
    assert_bugs_are_found(&["agreed", "elected"]);
}

#[test]
fn bugs_are_found_by_quorum() {
    assert_bugs_are_found(&["quorum"]);
}

#[test]
fn bugs_are_found_by_kept() {
    assert_bugs_are_found(&["kept"]);
}

#[test]
fn bugs_are_found_by_once_and_order() {
    assert_bugs_are_found(&["once", "order"]);
}

#[test]
fn bugs_are_found_by_holders() {
    assert_bugs_are_found(&["holders"]);
}

#[test]
fn bugs_are_found_by_visible_and_placed() {
    assert_bugs_are_found(&["visible", "placed"]);
}

#[test]
fn bugs_are_found_by_tokens() {
    assert_bugs_are_found(&["tokens"]);
}

#[test]
fn bugs_are_found_by_features_and_ready() {
    assert_bugs_are_found(&["features", "ready"]);
}
