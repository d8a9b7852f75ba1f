//! Runs plans in child processes, and reports what they find.

use crate::kept::{Kept, is_known};
use crate::plan::Plan;
use crate::report::Report;
use crate::site::Target;
use crate::{coverage, shrink};
use clap::ValueEnum;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

/// A search with so many seeds must reach all that `coverage.txt` says.
const LONG_SEARCH: u64 = 20_000;

/// Makes glibc use huge pages, and keep what is freed. Page faults otherwise take a quarter of the time of a seed.
const FEWER_PAGE_FAULTS: &str = "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216:\
    glibc.malloc.mmap_threshold=33554432:glibc.malloc.trim_threshold=1073741824";

/// Runs a plan in a child process.
pub fn run(plan: &Plan, target: &Target, is_traced: bool) -> io::Result<Report> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--child").args(is_traced.then_some("--trace"));
    command.envs((*target == Target::Simulated).then_some(("GLIBC_TUNABLES", FEWER_PAGE_FAULTS)));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    child.stdin.take().map(|input| serde_json::to_writer(input, &(plan, target))).transpose()?;
    let output = child.wait_with_output()?;
    Ok(serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
        let violation = ("progress: the process hangs or crashes".to_owned(), output.status.to_string());
        Report { violations: [violation].into(), ..Report::default() }
    }))
}

/// Applies `work` to the items on some threads.
fn for_each<T>(
    items: impl Iterator<Item = T> + Send,
    jobs: usize,
    work: impl Fn(T) -> io::Result<()> + Sync,
) -> io::Result<()> {
    let items = Mutex::new(items);
    std::thread::scope(|scope| {
        let worker = || std::iter::from_fn(|| items.lock().next()).try_for_each(&work);
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(worker)).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Returns whether each kept plan ends as its file says.
pub fn check_kept(kept: &[(String, Kept)], jobs: usize) -> io::Result<bool> {
    let failed = Mutex::new(0);
    for_each(kept.iter(), jobs, |(file, kept)| {
        let report = run(&kept.plan, &Target::Simulated, false)?;
        if !report.violations.keys().eq(&kept.fails_with) {
            println!("plan {file} fails: expected {:?}, found {:?}", kept.fails_with, report.violations);
            println!(
                "If the fault is fixed, empty fails_with. Otherwise: cargo xtask plans --plan {file} --trace"
            );
            *failed.lock() += 1;
        }
        Ok(())
    })?;
    let failed = failed.into_inner();
    println!("{} kept plans, {failed} failed", kept.len());
    Ok(failed == 0)
}

/// What the seeds of a search have found.
#[derive(Default)]
struct Results {
    seeds: u64,
    failed: u64,
    /// The number of seeds with each known failure, and one of them.
    known: BTreeMap<String, (u64, u64)>,
    /// The number of seeds that have reached each finding, refusal and reason for a discard.
    reached: BTreeMap<String, u64>,
}

pub struct Manner {
    /// Whether each plan runs twice, and both runs must be the same.
    pub twice: bool,
    /// Whether the first failure ends the search.
    pub stops_early: bool,
    pub jobs: usize,
}

/// Runs plans, and returns whether they have found only known failures.
pub fn search(
    plans: impl Iterator<Item = Plan> + Send,
    target: &Target,
    kept: &[(String, Kept)],
    Manner { twice, stops_early, jobs }: Manner,
) -> io::Result<bool> {
    let results = Mutex::new(Results::default());
    for_each(plans.take_while(|_| !stops_early || results.lock().failed == 0), jobs, |plan| {
        let seed = plan.seed;
        let mut report = run(&plan, target, false)?;
        if twice && run(&plan, target, false)? != report {
            report.violations.insert("the second run differs".to_owned(), String::new());
        }
        let bug =
            plan.bug.and_then(|bug| bug.to_possible_value()).map(|bug| format!(" --bug {}", bug.get_name()));
        let options = bug.unwrap_or_default() + &target.options();
        let mut results = results.lock();
        results.seeds += 1;
        for (condition, detail) in report.violations {
            if is_known(kept, &condition) {
                results.known.entry(condition).or_insert((0, seed)).0 += 1;
            } else {
                println!(
                    "seed {seed} fails: {condition}: {detail}\n  cargo xtask plans --seed {seed} --trace{options}"
                );
                results.failed += 1;
            }
        }
        report.reached.into_iter().for_each(|what| *results.reached.entry(what).or_default() += 1);
        if results.seeds.is_multiple_of(200) {
            eprintln!("{} seeds so far", results.seeds);
        }
        Ok(())
    })?;
    let Results { seeds, failed, known, reached } = results.into_inner();
    reached.iter().for_each(|(what, count)| println!("{count:7} reached {what}"));
    known
        .iter()
        .for_each(|(condition, (count, seed))| println!("{count:7} known, as in seed {seed}: {condition}"));
    let missed: Vec<_> = coverage::missed(&reached).filter(|_| seeds >= LONG_SEARCH).collect();
    missed.iter().for_each(|item| println!("the search fails: no seed has reached {item}"));
    println!("{seeds} seeds, {failed} failed");
    Ok(failed == 0 && missed.is_empty())
}

/// Shrinks a plan that violates this condition, and writes it to a file.
pub fn save_shrunken(
    plan: Plan,
    target: &Target,
    condition: &str,
    file: &Path,
) -> Result<(), Box<dyn Error>> {
    let fault = Kept::read(file).map_or_default(|earlier| earlier.fault);
    // Each step is saved, because a large plan can take many minutes.
    let mut saved = Ok(());
    let mut fails = |plan: &Plan| {
        let Some(report) = run(plan, target, false).ok().filter(|it| it.violations.contains_key(condition))
        else {
            return false;
        };
        eprintln!("{} steps still fail", plan.steps.len());
        let kept = Kept {
            fault: fault.clone(),
            fails_with: report.violations.into_keys().collect(),
            plan: plan.clone(),
        };
        saved = kept
            .to_text()
            .map_err(|error| error.to_string())
            .and_then(|text| std::fs::write(file, text).map_err(|error| error.to_string()));
        true
    };
    if !fails(&plan) {
        return Err("the plan does not fail again".into());
    }
    shrink::shrink(plan, fails);
    Ok(saved.map_err(|error| format!("{}: {error}", file.display()))?)
}
