//! Reports for operators: plain values, collected from published state without locking a queue.
//!
//! The HTTP API, the metrics and the command line read them through [`Source`], which also provides a few
//! operator actions. The broker is its only implementation.

use crate::connections::Transactions;
use crate::management::samples::{QueueHistory, Samples};
use crate::runtime::counters::Counter;
use crate::store::snapshot::{Snapshot, SnapshotError};
use crate::topology::exchange_traffic::ExchangeTraffic;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::settings::{Binding, ConsumerSettings, ExchangeSettings, QueueSettings};
use fairlead_kernel::{ConnectionId, Refusal};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

pub use crate::queue::figures::traffic::{TotalTraffic, Traffic};

/// Sums over the whole broker.
#[derive(Clone, Debug, Default)]
pub struct Overview {
    /// Seconds since the start.
    pub uptime_seconds: u64,
    /// Every counter, with its value.
    pub counters: Vec<(Counter, u64)>,
    /// Open connections.
    pub connections: u64,
    /// Most connections.
    pub connections_limit: u64,
    /// Open connections that have published.
    pub publishers: u64,
    /// Open sessions.
    pub channels: u64,
    /// Consumers.
    pub consumers: u64,
    /// Queues.
    pub queues: u64,
    /// Deleted queues whose messages are still leaving for an alternate exchange.
    pub emptying_queues: u64,
    /// Exchanges.
    pub exchanges: u64,
    /// Messages ready for delivery.
    pub messages_ready: u64,
    /// Messages delivered and not settled.
    pub messages_unacknowledged: u64,
    /// Branches of distributed transactions.
    pub branches: u64,
    /// Branches that are prepared and wait for their transaction manager.
    pub branches_prepared: u64,
    /// Bytes held for messages, chunk by chunk.
    pub memory_used: u64,
    /// Bytes above which publishers are stopped.
    pub memory_limit: u64,
    /// Whether publishers are stopped for memory.
    pub memory_alarm: bool,
    /// Whether publishers are stopped for the disk.
    pub disk_alarm: bool,
}

impl Overview {
    /// The value of a counter.
    #[must_use]
    pub fn count(&self, wanted: Counter) -> u64 {
        self.counters.iter().find(|(counter, _)| *counter == wanted).map_or(0, |(_, count)| *count)
    }
}

/// How often a measured value was how large.
#[derive(Clone, Debug, Default)]
pub struct Distribution {
    /// Upper bounds in order, each with the number of values that did not exceed it.
    pub below: Vec<(f64, u64)>,
    /// The number of values.
    pub count: u64,
    /// The sum of the values.
    pub sum: f64,
}

/// Figures of the journal and its disk.
#[derive(Clone, Debug, Default)]
pub struct JournalReport {
    /// Bytes written since the start.
    pub written_bytes: u64,
    /// Syncs since the start.
    pub syncs: u64,
    /// How long syncs took.
    pub sync_seconds: Distribution,
    /// Bytes that were written before each sync.
    pub batch_bytes: Distribution,
    /// Bytes that wait for the disk.
    pub pending_bytes: u64,
    /// Connections that are not read until less waits for the disk.
    pub waiting_connections: u64,
    /// The position before which everything is on disk.
    pub durable_position: u64,
    /// Segments that are written to.
    pub active_segments: u64,
    /// Segments that are full and needed.
    pub sealed_segments: u64,
    /// Segment files that are kept for reuse.
    pub spare_segments: u64,
    /// Records that are still needed.
    pub live_records: u64,
    /// About how many bytes these records have.
    pub live_bytes: u64,
    /// Bytes of all records in the segments, needed or not.
    pub used_bytes: u64,
    /// How long the start took to read the journal.
    pub recovery_seconds: f64,
    /// How many records the start has read.
    pub recovery_records: u64,
    /// Reads of messages that failed, or found damage, since the start.
    pub read_errors: u64,
    /// Free bytes of the disk.
    pub free_bytes: u64,
    /// Free bytes below which publishers are stopped.
    pub free_mark: u64,
}

/// How fast the counts of a queue grow, in messages a second.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rates {
    /// Messages put into the queue.
    pub published: f64,
    /// Messages delivered.
    pub delivered: f64,
    /// Deliveries settled as done.
    pub acknowledged: f64,
}

/// A queue's settings and figures.
#[derive(Clone, Debug)]
pub struct QueueReport {
    /// The other node on which the queue lives; `None` if it lives in this broker.
    pub node: Option<Arc<str>>,
    /// The virtual host.
    pub vhost: Arc<str>,
    /// The queue's name.
    pub name: Arc<str>,
    /// The declared settings.
    pub settings: Arc<QueueSettings>,
    /// The name of the policy that applies.
    pub policy: Option<Arc<str>>,
    /// The name of the operator policy that applies.
    pub operator_policy: Option<Arc<str>>,
    /// The name of the connection that the queue is exclusive to.
    pub owner: Option<String>,
    /// Ready messages.
    pub ready: u64,
    /// Messages that were delivered and not settled.
    pub unacknowledged: u64,
    /// Bytes of bodies, ready and unacknowledged.
    pub bytes: u64,
    /// Bytes of bodies that are ready for delivery.
    pub ready_bytes: u64,
    /// Bytes of the bodies that a restart would lose.
    pub unstored_bytes: u64,
    /// Messages on their way to other queues, such as dead letters that wait for a target.
    pub leaving: u64,
    /// Bytes of memory that the queue takes.
    pub memory: u64,
    /// Consumers.
    pub consumers: u64,
    /// Messages ever put into the queue.
    pub published: u64,
    /// All deliveries so far, settled as they left or not.
    pub delivered: u64,
    /// Deliveries so far to consumers that acknowledge.
    pub to_acknowledge: u64,
    /// Deliveries ever settled as done.
    pub acknowledged: u64,
    /// How fast these counts grow.
    pub rates: Rates,
    /// Lengths and counts over time.
    pub history: QueueHistory,
    /// Deliveries so far that may have been made before.
    pub redelivered: u64,
    /// Messages ever refused by the queue's limit.
    pub refused: u64,
    /// Messages ever dropped because their time to live ran out.
    pub expired: u64,
    /// Messages ever dropped to make room.
    pub displaced: u64,
    /// Messages ever dropped after too many deliveries.
    pub exhausted: u64,
    /// Messages ever sent to the dead-letter exchange, for whatever reason.
    pub dead_lettered: u64,
    /// The queue's traffic, as AMQP 0-10's management counts it.
    pub traffic: Traffic,
    /// Whether the queue belongs to its connection or session alone.
    pub exclusive: bool,
}

/// An exchange with its settings.
#[derive(Clone, Debug)]
pub struct ExchangeReport {
    /// The virtual host.
    pub vhost: Arc<str>,
    /// The exchange's name.
    pub name: Arc<str>,
    /// The declared settings.
    pub settings: Arc<ExchangeSettings>,
    /// Messages that have come to the exchange.
    pub traffic: ExchangeTraffic,
    /// The name of the policy that applies.
    pub policy: Option<Arc<str>>,
}

/// A binding with its virtual host.
#[derive(Clone, Debug)]
pub struct BindingReport {
    /// The virtual host.
    pub vhost: Arc<str>,
    /// The binding.
    pub binding: Binding,
}

/// A connection with its figures.
#[derive(Clone, Debug)]
pub struct ConnectionReport {
    /// The connection's number in this process.
    pub id: ConnectionId,
    /// The connection's name, `PEER:PORT -> HOST:PORT`. It is unique among open connections.
    pub name: String,
    /// The client's address.
    pub peer: SocketAddr,
    /// The broker's address.
    pub local: SocketAddr,
    /// The virtual host.
    pub vhost: String,
    /// The user's name.
    pub user: String,
    /// Whether TLS protects the connection.
    pub encrypted: bool,
    /// The SASL mechanism of its login; `PLAIN` also for AMQPLAIN.
    pub mechanism: &'static str,
    /// The protocol, for example `AMQP 0-9-1`.
    pub protocol: &'static str,
    /// `running`, `blocked` or `closing`.
    pub state: &'static str,
    /// When the connection was opened, in milliseconds since the Unix epoch.
    pub connected_at: u64,
    /// The largest frame, in bytes.
    pub frame_max: u32,
    /// The heartbeat interval in seconds; 0 is none.
    pub heartbeat: u16,
    /// The properties that the client has sent.
    pub client_properties: Vec<(String, fairlead_kernel::Value)>,
    /// Open sessions.
    pub channels: u64,
    /// Bytes read from the connection.
    pub bytes_in: u64,
    /// Bytes written to the connection.
    pub bytes_out: u64,
    /// Messages that the client has published.
    pub messages_in: u64,
    /// Messages that the client was sent.
    pub messages_out: u64,
}

/// A session with its figures.
#[derive(Clone, Debug)]
pub struct ChannelReport {
    /// The client's address.
    pub peer: SocketAddr,
    /// The connection's name.
    pub connection: String,
    /// The session's number in its connection.
    pub number: u16,
    /// The session's name, where its protocol gives it one.
    pub name: String,
    /// The virtual host.
    pub vhost: String,
    /// The user's name.
    pub user: String,
    /// Consumers.
    pub consumers: u64,
    /// Deliveries that wait to be settled.
    pub unacknowledged: u64,
    /// Publishes that wait for their confirm. Only AMQP 0-9-1 counts them.
    pub unconfirmed: u64,
    /// The window of new consumers; 0 is without bound.
    pub prefetch: u32,
    /// The window of the session; 0 is without bound.
    pub global_prefetch: u32,
    /// Whether publishes are confirmed.
    pub confirm: bool,
    /// Whether publishes and settlements are transacted.
    pub transactional: bool,
    /// Transactions that the session has ended.
    pub transactions: Transactions,
}

/// A consumer with its settings.
#[derive(Clone, Debug)]
pub struct ConsumerReport {
    /// The queue's virtual host.
    pub vhost: Arc<str>,
    /// The queue's name.
    pub queue: Arc<str>,
    /// The connection's name.
    pub connection: String,
    /// The client's address.
    pub peer: SocketAddr,
    /// The user's name.
    pub user: String,
    /// The queue's own acknowledgement timeout, in milliseconds.
    pub timeout: Option<u64>,
    /// The session's number.
    pub channel: u16,
    /// The settings that the client asked for, including the tag.
    pub settings: Arc<ConsumerSettings>,
    /// Whether the consumer is served. One that waits behind a single active consumer is not.
    pub active: bool,
    /// Deliveries so far, including those to browsers.
    pub delivered: u64,
}

/// A reason why the broker cannot take work, or not all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotReady {
    /// Whether new clients should go elsewhere. They should not for memory or disk: consumers must come in to
    /// make room.
    pub keep_away: bool,
    /// The reason for machines, short and stable: `draining`, `memory_alarm`, `disk_alarm`.
    pub reason: &'static str,
    /// The reason in words for people.
    pub detail: String,
}

/// The result of a purge.
#[derive(Debug)]
pub struct Purged {
    pub(crate) messages: u64,
    /// Gets a message when the purge is on disk; `None` if there is nothing to wait for.
    pub(crate) on_disk: Option<oneshot::Receiver<()>>,
}

impl Purged {
    /// Wait until a restart would not bring the messages back. Returns how many there were.
    ///
    /// # Errors
    /// The broker has ended before that was on disk.
    pub async fn on_disk(self) -> Result<u64, NotOnDisk> {
        match self.on_disk {
            Some(told) => told.await.map(|()| self.messages).map_err(|_| NotOnDisk),
            None => Ok(self.messages),
        }
    }
}

/// A prepared branch of a distributed transaction.
#[derive(Clone, Debug)]
pub struct BranchReport {
    /// The virtual host.
    pub vhost: Arc<str>,
    /// The branch's id.
    pub xid: Xid,
    /// Queues that hold parts of the branch.
    pub queues: Vec<Arc<str>>,
    /// Bytes that are counted for the branch.
    pub bytes: u64,
}

/// The result of ending a branch.
#[derive(Debug)]
pub struct BranchEnded {
    /// Gets a message when the end is on disk; `None` if there is nothing to wait for.
    pub(crate) on_disk: Option<oneshot::Receiver<()>>,
}

impl BranchEnded {
    /// Wait until a restart would not find the branch again.
    ///
    /// # Errors
    /// The broker has ended before that was on disk.
    pub async fn on_disk(self) -> Result<(), NotOnDisk> {
        match self.on_disk {
            Some(told) => told.await.map_err(|_| NotOnDisk),
            None => Ok(()),
        }
    }
}

/// The broker has ended before something was on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the broker stopped before the change was written to disk: the outcome is unknown")]
pub struct NotOnDisk;

/// What management can read from the broker, and do to it.
pub trait Source: Send + Sync + 'static {
    /// Sums over the whole broker.
    fn overview(&self) -> Overview;
    /// The same without the queues of other nodes, so that the sums of all nodes can be added.
    fn own_overview(&self) -> Overview {
        self.overview()
    }
    /// The journal's figures; `None` for a broker in memory.
    fn journal(&self) -> Option<JournalReport>;
    /// The names of all virtual hosts, in order.
    fn vhosts(&self) -> Vec<Arc<str>>;
    /// All queues, by virtual host and name.
    fn queues(&self) -> Vec<QueueReport>;
    /// One queue.
    fn queue(&self, vhost: &str, name: &str) -> Option<QueueReport>;
    /// Take a round of samples if one is due. Returns the time until the next.
    fn sample(&self, samples: &Samples) -> Duration;
    /// All exchanges, by virtual host and name.
    fn exchanges(&self) -> Vec<ExchangeReport>;
    /// All bindings, without the default exchange's implicit ones.
    fn bindings(&self) -> Vec<BindingReport>;
    /// All connections, oldest first.
    fn connections(&self) -> Vec<ConnectionReport>;
    /// All sessions.
    fn channels(&self) -> Vec<ChannelReport>;
    /// All consumers.
    fn consumers(&self) -> Vec<ConsumerReport>;
    /// The prepared branches of distributed transactions, by virtual host and id.
    fn branches(&self) -> Vec<BranchReport>;
    /// Why the broker cannot take work, or not all of it. The list is empty if it can.
    fn not_ready(&self) -> Vec<NotReady>;
    /// Drop a queue's ready messages.
    ///
    /// # Errors
    /// There is no such queue or virtual host.
    fn purge(&self, vhost: &str, queue: &str) -> Result<Purged, Refusal>;
    /// Copy the data folder to an empty folder, on which another broker can start. Blocks as long as that
    /// takes.
    ///
    /// # Errors
    /// The folder is not empty, or the disk has failed.
    fn snapshot(&self, folder: &Path) -> Result<Snapshot, SnapshotError>;
    /// Commit a prepared branch, or roll it back, in place of its transaction manager.
    ///
    /// # Errors
    /// There is no such branch or virtual host, or the branch is not prepared.
    fn end_branch(&self, vhost: &str, xid: &Xid, commit: bool) -> Result<BranchEnded, Refusal>;
    /// Close a connection by name, and tell its client why. Returns false if there is no such connection.
    fn close_connection(&self, name: &str, reason: &str) -> bool;
    /// Close all connections of a user. Returns their names.
    fn close_connections_of(&self, user: &str, reason: &str) -> Vec<String>;
}
