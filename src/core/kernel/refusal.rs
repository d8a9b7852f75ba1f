//! Why the kernel or the engine refused a request. Each adapter turns these into the codes and texts of its
//! protocol.

use crate::branch::BranchFault;
use crate::value::Value;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What a refusal is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resource {
    /// A queue.
    Queue,
    /// An exchange.
    Exchange,
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Resource::Queue => "queue",
            Resource::Exchange => "exchange",
        })
    }
}

/// The property in which a redeclaration differs from the existing object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Difference {
    /// The kind of an exchange.
    Kind {
        /// What the client asked for.
        #[serde(deserialize_with = "known_word")]
        received: Word,
        /// What the object has.
        #[serde(deserialize_with = "known_word")]
        current: Word,
    },
    /// One of the flags `durable`, `auto_delete` and `internal`.
    Flag {
        /// The name of the flag.
        #[serde(deserialize_with = "known_word")]
        name: Word,
        /// What the client asked for.
        received: bool,
        /// What the object has.
        current: bool,
    },
    /// An argument; `None` if it is absent.
    Argument {
        /// The name of the argument.
        name: String,
        /// What the client asked for.
        received: Option<Value>,
        /// What the object has.
        current: Option<Value>,
    },
}

/// A limit that was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::VariantNames)]
pub enum Bound {
    /// Queues in the virtual host.
    Queues,
    /// Exchanges in the virtual host.
    Exchanges,
    /// Bindings in the virtual host.
    Bindings,
    /// Consumers of a session.
    Consumers,
    /// Connections of the broker.
    Connections,
    /// Connections of one user.
    UserConnections,
    /// Steps for routing one message: [`crate::router::STEPS_MAX`].
    RoutingSteps,
    /// Bytes or messages of one uncommitted transaction.
    Transaction,
    /// Branches of distributed transactions in the virtual host.
    Branches,
    /// Bytes that all these branches hold.
    BranchBytes,
    /// Connections of a virtual host.
    HostConnections,
    /// Bytes of messages in the queues of a virtual host.
    HostBytes,
    /// The memory of the process, which is nearly used up. Other nodes get the nearest bound that all formats have.
    #[serde(rename = "HostBytes", skip_deserializing)]
    Memory,
    /// The bytes that the disk still has room for.
    #[serde(rename = "HostBytes", skip_deserializing)]
    Disk,
    /// The memory of all open transactions.
    #[serde(rename = "Transaction", skip_deserializing)]
    TransactionMemory,
    /// The memory of all delayed messages.
    #[serde(rename = "HostBytes", skip_deserializing)]
    DelayMemory,
}

impl fmt::Display for Bound {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Bound::Queues => "queues per virtual host",
            Bound::Exchanges => "exchanges per virtual host",
            Bound::Bindings => "bindings per virtual host",
            Bound::Consumers => "consumers per session",
            Bound::Connections => "connections",
            Bound::UserConnections => "connections per user",
            Bound::HostConnections => "connections in this virtual host",
            Bound::HostBytes => "bytes of messages in this virtual host",
            Bound::Memory => "bytes of memory for the broker",
            Bound::Disk => "bytes of room on the disk",
            Bound::TransactionMemory => "bytes of memory for all open transactions",
            Bound::DelayMemory => "bytes of memory for delayed messages",
            Bound::RoutingSteps => "routing steps per message",
            Bound::Transaction => "bytes per transaction",
            Bound::Branches => "distributed transaction branches per virtual host",
            Bound::BranchBytes => "bytes in distributed transaction branches per virtual host",
        })
    }
}

/// Why a request was refused. Nothing has changed.
#[derive(Clone, Debug, PartialEq, thiserror::Error, strum::VariantNames)]
pub enum Refusal {
    /// There is no such queue or exchange.
    #[error("no {0} '{1}'")]
    NotFound(Resource, String),
    /// The object exists with other properties.
    #[error("{resource} '{name}' exists with different properties")]
    Inequivalent {
        /// The kind of object.
        resource: Resource,
        /// The name of the object.
        name: String,
        /// The first difference.
        difference: Difference,
    },
    /// The queue is exclusive to another connection, or it exists with another exclusivity.
    #[error("queue '{0}' is exclusive to another connection or session")]
    Locked(String),
    /// The consumer could not be attached, because it or another consumer is exclusive.
    #[error("queue '{0}' is in exclusive use")]
    InExclusiveUse(String),
    /// The object was to be deleted only if unused, and it is in use.
    #[error("{0} '{1}' is in use")]
    InUse(Resource, String),
    /// The queue was to be deleted only if empty, and it has messages.
    #[error("queue '{0}' is not empty")]
    NotEmpty(String),
    /// A transaction could not be committed, because a queue refuses messages beyond its limit.
    #[error("queue '{0}' cannot hold all messages of the transaction")]
    QueueFull(String),
    /// A predeclared exchange cannot be deleted.
    #[error("deletion of system exchange '{0}' is not allowed")]
    SystemExchange(String),
    /// The default exchange cannot be declared, bound or deleted.
    #[error("operation is not permitted on the default exchange")]
    DefaultExchange,
    /// Clients cannot publish to an internal exchange.
    #[error("cannot publish to internal exchange '{0}'")]
    Internal(String),
    /// The binding's arguments do not fit its exchange.
    #[error("{0}")]
    BadBinding(BadBinding),
    /// The virtual host does not exist.
    #[error("no virtual host '{0}'")]
    NoVirtualHost(String),
    /// The name or the password is wrong, or the user may not connect from that address.
    #[error("login refused")]
    LoginRefused,
    /// The user id of the message is not the user of the connection.
    #[error("user id '{claimed}' is not the authenticated user '{user}'")]
    UserId {
        /// The user id in the message.
        claimed: String,
        /// The user who has logged in.
        user: String,
    },
    /// A message with direct reply-to needs a reply consumer on the same session.
    #[error("the session has no reply consumer")]
    NoReplyConsumer,
    /// The session has a window of its own, and queues of this kind allow only windows for each consumer.
    #[error("queue '{0}' does not support a session-wide prefetch limit")]
    SessionWindow(String),
    /// A limit was reached.
    #[error("the limit of {limit} {bound} is reached")]
    TooMany {
        /// The limit that was reached.
        bound: Bound,
        /// How many are allowed.
        limit: u64,
    },
    /// A distributed transaction's branch does not allow this in its current state.
    #[error(transparent)]
    Branch(#[from] BranchFault),
    /// The broker is stopping.
    #[error("the broker is shutting down")]
    ShuttingDown,
    /// The user lacks a permission. The text names it, as in `write access to exchange 'orders'`.
    #[error("{0} is refused")]
    Forbidden(String),
    /// The user has no permissions in this virtual host.
    #[error("access to virtual host '{0}' is refused")]
    ForbiddenHost(String),
    /// The user cannot open this virtual host, and has no permissions in any other.
    #[error(
        "the user has no permissions; add `permissions: [{{vhost: '{0}', configure: '.*', write: '.*', read: '.*'}}]` to \
         its User or configuration, or use `ctl permissions set`"
    )]
    NoPermissions(String),
    /// The cluster cannot do that now.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// A transaction has messages of queues on more than one node.
    #[error("a transaction cannot use queues of several nodes")]
    SeveralNodes,
    /// A declaration names a node that the cluster does not have. The text has the value and the members.
    #[error("{0}")]
    UnknownNode(String),
    /// An argument or a header is invalid. The text ends with the name of the queue or exchange.
    #[error("{0}")]
    Invalid(String),
    /// This kind of queue does not have the operation. The text ends with the queue's name.
    #[error("{0}")]
    Unsupported(String),
    /// A new classic queue has an argument for quorum queues. The text is RabbitMQ's.
    #[error("{0}; add the argument x-queue-type: quorum, or use a policy")]
    NeedsQuorum(String),
}

impl Refusal {
    /// Whether the cause lies in the broker or its cluster. A session that ends for it has not failed its deliveries.
    #[must_use]
    pub fn is_outage(&self) -> bool {
        matches!(self, Refusal::Unavailable(_) | Refusal::ShuttingDown)
    }
}

/// What a cluster lacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize, strum::VariantNames)]
pub enum Unavailable {
    /// The node of that name has what was asked for.
    #[error("owner node '{0}' is down or cannot be reached")]
    Node(String),
    /// Too few nodes have answered. A change may still happen later.
    #[error("a majority of the cluster's nodes did not respond")]
    Majority,
    /// This node does not know yet what the cluster has.
    #[error("this node has not joined its cluster yet")]
    NotJoined,
    /// The named feature needs a newer cluster format than the cluster has.
    #[error("{0} needs a newer cluster format; upgrade the nodes that `fairlead ctl cluster status` names")]
    Format(String),
    /// The replicas of a queue have no leader.
    #[error("the queue has no leader: a majority of its replicas is down or cannot be reached")]
    Leader,
    /// A transaction accepts a delivery that its queue has taken back.
    #[error("the transaction acknowledges a message that was requeued after a timeout or during a failover")]
    Requeued,
    /// An operator has taken this node out of service.
    #[error("this node is drained; connect to another node")]
    Drained,
    /// The operation cannot be done while a queue moves into a group, or with deliveries from before its move.
    #[error("a queue is moving into a group, or has just moved; try again")]
    Moving,
    /// A permission could not be checked. This never travels between nodes.
    #[error("the login backend did not respond; try again")]
    #[serde(skip)]
    LoginBackend,
}

/// The name of an exchange's kind or of a flag. The alias keeps serde from borrowing it.
type Word = &'static str;

fn known_word<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Word, D::Error> {
    use crate::exchange_kind::ExchangeKind::{
        ConsistentHash, Direct, Fanout, Headers, JmsTopic, ModulusHash, Random, Topic,
    };
    let word = String::deserialize(from)?;
    let kinds = [Direct, Topic, Fanout, Headers, ConsistentHash, Random, ModulusHash, JmsTopic]
        .map(|kind| kind.name());
    let mut known =
        kinds.into_iter().chain([crate::exchange_kind::DELAYED_TYPE, "durable", "auto_delete", "internal"]);
    Ok(known.find(|known| *known == word).unwrap_or("unknown"))
}

/// Why an exchange cannot take a binding.
#[derive(Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
pub enum BadBinding {
    /// For a consistent-hash exchange, the binding key must be a weight.
    #[error("binding key '{0}' is not a whole number from 1 to {max}", max = crate::exchange_kind::MAX_WEIGHT)]
    Weight(String),
    /// There is already a binding of that queue and key with other arguments.
    #[error("a binding with key '{0}' exists with different arguments")]
    OtherArguments(String),
    /// The selector of a binding at a JMS topic exchange cannot be used, for this reason.
    #[error("invalid argument 'rjms_erlang_selector': {0}")]
    Selector(String),
    /// The argument of an observing binding has another value than `true`, or the destination is an exchange.
    #[error("invalid argument 'x-fairlead-observe': expected the boolean true, on a binding to a queue")]
    Observer,
}
