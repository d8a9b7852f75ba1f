//! `/api/owners`: ownership marks, with which a tool such as the Kubernetes operator records that it manages an object.
//!
//! A mark may be set before its object exists. The broker stores the mark but does not interpret it.

use super::changes;
use super::fields::{Body, Fields, FromFields};
use super::pages::{List, Paging};
use crate::AppState;
use crate::access::By;
use crate::answers::{Answer, Fault};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::NoContent;
use fairlead_api::objects::{Mark, OwnerOfObject};
use fairlead_engine::administration::{AnnotationKey, Command};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;

const TOPIC: &str = "owner/";
pub(crate) const KINDS: [&str; 7] =
    ["vhosts", "users", "permissions", "queues", "exchanges", "policies", "bridges"];

/// The virtual host of a queue, an exchange, a policy or a permission.
#[derive(Deserialize, JsonSchema)]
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

/// An ownership mark.
#[derive(JsonSchema)]
pub(crate) struct NewMark {
    /// The name of the tool, or of the resource on whose behalf it manages the object.
    owner: String,
}

impl FromFields for NewMark {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewMark { owner: fields.needed_text("owner")? })
    }
}

/// Lists all marks.
pub(crate) async fn all(State(state): State<AppState>, paging: Paging) -> Answer<List<Mark>> {
    let marks = Vec::from_iter(state.administration.annotations(TOPIC));
    paging.list(
        &marks,
        |(key, _)| &key.name,
        |(key, owner)| Mark {
            kind: key.topic.strip_prefix(TOPIC).unwrap_or_default().to_owned(),
            vhost: Arc::clone(&key.vhost),
            name: Arc::clone(&key.name),
            owner: Arc::clone(owner),
        },
    )
}

/// Shows the owner of an object, which is null if it has no mark.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path(path): Path<(String, String)>,
    Query(host): Query<InHost>,
) -> Answer<Json<OwnerOfObject>> {
    Ok(Json(OwnerOfObject { owner: state.administration.annotation(&key(path, host)?) }))
}

/// Sets a mark.
pub(crate) async fn put(
    State(state): State<AppState>,
    By(by): By,
    Path(path): Path<(String, String)>,
    Query(host): Query<InHost>,
    body: Body<NewMark>,
) -> Answer<NoContent> {
    let change = (key(path, host)?, Some(body.parse()?.owner.into()));
    changes::apply(&state, Command::Annotate(vec![change]), by).await
}

/// Removes a mark, if there is one.
pub(crate) async fn delete(
    State(state): State<AppState>,
    By(by): By,
    Path(path): Path<(String, String)>,
    Query(host): Query<InHost>,
) -> Answer<NoContent> {
    changes::apply(&state, Command::Annotate(vec![(key(path, host)?, None)]), by).await
}
