//! The dry run of a policy as a route of its own, which also lists the exchanges that the policy matches.

use crate::AppState;
use crate::answers::{Answer, Fault};
use crate::api::fields::Body;
use crate::api::policies::{self, NewPolicy};
use crate::preview::{Forecast, MAX_LISTED, Preview};
use axum::Json;
use axum::extract::{Path, State};
use fairlead_engine::administration::{Command, Replaces};
use fairlead_kernel::topology::PolicyKind;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

/// The objects to which a policy applies now or would apply. The totals include those that are not listed.
#[derive(Serialize, JsonSchema)]
pub(crate) struct PolicyPreview {
    #[serde(flatten)]
    preview: Preview,
    /// At most 100 exchanges.
    exchanges: Vec<Arc<str>>,
    exchange_count: usize,
}

pub(super) async fn policy(
    State(state): State<AppState>,
    Path(path): Path<(String, String)>,
    body: Body<NewPolicy>,
) -> Answer<Json<PolicyPreview>> {
    preview(state, PolicyKind::Regular, path, body).await
}

pub(super) async fn operator_policy(
    State(state): State<AppState>,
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
        PolicyKind::Regular => {
            Command::PutPolicy { vhost: vhost.clone(), policy, replaces: Replaces::Anything }
        }
        PolicyKind::Operator => {
            Command::PutOperatorPolicy { vhost: vhost.clone(), policy, replaces: Replaces::Anything }
        }
    };
    let before = state.source.queue_index(&vhost);
    let work = move |mut forecast: Forecast| {
        let after = forecast.try_out(&command)?.topology(&vhost);
        let (before, after) = before.zip(after).ok_or(Fault::NoVirtualHost(vhost))?;
        let exchanges = after.exchanges().filter(|new| {
            let old = before.topology().exchange(new.name()).and_then(|old| old.policy());
            kind == PolicyKind::Regular && [old, new.policy()].contains(&Some(&name))
        });
        let exchanges: Vec<_> = exchanges.map(|it| it.name()).collect();
        Ok(Json(PolicyPreview {
            preview: forecast.finish_command(&command),
            exchange_count: exchanges.len(),
            exchanges: exchanges.into_iter().take(MAX_LISTED).cloned().collect(),
        }))
    };
    Forecast::new(&state).await.run(work).await
}
