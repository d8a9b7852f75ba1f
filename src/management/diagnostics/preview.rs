//! Tries a policy on a private copy of the topology, and compares the copy with the original.

use crate::AppState;
use crate::access::{Administrator, PolicyAdministrator};
use crate::answers::{Answer, Fault};
use crate::api::fields::Body;
use crate::api::policies::{self, NewPolicy};
use crate::cluster::refresh_figures;
use axum::Json;
use axum::extract::{Path, State};
use fairlead_engine::administration::Command;
use fairlead_engine::report::{IndexedQueue, QueueIndex};
use fairlead_kernel::settings::{Limits, Overflow};
use fairlead_kernel::topology::{PolicyKind, QueueRecord, Topology};
use schemars::JsonSchema;
use serde::Serialize;
use std::cmp::Reverse;
use std::sync::Arc;

const MAX_LISTED: usize = 100;

/// The objects to which a policy applies now or would apply. The totals include those that are not listed.
#[derive(Serialize, JsonSchema)]
pub(crate) struct PolicyPreview {
    /// At most 100 queues. Those that would drop the most messages come first.
    queues: Vec<PreviewedQueue>,
    queue_count: usize,
    /// At most 100 exchanges.
    exchanges: Vec<Arc<str>>,
    exchange_count: usize,
    would_drop: u64,
    would_expire: u64,
}

/// The effect of a policy on one queue.
#[derive(Serialize, JsonSchema)]
struct PreviewedQueue {
    name: Arc<str>,
    /// The policy of the same kind that applies now.
    policy_before: Option<String>,
    policy_after: Option<String>,
    messages: u64,
    /// The messages that would be dropped or dead-lettered at once. For a limit in bytes, this is an estimate.
    would_drop: u64,
    /// The remaining ready messages, if they would get a new or shorter time to live.
    would_expire: u64,
}

pub(super) async fn policy(
    State(state): State<AppState>,
    _: PolicyAdministrator,
    Path(path): Path<(String, String)>,
    body: Body<NewPolicy>,
) -> Answer<Json<PolicyPreview>> {
    preview(state, PolicyKind::Regular, path, body).await
}

pub(super) async fn operator_policy(
    State(state): State<AppState>,
    _: Administrator,
    Path(path): Path<(String, String)>,
    body: Body<NewPolicy>,
) -> Answer<Json<PolicyPreview>> {
    preview(state, PolicyKind::Operator, path, body).await
}

async fn preview(
    state: AppState,
    kind: PolicyKind,
    (vhost, name): (String, String),
    body: Body<NewPolicy>,
) -> Answer<Json<PolicyPreview>> {
    let policy = policies::read(kind, name.clone(), body)?;
    let command = match kind {
        PolicyKind::Regular => Command::PutPolicy { vhost: vhost.clone(), policy },
        PolicyKind::Operator => Command::PutOperatorPolicy { vhost: vhost.clone(), policy },
    };
    refresh_figures(&state).await;
    // Matching a pattern against every name would hold up the connections of this thread.
    let task = tokio::task::spawn_blocking(move || {
        let mut trial = state.administration.trial();
        trial.try_out(&command)?;
        let both = state.source.queue_index(&vhost).zip(trial.topology(&vhost));
        let (before, after) = both.ok_or(Fault::NoVirtualHost(vhost))?;
        Ok(Json(compare(&before, &after, kind, &name)))
    });
    task.await.map_err(|_| Fault::Ending)?
}

fn compare(before: &QueueIndex, after: &Topology, kind: PolicyKind, name: &str) -> PolicyPreview {
    let policy_of = match kind {
        PolicyKind::Regular => QueueRecord::policy,
        PolicyKind::Operator => QueueRecord::operator_policy,
    };
    let affected = |queue: &IndexedQueue| {
        let (old, new) = (queue.record(), after.queue(queue.record().name())?);
        let time_to_live = |it: &QueueRecord| it.effective_limits().message_ttl.unwrap_or(u64::MAX);
        let would_drop = excess(queue, new.effective_limits());
        let ageing = if time_to_live(new) < time_to_live(old) { queue.ready() } else { 0 };
        [policy_of(old), policy_of(new)].contains(&Some(name)).then(|| PreviewedQueue {
            name: Arc::clone(old.name()),
            policy_before: policy_of(old).map(str::to_owned),
            policy_after: policy_of(new).map(str::to_owned),
            messages: queue.ready() + queue.unacknowledged(),
            would_drop,
            would_expire: ageing.saturating_sub(would_drop),
        })
    };
    let mut queues: Vec<_> = before.queues().iter().filter_map(affected).collect();
    queues.sort_by_key(|it| Reverse((it.would_drop, it.would_expire)));
    let exchanges = after.exchanges().filter(|new| {
        let old = before.topology().exchange(new.name()).and_then(|old| old.policy());
        kind == PolicyKind::Regular && [old, new.policy()].contains(&Some(name))
    });
    let exchanges: Vec<_> = exchanges.map(|it| it.name()).collect();
    PolicyPreview {
        queue_count: queues.len(),
        exchange_count: exchanges.len(),
        would_drop: queues.iter().map(|it| it.would_drop).sum(),
        would_expire: queues.iter().map(|it| it.would_expire).sum(),
        queues: queues.into_iter().take(MAX_LISTED).collect(),
        exchanges: exchanges.into_iter().take(MAX_LISTED).cloned().collect(),
    }
}

/// The messages that these limits would remove at once, if all have the average size.
fn excess(queue: &IndexedQueue, limits: &Limits) -> u64 {
    let (ready, bytes) = (queue.ready(), queue.ready_bytes());
    let fitting = |limit: u64| (u128::from(limit) * u128::from(ready) / u128::from(bytes)) as u64;
    let by_bytes = limits.max_bytes.filter(|limit| *limit < bytes).map(fitting);
    let excess = ready - limits.max_messages.into_iter().chain(by_bytes).fold(ready, u64::min);
    match limits.overflow.unwrap_or_default() {
        Overflow::SelfDestruct if excess > 0 => ready + queue.unacknowledged(),
        _ if limits.message_ttl == Some(0) => ready,
        Overflow::DropHead | Overflow::DropLowest => excess,
        Overflow::Reject | Overflow::RejectDeadLetter | Overflow::SelfDestruct => 0,
    }
}
