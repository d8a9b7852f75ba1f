//! Requests of sessions.

use super::{Outcome, SessionEnd, Unsettled};
use crate::branch::{BranchStep, Xid};
use crate::ids::{ConsumerId, Time};
use crate::message::Annotations;
use crate::settings::{Binding, ConsumerSettings, Destination, ExchangeSettings, QueueSettings};
use crate::value::Value;
use serde::{Deserialize, Serialize};

/// A request of a session. The answer is [`Event::Reply`](super::Event::Reply), unless the text of a request
/// says otherwise.
#[derive(Clone, Debug, PartialEq, strum::IntoStaticStr, strum::VariantNames)]
pub enum Request {
    /// Check who connects. The answer is for session 0.
    Authenticate {
        /// The SASL mechanism, `PLAIN` or `ANONYMOUS`.
        mechanism: Mechanism,
        /// The user's name.
        user: String,
        /// The password.
        secret: Vec<u8>,
        /// The virtual host that the client will open, if its protocol names that together with the login.
        vhost: Option<String>,
    },
    /// Begin a login by SCRAM. The answer is a challenge for session 0.
    BeginScram {
        /// The hash function.
        hash: ScramHash,
        /// The broker's random number for this login, which nobody can predict.
        nonce: u128,
        /// The client's first message.
        response: Vec<u8>,
    },
    /// Continue a login by SCRAM. The answer for session 0 is another challenge, or in the end the user.
    ContinueScram {
        /// The client's next message.
        response: Vec<u8>,
    },
    /// Enter a virtual host. The answer is for session 0.
    OpenVirtualHost {
        /// The virtual host's name.
        name: String,
    },
    /// Begin a session. There is no reply.
    OpenSession,
    /// End a session. Its consumers are cancelled, unsettled deliveries go back to their queues, and an open
    /// transaction is rolled back. The reply comes when all this is done.
    CloseSession {
        /// Why the session ends.
        end: SessionEnd,
        /// The unsettled deliveries of the session.
        unsettled: Vec<Unsettled>,
    },
    /// Create an exchange, or check that it exists.
    DeclareExchange {
        /// The exchange's name.
        name: String,
        /// The settings. `None` only asks whether the exchange exists.
        settings: Option<ExchangeSettings>,
    },
    /// Create an exchange, or use the existing one whatever its flags and arguments. It is refused only if
    /// its kind differs, or its alternate differs from one that is asked for.
    EnsureExchange {
        /// The exchange's name.
        name: String,
        /// The settings.
        settings: ExchangeSettings,
    },
    /// Delete an exchange.
    DeleteExchange {
        /// The exchange's name.
        name: String,
        /// Delete the exchange only if it has no bindings.
        if_unused: bool,
    },
    /// Create a binding.
    Bind(Binding),
    /// Create a binding, unless the exchange has one with the same queue and key. At a headers exchange,
    /// where arguments decide, one with other arguments is refused.
    BindKey(Binding),
    /// Create a binding, and remove all others of the exchange with its key.
    BindAlone(Binding),
    /// Delete a binding, if it exists.
    Unbind(Binding),
    /// Delete all bindings of an exchange to a queue with that key, whatever their arguments.
    UnbindKey {
        /// The exchange that routes.
        source: String,
        /// The queue that the bindings lead to.
        queue: String,
        /// The binding key.
        key: String,
    },
    /// Pause or resume the deliveries of a queue.
    PauseQueue {
        /// The queue's name.
        name: String,
        /// False resumes the queue.
        is_paused: bool,
    },
    /// Change some arguments of a queue.
    UpdateQueue {
        /// The queue's name.
        name: String,
        /// The queue's settings with the new arguments.
        settings: Box<QueueSettings>,
        /// The names of the arguments that are set or removed.
        arguments: Vec<String>,
    },
    /// Create a queue, or check that it exists.
    DeclareQueue {
        /// The queue's name. The adapter has chosen one if the client left that to the server.
        name: String,
        /// The settings. Connection 0 in `exclusive` means the session's own connection. `None` only asks
        /// whether the queue exists.
        settings: Option<Box<QueueSettings>>,
    },
    /// Create a queue, or use the existing one whatever its flags and arguments. Only exclusivity is
    /// compared. With `exclusive`, the session owns the queue until the session ends. The queue stays, unless
    /// it is auto-delete.
    EnsureQueue {
        /// The queue's name.
        name: String,
        /// The settings. Connection 0 in `exclusive` means the session's own connection.
        settings: Box<QueueSettings>,
    },
    /// Delete a queue.
    DeleteQueue {
        /// The queue's name.
        name: String,
        /// Delete the queue only if it has no consumers.
        if_unused: bool,
        /// Delete the queue only if it has no ready messages.
        if_empty: bool,
        /// Delete the queue only if it has no messages in any state, and no part of a transaction.
        if_drained: bool,
    },
    /// Drop the ready messages of a queue.
    PurgeQueue {
        /// The queue's name.
        name: String,
    },
    /// Start a consumer. Its first delivery may come right after the reply, but never before it.
    Subscribe {
        /// The consumer's number, which the adapter chooses.
        consumer: ConsumerId,
        /// The queue to consume from.
        queue: String,
        /// The consumer's settings.
        settings: Box<ConsumerSettings>,
    },
    /// Start the session's direct-reply consumer. It gets messages that are sent to its address.
    SubscribeReplies {
        /// The consumer's number, which the adapter chooses.
        consumer: ConsumerId,
        /// The opaque part of the address, which the adapter chooses.
        token: String,
        /// The client's name for the consumer, for management.
        tag: String,
    },
    /// Stop a consumer. What it holds stays unsettled. No delivery follows the reply.
    Unsubscribe {
        /// The consumer.
        consumer: ConsumerId,
    },
    /// Give credit to a consumer that started [without any](ConsumerSettings::granted). There is no reply.
    Grant {
        /// The consumer.
        consumer: ConsumerId,
        /// The number of further messages; `None` is no limit.
        messages: Option<u32>,
        /// The number of further bytes, as [`crate::HeadReader::size`] counts them; `None` is no limit.
        bytes: Option<u64>,
    },
    /// Take all credit from a consumer that started without any. No delivery follows the reply until it gets
    /// credit again.
    TakeCredit {
        /// The consumer.
        consumer: ConsumerId,
    },
    /// Take all credit from a consumer that started without any, once it has got everything that it can get
    /// with it.
    Flush {
        /// The consumer.
        consumer: ConsumerId,
    },
    /// Acquire messages that were delivered to a browsing consumer.
    Acquire {
        /// The deliveries of these messages.
        deliveries: Vec<Unsettled>,
    },
    /// Ask for a queue's settings and how full it is.
    DescribeQueue {
        /// The queue's name.
        name: String,
    },
    /// Ask whether an exchange is the alternate of an exchange or a queue. This is refused if the exchange
    /// does not exist.
    IsAlternate {
        /// The exchange's name.
        name: String,
    },
    /// Ask for an exchange's settings.
    DescribeExchange {
        /// The exchange's name.
        name: String,
    },
    /// Ask whether there is a binding with everything that is given.
    FindBinding {
        /// The exchange that routes.
        exchange: String,
        /// The queue that the binding leads to.
        queue: Option<String>,
        /// The binding key.
        key: Option<String>,
        /// The arguments of the binding.
        arguments: Option<Vec<(String, Value)>>,
    },
    /// Ask whether a direct-reply address is in use. Its token identifies it.
    CheckReplyAddress {
        /// The opaque part of the address.
        token: String,
    },
    /// Ask for one message, if there is one.
    Get {
        /// The queue to get a message from.
        queue: String,
        /// Whether the delivery must be settled.
        acknowledge: bool,
    },
    /// Settle deliveries. There is no reply.
    Settle {
        /// How the deliveries end.
        outcome: Outcome,
        /// The deliveries.
        deliveries: Vec<Unsettled>,
    },
    /// Limit the unsettled messages of all consumers of the session together. There is no reply.
    SetSessionWindow {
        /// The most unsettled messages; `None` is no limit.
        window: Option<u32>,
    },
    /// Commit the session's transacted publishes since the last commit or rollback, and these settlements.
    Commit {
        /// The settlements in their order.
        settlements: Vec<(Outcome, Vec<Unsettled>)>,
    },
    /// Drop the session's transacted publishes. The adapter keeps its deliveries.
    Rollback,
    /// Do a step of a distributed transaction's branch. While a session is associated with a branch, its
    /// transacted publishes and the deliveries that it accepts belong to that branch.
    Branch {
        /// The name of the branch.
        xid: Box<Xid>,
        /// What to do.
        step: BranchStep,
    },
    /// Ask for the branches that are prepared and wait for their transaction manager.
    RecoverBranches,
    /// Replace the token that the connection has logged in with.
    UpdateSecret {
        /// The new token.
        secret: Vec<u8>,
    },
    /// Set the credit of a consumer that started [without any](ConsumerSettings::granted). There is no reply.
    SetCredit {
        /// The consumer.
        consumer: ConsumerId,
        /// The number of deliveries since the subscription at which the consumer stops, in serial number
        /// arithmetic. Deliveries that are in flight when the limit is lowered still arrive.
        limit: u32,
        /// Whether the credit is removed when no more messages are available. [`Event::Drained`](super::Event::Drained)
        /// reports that, and the credit must not be set again before it.
        drain: bool,
    },
    /// Say whether the adapter has to buffer a consumer's deliveries. Their bytes are not granted to the queue again
    /// until the hold ends, which bounds the buffer. There is no reply.
    HoldOutput {
        /// The consumer.
        consumer: ConsumerId,
        /// Whether the hold begins or ends.
        hold: bool,
    },
    /// Settle deliveries with the `modified` outcome of AMQP 1.0. There is no reply.
    Modify {
        /// The deliveries.
        deliveries: Vec<Unsettled>,
        /// Whether the deliveries count as failed.
        failed: bool,
        /// Whether the messages are dead-lettered. Without a dead-letter exchange they stay for other consumers.
        undeliverable_here: bool,
        /// The annotations to merge into each message.
        annotations: Annotations,
        /// The earliest time of the next delivery. It replaces the queue's retry delay.
        due: Option<Time>,
    },
    /// Keep deliveries unsettled beyond the end of their session, because another session's transaction holds them.
    /// There is no reply.
    KeepDeliveries {
        /// The deliveries.
        deliveries: Vec<Unsettled>,
    },
    /// Begin a session that only holds transactions, and is not counted or listed as a channel. It commits
    /// deliveries of other sessions, and a refused commit returns them to their queues. There is no reply.
    OpenTransaction,
    /// Apply the [traits](crate::Origin::traits) of a protocol to the connection, and check that every node can read its
    /// messages. A protocol with absolute credit or a newer cluster format must send this. The answer is for session 0.
    UseProtocol(crate::ids::Origin),
    /// Claim a name among the connections of this node, virtual host and user, until the connection ends.
    ClaimName {
        /// The name.
        name: String,
        /// What happens if another connection holds the name.
        mode: ClaimMode,
    },
    /// Check that the user may publish to an exchange. Each publish is still checked.
    CheckPublish {
        /// The exchange's name.
        exchange: String,
        /// The routing key, if all messages will have the same one.
        key: Option<String>,
    },
    /// Ask which nodes store a queue. The connection's own node replies, from its metadata.
    LocateQueue {
        /// The queue's name.
        name: String,
    },
    /// Release a claimed name. There is no reply.
    ReleaseName {
        /// The name.
        name: String,
    },
    /// Ask for the bindings with this source, destination and key.
    ListBindings {
        /// The exchange that routes.
        source: String,
        /// The queue or exchange that the bindings lead to.
        destination: Destination,
        /// The binding key.
        key: String,
    },
    /// Name the client before it logs in, for a protocol in which the broker creates queues for its clients. The
    /// connection may then use [reserved](crate::settings::Reservation) queues. The reply is [`Reply::UserFound`](super::Reply::UserFound).
    ///
    /// The requests of this request's session, and publishes to the default exchange, need no permissions from then on.
    /// The adapter must therefore never let its client choose their names.
    Identify {
        /// The client's id.
        client: std::sync::Arc<ClientId>,
        /// The user name that the client has sent.
        user: String,
    },
    /// Become the only connection with this client id in the virtual host, on all nodes. Other holders get
    /// [`Event::NameLost`](super::Event::NameLost).
    ///
    /// The refusal is `InExclusiveUse` until they have ended, `InUse` if a newer claim has won, and `Locked` if a holder
    /// belongs to a user that the scope spares.
    ClaimClientId(ClaimScope),
    /// Check that the user may declare a queue, consume from it, and bind it with a key.
    CheckSubscribe {
        /// The queue's name.
        queue: String,
        /// Another name under which the connection may be permitted to use the queue, now and later.
        alias: Option<String>,
        /// The exchange and the binding key, if a binding is to be checked too.
        source: Option<(String, String)>,
    },
    /// Create and remove several bindings of a queue in one change. If one is refused, nothing is changed.
    ///
    /// Only an adapter that has sent [`Request::Identify`] may use this, for the queues that it manages. The bindings
    /// raise no events, and the client's own node decides on them without checking which session owns a queue.
    ReplaceBindings {
        /// The queue's name.
        queue: String,
        /// If given, the same change first declares the queue with these settings.
        settings: Option<Box<QueueSettings>>,
        /// Bindings to the queue with different keys. Each replaces those that differ only in their arguments.
        bindings: Vec<Binding>,
        /// The exchanges and keys of the bindings to remove.
        removed: Vec<(String, String)>,
    },
    /// Wait until the connection's publishes have reached their queues on other nodes, or are lost, even without confirms.
    AwaitPublishes,
    /// Ask for all bindings that lead to a queue.
    ListQueueBindings {
        /// The queue's name.
        queue: String,
    },
}

/// The id by which a client identifies itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientId {
    /// The id as the client has sent it.
    pub name: std::sync::Arc<str>,
}

/// The connections that a claim of a client id ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimScope {
    /// None, because the broker has just generated the id.
    Generated,
    /// Those of the same user.
    OwnUser,
    /// Those of every user.
    AllUsers,
}

/// How a connection claims a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimMode {
    /// The claim is refused if another connection has a sole claim.
    Shared,
    /// The claim is refused if another connection holds the name.
    Sole,
    /// The other holder is told to release the name, and the reply waits for that.
    Steal,
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mechanism {
    /// Name and password.
    Plain,
    /// No user.
    Anonymous,
    /// The user of the client's certificate.
    External,
}

/// The hash of a login by SCRAM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ScramHash {
    /// RFC 5802.
    Sha1,
    /// RFC 7677.
    Sha256,
    /// RFC 5802 with SHA-512.
    Sha512,
}
