//! `/api/global-parameters` and `/api/cluster-name`. The cluster name is stored as a global parameter.

use super::{NewParameter, not_found};
use crate::AppState;
use crate::access::By;
use crate::answers::{Answer, Fault};
use crate::api::changes::Stored;
use crate::api::fields::{Body, FromFields};
use crate::api::pages::{List, Paging};
use crate::api::{Fields, changes};
use crate::model::policies::Parameter;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::NoContent;
use fairlead_engine::administration::Command;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

const CLUSTER_NAME: &str = "cluster_name";
/// The parameters by which RabbitMQ chooses the virtual host of an MQTT client. Ignoring them would let clients into another one.
pub(crate) const UNSUPPORTED: [&str; 2] = ["mqtt_port_to_vhost_mapping", "mqtt_default_vhosts"];
/// How deep a value may be nested. A deeper one could make an export that cannot be read.
const DEPTH: usize = 16;

/// Converts a global parameter. `json` is its stored value.
pub(crate) fn parameter(name: &str, json: &str) -> Parameter {
    Parameter {
        component: None,
        vhost: None,
        name: name.to_owned(),
        value: serde_json::from_str(json).unwrap_or_default(),
    }
}

fn depth(value: &Value) -> usize {
    let members = value.as_object().into_iter().flat_map(|object| object.values());
    members.chain(value.as_array().into_iter().flatten()).map(|inner| depth(inner) + 1).max().unwrap_or(0)
}

/// The command that sets a global parameter.
pub(crate) fn command(name: String, value: &Value) -> Result<Command, Fault> {
    if value.is_null() || depth(value) > DEPTH {
        return Err(Fault::Body(format!(
            "value is missing or nested too deeply, expected at most {DEPTH} levels"
        )));
    }
    if UNSUPPORTED.contains(&name.as_str()) {
        return Err(Fault::Body(format!(
            "the parameter '{name}' is not supported; MQTT clients select a virtual host with the user name VHOST:USER"
        )));
    }
    if name == CLUSTER_NAME && value.as_str().is_none_or(str::is_empty) {
        return Err(Fault::Body(
            "the cluster name is invalid, expected a string that is not empty".to_owned(),
        ));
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
pub(crate) async fn all(State(state): State<AppState>, paging: Paging) -> Answer<List<Parameter>> {
    let all = Vec::from_iter(state.administration.global_parameters());
    paging.list(&all, |(name, _)| name, |(name, json)| parameter(name, json))
}

/// Shows one global parameter.
pub(crate) async fn one(State(state): State<AppState>, Path(name): Path<String>) -> Answer<Json<Parameter>> {
    let value = state.administration.global_parameters().remove(name.as_str());
    Ok(Json(parameter(&name, &value.ok_or_else(|| not_found(&name))?)))
}

/// Sets a global parameter.
pub(crate) async fn put(
    State(state): State<AppState>,
    By(by): By,
    Path(name): Path<String>,
    body: Body<NewParameter>,
) -> Answer<Stored> {
    changes::put(&state, command(name, &body.parse()?.value)?, by).await
}

/// Deletes a global parameter.
pub(crate) async fn delete(
    State(state): State<AppState>,
    By(by): By,
    Path(name): Path<String>,
) -> Answer<NoContent> {
    changes::apply(&state, Command::SetGlobalParameter { name, value: None }, by).await
}

/// The name of the cluster.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Named {
    name: String,
}

impl FromFields for Named {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(Named { name: fields.needed_text("name")? })
    }
}

/// Shows the cluster's name.
pub(crate) async fn show_cluster_name(State(state): State<AppState>) -> Json<Named> {
    Json(Named { name: cluster_name(&state) })
}

/// Sets the cluster's name.
pub(crate) async fn put_cluster_name(
    State(state): State<AppState>,
    By(by): By,
    body: Body<Named>,
) -> Answer<NoContent> {
    let command = command(CLUSTER_NAME.to_owned(), &body.parse()?.name.into())?;
    changes::carry_out(&state, command, by).await?;
    Ok(NoContent)
}
