//! `/api/queues`: shows, declares, purges and deletes queues, and lists their bindings.

use super::changes::{self, Conditions};
use super::fields::Fields;
use crate::AppState;
use crate::access::{Caller, Manager, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::Paging;
use crate::cluster::refresh_figures;
use crate::lists::queue::QueueWriter;
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::IntoResponse;
use fairlead_amqp_0_9_1::translate::{Declared, declared_queue};
use fairlead_engine::administration::Command;
use fairlead_engine::report::QueueReport;
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::Destination;
use serde_json::json;
use tracing::info;

/// Lists all queues, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    refresh_figures(&state).await;
    answer(&state, &paging, &visible.of(state.source.queues(), |queue| &queue.vhost))
}

/// Lists all queues: RabbitMQ has this address because its usual list has fewer fields. A virtual host with
/// the name `detailed` had the address first, and keeps it.
pub(crate) async fn detailed(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    refresh_figures(&state).await;
    let mut queues = visible.of(state.source.queues(), |queue| &queue.vhost);
    if check_vhost(&state, "detailed").is_ok() {
        queues.retain(|queue| &*queue.vhost == "detailed");
    }
    answer(&state, &paging, &queues)
}

fn answer(state: &AppState, paging: &Paging, queues: &[QueueReport]) -> Answer {
    let writer = QueueWriter::new(state, paging.statistics()?);
    paging.list(queues, |queue| &queue.name, |queue, object| writer.put(object, queue))
}

fn find(state: &AppState, vhost: String, name: String) -> Result<QueueReport, Fault> {
    check_vhost(state, &vhost)?;
    state.source.queue(&vhost, &name).ok_or(Fault::NoQueue { vhost, name })
}

/// Shows one queue.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    Query(paging): Query<Paging>,
) -> Answer {
    refresh_figures(&state).await;
    let queue = find(&state, vhost, name)?;
    let writer = QueueWriter::new(&state, paging.statistics()?);
    paging.one(|object| {
        writer.put(object, &queue);
        writer.put_consumers(object, &queue);
    })
}

/// Declares a queue.
pub(crate) async fn put(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    fields: Fields,
) -> Answer {
    check_vhost(&state, &vhost)?;
    let command = declaration(vhost, name, fields.flag("durable")?, &fields)?;
    let by = manager.permit(&state, &command)?;
    changes::put(&state, command, by).await
}

/// The command that declares a queue as an AMQP 0-9-1 client would.
pub(crate) fn declaration(
    vhost: String,
    name: String,
    durable: bool,
    fields: &Fields,
) -> Result<Command, Fault> {
    if fields.flag("exclusive")? {
        let why = "exclusive is true, expected false: an exclusive queue belongs to an AMQP connection";
        return Err(Fault::Body(why.to_owned()));
    }
    let arguments = fields.arguments()?;
    let declared = Declared {
        name: &name,
        vhost: &vhost,
        durable,
        auto_delete: fields.flag("auto_delete")?,
        arguments: &arguments,
    };
    let settings = Box::new(declared_queue(&declared).map_err(Fault::Body)?);
    Ok(Command::DeclareQueue { vhost, name, settings })
}

/// Deletes a queue with its messages.
pub(crate) async fn delete(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    Query(conditions): Query<Conditions>,
) -> Answer {
    let command = Command::DeleteQueue { vhost, name, conditions: conditions.of_queue()? };
    let by = manager.permit(&state, &command)?;
    changes::delete(&state, command, by).await
}

/// Deletes the ready messages of a queue.
pub(crate) async fn purge(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer {
    let by = caller.permit_purge(&state, &vhost, &name)?;
    let purged = state.source.purge(&vhost, &name).map_err(|refusal| match refusal {
        Refusal::NotFound(Resource::Queue, _) => Fault::NoQueue { vhost: vhost.clone(), name: name.clone() },
        Refusal::NoVirtualHost(vhost) => Fault::NoVirtualHost(vhost),
        other => Fault::Refused(other),
    });
    let messages = purged?.on_disk().await?;
    let (peer, user) = (by.peer, &*by.user);
    info!(target: "audit", audit = "change", %peer, user, vhost, queue = name, messages, "queue purged over HTTP");
    Ok(Json(json!({ "messages": messages })).into_response())
}

/// Lists the bindings that lead to a queue.
pub(crate) async fn bindings(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    Query(paging): Query<Paging>,
) -> Answer {
    let queue = find(&state, vhost, name)?;
    let to = Destination::Queue(queue.name.to_string());
    let mut bindings = state.source.bindings();
    bindings.retain(|one| one.vhost == queue.vhost && one.binding.destination == to);
    super::bindings::answer(&paging, &bindings)
}
