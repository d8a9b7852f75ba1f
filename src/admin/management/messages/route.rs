//! Lists the queues that a message would reach, and explains its route.

use super::properties::Properties;
use super::publish::checked;
use super::session::Session;
use super::{Failure, check_names};
use crate::AppState;
use crate::access::Caller;
use crate::answers::Fault;
use crate::api::exchanges::name_of;
use crate::api::fields::{Body, Fields, FromFields};
use crate::diagnostics::explain::{self, RouteStep};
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
    /// Also return the exchanges that the message passes.
    #[serde(default)]
    explain: bool,
    /// The values of the headers are typed values.
    #[serde(default, rename = "typed")]
    _typed: bool,
}

impl FromFields for Route {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        check_names(fields, &["routing_key", "headers", "explain", "typed"])?;
        let is_typed = fields.flag("typed")?;
        Ok(Route {
            routing_key: fields.text("routing_key")?.unwrap_or_default(),
            head: Properties::read(fields)?.encode(is_typed)?,
            _typed: is_typed,
            explain: fields.flag("explain")?,
        })
    }
}

/// The queues that a message would reach.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Reached {
    queues: Vec<String>,
    /// Only with `explain`. At most 100 exchanges, nearest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    steps: Option<Vec<RouteStep>>,
}

/// Lists the queues that a message with this key and these headers would reach.
pub(crate) async fn route(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    body: Body<Route>,
) -> Result<Json<Reached>, Failure> {
    let (exchange, Route { routing_key: key, head, explain, .. }) = (name_of(name), body.parse()?);
    let session = Session::open(&state, &caller, vhost)?;
    // Comparing very many bindings would hold up the connections of this thread.
    let task = tokio::task::spawn_blocking(move || {
        // One more step reveals that the route continues.
        let (publish, max_steps) = (
            checked(&exchange, &key, &head, &[], state.broker.clock().now())?,
            if explain { explain::MAX_STEPS + 1 } else { 0 },
        );
        let (queues, steps) =
            session.connection.queries().explain_route(&publish, max_steps, explain::MAX_BINDINGS)?;
        Ok(Json(Reached { queues, steps: explain.then(|| explain::describe(&steps)).transpose()? }))
    });
    task.await.map_err(|_| Fault::Ending)?
}
