//! The broker as one node of a cluster. docs/decisions/0015-clusters.md explains the design.
//!
//! Every node has the complete cluster metadata and uses it for routing. A queue is stored on one node or in one
//! group. Everywhere else its cell is a proxy, which has statistics but no messages.
//!
//! docs/internals/cluster-engine.md lists the parts of this module in their order, and its locks. It has no threads or
//! sockets: the cluster layer drives it through [`fairlead_cluster_api`].

#[macro_use]
mod request;

mod backup;
mod client;
mod context;
mod group;
mod link;
mod map;
mod moving;
mod node;
mod proposals;
mod replication;
mod serving;
mod settings;
mod transaction;
mod wire;

pub use crate::store::group::Skipped;
pub use backup::{BACKUP_MANIFEST, BackupError, Export, MergeError, Merged, merge_backup, salvage_queues};
pub use group::placement::member_name;
pub use link::addresses::NodeAddresses;
pub use link::digests::COMPARED_SECTIONS;
pub(crate) use map::adoption::Adoption;
pub use map::layout::{Duty, REPLICAS, Traits};
pub use moving::requests::{MoveError, MovePhase, MoveReport};
pub use node::CUT_OFF;
pub(crate) use node::Parts;
pub use node::duties::{DutyError, MemberReport};
pub use node::handle::NodeHandle;
pub use replication::report::{GroupReport, ReplicaHashes, ReplicaReport};
pub use settings::{NodeSettings, REQUEST_TIMEOUT, Replicate};
pub use wire::calls::BackupProgress;
#[cfg(feature = "fuzzing")]
pub use wire::fuzzing::decode_frame;
pub use wire::group::Lag;
