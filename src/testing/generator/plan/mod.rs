//! A run as data. Any subset of the steps is a valid plan too, which makes shrinking simple.
//!
//! - `queue`, `client`: what exists from the start.
//! - `step`: what happens. `batch` has the messages of a step, and `order` the requests of operators.

mod batch;
mod client;
mod order;
mod queue;
mod step;

pub use batch::Batch;
pub use client::{Profile, Protocol, Publishing, Settling, Start, User};
pub use order::{Action, Condition, Order, Revocation};
pub use queue::{Queue, Role};
pub use step::{Fault, Harm, Listeners, Neglect, Step};

use crate::bug::Bug;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const MIB: u64 = 1 << 20;
/// The name of the delayed exchange, which leads to `amq.topic`.
pub const DELAYED_EXCHANGE: &str = "later";

/// Values by the names of queue arguments.
pub type Settings = BTreeMap<String, serde_json::Value>;

/// A broker or a cluster, its queues and clients, and what happens to them. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Determines the network's delays, torn writes, and the random numbers of the brokers.
    pub seed: u64,
    pub nodes: usize,
    pub memory_mib: u64,
    pub volume_mib: u64,
    /// The nodes whose volumes are four times as large.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roomy_nodes: Vec<usize>,
    /// The longest delay between two nodes, if it is longer than that between a client and its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<u64>,
    /// The time between two reads or writes of a disk, if that is more than a millisecond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_latency: Option<u64>,
    pub bug: Option<Bug>,
    pub queues: Vec<Queue>,
    pub clients: Vec<Profile>,
    pub steps: Vec<Step>,
}

impl Plan {
    pub fn volume_bytes(&self, node: usize) -> u64 {
        self.volume_mib * MIB * if self.roomy_nodes.contains(&node) { 4 } else { 1 }
    }

    /// What the steps publish, with one result for each worker.
    pub fn batches(&self) -> impl Iterator<Item = Batch> {
        self.steps.iter().filter_map(|step| match step {
            Step::Publish { batch, .. } | Step::Post { batch, .. } => Some(batch.clone()),
            Step::Crowd { step, .. } if let Step::Publish { batch, .. } = &**step => Some(batch.clone()),
            Step::Consume { settling: Settling::Work { results }, .. } => Some(Batch::result(*results)),
            Step::Consume { settling: Settling::Continue, queue, .. } => Some(Batch::result(Some(*queue))),
            _ => None,
        })
    }
}
