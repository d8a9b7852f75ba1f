//! `/api/connections`, `/api/channels` and `/api/consumers`: what clients have open. Connections can be
//! closed.

use crate::access::{Operator, Visible};
use crate::answers::{Answer, Fault};
use crate::api::pages::Paging;
use crate::{AppState, to_json};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use serde::Deserialize;
use tracing::info;

/// The reason that the client hears if the request gives none.
const CLOSED_BY_OPERATOR: &str = "Closed via management";

/// Lists all connections, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let connections = visible.of(state.source.connections(), |connection| &connection.vhost);
    paging.answer(&connections, |connection| &connection.name, to_json::connection)
}

/// Shows one connection.
pub(crate) async fn one(State(state): State<AppState>, visible: Visible, Path(name): Path<String>) -> Answer {
    let connections = visible.of(state.source.connections(), |connection| &connection.vhost);
    let connection = connections.iter().find(|connection| connection.name == name);
    connection
        .map(|connection| Json(to_json::connection(connection)).into_response())
        .ok_or(Fault::NoConnection(name))
}

/// Lists all channels and sessions, or those of one virtual host.
pub(crate) async fn channels(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let channels = visible.of(state.source.channels(), |channel| &channel.vhost);
    paging.answer(&channels, |channel| &channel.connection, to_json::channel)
}

/// Lists all consumers, or those of one virtual host's queues.
pub(crate) async fn consumers(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let consumers = visible.of(state.source.consumers(), |consumer| &consumer.vhost);
    paging.answer(&consumers, |consumer| &consumer.queue, to_json::consumer)
}

/// The query parameters of a request that closes a connection.
#[derive(Deserialize)]
pub(crate) struct CloseQuery {
    /// The reason that the client hears.
    reason: Option<String>,
}

/// Closes a connection.
pub(crate) async fn close(
    State(state): State<AppState>,
    Operator(by): Operator,
    Path(name): Path<String>,
    Query(query): Query<CloseQuery>,
    headers: HeaderMap,
) -> Answer {
    let of_header = headers.get("x-reason").and_then(|reason| reason.to_str().ok());
    let reason = query.reason.as_deref().or(of_header).unwrap_or(CLOSED_BY_OPERATOR);
    if !state.source.close_connection(&name, reason) {
        return Err(Fault::NoConnection(name));
    }
    let (peer, user) = (by.peer, &*by.user);
    info!(target: "audit", audit = "change", %peer, user, connection = name, reason, "connection closed over HTTP");
    Ok(StatusCode::NO_CONTENT.into_response())
}
