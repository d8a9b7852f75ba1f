//! Tests that the simulation of devices is deterministic, covers the intended situations, and detects the planted bugs.

use super::*;

/// The first short seeds with at most three nodes whose plans suit a test.
fn seeds(suits: impl Fn(&Plan) -> bool) -> impl Iterator<Item = u64> {
    let is_chosen = move |seed: &u64| {
        let plan = plan_of(*seed, &mut Random::new(*seed));
        plan.nodes <= 3 && plan.is_harsh() && plan.actions < 250 && suits(&plan)
    };
    (0..).filter(is_chosen).take(20)
}

fn has_one_place(plan: &Plan) -> bool {
    !replicates_sessions(plan) && plan.place.is_some()
}

/// Runs seeds until all kinds of faults and exchanges have occurred.
fn assert_covered(suits: impl Fn(&Plan) -> bool) {
    let faults = ["exit", "power cut", "partition", "pause", "moved", "second connection", "dismissed"];
    let exchanges = [
        "resumed session",
        "repeated publish",
        "ignored duplicate",
        "completed",
        "receipt",
        "job",
        "retained value",
    ];
    let mut missing = [&faults[..], &exchanges].concat();
    for seed in seeds(suits) {
        match run(seed, Bug::None, false).result {
            Ok(counts) => missing.retain(|kind| !counts.0.contains_key(kind)),
            Err(violation) => panic!("{violation}; fairlead-sim --devices --seed {seed} --trace"),
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed has {missing:?}");
}

#[test]
fn replicated_sessions_survive_faults() {
    assert_covered(replicates_sessions);
}

#[test]
fn sessions_on_one_node_survive_faults() {
    assert_covered(has_one_place);
}

/// A session first uses QoS 2 on another node than that of its queue, which then loses power.
#[test]
fn an_unreplicated_session_survives_a_power_cut_of_its_node() {
    assert_eq!(run(140, Bug::None, false).result.err().map(|it| it.to_string()), None);
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in seeds(has_one_place).take(1) {
        assert_eq!(run(seed, Bug::None, false).hash, run(seed, Bug::None, false).hash);
    }
}

#[test]
fn every_bug_is_found() {
    for (bug, invariant) in Bug::ALL {
        let finds = |seed| run(seed, bug, false).result.is_err_and(|found| found.invariant == invariant);
        assert!(seeds(has_one_place).any(finds), "{invariant} does not find {bug:?}");
    }
}
