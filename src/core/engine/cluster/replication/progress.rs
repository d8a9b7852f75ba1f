//! How far the replicas of a group are, and how long commits take. Reports read these published values, so they
//! never wait for the lock of a replica.
//!
//! Only a leader knows what its followers have. It sends that to all nodes, because each of them has to tell
//! whether it can stop without harm.

use super::member::Scope;
use super::replica::Replica;
use crate::cluster::group::route::send;
use crate::cluster::map::layout::GroupPlan;
use crate::cluster::wire::group::{GroupMessage, Lag, Lags};
use crate::store::Distribution;
use fairlead_cluster_api::replication::ReplicaId;
use fairlead_kernel::Time;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// Older measurements are discarded, because their leader is gone.
const VALID_FOR: Duration = Duration::from_secs(3);
/// Upper bounds for counting the durations of commits, in microseconds.
const COMMIT_BOUNDS: [u64; 11] =
    [250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 100_000, 500_000, 2_500_000, 10_000_000];

/// What this node knows about the progress of one group.
#[derive(Clone, Default)]
pub(super) struct Progress {
    /// The Raft term and the last applied index of this node's replica, if it has one.
    pub(super) position: Option<(u64, u64)>,
    /// Whether this node's replica leads.
    pub(super) leads: bool,
    pub(super) lags: Lags,
    measured: Time,
}

impl Progress {
    pub(super) fn set_lags(&mut self, lags: Lags, now: Time) {
        (self.lags, self.measured) = (lags, now);
    }
}

/// Updates a group's published progress. A leader also sends it to the other nodes.
pub(super) fn publish(
    scope: Scope<'_>,
    progress: &Mutex<Progress>,
    replica: Option<&Replica>,
    plan: &GroupPlan,
) {
    let leader = replica.filter(|replica| replica.leadership().is_some());
    let mut published = progress.lock();
    published.position =
        replica.map(|it| (it.steering.view().term, it.state.applied.last.map_or(0, |last| last.index)));
    published.leads = leader.is_some();
    let age = scope.now.since(published.measured);
    if age >= VALID_FOR {
        published.lags.clear();
    }
    drop(published);
    let Some(leader) = leader.filter(|_| age >= MEASURE_EVERY) else { return };
    let lags = measure(leader, plan);
    for peer in scope.node.cluster.nodes().node_peers() {
        send(peer, scope.group.id(), GroupMessage::Lags(lags.clone()), &[]);
    }
    progress.lock().set_lags(lags, scope.now);
}

fn measure(leader: &Replica, plan: &GroupPlan) -> Lags {
    let purged = leader.log.purged_index();
    let lag = |replica: ReplicaId| {
        let matched = leader.steering.matched(replica);
        let needs_snapshot = matched < purged;
        Lag {
            bytes: leader.log.bytes_from(matched.map_or(0, |index| index + 1)),
            needs_snapshot,
            is_caught_up: !needs_snapshot && leader.steering.is_caught_up(replica, &leader.state),
        }
    };
    plan.nodes.keys().map(|replica| (*replica, lag(*replica))).collect()
}

/// The times from proposing an entry to applying it, over all groups that this node has led.
#[derive(Default)]
pub(super) struct CommitTimes {
    /// The last bucket counts the times above all bounds.
    buckets: [AtomicU64; COMMIT_BOUNDS.len() + 1],
    microseconds: AtomicU64,
}

impl CommitTimes {
    pub(super) fn add(&self, time: Duration) {
        let microseconds = time.as_micros() as u64;
        self.buckets[COMMIT_BOUNDS.partition_point(|bound| *bound < microseconds)]
            .fetch_add(1, Ordering::Relaxed);
        self.microseconds.fetch_add(microseconds, Ordering::Relaxed);
    }

    pub(super) fn in_seconds(&self) -> Distribution {
        let counts = self.buckets.each_ref().map(|bucket| bucket.load(Ordering::Relaxed));
        let below = COMMIT_BOUNDS.iter().enumerate();
        Distribution {
            below: below.map(|(index, bound)| (*bound as f64 / 1e6, counts[..=index].iter().sum())).collect(),
            count: counts.iter().sum(),
            sum: self.microseconds.load(Ordering::Relaxed) as f64 / 1e6,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_times_are_cumulative_and_a_bound_belongs_to_its_bucket() {
        let times = CommitTimes::default();
        [250, 251, 60_000_000].into_iter().for_each(|time| times.add(Duration::from_micros(time)));
        let Distribution { below, count, sum } = times.in_seconds();
        assert_eq!((below[0], below[1], below[10]), ((0.00025, 1), (0.0005, 2), (10.0, 2)));
        assert_eq!((count, sum), (3, 60.000501));
    }
}
