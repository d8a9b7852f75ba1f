//! Tests that the cluster simulation is deterministic, covers the intended situations, and detects the
//! injected bugs.

use super::*;
use fairlead_journal::backend::simulated::Random;

/// Seeds with three nodes and all kinds of faults. They show the most, and a seed takes seconds in a debug build.
fn harsh_seeds() -> impl Iterator<Item = u64> {
    (0..100).filter(|seed| {
        let plan = world::Plan::of(*seed, &mut Random::new(*seed));
        plan.nodes == 3 && !plan.mild
    })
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
    let mut missing: Vec<_> = faults.into_iter().chain(results).collect();
    for seed in harsh_seeds() {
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
fn the_same_seed_gives_the_same_trace_and_another_one_does_not() {
    let mut hashes = std::collections::BTreeSet::new();
    for seed in harsh_seeds().take(2) {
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

#[test]
fn every_bug_is_found() {
    for (bug, invariant) in Bug::ALL {
        let finds =
            |seed: &u64| run(*seed, bug, false).result.is_err_and(|found| found.invariant == invariant);
        let Some(seed) = harsh_seeds().find(finds) else { panic!("{invariant} does not find {bug:?}") };
        println!("{invariant} finds {bug:?} in seed {seed}");
    }
}
