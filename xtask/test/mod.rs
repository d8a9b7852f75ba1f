//! `cargo xtask test`: builds and installs what the selected tests need, and runs them. CONTRIBUTING.md explains the tiers.
//!
//! A suite that cannot be set up is named and skipped, unless it is required: by `CI=true`, by `--suite`, or as part of
//! the core tier. Tests that are listed in `tests/known_failures.txt` count as skipped.
//! No test is retried. The last line of the output is the count.

mod access;
mod broker;
mod budgets;
mod estimates;
mod nodes;
mod outcome;
mod plan;
mod records;
mod reports;
mod runners;
mod schedule;
mod seeds;
mod shards;
mod sources;
mod suites;
mod summary;
mod tools;
mod within;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use outcome::KnownFailures;
use plan::{Part, Selection, Tier};
use records::Records;
use sources::Sources;
use summary::Summary;
use tools::Tool;

use crate::machine::{self, MachineError};

/// What can go wrong.
#[derive(Debug, thiserror::Error)]
pub enum TestError {
    /// What was needed of the machine.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// A suite did not end.
    #[error("the suite did not finish within {} s; its output is in {}", .0.as_secs(), .1.display())]
    Endless(Duration, PathBuf),
    /// The arguments select nothing.
    #[error("no test was selected; the long tests of a suite need --long")]
    NothingSelected,
    /// A suite that must run could not be set up.
    #[error("some suites could not be set up; see NOT RUN above")]
    NotSetUp,
    /// A variable is malformed.
    #[error("{0} is {1:?}; expected a whole number from 0 to 4294967295")]
    Number(&'static str, String),
    /// The broker did not come up.
    #[error("the broker did not start: {0}")]
    Broker(String),
    /// Tests failed.
    #[error("tests failed")]
    Failed,
    /// `--report` found jobs that have failed or have not run.
    #[error("some jobs have not passed; --resume in place of --report runs them")]
    Incomplete,
    /// A line of the list that is not `suite case  # reason`.
    #[error(
        "known_failures.txt:{0}: expected `SUITE TEST  # reason`, with the name of a suite, and two spaces before the #"
    )]
    KnownFailures(usize),
}

/// Run the tests.
#[derive(Args)]
#[command(group = clap::ArgGroup::new("tier").multiple(true))]
pub struct Arguments {
    /// Also run the clients in other languages, the security tests, the simulation and a short Kubernetes test.
    #[arg(long, group = "tier")]
    all: bool,
    /// Run every test, including those that take minutes. Implies --all.
    #[arg(long, group = "tier")]
    long: bool,
    /// Leave out what `cargo xtask test` runs without arguments.
    #[arg(long, requires = "tier")]
    skip_core: bool,
    /// Run only this suite, whatever its tier is; may be repeated. Its long tests need --long.
    #[arg(long, value_parser = PossibleValuesParser::new(suites::ALL.iter().map(|suite| suite.name)))]
    suite: Vec<String>,
    /// Run the AMQP 0-9-1 suites against this broker instead of Fairlead, for example amqp://guest:guest@127.0.0.1:5672/.
    #[arg(long)]
    peer: Option<String>,
    /// Divide the selected jobs into N shards of about the same length, and run only the Kth.
    #[arg(long, value_name = "K/N")]
    shard: Option<Part>,
    /// Skip the jobs that have already passed with the same sources.
    #[arg(long, requires = "long", conflicts_with = "peer")]
    resume: bool,
    /// Run nothing, and name the selected jobs that have not passed with the same sources.
    #[arg(long, requires = "long", conflicts_with_all = ["peer", "resume"])]
    report: bool,
}

/// Runs the selected tests.
///
/// # Errors
/// Something could not be built, or tests failed.
pub fn run(arguments: &Arguments) -> Result<(), TestError> {
    let root = machine::root();
    let logs = machine::logs(&root)?;
    for name in ["FAIRLEAD_SEED", "FAIRLEAD_KILL_SEED", "FAIRLEAD_KILLS"] {
        if let Some(value) = std::env::var(name).ok().filter(|value| value.parse::<u32>().is_err()) {
            return Err(TestError::Number(name, value));
        }
    }
    let peer = arguments.peer.as_deref();
    let tier = match (arguments.long, arguments.all || peer.is_some()) {
        (true, _) => Tier::Long,
        (false, true) => Tier::Extended,
        (false, false) => Tier::Core,
    };
    let selection = Selection { tier, skip_core: arguments.skip_core, names: &arguments.suite };
    let (mut jobs, known) = match peer {
        Some(_) => (selection.jobs(suites::AGAINST_PEER), KnownFailures::default()),
        None => (selection.jobs(suites::ALL), KnownFailures::read(&root.join("tests/known_failures.txt"))?),
    };
    jobs.iter_mut().for_each(|job| job.release &= peer.is_none());
    if jobs.is_empty() {
        return Err(TestError::NothingSelected);
    }
    if std::env::var("PYTEST_ADDOPTS")
        .is_ok_and(|options| options.split(' ').any(|word| word.starts_with("-k")))
    {
        plan::join_long_parts(&mut jobs);
    }
    if let Some(shard) = arguments.shard {
        jobs = shards::select(&jobs, shard);
    }
    // The other tiers keep no records, so that they also run in a directory without git.
    let sources = (arguments.long && peer.is_none()).then(|| Sources::read(&root)).transpose()?;
    let records = sources.map(|sources| Records { directory: root.join(records::DIRECTORY), sources });
    if let Some(records) = records.as_ref().filter(|_| arguments.report) {
        println!("{}", records.report(&jobs));
        return jobs.iter().all(|job| records.has_passed(job)).then_some(()).ok_or(TestError::Incomplete);
    }
    if let Some(records) = records.as_ref().filter(|_| arguments.resume) {
        let selected = jobs.len();
        jobs.retain(|job| !records.has_passed(job));
        println!("resuming: {} of {selected} jobs have already passed", selected - jobs.len());
    }
    let mut summary = Summary::start();
    let missing = schedule::prepare(&jobs, &root, &logs, &mut summary)?;
    jobs.retain(|job| {
        let reason = job.tools().find_map(|tool| missing.get(&tool));
        reason.inspect(|reason| summary.total.not_set_up.push(format!("{job}: {reason}"))).is_none()
    });
    schedule::run(&jobs, (&root, &logs), peer, &known, records.as_ref(), &mut summary);
    println!("{summary}");
    let ci = std::env::var("CI").is_ok_and(|value| value == "true");
    let may_skip = !ci && arguments.suite.is_empty() && !missing.contains_key(&Tool::Python);
    // The jobs of a shard, or the remaining jobs, may all be without tests.
    let may_be_empty = arguments.resume || arguments.shard.is_some();
    match summary.total {
        total if !total.failed.is_empty() => Err(TestError::Failed),
        _ if !missing.is_empty() && !may_skip => Err(TestError::NotSetUp),
        total if !total.is_good() && !may_be_empty => Err(TestError::NothingSelected),
        _ => Ok(()),
    }
}

fn io(what: &Path, source: std::io::Error) -> TestError {
    machine::io(what, source).into()
}
