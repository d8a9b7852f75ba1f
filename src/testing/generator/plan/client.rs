//! The clients of a plan, and how they behave.

use super::{Queue, Role};
use serde::{Deserialize, Serialize};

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
    /// Whether it uses the less common means of its protocol: `basic.nack`, distributed transactions in AMQP 0-10, the
    /// anonymous relay and `modified` in AMQP 1.0, and a small window and a delayed will in MQTT 5.
    #[serde(default)]
    pub is_unusual: bool,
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
            is_unusual: false,
        }
    }

    /// An administrator's client of the protocol that can consume from this queue.
    pub fn for_queue(node: usize, number: usize, queue: &Queue) -> Profile {
        let profile = Profile::administrator(node);
        match queue.role {
            Role::Session => Profile { protocol: Protocol::Mqtt, session: Some(number), ..profile },
            Role::Subscription(protocol) if !queue.is_temporary() => Profile { protocol, ..profile },
            _ => profile,
        }
    }

    pub fn has_branches(self) -> bool {
        self.protocol == Protocol::Amqp010 && self.publishing == Publishing::Transactions && self.is_unusual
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
    /// It requeues the first three deliveries of each message.
    Fail,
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
