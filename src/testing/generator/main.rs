//! `fairlead-generator`: draws plans from seeds, runs them on whole simulated brokers, and judges the results. See
//! docs/internals/simulation.md.
//!
//! - `plan`: a run as data. `draw` generates one, `shrink` reduces one, `validate` checks one, and `kept` stores
//!   them.
//! - `search`: runs plans in child processes.
//! - `world`, `setup`, `steps`, `actions`, `http`, `http_messages`, `faults`: the run of one plan.
//! - `site`, `os`: the brokers, and the machines under them.
//! - `client`: clients that send bytes.
//! - `model`, `oracle`: the facts of a run, and the rules for them. `bug` shows that the rules can fail.
//! - `report`: the trace and the result.
//! - `coverage`: what plans must use and reach, and the exceptions.

mod actions;
mod bug;
mod client;
mod coverage;
mod draw;
mod faults;
mod http;
mod http_messages;
mod kept;
mod model;
mod oracle;
mod os;
mod plan;
mod report;
mod search;
mod setup;
mod shrink;
mod site;
mod steps;
mod validate;
mod world;

use clap::Parser;
use kept::Kept;
use plan::Plan;
use report::{Checked, Report, Violation, violation};
use site::Target;
use std::error::Error;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant, UNIX_EPOCH};

const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/known");

/// Run the kept plans and then fresh seeds, or replay one plan.
#[derive(Parser)]
#[command(name = "fairlead-generator")]
struct Arguments {
    /// The first seed [default: a fresh one].
    #[arg(long)]
    from: Option<u64>,
    /// The number of seeds [default: no limit].
    #[arg(long)]
    seeds: Option<u64>,
    /// Start no seed after this time.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// Run each seed twice, and require the same hash.
    #[arg(long)]
    twice: bool,
    /// Stop at the first failure that is not known.
    #[arg(long)]
    fail_fast: bool,
    /// How many plans run at a time [default: the number of CPUs].
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// Plant this bug in the plans of the seeds.
    #[arg(long, conflicts_with_all = ["plan", "processes", "rabbitmq"])]
    bug: Option<bug::Bug>,
    /// Run the seeds on real processes of this broker binary.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["twice", "rabbitmq"])]
    processes: Option<PathBuf>,
    /// Run the seeds on a RabbitMQ with the administrator admin:secret. Each plan DELETES its virtual host `/`.
    #[arg(long, num_args = 2, value_names = ["AMQP", "HTTP"], conflicts_with_all = ["twice", "jobs"])]
    rabbitmq: Vec<SocketAddr>,
    /// Replay this seed.
    #[arg(long, group = "replay")]
    seed: Option<u64>,
    /// Replay the plan in this file.
    #[arg(long, group = "replay", value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Print what happens, with the logs of the brokers.
    #[arg(long, requires = "replay")]
    trace: bool,
    /// If the replay fails, shrink its plan and write it to this file.
    #[arg(long, requires = "replay", value_name = "FILE")]
    shrink: Option<PathBuf>,
    /// Run the plan from the standard input in this process.
    #[arg(long, group = "replay", hide = true)]
    child: bool,
}

/// Prints the report of this process. The nodes are not dropped, because they may be in no state for that.
fn exit_with(result: Checked) -> ! {
    if let Err(Violation { condition, detail }) = result {
        report::record(condition, detail);
    }
    println!("{}", serde_json::json!(report::finish()));
    std::process::exit(0)
}

fn run_child(is_traced: bool) -> Result<bool, Box<dyn Error>> {
    let (plan, target): (Plan, Target) = serde_json::from_reader(std::io::stdin())?;
    bug::PLANTED.get_or_init(|| plan.bug);
    report::start_trace(is_traced);
    if target != Target::Simulated {
        // Dropping the world ends the processes, also after a panic.
        let result = world::World::new(plan, &target).run();
        exit_with(result)
    }
    os::simulate(plan.seed);
    // A runtime would catch the panic of a task.
    std::panic::set_hook(Box::new(|panic| {
        let file = panic.location().map_or("", std::panic::Location::file);
        exit_with(violation(format!("progress: a panic in {file}"), panic))
    }));
    let mut world = world::World::new(plan, &target);
    exit_with(world.run())
}

fn replay(
    plan: Plan,
    target: &Target,
    kept: &[(String, Kept)],
    arguments: &Arguments,
) -> Result<bool, Box<dyn Error>> {
    let Report { violations, hash, reached } = search::run(&plan, target, arguments.trace)?;
    if reached.contains(setup::REFUSED_DECLARATION) {
        println!("the broker has refused a declaration, so the plan lacks that queue; --trace shows why");
    }
    violations.iter().for_each(|(condition, detail)| println!("the plan fails: {condition}: {detail}"));
    println!("{} violations, hash {hash:016x}", violations.len());
    let newest = violations.keys().min_by_key(|condition| kept::is_known(kept, condition));
    match (&arguments.shrink, newest) {
        (Some(file), Some(condition)) => search::save_shrunken(plan, target, condition, file)?,
        (Some(file), None) => println!("the plan passes, so {} is not written", file.display()),
        (None, _) => {}
    }
    Ok(violations.is_empty())
}

/// Returns whether everything has passed.
fn run(arguments: &Arguments) -> Result<bool, Box<dyn Error>> {
    if arguments.child {
        return run_child(arguments.trace);
    }
    let kept = kept::read_all(Path::new(KEPT)).map_err(|error| format!("{KEPT}: {error}"))?;
    let target = match (&arguments.processes, &arguments.rabbitmq[..]) {
        (Some(binary), _) if !binary.is_file() => {
            return Err(format!("{}: no such file", binary.display()).into());
        }
        (Some(binary), _) => Target::Processes(binary.clone()),
        (None, &[amqp, http]) => Target::RabbitMq([amqp, http]),
        _ => Target::Simulated,
    };
    let draw = |seed| Plan { bug: arguments.bug, ..draw::plan(seed) };
    if let Some(file) = &arguments.plan {
        return replay(Kept::read(file)?.plan, &target, &kept, arguments);
    }
    if let Some(seed) = arguments.seed {
        return replay(draw(seed), &target, &kept, arguments);
    }

    let jobs = arguments.jobs.map_or_else(std::thread::available_parallelism, Ok)?.get();
    let jobs = if matches!(target, Target::RabbitMq(_)) { 1 } else { jobs };
    let are_kept = target != Target::Simulated || search::check_kept(&kept, jobs)?;
    let first = arguments.from.unwrap_or(UNIX_EPOCH.elapsed()?.as_millis() as u64);
    let (began, time) = (Instant::now(), Duration::from_secs(60 * arguments.minutes));
    let seeds = first..first.saturating_add(arguments.seeds.unwrap_or(u64::MAX));
    println!("seeds from {first}");
    let plans = seeds.take_while(|_| began.elapsed() < time).map(draw);
    let manner = search::Manner { twice: arguments.twice, stops_early: arguments.fail_fast, jobs };
    Ok(search::search(plans, &target, &kept, manner)? && are_kept)
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}
