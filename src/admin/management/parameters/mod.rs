//! `/api/parameters`: shovels and federation upstreams. RabbitMQ also treats virtual host limits and operator policies as
//! parameters, so they can be read and set here too.
//!
//! Other components belong to other RabbitMQ plugins. They are rejected, because accepting one would suggest that it works.

pub(crate) mod features;
pub(crate) mod global;
pub(crate) mod operator_policies;

use crate::access::{BridgeOwner, By, Caller, Visible};
use crate::answers::{Answer, Fault};
use crate::api::changes::Stored;
use crate::api::fields::{Body, FromFields};
use crate::api::pages::{List, Paging};
use crate::api::{Fields, changes, check_vhost, restrictions};
use crate::model::access::Limits;
use crate::model::policies::{Parameter, Policy};
use crate::{AppState, bridges};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::NoContent;
use fairlead_bridge::definition::Component;
use fairlead_bridge::service::{Listed, Start};
use fairlead_engine::access::Action;
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{self, PolicyReport, Thing};
use fairlead_engine::events::Actor;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) const HOST_LIMITS: &str = "vhost-limits";
pub(crate) const OPERATOR_POLICY: &str = "operator_policy";
/// The name of the only parameter of [`HOST_LIMITS`].
const LIMITS: &str = "limits";

/// The value of a parameter.
#[derive(JsonSchema)]
pub(crate) struct NewParameter {
    /// Any JSON value except null.
    value: Value,
}

impl FromFields for NewParameter {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewParameter { value: fields.json("value").clone() })
    }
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

/// The limits of a virtual host as a parameter.
pub(crate) fn of_limits(vhost: Arc<str>, limits: &Limits) -> Parameter {
    Parameter {
        component: Some(HOST_LIMITS),
        vhost: Some(vhost),
        name: LIMITS.to_owned(),
        value: json!(limits),
    }
}

/// An operator policy as a parameter.
pub(crate) fn of_policy(report: &PolicyReport) -> Parameter {
    let Policy { vhost, name, pattern, apply_to, definition, priority, source: _ } = Policy::new(report);
    let value =
        json!({ "pattern": pattern, "apply-to": apply_to, "priority": priority, "definition": definition });
    Parameter { component: Some(OPERATOR_POLICY), vhost, name, value }
}

/// The definition of a bridge as a parameter.
pub(crate) fn of_bridge(component: Component, Listed { key: (vhost, name), value, .. }: Listed) -> Parameter {
    Parameter { component: Some(component.name()), vhost: Some(vhost), name: name.to_string(), value }
}

fn bridge_component(name: &str) -> Option<Component> {
    Component::named(name).filter(|component| component.is_parameter())
}

/// The parameters of all virtual hosts.
fn list(state: &AppState) -> Vec<Parameter> {
    let (administration, definitions) = (&state.administration, state.options.bridges.definitions());
    let components = Component::ALL.into_iter().filter(|component| component.is_parameter());
    let bridges =
        components.flat_map(|of| definitions.list(of, false).into_iter().map(move |it| of_bridge(of, it)));
    let limits =
        restrictions::limits(administration).into_iter().filter_map(|(holder, limits)| match holder {
            Holder::VirtualHost(vhost) => Some(of_limits(vhost, &limits)),
            Holder::User(_) => None,
        });
    limits.chain(administration.operator_policies().iter().map(of_policy)).chain(bridges).collect()
}

fn find(state: &AppState, Named { component, vhost, name }: &Named) -> Result<Parameter, Fault> {
    check_vhost(state, vhost)?;
    let mut all = list(state).into_iter();
    all.find(|it| it.component == Some(component) && it.vhost.as_deref() == Some(vhost) && it.name == *name)
        .ok_or_else(|| not_found(name))
}

/// Lists parameters: all, those of a component, or those of a component in a virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Path(named): Path<Named>,
    paging: Paging,
) -> Answer<List<Parameter>> {
    let mut all = visible.of(list(&state), |it| it.vhost.as_deref().unwrap_or_default());
    all.retain(|it| named.component.is_empty() || it.component == Some(&named.component));
    paging.list(&all, |it| &it.name, Parameter::clone)
}

/// Shows one parameter. The user who gave its passwords gets them back, because tools such as Terraform replace a
/// parameter that differs from their configuration.
pub(crate) async fn one(
    State(state): State<AppState>,
    caller: Caller,
    Path(named): Path<Named>,
) -> Result<Json<Parameter>, Fault> {
    let mut parameter = find(&state, &named)?;
    let key = (named.vhost.into(), named.name.into());
    if let Some(component) = bridge_component(&named.component)
        && let Ok(BridgeOwner(by, reader)) = caller.as_bridge_owner(&state)
        && let Some(value) = state.options.bridges.definitions().read_back(component, &key, &reader, &by)
    {
        parameter.value = value;
    }
    Ok(Json(parameter))
}

/// Sets a parameter.
pub(crate) async fn put(
    state: State<AppState>,
    caller: Caller,
    Path(named): Path<Named>,
    body: Body<NewParameter>,
) -> Answer<Stored> {
    if let Some(component) = bridge_component(&named.component) {
        let (by, key) =
            (caller.as_bridge_owner(&state)?, bridges::key_of(&state, (named.vhost, named.name))?);
        return bridges::store(&state, (component, key), (body.parse()?.value, Start::IfNew), by).await;
    }
    let by = By(caller.permit(&state, Action::Administer)?);
    check_vhost(&state, &named.vhost)?;
    match named.component.as_str() {
        OPERATOR_POLICY => {
            operator_policies::put(
                state,
                by,
                Path((named.vhost, named.name)),
                Body::new(body.fields().object("value")?),
            )
            .await
        }
        HOST_LIMITS => {
            let limits = body.fields().object("value")?;
            if named.name != LIMITS || limits.names().next().is_none() {
                return Err(Fault::Body(format!(
                    "invalid parameter, expected the name {LIMITS:?} and a value with at least one limit"
                )));
            }
            let stored = if find(&state, &named).is_ok() { Stored::Existed } else { Stored::Created };
            replace_limits(&state, named.vhost, &limits, by.0).await?;
            Ok(stored)
        }
        other => Err(Fault::Address(format!(
            "unsupported component {other:?}, expected shovel, federation-upstream, federation-upstream-set, \
             {HOST_LIMITS} or {OPERATOR_POLICY}"
        ))),
    }
}

/// Deletes a parameter.
pub(crate) async fn delete(
    state: State<AppState>,
    caller: Caller,
    Path(named): Path<Named>,
) -> Answer<NoContent> {
    if let Some(component) = bridge_component(&named.component) {
        let (by, key) = (caller.actor(), bridges::key_of(&state, (named.vhost, named.name))?);
        state.options.bridges.definitions().delete(component, &key, Some(&by)).await?;
        return Ok(NoContent);
    }
    let by = By(caller.permit(&state, Action::Administer)?);
    if find(&state, &named)?.component == Some(OPERATOR_POLICY) {
        return operator_policies::delete(state, by, Path((named.vhost, named.name))).await;
    }
    replace_limits(&state, named.vhost, &Fields::default(), by.0).await?;
    Ok(NoContent)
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
