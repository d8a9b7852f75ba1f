//! `/api/shovels` and `/api/federation-links`: the status of bridges as RabbitMQ's plugins report it.

use super::{act, key_of, node_of, not_found, observe, observe_one, remove};
use crate::AppState;
use crate::access::{By, Visible};
use crate::answers::Answer;
use crate::api::pages::{List, Paging};
use crate::preview::{Mode, OrPreview};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::NoContent;
use fairlead_bridge::definition::Component;
use fairlead_bridge::pump::{self, Key};
use fairlead_bridge::route::{Place, Source, Target};
use fairlead_bridge::service::{Action, FederationLink, Interface, Observed};
use fairlead_kernel::Origin;
use fairlead_kernel::refusal::Resource;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

/// The status of a shovel.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct Shovel {
    vhost: Arc<str>,
    name: Arc<str>,
    node: Arc<str>,
    /// Always `dynamic`.
    #[serde(rename = "type")]
    kind: &'static str,
    /// `starting`, `running` or `terminated`.
    state: &'static str,
    /// Why it is terminated.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// `running` or `blocked`.
    blocked_status: &'static str,
    forwarded: u64,
    /// The messages that the target has not confirmed yet.
    pending: u64,
    src_uri: String,
    src_protocol: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    src_queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    src_exchange: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    src_exchange_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    src_address: Option<String>,
    dest_uri: String,
    dest_protocol: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    dest_queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dest_exchange: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dest_exchange_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dest_address: Option<String>,
}

/// The status of a federation link.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "FederationLink")]
pub(crate) struct Link {
    vhost: Arc<str>,
    /// The name of its bridge.
    id: Arc<str>,
    node: Arc<str>,
    /// `exchange` or `queue`.
    #[serde(rename = "type")]
    kind: String,
    upstream: Arc<str>,
    uri: String,
    /// `starting`, `running`, `error` or, while it is paused, `shutdown`.
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    exchange: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    upstream_exchange: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    upstream_queue: Option<String>,
}

fn first_uri(place: &Place) -> String {
    place
        .remote()
        .and_then(|remote| remote.endpoints.first())
        .map_or_else(|| place.to_string(), ToString::to_string)
}

fn protocol_name(place: &Place) -> &'static str {
    if place.protocol() == Some(Origin::Amqp100) { "amqp10" } else { "amqp091" }
}

impl Shovel {
    fn new(app: &AppState, observed: &Observed) -> Shovel {
        let Observed { bridge, status, .. } = observed;
        let (state, reason) = match status.state {
            pump::State::Starting => ("starting", None),
            pump::State::Running | pump::State::Idle | pump::State::Blocked => ("running", None),
            pump::State::Retrying => ("terminated", status.error.clone()),
            pump::State::Paused => ("terminated", Some("paused".to_owned())),
            pump::State::Finished => ("terminated", Some("finished".to_owned())),
        };
        let mut shovel = Shovel {
            vhost: Arc::clone(&bridge.key.0),
            name: Arc::clone(&bridge.key.1),
            node: node_of(app, observed).unwrap_or_else(|| Arc::clone(&app.options.node)),
            kind: "dynamic",
            state,
            reason,
            blocked_status: if status.state == pump::State::Blocked { "blocked" } else { "running" },
            forwarded: status.forwarded,
            pending: status.unconfirmed,
            src_protocol: "amqp091",
            dest_protocol: "amqp091",
            ..Shovel::default()
        };
        let Ok(route) = &bridge.route else { return shovel };
        (shovel.src_uri, shovel.dest_uri) = (first_uri(&route.from), first_uri(&route.to));
        (shovel.src_protocol, shovel.dest_protocol) = (protocol_name(&route.from), protocol_name(&route.to));
        match &route.source {
            Source::Address(address) => shovel.src_address = Some(address.clone()),
            Source::Queue(queue) => shovel.src_queue = Some(queue.name.clone()),
            Source::Exchange(exchange) => {
                shovel.src_exchange = Some(exchange.name.clone());
                shovel.src_exchange_key = exchange.keys.iter().flatten().next().cloned();
            }
        }
        match &route.target {
            Target::Address(address) => shovel.dest_address = Some(address.clone()),
            Target::Queue(queue) => shovel.dest_queue = Some(queue.name.clone()),
            Target::Exchange { name, key } => {
                (shovel.dest_exchange, shovel.dest_exchange_key) = (name.clone(), key.clone())
            }
        }
        shovel
    }
}

impl Link {
    fn new(app: &AppState, observed: &Observed, link: &FederationLink) -> Link {
        let Observed { bridge, status, .. } = observed;
        let route = bridge.route.as_ref().ok();
        let source = route.map(|route| match &route.source {
            Source::Queue(queue) => queue.name.clone(),
            Source::Address(address) => address.clone(),
            Source::Exchange(exchange) => exchange.name.clone(),
        });
        let is_queue = link.resource == Resource::Queue;
        Link {
            vhost: Arc::clone(&bridge.key.0),
            id: Arc::clone(&bridge.key.1),
            node: node_of(app, observed).unwrap_or_else(|| Arc::clone(&app.options.node)),
            kind: link.resource.to_string(),
            upstream: Arc::clone(&link.upstream),
            uri: route.map(|route| first_uri(&route.from)).unwrap_or_default(),
            status: match status.state {
                pump::State::Starting => "starting",
                pump::State::Running | pump::State::Idle | pump::State::Blocked => "running",
                pump::State::Retrying => "error",
                pump::State::Paused | pump::State::Finished => "shutdown",
            },
            error: status.error.clone().filter(|_| status.state == pump::State::Retrying),
            exchange: (!is_queue).then(|| link.name.clone()),
            upstream_exchange: source.clone().filter(|_| !is_queue),
            queue: is_queue.then(|| link.name.clone()),
            upstream_queue: source.filter(|_| is_queue),
        }
    }
}

/// Lists all shovels, or those of one virtual host.
pub(crate) async fn shovels(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<Shovel>> {
    let mut all = observe(&state, &visible).await;
    all.retain(|it| it.bridge.interface == Interface::Shovel);
    paging.list(&all, |it| &it.bridge.key.1, |it| Shovel::new(&state, it))
}

fn shovel_key(state: &AppState, path: (String, String)) -> Answer<Key> {
    let key = key_of(state, path)?;
    let is_shovel = state.options.bridges.find(&key).is_ok_and(|it| it.interface == Interface::Shovel);
    if is_shovel { Ok(key) } else { Err(not_found("shovel", &key)) }
}

/// Shows one shovel.
pub(crate) async fn shovel(
    State(state): State<AppState>,
    Path(path): Path<(String, String)>,
) -> Answer<Json<Shovel>> {
    Ok(Json(Shovel::new(&state, &observe_one(&state, &shovel_key(&state, path)?).await?)))
}

/// Deletes a shovel.
pub(crate) async fn delete(
    State(state): State<AppState>,
    By(by): By,
    Path(path): Path<(String, String)>,
    mode: Mode,
) -> Answer<OrPreview<NoContent>> {
    remove(&state, (Component::Shovel, &shovel_key(&state, path)?), &mode, &by).await
}

/// Restarts a shovel.
pub(crate) async fn restart(
    State(state): State<AppState>,
    by: By,
    Path(path): Path<(String, String)>,
) -> Answer<NoContent> {
    shovel_key(&state, path.clone())?;
    act(&state, by, path, Action::Restart).await
}

/// Lists all federation links, or those of one virtual host.
pub(crate) async fn links(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<Link>> {
    let all = observe(&state, &visible).await;
    let links: Vec<_> = all.iter().filter_map(|it| Some((it, it.bridge.link.as_ref()?))).collect();
    paging.list(&links, |(_, link)| &link.name, |(it, link)| Link::new(&state, it, link))
}
