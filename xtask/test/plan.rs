//! The tiers, and which part of which suite a command line selects.

use std::fmt;

use super::suites::{Stage, Suite};
use super::tools::Tool;

/// Every test belongs to exactly one tier. A command runs its tier and those below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// `cargo xtask test`: needs only Rust and Python 3.
    Core,
    /// `--all`.
    Extended,
    /// `--long`.
    Long,
}

/// What the command line asks for.
pub struct Selection<'a> {
    /// The highest tier.
    pub tier: Tier,
    /// Leave out the core tier, which has run already.
    pub skip_core: bool,
    /// Only these suites, unless it is empty.
    pub names: &'a [String],
}

/// The tests of one suite that belong to one tier.
#[derive(Clone, Copy)]
pub struct Job {
    /// The suite.
    pub suite: &'static Suite,
    /// The tier.
    pub tier: Tier,
    /// Whether the command line has `--long`.
    pub long: bool,
    /// Whether the broker is the release build. Otherwise it is the one that was compiled with the Rust tests.
    pub release: bool,
}

impl Selection<'_> {
    /// The jobs, in the order of `suites`.
    pub fn jobs(&self, suites: &'static [Suite]) -> Vec<Job> {
        let mut jobs = Vec::new();
        for suite in suites {
            let named = self.names.iter().any(|name| name == suite.name);
            if !named && !self.names.is_empty() {
                continue;
            }
            // A suite that is named runs whatever its tier is, and leaves out only its own long tests.
            let highest = if named { self.tier.max(Tier::Extended).max(suite.tier) } else { self.tier };
            let tiers =
                suite.tiers().filter(|tier| *tier <= highest && !(self.skip_core && *tier == Tier::Core));
            jobs.extend(tiers.map(|tier| Job {
                suite,
                tier,
                long: self.tier == Tier::Long,
                release: tier > Tier::Core && self.tier > Tier::Core,
            }));
        }
        jobs
    }
}

impl Job {
    /// Whether this is the suite's lowest tier. It must have tests, while the higher ones may be empty.
    pub fn is_first(&self) -> bool {
        self.tier == self.suite.tier
    }

    /// Whether the job runs concurrently with the end-to-end suites, at idle CPU priority.
    pub fn uses_idle_time(&self) -> bool {
        self.tier == Tier::Extended && self.suite.stage == Stage::Compute && cfg!(target_os = "linux")
    }

    /// The pytest marker expression for the job's tests.
    pub fn markers(&self) -> &'static str {
        match (self.tier, self.is_first()) {
            (Tier::Core, _) => "not extended and not long",
            (Tier::Extended, true) => "not long",
            (Tier::Extended, false) => "extended and not long",
            (Tier::Long, true) => "",
            (Tier::Long, false) => "long",
        }
    }

    /// What has to be built or installed first.
    pub fn tools(&self) -> impl Iterator<Item = Tool> {
        let broker = if self.release { Tool::ReleaseBroker } else { Tool::TestBuild };
        let needed = self.suite.tools.iter().filter(|(tier, _)| *tier <= self.tier);
        needed.flat_map(|(_, tools)| tools.iter().copied()).chain([broker])
    }
}

/// The name in the output and of the log file.
impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = match self.tier {
            _ if self.is_first() => "",
            Tier::Core | Tier::Extended => "-extended",
            Tier::Long => "-long",
        };
        write!(f, "{}{suffix}", self.suite.name)
    }
}

#[cfg(test)]
mod tests {
    use super::super::suites::ALL;
    use super::*;

    fn jobs(tier: Tier, skip_core: bool, names: &[&str]) -> Vec<Job> {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        Selection { tier, skip_core, names: &names }.jobs(ALL)
    }

    fn names(jobs: Vec<Job>) -> Vec<String> {
        let mut names: Vec<String> = jobs.iter().map(ToString::to_string).collect();
        names.sort();
        names
    }

    #[test]
    fn the_two_commands_of_ci_run_every_job_of_all_once() {
        let ci = [jobs(Tier::Core, false, &[]), jobs(Tier::Extended, true, &[])].concat();
        assert_eq!(names(ci), names(jobs(Tier::Extended, false, &[])));
    }

    #[test]
    fn the_core_tier_needs_only_rust_and_python() {
        let core = jobs(Tier::Core, false, &[]);
        assert!(core.iter().flat_map(Job::tools).all(|tool| matches!(tool, Tool::TestBuild | Tool::Python)));
    }

    #[test]
    fn a_named_suite_runs_in_any_tier_and_its_long_tests_need_the_flag() {
        assert_eq!(names(jobs(Tier::Core, false, &["cluster"])), ["cluster", "cluster-extended"]);
        assert_eq!(names(jobs(Tier::Long, false, &["security"])), ["security", "security-long"]);
        assert_eq!(names(jobs(Tier::Core, false, &["kubernetes", "go"])), ["go", "kubernetes"]);
    }
}
