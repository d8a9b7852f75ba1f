//! Reports for operators: plain values, which [`Reports`] collects from published state without locking a
//! queue.

use crate::connections::Transactions;
use crate::runtime::QueueHistory;
use crate::runtime::counters::Counter;
use crate::topology::ExchangeTraffic;
use fairlead_kernel::ConnectionId;
use fairlead_kernel::queue::StreamExtent;
use fairlead_kernel::settings::{Binding, ConsumerSettings, ExchangeSettings, QueueSettings};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;

pub use crate::connections::{MAX_PUBLISHERS, Settlements, client_name};
pub use crate::management::index::{IndexedQueue, QueueIndex};
pub use crate::management::published::Reports;
pub use crate::queue::Balance;
pub use crate::queue::{TotalTraffic, Traffic};
pub use crate::runtime::{DiscardCount, DiscardSite};
pub use crate::store::{Distribution, JournalReport};
pub use crate::store::{NotOnDisk, PendingWrite};
pub use crate::transaction::BranchReport;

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
    /// The ready and the unacknowledged messages without those of streams and of the state of protocols.
    pub backlog: [u64; 2],
    /// Branches of distributed transactions.
    pub branches: u64,
    /// Branches that are prepared and wait for their transaction manager.
    pub branches_prepared: u64,
    /// Bytes held for messages, chunk by chunk.
    pub memory_used: u64,
    /// The part of that memory that delayed messages take.
    pub delayed_memory: u64,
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
    /// The other node that owns a local queue, or the node that leads a replicated one. `None` if this broker owns
    /// the queue, or if its group has no leader.
    pub node: Option<Arc<str>>,
    /// The group of a replicated queue.
    pub group: Option<u8>,
    /// Whether this broker runs the queue, as its owner or as the leader of its group.
    pub runs_here: bool,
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
    /// Bytes of the messages that prepared transactions would add.
    pub prepared_bytes: u64,
    /// Messages on their way to other queues, such as dead letters that wait for a target.
    pub leaving: u64,
    /// Messages that wait for their due time or for a retry.
    pub delayed: u64,
    /// The earliest due time, in milliseconds since 1970.
    pub next_due: Option<u64>,
    /// See [`IndexedQueue::oldest_ready_since`].
    pub oldest_ready_since: Option<u64>,
    /// The offsets that a stream has.
    pub stream: Option<StreamExtent>,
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
    /// Deduplication ids that were forgotten early, because the queue had as many as it may keep.
    pub forgotten_ids: u64,
    /// Publishes ever dropped as duplicates.
    pub duplicates: u64,
    /// The part of `duplicates` whose first copy was unacknowledged and differed from them.
    pub duplicates_of_held: u64,
    /// Deliveries that exceeded their acknowledgement timeout.
    pub timed_out: u64,
    /// Acknowledgements that came after a timeout, when their message was no longer waiting.
    pub ignored_acknowledgements: u64,
    /// Messages ever sent to the dead-letter exchange, for whatever reason.
    pub dead_lettered: u64,
    /// The queue's traffic, as AMQP 0-10's management counts it.
    pub traffic: Traffic,
    /// Whether the queue belongs to its connection or session alone.
    pub exclusive: bool,
}

impl QueueReport {
    /// The messages that would be lost with the queue: ready, unacknowledged, delayed and leaving ones. Of the
    /// publishes of prepared transactions, only the size is known: `prepared_bytes`.
    #[must_use]
    pub fn total_messages(&self) -> u64 {
        self.ready + self.unacknowledged + self.delayed + self.leaving
    }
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
#[derive(Clone, Debug, Serialize, Deserialize)]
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
    pub mechanism: Cow<'static, str>,
    /// The protocol, for example `AMQP 0-9-1`.
    pub protocol: Cow<'static, str>,
    /// `running`, `blocked` or `closing`.
    pub state: Cow<'static, str>,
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
#[derive(Clone, Debug, Serialize, Deserialize)]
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
#[derive(Clone, Debug, Serialize, Deserialize)]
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
    /// How the consumer has settled its deliveries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settlements: Option<Settlements>,
}

/// A connection that has recently published to a queue. It may have closed since.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PublisherReport {
    /// The connection's name.
    pub connection: String,
    /// The user's name.
    pub user: String,
    /// See [`client_name`].
    pub client_name: Option<String>,
    /// The time of a publish at most 5 s before its last one, in milliseconds since 1970.
    pub last_at: u64,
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
