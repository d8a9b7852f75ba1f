//! Starts the QMF agent with the facts about the process that it publishes, and the optional HTTP listeners.

use super::StartError;
use crate::config::Config;
use crate::logging::Levels;
use fairlead_bridge::Bridges;
use fairlead_engine::Broker;
use fairlead_management::{ControlSocket, Protocol, StartupServer};
use fairlead_qmf::{self as qmf, Node};
use std::sync::Arc;
use tokio::task::{JoinHandle, JoinSet};

/// The virtual host that the agent serves. AMQP 0-10 clients that name no virtual host get this one.
const VHOST: &str = "/";

/// Starts the agent. Its task runs until it is aborted.
///
/// # Errors
/// The system has no random bytes to give.
pub fn start(
    config: &Config,
    (broker, bridges): (&Arc<Broker>, &Arc<Bridges>),
    port: u16,
    levels: &Levels,
) -> Result<JoinHandle<()>, StartError> {
    let mut system_id = [0; 16];
    getrandom::fill(&mut system_id).map_err(StartError::Randomness)?;
    // A random UUID. RFC 9562, clause 5.4.
    system_id[6] = system_id[6] & 0x0f | 0x40;
    system_id[8] = system_id[8] & 0x3f | 0x80;
    let system = rustix::system::uname();
    let text = |text: &std::ffi::CStr| text.to_string_lossy().into_owned();
    let node = Node {
        system_id,
        os_name: text(system.sysname()),
        host: text(system.nodename()),
        release: text(system.release()),
        os_version: text(system.version()),
        machine: text(system.machine()),
        port,
        threads: std::thread::available_parallelism().map_or(1, |count| count.get() as u64),
        data_dir: config.data_dir.display().to_string(),
        publish_interval: config.management.publish_interval,
    };
    let agent = qmf::start((broker, bridges), VHOST, node, Arc::new(levels.clone()))?;
    Ok(tokio::spawn(agent))
}

/// Opens the Unix socket, and the ports for RabbitMQ's metrics and for WebSockets, if they are configured. They close when
/// the tasks are dropped.
pub(super) fn listen(config: &Config, startup: &Arc<StartupServer>) -> Result<JoinSet<()>, StartError> {
    let mut tasks = JoinSet::new();
    if let Some(address) = config.metrics.rabbitmq_listener {
        let listener = super::open_port("metrics.rabbitmq_listener", address)?;
        tracing::info!("Metrics with RabbitMQ's names at {}", listener.local_addr()?);
        tasks.spawn(fairlead_management::serve_scrapes(
            listener,
            Arc::clone(startup),
            config.metrics.per_object,
        ));
    }
    for (key, name, protocol, address) in [
        ("listeners.mqtt_websocket", "http/web-mqtt", Protocol::Mqtt, config.listeners.mqtt_websocket),
        ("listeners.stomp_websocket", "http/web-stomp", Protocol::Stomp, config.listeners.stomp_websocket),
    ] {
        let Some(address) = address else { continue };
        let listener = super::open_port(key, address)?;
        tracing::info!(key, "listening for {name} on {}", listener.local_addr()?);
        startup.listeners.add(name, &listener, None);
        tasks.spawn(fairlead_management::serve_websocket_port(listener, Arc::clone(startup), protocol));
    }
    if let Some((path, is_default)) = config.socket() {
        match ControlSocket::open(&path) {
            Ok(socket) => _ = tasks.spawn(fairlead_management::serve_socket(socket, Arc::clone(startup))),
            // Some file systems have no sockets, and the path of a socket is short.
            Err(error) if is_default => {
                tracing::warn!(%error, "there is no local socket: set management.socket to another path")
            }
            Err(source) => return Err(StartError::Listener { key: "management.socket", source }),
        }
    }
    Ok(tasks)
}
