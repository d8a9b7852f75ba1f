//! `/api/owners`: marks by which a tool, such as the Kubernetes operator, remembers that it manages an object.
//!
//! A mark may be set before its object exists. The broker stores it with the object's data and gives it no meaning.

use super::changes;
use super::fields::Fields;
use crate::AppState;
use crate::access::Administrator;
use crate::answers::{Answer, Fault};
use axum::Json;
use axum::extract::{Path, Query, State};
use fairlead_engine::administration::{AnnotationKey, Command};
use serde::Deserialize;
use serde_json::{Value, json};

const TOPIC: &str = "owner/";
const KINDS: [&str; 6] = ["vhosts", "users", "permissions", "queues", "exchanges", "policies"];

/// The virtual host of a queue, an exchange, a policy or a permission.
#[derive(Deserialize)]
pub(crate) struct InHost {
    #[serde(default)]
    vhost: String,
}

fn key((kind, name): (String, String), InHost { vhost }: InHost) -> Result<AnnotationKey, Fault> {
    if !KINDS.contains(&kind.as_str()) {
        return Err(Fault::Address(format!("the kind is {kind:?}, expected one of {}", KINDS.join(", "))));
    }
    Ok(AnnotationKey { topic: format!("{TOPIC}{kind}").into(), vhost: vhost.into(), name: name.into() })
}

/// Lists all marks.
pub(crate) async fn all(State(state): State<AppState>, _: Administrator) -> Json<Value> {
    let marks = state.administration.annotations(TOPIC).into_iter().map(|(key, owner)| {
        json!({ "kind": key.topic.strip_prefix(TOPIC), "vhost": key.vhost, "name": key.name, "owner": owner })
    });
    Json(marks.collect())
}

/// Shows the owner of an object, which is null if it has no mark.
pub(crate) async fn one(
    State(state): State<AppState>,
    _: Administrator,
    Path(path): Path<(String, String)>,
    Query(host): Query<InHost>,
) -> Result<Json<Value>, Fault> {
    Ok(Json(json!({ "owner": state.administration.annotation(&key(path, host)?) })))
}

/// Sets a mark.
pub(crate) async fn put(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(path): Path<(String, String)>,
    Query(host): Query<InHost>,
    fields: Fields,
) -> Answer {
    let change = (key(path, host)?, Some(fields.needed_text("owner")?.into()));
    changes::put(&state, Command::Annotate(vec![change]), by).await
}

/// Removes a mark, if there is one.
pub(crate) async fn delete(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(path): Path<(String, String)>,
    Query(host): Query<InHost>,
) -> Answer {
    changes::delete(&state, Command::Annotate(vec![(key(path, host)?, None)]), by).await
}
