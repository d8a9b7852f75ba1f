//! `/api/branches`: lists the prepared branches of distributed transactions, and commits or rolls them back.

use crate::AppState;
use crate::access::{By, Visible};
use crate::answers::{Answer, Fault};
use crate::api::pages::{List, Paging};
use crate::model::Empty;
use axum::Json;
use axum::extract::{Path, Query, State};
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::{BranchFault, Xid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tracing::warn;

/// A prepared branch of a distributed transaction.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Branch {
    vhost: Arc<str>,
    xid: String,
    global_id: String,
    branch_id: String,
    queues: Vec<Arc<str>>,
    bytes: u64,
}

/// Lists all prepared branches, or those of one virtual host.
pub(crate) async fn branches(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<Branch>> {
    let branches = visible
        .of(state.broker.operations().prepared_branches().await.map_err(Fault::Refused)?, |branch| {
            &branch.vhost
        });
    paging.list(
        &branches,
        |branch| &branch.vhost,
        |branch| Branch {
            vhost: Arc::clone(&branch.vhost),
            xid: branch.xid.to_string(),
            global_id: branch.xid.global.escape_ascii().to_string(),
            branch_id: branch.xid.branch.escape_ascii().to_string(),
            queues: branch.queues.clone(),
            bytes: branch.bytes,
        },
    )
}

/// Whether to commit the branch or to roll it back.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[schemars(inline, rename = "Decision")]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Commit,
    Rollback,
}

/// The query parameters of a request that ends a branch.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Outcome")]
pub(crate) struct EndQuery {
    outcome: Outcome,
}

/// Ends a branch in place of its transaction manager.
pub(crate) async fn end(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, name)): Path<(String, String)>,
    Query(EndQuery { outcome }): Query<EndQuery>,
) -> Answer<Json<Empty>> {
    let xid: Xid = name.parse().map_err(|error| Fault::Body(format!("invalid xid '{name}': {error}")))?;
    let ended = state.broker.operations().end_branch(&vhost, &xid, matches!(outcome, Outcome::Commit)).await;
    let ended = ended.map_err(|refusal| match refusal {
        Refusal::NoVirtualHost(vhost) => Fault::NoVirtualHost(vhost),
        Refusal::Branch(BranchFault::Unknown) => Fault::NoBranch { vhost: vhost.clone(), xid: xid.clone() },
        other => Fault::Refused(other),
    });
    ended?.on_disk().await?;
    let (peer, user) = (by.peer, &*by.user);
    warn!(target: "audit", audit = "change", %peer, user, vhost, %xid, ?outcome, "prepared branch ended manually");
    Ok(Json(Empty {}))
}
