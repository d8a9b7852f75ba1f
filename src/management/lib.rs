//! Metrics, health and the HTTP API, on one port.
//!
//! A request asks an [`fairlead_engine::report::Source`] for plain values. These come from published state,
//! and reading them never takes a queue's lock. Then `metrics` turns them into Prometheus text, `health` into
//! reasons, and `api` into the JSON of RabbitMQ's management API.
//!
//! - `access`: who sent a request, and what that client may do.
//! - `api`: one file for each kind of object; `api::changes` has the engine carry out changes.
//! - `cluster`: status, health and metrics of a node of a cluster.
//! - `definitions`: all that is declared and administered, as one file.
//! - `lists`: columns, order, rates and samples.
//! - `messages`: publishes, shows and moves messages.
//! - `parameters`: parameters, the cluster's name, and feature flags.
//! - `openapi`: the description of all routes.
//! - `answers`: errors, and their HTTP form.
//! - `port`: the connections, their limits, and the answers while the broker starts.
//! - `life`: whether the broker is about to stop.

mod access;
mod answers;
mod api;
mod cluster;
pub mod configuration;
mod definitions;
mod health;
mod life;
mod lists;
mod messages;
mod metrics;
pub mod open_files;
mod openapi;
mod parameters;
mod port;
mod snapshot;
#[cfg(test)]
mod tests;
mod to_json;

pub use api::RABBITMQ_VERSION;
pub use cluster::Cluster;
pub use definitions::{DefinitionsError, Imported, check_definitions, definitions_text, import_at_start};
pub use health::checks::Listeners;
pub use life::Life;
pub use metrics::MetricsError;
pub use port::startup::{Recovery, StartupServer};

use access::{Logins, check_virtual_host, identify};
use api::{bindings, connections, exchanges, nodes, policies, queues, restrictions, users, vhosts};
use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state, map_response};
use axum::routing::{delete, get, post, put};
use fairlead_engine::administration::Administration;
use fairlead_engine::report::Source;
use port::request_body::RequestMemory;
use port::unread::UnreadBytes;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// What the HTTP port shows, and how much of it.
#[derive(Clone, Debug)]
pub struct Options {
    /// The broker's node name, for example `fairlead@host`.
    pub node: Arc<str>,
    /// The address where AMQP clients connect.
    pub amqp: Option<SocketAddr>,
    /// At most this many queues have metrics of their own. The rest are only in the sums.
    pub queue_metrics: usize,
    /// The bytes that all requests together may use.
    pub request_memory: u64,
    /// Returns the number of spans that could not be exported.
    pub lost_spans: fn() -> u64,
    /// The configuration in force.
    pub configuration: Arc<configuration::Configuration>,
    /// The cluster, if the broker is a node of one.
    pub cluster: Option<Arc<Cluster>>,
    /// Whether the broker is about to stop.
    pub life: Arc<Life>,
    /// Which clients need no login. This may change while the port serves.
    pub trust: watch::Receiver<Trust>,
}

/// Which clients need no login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trust {
    /// Clients on this machine may read, purge, close connections, end branches and make snapshots.
    pub loopback: bool,
    /// Everybody may read.
    pub anonymous_reads: bool,
}

/// Everything a request handler needs.
#[derive(Clone)]
struct AppState {
    source: Arc<dyn Source>,
    administration: Arc<dyn Administration>,
    logins: Arc<Logins>,
    options: Options,
    snapshots: snapshot::Snapshots,
    samples: Arc<fairlead_engine::samples::Samples>,
}

/// Answers requests for as long as the future is polled.
///
/// The number of connections is limited, so that clients of this port cannot take the sockets that others
/// need. Each connection also has a time limit.
pub async fn serve(listener: TcpListener, startup: Arc<StartupServer>) {
    startup.listeners.add("http", &listener, None);
    port::serve(listener, startup.all_slots.clone(), startup.router(), None).await;
}

/// Answers requests by TLS, as [`serve`] does without.
pub async fn serve_tls(listener: TcpListener, startup: Arc<StartupServer>, tls: Arc<fairlead_tls::Acceptor>) {
    startup.listeners.add("https", &listener, Some(&tls));
    port::serve(listener, startup.all_slots.clone(), startup.router(), Some(tls)).await;
}

/// All routes of the port.
fn router<B: Source + Administration>(broker: Arc<B>, options: Options) -> Router {
    let memory = RequestMemory::new(options.request_memory);
    let state = AppState {
        samples: lists::rates::start_sampling(&broker),
        source: Arc::clone(&broker) as Arc<dyn Source>,
        administration: broker,
        logins: Arc::default(),
        options,
        snapshots: snapshot::Snapshots::default(),
    };
    let unread = UnreadBytes::default();
    let api = status_routes()
        .merge(topology_routes())
        .merge(access_routes())
        .merge(message_routes())
        .merge(parameter_routes())
        .merge(health_routes())
        .route_layer(from_fn(lists::plain::shape))
        .route_layer(from_fn(api::refuse_dry_run))
        .route_layer(from_fn_with_state(state.clone(), check_virtual_host))
        .fallback(api::not_found)
        .method_not_allowed_fallback(api::no_method)
        .layer(map_response(answers::refusal_to_json))
        .layer(from_fn_with_state(unread.clone(), port::unread::limit_unread))
        .layer(from_fn_with_state(state.clone(), identify));
    Router::new()
        .route("/metrics", get(metrics::metrics))
        .route("/metrics/rabbitmq", get(metrics::rabbitmq::metrics))
        .route("/metrics/per-object", get(metrics::rabbitmq::per_object))
        .route("/metrics/detailed", get(metrics::rabbitmq::detailed))
        .layer(from_fn_with_state(unread, port::unread::limit_unread))
        .route("/health/live", get(health::live))
        .route("/health/ready", get(health::ready))
        .method_not_allowed_fallback(api::no_method)
        .merge(api)
        .layer(from_fn_with_state(memory, port::request_body::manage))
        .with_state(state)
}

/// Routes that show what the broker is doing, and those for operators on the machine itself.
fn status_routes() -> Router<AppState> {
    Router::new()
        .route("/api/overview", get(api::overview))
        .route("/api/openapi.json", get(openapi::show))
        .route("/api/cluster", get(cluster::status))
        .route("/api/cluster/forget", post(cluster::forget))
        .route("/api/cluster/found", post(cluster::found))
        .route("/api/nodes", get(nodes::all))
        .route("/api/nodes/{name}", get(nodes::one))
        .route("/api/nodes/{name}/memory", get(nodes::memory))
        .route("/api/federation-links", get(api::empty_list))
        .route("/api/federation-links/{vhost}", get(api::empty_list))
        .route("/api/shovels", get(api::empty_list))
        .route("/api/shovels/{vhost}", get(api::empty_list))
        .route("/api/queues/{vhost}/{name}/contents", delete(queues::purge))
        .route("/api/branches", get(api::branches::branches))
        .route("/api/branches/{vhost}", get(api::branches::branches))
        .route("/api/branches/{vhost}/{xid}", delete(api::branches::end))
        .route("/api/configuration", get(configuration::configuration))
        .route("/api/connections", get(connections::all))
        .route("/api/connections/{name}", get(connections::one).delete(connections::close))
        .route("/api/connections/{name}/channels", get(connections::channels_of))
        .route(
            "/api/connections/username/{user}",
            get(connections::of_user).delete(connections::close_of_user),
        )
        .route("/api/channels/{name}", get(connections::channel))
        .route("/api/channels", get(connections::channels))
        .route("/api/consumers", get(connections::consumers))
        .route("/api/consumers/{vhost}", get(connections::consumers))
        .route("/api/journal/snapshot", get(snapshot::progress).post(snapshot::begin))
        .route("/api/vhosts/{vhost}/connections", get(connections::all))
        .route("/api/vhosts/{vhost}/channels", get(connections::channels))
}

/// Routes for virtual hosts and what is declared in them.
fn topology_routes() -> Router<AppState> {
    Router::new()
        .route("/api/definitions", get(definitions::show).post(definitions::take))
        .route("/api/definitions/{vhost}", get(definitions::show).post(definitions::take))
        .route("/api/vhosts", get(vhosts::all))
        .route("/api/vhosts/{vhost}", get(vhosts::one).put(vhosts::put).delete(vhosts::delete))
        .route("/api/vhosts/{vhost}/deletion/protection", post(vhosts::protect).delete(vhosts::protect))
        .route("/api/owners", get(api::owners::all))
        .route(
            "/api/owners/{object_kind}/{name}",
            get(api::owners::one).put(api::owners::put).delete(api::owners::delete),
        )
        .route("/api/aliveness-test/{vhost}", get(vhosts::is_alive))
        .route("/api/queues", get(queues::all))
        .route("/api/queues/detailed", get(queues::detailed))
        .route("/api/queues/{vhost}", get(queues::all))
        .route("/api/queues/{vhost}/{name}", get(queues::one).put(queues::put).delete(queues::delete))
        .route("/api/queues/{vhost}/{name}/bindings", get(queues::bindings))
        .route("/api/exchanges", get(exchanges::all))
        .route("/api/exchanges/{vhost}", get(exchanges::all))
        .route(
            "/api/exchanges/{vhost}/{name}",
            get(exchanges::one).put(exchanges::put).delete(exchanges::delete),
        )
        .route("/api/exchanges/{vhost}/{name}/bindings/source", get(exchanges::bindings_from))
        .route("/api/exchanges/{vhost}/{name}/bindings/destination", get(exchanges::bindings_to))
        .route("/api/bindings", get(bindings::all))
        .route("/api/bindings/{vhost}", get(bindings::all))
        .route(
            "/api/bindings/{vhost}/e/{source}/{kind}/{destination}",
            get(bindings::between).post(bindings::bind),
        )
        .route(
            "/api/bindings/{vhost}/e/{source}/{kind}/{destination}/{properties_key}",
            get(bindings::one).delete(bindings::unbind),
        )
        .route("/api/policies", get(policies::all))
        .route("/api/policies/{vhost}", get(policies::all))
        .route("/api/policies/{vhost}/{name}", get(policies::one).put(policies::put).delete(policies::delete))
}

/// Routes for users and their permissions.
fn access_routes() -> Router<AppState> {
    Router::new()
        .route("/api/whoami", get(users::whoami))
        .route("/api/users", get(users::all))
        .route("/api/users/bulk-delete", post(users::delete_many))
        .route("/api/users/without-permissions", get(users::without_permissions))
        .route("/api/users/{name}", get(users::one).put(users::put).delete(users::delete))
        .route("/api/users/{name}/permissions", get(users::permissions_of_user))
        .route("/api/permissions", get(users::permissions))
        .route(
            "/api/permissions/{vhost}/{user}",
            get(users::permission_of).put(users::permit).delete(users::forbid),
        )
        .route("/api/vhosts/{vhost}/permissions", get(users::permissions_in_vhost))
        .route("/api/topic-permissions", get(restrictions::topics))
        .route(
            "/api/topic-permissions/{vhost}/{name}",
            get(restrictions::topics).put(restrictions::put_topic).delete(restrictions::delete_topics),
        )
        .route("/api/topic-permissions/{vhost}/{name}/{exchange}", delete(restrictions::delete_topics))
        .route("/api/users/{name}/topic-permissions", get(restrictions::topics))
        .route("/api/vhosts/{vhost}/topic-permissions", get(restrictions::topics))
        .route("/api/user-limits", get(restrictions::user_limits))
        .route("/api/user-limits/{name}", get(restrictions::user_limits))
        .route(
            "/api/user-limits/{name}/{limit}",
            put(restrictions::put_limit).delete(restrictions::delete_limit),
        )
        .route("/api/vhost-limits", get(restrictions::host_limits))
        .route("/api/vhost-limits/{vhost}", get(restrictions::host_limits))
        .route(
            "/api/vhost-limits/{vhost}/{limit}",
            put(restrictions::put_limit).delete(restrictions::delete_limit),
        )
}

/// Routes for messages. All are POST, so no link and no page of another site can set them off.
fn message_routes() -> Router<AppState> {
    Router::new()
        .route(
            "/api/exchanges/{vhost}/{name}/publish",
            post(messages::publish::publish).layer(axum::Extension(messages::Slots::for_large_publishes())),
        )
        .route("/api/exchanges/{vhost}/{name}/route", post(messages::publish::route))
        .route("/api/queues/{vhost}/{name}/get", post(messages::read::get))
        .route("/api/queues/{vhost}/{name}/browse", post(messages::read::browse))
        .route("/api/queues/{vhost}/{name}/move", post(messages::transfer::move_to))
        .route("/api/queues/{vhost}/{name}/retry", post(messages::transfer::retry))
        .layer(axum::Extension(messages::Slots::for_reading()))
}

/// Routes for operator policies, parameters and feature flags.
fn parameter_routes() -> Router<AppState> {
    use parameters::{features, global, operator_policies};
    Router::new()
        .route("/api/operator-policies", get(operator_policies::all))
        .route("/api/operator-policies/{vhost}", get(operator_policies::all))
        .route(
            "/api/operator-policies/{vhost}/{name}",
            get(operator_policies::one).put(operator_policies::put).delete(operator_policies::delete),
        )
        .route("/api/parameters", get(parameters::all))
        .route("/api/parameters/{component}", get(parameters::all))
        .route("/api/parameters/{component}/{vhost}", get(parameters::all))
        .route(
            "/api/parameters/{component}/{vhost}/{name}",
            get(parameters::one).put(parameters::put).delete(parameters::delete),
        )
        .route("/api/global-parameters", get(global::all))
        .route("/api/global-parameters/{name}", get(global::one).put(global::put).delete(global::delete))
        .route("/api/cluster-name", get(global::show_cluster_name).put(global::put_cluster_name))
        .route("/api/feature-flags", get(features::flags))
        .route("/api/feature-flags/{name}/enable", put(features::enable))
        .route("/api/deprecated-features", get(features::none))
        .route("/api/deprecated-features/used", get(features::none))
        .route("/api/extensions", get(features::none))
}

/// Routes for RabbitMQ's health checks, and what its upgrade scripts call with them.
fn health_routes() -> Router<AppState> {
    use health::checks;
    Router::new()
        .route("/api/health/checks/alarms", get(checks::alarms))
        .route("/api/health/checks/local-alarms", get(checks::alarms))
        .route("/api/health/checks/certificate-expiration/{within}/{unit}", get(checks::certificates))
        .route("/api/health/checks/port-listener/{port}", get(checks::port))
        .route("/api/health/checks/protocol-listener/{protocol}", get(checks::protocol))
        .route("/api/health/checks/virtual-hosts", get(checks::in_service))
        .route("/api/health/checks/is-in-service", get(checks::in_service))
        .route("/api/health/checks/ready-to-serve-clients", get(checks::ready_to_serve))
        .route("/api/health/checks/below-node-connection-limit", get(checks::below_connection_limit))
        .route("/api/health/checks/node-is-mirror-sync-critical", get(checks::not_critical))
        .route("/api/health/checks/node-is-quorum-critical", get(checks::not_critical))
        .route("/api/rebalance/queues", post(checks::rebalance))
        .route("/api/healthchecks/node", get(checks::alarms))
        .route("/api/healthchecks/node/{name}", get(checks::node))
}
