//! The overview and the nodes.

use super::Empty;
use super::statistics::{Churn, LazyDetails, MessageStats, QueueTotals};
use fairlead_engine::report::Reports;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Versions, and totals over the virtual hosts that the user can see.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Overview {
    pub(crate) product_name: &'static str,
    pub(crate) product_version: &'static str,
    pub(crate) rabbitmq_version: &'static str,
    pub(crate) management_version: &'static str,
    /// Always empty.
    pub(crate) erlang_version: &'static str,
    /// Always empty.
    pub(crate) erlang_full_version: &'static str,
    pub(crate) node: Arc<str>,
    pub(crate) cluster_name: String,
    pub(crate) listeners: Vec<Listener>,
    pub(crate) contexts: Vec<Empty>,
    pub(crate) exchange_types: Vec<ExchangeType>,
    pub(crate) rates_mode: &'static str,
    pub(crate) sample_retention_policies: Retention,
    /// Always 0.
    pub(crate) statistics_db_event_queue: u64,
    /// Milliseconds since startup.
    pub(crate) uptime: u64,
    /// The memory used by messages, in bytes.
    pub(crate) mem_used: u64,
    pub(crate) mem_limit: u64,
    pub(crate) mem_alarm: bool,
    /// Bytes, or null if the broker has no data directory.
    pub(crate) disk_free: Option<u64>,
    pub(crate) disk_free_limit: Option<u64>,
    pub(crate) disk_free_alarm: bool,
    /// After startup, the seconds until the broker has enough history for all its findings. Otherwise 0.
    pub(crate) findings_pending_seconds: u64,
    pub(crate) object_totals: ObjectTotals,
    pub(crate) queue_totals: QueueTotals,
    pub(crate) message_stats: MessageStats,
    pub(crate) churn_rates: Churn,
}

/// A port that the broker listens on.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Listener {
    pub(crate) node: Arc<str>,
    pub(crate) protocol: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ip_address: Option<String>,
    pub(crate) port: u16,
    /// When the certificate expires, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_at: Option<i64>,
}

/// A supported exchange type.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExchangeType {
    pub(crate) name: &'static str,
    pub(crate) enabled: bool,
}

/// The ages up to which samples are kept, in seconds.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Retention {
    pub(crate) global: Vec<u64>,
    pub(crate) basic: Vec<u64>,
    pub(crate) detailed: Vec<u64>,
}

/// The number of objects of each kind.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ObjectTotals {
    pub(crate) connections: u64,
    pub(crate) channels: u64,
    pub(crate) consumers: u64,
    pub(crate) queues: u64,
    pub(crate) exchanges: u64,
}

/// A broker process. The other nodes of a cluster only have `name`, `type` and `running`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Node {
    pub(crate) name: Arc<str>,
    #[serde(rename = "type")]
    pub(crate) kind: NodeType,
    pub(crate) running: bool,
    /// Absent for a node that is not running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mem_alarm: Option<bool>,
    /// Absent for a node that is not running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) disk_free_alarm: Option<bool>,
    #[serde(flatten)]
    pub(crate) local: Option<LocalNode>,
    // `LocalNode` already describes these fields.
    #[serde(flatten)]
    #[schemars(skip)]
    pub(crate) remote: Option<NodeResources>,
}

/// The fields of [`LocalNode`] that a node reports to the others.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct NodeResources {
    version: String,
    uptime: u64,
    mem_used: u64,
    mem_limit: u64,
    disk_free: Option<u64>,
    disk_free_limit: Option<u64>,
    sockets_used: u64,
    sockets_total: u64,
}

impl NodeResources {
    pub(crate) fn new(reports: &Reports) -> NodeResources {
        let (overview, journal) = (reports.overview(), reports.journal());
        NodeResources {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime: overview.uptime_seconds * 1000,
            mem_used: overview.memory_used,
            mem_limit: overview.memory_limit,
            disk_free: journal.as_ref().map(|journal| journal.free_bytes),
            disk_free_limit: journal.as_ref().map(|journal| journal.free_mark),
            sockets_used: overview.connections,
            sockets_total: overview.connections_limit,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum NodeType {
    Disc,
    Ram,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct LocalNode {
    /// The version of Fairlead.
    pub(crate) version: &'static str,
    pub(crate) being_drained: bool,
    pub(crate) partitions: Vec<String>,
    pub(crate) enabled_plugins: Vec<String>,
    pub(crate) rabbitmq_version: &'static str,
    pub(crate) rates_mode: &'static str,
    pub(crate) os_pid: String,
    pub(crate) processors: usize,
    pub(crate) run_queue: usize,
    /// Milliseconds since startup.
    pub(crate) uptime: u64,
    pub(crate) mem_used: u64,
    pub(crate) mem_used_details: LazyDetails,
    pub(crate) mem_limit: u64,
    /// Bytes, or null if the broker has no data directory.
    #[schemars(extend("nullable" = true))]
    pub(crate) disk_free: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) disk_free_details: Option<LazyDetails>,
    #[schemars(extend("nullable" = true))]
    pub(crate) disk_free_limit: Option<u64>,
    #[schemars(extend("nullable" = true))]
    pub(crate) fd_used: Option<usize>,
    #[schemars(extend("nullable" = true))]
    pub(crate) fd_total: Option<u64>,
    pub(crate) sockets_total: u64,
    pub(crate) sockets_used: u64,
    pub(crate) sockets_used_details: LazyDetails,
    pub(crate) io_write_bytes: u64,
    pub(crate) io_write_bytes_details: LazyDetails,
    pub(crate) io_sync_count: u64,
    pub(crate) io_sync_count_details: LazyDetails,
}

/// The memory of the responding node's process, in bytes.
#[derive(Serialize, JsonSchema)]
pub(crate) struct MemoryBudget {
    /// The memory that the process may use.
    pub(crate) limit: u64,
    /// The anonymous memory of the process, or 0 if the OS does not report it.
    pub(crate) process: u64,
    /// The memory of each holder, by name. `other` is the rest of the process. A message that two holders share counts
    /// for both, so the sum can exceed `process`.
    pub(crate) holders: BTreeMap<&'static str, u64>,
}

/// The resident memory of a node.
#[derive(Serialize, JsonSchema)]
pub(crate) struct NodeMemory {
    pub(crate) memory: Memory,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub(crate) enum Memory {
    Known(Box<MemoryUsage>),
    Unknown(NotAvailable),
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum NotAvailable {
    NotAvailable,
}

/// Resident memory by purpose, in bytes. The categories that only exist in Erlang are 0.
#[derive(Serialize, JsonSchema)]
pub(crate) struct MemoryUsage {
    /// Messages.
    pub(crate) binary: u64,
    /// The binary and its libraries.
    pub(crate) code: u64,
    pub(crate) other_system: u64,
    pub(crate) strategy: &'static str,
    pub(crate) total: MemoryTotals,
    // RabbitMQ's clients fail if one of these is missing.
    #[serde(flatten)]
    pub(crate) erlang: ErlangMemory,
}

/// The total memory of a node, in bytes.
#[derive(Serialize, JsonSchema)]
pub(crate) struct MemoryTotals {
    pub(crate) rss: u64,
    pub(crate) allocated: u64,
    /// Always 0.
    pub(crate) erlang: u64,
}

#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct ErlangMemory {
    connection_readers: u64,
    connection_writers: u64,
    connection_channels: u64,
    connection_other: u64,
    queue_procs: u64,
    queue_slave_procs: u64,
    quorum_queue_procs: u64,
    stream_queue_procs: u64,
    stream_queue_replica_reader_procs: u64,
    stream_queue_coordinator_procs: u64,
    plugins: u64,
    metadata_store: u64,
    other_proc: u64,
    metrics: u64,
    mgmt_db: u64,
    mnesia: u64,
    quorum_ets: u64,
    metadata_store_ets: u64,
    other_ets: u64,
    msg_index: u64,
    atom: u64,
    allocated_unused: u64,
    reserved_unallocated: u64,
}
