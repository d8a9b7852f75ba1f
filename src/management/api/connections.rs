//! `/api/connections`, `/api/channels` and `/api/consumers`: what clients have open. Connections can be
//! closed.

use crate::access::{Caller, Visible};
use crate::answers::{Answer, Fault};
use crate::api::pages::Paging;
use crate::lists::object::Object;
use crate::lists::rates::Figures;
use crate::{AppState, to_json};
use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequestParts, Path, Query, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::IntoResponse;
use fairlead_engine::events::Actor;
use fairlead_engine::report::{ChannelReport, ConnectionReport};
use serde::Deserialize;
use tracing::info;

/// The reason that the client hears if the request gives none.
const CLOSED_BY_OPERATOR: &str = "Closed via management plugin";

/// Lists all connections, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let connections = visible.of_user(state.source.connections(), |it| (&it.vhost, &it.user));
    paging.list(&connections, |one| &one.name, |one, object| put_connection(object, &state, one))
}

/// Lists the connections of a user.
pub(crate) async fn of_user(
    State(state): State<AppState>,
    visible: Visible,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Answer {
    let mut connections = visible.of_user(state.source.connections(), |it| (&it.vhost, &it.user));
    connections.retain(|connection| connection.user == name);
    paging.list(&connections, |one| &one.name, |one, object| put_connection(object, &state, one))
}

fn find(state: &AppState, visible: &Visible, name: String) -> Result<ConnectionReport, Fault> {
    let connections = visible.of_user(state.source.connections(), |it| (&it.vhost, &it.user));
    connections.into_iter().find(|connection| connection.name == name).ok_or(Fault::NoConnection(name))
}

/// Shows one connection.
pub(crate) async fn one(
    State(state): State<AppState>,
    visible: Visible,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Answer {
    let connection = find(&state, &visible, name)?;
    paging.one(|object| put_connection(object, &state, &connection))
}

fn put_connection(object: &mut Object<'_>, state: &AppState, connection: &ConnectionReport) {
    object.members(&to_json::connection(connection, &state.options.node));
    let history = state.samples.connection(connection.id);
    Figures::new([connection.bytes_in, connection.bytes_out], &history).put_bytes(object);
}

/// Lists all channels and sessions, or those of one virtual host.
pub(crate) async fn channels(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let channels = visible.of_user(state.source.channels(), |it| (&it.vhost, &it.user));
    answer_channels(&state, &paging, &channels)
}

/// Lists the channels or sessions of a connection.
pub(crate) async fn channels_of(
    State(state): State<AppState>,
    visible: Visible,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Answer {
    let connection = find(&state, &visible, name)?;
    let mut channels = state.source.channels();
    channels.retain(|channel| channel.connection == connection.name);
    answer_channels(&state, &paging, &channels)
}

fn answer_channels(state: &AppState, paging: &Paging, channels: &[ChannelReport]) -> Answer {
    paging.answer(channels, |one| &one.connection, |one| to_json::channel(one, &state.options.node))
}

/// Shows one channel or session with its consumers.
pub(crate) async fn channel(
    State(state): State<AppState>,
    visible: Visible,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Answer {
    let channels = visible.of_user(state.source.channels(), |it| (&it.vhost, &it.user));
    let found = channels.iter().find(|one| to_json::channel_name(&one.connection, one.number) == name);
    let (channel, node) = (found.ok_or(Fault::NoChannel(name))?, &state.options.node);
    let mut consumers = state.source.consumers();
    consumers.retain(|one| one.channel == channel.number && one.connection == channel.connection);
    paging.one(|object| {
        object.members(&to_json::channel(channel, node));
        object
            .member("consumer_details", &consumers.iter().map(|one| to_json::consumer(one, node)).collect());
    })
}

/// Lists all consumers, or those of one virtual host's queues.
pub(crate) async fn consumers(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let consumers = visible.of(state.source.consumers(), |consumer| &consumer.vhost);
    paging.answer(&consumers, |consumer| &consumer.queue, |one| to_json::consumer(one, &state.options.node))
}

/// The query parameters of a request that closes a connection.
#[derive(Deserialize)]
struct CloseQuery {
    reason: Option<String>,
}

/// The reason that the client hears.
pub(crate) struct Reason(String);

impl<S: Sync> FromRequestParts<S> for Reason {
    type Rejection = QueryRejection;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Reason, QueryRejection> {
        let Query(CloseQuery { reason }) = Query::try_from_uri(&parts.uri)?;
        let of_header = parts.headers.get("x-reason").and_then(|reason| reason.to_str().ok());
        // The reason is copied for each connection, and no client is told more than this.
        Ok(Reason(format!("{:.255}", reason.as_deref().or(of_header).unwrap_or(CLOSED_BY_OPERATOR))))
    }
}

/// Closes a connection.
pub(crate) async fn close(
    State(state): State<AppState>,
    caller: Caller,
    Path(name): Path<String>,
    Reason(reason): Reason,
) -> Answer {
    let owner = || state.source.connections().into_iter().find(|it| it.name == name).map(|it| it.user);
    let by = caller.permit_closing(None).or_else(|_| caller.permit_closing(owner().as_deref()))?;
    if !state.source.close_connection(&name, &reason) {
        return Err(Fault::NoConnection(name));
    }
    log_closed(&by, &name, &reason);
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Closes all connections of a user.
pub(crate) async fn close_of_user(
    State(state): State<AppState>,
    caller: Caller,
    Path(user): Path<String>,
    Reason(reason): Reason,
) -> Result<StatusCode, Fault> {
    let by = caller.permit_closing(Some(&user))?;
    for name in state.source.close_connections_of(&user, &reason) {
        log_closed(&by, &name, &reason);
    }
    Ok(StatusCode::NO_CONTENT)
}

fn log_closed(by: &Actor, name: &str, reason: &str) {
    let (peer, user) = (by.peer, &*by.user);
    info!(target: "audit", audit = "change", %peer, user, connection = name, reason, "connection closed over HTTP");
}
