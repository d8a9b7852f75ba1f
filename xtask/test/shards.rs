//! Divides the selected jobs between machines, for `--shard K/N`.

use super::estimates;
use super::plan::{Job, Part};

/// The jobs of one shard. The division depends only on the list, so separate machines agree on it.
///
/// Each shard is a consecutive range with about the same expected time. The jobs of a suite are neighbours, so a shard
/// has to build and install the tools of only a few suites.
pub fn select(jobs: &[Job], shard: Part) -> Vec<Job> {
    let total: u64 = jobs.iter().map(cost).sum();
    let mut before = 0;
    let is_selected = |job: &&Job| {
        let middle = before + cost(job) / 2;
        before += cost(job);
        u128::from(middle) * shard.count as u128 / u128::from(total) + 1 == shard.number as u128
    };
    jobs.iter().filter(is_selected).copied().collect()
}

/// The seconds that a job adds to a run, in which several jobs may run at once. It is never zero.
fn cost(job: &Job) -> u64 {
    if job.uses_idle_time() {
        return 1;
    }
    (estimates::of_job(job).as_secs() / job.phase().workers() as u64).max(1)
}

#[cfg(test)]
mod tests {
    use super::super::plan::{Selection, Tier};
    use super::super::suites::ALL;
    use super::*;

    fn shards(count: usize) -> (Vec<Job>, Vec<Vec<Job>>) {
        let jobs = Selection { tier: Tier::Long, skip_core: false, names: &[] }.jobs(ALL);
        let shards = (1..=count).map(|number| select(&jobs, Part { number, count })).collect();
        (jobs, shards)
    }

    #[test]
    fn every_job_belongs_to_exactly_one_shard() {
        let names = |jobs: &[Job]| jobs.iter().map(ToString::to_string).collect::<Vec<_>>();
        for count in [1, 2, 7, 12, 300] {
            let (jobs, shards) = shards(count);
            assert_eq!(names(&shards.concat()), names(&jobs), "{count} shards");
        }
    }

    #[test]
    fn a_shard_differs_from_the_mean_by_at_most_one_job() {
        let (jobs, shards) = shards(12);
        let (mean, longest) = (jobs.iter().map(cost).sum::<u64>() / 12, jobs.iter().map(cost).max().unwrap());
        for shard in shards {
            assert!(shard.iter().map(cost).sum::<u64>().abs_diff(mean) <= longest);
        }
    }
}
