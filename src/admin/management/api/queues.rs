//! `/api/queues`: shows, declares, changes, pauses, purges and deletes queues, and lists their bindings.

use super::changes::{self, IfEmpty, IfUnused, Stored};
use super::fields::{Arguments, Body, Fields, FromFields};
use crate::AppState;
use crate::access::{Caller, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::{List, One, Paging, Selection, StatisticsQuery};
use crate::cluster::clients::Scope;
use crate::cluster::refresh_figures;
use crate::diagnostics::settings;
use crate::lists::queue::QueueBuilder;
use crate::lists::queue_selection::{Filter, Row, indexes, sort};
use crate::model::Table;
use crate::model::clients::{Consumer, RecentPublisher};
use crate::model::topology::Queue;
use crate::peers::Gathered;
use crate::preview::{self, Mode, OrPreview, Preview};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::NoContent;
use fairlead_amqp_0_9_1::translate::{Declared, declared_queue};
use fairlead_api::objects::Binding;
use fairlead_arguments::declare::changed_queue_settings;
use fairlead_engine::administration::Command;
use fairlead_engine::operations::Operation;
use fairlead_engine::report::{MAX_PUBLISHERS, QueueIndex, QueueReport};
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::Destination;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;
use tracing::info;

/// Lists all queues, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
    Query(statistics): Query<StatisticsQuery>,
    filter: Filter,
) -> Answer<List<Queue>> {
    refresh_figures(&state).await;
    list(&state, &paging, &statistics, &filter, &indexes(&state, &visible))
}

/// Lists all queues: RabbitMQ has this address because its usual list has fewer fields. A virtual host with
/// the name `detailed` had the address first, and keeps it.
pub(crate) async fn detailed(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
    Query(statistics): Query<StatisticsQuery>,
    filter: Filter,
) -> Answer<List<Queue>> {
    refresh_figures(&state).await;
    let mut indexes = indexes(&state, &visible);
    if check_vhost(&state, "detailed").is_ok() {
        indexes.retain(|index| &**index.vhost() == "detailed");
    }
    list(&state, &paging, &statistics, &filter, &indexes)
}

fn list(
    state: &AppState,
    paging: &Paging,
    statistics: &StatisticsQuery,
    filter: &Filter,
    indexes: &[Arc<QueueIndex>],
) -> Answer<List<Queue>> {
    let (statistics, findings) = (statistics.parse()?, state.findings.current());
    let all = indexes.iter().flat_map(|index| index.queues().iter().map(move |queue| Row { index, queue }));
    let rows: Vec<_> = all.filter(|row| filter.takes(*row, &findings)).collect();
    let selection = Selection {
        total_count: indexes.iter().map(|index| index.queues().len()).sum(),
        sort: &|column, items| sort(&rows, (&findings, statistics), column, items),
    };
    let builder = QueueBuilder::new(state, statistics, &findings);
    paging.selected_list(&rows, &selection, |row| row.name(), |row, sampling| builder.queue(*row, sampling))
}

fn find(state: &AppState, vhost: String, name: String) -> Result<QueueReport, Fault> {
    check_vhost(state, &vhost)?;
    state.source.queue(&vhost, &name).ok_or(Fault::NoQueue { vhost, name })
}

/// Shows one queue.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    paging: Paging,
    Query(statistics): Query<StatisticsQuery>,
    visible: Visible,
    mut scope: Scope,
) -> Answer<Gathered<One<Queue>>> {
    refresh_figures(&state).await;
    let index = state.source.queue_index(&vhost).ok_or_else(|| Fault::NoVirtualHost(vhost.clone()))?;
    let Some(queue) = index.queue(&name) else { return Err(Fault::NoQueue { vhost, name }) };
    let (consumers, publishers) = scope.clients_of_queue(&state, &vhost, &name).await;
    let publishers =
        visible.of_user(publishers.iter().map(|it| (&vhost, it)).collect(), |(vhost, it)| (vhost, &it.user));
    let findings = state.findings.current();
    let builder = QueueBuilder::new(&state, statistics.parse()?, &findings);
    scope.respond(paging.one(|sampling| Queue {
        consumer_details: Some(consumers.iter().map(|it| Consumer::new(it, &it.node)).collect()),
        recent_publishers: Some(
            publishers.iter().take(MAX_PUBLISHERS).map(|(_, it)| RecentPublisher::new(it)).collect(),
        ),
        ignored_settings: settings::ignored(index.topology(), queue.record()),
        effective_settings: Some(settings::effective(index.topology(), queue.record())),
        ..builder.queue(Row { index: &index, queue: &queue }, sampling)
    }))
}

/// A queue declaration, with the arguments of AMQP 0-9-1.
#[derive(JsonSchema)]
pub(crate) struct NewQueue {
    /// The default is false.
    durable: Option<bool>,
    #[schemars(with = "Option<Table>")]
    arguments: Arguments,
    #[serde(default)]
    auto_delete: bool,
}

impl FromFields for NewQueue {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let durable = fields.optional_flag("durable")?;
        if fields.flag("exclusive")? {
            let why = "exclusive is true, expected false: an exclusive queue belongs to an AMQP connection";
            return Err(Fault::Body(why.to_owned()));
        }
        Ok(NewQueue { durable, arguments: fields.arguments()?, auto_delete: fields.flag("auto_delete")? })
    }
}

impl NewQueue {
    /// The command that declares the queue as an AMQP 0-9-1 client would.
    pub(crate) fn command(
        self,
        vhost: String,
        name: String,
        durable_by_default: bool,
    ) -> Result<Command, Fault> {
        let declared = Declared {
            name: &name,
            vhost: &vhost,
            durable: self.durable.unwrap_or(durable_by_default),
            auto_delete: self.auto_delete,
            arguments: &self.arguments,
        };
        let settings = Box::new(declared_queue(&declared).map_err(Fault::Body)?);
        Ok(Command::DeclareQueue { vhost, name, settings })
    }
}

/// Declares a queue.
pub(crate) async fn put(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    body: Body<NewQueue>,
) -> Answer<Stored> {
    check_vhost(&state, &vhost)?;
    let command = body.parse()?.command(vhost, name, false)?;
    let by = caller.permit_command(&state, &command)?;
    changes::put(&state, command, by).await
}

/// A change of a queue's arguments.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(crate) struct QueueChange {
    /// The arguments to set. `null` removes an argument, and those that are not named stay.
    #[schemars(with = "Table")]
    arguments: Arguments,
}

impl FromFields for QueueChange {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        if let Some(other) = fields.names().find(|key| *key != "arguments") {
            return Err(Fault::Body(format!(
                "the field '{other:.100}' cannot be changed in place, expected only arguments"
            )));
        }
        if fields.json("arguments").is_null() {
            return Err(Fault::Body(
                "arguments is missing, expected an object with the arguments to change".to_owned(),
            ));
        }
        Ok(QueueChange { arguments: fields.arguments()? })
    }
}

/// Changes arguments of a queue, which keeps its messages and consumers. Only arguments that also have a policy key can
/// be changed.
pub(crate) async fn patch(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    mode: Mode,
    body: Body<QueueChange>,
) -> Answer<OrPreview<NoContent>> {
    check_vhost(&state, &vhost)?;
    let changes = body.parse()?.arguments;
    let arguments = changes.iter().map(|(name, _)| name.clone()).collect();
    let mut command = Command::UpdateQueue {
        vhost: vhost.clone(),
        name: name.clone(),
        settings: Box::default(),
        arguments,
    };
    // The errors below would show the queue's arguments to a user who may not configure it.
    caller.permit_command(&state, &command)?;
    let index = state.source.queue_index(&vhost);
    let current = index
        .as_ref()
        .and_then(|index| index.topology().queue(&name))
        .ok_or_else(|| Fault::NoQueue { vhost: vhost.clone(), name: name.clone() })?;
    if let Command::UpdateQueue { settings, .. } = &mut command {
        **settings =
            changed_queue_settings((&vhost, &name), current.settings(), &changes).map_err(Fault::Body)?;
    }
    let by = caller.permit_command(&state, &command)?;
    mode.apply(&state, command, by).await
}

/// Deletes a queue with its messages.
pub(crate) async fn delete(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    Query(if_unused): Query<IfUnused>,
    Query(if_empty): Query<IfEmpty>,
    mode: Mode,
) -> Answer<OrPreview<NoContent>> {
    let command = Command::DeleteQueue { vhost, name, conditions: if_empty.parse(&if_unused)? };
    let by = caller.permit_command(&state, &command)?;
    mode.apply(&state, command, by).await
}

/// Stops the deliveries of a queue, which still accepts publishes and acknowledgements.
pub(crate) async fn pause(
    State(state): State<AppState>,
    caller: Caller,
    Path(queue): Path<(String, String)>,
) -> Answer<NoContent> {
    set_paused(&state, &caller, queue, true).await
}

/// Lets a paused queue deliver again.
pub(crate) async fn resume(
    State(state): State<AppState>,
    caller: Caller,
    Path(queue): Path<(String, String)>,
) -> Answer<NoContent> {
    set_paused(&state, &caller, queue, false).await
}

async fn set_paused(
    state: &AppState,
    caller: &Caller,
    (vhost, name): (String, String),
    is_paused: bool,
) -> Answer<NoContent> {
    let command = Command::PauseQueue { vhost, name, is_paused };
    let by = caller.permit_command(state, &command)?;
    changes::apply(state, command, by).await
}

/// The result of a purge.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Purged {
    /// The number of messages that were deleted.
    pub(super) messages: u64,
    /// Only in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) preview: Option<Preview>,
}

/// Deletes the ready messages of a queue.
pub(crate) async fn purge(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    mode: Mode,
) -> Answer<Json<Purged>> {
    let by = caller.actor();
    if mode == Mode::DryRun {
        let preview = preview::queues::preview_purge(&state, &vhost, &name).await?;
        return Ok(Json(Purged { messages: 0, preview: Some(preview) }));
    }
    // The audit line must be written even if the client disconnects while the purge is in progress.
    let purge = tokio::spawn(async move {
        let (mut messages, peer, user) = (0, by.peer, &*by.user);
        let result = match mode {
            Mode::Confirmed(token) => {
                preview::queues::purge(&state, (&vhost, &name), &token, &mut messages).await
            }
            _ => purge_all(&state, &vhost, &name).await.map(|count| messages = count),
        };
        if result.is_ok() || messages > 0 {
            info!(target: "audit", audit = "change", %peer, user, vhost, queue = name, messages, "queue purged over HTTP");
        }
        result.map_err(
            |fault| if messages > 0 { Fault::PurgeStopped(messages, Box::new(fault)) } else { fault },
        )?;
        Ok(Json(Purged { messages, preview: None }))
    });
    purge.await.map_err(|_| Fault::Ending)?
}

async fn purge_all(state: &AppState, vhost: &str, name: &str) -> Result<u64, Fault> {
    let purged = state.broker.operations().operate(vhost, name, &Operation::default()).await;
    let purged = purged.map_err(|refusal| match refusal {
        Refusal::NotFound(Resource::Queue, _) => {
            Fault::NoQueue { vhost: vhost.to_owned(), name: name.to_owned() }
        }
        Refusal::NoVirtualHost(vhost) => Fault::NoVirtualHost(vhost),
        other => Fault::Refused(other),
    })?;
    Ok(purged.on_disk().await?)
}

/// Lists the bindings that lead to a queue.
pub(crate) async fn bindings(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    paging: Paging,
) -> Answer<List<Binding>> {
    let queue = find(&state, vhost, name)?;
    let to = Destination::Queue(queue.name.to_string());
    let mut bindings = state.source.bindings();
    bindings.retain(|one| one.vhost == queue.vhost && one.binding.destination == to);
    super::bindings::answer(&paging, &bindings)
}
