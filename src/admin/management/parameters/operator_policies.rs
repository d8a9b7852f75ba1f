//! `/api/operator-policies`: upper limits for queues. They override regular policies, so only administrators can set them.

use crate::AppState;
use crate::access::{By, Visible};
use crate::answers::Answer;
use crate::api::changes::Stored;
use crate::api::fields::Body;
use crate::api::pages::{List, Paging};
use crate::api::policies::NewPolicy;
use crate::api::{changes, policies};
use crate::model::policies::Policy;
use crate::preview::{Mode, OrPreview};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::NoContent;
use fairlead_engine::administration::{Command, Replaces};
use fairlead_kernel::topology::PolicyKind;

/// Lists all operator policies, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<Policy>> {
    let all = visible.of(state.administration.operator_policies(), |report| &report.vhost);
    paging.list(&all, |report| &report.definition.name, Policy::new)
}

/// Shows one operator policy.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer<Json<Policy>> {
    policies::show(&state, &state.administration.operator_policies(), vhost, name)
}

/// Creates or replaces an operator policy, or previews that.
pub(crate) async fn put_or_preview(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, name)): Path<(String, String)>,
    mode: Mode,
    body: Body<NewPolicy>,
) -> Answer<OrPreview<Stored>> {
    let replaces =
        policies::replaced(&state.administration.operator_policies(), (&vhost, &name), body.fields())?;
    let policy = policies::read(PolicyKind::Operator, name, body)?;
    mode.put(&state, Command::PutOperatorPolicy { vhost, policy, replaces }, by).await
}

/// Deletes an operator policy, or previews that.
pub(crate) async fn delete_or_preview(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, name)): Path<(String, String)>,
    mode: Mode,
) -> Answer<OrPreview<NoContent>> {
    mode.apply(&state, Command::DeleteOperatorPolicy { vhost, name }, by).await
}

/// Creates or replaces an operator policy that is addressed as a parameter.
pub(crate) async fn put(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, name)): Path<(String, String)>,
    body: Body<NewPolicy>,
) -> Answer<Stored> {
    let policy = policies::read(PolicyKind::Operator, name, body)?;
    changes::put(&state, Command::PutOperatorPolicy { vhost, policy, replaces: Replaces::Anything }, by).await
}

/// Deletes an operator policy that is addressed as a parameter.
pub(crate) async fn delete(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer<NoContent> {
    changes::apply(&state, Command::DeleteOperatorPolicy { vhost, name }, by).await
}
