//! `/api/mqtt/sessions`: lists the sessions that have a queue.

use super::{SessionKind, SessionState, client_id, kind_and_state};
use crate::AppState;
use crate::access::Visible;
use crate::answers::Answer;
use crate::api::pages::{List, Paging, Selection};
use crate::cluster::refresh_figures;
use crate::lists::queue_selection::{Row, indexes};
use axum::extract::State;
use fairlead_kernel::topology::Topology;
use fairlead_mqtt::describe_session;
use fairlead_mqtt::owner::SESSIONS;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

/// An MQTT session. A temporary one is listed from its first subscription on.
#[derive(Serialize, JsonSchema)]
pub(crate) struct MqttSession {
    vhost: Arc<str>,
    client_id: String,
    /// Null if the session was imported and its client has not connected since.
    user: Option<String>,
    kind: SessionKind,
    state: SessionState,
    /// When the client left, in milliseconds since 1970. Null while it is connected, or if the time is not known.
    offline_since: Option<u64>,
    filters: Vec<MqttFilter>,
    messages_ready: u64,
    messages_unacknowledged: u64,
    /// The messages that the queue has dropped at its length limit.
    messages_dropped: u64,
    /// For how many seconds the session outlives its connection. Null if it never expires.
    expiry_interval: Option<u64>,
    /// The queue with the session's messages. Deleting it ends a stored session.
    queue: Arc<str>,
}

/// A subscription of an MQTT session.
#[derive(Serialize, JsonSchema)]
struct MqttFilter {
    filter: String,
    /// The granted QoS.
    qos: u8,
}

/// A session before its bindings and statistics are read, which happens only for the requested page.
struct Found<'a> {
    client_id: String,
    row: Row<'a>,
}

/// Lists all sessions, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<MqttSession>> {
    refresh_figures(&state).await;
    let indexes = indexes(&state, &visible);
    let records = |topology: &Topology| topology.queue(SESSIONS).map(|queue| queue.id());
    let queues = indexes.iter().filter_map(|index| records(index.topology())).collect();
    let absences = state.absences.read(&state, queues).await;
    let left_at =
        |it: &Found<'_>| absences.get(&records(it.row.index.topology())?)?.get(&it.client_id).copied();
    let rows = indexes.iter().flat_map(|index| index.queues().iter().map(move |queue| Row { index, queue }));
    let found: Vec<_> = rows
        .filter_map(|row| {
            Some(Found { client_id: client_id(row.name(), row.queue.record().settings())?, row })
        })
        .collect();
    let selection =
        Selection { total_count: found.len(), sort: &|column, items| sort(&found, column, items) };
    paging.selected_list(&found, &selection, |it| &it.client_id, |it, _| build(&state, it, left_at(it)))
}

/// Sorts positions in `found` by a column. Returns false if that needs the whole response of each session.
fn sort(found: &[Found<'_>], column: &str, items: &mut [usize]) -> bool {
    match column {
        "client_id" => items.sort_by_key(|item| &found[*item].client_id),
        // Each key is read once, because statistics change during the sort.
        "messages_ready" => items.sort_by_cached_key(|item| found[*item].row.queue.ready()),
        "messages_unacknowledged" => items.sort_by_cached_key(|item| found[*item].row.queue.unacknowledged()),
        _ => return false,
    }
    true
}

fn build(state: &AppState, Found { client_id, row }: &Found<'_>, left_at: Option<u64>) -> MqttSession {
    let queue = state.source.indexed_queue(row.queue);
    let bindings = row.index.topology().bindings_of(&queue.name).map(|it| it.to_binding());
    let (user, filters) = describe_session(&queue.name, &queue.settings, bindings)
        .map(|it| (it.user, it.filters))
        .unwrap_or_default();
    let (kind, state) = kind_and_state(&queue);
    MqttSession {
        vhost: queue.vhost,
        client_id: client_id.clone(),
        user,
        kind,
        state,
        offline_since: left_at.filter(|_| state == SessionState::Offline),
        filters: filters.into_iter().map(|(filter, qos)| MqttFilter { filter, qos }).collect(),
        messages_ready: queue.ready,
        messages_unacknowledged: queue.unacknowledged,
        messages_dropped: queue.displaced,
        expiry_interval: match kind {
            SessionKind::Temporary => Some(0),
            SessionKind::Stored => row.queue.record().effective_limits().expires.map(|it| it.div_ceil(1000)),
        },
        queue: queue.name,
    }
}
