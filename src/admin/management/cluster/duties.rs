//! `POST /api/cluster/drain`, `resume`, `remove` and `/api/rebalance/queues`. Each request starts an
//! operation, and `/api/cluster` shows its progress.

use super::of;
use crate::AppState;
use crate::access::By;
use crate::answers::{Answer, Fault};
use crate::api::fields::{Body, Fields, FromFields};
use crate::model::Empty;
use axum::Json;
use axum::extract::State;
use axum::response::NoContent;
use fairlead_engine::cluster::Duty;
use fairlead_engine::events::Actor;
use fairlead_engine::report::QueueReport;
use schemars::JsonSchema;
use tracing::{info, warn};

/// The most queues that a refusal names.
const NAMED_QUEUES: usize = 10;

/// The node to drain or to resume.
#[derive(JsonSchema)]
pub(crate) struct NodeName {
    name: String,
}

impl FromFields for NodeName {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NodeName { name: fields.needed_text("name")? })
    }
}

/// The node whose replicas are to move to other nodes.
#[derive(JsonSchema)]
pub(crate) struct Removal {
    name: String,
    /// Continue even if groups are left with two replicas.
    #[serde(default)]
    shrink: bool,
}

impl FromFields for Removal {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(Removal { name: fields.needed_text("name")?, shrink: fields.flag("shrink")? })
    }
}

async fn set_duty(state: &AppState, name: &str, duty: Duty, by: &Actor) -> Answer<Json<Empty>> {
    of(state)?.engine.set_duty(name, duty).await?;
    warn!(target: "audit", audit = "change", peer = %by.peer, user = &*by.user, node = name, ?duty, "the duty of a node was set");
    Ok(Json(Empty {}))
}

/// Closes a node's connections, and moves its leaderships away.
pub(crate) async fn drain(
    State(state): State<AppState>,
    By(by): By,
    body: Body<NodeName>,
) -> Answer<Json<Empty>> {
    set_duty(&state, &body.parse()?.name, Duty::Drained, &by).await
}

/// Ends a drain or a removal.
pub(crate) async fn resume(
    State(state): State<AppState>,
    By(by): By,
    body: Body<NodeName>,
) -> Answer<Json<Empty>> {
    set_duty(&state, &body.parse()?.name, Duty::Serving, &by).await
}

/// Drains a node, and moves its replicas and its durable local queues away.
pub(crate) async fn remove(
    State(state): State<AppState>,
    By(by): By,
    body: Body<Removal>,
) -> Answer<Json<Empty>> {
    let Removal { name, shrink } = body.parse()?;
    let status = of(&state)?.node.status();
    super::forget::check_no_newer_data(&status, &name)?;
    let mut queues = local_durable_queues(&state, &status.name);
    queues.retain(|(owner, _)| *owner == name);
    if let (false, Err(reason)) = (queues.is_empty(), of(&state)?.engine.check_moves_possible()) {
        return Err(Fault::WouldLoseQueues(format!(
            "{name} has durable queues that are not replicated: {}; they cannot be moved: {reason}",
            describe(queues.iter().map(|(_, queue)| queue))
        )));
    }
    set_duty(&state, &name, Duty::Leaving { shrink }, &by).await
}

/// Spreads the leaders, so that the nodes lead similar numbers of queues.
pub(crate) async fn rebalance(State(state): State<AppState>, By(by): By) -> Answer<NoContent> {
    let Some(cluster) = &state.options.cluster else { return Ok(NoContent) };
    cluster.engine.rebalance().await?;
    info!(target: "audit", audit = "change", peer = %by.peer, user = &*by.user, "balancing of leaders requested");
    Ok(NoContent)
}

/// The queues that are lost with their node, each with the name of that node. `own` is this node's name.
pub(super) fn local_durable_queues(state: &AppState, own: &str) -> Vec<(String, QueueReport)> {
    let is_lost = |queue: &QueueReport| {
        queue.group.is_none() && queue.settings.durable && queue.settings.exclusive.is_none()
    };
    let queues = state.source.queues().into_iter().filter(is_lost);
    queues.map(|queue| (queue.node.as_deref().unwrap_or(own).to_owned(), queue)).collect()
}

/// Names the first queues with their last known numbers of messages.
pub(super) fn describe<'a>(queues: impl ExactSizeIterator<Item = &'a QueueReport>) -> String {
    let more = queues.len().saturating_sub(NAMED_QUEUES);
    let one = |queue: &QueueReport| {
        let prepared = if queue.prepared_bytes > 0 { ", and those of prepared transactions" } else { "" };
        format!("{:?} in {:?} ({} messages{prepared})", queue.name, queue.vhost, queue.total_messages())
    };
    let mut names: Vec<_> = queues.take(NAMED_QUEUES).map(one).collect();
    names.extend((more > 0).then(|| format!("and {more} more")));
    names.join(", ")
}
