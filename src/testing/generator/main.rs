//! `fairlead-generator`: draws plans from seeds, runs them on whole simulated brokers, and judges the results. See
//! docs/internals/simulation.md.
//!
//! - `plan`: a run as data. `draw` and `settings` generate one, `shrink` reduces one, and `kept` stores them.
//! - `search`: runs plans in child processes.
//! - `world`, `steps`, `actions`: the run of one plan.
//! - `node`, `os`: a broker, and the machine under it.
//! - `client`: clients that send bytes.
//! - `model`, `oracle`: the facts of a run, and the rules for them.
//! - `report`: the trace and the result.
//! - `coverage`: what plans must use and reach, and the exceptions.

mod actions;
mod client;
mod coverage;
mod draw;
mod kept;
mod model;
mod node;
mod oracle;
mod os;
mod plan;
mod report;
mod search;
mod settings;
mod shrink;
mod steps;
mod world;

use clap::Parser;
use kept::Kept;
use report::{Checked, Report, Violation, violation};
use std::error::Error;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// The kept plans, from the root of the repository.
const KEPT: &str = "src/testing/generator/known";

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
    /// How many plans run at a time [default: the number of CPUs].
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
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
    let plan: plan::Plan = serde_json::from_reader(std::io::stdin())?;
    os::simulate(plan.seed);
    report::start_trace(is_traced);
    // A runtime would catch the panic of a task.
    std::panic::set_hook(Box::new(|panic| {
        let file = panic.location().map_or("", std::panic::Location::file);
        exit_with(violation(format!("progress: a panic in {file}"), panic))
    }));
    let mut world = world::World::new(plan);
    exit_with(world.run())
}

fn replay(plan: plan::Plan, kept: &[(String, Kept)], arguments: &Arguments) -> Result<bool, Box<dyn Error>> {
    let Report { violations, hash, .. } = search::run(&plan, arguments.trace)?;
    violations.iter().for_each(|(condition, detail)| println!("the plan fails: {condition}: {detail}"));
    println!("{} violations, hash {hash:016x}", violations.len());
    let newest = violations.keys().min_by_key(|condition| kept::is_known(kept, condition));
    if let (Some(file), Some(condition)) = (&arguments.shrink, newest) {
        search::save_shrunken(plan, condition, file)?;
    }
    Ok(violations.is_empty())
}

/// Returns whether everything has passed.
fn run(arguments: &Arguments) -> Result<bool, Box<dyn Error>> {
    if arguments.child {
        return run_child(arguments.trace);
    }
    let kept = kept::read_all(Path::new(KEPT)).map_err(|error| format!("{KEPT}: {error}"))?;
    if let Some(file) = &arguments.plan {
        return replay(Kept::read(file)?.plan, &kept, arguments);
    }
    if let Some(seed) = arguments.seed {
        return replay(draw::plan(seed), &kept, arguments);
    }

    let jobs = arguments.jobs.map_or_else(std::thread::available_parallelism, Ok)?.get();
    let are_kept = search::check_kept(&kept, jobs)?;
    let first = arguments.from.unwrap_or(UNIX_EPOCH.elapsed()?.as_millis() as u64);
    let (began, time) = (Instant::now(), Duration::from_secs(60 * arguments.minutes));
    let seeds = first..first.saturating_add(arguments.seeds.unwrap_or(u64::MAX));
    println!("seeds from {first}");
    Ok(search::search(seeds.take_while(|_| began.elapsed() < time), &kept, arguments.twice, jobs)?
        && are_kept)
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
