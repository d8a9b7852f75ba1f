//! `/api/operator-policies`: upper limits for queues. Only administrators set them, because they bind policymakers.

use crate::AppState;
use crate::access::{Administrator, Visible};
use crate::answers::Answer;
use crate::api::pages::Paging;
use crate::api::{Fields, changes, policies};
use axum::extract::{Path, Query, State};
use fairlead_engine::administration::Command;
use fairlead_kernel::topology::PolicyKind;

/// Lists all operator policies, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let all = visible.of(state.administration.operator_policies(), |report| &report.vhost);
    paging.answer(&all, |report| &report.definition.name, policies::policy)
}

/// Shows one operator policy.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer {
    policies::show(&state, &state.administration.operator_policies(), vhost, name)
}

/// Creates or replaces an operator policy.
pub(crate) async fn put(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path((vhost, name)): Path<(String, String)>,
    fields: Fields,
) -> Answer {
    let policy = policies::read(PolicyKind::Operator, name, &fields)?;
    changes::put(&state, Command::PutOperatorPolicy { vhost, policy }, by).await
}

/// Deletes an operator policy.
pub(crate) async fn delete(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer {
    changes::delete(&state, Command::DeleteOperatorPolicy { vhost, name }, by).await
}
