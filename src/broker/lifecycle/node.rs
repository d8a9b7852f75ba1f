//! Starts and stops the cluster node.

use super::{StartError, keys, make_data_folder, open_port, storage};
use crate::cluster::{Credentials, Tcp, diverged, folder, read_secrets};
use crate::config::{self, Config};
use crate::logging;
use fairlead_bridge::Bridges;
use fairlead_cluster::{DIVERGED, Node, Options, Parts, Secrets, Started, TokioRuntime};
use fairlead_engine::Broker;
use fairlead_engine::cluster::NodeHandle;
use fairlead_journal::Folder;
use fairlead_management::{Cluster, Listeners};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

/// A node that was started, and the threads of its log.
pub struct RunningNode {
    node: Node,
    engine: NodeHandle,
    threads: [JoinHandle<()>; 2],
}

/// Checks all that can be refused without a change. Then marks the data folder as that of a node, if this is one.
pub fn prepare(config: &Config) -> Result<Option<Credentials>, StartError> {
    diverged::check(&config.data_dir)?;
    folder::check(&config.data_dir, config.cluster.as_ref(), super::READERS)?;
    let Some(cluster) = &config.cluster else { return Ok(None) };
    let credentials = Credentials::read(cluster)?;
    super::definitions::check(&config.definitions)?;
    make_data_folder(&config.data_dir.join(folder::NAME))?;
    std::fs::File::open(&config.data_dir)?.sync_all()?;
    Ok(Some(credentials))
}

/// Opens the port for other nodes, reads the log, and begins to look for them. `None` for a single broker.
pub fn start(
    config: &Config,
    credentials: Option<Credentials>,
    broker: &Arc<Broker>,
    listeners: &Listeners,
) -> Result<Option<RunningNode>, StartError> {
    let (Some(cluster), Some(Credentials { secrets, tls }), Some(engine)) =
        (&config.cluster, credentials, broker.node())
    else {
        return Ok(None);
    };
    let application = engine.application();
    let listener = open_port("cluster.listen", cluster.listen)?;
    tracing::info!(name = cluster.name, "Listening for other nodes on {}", listener.local_addr()?);
    if !cluster.is_protected() {
        tracing::warn!(
            "neither cluster.secret_file nor cluster.tls is set: any process on this machine can act as a \
             node"
        );
    }
    let is_tls_optional = cluster.tls.as_ref().is_some_and(|tls| tls.is_optional);
    if is_tls_optional {
        tracing::warn!("cluster.tls.optional is set, so the traffic between nodes may be unencrypted");
    }
    listeners.add("clustering", &listener, tls.as_ref().map(|tls| tls.acceptor()));
    if let Some(tls) = tls.clone() {
        tokio::spawn(keys::warn_when_expired(
            Arc::clone(tls.acceptor()),
            "cluster.tls.certificate",
            "other nodes",
        ));
        tokio::spawn(keys::follow_certificates(move || tls.reload_if_changed()));
    }
    let folder = config.data_dir.join(folder::NAME);
    let data_dir = config.data_dir.clone();
    let parts = Parts {
        runtime: Arc::new(TokioRuntime::new(Handle::current())),
        transport: Arc::new(Tcp::new(listener, tls, is_tls_optional)),
        backend: Arc::new(Folder::new(&folder).map_err(|source| StartError::Journal { folder, source })?),
        application,
        fatal: Arc::new(move |reason: &str| {
            if reason.contains(DIVERGED) {
                diverged::record(&data_dir, reason);
            } else {
                tracing::error!(reason, "fatal cluster error; exiting immediately");
            }
            // No orderly stop: that needs the cluster, and all that was confirmed is on disk.
            logging::finish();
            std::process::exit(1);
        }),
    };
    let Started { node, writer, keeper } = fairlead_cluster::start(options(cluster, secrets), parts)?;
    if cluster.secret_file.is_some() {
        tokio::spawn(follow_secrets(cluster.clone(), node.clone()));
    }
    if config.journal.scrub_rate > 0 {
        tokio::spawn(scrub_log(node.clone(), config.journal.scrub_interval));
    }
    let threads = [
        storage::spawn("cluster-writer", move || writer.run())?,
        storage::spawn("cluster-keeper", move || keeper.run())?,
    ];
    Ok(Some(RunningNode { node, engine: engine.clone(), threads }))
}

/// The options of the cluster layer.
pub(super) fn options(cluster: &config::Cluster, secrets: Secrets) -> Options {
    Options {
        secrets,
        node_timeout: cluster.node_timeout,
        bootstrap_delay: fairlead_cluster::BOOTSTRAP_DELAY,
        ..Options::new(cluster.name.clone(), cluster.peers.clone())
    }
}

/// The Raft log is small, so each pass reads all of it at once.
async fn scrub_log(node: Node, interval: Duration) {
    const SHORTEST_INTERVAL: Duration = Duration::from_secs(1);
    loop {
        tokio::time::sleep(interval.max(SHORTEST_INTERVAL)).await;
        block_in_place(|| node.scrub_log()).await;
    }
}

/// Gives the node the contents of the secret files whenever they have changed.
async fn follow_secrets(cluster: config::Cluster, node: Node) {
    const CHECK_EVERY: Duration = Duration::from_millis(500);
    let (mut last, mut is_reported) = (None, false);
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let read = block_in_place(|| read_secrets(&cluster)).map_err(|error| error.to_string());
        // A file counts when two checks have found the same contents, because it may be half written.
        if last.as_ref() != Some(&read) {
            (last, is_reported) = (Some(read), false);
            continue;
        }
        match read {
            Ok(secrets) if node.set_secrets(&secrets) => {
                tracing::info!(target: "audit", audit = "change", "cluster secrets reloaded");
            }
            Err(error) if !std::mem::replace(&mut is_reported, true) => {
                tracing::error!("cluster secrets not reloaded; keeping the previous secrets: {error}");
            }
            Ok(_) | Err(_) => {}
        }
    }
}

/// Notifies the other nodes that this one stops, and closes its log.
pub async fn leave(node: &Node, engine: &NodeHandle) {
    node.stop().await;
    engine.end_run();
}

impl RunningNode {
    /// The handle of the node.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Imports the definitions as soon as the node has joined. The result says that it is not ready until then.
    pub fn finish_start(
        &self,
        config: &Config,
        (broker, bridges): (&Arc<Broker>, &Arc<Bridges>),
        users: &super::users::UserList,
    ) -> (Arc<Cluster>, tokio::task::JoinHandle<()>) {
        let lists_all_nodes = config.cluster.as_ref().is_some_and(|cluster| cluster.lists_all_nodes);
        let cluster = Arc::new(Cluster::new(
            self.node.clone(),
            Arc::clone(broker),
            self.engine.clone(),
            lists_all_nodes,
        ));
        let import = super::definitions::import_when_joined(
            (config.definitions.clone(), config.skip_unchanged_definitions),
            (Arc::clone(broker), Arc::clone(bridges)),
            (self.node.status().name, users.clone()),
        );
        let starting = Arc::clone(&cluster);
        let import = tokio::spawn(async move {
            import.await;
            starting.finish_start();
        });
        (cluster, import)
    }

    /// Leaves the cluster, and waits for the threads of the log.
    pub async fn stop(self) {
        leave(&self.node, &self.engine).await;
        for thread in self.threads {
            // A thread that fails ends the process, so there is no error to handle.
            let _ = block_in_place(|| thread.join());
        }
    }
}
