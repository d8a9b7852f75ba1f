//! Starts and stops the cluster node.

use super::{StartError, keys, make_data_folder, open_port, storage};
use crate::cluster::{Credentials, Tcp, folder};
use crate::config::Config;
use crate::logging;
use fairlead_cluster::{Node, Options, Parts, Started, TokioRuntime};
use fairlead_engine::Broker;
use fairlead_journal::Folder;
use fairlead_management::Cluster;
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

/// A node that was started, and the threads of its log.
pub struct RunningNode {
    node: Node,
    broker: Arc<Broker>,
    threads: [JoinHandle<()>; 2],
}

/// Checks all that can be refused without a change. Then marks the data folder as that of a node, if this is one.
pub fn prepare(config: &Config) -> Result<Option<Credentials>, StartError> {
    folder::check(&config.data_dir, config.cluster.is_some(), super::READERS)?;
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
) -> Result<Option<RunningNode>, StartError> {
    let (Some(cluster), Some(Credentials { secret, tls }), Some(application)) =
        (&config.cluster, credentials, broker.application())
    else {
        return Ok(None);
    };
    let listener = open_port("cluster.listen", cluster.listen)?;
    tracing::info!(name = cluster.name, "Listening for other nodes on {}", listener.local_addr()?);
    if !cluster.is_protected() {
        tracing::warn!(
            "neither cluster.secret_file nor cluster.tls is set: any process on this machine can act as a \
             node"
        );
    }
    if let Some(tls) = tls.clone() {
        tokio::spawn(keys::follow_certificates(move || tls.reload_if_changed()));
    }
    let folder = config.data_dir.join(folder::NAME);
    let parts = Parts {
        runtime: Arc::new(TokioRuntime::new(Handle::current())),
        transport: Arc::new(Tcp::new(listener, tls)),
        backend: Arc::new(Folder::new(&folder).map_err(|source| StartError::Journal { folder, source })?),
        application,
        fatal: Arc::new(|reason: &str| {
            tracing::error!(reason, "fatal cluster error; exiting immediately");
            // No orderly stop: that needs the cluster, and all that was confirmed is on disk.
            logging::finish();
            std::process::exit(1);
        }),
    };
    let options = Options {
        secret,
        node_timeout: cluster.node_timeout,
        ..Options::new(cluster.name.clone(), cluster.peers.clone())
    };
    let Started { node, writer, keeper } = fairlead_cluster::start(options, parts)?;
    let threads = [
        storage::spawn("cluster-writer", move || writer.run())?,
        storage::spawn("cluster-keeper", move || keeper.run())?,
    ];
    Ok(Some(RunningNode { node, broker: Arc::clone(broker), threads }))
}

impl RunningNode {
    /// Imports the definitions as soon as the node has joined. The result says that it is not ready until then.
    pub fn finish_start(&self, config: &Config, broker: &Arc<Broker>) -> Arc<Cluster> {
        let cluster = Arc::new(Cluster::new(self.node.clone(), Arc::clone(broker)));
        let import = super::definitions::import_when_joined(
            config.definitions.clone(),
            Arc::clone(broker),
            self.node.status().name,
        );
        let starting = Arc::clone(&cluster);
        tokio::spawn(async move {
            import.await;
            starting.finish_start();
        });
        cluster
    }

    /// Says goodbye to the others, and closes the log.
    pub async fn stop(self) {
        self.node.stop().await;
        self.broker.end_run();
        for thread in self.threads {
            // A thread that fails ends the process, so there is no error to handle.
            let _ = block_in_place(|| thread.join());
        }
    }
}
