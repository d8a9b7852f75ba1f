//! `/api/global-parameters`, and `/api/cluster-name`, which is one of them.

use super::not_found;
use crate::AppState;
use crate::access::{Administrator, PolicyAdministrator};
use crate::answers::{Answer, Fault};
use crate::api::{Fields, changes};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use fairlead_engine::administration::{Administration, Command};
use serde_json::{Value, json};

const CLUSTER_NAME: &str = "cluster_name";
/// How deep a value may be nested. A deeper one could make an export that cannot be read.
const DEPTH: usize = 16;

fn parameter(name: &str, value: &str) -> Value {
    json!({ "name": name, "value": serde_json::from_str::<Value>(value).unwrap_or_default() })
}

/// All global parameters, as the API and definitions have them.
pub(crate) fn list(administration: &dyn Administration) -> Value {
    administration.global_parameters().iter().map(|(name, value)| parameter(name, value)).collect()
}

fn depth(value: &Value) -> usize {
    let members = value.as_object().into_iter().flat_map(|object| object.values());
    members.chain(value.as_array().into_iter().flatten()).map(|inner| depth(inner) + 1).max().unwrap_or(0)
}

/// The command that sets a global parameter.
pub(crate) fn command(name: String, value: &Value) -> Result<Command, Fault> {
    if value.is_null() || depth(value) > DEPTH {
        return Err(Fault::Body(format!(
            "value is missing or nested too deep, expected at most {DEPTH} levels"
        )));
    }
    if name == CLUSTER_NAME && value.as_str().is_none_or(str::is_empty) {
        return Err(Fault::Body("the cluster's name is empty or no text, expected a text".to_owned()));
    }
    Ok(Command::SetGlobalParameter { name, value: Some(value.to_string()) })
}

/// The cluster's name. Until one is set, it is the cluster's identity, or the name of a single broker.
pub(crate) fn cluster_name(state: &AppState) -> String {
    let set = state.administration.global_parameters().remove(CLUSTER_NAME);
    set.and_then(|name| serde_json::from_str(&name).ok())
        .or_else(|| state.options.cluster.as_ref()?.identity())
        .unwrap_or_else(|| state.options.node.to_string())
}

/// Lists all global parameters. They may hold secrets, so not every reader may see them.
pub(crate) async fn all(State(state): State<AppState>, _: PolicyAdministrator) -> Json<Value> {
    Json(list(&*state.administration))
}

/// Shows one global parameter.
pub(crate) async fn one(
    State(state): State<AppState>,
    _: PolicyAdministrator,
    Path(name): Path<String>,
) -> Answer {
    let value = state.administration.global_parameters().remove(name.as_str());
    Ok(Json(parameter(&name, &value.ok_or_else(|| not_found(&name))?)).into_response())
}

/// Sets a global parameter.
pub(crate) async fn put(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(name): Path<String>,
    fields: Fields,
) -> Answer {
    changes::put(&state, command(name, fields.json("value"))?, by).await
}

/// Deletes a global parameter.
pub(crate) async fn delete(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(name): Path<String>,
) -> Answer {
    changes::delete(&state, Command::SetGlobalParameter { name, value: None }, by).await
}

/// Shows the cluster's name.
pub(crate) async fn show_cluster_name(State(state): State<AppState>) -> Json<Value> {
    Json(json!({ "name": cluster_name(&state) }))
}

/// Sets the cluster's name.
pub(crate) async fn put_cluster_name(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    fields: Fields,
) -> Answer {
    let command = command(CLUSTER_NAME.to_owned(), &fields.needed_text("name")?.into())?;
    changes::carry_out(&state, command, by).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
