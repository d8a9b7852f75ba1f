//! Lists the queues that a message would reach.

use super::properties::Properties;
use super::publish::checked;
use super::session::Session;
use super::{Failure, check_names};
use crate::AppState;
use crate::access::Manager;
use crate::answers::Fault;
use crate::api::exchanges::name_of;
use crate::api::fields::{Body, Fields, FromFields};
use crate::model::Table;
use axum::Json;
use axum::extract::{Path, State};
use schemars::JsonSchema;
use serde::Serialize;

/// The parts of a message that determine its routing.
#[derive(JsonSchema)]
pub(crate) struct Route {
    #[serde(default)]
    routing_key: String,
    #[schemars(rename = "headers", with = "Option<Table>")]
    head: Vec<u8>,
}

impl FromFields for Route {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        check_names(fields, &["routing_key", "headers"])?;
        Ok(Route {
            routing_key: fields.text("routing_key")?.unwrap_or_default(),
            head: Properties::read(fields)?.encode()?,
        })
    }
}

/// The queues that a message would reach.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Reached {
    queues: Vec<String>,
}

/// Lists the queues that a message with this key and these headers would reach.
pub(crate) async fn route(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    body: Body<Route>,
) -> Result<Json<Reached>, Failure> {
    let (exchange, Route { routing_key: key, head }) = (name_of(name), body.parse()?);
    let session = Session::open(&state, &manager, vhost)?;
    let queues = session.connection.queries().queues_reached(&checked(&exchange, &key, &head, &[])?)?;
    Ok(Json(Reached { queues }))
}
