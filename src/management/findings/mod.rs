//! `/api/findings`: what is wrong with the broker, with the evidence and a suggested action.
//!
//! A task collects symptoms in rounds, so a request only reads the result, and all clients agree.
//!
//! - `scan`: compares all queues and exchanges with the previous round, by the rules of `queues` and `dead_letters`.
//! - `consumers`: single consumers that are stuck.
//! - `nodes`: the symptoms of nodes and bridges.
//! - `tracker`: decides when symptoms become findings, by the timings of `kinds`.
//! - `published`: the result, indexed by object.

mod consumers;
mod dead_letters;
mod kinds;
mod nodes;
mod published;
mod queues;
mod scan;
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
use fairlead_engine::report::ConsumerReport;
use rustix::time::{ClockId, clock_gettime};
use scan::Scan;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracker::{Object, Tracker};

/// The shortest time between two rounds.
const INTERVAL: Duration = Duration::from_secs(5);
/// A round is followed by a pause of at least this many times its CPU time, which bounds its share of a core.
const PAUSE_FACTOR: u32 = 100;
/// The scans with an unchanged fingerprint after which one can be reused. The fingerprint is up to one sample late, and
/// the reused scan must have found no changes.
const QUIET_SCANS: u8 = 2;

/// The findings of the last round.
#[derive(Clone, Default)]
pub(crate) struct Findings(watch::Sender<Arc<Published>>);

impl Findings {
    pub(crate) fn current(&self) -> Arc<Published> {
        Arc::clone(&self.0.borrow())
    }
}

/// What one round leaves for the next.
#[derive(Default)]
struct Rounds {
    tracker: Tracker,
    losses: nodes::Losses,
    consumers: consumers::FullConsumers,
    scan: Option<Scan>,
    fingerprint: u64,
    quiet_scans: u8,
    /// The time of the last round, in milliseconds since 1970.
    last: u64,
}

impl Rounds {
    fn run(
        &mut self,
        state: &AppState,
        listeners: &Listeners,
        bridges: &[Observed],
        full: &[ConsumerReport],
    ) {
        let now = state.broker.clock().now().0 / 1_000_000;
        let seconds = (now.saturating_sub(std::mem::replace(&mut self.last, now)) + 500) / 1000;
        let is_quiet = std::mem::replace(&mut self.fingerprint, scan::fingerprint(state)) == self.fingerprint;
        self.quiet_scans = if is_quiet { self.quiet_scans.saturating_add(1) } else { 0 };
        let scan = match self.scan.take() {
            Some(scan) if self.quiet_scans > QUIET_SCANS => scan,
            previous => Scan::new(state, previous.as_ref(), seconds),
        };
        let mut symptoms =
            [nodes::of_this_node(state, &scan), nodes::of_other_nodes(state), scan.symptoms.clone()].concat();
        symptoms.extend(self.losses.symptoms(state).chain(nodes::of_certificates(
            state,
            listeners,
            now / 1000,
        )));
        symptoms.extend(bridges.iter().filter_map(nodes::of_bridge));
        let full = full.iter().map(|it| (it, scan.acknowledged(&it.vhost, &it.queue)));
        symptoms.extend(self.consumers.symptoms(now, full));
        self.tracker.update(now, symptoms);
        self.scan = Some(scan);
        state.findings.0.send_replace(Arc::new(Published::new(self.tracker.findings().cloned().collect())));
    }
}

/// The CPU time of this thread. The elapsed time would delay the findings of an overloaded broker, which needs them most.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Runs rounds for as long as the current runtime exists.
pub(crate) fn start(state: AppState, listeners: Listeners) {
    let Ok(runtime) = Handle::try_current() else { return };
    runtime.spawn(async move {
        let mut rounds = Rounds::default();
        loop {
            // A node that has not joined has outdated figures, and sees all other nodes as absent.
            if !state.broker.has_joined() {
                state.broker.joined().await;
            }
            let bridges = state.options.bridges.observe().await;
            // An idle cluster is not asked.
            let is_needed = rounds.scan.as_ref().is_some_and(Scan::has_shared_work);
            let full = if is_needed { Scope::cluster().full_consumers(&state).await } else { Vec::new() };
            let (state, listeners) = (state.clone(), listeners.clone());
            // A round over very many queues would hold up the connections of this thread.
            let round = spawn_blocking(move || {
                let began = cpu_time();
                rounds.run(&state, &listeners, &bridges, &full);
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
    let (findings, sees_all) = (state.findings.current(), caller.check_sees_all().is_ok());
    let is_visible = |object: &Object| object.vhost.as_deref().is_some_and(|vhost| visible.includes(vhost));
    let is_shown = |it: &&Finding| match it.object.vhost {
        Some(_) => is_visible(&it.object),
        None => sees_all || matches!(it.code, Code::MemoryAlarm | Code::DiskAlarm | Code::NoMajority),
    };
    let shown: Vec<_> = findings.all.iter().filter(is_shown).collect();
    paging.list(
        &shown,
        |it| &it.object.name,
        |it| Finding {
            related: it.related.iter().filter(|it| is_visible(it)).cloned().collect(),
            ..(*it).clone()
        },
    )
}
