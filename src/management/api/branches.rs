//! `/api/branches`: the prepared branches of distributed transactions. An operator can end them.

use crate::access::{Operator, Visible};
use crate::answers::{Answer, Fault};
use crate::api::pages::Paging;
use crate::{AppState, to_json};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::IntoResponse;
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::{BranchFault, Xid};
use serde::Deserialize;
use serde_json::json;
use tracing::warn;

/// Lists all prepared branches, or those of one virtual host.
pub(crate) async fn branches(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let branches = visible.of(state.source.branches(), |branch| &branch.vhost);
    paging.answer(&branches, |branch| &branch.vhost, to_json::branch)
}

/// How a branch is to end.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Commit,
    Rollback,
}

/// The query parameters of a request that ends a branch.
#[derive(Deserialize)]
pub(crate) struct EndQuery {
    outcome: Outcome,
}

/// Ends a branch in place of its transaction manager.
pub(crate) async fn end(
    State(state): State<AppState>,
    Operator(by): Operator,
    Path((vhost, name)): Path<(String, String)>,
    Query(EndQuery { outcome }): Query<EndQuery>,
) -> Answer {
    let xid: Xid = name.parse().map_err(|error| Fault::Body(format!("the xid '{name}': {error}")))?;
    let ended = state.source.end_branch(&vhost, &xid, matches!(outcome, Outcome::Commit));
    let ended = ended.map_err(|refusal| match refusal {
        Refusal::NoVirtualHost(vhost) => Fault::NoVirtualHost(vhost),
        Refusal::Branch(BranchFault::Unknown) => Fault::NoBranch { vhost: vhost.clone(), xid: xid.clone() },
        other => Fault::Refused(other),
    });
    ended?.on_disk().await?;
    let (peer, user) = (by.peer, &*by.user);
    warn!(target: "audit", audit = "change", %peer, user, vhost, %xid, ?outcome, "a prepared branch was ended by hand");
    Ok(Json(json!({})).into_response())
}
