//! The end of the output: where the time went, which steps exceeded their budgets, which tests failed, and the count.

use std::fmt;
use std::time::{Duration, Instant};

use super::budgets;
use super::outcome::Outcome;
use super::plan::{Job, Tier};
use super::tools::Tool;

/// How many of the slowest tests are listed.
const SLOWEST: usize = 20;
/// How many characters of a failed test's error are repeated.
const ERROR_LENGTH: usize = 600;

/// The results of a whole run.
pub struct Summary {
    begun: Instant,
    set_ups: Vec<(f64, String)>,
    suites: Vec<(f64, String)>,
    warnings: Vec<String>,
    /// All suites together.
    pub total: Outcome,
}

impl Summary {
    /// Starts the clock.
    pub fn start() -> Summary {
        let (set_ups, suites, warnings, total) = Default::default();
        Summary { begun: Instant::now(), set_ups, suites, warnings, total }
    }

    /// Records a build or an installation.
    pub fn add_set_up(&mut self, tool: Tool, took: Duration) {
        let name = format!("{tool:?}");
        self.warnings.extend(budgets::warning(&name, took, budgets::of_tool(tool)));
        self.set_ups.push((took.as_secs_f64(), name));
    }

    /// Records a suite that has run.
    pub fn add_suite(&mut self, job: &Job, outcome: Outcome, took: Duration) {
        let name = job.to_string();
        // The budgets of the lower tiers describe CI, which has no `--long`.
        let budget = (job.tier == Tier::Long || !job.long).then(|| budgets::of_job(job));
        self.warnings.extend(budgets::warning(&name, took, budget));
        self.suites
            .push((took.as_secs_f64(), format!("{name} ({} s of CPU time)", outcome.cpu_time.as_secs())));
        self.total.add(&name, outcome);
    }
}

/// Lists the longest times. Those under a second are left out.
fn table(f: &mut fmt::Formatter<'_>, title: &str, times: &[(f64, String)], rows: usize) -> fmt::Result {
    let mut times: Vec<_> = times.iter().filter(|(seconds, _)| *seconds >= 1.0).collect();
    times.sort_by(|a, b| b.0.total_cmp(&a.0));
    if !times.is_empty() {
        writeln!(f, "\n{title}:")?;
    }
    times.iter().take(rows).try_for_each(|(seconds, name)| writeln!(f, "{seconds:7.0} s  {name}"))
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        table(f, "builds and set-up", &self.set_ups, usize::MAX)?;
        table(f, "suites", &self.suites, usize::MAX)?;
        table(f, "slowest tests (Rust tests by test binary)", &self.total.times, SLOWEST)?;
        writeln!(f)?;
        self.total.measured.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        self.warnings.iter().try_for_each(|warning| writeln!(f, "{warning}"))?;
        self.total.not_set_up.iter().try_for_each(|reason| writeln!(f, "NOT RUN {reason}"))?;
        for name in &self.total.failed {
            writeln!(f, "FAILED {name}")?;
            // A CI service may keep only the end of the output, without the tracebacks.
            if let Some(error) = self.total.errors.get(name) {
                writeln!(f, "    {error:.ERROR_LENGTH$}")?;
            }
        }
        write!(f, "finished in {} s\n{}", self.begun.elapsed().as_secs(), self.total)
    }
}
