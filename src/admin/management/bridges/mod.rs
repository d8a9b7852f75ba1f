//! `/api/bridges`: the bridges of all origins, and the definitions of those that this API creates.
//!
//! - `metrics`: their Prometheus series.
//! - `rabbitmq`: their status in the forms of RabbitMQ's shovel and federation plugins.

pub(crate) mod metrics;
pub(crate) mod rabbitmq;

use crate::AppState;
use crate::access::{BridgeOwner, By, Visible};
use crate::answers::{Answer, Fault};
use crate::api::changes::Stored;
use crate::api::fields::{Body, FromFields};
use crate::api::pages::{List, Paging};
use crate::api::{Fields, check_vhost};
use crate::cluster::full_name;
use crate::preview::{self, Mode, OrPreview};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::NoContent;
use fairlead_bridge::definition::Component;
use fairlead_bridge::definition::native::Definition;
use fairlead_bridge::pump::{Key, Status};
use fairlead_bridge::route::{Place, Source};
use fairlead_bridge::service::{Action, Error, Interface, Observed, Outcome, Proposal, Start};
use fairlead_engine::events::Actor;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use std::sync::Arc;

/// A bridge with its status.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Bridge {
    vhost: Arc<str>,
    name: Arc<str>,
    origin: Interface,
    /// The user who has created it.
    owner: Option<Arc<str>>,
    /// The definition as it was given, with its secrets masked. Its form depends on the origin.
    definition: Value,
    paused: bool,
    /// Whether a restore has paused it, and it has not been resumed since.
    paused_by_restore: bool,
    /// The node that runs it.
    node: Option<Arc<str>>,
    /// The source and its broker, for display.
    source: Option<String>,
    /// The target and its broker, for display.
    target: Option<String>,
    /// The messages that have yet to reach the target, including unconfirmed ones. It is null if that is unknown.
    undelivered: Option<u64>,
    #[serde(flatten)]
    status: Status,
}

impl Bridge {
    fn new(state: &AppState, observed: &Observed) -> Bridge {
        let (bridge, route) = (&observed.bridge, observed.bridge.route.as_ref().ok());
        Bridge {
            vhost: Arc::clone(&bridge.key.0),
            name: Arc::clone(&bridge.key.1),
            origin: bridge.interface,
            owner: bridge.owner.name().cloned(),
            definition: bridge.definition.clone(),
            paused: bridge.paused,
            paused_by_restore: state.options.bridges.is_held(bridge),
            node: node_of(state, observed),
            source: route.map(|it| format!("{} at {}", it.source, it.from)),
            target: route.map(|it| format!("{} at {}", it.target, it.to)),
            undelivered: local_backlog(state, observed).or_else(|| preview::bridges::buffered(observed)),
            status: observed.status.clone(),
        }
    }
}

/// Counts the undelivered messages in a local source, which a paused or disconnected bridge cannot do itself.
fn local_backlog(state: &AppState, observed: &Observed) -> Option<u64> {
    let (Place::Local(vhost), name) = preview::bridges::source_queue(state, observed)? else { return None };
    let queue = state.source.queue(vhost, &name).filter(|it| it.stream.is_none())?;
    if matches!(observed.bridge.route.as_ref().ok()?.source, Source::Exchange(_)) {
        return Some(queue.ready + queue.unacknowledged);
    }
    // The bridge's owner may have no access to a queue of another virtual host.
    (**vhost == *observed.bridge.key.0)
        .then_some(queue.ready + observed.status.unconfirmed + observed.status.held)
}

/// The body is validated together with the stored secrets, so it stays JSON here.
pub(crate) struct NewBridge(Value);

impl JsonSchema for NewBridge {
    fn schema_name() -> Cow<'static, str> {
        Definition::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        Definition::json_schema(generator)
    }
}

impl FromFields for NewBridge {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewBridge(fields.names().map(|name| (name, fields.json(name).clone())).collect()))
    }
}

// Unknown parameters are rejected, because a misspelled `paused` must not start a bridge.
/// How a new bridge begins.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct BridgeStart {
    /// Create the bridge paused. This has no effect on an existing bridge.
    #[serde(default)]
    paused: bool,
}

fn node_of(state: &AppState, observed: &Observed) -> Option<Arc<str>> {
    let name = observed.node.as_ref()?.as_ref();
    Some(name.map_or_else(|| Arc::clone(&state.options.node), |name| full_name(name).into()))
}

/// The key in a path. Its virtual host must exist.
pub(crate) fn key_of(state: &AppState, (vhost, name): (String, String)) -> Answer<Key> {
    check_vhost(state, &vhost)?;
    Ok((vhost.into(), name.into()))
}

async fn observe(state: &AppState, visible: &Visible) -> Vec<Observed> {
    visible.of(state.options.bridges.observe().await, |it| &it.bridge.key.0)
}

async fn observe_one(state: &AppState, key: &Key) -> Answer<Observed> {
    let found = state.options.bridges.observe().await.into_iter().find(|it| it.bridge.key == *key);
    found.ok_or_else(|| not_found("bridge", key))
}

fn not_found(what: &str, (vhost, name): &Key) -> Fault {
    Error::NotFound(format!("{what} '{name}' in virtual host '{vhost}'")).into()
}

/// Lists all bridges, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<Bridge>> {
    paging.list(&observe(&state, &visible).await, |it| &it.bridge.key.1, |it| Bridge::new(&state, it))
}

/// Shows one bridge.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path(path): Path<(String, String)>,
) -> Answer<Json<Bridge>> {
    let observed = observe_one(&state, &key_of(&state, path)?).await?;
    Ok(Json(Bridge::new(&state, &observed)))
}

/// Creates or replaces a bridge.
pub(crate) async fn put(
    State(state): State<AppState>,
    by: BridgeOwner,
    Path(path): Path<(String, String)>,
    Query(BridgeStart { paused }): Query<BridgeStart>,
    body: Body<NewBridge>,
) -> Answer<Stored> {
    let (key, start) = (key_of(&state, path)?, if paused { Start::Later } else { Start::IfNew });
    store(&state, (Component::Bridge, key), (body.parse()?.0, start), by).await
}

/// Stores a definition of any component.
pub(crate) async fn store(
    state: &AppState,
    (component, key): (Component, Key),
    (value, start): (Value, Start),
    BridgeOwner(by, owner): BridgeOwner,
) -> Answer<Stored> {
    let proposal = Proposal { component, key, value, owner, start, is_durable: true };
    let outcome = state.options.bridges.definitions().put(proposal, Some(&by)).await?;
    Ok(if outcome == Outcome::Created { Stored::Created } else { Stored::Existed })
}

/// Deletes a bridge that this API has created.
pub(crate) async fn delete(
    State(state): State<AppState>,
    By(by): By,
    Path(path): Path<(String, String)>,
    mode: Mode,
) -> Answer<OrPreview<NoContent>> {
    let key = key_of(&state, path)?;
    let advice = match state.options.bridges.find(&key).map_or(Interface::Api, |bridge| bridge.interface) {
        Interface::Api => return remove(&state, (Component::Bridge, &key), &mode, &by).await,
        Interface::File => "is defined in the configuration file: remove it there",
        Interface::Shovel => "is a shovel: delete it under /api/parameters/shovel",
        Interface::Federation => "is a federation link: delete its upstream or its policy",
        Interface::Qpid => "is a Qpid route: delete it with qpid-route",
    };
    Err(Fault::Address(format!("bridge '{}' {advice}", key.1)))
}

/// Deletes the definition of a bridge or a shovel, or previews that.
async fn remove(
    state: &AppState,
    (component, key): (Component, &Key),
    mode: &Mode,
    by: &Actor,
) -> Answer<OrPreview<NoContent>> {
    let deletion = async {
        state.options.bridges.definitions().delete(component, key, Some(by)).await?;
        Ok(NoContent)
    };
    match observe_one(state, key).await {
        Ok(observed) => preview::bridges::delete(state, mode, observed, deletion).await,
        Err(_) if !mode.is_checked() => Ok(OrPreview::Done(deletion.await?, None)),
        Err(fault) => Err(fault),
    }
}

async fn act(state: &AppState, By(by): By, path: (String, String), action: Action) -> Answer<NoContent> {
    state.options.bridges.act(&key_of(state, path)?, action, &by).await?;
    Ok(NoContent)
}

/// Pauses a bridge.
pub(crate) async fn pause(
    State(state): State<AppState>,
    by: By,
    Path(path): Path<(String, String)>,
) -> Answer<NoContent> {
    act(&state, by, path, Action::Pause).await
}

/// Resumes a bridge.
pub(crate) async fn resume(
    State(state): State<AppState>,
    by: By,
    Path(path): Path<(String, String)>,
) -> Answer<NoContent> {
    act(&state, by, path, Action::Resume).await
}

/// Restarts a bridge.
pub(crate) async fn restart(
    State(state): State<AppState>,
    by: By,
    Path(path): Path<(String, String)>,
) -> Answer<NoContent> {
    act(&state, by, path, Action::Restart).await
}
