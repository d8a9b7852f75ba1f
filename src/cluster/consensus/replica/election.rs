//! The timers of a replica: heartbeats while it leads, and campaigns while its group has no leader.

use std::iter::{repeat, repeat_n};
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::raft::TransferLeaderRequest;

use super::instance::{Instance, SILENCE_LIMIT, State};
use crate::raft::types::Vote;
use crate::unless;

pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// The term of a replica that has seen no election.
pub const INITIAL_TERM: u64 = 1;
/// The minimum time that an election gets before a replica that has voted in it campaigns itself.
pub const ELECTION_TIME: Duration = Duration::from_millis(300);
/// The time between the campaigns of two voters.
const STAGGER: Duration = Duration::from_millis(50);
/// After this many rounds, the group probably has no majority, and further rounds are `SLOW_PAUSE` apart.
const FAST_ROUNDS: usize = 10;
const SLOW_PAUSE: Duration = Duration::from_secs(1);

pub async fn send_heartbeats(instance: Arc<Instance>) {
    let (local, runtime) = (&instance.local, instance.local.runtime());
    let (mut led_term, mut led_since) = (0, Duration::ZERO);
    loop {
        local.until(|state| state.leads).await;
        // All groups of a node use the same instants, so that their heartbeats share a wake-up and a write.
        let now = runtime.now();
        let elapsed = Duration::from_nanos((now.as_nanos() % HEARTBEAT_INTERVAL.as_nanos()) as u64);
        runtime.sleep_until(now - elapsed + HEARTBEAT_INTERVAL).await;
        let (term, acknowledged) =
            instance.metrics(|metrics| (metrics.current_term, metrics.last_quorum_acked));
        if term != led_term {
            (led_term, led_since) = (term, now);
        }
        let silence = acknowledged.map_or(runtime.now() - led_since, |time| time.into_inner().elapsed());
        // A sole voter works without acknowledgements.
        let works = local.state.lock().view.leader.is_some();
        if works || !pauses_heartbeats(silence) {
            drop(instance.raft.trigger().heartbeat().await);
        }
    }
}

/// A leader without a majority pauses its heartbeats half of the time, so that the followers that it still reaches can
/// vote. openraft's `quorum_loss_probe_interval` would also hold back the entries and snapshots that restore a majority.
fn pauses_heartbeats(silence: Duration) -> bool {
    let phase = (2 * SILENCE_LIMIT).as_millis();
    silence.checked_sub(SILENCE_LIMIT).is_some_and(|overdue| (overdue.as_millis() / phase).is_multiple_of(2))
}

/// Asks for pre-votes, unless that would interrupt an election.
pub async fn campaign(instance: &Instance) {
    if instance.local.state.lock().election_until <= instance.local.runtime().now() {
        drop(instance.raft.trigger().elect(true).await);
    }
}

pub async fn replace_lost_leaders(instance: Arc<Instance>) {
    let local = &instance.local;
    // Learners take part too. openraft ignores their campaigns, unless their removal as a voter is still uncommitted.
    let needs_leader = |state: &State| state.view.leader.is_none() && !state.leads;
    loop {
        local.until(needs_leader).await;
        let progress = |state: &State| (state.view.term, state.reconnections);
        let before = progress(&local.state.lock());
        // The end is checked first, so that a leader that has just appeared is not given up.
        let end = local.until(|state| !needs_leader(state) || progress(state) != before);
        unless(end, campaign_in_turn(&instance)).await;
    }
}

async fn campaign_in_turn(instance: &Instance) {
    let (local, runtime) = (&instance.local, instance.local.runtime());
    let (term, lost, voters) = instance.metrics(|metrics| {
        let voters = metrics.membership_config.voter_ids();
        (
            metrics.current_term,
            metrics.current_leader.filter(|id| *id != local.id()),
            voters.collect::<Vec<_>>(),
        )
    });
    let candidates = || voters.iter().filter(|voter| Some(**voter) != lost);
    let (earlier, count) = (candidates().filter(|voter| **voter < local.id()).count(), candidates().count());
    if term <= INITIAL_TERM {
        // The engine's preferred founder gets the first chance. The metrics show term 0 until openraft's task has run.
        runtime.sleep(SILENCE_LIMIT).await;
    }
    for pause in repeat_n(Duration::ZERO, FAST_ROUNDS).chain(repeat(SLOW_PAUSE)) {
        // A request that was still in flight renews the lost leader's lease, so every round ends the lease again.
        give_up_leader(instance, term, lost).await;
        let election_until = local.state.lock().election_until;
        let election_left = election_until.saturating_sub(runtime.now()).min(ELECTION_TIME);
        let wait = election_left + STAGGER * earlier as u32;
        if !wait.is_zero() {
            runtime.sleep(wait).await;
            give_up_leader(instance, term, lost).await;
        }
        campaign(instance).await;
        runtime.sleep(pause + STAGGER * (count - earlier).max(1) as u32).await;
    }
}

/// Ends the leader's lease, during which this replica would neither vote nor campaign. A transfer to another replica
/// has exactly that effect.
async fn give_up_leader(instance: &Instance, term: u64, leader: Option<u64>) {
    if let Some(leader) = leader {
        let request = TransferLeaderRequest::new(Vote::new_committed(term, leader), leader, None);
        drop(instance.raft.handle_transfer_leader(request).await);
    }
}
