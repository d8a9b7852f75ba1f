//! How long each step of `cargo xtask test` may take before the summary warns about it.
//!
//! A budget is about 1.5 times the step's wall time in a cold CI run on two cores, where the steps compete for the CPU.
//! A warning never fails the run, because machines differ. The budgets also order the jobs, longest first.

use std::time::Duration;

use super::plan::{Job, Tier};
use super::suites::SOAK;
use super::tools::Tool;

/// The budget in seconds of a job that is not listed, and of installing a tool.
const DEFAULT: u64 = 110;
/// The budget in seconds of compiling the workspace.
const BUILD: u64 = 800;
/// The budget of each job of the long tier. `estimates.rs` divides the suites to fit it.
const LONG_JOB: Duration = Duration::from_mins(20);
const SOAK_JOB: Duration = Duration::from_mins(70);

/// The budgets in seconds of the slower jobs, by the names in the output. Each part of a suite has this budget.
const JOBS: &[(&str, u64)] = &[
    ("rust", 500),
    ("cluster", 400),
    ("python_far_leader", 550),
    ("console", 400),
    ("qpid_python", 450),
    ("amqp_1_0", 420),
    ("durability-extended", 330),
    ("durability", 330),
    ("management", 300),
    ("architectures", 300),
    ("bridges", 300),
    ("capacity", 300),
    ("security", 280),
    ("cluster-extended", 270),
    ("reconnect", 260),
    ("shop", 220),
    ("qpid_tools", 150),
    ("kubernetes_smoke", 130),
    ("generator", 120),
    // These two get only idle CPU time, so they finish last.
    ("cluster_simulation", 1900),
    ("simulation", 200),
];

/// The budget of a job, or of one of its parts.
pub fn of_job(job: &Job) -> Duration {
    let name = job.whole_name();
    let listed = JOBS.iter().find(|(listed, _)| *listed == name).map(|(_, seconds)| *seconds);
    match job.tier {
        Tier::Long if name == SOAK => SOAK_JOB,
        Tier::Long => LONG_JOB,
        Tier::Core | Tier::Extended => Duration::from_secs(listed.unwrap_or(DEFAULT)),
    }
}

/// The tools that only the long tier needs have no budget.
pub fn of_tool(tool: Tool) -> Option<Duration> {
    let is_in_ci = super::suites::tier_of(tool) < Tier::Long;
    is_in_ci.then(|| Duration::from_secs(if tool == Tool::TestBuild { BUILD } else { DEFAULT }))
}

/// The line that reports a step that has exceeded its budget.
pub fn warning(step: &str, took: Duration, budget: Option<Duration>) -> Option<String> {
    let (took, budget) = (took.as_secs(), budget?.as_secs());
    (took > budget).then(|| {
        format!("warning: {step} took {took} s, and its budget in xtask/test/budgets.rs is {budget} s")
    })
}

#[cfg(test)]
mod tests {
    use super::super::plan::Selection;
    use super::super::suites::ALL;
    use super::*;

    #[test]
    fn every_listed_budget_belongs_to_a_job_of_ci() {
        let jobs = Selection { tier: Tier::Extended, skip_core: false, names: &[] }.jobs(ALL);
        for (name, _) in JOBS {
            assert!(jobs.iter().any(|job| job.whole_name() == *name), "{name}");
        }
    }

    #[test]
    fn only_a_step_above_its_budget_gets_a_warning() {
        let after = |seconds, tool| warning("the step", Duration::from_secs(seconds), of_tool(tool));
        assert_eq!(after(BUILD, Tool::TestBuild), None);
        assert!(after(BUILD + 1, Tool::TestBuild).unwrap().starts_with("warning: the step took "));
        assert!(after(BUILD, Tool::Python).is_some());
        assert_eq!(after(BUILD + 1, Tool::Distribution), None);
    }
}
