//! Runs one job: starts its broker, runs its test program, and reads the report.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::access::Access;
use super::broker::Broker;
use super::outcome::Outcome;
use super::plan::{Job, Tier};
use super::seeds::Scenario;
use super::suites::Wanted;
use super::within::run_within;
use super::{TestError, io, nodes, reports, tools};
use crate::image::BROKER;
use crate::machine::{self, MachineError, logged};
use crate::{cluster, sim};

/// The directory of the AMQP 0-9-1 tests, with one directory per client language.
pub const AMQP_0_9_1: &str = "tests/protocols/amqp_0_9_1";

/// How long a job may run: at least twice what it needs on two shared cores. A slower suite is divided into parts.
const TIME_LIMIT: Duration = Duration::from_mins(20);
/// The limit with `--long`, or with a number of kills that the user has chosen.
const LONG_TIME_LIMIT: Duration = Duration::from_hours(2);

/// The exit code of pytest when no test matches.
const NO_TESTS: i32 = 5;
/// The exit code of `cargo test` when tests fail. The other runners exit with 1.
const CARGO_FAILURE: i32 = 101;

/// The program that runs a suite.
#[derive(Clone, Copy)]
pub enum Runner {
    /// All Rust tests of the workspace.
    Cargo,
    /// The lapin tests that need nothing but a broker's address.
    Lapin,
    /// pytest, on this path under `tests/`.
    Pytest(&'static str),
    /// The same, inside a Kubernetes cluster.
    Kubernetes(&'static str),
    /// Node's test runner.
    Node,
    /// `go test`.
    Go,
    /// The suites of Apache Qpid's Python client, by their own runner.
    Qpid,
    /// Seeds of the simulation.
    Simulation(Scenario),
    /// The kept plans of the generator, and a few fixed seeds.
    Generator,
    /// Timed fuzzing.
    Fuzz,
}

impl Runner {
    /// Whether it has more tests for the tiers above its suite's.
    pub fn has_higher_tiers(self) -> bool {
        matches!(self, Runner::Pytest(_) | Runner::Qpid | Runner::Simulation(_))
    }
}

/// Runs the job against `peer`, or against Fairlead. Its output goes to `log`.
///
/// # Errors
/// The program could not be run, did not finish in time, or failed without naming a test.
pub fn run(job: &Job, root: &Path, log: &Path, peer: Option<&str>) -> Result<Outcome, TestError> {
    let (mut command, read) = command(job, root)?;
    let access = Access::restrict(&mut command, job.tier, root, &log.with_extension("withheld"))?;
    if let Ok(seed) = std::env::var("FAIRLEAD_SEED") {
        command.env("PROPTEST_RNG_SEED", seed);
    }
    let mut brokers = match peer {
        Some(url) => {
            command.env("AMQP_URL", url);
            Vec::new()
        }
        None => start_brokers(job, root, &mut command)?,
    };
    let limit = if job.long || job.uses_idle_time() || std::env::var_os("FAIRLEAD_KILLS").is_some() {
        LONG_TIME_LIMIT
    } else {
        TIME_LIMIT
    };
    let ended = run_within(logged(log)?.apply(&mut command), limit).map_err(|source| io(root, source))?;
    let (status, cpu_time) = ended.ok_or_else(|| TestError::Endless(limit, log.to_owned()))?;
    // `PYTEST_ADDOPTS="-k NAME"` may deselect every test of a job.
    if status.code() == Some(NO_TESTS) && (!job.is_first() || std::env::var_os("PYTEST_ADDOPTS").is_some()) {
        return Ok(Outcome::default());
    }
    let output = machine::read(log)?;
    let mut outcome = read(&output);
    outcome.cpu_time = cpu_time + brokers.iter().map(Broker::cpu_time).sum::<Duration>();
    outcome.failed.extend(brokers.iter_mut().filter_map(Broker::failure));
    let violations = access.violations(if status.success() { "" } else { &output });
    if !violations.is_empty() {
        outcome.failed.extend(violations);
        return Ok(outcome);
    }
    // A run that was aborted must fail even if the only failures that it names are known ones.
    let aborted = !matches!(status.code(), Some(0 | 1 | CARGO_FAILURE));
    if aborted || (outcome.failed.is_empty() && !(status.success() && outcome.passed + outcome.skipped > 0)) {
        return Err(MachineError::Step { what: "the suite".to_owned(), log: log.to_owned() }.into());
    }
    Ok(outcome)
}

/// Starts the brokers that the suite wants, and tells `command` where they and the binary are.
fn start_brokers(job: &Job, root: &Path, command: &mut Command) -> Result<Vec<Broker>, TestError> {
    let binary = BROKER.path(root, if job.release { "release" } else { "dev" });
    let (logs, name) = (machine::logs(root)?, job.to_string());
    let path = |file: Option<&str>| file.map(|file| root.join(file));
    let brokers = match job.suite.broker {
        Wanted::Nothing => Vec::new(),
        Wanted::Single(file) => vec![Broker::start(&binary, &logs, &name, path(file).as_deref())?],
        Wanted::Cluster(layout, file) => nodes::start(&binary, &logs, &name, path(file).as_deref(), layout)?,
    };
    // An address that the user has exported must not lead the tests to another broker.
    command.env("FAIRLEAD_BIN", binary).env_remove("AMQP_URL").env_remove("FAIRLEAD_HTTP");
    if let Some(broker) = brokers.first() {
        command.env("AMQP_URL", &broker.amqp_url).env("FAIRLEAD_HTTP", &broker.http_url);
    }
    Ok(brokers)
}

type Report = fn(&str) -> Outcome;

fn command(job: &Job, root: &Path) -> Result<(Command, Report), TestError> {
    let program = |name: &Path, arguments: &[&str], directory: &Path| {
        let mut command = Command::new(name);
        command.args(arguments).current_dir(directory);
        command
    };
    let clients = root.join(AMQP_0_9_1);
    Ok(match job.suite.runner {
        Runner::Cargo => {
            // Most unit tests are in modules of this name. The second part has all other tests.
            const UNIT: &str = "tests::";
            // These unit tests of the simulation take about as long as all others together.
            const SLOW: &str = "cluster::tests::";
            let only: &[&str] = match job.part.map(|part| part.number) {
                None => &[],
                Some(1) => &["--tests", "--", UNIT, "--skip", SLOW],
                Some(2) => &["--", "--skip", UNIT],
                Some(_) => &["--tests", "--", SLOW],
            };
            (cargo_test(root, only), reports::cargo)
        }
        Runner::Lapin => {
            let only = ["--test", "amqp_0_9_1", "--", "--skip", "operation::"];
            (cargo_test(root, &only), reports::cargo)
        }
        Runner::Pytest(path) => (pytest(Command::new(tools::python(root)), job, root, path), reports::pytest),
        Runner::Kubernetes(path) => {
            // The cluster ends with this process, however that ends.
            let mut command = program("setpriv".as_ref(), &["--pdeathsig", "KILL"], root);
            command.arg(cluster::script(root, "with.sh").get_program()).arg(tools::python(root));
            (pytest(command, job, root, path), reports::pytest)
        }
        Runner::Node => (
            program("node".as_ref(), &["--test-reporter=tap", "all.js"], &clients.join("javascript")),
            reports::tap,
        ),
        Runner::Go => {
            (program("go".as_ref(), &["test", "-v", "-count=1", "./..."], &clients.join("go")), reports::go)
        }
        Runner::Qpid => qpid_python(job),
        Runner::Simulation(scenario) => (simulation(job, root, scenario), reports::simulation),
        Runner::Generator => {
            let binary = BROKER.path(root, "dev").with_file_name(sim::GENERATOR);
            // Some seeds take a minute in this build, and these take seconds.
            (program(&binary, &["--from=7", "--seeds=12", "--twice"], root), reports::simulation)
        }
        Runner::Fuzz => {
            let xtask = std::env::current_exe().map_err(|source| io(root, source))?;
            (program(&xtask, &["fuzz", "--seconds", "30"], root), reports::fuzz)
        }
    })
}

/// Always for the whole workspace: a single package would get other features, and so be compiled again.
fn cargo_test(root: &Path, more: &[&str]) -> Command {
    let mut command = machine::cargo(root);
    command.args(["test", "--workspace", "--locked", "--no-fail-fast"]).args(more);
    command
}

/// Completes a command that runs Python.
fn pytest(mut command: Command, job: &Job, root: &Path, path: &str) -> Command {
    command.args(["-m", "pytest", "-rfEs", "--tb=short", "--durations=20", "-m", job.markers(), path]);
    if let Some(part) = job.part {
        if job.tier == Tier::Long {
            // Naming the package first lets pytest rewrite its assertions, as `conftest.py` expects.
            command.args(["-p", "support", "-p", "support.parts", &format!("--long-part={part}")]);
        } else {
            command.arg(format!("--part={part}"));
        }
    }
    command.env("PYTHONDONTWRITEBYTECODE", "1").current_dir(root.join("tests"));
    if job.long {
        command.env("FAIRLEAD_LONG", "1");
    }
    command
}

/// The teardown of Qpid's `TimeoutTests` races with the client's own I/O thread. If that thread loses, it dies and every
/// later test of its process fails. So each of them gets a process of its own, and they belong to the long tier.
fn qpid_python(job: &Job) -> (Command, Report) {
    // Their runner takes the address as an argument, so a shell copies it from the environment.
    const RUNNER: &str = r#"
        address=${AMQP_URL#*@} racy='qpid.tests.messaging.endpoints.TimeoutTests.*' status=0
        run() {
            PYTHONPATH=$QPID_PYTHON "$PYTHON_2" "$QPID_PYTHON/bin/qpid-python-test" -b "${address%%/*}" \
                -m qpid_tests.broker_0_10 -m qpid.tests "$@" || status=$?
        }"#;
    const OTHERS: &str = r#"run --ignore "$racy" 'qpid_tests.broker_0_10.*' 'qpid.tests.messaging.*'"#;
    const RACY: &str = r#"for name in $(run --list "$racy"); do run "$name"; done"#;
    let (runs, report): (&[&str], Report) = match (job.tier, job.is_first()) {
        (Tier::Long, true) => (&[OTHERS, RACY], reports::qpid),
        (Tier::Long, false) => (&[RACY], |text| reports::qpid_part(text, reports::QPID_TIMEOUT_CASES)),
        _ => (&[OTHERS], |text| reports::qpid_part(text, reports::QPID_CASES - reports::QPID_TIMEOUT_CASES)),
    };
    let mut command = Command::new("sh");
    let script = format!("{RUNNER}\n{}\nexit $status", runs.join("\n"));
    command.env("PYTHONDONTWRITEBYTECODE", "1").arg("-c").arg(script);
    (command, report)
}

/// The long tier has enough seeds to repay an optimised build.
fn simulation(job: &Job, root: &Path, scenario: Scenario) -> Command {
    let seeds = scenario.seeds(job.tier, job.part);
    let profile = if job.tier == Tier::Long { sim::PROFILE } else { "dev" };
    let binary = BROKER.path(root, profile).with_file_name(sim::SCENARIOS);
    let mut command = Command::new(if job.uses_idle_time() { Path::new("chrt") } else { &binary });
    if job.uses_idle_time() {
        command.args(["--idle", "0"]).arg(binary);
    }
    command.args(scenario.flag());
    command.args([format!("--from={}", seeds.start), format!("--seeds={}", seeds.len())]);
    command
}
