//! `/api/vhosts`: shows, creates, changes and deletes virtual hosts.

use super::changes::{self, Stored};
use super::fields::{Body, Fields, FromFields};
use crate::AppState;
use crate::access::{By, Caller, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::{List, One, Paging};
use crate::cluster::refresh_figures;
use crate::lists::rates::{Figures, Kind, Sampling};
use crate::model::health::Check;
use crate::model::topology::{Metadata, VirtualHost};
use crate::openapi::schemas::one_of;
use crate::preview::{Mode, OrPreview};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use axum::response::NoContent;
use fairlead_engine::administration::{Command, Permission, VirtualHostReport};
use fairlead_engine::auth::rights::Rights;
use fairlead_engine::events::Actor;
use fairlead_kernel::settings::QueueKind;
use schemars::{JsonSchema, Schema, SchemaGenerator};

/// Lists all virtual hosts.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<VirtualHost>> {
    refresh_figures(&state).await;
    let hosts = visible.of(state.administration.virtual_hosts(), |host| &host.name);
    paging.sampled_list(&hosts, |host| &host.name, |host, sampling| build(&state, host, sampling))
}

/// Shows one virtual host.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path(name): Path<String>,
    paging: Paging,
) -> Answer<One<VirtualHost>> {
    let found = state.administration.virtual_hosts().into_iter().find(|host| *host.name == *name);
    let host = found.ok_or(Fault::NoVirtualHost(name))?;
    refresh_figures(&state).await;
    paging.one(|sampling| build(&state, &host, sampling))
}

fn build(state: &AppState, host: &VirtualHostReport, sampling: &Sampling) -> VirtualHost {
    let histories = state.samples.host(&host.name);
    let mut figures = Figures::new(sampling, histories.messages.newest(), &histories.messages);
    let index = state.source.queue_index(&host.name);
    let queues = || index.iter().flat_map(|index| index.queues());
    figures.set_lengths(queues().map(|it| it.ready()).sum(), queues().map(|it| it.unacknowledged()).sum());
    let bytes = Figures::new(sampling, histories.bytes.newest(), &histories.bytes);
    let (recv_oct, recv_oct_details) = bytes.get(Kind::Data, &[0]);
    let (send_oct, send_oct_details) = bytes.get(Kind::Data, &[1]);
    VirtualHost {
        name: host.name.clone(),
        description: host.description.clone(),
        tags: host.tags.clone(),
        tracing: false,
        metadata: Metadata {
            description: host.description.clone(),
            tags: host.tags.clone(),
            default_queue_type: None,
            protected_from_deletion: None,
        },
        default_queue_type: host.default_queue_type.into(),
        protected_from_deletion: host.protected,
        cluster_state: [(state.options.node.clone(), "running")].into(),
        lengths: figures.lengths(),
        message_stats: figures.message_stats(),
        recv_oct,
        recv_oct_details,
        send_oct,
        send_oct_details,
    }
}

/// Answers that clients can use this virtual host. Many clients of RabbitMQ's API ask this first. RabbitMQ 4
/// does no real test either.
pub(crate) async fn is_alive(State(state): State<AppState>, Path(name): Path<String>) -> Answer<Json<Check>> {
    check_vhost(&state, &name)?;
    Ok(Json(Check::passed()))
}

const QUEUE_TYPES: [(&str, QueueKind); 3] =
    [("classic", QueueKind::Classic), ("quorum", QueueKind::Quorum), ("undefined", QueueKind::Classic)];

fn queue_type_schema(_: &mut SchemaGenerator) -> Schema {
    one_of(QUEUE_TYPES.map(|(name, _)| name))
}

/// The settings of a virtual host. Omitted fields keep their values.
#[derive(JsonSchema)]
pub(crate) struct NewVirtualHost {
    /// Has no effect.
    #[serde(default)]
    tracing: bool,
    #[serde(default)]
    #[schemars(schema_with = "queue_type_schema")]
    default_queue_type: Option<QueueKind>,
    description: Option<String>,
    #[serde(default)]
    #[schemars(schema_with = "super::fields::words_schema")]
    tags: Option<Vec<String>>,
    protected_from_deletion: Option<bool>,
}

impl FromFields for NewVirtualHost {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewVirtualHost {
            tracing: fields.flag("tracing")?,
            default_queue_type: queue_type(fields)?,
            description: fields.text("description")?,
            tags: fields.words("tags")?,
            protected_from_deletion: fields.optional_flag("protected_from_deletion")?,
        })
    }
}

/// Creates a virtual host, or changes its settings.
pub(crate) async fn put(
    State(state): State<AppState>,
    By(by): By,
    caller: Caller,
    Path(name): Path<String>,
    body: Body<NewVirtualHost>,
) -> Answer<Stored> {
    let NewVirtualHost { tracing, default_queue_type, description, tags, protected_from_deletion: protected } =
        body.parse()?;
    if tracing {
        tracing::warn!(vhost = name, "tracing has no effect: there is no firehose; use OpenTelemetry traces");
    }
    let is_new = super::check_vhost(&state, &name).is_err();
    let command =
        Command::PutVirtualHost { name: name.clone(), description, tags, default_queue_type, protected };
    let stored = changes::put(&state, command, by.clone()).await?;
    if state.options.is_drop_in
        && is_new
        && caller.subject.login().is_some_and(|login| !login.is_from_outside())
    {
        permit_creator(&state, name, by).await?;
    }
    Ok(stored)
}

/// RabbitMQ gives the creator of a virtual host all permissions in it, and test set-ups connect right afterwards.
async fn permit_creator(state: &AppState, vhost: String, by: Actor) -> Result<(), Fault> {
    if !state.administration.may_connect(&by.user, &vhost) {
        let [configure, write, read] = Rights::EVERYTHING.map(str::to_owned);
        let permission = Permission { vhost, user: by.user.to_string(), configure, write, read };
        changes::put(state, Command::PutPermission(permission), by).await?;
    }
    Ok(())
}

/// Reads `default_queue_type`.
pub(crate) fn queue_type(fields: &Fields) -> Result<Option<QueueKind>, Fault> {
    if fields.json("default_queue_type") == "" {
        return Ok(None);
    }
    fields.choice("default_queue_type", &QUEUE_TYPES)
}

/// Protects a virtual host from deletion (POST), or lifts the protection (DELETE).
pub(crate) async fn protect(
    State(state): State<AppState>,
    By(by): By,
    Path(name): Path<String>,
    method: Method,
) -> Answer<NoContent> {
    check_vhost(&state, &name)?;
    let protected = Some(method == Method::POST);
    changes::apply(
        &state,
        Command::PutVirtualHost { name, description: None, tags: None, default_queue_type: None, protected },
        by,
    )
    .await
}

/// Deletes a virtual host with everything in it.
pub(crate) async fn delete(
    State(state): State<AppState>,
    By(by): By,
    Path(name): Path<String>,
    mode: Mode,
) -> Answer<OrPreview<NoContent>> {
    mode.apply(&state, Command::DeleteVirtualHost { name }, by).await
}
