//! Backups of a running cluster. docs/decisions/0025-adoption-and-backup.md explains the design.
//!
//! All nodes pause their journals at the same time. Each then copies its journal up to the paused position,
//! so the copies are what a power failure of the whole cluster would have left at that moment.
//!
//! - `coordinator`: takes all nodes through the steps
//! - `absence`: which members a backup can do without
//! - `participant`: one node's steps
//! - `manifest`: the file that completes a node's copy
//! - `export`: offers a copy to a client instead of writing it to the node's disk
//! - `copies`: finds, checks and opens the copies
//! - `merge`: builds the data directory of a single broker from them
//! - `outcome`: what such a directory contains, and what it lacks
//! - `salvage`: does the same with what is left of one journal

mod absence;
pub(super) mod coordinator;
mod copies;
mod export;
mod manifest;
mod merge;
mod outcome;
pub(super) mod participant;
mod salvage;

pub use coordinator::BackupError;
pub use copies::MergeError;
pub use export::Export;
pub use manifest::BACKUP_MANIFEST;
pub use merge::merge_backup;
pub use outcome::Merged;
pub use salvage::salvage_queues;

/// A node's copy is in the subdirectory whose name is this prefix followed by the node's name.
const COPY_PREFIX: &str = "node-";
