//! Starts, reloads and stops the broker.
//!
//! [`run`] opens the HTTP port, then the engine, then the AMQP port. Then it logs `Broker running` and waits
//! for signals. SIGHUP makes it read the configuration again. SIGTERM and SIGINT stop it: it stops accepting
//! clients, notifies the connected clients, waits a limited time for them to close, and exits.
//!
//! - `definitions`: imports a file of definitions, and updates the stored users.
//! - `drop_in`: the additions for `rabbitmq-server`.
//! - `embedded`: a broker without ports, files, threads and signals, for the simulation.
//! - `file_limit`: raises the limit of open files.
//! - `keys`: keeps certificates and the keys of token issuers current.
//! - `management`: starts the QMF agent and the optional listeners.
//! - `node`: starts and stops the cluster node.
//! - `process_memory`: measures the memory of the process, and returns free memory to the OS.
//! - `reload`: reads the configuration again.
//! - `restored`: handles the first startup on restored data.
//! - `service_manager`: notifies systemd of the broker's state.
//! - `shutdown`: ends the connections and the background tasks.
//! - `signals`: waits for signals.
//! - `storage`: opens the journal and runs its threads.
//! - `time_slice`: lets the journal's writer run as soon as it wakes.
//! - `translate`: turns the configuration into the settings of other crates.

mod definitions;
mod drop_in;
pub mod embedded;
mod file_limit;
mod keys;
mod management;
mod node;
mod process_memory;
mod reload;
mod restored;
mod service_manager;
mod shutdown;
mod signals;
mod storage;
mod time_slice;
mod translate;
mod users;

use crate::cluster::{Credentials, SetupError};
use crate::config::{Config, Overrides};
use crate::failover::{FailoverExchange, Listeners};
use crate::logging::Levels;
use crate::net::listener;
use crate::net::server::{Port, Service, Tls};
use arc_swap::ArcSwap;
use fairlead_amqp_0_9_1::translate::names::NameKey;
use fairlead_backends::Backends;
use fairlead_bridge::Bridges;
use fairlead_engine::{Broker, SettingsError};
use fairlead_journal::Progress;
use fairlead_kernel::Origin;
use fairlead_kernel::message::HeadReaders;
use fairlead_management::{DefinitionsError, Life, Protocol, Recovery, StartupServer};
use fairlead_resumption::SessionRegistry;
use keys::Keys;
use reload::CurrentConfig;
use rustix::time::{ClockId, clock_gettime};
use service_manager::Stage;
use shutdown::Tasks;
use signals::{SignalAction, Signals};
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};
use tokio::time::timeout;
use users::UserList;

/// Why the broker did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The system refused something that the broker needs.
    #[error(transparent)]
    System(#[from] io::Error),
    /// The system gave no random bytes. Names that can be guessed would be worse than none.
    #[error("cannot get random bytes from the OS: {0}")]
    Randomness(getrandom::Error),
    /// The list of users replaces a `guest` that cannot be deleted.
    #[error("cannot delete the default user guest: {0}")]
    DefaultGuest(Box<fairlead_management::DefinitionsError>),
    /// The settings contradict each other.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// A single broker was started on the data directory of a node.
    #[error("{}", fairlead_engine::OpenError::Replicas)]
    Replicas,
    /// The data folder does not exist and cannot be created.
    #[error("data_dir: cannot create the directory {}: {source}", folder.display())]
    DataFolder {
        /// The path of the folder.
        folder: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// The journal in the data folder cannot be used.
    #[error("data_dir: {}: {source}; {}", folder.display(), storage::advice_for(source))]
    Journal {
        /// The data folder.
        folder: PathBuf,
        /// The reason.
        source: fairlead_journal::Error,
    },
    /// The file that marks restored data cannot be created or deleted.
    #[error("data_dir: cannot change {}: {source}", file.display())]
    CopyMarker {
        /// The path of the file.
        file: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// The bridges of restored data cannot be paused.
    #[error("data_dir: cannot record that the data was restored: {0}")]
    Restore(#[from] fairlead_engine::RestoreError),
    /// Certificates or keys cannot be used.
    #[error(transparent)]
    Keys(#[from] keys::KeysError),
    /// A login backend cannot be used.
    #[error("auth_backends.{0}")]
    Backends(String),
    /// The first user cannot be created.
    #[error("first_user: {0}")]
    FirstUser(Box<DefinitionsError>),
    /// The key for the passwords of bridges cannot be used.
    #[error(transparent)]
    BridgeKey(#[from] translate::BridgeKeyError),
    /// The section `cluster` does not fit the files of this machine.
    #[error(transparent)]
    ClusterSetup(#[from] SetupError),
    /// The node cannot take part in its cluster.
    #[error("cluster: {0}")]
    Cluster(#[from] fairlead_cluster::Error),
    /// The file of definitions cannot be read, or asks for something that cannot be made.
    #[error("definitions: {}: {source}", file.display())]
    Definitions {
        /// The path of the file.
        file: PathBuf,
        /// The reason.
        source: Box<DefinitionsError>,
    },
    /// The default virtual host, which management serves, does not exist.
    #[error("management: {0}")]
    Management(#[from] fairlead_kernel::Refusal),
    /// The broker cannot listen on an address.
    #[error("{key}: {source}{}", hint(source))]
    Listener {
        /// The configuration key with the address.
        key: &'static str,
        /// The address, and the reason.
        source: io::Error,
    },
}

impl StartError {
    /// Whether the configuration is wrong, and not the machine.
    pub fn is_configuration_error(&self) -> bool {
        match self {
            StartError::Settings(_)
            | StartError::Replicas
            | StartError::Keys(_)
            | StartError::Backends(_)
            | StartError::FirstUser(_)
            | StartError::BridgeKey(_)
            | StartError::ClusterSetup(_)
            | StartError::Definitions { .. } => true,
            StartError::System(_)
            | StartError::Cluster(_)
            | StartError::Management(_)
            | StartError::DefaultGuest(_)
            | StartError::Randomness(_)
            | StartError::DataFolder { .. }
            | StartError::Journal { .. }
            | StartError::CopyMarker { .. }
            | StartError::Restore(_)
            | StartError::Listener { .. } => false,
        }
    }
}

fn hint(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::AddrInUse {
        "; another process is listening on that address"
    } else {
        ""
    }
}

/// Reads the heads of stored messages.
const READERS: HeadReaders = HeadReaders::new([
    (Origin::Amqp091, &fairlead_amqp_0_9_1::translate::HEAD_READER),
    (Origin::Amqp010, &fairlead_amqp_0_10::translate::HEAD_READER),
    (Origin::Amqp100, &fairlead_amqp_1_0::message::HEAD_READER),
]);

/// Runs a broker until it is told to stop.
///
/// # Errors
/// The broker could not start.
pub fn run(config: Config, overrides: &Overrides, levels: &Levels) -> Result<ExitCode, StartError> {
    let files = file_limit::raise();
    tracing::info!(files, "limit of open files");
    process_memory::limit_arenas(config.memory.effective_limit());
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let code = runtime.block_on(run_broker(config, overrides, levels));
    shut_down(runtime);
    code
}

/// Reads the files that a configuration names, as a start would. Returns warnings about them.
///
/// # Errors
/// One of them cannot be used.
pub fn check_files(config: &Config) -> Result<Vec<String>, StartError> {
    Keys::read(config)?;
    Backends::new(&config.auth_backends).map_err(StartError::Backends)?;
    translate::bridges(config)?;
    config.cluster.as_ref().map(Credentials::read).transpose()?;
    definitions::check(&config.definitions)
}

/// Ends the runtime. Tasks that are still running are dropped.
fn shut_down(runtime: Runtime) {
    runtime.shutdown_timeout(Duration::from_millis(100));
}

async fn run_broker(config: Config, overrides: &Overrides, levels: &Levels) -> Result<ExitCode, StartError> {
    let mut signals = Signals::new()?;
    let keys = Keys::read(&config)?;
    let backends = Backends::new(&config.auth_backends).map_err(StartError::Backends)?;
    let bridge_settings = translate::bridges(&config)?;
    restored::recognize(&config.data_dir)?;
    let credentials = node::prepare(&config)?;
    make_data_folder(&config.data_dir)?;
    let progress = Progress::default();
    // The HTTP port opens before the journal is read. That may take a while, and health probes ask meanwhile.
    let (http, startup) = serve_http(&config, progress.clone())?;
    let opening = spawn_blocking({
        let config = config.clone();
        move || storage::open(&config, progress, READERS)
    });
    let opened = tokio::select! {
        opened = opening => opened.map_err(io::Error::from)?,
        () = signals.stop() => {
            // No client was served yet, so this is as if the process had never been started.
            tracing::info!("Broker stopped before it had read its journal");
            return Ok(ExitCode::SUCCESS);
        }
    };
    let (broker, journal) = opened.inspect_err(|_| http.abort())?;
    process_memory::watch(&broker);
    let served = async {
        restored::record(&config.data_dir, &broker).await?;
        let weak = Arc::downgrade(&broker);
        broker.set_login_steps(
            backends.start(move || weak.upgrade().iter().for_each(|broker| broker.access_changed()))?,
        );
        let running = node::start(&config, credentials, &broker, &startup.listeners)?;
        let current =
            CurrentConfig::new(config, keys, running.as_ref().map(|it| it.node().clone()), overrides, levels);
        let bridges = Bridges::new(&broker, bridge_settings);
        let served = serve(current, (levels, &startup), (&broker, &bridges, running.as_ref()), signals).await;
        // The goodbye comes after the clients have gone: their last acknowledgements still need the links.
        if let Some(running) = running {
            running.stop().await;
        }
        served
    }
    .await;
    http.abort();
    // The journal is closed even if no client could connect: without a proper end, the next start would
    // report a crash.
    journal.finish(&broker);
    served.map(|()| {
        tracing::info!("Broker stopped");
        ExitCode::SUCCESS
    })
}

/// Serves clients, from opening the AMQP port until all clients are gone.
async fn serve(
    mut current: CurrentConfig<'_>,
    (levels, startup): (&Levels, &Arc<StartupServer>),
    (broker, bridges, node): (&Arc<Broker>, &Arc<Bridges>, Option<&node::RunningNode>),
    mut signals: Signals,
) -> Result<(), StartError> {
    let config = current.config();
    let users = UserList::of(config, broker);
    let (cluster, import) = node.map(|node| node.finish_start(config, (broker, bridges), &users)).unzip();
    definitions::create_first_user(config, (broker, bridges))?;
    if cluster.is_none() {
        let file = (&*config.definitions, config.skip_unchanged_definitions);
        definitions::import(file, (broker, bridges), ("", &users))?;
    }
    current.applying_users = Some(users.apply_after(import));
    let config = current.config();
    warn_if_open(config);
    config.warnings().iter().take(reload::MOST_LINES).for_each(|warning| tracing::warn!("{warning}"));
    broker.set_token_verifier(Arc::<Keys>::clone(&current.keys));
    current.keys.refresh_issuers().await;
    tokio::spawn(Arc::clone(&current.keys).keep_current());
    let failover = FailoverExchange::new(broker);
    let amqp = open_port("listeners.amqp", config.listeners.amqp)?;
    let service = new_service(config, (broker, bridges), failover.clone())?;
    let address = amqp.local_addr()?;
    tracing::info!("Listening on TCP/TCP6 port {}", address.port());
    // The agent starts before any client can connect and ask it.
    let agent = management::start(config, (broker, bridges), address.port(), levels)?;
    let (accepting, listeners) = accept(&current, &service, amqp, startup)?;
    let node_name = config.cluster.as_ref().map_or("", |cluster| &cluster.name);
    bridges.start(node_name, listeners.tls.into_iter().chain([listeners.plain]).collect());
    let _failover_updates = failover.map(|failover| failover.start(config, listeners));
    let life = Arc::new(Life::default());
    startup.serve_broker(Arc::clone(broker), http_options(&current, (&life, &service), cluster, address));
    let _more_listeners = management::listen(config, startup)?;
    let tasks = Tasks::start(&service);
    service_manager::notify(Stage::Ready);
    tracing::info!("Broker running");
    if let Some(translation) = &current.overrides.rabbitmq {
        drop_in::announce(translation, config, broker)?;
    }
    loop {
        match timeout(reload::CHECK_EVERY, signals.next()).await {
            Ok(SignalAction::Reload) => current.reload(&service),
            Ok(SignalAction::Stop) => break,
            Err(_) => current.reload_if_changed(&service),
        }
    }
    service_manager::notify(Stage::Stopping);
    broker.node().inspect(|node| node.advertise(Vec::new()));
    let timeouts = &current.config().timeouts;
    shutdown::leave(&life, timeouts.leave, &mut signals).await;
    drop(accepting);
    tasks.stop(&service, timeouts.drain, signals.stop()).await;
    agent.abort();
    Ok(())
}

fn make_data_folder(folder: &Path) -> Result<(), StartError> {
    fs::create_dir_all(folder)
        .map_err(|source| StartError::DataFolder { folder: folder.to_path_buf(), source })
}

fn warn_if_open(config: &Config) {
    if !config.authentication.required {
        tracing::warn!("SASL disabled: No Authentication Performed");
    }
    if config.authentication.admits_anybody() && config.listeners.accepts_any_websocket() {
        tracing::warn!(
            "WebSockets need no credentials, so any web page can use this broker through a visitor's browser"
        );
    }
    for backend in config.auth_backends.unencrypted() {
        tracing::warn!(backend, "passwords are sent to a login backend without TLS");
    }
    for (key, address) in config.listeners.open().filter(|(_, address)| !address.ip().is_loopback()) {
        let key = format!("listeners.{key}");
        tracing::warn!(key, %address, "a port without TLS can be reached from other machines");
    }
}

/// The name of this node in the HTTP API.
fn node_name(config: &Config) -> String {
    let host = rustix::system::uname();
    let name = config.cluster.as_ref().map(|cluster| cluster.name.as_str().into());
    format!("fairlead@{}", name.unwrap_or(host.nodename().to_string_lossy()))
}

/// Prepares everything that the connections of clients need.
fn new_service(
    config: &Config,
    (broker, bridges): (&Arc<Broker>, &Arc<Bridges>),
    failover: Option<Arc<FailoverExchange>>,
) -> Result<Arc<Service>, StartError> {
    Ok(Arc::new(Service {
        broker: Arc::clone(broker),
        amqp_0_9_1: ArcSwap::from_pointee(translate::amqp_0_9_1(config, bridges)),
        amqp_0_10: ArcSwap::from_pointee(translate::amqp_0_10(config, bridges, failover.map(|it| it as _))),
        amqp_1_0: ArcSwap::from_pointee(translate::amqp_1_0(config, bridges, node_name(config))),
        mqtt: ArcSwap::from_pointee(translate::mqtt(config, bridges)),
        mqtt_commands: fairlead_mqtt_owner::Submissions::new(broker),
        stomp: ArcSwap::from_pointee(translate::stomp(config, bridges)),
        protocols: config.listeners.protocols.clone(),
        bridges: Arc::clone(bridges),
        qpid_peers: ArcSwap::from_pointee(config.bridges.qpid_peers.clone()),
        sessions: Arc::new(SessionRegistry::new(Arc::clone(broker), translate::detached_limits(config))),
        readers: READERS,
        name_key: name_key()?,
        busy_poll: config.listeners.busy_poll,
        proxy_protocol: config.listeners.proxy_protocol,
        turned_away: Arc::default(),
    }))
}

fn open_port(key: &'static str, address: SocketAddr) -> Result<TcpListener, StartError> {
    listener::listen(address).map_err(|source| StartError::Listener { key, source })
}

/// Opens the ports for TLS, if it is on. AMQP clients are accepted until the returned tasks are dropped.
fn accept(
    current: &CurrentConfig<'_>,
    service: &Arc<Service>,
    plain: TcpListener,
    startup: &Arc<StartupServer>,
) -> Result<(JoinSet<()>, Listeners), StartError> {
    let mut listeners = Listeners { plain: plain.local_addr()?, tls: None };
    let mut accepting = JoinSet::new();
    let mut on_plain_port = Tls::Off;
    if let (Some(tls), Some(acceptor)) = (&current.config().tls, &current.keys.tls) {
        let (amqp, http) = (open_port("tls.amqp", tls.amqp)?, open_port("tls.http", tls.http)?);
        tracing::info!("Listening for TLS on TCP/TCP6 port {}", amqp.local_addr()?.port());
        tracing::info!("HTTPS listening on {}", http.local_addr()?);
        log_console_url(current.config(), "https", http.local_addr()?);
        listeners.tls = Some(amqp.local_addr()?);
        startup.listeners.add("amqp/ssl", &amqp, Some(acceptor));
        accepting.spawn(
            Arc::clone(service).accept(amqp, Port { tls: Tls::Required(Arc::clone(acceptor)), only: None }),
        );
        tokio::spawn(fairlead_management::serve_tls(http, Arc::clone(startup), Arc::clone(acceptor)));
        if tls.on_plain_port {
            on_plain_port = Tls::Optional(Arc::clone(acceptor));
        }
    }
    let config = current.config();
    startup.serve_websockets(fairlead_management::WebSockets {
        clients: config.listeners.websocket,
        protocols: config.listeners.protocols.clone(),
        origins: config.listeners.websocket_origins.clone(),
        requires_certificate: config.tls.as_ref().is_some_and(|tls| tls.settings.require_client_certificate),
        trust: current.trust(),
        server: Arc::<Service>::clone(service),
    });
    startup.listeners.add("amqp", &plain, None);
    accepting.spawn(Arc::clone(service).accept(plain, Port { tls: on_plain_port, only: None }));
    accept_single_protocols(current, service, startup, &mut accepting)?;
    Ok((accepting, listeners))
}

/// Opens the configured ports for MQTT and STOMP.
fn accept_single_protocols(
    current: &CurrentConfig<'_>,
    service: &Arc<Service>,
    startup: &StartupServer,
    accepting: &mut JoinSet<()>,
) -> Result<(), StartError> {
    let (plain, tls, acceptor) =
        (&current.config().listeners, current.config().tls.as_ref(), current.keys.tls.as_ref());
    for (key, name, protocol, address, acceptor) in [
        ("listeners.mqtt", "mqtt", Protocol::Mqtt, plain.mqtt, None),
        ("listeners.stomp", "stomp", Protocol::Stomp, plain.stomp, None),
        ("tls.mqtt", "mqtt/ssl", Protocol::Mqtt, tls.and_then(|tls| tls.mqtt), acceptor),
        ("tls.stomp", "stomp/ssl", Protocol::Stomp, tls.and_then(|tls| tls.stomp), acceptor),
    ] {
        let Some(listener) = address.map(|address| open_port(key, address)).transpose()? else { continue };
        tracing::info!(key, "listening for {name} on {}", listener.local_addr()?);
        startup.listeners.add(name, &listener, acceptor);
        let tls = acceptor.map_or(Tls::Off, |acceptor| Tls::Required(Arc::clone(acceptor)));
        accepting.spawn(Arc::clone(service).accept(listener, Port { tls, only: Some(protocol) }));
    }
    Ok(())
}

/// Creates a secret that only this process knows.
fn name_key() -> Result<NameKey, StartError> {
    let mut key = NameKey([0; 16]);
    getrandom::fill(&mut key.0).map_err(StartError::Randomness)?;
    Ok(key)
}

/// Opens the HTTP port and serves it until the task is aborted. While the broker starts, the port only
/// answers how far the start is.
fn serve_http(
    config: &Config,
    progress: Progress,
) -> Result<(JoinHandle<()>, Arc<StartupServer>), StartError> {
    let http = open_port("listeners.http", config.listeners.http)?;
    tracing::info!("HTTP listening on {}", http.local_addr()?);
    log_console_url(config, "http", http.local_addr()?);
    let startup = StartupServer::new(config.management.console, move || Recovery {
        read: progress.read(),
        of: progress.of(),
    });
    Ok((tokio::spawn(fairlead_management::serve(http, Arc::clone(&startup))), startup))
}

fn log_console_url(config: &Config, scheme: &str, address: SocketAddr) {
    if config.management.console {
        let is_wildcard = address.ip().is_unspecified();
        let host = if is_wildcard { format!("localhost:{}", address.port()) } else { address.to_string() };
        tracing::info!("Web console at {scheme}://{host}/");
    }
}

fn http_options(
    current: &CurrentConfig<'_>,
    (life, service): (&Arc<Life>, &Service),
    cluster: Option<Arc<fairlead_management::Cluster>>,
    amqp: SocketAddr,
) -> fairlead_management::Options {
    fairlead_management::Options {
        node: node_name(current.config()).into(),
        cluster,
        bridges: Arc::clone(&service.bridges),
        mqtt_owner: Some(Arc::clone(&service.mqtt_commands) as _),
        data_dir: Some(current.config().data_dir.clone()),
        metrics_token_file: current.config().metrics.token_file.clone(),
        amqp: Some(amqp),
        queue_metrics: current.config().metrics.queues_in_detail as usize,
        request_memory: translate::request_memory(current.config()),
        lost_spans: fairlead_traces::lost_spans,
        thread_cpu_time: || clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default(),
        configuration: current.status(),
        life: Arc::clone(life),
        sign_on: Some(Arc::<Keys>::clone(&current.keys)),
        is_drop_in: current.config().is_drop_in,
        trust: current.trust(),
    }
}
