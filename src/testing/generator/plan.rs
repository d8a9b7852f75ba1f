//! A run as data. Any subset of the steps is a valid plan too, which makes shrinking simple.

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
    /// The longest delay between two nodes, if it is longer than that between a client and its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<u64>,
    pub bug: Option<Bug>,
    pub queues: Vec<Queue>,
    pub clients: Vec<Profile>,
    pub steps: Vec<Step>,
}

impl Plan {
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

/// A durable queue that is declared before the first step, unless the broker refuses its arguments.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Queue {
    pub name: String,
    /// The node through which it is declared.
    pub node: usize,
    pub arguments: Settings,
    #[serde(default)]
    pub role: Role,
    /// The key with which it is bound to `amq.topic`.
    pub pattern: Option<String>,
    /// Whether its MQTT session subscribes with QoS 2.
    #[serde(default)]
    pub has_qos_2: bool,
    /// Whether its dead letters reach it by the name of their last queue instead of their routing keys.
    #[serde(default)]
    pub is_routed_by_headers: bool,
    /// Whether its arguments send its own dead letters back to the queue from which it takes them, as a retry loop does.
    #[serde(default)]
    pub is_retry_queue: bool,
    #[serde(default)]
    pub is_auto_delete: bool,
}

impl Queue {
    /// The argument that keeps a queue of a cluster on one node, if it is 1.
    pub const GROUP_SIZE: &str = "x-quorum-initial-group-size";

    pub fn is_local(&self) -> bool {
        self.arguments.contains_key(Queue::GROUP_SIZE)
    }

    pub fn is_stream(&self) -> bool {
        self.arguments.get("x-queue-type").is_some_and(|kind| kind == "stream")
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Role {
    #[default]
    Work,
    /// It gets the dead letters of another queue, while that has a dead-letter exchange, and what its bridge moves.
    DeadLetters { source: usize },
    /// It belongs to a stored MQTT session. Its arguments only tell the model the broker's defaults.
    Session,
}

/// How a client connects, which it does whenever it has work and no connection.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    pub protocol: Protocol,
    pub node: usize,
    pub user: User,
    pub publishing: Publishing,
    pub has_heartbeats: bool,
    /// The queue of its stored MQTT session.
    pub session: Option<usize>,
    /// Whether its MQTT session has a retained status, which its will replaces.
    #[serde(default)]
    pub has_will: bool,
    /// Whether it speaks MQTT 3.1.1, which has no properties, instead of MQTT 5.
    #[serde(default)]
    pub is_mqtt_3: bool,
    /// Whether each connection of its MQTT session subscribes again, as most devices do.
    #[serde(default)]
    pub resubscribes: bool,
}

impl Profile {
    /// A client that the oracles use.
    pub fn administrator(node: usize) -> Profile {
        let (protocol, user) = (Protocol::Amqp091, User::Administrator);
        Profile {
            protocol,
            node,
            user,
            publishing: Publishing::Confirms,
            has_heartbeats: false,
            session: None,
            has_will: false,
            is_mqtt_3: false,
            resubscribes: false,
        }
    }

    /// An administrator's client of the protocol that can consume from this queue.
    pub fn for_queue(node: usize, number: usize, queue: &Queue) -> Profile {
        let profile = Profile::administrator(node);
        match queue.role {
            Role::Session => Profile { protocol: Protocol::Mqtt, session: Some(number), ..profile },
            _ => profile,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Protocol {
    Amqp091,
    Amqp010,
    Amqp10,
    Mqtt,
    Stomp,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum User {
    Administrator,
    /// A configured user that may only read.
    Reader,
    /// A configured user that may only write.
    Writer,
    /// A stored user that may do everything until [`Step::Revoke`].
    Contractor,
    /// A configured policymaker that may do everything in another virtual host.
    Neighbour,
    /// A configured user that states no permissions.
    Stranger,
    /// The administrator, who sends its password without TLS from another machine or through a service mesh.
    Remote,
}

impl User {
    /// The password of every user.
    pub const PASSWORD: &str = "secret";

    pub fn name(self) -> &'static str {
        match self {
            User::Administrator | User::Remote => "admin",
            User::Reader => "reader",
            User::Writer => "writer",
            User::Contractor => "contractor",
            User::Neighbour => "neighbour",
            User::Stranger => "stranger",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Publishing {
    Plain,
    Confirms,
    Transactions,
    /// MQTT with QoS 2.
    ExactlyOnce,
}

/// What a consumer does with a delivery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Settling {
    #[default]
    Acknowledge,
    /// It has asked for no acknowledgements.
    Automatic,
    /// It requeues a message unless that is flagged as redelivered.
    RequeueOnce,
    /// It rejects a message without requeueing it.
    Reject,
    /// It holds its deliveries until [`Step::Settle`].
    Never,
    /// It holds one message in seven, requeues one once, rejects one, and acknowledges the others.
    Mixed,
    /// It publishes a result to this queue, or to a missing exchange, and then acknowledges on the same channel. A worker
    /// has a connection of its own, and only acknowledges a message that is a result itself.
    Work { results: Option<usize> },
    /// A worker that acknowledges a job, and then publishes a successor with the same id to the same queue.
    Continue,
}

impl Settling {
    pub fn is_worker(self) -> bool {
        matches!(self, Settling::Work { .. } | Settling::Continue)
    }
}

/// Where the reader of a stream begins. Those that use a stored offset have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Start {
    First,
    StoredOrFirst,
    StoredOrNext,
}

/// Messages that go to some queues in turn, or to a topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Batch {
    pub queues: Vec<usize>,
    /// A routing key of `amq.topic`, which replaces `queues`.
    pub topic: Option<String>,
    pub count: u64,
    pub size: u64,
    /// The bytes of a further header.
    pub padding: u64,
    pub has_priorities: bool,
    /// Whether the messages have the id of a user whose name only begins with that of their publisher.
    pub is_forged: bool,
    pub is_persistent: bool,
    pub delay: u64,
    /// Whether the messages of a topic wait in the delayed exchange instead of their queues.
    pub is_held: bool,
    pub is_retained: bool,
    /// Whether each message has a topic of its own below `topic`.
    pub is_spread: bool,
    /// Whether the client sends one message per millisecond.
    pub is_paced: bool,
    /// With 0, the messages have none of their own.
    pub time_to_live: u64,
    /// The number of different keys and deduplication ids. With 0, each message has its own.
    pub keys: u64,
}

impl Batch {
    /// What a worker publishes for a job.
    pub fn result(queue: Option<usize>) -> Batch {
        Batch { queues: Vec::from_iter(queue), count: 1, size: 100, is_persistent: true, ..Batch::default() }
    }
}

/// An operator's request on a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    pub user: User,
    pub node: usize,
    pub queue: usize,
    pub action: Action,
}

/// A policy applies only to the queue of its order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Action {
    SetPolicy {
        is_operator: bool,
        settings: Settings,
    },
    DeletePolicy {
        is_operator: bool,
    },
    /// Sets a second policy with a higher priority.
    Overrule(Settings),
    /// Deletes the exchange for the queue's dead letters.
    DeleteExchange,
    /// Changes arguments in place. Null removes one.
    Update(Settings),
    Purge,
    /// Purges the key 0 of a fair queue.
    PurgeKey,
    Delete,
    DeleteIf(Condition),
    /// Moves a local queue into a group.
    Replicate,
    Bind,
    Unbind,
    Pause,
    Resume,
    Retry,
    /// Moves dead letters to the queue to which they were published.
    Move,
    /// Retries the first dead letter with a further header.
    Edit,
    Discard,
    /// Discards the messages with the key 0, by a selector.
    DiscardKey,
    Deliver,
    Browse,
    Summary,
    /// Lets the named readers of a stream begin again.
    Rewind,
    /// Gets messages, and requeues them.
    Get,
    /// Gets messages, and acknowledges them.
    Take,
    /// Gets messages, and rejects them.
    Reject,
    /// Closes those of [`User::Administrator`].
    CloseConnections,
    /// Creates a bridge to the queue for its dead letters. From that queue, it leads back and runs only once.
    Bridge,
    PauseBridge,
    ResumeBridge,
    RestartBridge,
    DeleteBridge,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Condition {
    Empty,
    Drained,
    Unused,
}

impl Action {
    pub fn changes_settings(&self) -> bool {
        use Action::*;
        matches!(self, SetPolicy { .. } | DeletePolicy { .. } | Overrule(_) | DeleteExchange | Update(_))
    }

    pub fn has_preview(&self) -> bool {
        use Action::*;
        self.changes_settings() || matches!(self, Purge | PurgeKey | Delete | Unbind)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Fault {
    Kill,
    PowerCut,
    /// All nodes lose their power.
    Outage,
    /// The other two nodes are dead for 20 s.
    LostMajority,
    /// The process is told to stop.
    Restart,
    /// After so many syncs, one fails.
    FailingSync(u64),
    /// The power fails after so many writes and syncs.
    LatePowerCut(u64),
    HungDisk,
    /// The process stands still for this time.
    Pause(u64),
    /// An operator drains the node.
    Drain,
    Partition,
    /// The link to the next node loses all packets for this time.
    CutLink(u64),
    /// The link to the next node loses all packets, and half a second later the process dies.
    FailingMachine,
    /// Some connections between nodes break, and can be established again at once.
    BrokenLinks,
    /// The links to the other nodes lose large packets.
    WrongMtu,
    /// The wall clock jumps ahead by this time.
    ClockAhead(u64),
}

/// How [`User::Contractor`] loses its access.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Revocation {
    EmptyPatterns,
    /// It loses only its permission to read.
    EmptyReadPattern,
    /// It may no longer use any key of `amq.topic`.
    EmptyTopicPatterns,
    DeletePermissions,
    DeleteUser,
    /// Another user with all permissions and another password gets its name.
    ReplaceUser,
}

/// Clients and queues are named by their positions in the plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Step {
    Publish {
        client: usize,
        batch: Batch,
    },
    /// The user of the client publishes over HTTP.
    Post {
        client: usize,
        batch: Batch,
    },
    /// The next step begins so long after the previous one. Other steps wait until the clients make no progress.
    After(u64),
    /// Limits the bytes of the messages in the virtual host.
    Limit {
        is_stored: bool,
        bytes: u64,
    },
    Commit {
        client: usize,
    },
    Rollback {
        client: usize,
    },
    /// A prefetch of 0 is no limit.
    Consume {
        client: usize,
        queue: usize,
        prefetch: u16,
        settling: Settling,
        /// Whether a selector lets it take only the messages whose keys end in 0.
        #[serde(default)]
        is_selective: bool,
    },
    /// The client asks for so many messages, one at a time.
    Poll {
        client: usize,
        queue: usize,
        count: usize,
        settling: Settling,
    },
    /// The client cancels its newest consumer, and keeps what that has not settled.
    Cancel {
        client: usize,
    },
    /// The client settles the deliveries that it holds.
    Settle {
        client: usize,
        settling: Settling,
    },
    /// The client reads a stream.
    Read {
        client: usize,
        queue: usize,
        start: Start,
        #[serde(default)]
        settling: Settling,
    },
    /// A new client of STOMP subscribes to all topics, for which the broker creates a queue.
    Listen {
        node: usize,
        is_selective: bool,
    },
    /// So many new connections, which are like the step's client, take the step too. With `stalls`, they then stop.
    Crowd {
        count: u64,
        step: Box<Step>,
        stalls: bool,
    },
    /// Compares the lengths of the queues with the model.
    Count,
    /// Waits until lasting conditions have their warnings, and judges these.
    Watch,
    /// A new connection with the node and the user of the client purges the queue.
    Purge {
        client: usize,
        queue: usize,
    },
    /// New connections each open channels, and never use them.
    LeakChannels {
        node: usize,
        connections: u64,
        channels: u16,
    },
    /// The client neither reads nor writes until the plan ends.
    Stall {
        client: usize,
    },
    /// Once it is connected, the client writes without reading until the plan ends.
    StopReading {
        client: usize,
    },
    /// The client closes its socket.
    Leave {
        client: usize,
    },
    /// The client ends its connection as its protocol says.
    Close {
        client: usize,
    },
    /// The client connects to this node, and its old socket stays open, as after a change of its network.
    Roam {
        client: usize,
        node: usize,
    },
    /// A queue that an operator has deleted is declared and bound again.
    Declare(usize),
    /// During an alarm, the clients that wait give up.
    GiveUp,
    Administer(Order),
    /// A dry run.
    Preview(Order),
    /// Carries out the last dry run with its token.
    Confirm,
    Revoke(Revocation),
    /// Ends the previous fault, and begins this one. In a single broker, it ends after the next step at the latest.
    Fault {
        node: usize,
        fault: Fault,
    },
    Heal,
    /// The network works again after this time, which may be while the next step waits for an answer.
    ReconnectIn(u64),
    /// The node is killed, and removed from its cluster. It may join again with an empty disk. Later faults are skipped,
    /// unless it has become a full member again.
    Forget {
        node: usize,
        #[serde(default)]
        is_replaced: bool,
        /// Whether its local queues are emptied instead of deleted.
        #[serde(default)]
        redeclares: bool,
    },
    /// A single broker is backed up, and then restored from that backup.
    Restore,
    Wait(u64),
}
