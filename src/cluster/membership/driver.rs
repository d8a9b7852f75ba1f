//! Sends heartbeats, and notifies the application of changes that follow from the peers' heartbeats.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::lease::{self, Grant, LEASE, micros};
use crate::log::proposer::RunLog;
use crate::net::conversation::Outgoing;
use crate::net::messages::{Heartbeat, Report};
use crate::state::{Shared, State, Stopping};
use crate::{LinkEnd, NodeId, RunId, clocks, format, groups, link, net, rollback, status};

const TICK: Duration = Duration::from_millis(200);
/// How often the log says what this node waits for, and repeats a warning.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// Let time pass for all that wait, and report.
pub async fn tick(shared: Arc<Shared>) {
    let mut report_at = shared.runtime.now() + Duration::from_secs(1);
    let mut was_cut_off = false;
    loop {
        shared.runtime.sleep(TICK).await;
        clocks::compare(&shared);
        groups::keep_log_connections(&shared);
        let (due, waiting, cut_off) = shared.change(|state| {
            state.peers.values_mut().for_each(|peer| peer.process.told = None);
            let due = state.now >= report_at;
            if due {
                report_at = state.now + REPORT_EVERY;
                state.warnings.clear();
            }
            let cut_off = state.run.map(|_| lease::end(state) <= micros(state.now));
            (due, due.then(|| status::waiting_for(&shared, state)).flatten(), cut_off.unwrap_or(was_cut_off))
        });
        if let Some(waiting) = waiting {
            tracing::warn!("this node is waiting for {waiting}");
        } else if due && shared.store.is_disk_full() {
            tracing::warn!(
                "the disk has no space for the Raft log, so this node cannot follow its cluster; free some space"
            );
        }
        let lacks_peers = net::missing_peers::check(&shared, &mut shared.lock());
        if lacks_peers {
            let warning = net::missing_peers::warning(&status::of(&shared));
            tracing::warn!("{warning}");
        }
        net::other_cluster::announce_to_absent_peers(&shared, &mut shared.lock());
        match (std::mem::replace(&mut was_cut_off, cut_off), cut_off) {
            (false, true) => tracing::warn!("this node is partitioned from the cluster"),
            (true, false) => tracing::info!("this node is no longer partitioned from the cluster"),
            (false, false) | (true, true) => {}
        }
    }
}

pub async fn run(shared: Arc<Shared>) {
    loop {
        let known = shared
            .wait_for(|state| {
                net::dial::dial_new_peers(&shared, state);
                renew_leases(&shared, state);
                let known = lease::known_everywhere(state).max(state.known);
                send_heartbeats(&shared, state, known);
                let due = known > state.known
                    || gone_link(state).is_some()
                    || run_to_begin(&shared, state).is_some();
                due.then_some(known)
            })
            .await;
        tell_application(&shared, known);
    }
}

fn renew_leases(shared: &Shared, state: &mut State) {
    if !state.has_majority() {
        state.watching_since = state.now;
    }
    // Only with a run of its own has this process applied all that earlier ones have cleared.
    let may_grant = state.own(shared.process).is_some();
    // A holder has to know of new voters as soon as they may count.
    let index = state.applied.max(state.view.members.index);
    for process in state.peers.values_mut().map(|peer| &mut peer.process) {
        process.given.expire(state.now);
        process.held.use_up_to(state.applied);
        if let Some(heard) = process.heard.filter(|heard| may_grant && state.now < *heard + LEASE) {
            process.given.renew(
                heard,
                Grant { from: process.heartbeat.sent, index },
                process.heartbeat.applied,
            );
        }
    }
    shared.published.lease.store(lease::end(state), Ordering::Release);
}

/// Send at each tick, and at once what somebody may wait for.
fn send_heartbeats(shared: &Shared, state: &mut State, known: u64) {
    let common = Heartbeat {
        sent: micros(state.now),
        applied: state.applied,
        cleared: lease::cleared(state),
        known,
        grant: None,
        term: state.view.term,
        first_term: state.first_term,
        last_entry: shared.store.last(),
        leaderless: state.leader().is_none(),
    };
    let unheard = state.roster.members.keys().copied().filter(|node| !state.reaches(*node)).collect();
    let report = Report { durable: state.own_log.durable, unheard };
    let somebody_lags = common.cleared > lease::applied_by_all(state);
    for process in state.peers.values_mut().map(|peer| &mut peer.process) {
        let heartbeat = Heartbeat { grant: process.given.newest(), ..common };
        let due = process.told.is_none_or(|told| {
            told.applied != heartbeat.applied
                || told.leaderless != heartbeat.leaderless
                || told.grant.is_some() != heartbeat.grant.is_some()
                || (somebody_lags && told.cleared != heartbeat.cleared)
        });
        if !due && process.sent_report == report {
            continue;
        }
        let outgoing =
            Outgoing::Heartbeat { heartbeat, report: report.clone(), position: shared.durable_position() };
        if process.connection.as_ref().is_some_and(|to| to.try_send(outgoing).is_ok()) {
            (process.told, process.sent_report) = (Some(heartbeat), report.clone());
        }
    }
}

/// The node and the incarnation of an open link whose peer has exited.
fn gone_link(state: &State) -> Option<(NodeId, RunId)> {
    let gone = state.other_runs().filter(|(node, member)| state.is_gone(*node, member));
    gone.map(|(node, member)| (node, member.run)).find(|(_, run)| state.links.contains_key(run))
}

/// A run begins when it can serve: with a lease, and without runs whose end is under way.
fn run_to_begin(shared: &Shared, state: &State) -> Option<RunId> {
    let own = state.own(shared.process).filter(|own| own.running && state.run.is_none())?;
    let ready = state.stopping == Stopping::No
        && !rollback::is_own_copy_old(state)
        && format::to_raise(shared, state).is_none()
        && shared.published.lease.load(Ordering::Acquire) > micros(state.now)
        && !state.other_runs().any(|(node, member)| state.is_gone(node, member));
    ready.then_some(own.run)
}

fn tell_application(shared: &Arc<Shared>, known: u64) {
    let application = shared.turn.lock();
    let gone = gone_link(&shared.lock());
    if let Some((node, run)) = gone {
        shared.lock().peers.entry(node).and_modify(|peer| peer.unlinked_run = Some(run));
        link::close(shared, run, LinkEnd::PeerEnded);
    }
    let run = run_to_begin(shared, &shared.lock());
    if let Some(run) = run {
        // A later step of the clock would shorten the first timeouts and delays.
        clocks::compare(shared);
        let others: Vec<_> = shared.lock().other_runs().map(|(node, member)| (node, member.run)).collect();
        let open = |(node, peer)| link::open(shared, &**application, run, node, peer);
        let links: Vec<_> = others.into_iter().map(open).collect();
        shared.change(|state| {
            state.run = Some(run);
            (state.own_log.has_served, state.own_log.last_change) = (true, (state.applied, state.now));
        });
        shared.published.run.store(run.0, Ordering::Release);
        application.begin(run, Arc::new(RunLog { shared: Arc::downgrade(shared), run }));
        links.into_iter().for_each(link::LinkTask::spawn);
        tracing::info!(run = run.0, "this node has joined the cluster");
    }
    let is_news = shared.lock().known < known;
    if is_news {
        application.known_everywhere(known);
    }
    shared.change(|state| state.known = known);
}
