//! The tiers, and which part of which suite a command line selects.

use std::fmt;
use std::str::FromStr;

use super::estimates;
use super::runners::Runner;
use super::suites::{Load, Suite};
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

/// The phases run one after another. Only `--long` and the suites of its tier need more than the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The core and extended tests. They assert no maximum durations, so they share the machine.
    Shared,
    /// Long end-to-end tests. Work that keeps every core busy would disturb their timers.
    LongEndToEnd,
    /// Long suites that need the whole machine.
    Alone,
    /// Long suites without real timers.
    LongCompute,
}

impl Phase {
    /// How many jobs run at the same time, not counting those that use idle time.
    pub fn workers(self) -> usize {
        match self {
            // More than CI has cores, because end-to-end tests spend much of their time waiting.
            Phase::Shared => 4,
            // The parts of one suite run together, and some of their tests assert maximum durations.
            Phase::LongEndToEnd | Phase::LongCompute => 2,
            Phase::Alone => 1,
        }
    }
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

/// One of several parts of a suite, or of a run. It is written as `K/N`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Part {
    /// The number of this part, from 1 to `count`.
    pub number: usize,
    /// The number of parts.
    pub count: usize,
}

impl FromStr for Part {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Part, Self::Err> {
        let parse = |(number, count): (&str, &str)| {
            Some(Part { number: number.parse().ok()?, count: count.parse().ok()? })
        };
        let part =
            text.split_once('/').and_then(parse).filter(|part| (1..=part.count).contains(&part.number));
        part.ok_or("expected K/N with K from 1 to N, such as 2/8")
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.count)
    }
}

/// The tests of one suite that belong to one tier, or a part of them.
#[derive(Clone, Copy)]
pub struct Job {
    /// The suite.
    pub suite: &'static Suite,
    /// The tier.
    pub tier: Tier,
    /// The part, if the tests are divided.
    pub part: Option<Part>,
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
            for tier in tiers {
                let long = self.tier == Tier::Long;
                let whole = Job { suite, tier, part: None, long, release: long && tier > Tier::Core };
                let count = estimates::parts(&whole);
                let part = |number| (count > 1).then_some(Part { number, count });
                jobs.extend((1..=count).map(|number| Job { part: part(number), ..whole }));
            }
        }
        jobs
    }
}

/// Joins the parts of each long Python suite. If only a few tests are wanted, most parts would start for nothing.
pub fn join_long_parts(jobs: &mut Vec<Job>) {
    jobs.retain_mut(|job| {
        let is_python = matches!(job.suite.runner, Runner::Pytest(_) | Runner::Kubernetes(_));
        job.part.take_if(|_| is_python && job.tier == Tier::Long).is_none_or(|part| part.number == 1)
    });
}

impl Job {
    /// The name without the number of the part, as budgets and known failures use it.
    pub fn whole_name(&self) -> String {
        let suffix = match self.tier {
            _ if self.is_first() => "",
            Tier::Core | Tier::Extended => "-extended",
            Tier::Long => "-long",
        };
        format!("{}{suffix}", self.suite.name)
    }

    /// Whether this is the suite's lowest tier. It must have tests, while the higher ones may be empty.
    pub fn is_first(&self) -> bool {
        self.tier == self.suite.tier
    }

    /// When the job runs.
    pub fn phase(&self) -> Phase {
        match (self.suite.load, self.tier) {
            // With `--long`, the extended Kubernetes tests enforce their time limits too.
            (Load::Machine, tier) if self.long || tier == Tier::Long => Phase::Alone,
            (Load::Compute, Tier::Long) => Phase::LongCompute,
            (_, Tier::Long) => Phase::LongEndToEnd,
            (_, Tier::Core | Tier::Extended) => Phase::Shared,
        }
    }

    /// Whether the job runs beside the end-to-end suites, at idle CPU priority.
    pub fn uses_idle_time(&self) -> bool {
        self.phase() == Phase::Shared && self.suite.load == Load::Compute && cfg!(target_os = "linux")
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
        let optimised = self.release || self.tier == Tier::Long;
        let choose = move |tool| if tool == Tool::Images && optimised { Tool::ReleaseImages } else { tool };
        needed.flat_map(|(_, tools)| tools.iter().copied()).map(choose).chain([broker])
    }
}

/// The name in the output and of the log file.
impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.whole_name())?;
        self.part.map_or(Ok(()), |part| write!(f, "-{}", part.number))
    }
}

#[cfg(test)]
mod tests {
    use super::super::nodes::Layout;
    use super::super::suites::{ALL, Wanted};
    use super::*;
    use std::collections::BTreeSet;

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
    fn skipping_the_core_tier_leaves_the_other_jobs_of_all() {
        let both = [jobs(Tier::Core, false, &[]), jobs(Tier::Extended, true, &[])].concat();
        assert_eq!(names(both), names(jobs(Tier::Extended, false, &[])));
    }

    #[test]
    fn ci_has_one_build_and_one_phase_and_covers_replicated_queues() {
        let ci = jobs(Tier::Extended, false, &[]);
        let builds = ci.iter().flat_map(Job::tools).filter(|tool| tool.uses_cargo());
        assert_eq!(BTreeSet::from_iter(builds), [Tool::TestBuild, Tool::Images].into());
        assert!(ci.iter().all(|job| job.phase() == Phase::Shared));
        assert!(ci.iter().any(|job| matches!(job.suite.broker, Wanted::Cluster(Layout::FarLeader, _))));
    }

    #[test]
    fn kubernetes_tests_that_enforce_time_limits_run_alone_on_optimised_images() {
        for job in jobs(Tier::Long, false, &["kubernetes", "kubernetes_smoke"]) {
            assert_eq!(job.phase(), Phase::Alone);
            assert!(job.tools().any(|tool| tool == Tool::ReleaseImages));
        }
    }

    #[test]
    fn the_soak_test_runs_alone() {
        let phases = jobs(Tier::Long, false, &["soak"]).iter().map(Job::phase).collect::<Vec<_>>();
        assert_eq!(phases, [Phase::Alone]);
    }

    #[test]
    fn the_core_tier_needs_only_rust_and_python() {
        let core = jobs(Tier::Core, false, &[]);
        assert!(core.iter().flat_map(Job::tools).all(|tool| matches!(tool, Tool::TestBuild | Tool::Python)));
    }

    #[test]
    fn a_named_suite_runs_in_any_tier_and_its_long_tests_need_the_flag() {
        assert_eq!(
            names(jobs(Tier::Core, false, &["cluster"])),
            ["cluster-1", "cluster-2", "cluster-3", "cluster-extended"]
        );
        assert_eq!(names(jobs(Tier::Long, false, &["security"])), ["security", "security-long"]);
        assert_eq!(names(jobs(Tier::Core, false, &["monitoring", "go"])), ["go", "monitoring"]);
    }

    #[test]
    fn the_long_tests_of_a_slow_suite_are_divided() {
        let shop = jobs(Tier::Long, false, &["shop"]);
        let parts: Vec<String> = shop.iter().filter_map(|job| Some(format!("{job} {}", job.part?))).collect();
        let count = shop.len() - 1;
        assert!(count > 1);
        assert_eq!(parts, Vec::from_iter((1..=count).map(|k| format!("shop-long-{k} {k}/{count}"))));
    }

    #[test]
    fn joining_leaves_one_job_for_the_long_tests_of_a_python_suite() {
        let mut jobs = jobs(Tier::Long, false, &["cluster"]);
        join_long_parts(&mut jobs);
        assert_eq!(names(jobs), ["cluster-1", "cluster-2", "cluster-3", "cluster-extended", "cluster-long"]);
    }

    #[test]
    fn every_job_has_its_own_name_for_its_log_and_its_record() {
        let all = names(jobs(Tier::Long, false, &[]));
        assert_eq!(BTreeSet::from_iter(&all).len(), all.len());
    }

    #[test]
    fn a_part_is_between_one_and_the_count() {
        assert_eq!("2/8".parse(), Ok(Part { number: 2, count: 8 }));
        assert_eq!("1/1".parse(), Ok(Part { number: 1, count: 1 }));
        for text in ["0/8", "9/8", "0/0", "2", "2/", "-1/8", "1/2/3", ""] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }
}
