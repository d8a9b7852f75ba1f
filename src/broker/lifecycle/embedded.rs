//! A broker without ports, files, threads and signals. Its owner provides the disks and the connections, and does the work
//! of the journals' threads. Everything else is the code that a real process runs.

use super::keys::Keys;
use super::reload::CurrentConfig;
use super::{READERS, StartError, Tasks, http_options, management, new_service, node, storage, translate};
use crate::cluster::Credentials;
use crate::config::{Config, Overrides, Sources};
use crate::logging::Levels;
use crate::net::server::Service;
use fairlead_bridge::Bridges;
use fairlead_cluster::{Node, Parts, Started, TokioRuntime, Transport};
use fairlead_driver::Pipe;
use fairlead_engine::{Broker, Clock, Opened, Storage};
use fairlead_journal::backend::Backend;
use fairlead_journal::{Keeper, Writer};
use fairlead_management::{Cluster, Recovery, StartupServer};
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// What a real process gets from its machine.
pub struct Machine {
    /// The directory of the journal.
    pub journal: Arc<dyn Backend>,
    /// The size of the journal's volume, in bytes.
    pub volume_bytes: u64,
    /// The directory of the cluster's log. Only a node uses it.
    pub cluster_log: Arc<dyn Backend>,
    /// The connections to other nodes.
    pub transport: Arc<dyn Transport>,
    /// The address at which clients reach the broker.
    pub address: SocketAddr,
    /// Called with the reason when a real process would exit.
    pub fatal: Arc<dyn Fn(&str) + Send + Sync>,
}

/// A running broker. It ends with its runtime.
pub struct Embedded {
    /// The engine.
    pub broker: Arc<Broker>,
    /// The writer and the keeper of the journal, and then those of the cluster's log.
    pub journals: Vec<(Writer, Keeper)>,
    service: Arc<Service>,
    http: Arc<StartupServer>,
    node: Option<Node>,
    tasks: Option<Tasks>,
    drain_time: Duration,
}

impl Embedded {
    /// Starts a broker with this YAML configuration on the current runtime. Keys that name ports or files have no effect.
    ///
    /// # Errors
    /// The configuration is invalid, or the stored data cannot be read.
    pub fn start(yaml: &str, machine: &Machine) -> Result<Embedded, Box<dyn Error>> {
        let (overrides, levels) = (Overrides::default(), Levels::detached());
        let config = Sources::of_text("configuration", yaml).config(&overrides)?;
        let fatal = Arc::clone(&machine.fatal);
        let storage = Storage {
            backend: Arc::clone(&machine.journal),
            options: config.journal.options(machine.volume_bytes),
            clock: Clock::from_machine(),
            fatal: Box::new(move |error| fatal(&error.to_string())),
        };
        let Opened { broker, writer, keeper, .. } = storage::open_engine(&config, READERS, storage)?;
        let mut journals = vec![(writer, keeper)];
        let (node, cluster) = start_node(&config, &broker, machine, &mut journals)?.unzip();
        let bridges = Bridges::new(&broker, translate::bridges(&config)?);
        let service = new_service(&config, (&broker, &bridges), None)?;
        management::start(&config, (&broker, &bridges), machine.address.port(), &levels)?;
        bridges.start(config.cluster.as_ref().map_or("", |cluster| &cluster.name), Vec::new());
        let (keys, drain_time) = (Keys::read(&config)?, config.timeouts.drain);
        let current = CurrentConfig::new(config, keys, None, &overrides, &levels);
        let options = http_options(&current, (&Arc::default(), &service), cluster, machine.address);
        let http = StartupServer::new(false, Recovery::default);
        // These two would make a run depend on the real machine.
        let options =
            fairlead_management::Options { data_dir: None, thread_cpu_time: Default::default, ..options };
        http.serve_broker(Arc::clone(&broker), options);
        let tasks = Some(Tasks::start(&service));
        Ok(Embedded { broker, journals, service, http, node, tasks, drain_time })
    }

    /// Stops as after SIGTERM. The owner must accept no further clients, and close the storage when this has finished.
    pub fn stop(&mut self) -> impl Future<Output = ()> + use<> {
        let (service, node, tasks, drain_time) =
            (Arc::clone(&self.service), self.node.take(), self.tasks.take(), self.drain_time);
        async move {
            if let Some(tasks) = tasks {
                tasks.stop(&service, drain_time, std::future::pending::<()>()).await;
            }
            if let Some((node, engine)) = node.zip(service.broker.node()) {
                node::leave(&node, engine).await;
            }
        }
    }

    /// Serves a client of the AMQP port on the current runtime.
    pub fn accept(&self, pipe: Box<dyn Pipe>, peer: SocketAddr, local: SocketAddr) {
        tokio::spawn(Arc::clone(&self.service).serve_pipe(pipe, peer, local));
    }

    /// Serves a client of the HTTP port on the current runtime.
    pub fn accept_http(&self, pipe: Box<dyn Pipe>, peer: SocketAddr, local: SocketAddr) {
        tokio::spawn(fairlead_management::serve_stream(pipe, Arc::clone(&self.http), peer, local));
    }
}

/// Starts the cluster layer, unless the broker is a single one.
fn start_node(
    config: &Config,
    broker: &Arc<Broker>,
    machine: &Machine,
    journals: &mut Vec<(Writer, Keeper)>,
) -> Result<Option<(Node, Arc<Cluster>)>, StartError> {
    let (Some(settings), Some(engine)) = (&config.cluster, broker.node()) else { return Ok(None) };
    let parts = Parts {
        runtime: Arc::new(TokioRuntime::new(Handle::current())),
        transport: Arc::clone(&machine.transport),
        backend: Arc::clone(&machine.cluster_log),
        application: engine.application(),
        fatal: Arc::clone(&machine.fatal),
    };
    let options = node::options(settings, Credentials::read(settings)?.secrets);
    let Started { node, writer, keeper } = fairlead_cluster::start(options, parts)?;
    journals.push((writer, keeper));
    let cluster =
        Arc::new(Cluster::new(node.clone(), Arc::clone(broker), engine.clone(), settings.lists_all_nodes));
    cluster.finish_start();
    Ok(Some((node, cluster)))
}
