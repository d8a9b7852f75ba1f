//! The HTTP port: metrics, health probes and the management API.
//!
//! Handlers read reports from a [`fairlead_engine::report::Reports`]. Reports come from published state, so reading them
//! never takes a queue's lock. `metrics` converts them to Prometheus text, `health` to probe results, and `api` to the
//! JSON of RabbitMQ's management API.
//!
//! - `routes`: the table of all routes.
//! - `model`: the response types.
//! - `openapi`: generates the OpenAPI document from the routes and their types.
//! - `access`: authentication and authorisation.
//! - `api`: the handlers for each kind of object. `api::changes` passes commands to the engine.
//! - `bridges`: bridges, shovels and federation links.
//! - `cluster`: the status, health and metrics of a cluster node.
//! - `definitions`: exports and imports topology, users and settings as one file.
//! - `diagnostics`: the topology graph, search and policy previews.
//! - `events`: the latest lines of the audit trail.
//! - `exports`: offers a consistent copy of the data to a backup client.
//! - `findings`: what is wrong with the broker.
//! - `hints`: files that keep estimates across restarts.
//! - `lists`: columns, sorting, rates and samples.
//! - `memory`: the memory of the process and its holders.
//! - `messages`: publishes, reads and moves messages.
//! - `mqtt`: the list and the metrics of MQTT sessions.
//! - `parameters`: parameters, the cluster name and feature flags.
//! - `peers`: requests to the HTTP APIs of other nodes.
//! - `preview`: dry runs and confirmations of destructive actions.
//! - `sessions`: logins of browsers.
//! - `slow`: runs changes on blocking threads.
//! - `answers`: errors and their HTTP responses.
//! - `port`: connections, their limits, and the responses during startup.
//! - `life`: whether the broker is about to shut down.

mod access;
mod answers;
mod api;
mod bridges;
mod cluster;
pub mod configuration;
mod definitions;
mod diagnostics;
mod events;
mod exports;
mod findings;
mod health;
mod hints;
mod life;
mod lists;
mod memory;
mod messages;
mod metrics;
mod model;
mod mqtt;
pub mod open_files;
mod openapi;
mod parameters;
mod peers;
mod port;
mod preview;
mod routes;
mod sessions;
mod slow;
mod snapshot;
#[cfg(test)]
mod tests;
mod to_json;

pub use api::RABBITMQ_VERSION;
pub use cluster::Cluster;
pub use definitions::{
    DefinitionsError, Imported, check_definitions, create_first_user, delete_default_guest, import_at_start,
};
pub use events::{record_audit_event, record_connection_event};
pub use health::checks::Listeners;
pub use life::Life;
pub use metrics::MetricsError;
pub use openapi::document as openapi_document;
pub use port::socket::ControlSocket;
pub use port::startup::{Recovery, StartupServer};
pub use port::websocket::{Protocol, WebSocketClients, WebSocketServer, WebSockets};
pub use sessions::{SignOnProof, SignOnProvider, SignOnStart, SignOnToken, relaxed_logins};

use access::{Logins, check_virtual_host, identify};
use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state, map_response};
use fairlead_engine::Broker;
use fairlead_engine::administration::Administration;
use fairlead_engine::report::Reports;
use port::request_body::RequestMemory;
use port::unread::UnreadBytes;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::watch;

/// What the HTTP port shows, and how much of it.
#[derive(Clone, Debug)]
pub struct Options {
    /// The broker's node name, for example `fairlead@host`.
    pub node: Arc<str>,
    /// The address where AMQP clients connect.
    pub amqp: Option<SocketAddr>,
    /// The directory in which hints, such as the ages of messages, are kept across restarts.
    pub data_dir: Option<PathBuf>,
    /// At most this many queues have metrics of their own. The rest are only in the sums.
    pub queue_metrics: usize,
    /// The file with the token that a scrape needs to see the names of objects.
    pub metrics_token_file: Option<PathBuf>,
    /// The bytes that all requests together may use.
    pub request_memory: u64,
    /// Returns the number of spans that could not be exported.
    pub lost_spans: fn() -> u64,
    /// Returns the CPU time that the calling thread has used.
    pub thread_cpu_time: fn() -> Duration,
    /// The configuration in force.
    pub configuration: Arc<configuration::Configuration>,
    /// The cluster, if the broker is a node of one.
    pub cluster: Option<Arc<Cluster>>,
    /// The bridges.
    pub bridges: Arc<fairlead_bridge::Bridges>,
    /// The way to the owners of retained MQTT messages, if they run.
    pub mqtt_owner: Option<Arc<dyn fairlead_mqtt::owner::Requests>>,
    /// Whether the broker is about to stop.
    pub life: Arc<Life>,
    /// Which clients need no login. This may change while the port serves.
    pub trust: watch::Receiver<Trust>,
    /// The OpenID provider of the console.
    pub sign_on: Option<Arc<dyn SignOnProvider>>,
    /// Whether the broker runs as `rabbitmq-server`.
    pub is_drop_in: bool,
}

/// Which clients need no login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trust {
    /// Clients on this machine may read. Until the broker has its own users, they may also purge and maintain.
    pub loopback: bool,
    /// Everybody may read.
    pub anonymous_reads: bool,
}

/// Everything a request handler needs.
#[derive(Clone)]
struct AppState {
    broker: Arc<Broker>,
    source: Arc<Reports>,
    administration: Arc<Administration>,
    logins: Arc<Logins>,
    sessions: Arc<sessions::Sessions>,
    options: Options,
    snapshots: snapshot::Snapshots,
    backups: snapshot::Snapshots,
    exports: exports::Exports,
    findings: findings::Findings,
    absences: mqtt::absences::Absences,
    samples: Arc<fairlead_engine::samples::Samples>,
    unread: UnreadBytes,
    reading_slots: messages::Slots,
    large_publish_slots: messages::Slots,
    request_memory: RequestMemory,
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

/// Answers the requests of one connection that has no listener, such as a connection of the simulation.
pub async fn serve_stream(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    startup: Arc<StartupServer>,
    peer: SocketAddr,
    local: SocketAddr,
) {
    port::serve_stream(stream, startup.router(), peer, local).await;
}

/// Answers the requests of the broker's own user, as [`serve`] does those of the network.
pub async fn serve_socket(socket: ControlSocket, startup: Arc<StartupServer>) {
    socket.serve(startup.all_slots.clone(), startup.router()).await;
}

/// Answers the requests that RabbitMQ's Prometheus plugin would get. With `per_object`, `/metrics` has a series for each object.
pub async fn serve_scrapes(listener: TcpListener, startup: Arc<StartupServer>, per_object: bool) {
    startup.listeners.add("http/prometheus", &listener, None);
    port::serve(
        listener,
        startup.all_slots.clone(),
        port::scrapes::router(startup.router(), per_object),
        None,
    )
    .await;
}

/// Accepts the WebSockets of one protocol, and answers no other request.
pub async fn serve_websocket_port(listener: TcpListener, startup: Arc<StartupServer>, protocol: Protocol) {
    port::serve(listener, startup.all_slots.clone(), startup.websocket_router(protocol), None).await;
}

/// All routes of the port.
fn router(broker: Arc<Broker>, options: Options, listeners: Listeners) -> Router {
    let request_memory = RequestMemory::new(options.request_memory, Arc::clone(&broker));
    let state = AppState {
        unread: UnreadBytes::default(),
        reading_slots: messages::Slots::for_reading(options.request_memory),
        large_publish_slots: messages::Slots::for_large_publishes(options.request_memory),
        samples: lists::rates::start_sampling(broker.reports()),
        source: Arc::clone(broker.reports()),
        administration: Arc::clone(broker.administration()),
        broker,
        logins: Arc::default(),
        sessions: Arc::default(),
        options,
        snapshots: snapshot::Snapshots::default(),
        backups: snapshot::Snapshots::default(),
        exports: exports::Exports::default(),
        findings: findings::Findings::default(),
        absences: mqtt::absences::Absences::default(),
        request_memory: request_memory.clone(),
    };
    if let Some(data_dir) = &state.options.data_dir {
        hints::keep(Arc::clone(&state.source), Arc::clone(&state.broker), data_dir);
        hints::keep(Arc::clone(&state.findings.workers), Arc::clone(&state.broker), data_dir);
    }
    findings::start(state.clone(), listeners);
    peers::start_responding(&state);
    let api = routes::api()
        .into_router()
        .route_layer(from_fn(preview::add_preview))
        .route_layer(from_fn(preview::refuse_unsupported))
        .route_layer(from_fn_with_state(state.clone(), check_virtual_host))
        .fallback(api::not_found)
        .method_not_allowed_fallback(api::no_method)
        .layer(map_response(answers::refusal_to_json))
        .layer(from_fn_with_state(state.clone(), port::unread::limit_unread))
        .layer(from_fn_with_state(state.clone(), identify));
    routes::metrics()
        .into_router()
        .route_layer(from_fn_with_state(state.clone(), metrics::names::withhold))
        .layer(from_fn_with_state(state.clone(), port::unread::limit_unread))
        .merge(routes::probes().into_router())
        .method_not_allowed_fallback(api::no_method)
        .merge(api)
        .layer(from_fn_with_state(request_memory, port::request_body::manage))
        .with_state(state)
}
