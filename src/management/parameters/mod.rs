//! `/api/parameters`. In RabbitMQ, limits of virtual hosts and operator policies are parameters, so they are shown and
//! set here too. Other components belong to plugins. They are refused: a shovel that is only stored moves nothing.

pub(crate) mod features;
pub(crate) mod global;
pub(crate) mod operator_policies;

use crate::AppState;
use crate::access::{Administrator, Visible};
use crate::answers::{Answer, Fault};
use crate::api::{Fields, changes, check_vhost, policies, restrictions};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{self, Administration, Thing};
use fairlead_engine::events::Actor;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;

pub(crate) const HOST_LIMITS: &str = "vhost-limits";
pub(crate) const OPERATOR_POLICY: &str = "operator_policy";
/// The name of the only parameter of [`HOST_LIMITS`].
const LIMITS: &str = "limits";

/// A parameter of a virtual host.
#[derive(Serialize)]
pub(crate) struct Parameter {
    pub(crate) component: &'static str,
    pub(crate) vhost: Arc<str>,
    name: String,
    value: Value,
}

/// What an address names. A list leaves some of it empty.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Named {
    component: String,
    vhost: String,
    name: String,
}

fn not_found(name: &str) -> Fault {
    administration::Fault::NotFound { what: Thing::Parameter, name: name.to_owned() }.into()
}

/// The parameters of all virtual hosts.
pub(crate) fn list(administration: &dyn Administration) -> Vec<Parameter> {
    let limits =
        restrictions::limits(administration).into_iter().filter_map(|(holder, value)| match holder {
            Holder::VirtualHost(vhost) => {
                Some(Parameter { component: HOST_LIMITS, vhost, name: LIMITS.to_owned(), value })
            }
            Holder::User(_) => None,
        });
    let policies = administration.operator_policies().into_iter().map(|report| {
        let mut policy = policies::policy(&report);
        let value = ["pattern", "apply-to", "priority", "definition"].map(|key| (key, policy[key].take()));
        Parameter {
            component: OPERATOR_POLICY,
            vhost: report.vhost,
            name: report.definition.name,
            value: Value::from_iter(value),
        }
    });
    limits.chain(policies).collect()
}

fn find(state: &AppState, Named { component, vhost, name }: &Named) -> Result<Parameter, Fault> {
    check_vhost(state, vhost)?;
    let mut all = list(&*state.administration).into_iter();
    all.find(|it| it.component == component && *it.vhost == **vhost && it.name == *name)
        .ok_or_else(|| not_found(name))
}

/// Lists parameters: all, those of a component, or those of a component in a virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Path(named): Path<Named>,
) -> Json<Vec<Parameter>> {
    let mut all = visible.of(list(&*state.administration), |parameter| &parameter.vhost);
    all.retain(|it| named.component.is_empty() || it.component == named.component);
    Json(all)
}

/// Shows one parameter.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path(named): Path<Named>,
) -> Result<Json<Parameter>, Fault> {
    find(&state, &named).map(Json)
}

/// Sets a parameter.
pub(crate) async fn put(
    state: State<AppState>,
    by: Administrator,
    Path(named): Path<Named>,
    fields: Fields,
) -> Answer {
    check_vhost(&state, &named.vhost)?;
    match named.component.as_str() {
        OPERATOR_POLICY => {
            operator_policies::put(state, by, Path((named.vhost, named.name)), fields.object("value")?).await
        }
        HOST_LIMITS => {
            let limits = fields.object("value")?;
            if named.name != LIMITS || limits.names().next().is_none() {
                return Err(Fault::Body(format!(
                    "the name is wrong or value is empty, expected the name {LIMITS:?} and some limits"
                )));
            }
            let code =
                if find(&state, &named).is_ok() { StatusCode::NO_CONTENT } else { StatusCode::CREATED };
            replace_limits(&state, named.vhost, &limits, by.0).await?;
            Ok(code.into_response())
        }
        other => Err(Fault::Address(format!(
            "Fairlead cannot carry out the component {other:?}, expected {HOST_LIMITS} or {OPERATOR_POLICY}"
        ))),
    }
}

/// Deletes a parameter.
pub(crate) async fn delete(state: State<AppState>, by: Administrator, Path(named): Path<Named>) -> Answer {
    if find(&state, &named)?.component == OPERATOR_POLICY {
        return operator_policies::delete(state, by, Path((named.vhost, named.name))).await;
    }
    replace_limits(&state, named.vhost, &Fields::default(), by.0).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Sets these limits of a virtual host, and removes its others.
async fn replace_limits(state: &AppState, vhost: String, given: &Fields, by: Actor) -> Result<(), Fault> {
    let (holder, before) = (Holder::VirtualHost(vhost.into()), state.administration.limits());
    let set_before = before.keys().filter(|(of, _)| *of == holder).map(|(_, limit)| limit.name());
    let command = |name| {
        let value = given.integer(name, -1, i64::MAX)?.and_then(|value| value.try_into().ok());
        restrictions::limit(holder.clone(), name, value)
    };
    let commands = given.names().chain(set_before).map(command).collect::<Result<_, _>>()?;
    changes::carry_out_all(state, commands, by).await
}
