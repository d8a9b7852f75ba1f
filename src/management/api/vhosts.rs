//! `/api/vhosts`: shows, creates, changes and deletes virtual hosts.

use super::changes;
use super::fields::Fields;
use crate::access::{Administrator, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::Paging;
use crate::cluster::refresh_figures;
use crate::lists::object::Object;
use crate::lists::rates::Figures;
use crate::{AppState, to_json};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::Method;
use axum::response::IntoResponse;
use fairlead_engine::administration::{Command, VirtualHostReport};
use fairlead_engine::report::QueueReport;
use fairlead_kernel::settings::QueueKind;
use serde_json::json;
use std::collections::HashMap;

/// The numbers of messages in all queues of a virtual host.
#[derive(Clone, Copy, Debug, Default)]
struct Messages {
    /// Messages that are ready for delivery.
    ready: u64,
    /// Messages that were delivered and are not acknowledged yet.
    unacknowledged: u64,
}

/// Counts the messages of each virtual host that has queues.
fn messages(queues: &[QueueReport]) -> HashMap<&str, Messages> {
    let mut sums: HashMap<&str, Messages> = HashMap::new();
    for queue in queues {
        let sum = sums.entry(&queue.vhost).or_default();
        sum.ready += queue.ready;
        sum.unacknowledged += queue.unacknowledged;
    }
    sums
}

/// Lists all virtual hosts.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    refresh_figures(&state).await;
    let queues = state.source.queues();
    let messages = messages(&queues);
    let hosts = visible.of(state.administration.virtual_hosts(), |host| &host.name);
    let of = |name: &str| messages.get(name).copied().unwrap_or_default();
    paging.list(&hosts, |host| &host.name, |host, object| put_host(object, &state, host, of(&host.name)))
}

/// Shows one virtual host.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Answer {
    let found = state.administration.virtual_hosts().into_iter().find(|host| *host.name == *name);
    let host = found.ok_or(Fault::NoVirtualHost(name))?;
    refresh_figures(&state).await;
    let queues = state.source.queues();
    let messages = messages(&queues).get(&*host.name).copied().unwrap_or_default();
    paging.one(|object| put_host(object, &state, &host, messages))
}

fn put_host(object: &mut Object<'_>, state: &AppState, host: &VirtualHostReport, messages: Messages) {
    object.members(&to_json::vhost(host, &state.options.node));
    let histories = state.samples.host(&host.name);
    let mut figures = Figures::new(histories.messages.newest(), &histories.messages);
    figures.set_lengths(messages.ready, messages.unacknowledged);
    figures.put_lengths(object);
    object.object("message_stats", |stats| figures.put_counts(stats));
    Figures::new(histories.bytes.newest(), &histories.bytes).put_bytes(object);
}

/// Answers that clients can use this virtual host. Many clients of RabbitMQ's API ask this first. RabbitMQ 4
/// does no real test either.
pub(crate) async fn is_alive(State(state): State<AppState>, Path(name): Path<String>) -> Answer {
    check_vhost(&state, &name)?;
    Ok(Json(json!({ "status": "ok" })).into_response())
}

/// Creates a virtual host, or changes its settings.
pub(crate) async fn put(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(name): Path<String>,
    fields: Fields,
) -> Answer {
    if fields.flag("tracing")? {
        tracing::warn!(vhost = name, "tracing has no effect: there is no firehose; use OpenTelemetry traces");
    }
    let default_queue_type = queue_type(&fields)?;
    let (description, tags) = (fields.text("description")?, fields.words("tags")?);
    let protected = fields.optional_flag("protected_from_deletion")?;
    changes::put(
        &state,
        Command::PutVirtualHost { name, description, tags, default_queue_type, protected },
        by,
    )
    .await
}

/// Reads `default_queue_type`.
pub(crate) fn queue_type(fields: &Fields) -> Result<Option<QueueKind>, Fault> {
    if fields.json("default_queue_type") == "" {
        return Ok(None);
    }
    let types =
        [("classic", QueueKind::Classic), ("quorum", QueueKind::Quorum), ("undefined", QueueKind::Classic)];
    fields.choice("default_queue_type", &types)
}

/// Protects a virtual host from deletion (POST), or lifts the protection (DELETE).
pub(crate) async fn protect(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(name): Path<String>,
    method: Method,
) -> Answer {
    check_vhost(&state, &name)?;
    let protected = Some(method == Method::POST);
    changes::put(
        &state,
        Command::PutVirtualHost { name, description: None, tags: None, default_queue_type: None, protected },
        by,
    )
    .await
}

/// Deletes a virtual host with everything in it.
pub(crate) async fn delete(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(name): Path<String>,
) -> Answer {
    changes::delete(&state, Command::DeleteVirtualHost { name }, by).await
}
