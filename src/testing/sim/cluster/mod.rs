//! Several nodes from one seed: the real engine and the real cluster layer, on a simulated runtime, network and
//! disks. The invariants are in `oracle/cluster`.

mod bug;
mod client;
pub mod damage;
mod drills;
mod faults;
mod machine;
pub(crate) mod model;
pub mod network;
mod peace;
mod plan;
mod replacement;
mod runtime;
#[cfg(test)]
mod tests;
mod watch;
mod world;

pub use bug::Bug;
pub use runtime::TrueTime;

use crate::Ran;
use crate::oracle::Checked;
use crate::trace::Trace;
use fairlead_journal::backend::simulated::Random;
use plan::Plan;
use std::collections::BTreeMap;
use std::mem::ManuallyDrop;
use world::World;

/// How often each kind of thing has happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts(pub BTreeMap<&'static str, u64>);

impl Counts {
    /// Add those of another seed.
    pub fn add(&mut self, other: &Counts) {
        other.0.iter().for_each(|(name, count)| *self.0.entry(name).or_default() += count);
    }
}

/// Run the cluster of a seed; `keep` its trace, or only the trace's hash.
#[must_use]
pub fn run(seed: u64, bug: Bug, keep: bool) -> Ran<Counts> {
    let mut random = Random::new(seed);
    run_world((Plan::of(seed, &mut random), random), bug, keep, World::run)
}

fn run_world(
    (plan, random): (Plan, Random),
    bug: Bug,
    keep: bool,
    scenario: impl FnOnce(&mut World) -> Checked<Counts>,
) -> Ran<Counts> {
    let trace = Trace::new(keep);
    // A panic is a failure like any other, so that its trace is shown.
    let run = std::panic::AssertUnwindSafe(|| {
        // After a panic, the nodes may be in no state to be dropped.
        let mut world = ManuallyDrop::new(World::new(plan, random, bug, trace.clone()));
        let result = scenario(&mut world);
        drop(ManuallyDrop::into_inner(world));
        result
    });
    let result = std::panic::catch_unwind(run)
        .unwrap_or_else(|_| Err(crate::oracle::violated("service", "a node has panicked".to_owned())));
    Ran { result, hash: trace.hash(), lines: trace.take_lines() }
}
