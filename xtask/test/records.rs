//! Records the result of each job of `--long`, for `--resume` and `--report`.
//!
//! A record is one file, whose name contains the job's name and the hash of its sources. The records of several machines
//! are therefore merged by copying them into one directory.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::budgets;
use super::outcome::Outcome;
use super::plan::{Job, Tier};
use super::sources::Sources;
use crate::machine::{self, MachineError};

/// The directory of the records, below the project's root.
pub const DIRECTORY: &str = "target/test-results";

/// The result of one job.
#[derive(Serialize, Deserialize)]
struct Record {
    passed: usize,
    skipped: usize,
    failed: Vec<String>,
    seconds: u64,
}

/// The records that belong to one state of the sources.
pub struct Records {
    /// Where the files are.
    pub directory: PathBuf,
    /// The sources as they were at the start of the run.
    pub sources: Sources,
}

impl Records {
    /// Records a job that has finished, and replaces its previous result.
    ///
    /// # Errors
    /// The file could not be written.
    pub fn write(&self, job: &Job, outcome: &Outcome, took: Duration) -> Result<(), MachineError> {
        let failed = outcome.failed.iter().cloned().collect();
        let record =
            Record { passed: outcome.passed, skipped: outcome.skipped, failed, seconds: took.as_secs() };
        machine::write(&self.path(job), &format!("{}\n", serde_json::json!(record)))
    }

    /// Whether the job has passed with these sources.
    pub fn has_passed(&self, job: &Job) -> bool {
        problem(job, self.read(job).as_ref()).is_none()
    }

    /// Names each job that has not passed, and each long job that exceeded its budget. The last line is the count.
    pub fn report(&self, jobs: &[Job]) -> String {
        let (mut lines, mut passed) = (Vec::new(), 0);
        for job in jobs {
            let record = self.read(job);
            if let Some(record) = record.as_ref().filter(|_| job.tier == Tier::Long) {
                let took = Duration::from_secs(record.seconds);
                lines.extend(budgets::warning(&job.to_string(), took, Some(budgets::of_job(job))));
            }
            match problem(job, record.as_ref()) {
                Some(line) => lines.push(line),
                None => passed += 1,
            }
        }
        lines.push(format!("{passed} of {} jobs have passed with the current sources", jobs.len()));
        lines.join("\n")
    }

    /// A record that an interruption has left incomplete counts as missing.
    fn read(&self, job: &Job) -> Option<Record> {
        serde_json::from_slice(&fs::read(self.path(job)).ok()?).ok()
    }

    fn path(&self, job: &Job) -> PathBuf {
        self.directory.join(format!("{job}.{:016x}.json", self.sources.hash_for(job)))
    }
}

/// The line of the report for a job that has not passed, or `None` if it has.
fn problem(job: &Job, record: Option<&Record>) -> Option<String> {
    match record {
        None => Some(format!("MISSING {job}")),
        Some(record) if !record.failed.is_empty() => {
            Some(format!("FAILED {job}: {}", record.failed.join(", ")))
        }
        // For example, the capacity tests skip themselves without root. A job without any tests has passed.
        Some(record) if record.passed == 0 && record.skipped > 0 => {
            Some(format!("MISSING {job}: all its tests were skipped"))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::Selection;
    use super::super::suites::ALL;
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    /// Empty records in a temporary directory, and five jobs.
    struct Run(Records, Vec<Job>);

    impl Run {
        fn new(name: &str) -> Run {
            let directory = std::env::temp_dir().join(format!("xtask-records-{name}-{}", std::process::id()));
            let jobs = Selection { tier: Tier::Long, skip_core: false, names: &["cluster".into()] }.jobs(ALL);
            let long = jobs.into_iter().filter(|job| job.tier == Tier::Long).take(5).collect();
            Run(Records { directory, sources: Sources::default() }, long)
        }

        fn finish(&self, index: usize, passed: usize, failed: &[&str], skipped: usize, took: Duration) {
            let failed = failed.iter().map(ToString::to_string).collect();
            self.0
                .write(&self.1[index], &Outcome { passed, failed, skipped, ..Outcome::default() }, took)
                .unwrap();
        }

        /// The indexes of the jobs that `--resume` would run.
        fn remaining(&self) -> Vec<usize> {
            (0..self.1.len()).filter(|index| !self.0.has_passed(&self.1[*index])).collect()
        }
    }

    impl Drop for Run {
        fn drop(&mut self) {
            let _removed = fs::remove_dir_all(&self.0.directory);
        }
    }

    #[test]
    fn an_interrupted_run_resumes_with_the_jobs_that_have_not_passed() {
        let run = Run::new("resume");
        assert_eq!(run.remaining(), [0, 1, 2, 3, 4]);
        run.finish(0, 3, &[], 1, MINUTE);
        run.finish(1, 2, &["test_a"], 0, MINUTE);
        run.finish(2, 0, &[], 0, MINUTE);
        fs::write(run.0.path(&run.1[3]), "{\"passed\":3,").unwrap();
        assert_eq!(run.remaining(), [1, 3, 4]);
    }

    #[test]
    fn the_latest_result_of_a_job_counts() {
        let run = Run::new("latest");
        run.finish(0, 2, &["test_a"], 0, MINUTE);
        run.finish(0, 3, &[], 0, MINUTE);
        run.finish(1, 3, &[], 0, MINUTE);
        run.finish(1, 2, &["test_a"], 0, MINUTE);
        assert_eq!(run.remaining(), [1, 2, 3, 4]);
    }

    #[test]
    fn a_result_applies_only_to_the_sources_that_were_tested() {
        let mut run = Run::new("sources");
        run.0.sources.add_file("src/lib.rs", b"tested");
        run.finish(0, 3, &[], 0, MINUTE);
        run.0.sources.add_file("src/lib.rs", b"changed");
        assert_eq!(run.remaining(), [0, 1, 2, 3, 4]);
        run.0.sources.add_file("src/lib.rs", b"tested");
        assert_eq!(run.remaining(), [1, 2, 3, 4]);
    }

    #[test]
    fn the_report_names_what_is_missing_and_what_was_too_slow() {
        let run = Run::new("report");
        run.finish(0, 3, &[], 0, 20 * MINUTE);
        run.finish(1, 1, &["test_a", "test_b"], 0, MINUTE);
        run.finish(2, 0, &[], 3, MINUTE);
        run.finish(3, 3, &[], 0, 21 * MINUTE);
        assert_eq!(
            run.0.report(&run.1).lines().collect::<Vec<_>>(),
            [
                "FAILED cluster-long-2: test_a, test_b",
                "MISSING cluster-long-3: all its tests were skipped",
                "warning: cluster-long-4 took 1260 s, and its budget in xtask/test/budgets.rs is 1200 s",
                "MISSING cluster-long-5",
                "2 of 5 jobs have passed with the current sources",
            ]
        );
    }
}
