//! Which seeds of the simulation each job runs.

use std::ops::Range;

use super::plan::{Part, Tier};

/// What `fairlead-sim` simulates.
#[derive(Clone, Copy)]
pub enum Scenario {
    /// A single broker.
    Broker,
    /// A cluster.
    Cluster,
    /// A cluster with damaged records on every replica.
    Damage,
}

impl Scenario {
    /// The flag that selects it, or `None` for the default scenario.
    pub fn flag(self) -> Option<&'static str> {
        match self {
            Scenario::Broker => None,
            Scenario::Cluster => Some("--cluster"),
            Scenario::Damage => Some("--damage"),
        }
    }

    /// The seeds of one part of a tier. The long tier continues after the seeds of the extended tier.
    pub fn seeds(self, tier: Tier, part: Option<Part>) -> Range<usize> {
        let (extended, long) = match self {
            Scenario::Broker => (200, 10_000),
            Scenario::Cluster => (8, 2_000),
            Scenario::Damage => (0, 300),
        };
        let all = if tier == Tier::Long { extended..long } else { 0..extended };
        let Some(part) = part else { return all };
        let end_of = |number: usize| all.start + all.len() * number / part.count;
        end_of(part.number - 1)..end_of(part.number)
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::Selection;
    use super::super::runners::Runner;
    use super::super::suites::ALL;
    use super::*;

    #[test]
    fn the_jobs_of_a_suite_run_each_seed_once() {
        for (suite, count) in
            [("simulation", 10_000), ("cluster_simulation", 2_000), ("damage_simulation", 300)]
        {
            let mut next = 0;
            for job in (Selection { tier: Tier::Long, skip_core: false, names: &[suite.into()] }).jobs(ALL) {
                let Runner::Simulation(scenario) = job.suite.runner else { panic!("{job}") };
                let seeds = scenario.seeds(job.tier, job.part);
                assert!(seeds.start == next && !seeds.is_empty(), "{job}: {seeds:?}");
                next = seeds.end;
            }
            assert_eq!(next, count, "{suite}");
        }
    }
}
