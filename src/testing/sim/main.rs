//! `fairlead-sim`: runs seeds, or one of them with its trace.

use clap::Parser;
use fairlead_sim::cluster::damage;
use fairlead_sim::{Bug, Ran, Seed, Summary, bridge, cluster, run};
use std::cell::Cell;
use std::fmt::Debug;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;

/// Run the engine's simulation.
#[derive(Parser)]
#[command(name = "fairlead-sim")]
struct Arguments {
    /// Run clusters only. Without this, `--seeds`, `--seed` and `--bug` run single brokers only.
    #[arg(long)]
    cluster: bool,
    /// Run bridges between two brokers only.
    #[arg(long, conflicts_with_all = ["cluster", "bug"])]
    bridge: bool,
    /// Run clusters with damaged records on every replica only.
    #[arg(long, conflicts_with_all = ["cluster", "bridge", "bug"])]
    damage: bool,
    /// Number of seeds [default: 10,000 for single brokers, 100 for damage, 1,000 for each other kind].
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Print what happens, line by line.
    #[arg(long)]
    trace: bool,
    /// Run each seed twice and require identical results.
    #[arg(long)]
    twice: bool,
    /// Inject a bug, by its name in the `Bug` enum of the chosen simulation.
    #[arg(long)]
    bug: Option<String>,
    /// Continue after a seed fails.
    #[arg(long)]
    all: bool,
    /// How many seeds run at a time [default: the number of CPUs].
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
}

fn bug_of<B: Copy + Debug + Default>(arguments: &Arguments, all: &[B]) -> B {
    let name = arguments.bug.as_deref().unwrap_or("None");
    all.iter().copied().chain([B::default()]).find(|bug| format!("{bug:?}") == name).unwrap_or_else(|| {
        let words = format!("unknown bug {name:?}; expected None, or one of {all:?}\n");
        clap::Error::raw(clap::error::ErrorKind::InvalidValue, words).exit()
    })
}

/// A line shows the progress after this many seeds.
const PROGRESS_EVERY: u64 = 500;

thread_local! {
    /// The seed that is running, for the line that a panic writes.
    static RUNNING: Cell<u64> = const { Cell::new(0) };
}

/// Seeds of single brokers, or of clusters.
struct Simulation<'a, S> {
    /// What the seeds are called.
    name: &'a str,
    /// The flags before the number of one seed.
    flags: &'a str,
    seeds: u64,
    run: &'a (dyn Fn(u64, bool) -> Ran<S> + Sync),
    add: fn(&mut S, &S),
}

impl<S: Debug + Default + Send> Simulation<'_, S> {
    /// One seed; what is wrong with it.
    fn try_seed(&self, number: u64, arguments: &Arguments) -> Result<S, String> {
        RUNNING.set(number);
        let ran = (self.run)(number, arguments.trace);
        ran.lines.iter().for_each(|line| println!("{line}"));
        let summary = ran.result.map_err(|violation| violation.to_string())?;
        if arguments.twice && (self.run)(number, false).hash != ran.hash {
            return Err("the second run differs from the first".to_owned());
        }
        Ok(summary)
    }

    /// Runs seeds on several threads, and passes each result to `take` until that returns false.
    fn run_all(
        &self,
        seeds: Range<u64>,
        arguments: &Arguments,
        mut take: impl FnMut(u64, Result<S, String>) -> bool,
    ) {
        // The lines of two traces must not be interleaved.
        let jobs =
            arguments.jobs.or_else(|| thread::available_parallelism().ok()).filter(|_| !arguments.trace);
        let (next, is_stopped) = (AtomicU64::new(seeds.start), AtomicBool::new(false));
        let claim = || {
            Some(next.fetch_add(1, Ordering::Relaxed))
                .filter(|number| *number < seeds.end && !is_stopped.load(Ordering::Relaxed))
        };
        let (sender, results) = mpsc::channel();
        thread::scope(|scope| {
            for sender in std::iter::repeat_n(sender, jobs.map_or(1, NonZeroUsize::get)) {
                let work = move || {
                    std::iter::from_fn(claim)
                        .try_for_each(|number| sender.send((number, self.try_seed(number, arguments))).ok())
                };
                // The stack of a main thread, because unoptimised futures are large.
                if let Err(error) = thread::Builder::new().stack_size(8 << 20).spawn_scoped(scope, work) {
                    eprintln!("cannot start a thread: {error}");
                }
            }
            results.iter().all(|(number, result)| take(number, result));
            is_stopped.store(true, Ordering::Relaxed);
        });
    }

    /// Whether all seeds hold.
    fn holds(&self, arguments: &Arguments) -> bool {
        let seeds = match arguments.seed {
            Some(seed) => seed..seed + 1,
            None => arguments.from..arguments.from + arguments.seeds.unwrap_or(self.seeds),
        };
        let (mut summary, mut done, mut failed, count) = (S::default(), 0_u64, 0, seeds.end - seeds.start);
        self.run_all(seeds, arguments, |number, result| {
            done += 1;
            match result {
                Ok(more) => (self.add)(&mut summary, &more),
                Err(words) => {
                    println!("seed {number} fails: {words}");
                    println!("fairlead-sim {} {number} --trace shows what led to it", self.flags);
                    failed += 1;
                }
            }
            if done.is_multiple_of(PROGRESS_EVERY) {
                eprintln!("{done} of {count} {}", self.name);
            }
            failed == 0 || arguments.all
        });
        if done == count {
            println!("{count} {}, {failed} failed: {summary:?}", self.name);
        }
        failed == 0 && done == count
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        eprintln!("seed {} panics; --seed {0} --trace shows what led to it", RUNNING.get());
        before(panic);
    }));
    let is_unspecific = arguments.seeds.is_none() && arguments.seed.is_none() && arguments.bug.is_none();
    let has_kind = arguments.cluster || arguments.bridge || arguments.damage;
    let runs_all = is_unspecific && !has_kind;
    let mut holds = true;
    if !has_kind {
        let bug = bug_of(&arguments, &Bug::ALL);
        let run = &|number, keep| run(Seed { number, bug }, keep);
        holds &= Simulation { name: "seeds", flags: "--seed", seeds: 10_000, run, add: Summary::add }
            .holds(&arguments);
    }
    if arguments.cluster || (runs_all && (holds || arguments.all)) {
        let bug = bug_of(&arguments, &cluster::Bug::ALL.map(|(bug, _)| bug));
        let (run, add) = (&|number, keep| cluster::run(number, bug, keep), cluster::Counts::add);
        holds &= Simulation { name: "seeds of clusters", flags: "--cluster --seed", seeds: 1_000, run, add }
            .holds(&arguments);
    }
    if arguments.bridge || (runs_all && (holds || arguments.all)) {
        let (run, add) = (&|number, keep| bridge::run(number, false, keep), bridge::Counts::add);
        holds &= Simulation { name: "seeds of bridges", flags: "--bridge --seed", seeds: 1_000, run, add }
            .holds(&arguments);
    }
    if arguments.damage || (runs_all && (holds || arguments.all)) {
        let (run, add) = (&damage::run, cluster::Counts::add);
        holds &= Simulation { name: "seeds of damage", flags: "--damage --seed", seeds: 100, run, add }
            .holds(&arguments);
    }
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
