//! How long the tests of the long tier are expected to take. This decides into how many jobs a suite is divided, and
//! which jobs belong to each shard.
//!
//! The times are rough estimates for two cores. If a job exceeds its budget, raise the time of its suite here.

use std::time::Duration;

use super::budgets;
use super::plan::{Job, Tier};
use super::suites::SOAK;

/// The intended minutes of one job. This is half of its budget, because tests differ in length.
const MINUTES_PER_PART: usize = 10;
/// The minutes of the long tests of a suite that is not listed.
const DEFAULT: usize = 3;

/// The minutes of all long tests of a suite, by the name in the output without the number of the part.
const MINUTES: &[(&str, usize)] = &[
    // About 130 tests of up to 8 minutes, so that a job has at most three of them.
    ("capacity-long", 480),
    ("cluster-long", 180),
    ("kubernetes", 187),
    ("bridges-long", 100),
    (SOAK, 62),
    ("cluster_simulation-long", 60),
    ("shop-long", 60),
    ("management-long", 48),
    ("damage_simulation", 20),
    ("durability-long", 20),
    ("mqtt-long", 30),
    ("object_storage", 20),
    ("amqp_1_0-long", 10),
    ("console-long", 10),
    ("differential", 20),
    ("drop_in-long", 20),
    ("libraries-long", 10),
    ("monitoring", 10),
    ("release", 20),
    ("release_charts", 10),
    ("security-long", 10),
    ("python_near_leader", 8),
    ("python_two_nodes", 8),
    ("qpid_python_far_leader", 8),
    ("qpid_python_near_leader", 8),
    ("qpid_python_two_nodes", 8),
    ("fuzz", 6),
];

fn minutes(job: &Job) -> usize {
    let name = job.whole_name();
    MINUTES.iter().find(|(listed, _)| *listed == name).map_or(DEFAULT, |(_, minutes)| *minutes)
}

/// The number of jobs that share the tests of `job`'s suite and tier.
pub fn parts(job: &Job) -> usize {
    match job.tier {
        Tier::Long if job.suite.name == SOAK => 1,
        Tier::Long => minutes(job).div_ceil(MINUTES_PER_PART),
        _ if job.is_first() => job.suite.parts,
        _ => 1,
    }
}

/// The expected wall time of a job. Below the long tier, its budget is close enough.
pub fn of_job(job: &Job) -> Duration {
    match job.tier {
        Tier::Long => Duration::from_secs((minutes(job) * 60 / parts(job)) as u64),
        Tier::Core | Tier::Extended => budgets::of_job(job),
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::Selection;
    use super::super::runners::Runner;
    use super::super::suites::ALL;
    use super::*;

    fn long_jobs() -> Vec<Job> {
        let jobs = Selection { tier: Tier::Long, skip_core: false, names: &[] }.jobs(ALL);
        jobs.into_iter().filter(|job| job.tier == Tier::Long).collect()
    }

    #[test]
    fn every_estimate_belongs_to_a_job_of_the_long_tier() {
        let jobs = long_jobs();
        for (name, _) in MINUTES {
            assert!(jobs.iter().any(|job| job.whole_name() == *name), "{name}");
        }
    }

    #[test]
    fn every_long_job_is_expected_to_need_at_most_half_of_its_budget() {
        for job in long_jobs().into_iter().filter(|job| job.suite.name != SOAK) {
            assert!(of_job(&job) * 2 <= budgets::of_job(&job), "{job}");
        }
    }

    #[test]
    fn only_suites_whose_runner_can_select_a_part_are_divided() {
        for job in long_jobs().iter().filter(|job| job.part.is_some()) {
            let runner = job.suite.runner;
            assert!(
                matches!(runner, Runner::Pytest(_) | Runner::Kubernetes(_) | Runner::Simulation(_)),
                "{job}"
            );
        }
    }
}
