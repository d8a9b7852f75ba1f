//! A run as data. Any subset of the steps is a valid plan too, which makes shrinking simple.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const MIB: u64 = 1 << 20;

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
    pub queues: Vec<Queue>,
    pub clients: Vec<Profile>,
    pub steps: Vec<Step>,
}

/// A durable queue that is declared before the first step, unless the broker refuses its arguments.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Queue {
    pub name: String,
    /// The node through which it is declared.
    pub node: usize,
    pub arguments: Settings,
    #[serde(default)]
    pub role: Role,
    /// The key with which it is bound to `amq.topic`.
    pub pattern: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Role {
    #[default]
    Work,
    /// It gets the dead letters of another queue, while that has a dead-letter exchange.
    DeadLetters { source: usize },
    /// It belongs to a stored MQTT session. Its arguments only tell the model the broker's defaults.
    Session,
}

/// How a client connects, which it does whenever it has work and no connection.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Profile {
    pub protocol: Protocol,
    pub node: usize,
    pub user: User,
    pub publishing: Publishing,
    pub has_heartbeats: bool,
    /// The queue of its stored MQTT session.
    pub session: Option<usize>,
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
    /// A stored user that may do everything until [`Step::Revoke`].
    Contractor,
}

impl User {
    /// The password of every user.
    pub const PASSWORD: &str = "secret";

    pub fn name(self) -> &'static str {
        match self {
            User::Administrator => "admin",
            User::Reader => "reader",
            User::Contractor => "contractor",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Publishing {
    Plain,
    Confirms,
    Transactions,
}

/// What a consumer does with a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Settling {
    Acknowledge,
    /// It has asked for no acknowledgements.
    Automatic,
    /// It requeues a message unless that is flagged as redelivered.
    RequeueOnce,
    /// It rejects a message without requeueing it.
    Reject,
    Never,
}

/// Messages that go to some queues in turn, or to a topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    pub queues: Vec<usize>,
    /// A routing key of `amq.topic`, which replaces `queues`.
    pub topic: Option<String>,
    pub count: u64,
    pub size: u64,
    pub is_persistent: bool,
    pub delay: u64,
    /// The number of different keys and deduplication ids. With 0, each message has its own.
    pub keys: u64,
}

/// An operator's request on a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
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
    /// Changes arguments in place. Null removes one.
    Update(Settings),
    Purge,
    Delete,
    Bind,
    Unbind,
    Pause,
    Resume,
    Retry,
    /// Moves dead letters to their source queue.
    Move,
    Discard,
    Deliver,
    Browse,
    /// Gets messages, and requeues them.
    Get,
    /// Closes those of [`User::Administrator`].
    CloseConnections,
}

impl Action {
    pub fn has_preview(&self) -> bool {
        use Action::*;
        matches!(self, SetPolicy { .. } | DeletePolicy { .. } | Update(_) | Purge | Delete | Unbind)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Fault {
    Kill,
    PowerCut,
    /// The process stands still for this time.
    Pause(u64),
    /// An operator drains the node.
    Drain,
    Partition,
    /// The links to the other nodes lose large packets.
    WrongMtu,
    /// The wall clock jumps ahead by this time.
    ClockAhead(u64),
}

/// Clients and queues are named by their positions in the plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Step {
    /// With `overlaps`, the next step begins at once. All other steps first wait until the clients make no progress.
    Publish {
        client: usize,
        batch: Batch,
        overlaps: bool,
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
    },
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
    /// The client closes its socket.
    Leave {
        client: usize,
    },
    Administer(Order),
    /// A dry run.
    Preview(Order),
    /// Carries out the last dry run with its token.
    Confirm,
    /// [`User::Contractor`] loses all permissions.
    Revoke,
    /// Ends the previous fault, and begins this one. A single broker restarts at once.
    Fault {
        node: usize,
        fault: Fault,
    },
    Heal,
    /// The node is killed, and removed from its cluster. Later faults are skipped.
    Forget {
        node: usize,
    },
    Wait(u64),
}
