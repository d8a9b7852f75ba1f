//! `/api/connections`, `/api/channels` and `/api/consumers`: lists these objects, and closes connections.

use crate::AppState;
use crate::access::{Caller, Visible};
use crate::answers::{Answer, Fault};
use crate::api::pages::{List, One, Paging};
use crate::cluster::clients::{self, OnNode, Scope};
use crate::lists::rates::{Figures, Sampling};
use crate::model::clients::{Channel, Connection, Consumer, channel_name};
use crate::openapi::{Input, Operation};
use crate::peers::Gathered;
use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequestParts, Path, Query, State};
use axum::http::request::Parts;
use axum::response::NoContent;
use fairlead_engine::access::Action;
use fairlead_engine::clients::ClientQuery;
use fairlead_engine::events::Actor;
use fairlead_engine::report::{ChannelReport, ConnectionReport};
use schemars::JsonSchema;
use serde::Deserialize;
use tracing::info;

/// The reason that the client hears if the request gives none.
const CLOSED_BY_OPERATOR: &str = "Closed via management plugin";

/// Lists all connections, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    mut scope: Scope,
    paging: Paging,
) -> Answer<Gathered<List<Connection>>> {
    let connections = visible.of_user(scope.connections(&state).await, |it| (&it.vhost, &it.user));
    scope.respond(paging.sampled_list(
        &connections,
        |one| &one.name,
        |one, sampling| build(&state, one, sampling),
    ))
}

/// Lists the connections of a user.
pub(crate) async fn of_user(
    State(state): State<AppState>,
    visible: Visible,
    Path(name): Path<String>,
    mut scope: Scope,
    paging: Paging,
) -> Answer<Gathered<List<Connection>>> {
    let mut connections = visible.of_user(scope.connections(&state).await, |it| (&it.vhost, &it.user));
    connections.retain(|connection| connection.user == name);
    scope.respond(paging.sampled_list(
        &connections,
        |one| &one.name,
        |one, sampling| build(&state, one, sampling),
    ))
}

async fn find(
    state: &AppState,
    scope: &mut Scope,
    visible: &Visible,
    name: String,
) -> Result<OnNode<ConnectionReport>, Fault> {
    let connections = visible.of_user(scope.connections(state).await, |it| (&it.vhost, &it.user));
    connections.into_iter().find(|connection| connection.name == name).ok_or(Fault::NoConnection(name))
}

/// Shows one connection.
pub(crate) async fn one(
    State(state): State<AppState>,
    visible: Visible,
    Path(name): Path<String>,
    mut scope: Scope,
    paging: Paging,
) -> Answer<Gathered<One<Connection>>> {
    let connection = find(&state, &mut scope, &visible, name).await?;
    scope.respond(paging.one(|sampling| build(&state, &connection, sampling)))
}

fn build(state: &AppState, report: &OnNode<ConnectionReport>, sampling: &Sampling) -> Connection {
    let history = state.samples.connection(report.id);
    let bytes = Figures::new(sampling, [report.bytes_in, report.bytes_out], &history);
    Connection::new(report, &report.node, &bytes)
}

/// Lists all channels and sessions, or those of one virtual host.
pub(crate) async fn channels(
    State(state): State<AppState>,
    visible: Visible,
    mut scope: Scope,
    paging: Paging,
) -> Answer<Gathered<List<Channel>>> {
    let channels = visible.of_user(scope.channels(&state).await, |it| (&it.vhost, &it.user));
    scope.respond(answer_channels(&paging, &channels))
}

/// Lists the channels or sessions of a connection.
pub(crate) async fn channels_of(
    State(state): State<AppState>,
    visible: Visible,
    Path(name): Path<String>,
    mut scope: Scope,
    paging: Paging,
) -> Answer<Gathered<List<Channel>>> {
    let connection = find(&state, &mut scope, &visible, name).await?;
    let mut channels = scope.channels(&state).await;
    channels.retain(|channel| channel.connection == connection.name);
    scope.respond(answer_channels(&paging, &channels))
}

fn answer_channels(paging: &Paging, channels: &[OnNode<ChannelReport>]) -> Answer<List<Channel>> {
    paging.list(channels, |one| &one.connection, |one| Channel::new(one, None))
}

/// Shows one channel or session with its consumers.
pub(crate) async fn channel(
    State(state): State<AppState>,
    visible: Visible,
    Path(name): Path<String>,
    mut scope: Scope,
    paging: Paging,
) -> Answer<Gathered<One<Channel>>> {
    let channels = visible.of_user(scope.channels(&state).await, |it| (&it.vhost, &it.user));
    let found = channels.iter().find(|one| channel_name(&one.connection, one.number) == name);
    let channel = found.ok_or(Fault::NoChannel(name))?;
    let mut consumers = scope.consumers(&state).await;
    consumers.retain(|one| one.channel == channel.number && one.connection == channel.connection);
    scope.respond(paging.one(|_| Channel::new(channel, Some(&consumers))))
}

/// Lists all consumers, or those of one virtual host's queues.
pub(crate) async fn consumers(
    State(state): State<AppState>,
    visible: Visible,
    mut scope: Scope,
    paging: Paging,
) -> Answer<Gathered<List<Consumer>>> {
    let consumers = visible.of(scope.consumers(&state).await, |consumer| &consumer.vhost);
    scope.respond(paging.list(&consumers, |consumer| &consumer.queue, |one| Consumer::new(one, &one.node)))
}

/// The query parameters of a request that closes a connection.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Reason")]
struct CloseQuery {
    /// The reason that is sent to the client. It can also be given in the header `X-Reason`.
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

impl Input for Reason {
    fn describe(operation: &mut Operation<'_>) {
        operation.query::<CloseQuery>();
    }
}

/// Closes a connection.
pub(crate) async fn close(
    State(state): State<AppState>,
    caller: Caller,
    Path(name): Path<String>,
    Reason(reason): Reason,
) -> Answer<NoContent> {
    let by = if caller.may(&state, Action::Maintain) {
        caller.actor()
    } else {
        let connections = Scope::cluster().connections(&state).await;
        let found = connections.iter().find(|it| it.name == name);
        caller.permit(&state, found.map_or(Action::Maintain, |it| Action::Close(&it.user)))?
    };
    let closed =
        clients::close(&state, &ClientQuery::Close { name: name.clone(), reason: reason.clone() }).await;
    if closed.names.is_empty() {
        closed.check_complete()?;
        return Err(Fault::NoConnection(name));
    }
    log_closed(&by, &name, &reason);
    Ok(NoContent)
}

/// Closes all connections of a user, on all nodes.
pub(crate) async fn close_of_user(
    State(state): State<AppState>,
    caller: Caller,
    Path(user): Path<String>,
    Reason(reason): Reason,
) -> Answer<NoContent> {
    let by = caller.permit(&state, Action::Close(&user))?;
    close_all_of(&state, user, &reason, &by).await.map(|()| NoContent)
}

pub(super) async fn close_all_of(
    state: &AppState,
    user: String,
    reason: &str,
    by: &Actor,
) -> Result<(), Fault> {
    let closed = clients::close(state, &ClientQuery::CloseOfUser { user, reason: reason.to_owned() }).await;
    closed.names.iter().for_each(|name| log_closed(by, name, reason));
    closed.check_complete()
}

fn log_closed(by: &Actor, name: &str, reason: &str) {
    let (peer, user) = (by.peer, &*by.user);
    info!(target: "audit", audit = "change", %peer, user, connection = name, reason, "connection closed over HTTP");
}
