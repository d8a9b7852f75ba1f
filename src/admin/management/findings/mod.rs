//! `/api/findings`: what is wrong with the broker, with the evidence and a suggested action.
//!
//! A task collects symptoms in rounds, so a request only reads the result, and all clients agree.
//!
//! - `scan`: compares all queues and exchanges with the previous round, by the rules of `queues` and `dead_letters`.
//! - `policies`: policies that are overruled at equal priority.
//! - `consumers`: single consumers that are stuck.
//! - `discards`: lost dead letters and expired queues.
//! - `streams`, `fair_keys`: what only the node that runs a queue knows.
//! - `nodes`, `clocks`, `bridges`, `quotas`: the symptoms of nodes, bridges and virtual hosts.
//! - `copies`: queues with too few replicas.
//! - `refusals`: publishers and users that keep being refused.
//! - `takeovers`: MQTT client ids whose connections keep being replaced.
//! - `permissions`: users that cannot connect.
//! - `tracker`: decides when symptoms become findings, by the timings of `kinds`.
//! - `published`: the result, as requests read it.
//! - `metrics`: the result, as alerts read it.

mod bridges;
mod clocks;
mod consumers;
mod copies;
mod dead_letters;
mod discards;
mod fair_keys;
mod kinds;
pub(crate) mod metrics;
mod nodes;
mod permissions;
mod policies;
mod published;
mod queues;
mod quotas;
mod refusals;
mod scan;
mod streams;
mod takeovers;
#[cfg(test)]
mod tests;
mod tracker;

pub(crate) use kinds::{Code, Severity};
pub(crate) use published::{Published, QueueFinding};
pub(crate) use tracker::Finding;

use crate::access::{Caller, Visible};
use crate::answers::Answer;
use crate::api::pages::{List, Paging};
use crate::cluster::clients::Scope;
use crate::{AppState, Listeners};
use axum::extract::State;
use fairlead_bridge::service::Observed;
use fairlead_engine::access::Action;
use fairlead_engine::report::ConsumerReport;
use scan::Scan;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracker::{Object, Symptom};

/// The shortest time between two rounds.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a round waits for the nodes that run queues. It asks them concurrently.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// A round is followed by a pause of at least this many times its CPU time, which bounds its share of a core.
const PAUSE_FACTOR: u32 = 100;
/// The scans with an unchanged fingerprint after which one can be reused. The fingerprint is up to one sample late, and
/// the reused scan must have found no changes.
const QUIET_SCANS: u8 = 2;

/// What the rounds share with other tasks.
#[derive(Clone, Default)]
pub(crate) struct Findings {
    published: watch::Sender<Arc<Published>>,
    pub(crate) workers: Arc<queues::workers::Workers>,
}

impl Findings {
    /// The findings of the last round.
    pub(crate) fn current(&self) -> Arc<Published> {
        Arc::clone(&self.published.borrow())
    }
}

/// What one round leaves for the next.
#[derive(Default)]
struct Rounds {
    losses: nodes::Losses,
    discards: discards::Discards,
    consumers: consumers::FullConsumers,
    holders: queues::holders::Holders,
    takeovers: takeovers::Takeovers,
    refusals: refusals::Refusals,
    scan: Scan,
    /// The symptoms of the last scan, if another scan would find the same.
    reusable: Option<Vec<Symptom>>,
    fingerprint: u64,
    quiet_scans: u8,
    /// The time of the first round, in milliseconds since 1970.
    first: Option<u64>,
}

impl Rounds {
    fn run(
        &mut self,
        state: &AppState,
        listeners: &Listeners,
        bridges: &[Observed],
        full: &[ConsumerReport],
        of_streams: Vec<Symptom>,
    ) {
        let now = now(state);
        let mut symptoms = self.scanned(state, now);
        symptoms.extend(nodes::of_this_node(state, &self.scan));
        symptoms.extend(nodes::of_other_nodes(state));
        symptoms.extend(clocks::symptoms(state));
        symptoms.extend(quotas::symptoms(state));
        symptoms.extend(permissions::symptom(state));
        symptoms.extend(self.losses.symptoms(state).chain(nodes::of_certificates(
            state,
            listeners,
            now / 1000,
        )));
        symptoms.extend(
            of_streams.into_iter().chain(self.discards.symptoms(state, |it| self.scan.could_expire(it))),
        );
        symptoms.extend(self.takeovers.symptoms(state, now));
        symptoms.extend(self.refusals.symptoms(state, now));
        bridges::add_symptoms(state, bridges, &mut symptoms);
        let acknowledged =
            |it: &ConsumerReport| state.source.queue(&it.vhost, &it.queue).map_or(0, |it| it.acknowledged);
        // The readers of a stream do not share its messages, so each may have its own pace.
        let of_queues = full.iter().filter(|it| !state.broker.reports().is_stream(&it.vhost, &it.queue));
        symptoms.extend(self.consumers.symptoms(now, of_queues.map(|it| (it, acknowledged(it)))));
        self.holders.add_symptoms(&mut symptoms);
        let tracker = state.findings.current().tracker.next(now, symptoms);
        let observed = now.saturating_sub(*self.first.get_or_insert(now)) / 1000;
        let needs_history = tracker.has_undecided() || self.scan.has_unproven_work;
        let pending_seconds =
            if needs_history { published::NEEDED_HISTORY.saturating_sub(observed) } else { 0 };
        let blocked_keys = self.scan.blocked_keys.clone();
        state.findings.published.send_replace(Arc::new(Published { tracker, blocked_keys, pending_seconds }));
    }

    /// The symptoms of queues and exchanges. An idle broker is not scanned again.
    fn scanned(&mut self, state: &AppState, now: u64) -> Vec<Symptom> {
        let is_quiet =
            std::mem::replace(&mut self.fingerprint, scan::fingerprint(state, now)) == self.fingerprint;
        self.quiet_scans = if is_quiet { self.quiet_scans.saturating_add(1) } else { 0 };
        if let Some(symptoms) = self.reusable.as_ref().filter(|_| is_quiet) {
            return symptoms.clone();
        }
        let symptoms = self.scan.run(state, now);
        let is_settled = || self.scan.is_settled() && state.findings.workers.is_settled();
        self.reusable = (self.quiet_scans >= QUIET_SCANS && is_settled()).then(|| symptoms.clone());
        symptoms
    }
}

/// The time in milliseconds since 1970.
fn now(state: &AppState) -> u64 {
    state.broker.clock().now().0 / 1_000_000
}

/// Runs rounds for as long as the current runtime exists.
pub(crate) fn start(state: AppState, listeners: Listeners) {
    let Ok(runtime) = Handle::try_current() else { return };
    runtime.spawn(async move {
        let mut rounds = Rounds::default();
        loop {
            // A node that has not joined has outdated figures, and sees all other nodes as absent.
            if timeout(INTERVAL, state.broker.joined()).await.is_err() {
                let tracker =
                    state.findings.current().tracker.next(now(&state), vec![nodes::not_joined(&state)]);
                state
                    .findings
                    .published
                    .send_replace(Arc::new(Published { tracker, ..Published::default() }));
                state.broker.joined().await;
            }
            if rounds.first.is_none() {
                // Counts that arrived only after the first scan would look like new events.
                state.broker.figures_caught_up().await;
            }
            let of_streams = rounds.scan.streams.symptoms(&state, now(&state)).await;
            rounds.scan.blocked_keys = fair_keys::blocked(&state, &mut rounds.scan.suspects).await;
            rounds.holders.check(&state, &rounds.scan.thresholds, now(&state)).await;
            let bridges = state.options.bridges.observe().await;
            // An idle cluster is not asked.
            let is_needed = rounds.scan.has_shared_work;
            let full = if is_needed { Scope::cluster().full_consumers(&state).await } else { Vec::new() };
            let (state, listeners) = (state.clone(), listeners.clone());
            // A round over very many queues would hold up the connections of this thread.
            let round = spawn_blocking(move || {
                // The elapsed time would delay the findings of an overloaded broker, which needs them most.
                let cpu_time = state.options.thread_cpu_time;
                let began = cpu_time();
                rounds.run(&state, &listeners, &bridges, &full, of_streams);
                (rounds, cpu_time().saturating_sub(began))
            });
            let Ok((done, cost)) = round.await else { return };
            rounds = done;
            sleep(INTERVAL.max(cost * PAUSE_FACTOR)).await;
        }
    });
}

/// Lists the findings. Those of a node are included if they block everybody, or if the caller may see all virtual hosts.
pub(crate) async fn all(
    State(state): State<AppState>,
    caller: Caller,
    visible: Visible,
    paging: Paging,
) -> Answer<List<Finding>> {
    let (findings, sees_all) = (state.findings.current(), caller.may(&state, Action::Monitor));
    let is_visible = |object: &Object| object.vhost.as_deref().is_some_and(|vhost| visible.includes(vhost));
    let is_shown = |it: &&Finding| match it.object.vhost {
        Some(_) => is_visible(&it.object),
        None => {
            sees_all
                || matches!(
                    it.code,
                    Code::MemoryAlarm | Code::DiskAlarm | Code::DiskStalled | Code::NoMajority
                )
        }
    };
    let shown: Vec<_> = findings.tracker.findings().into_iter().filter(is_shown).collect();
    let summary = |it: &Finding| match (it.code, findings.blocked_keys.get(&it.object)) {
        (Code::DeliveryLimited | Code::ConsumersStalled, Some(keys))
            if caller.may_read(&state, it.object.vhost(), &it.object.name) =>
        {
            format!("{}{keys}", it.summary).into()
        }
        // The details name a connection, which may be another tenant's.
        (Code::MemoryAlarm, _) if !sees_all => nodes::MEMORY_ALARM.into(),
        _ => it.summary.clone(),
    };
    paging.list(
        &shown,
        |it| &it.object.name,
        |it| Finding {
            related: it.related.iter().filter(|it| is_visible(it)).cloned().collect(),
            summary: summary(it),
            ..(*it).clone()
        },
    )
}
