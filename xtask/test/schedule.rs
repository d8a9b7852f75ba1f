//! Prepares the tools of all jobs once, then runs the jobs, longest first, and shows the progress.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::outcome::{KnownFailures, Outcome};
use super::plan::Job;
use super::records::Records;
use super::summary::Summary;
use super::tools::Tool;
use super::{TestError, estimates, reports, runners};
use crate::machine::MachineError;

/// The longest time without a line of output.
const PROGRESS_EVERY: Duration = Duration::from_secs(30);

/// Runs `work` for each item on `workers` threads, in order, and hands each result to `done` with the time that it took.
fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    workers: usize,
    name: impl Fn(&T) -> String,
    work: impl Fn(&T) -> R + Sync,
    mut done: impl FnMut(&T, R, Duration),
) {
    let (sender, results) = mpsc::channel();
    let (mut waiting, mut running) = (items.iter().enumerate(), BTreeMap::new());
    thread::scope(|scope| {
        loop {
            for (index, item) in waiting.by_ref().take(workers - running.len()) {
                let (sender, work) = (sender.clone(), &work);
                running.insert(index, Instant::now());
                scope.spawn(move || sender.send((index, work(item))));
            }
            if running.is_empty() {
                return;
            }
            match results.recv_timeout(PROGRESS_EVERY) {
                Ok((index, result)) => {
                    let took = running.remove(&index).map(|begun| begun.elapsed()).unwrap_or_default();
                    done(&items[index], result, took);
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    let since = |(index, begun): (&usize, &Instant)| {
                        format!("{} ({} s)", name(&items[*index]), begun.elapsed().as_secs())
                    };
                    println!(
                        "    still running: {}",
                        running.iter().map(since).collect::<Vec<_>>().join(", ")
                    );
                }
            }
        }
    });
}

/// Builds and installs what the jobs need. Returns the reason for each tool that is not available.
///
/// # Errors
/// The project does not compile.
pub fn prepare(
    jobs: &[Job],
    root: &Path,
    logs: &Path,
    summary: &mut Summary,
) -> Result<BTreeMap<Tool, String>, TestError> {
    let tools: BTreeSet<Tool> = jobs.iter().flat_map(Job::tools).collect();
    let (builds, downloads): (Vec<Tool>, Vec<Tool>) = tools.iter().partition(|tool| tool.uses_cargo());
    let one_by_one = |some: &[Tool]| {
        let mut results = Vec::new();
        let prepare = |tool: &Tool| tool.prepare(&tools, root, logs);
        in_parallel(
            some,
            1,
            |tool| format!("{tool:?}"),
            prepare,
            |tool, result, took| {
                match &result {
                    Ok(()) => println!("set-up {tool:?}: {} s", took.as_secs()),
                    Err(error) => println!("set-up {tool:?}: {error}"),
                }
                results.push((*tool, result, took));
            },
        );
        results
    };
    println!("setting up {tools:?}; logs are in {}", logs.display());
    // Downloads mostly wait for the network, so they run beside the compiler.
    let results = thread::scope(|scope| {
        let downloading = scope.spawn(|| one_by_one(&downloads));
        let built = one_by_one(&builds);
        built.into_iter().chain(downloading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    });
    let mut missing = BTreeMap::new();
    for (tool, result, took) in results {
        summary.add_set_up(tool, took);
        let Err(error) = result else { continue };
        if let MachineError::Step { log, .. } = &error {
            show_failures(log);
        }
        if matches!(tool, Tool::TestBuild | Tool::ReleaseBroker) {
            return Err(error.into());
        }
        missing.insert(tool, error.to_string());
    }
    Ok(missing)
}

/// Runs the jobs against `peer`, or against Fairlead. Each result is added to `records` as soon as it is known.
pub fn run(
    jobs: &[Job],
    (root, logs): (&Path, &Path),
    peer: Option<&str>,
    known: &KnownFailures,
    records: Option<&Records>,
    summary: &mut Summary,
) {
    let log = |job: &Job| logs.join(format!("{job}.log"));
    let progress = Mutex::new((0, summary));
    let run_all = |staged: &[Job], workers| {
        let work = |job: &Job| runners::run(job, root, &log(job), peer);
        in_parallel(staged, workers, ToString::to_string, work, |job, result, took| {
            let name = job.to_string();
            let outcome = match result {
                Ok(outcome) => outcome.judged(&job.whole_name(), known),
                Err(error) => Outcome::of_failure(&name, &error),
            };
            if !outcome.failed.is_empty() {
                show_failures(&log(job));
            }
            if let Some(Err(error)) = records.map(|records| records.write(job, &outcome, took)) {
                println!("warning: the result of {name} was not recorded: {error}");
            }
            let (finished, summary) = &mut *progress.lock().unwrap_or_else(PoisonError::into_inner);
            *finished += 1;
            let (wall, cpu) = (took.as_secs(), outcome.cpu_time.as_secs());
            println!("[{finished}/{}] {name}: {outcome} ({wall} s, {cpu} s of CPU time)", jobs.len());
            summary.add_suite(job, outcome, took);
        });
    };
    for phase in jobs.iter().map(Job::phase).collect::<BTreeSet<_>>() {
        let mut jobs: Vec<Job> = jobs.iter().filter(|job| job.phase() == phase).copied().collect();
        // The longest jobs start first, so that the workers finish together.
        jobs.sort_by_key(|job| Reverse(estimates::of_job(job)));
        let (idle, others): (Vec<Job>, Vec<Job>) = jobs.into_iter().partition(Job::uses_idle_time);
        thread::scope(|scope| {
            scope.spawn(|| run_all(&idle, 1));
            run_all(&others, phase.workers());
        });
    }
}

/// Prints what a log says about failures, because CI keeps only this output.
fn show_failures(log: &Path) {
    const LINES: usize = 150;
    let text = String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned();
    let lines = [reports::cargo_failures(&text), reports::pytest_failures(&text)].concat();
    let shown = if lines.is_empty() {
        let all: Vec<&str> = text.lines().collect();
        all[all.len().saturating_sub(LINES)..].to_vec()
    } else {
        lines
    };
    println!("from {}:", log.display());
    shown.iter().take(LINES).for_each(|line| println!("    {line}"));
}
