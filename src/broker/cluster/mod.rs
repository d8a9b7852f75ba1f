//! The files and sockets of a cluster node. `lifecycle::node` starts and stops the node.
//!
//! - `credentials`: the shared secret and the certificates.
//! - `folder`: keeps the data of nodes and of single brokers apart.
//! - `origins`: the addresses that other nodes have connected from.
//! - `transport`: connections to other nodes, by TCP or mutual TLS.

mod credentials;
pub mod diverged;
pub mod folder;
mod origins;
mod transport;

pub use credentials::{Credentials, read_secrets};
pub use transport::Tcp;

use std::path::PathBuf;

/// The configuration of the cluster does not fit the files of this machine.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The secret cannot be used.
    #[error("cluster.{key}: `{}` {fault}: expected a file with 16 to 4096 bytes, such as the output \
         of `openssl rand -hex 32`", path.display())]
    Secret {
        /// The key in the section `cluster` that names the file.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        fault: String,
    },
    /// A certificate or its key cannot be used.
    #[error("cluster.tls: {0}")]
    Tls(#[from] fairlead_tls::TlsError),
    /// A node was given the folder of a single broker.
    #[error("data_dir: {} has the data of a single broker, but `cluster` is set; nothing was changed: set \
         `cluster.adopt: true` to make it the first node of a new cluster, use an empty directory, or remove \
         `cluster`", .0.display())]
    FolderOfSingleBroker(PathBuf),
    /// The journal that is to be adopted has queue ids of another cluster.
    #[error("data_dir: the journal in {} has belonged to a cluster node, but `cluster.adopt` expects the data of \
         a single broker; nothing was changed: restore its `cluster` directory, or use an empty directory",
         .0.display())]
    JournalOfFormerNode(PathBuf),
    /// A single broker was given the folder of a node.
    #[error("data_dir: {} has the data of a cluster node, but `cluster` is not set; nothing was changed: \
         restore the `cluster` section, or use another directory", .0.display())]
    FolderOfNode(PathBuf),
    /// The folder is one node's copy in the backup of a cluster.
    #[error("data_dir: {} is one node's part of a cluster backup; nothing was changed: run `fairlead journal \
         merge` on the backup, and use the directory that it creates", .0.display())]
    PartOfBackup(PathBuf),
    /// `fairlead backup restore` is running in the directory, or has failed.
    #[error("data_dir: a restore into {} has not finished; nothing was changed: run `fairlead backup restore` \
         again, or empty the directory to start without the backup", .0.display())]
    UnfinishedRestore(PathBuf),
    /// A command that writes a new journal is running in the directory, or was interrupted.
    #[error("data_dir: a salvage, merge or snapshot into {} has not finished; nothing was changed: empty the \
         directory, and run that command again", .0.display())]
    UnfinishedCopy(PathBuf),
    /// The node has its identity, and has lost its queues.
    #[error("data_dir: {} has the identity of a node, but no journal; nothing was changed: restore the \
         journal, or empty the directory to start as a new node", .0.display())]
    JournalLost(PathBuf),
}
