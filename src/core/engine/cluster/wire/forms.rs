//! The wire forms of the kernel's requests, replies and refusals.
//!
//! The kernel's types are not serialisable. These definitions fix their names and their field order on a
//! link, so a change in the kernel causes a compile error here instead of changing the bytes. A new variant
//! or field needs a new cluster format.

use super::calls::Returned;
use crate::session::Answer;
use fairlead_kernel::branch::{BranchFault, BranchStep, Standing, Xid};
use fairlead_kernel::message::Annotations;
use fairlead_kernel::refusal::{BadBinding, Bound, Difference, Resource, Unavailable};
use fairlead_kernel::session::{
    BindingFound, ClaimMode, ClaimScope, ClientId, Mechanism, Outcome, QueueDescribed, QueueLocation, Reply,
    Request, ScramHash, SessionEnd, Unsettled,
};
use fairlead_kernel::settings::{Binding, ConsumerSettings, Destination, ExchangeSettings, QueueSettings};
use fairlead_kernel::{ConsumerId, Origin, Refusal, Sequence, Time, Value};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(remote = "Request", rename = "Request")]
pub(crate) enum RequestForm {
    Authenticate {
        mechanism: Mechanism,
        user: String,
        secret: Vec<u8>,
        #[serde(skip)]
        vhost: Option<String>,
    },
    BeginScram {
        hash: ScramHash,
        nonce: u128,
        response: Vec<u8>,
    },
    ContinueScram {
        response: Vec<u8>,
    },
    OpenVirtualHost {
        name: String,
    },
    OpenSession,
    CloseSession {
        end: SessionEnd,
        unsettled: Vec<Unsettled>,
    },
    DeclareExchange {
        name: String,
        settings: Option<ExchangeSettings>,
    },
    EnsureExchange {
        name: String,
        settings: ExchangeSettings,
    },
    DeleteExchange {
        name: String,
        if_unused: bool,
    },
    Bind(Binding),
    BindKey(Binding),
    BindAlone(Binding),
    Unbind(Binding),
    UnbindKey {
        source: String,
        queue: String,
        key: String,
    },
    DeclareQueue {
        name: String,
        settings: Option<Box<QueueSettings>>,
    },
    EnsureQueue {
        name: String,
        settings: Box<QueueSettings>,
    },
    DeleteQueue {
        name: String,
        if_unused: bool,
        if_empty: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        if_drained: bool,
    },
    PurgeQueue {
        name: String,
    },
    Subscribe {
        consumer: ConsumerId,
        queue: String,
        settings: Box<ConsumerSettings>,
    },
    SubscribeReplies {
        consumer: ConsumerId,
        token: String,
        tag: String,
    },
    Unsubscribe {
        consumer: ConsumerId,
    },
    Grant {
        consumer: ConsumerId,
        messages: Option<u32>,
        bytes: Option<u64>,
    },
    TakeCredit {
        consumer: ConsumerId,
    },
    Flush {
        consumer: ConsumerId,
    },
    Acquire {
        deliveries: Vec<Unsettled>,
    },
    DescribeQueue {
        name: String,
    },
    IsAlternate {
        name: String,
    },
    DescribeExchange {
        name: String,
    },
    FindBinding {
        exchange: String,
        queue: Option<String>,
        key: Option<String>,
        arguments: Option<Vec<(String, Value)>>,
    },
    CheckReplyAddress {
        token: String,
    },
    Get {
        queue: String,
        acknowledge: bool,
    },
    Settle {
        outcome: Outcome,
        deliveries: Vec<Unsettled>,
    },
    SetSessionWindow {
        window: Option<u32>,
    },
    Commit {
        settlements: Vec<(Outcome, Vec<Unsettled>)>,
    },
    Rollback,
    Branch {
        xid: Box<Xid>,
        step: BranchStep,
    },
    RecoverBranches,
    UpdateSecret {
        secret: Vec<u8>,
    },
    SetCredit {
        consumer: ConsumerId,
        limit: u32,
        drain: bool,
    },
    Modify {
        deliveries: Vec<Unsettled>,
        failed: bool,
        undeliverable_here: bool,
        annotations: Annotations,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        due: Option<Time>,
    },
    KeepDeliveries {
        deliveries: Vec<Unsettled>,
    },
    // The client's node executes the remaining requests, so they are not part of the cluster format.
    #[serde(skip)]
    HoldOutput {
        consumer: ConsumerId,
        hold: bool,
    },
    #[serde(skip)]
    OpenTransaction,
    #[serde(skip)]
    UseProtocol(Origin),
    #[serde(skip)]
    ClaimName {
        name: String,
        mode: ClaimMode,
    },
    #[serde(skip)]
    ReleaseName {
        name: String,
    },
    #[serde(skip)]
    LocateQueue {
        name: String,
    },
    #[serde(skip)]
    PauseQueue {
        name: String,
        is_paused: bool,
    },
    #[serde(skip)]
    UpdateQueue {
        name: String,
        settings: Box<QueueSettings>,
        arguments: Vec<String>,
    },
    #[serde(skip)]
    CheckPublish {
        exchange: String,
        key: Option<String>,
    },
    #[serde(skip)]
    ListBindings {
        source: String,
        destination: Destination,
        key: String,
    },
    #[serde(skip)]
    Identify {
        client: std::sync::Arc<ClientId>,
        user: String,
    },
    #[serde(skip)]
    ClaimClientId(ClaimScope),
    #[serde(skip)]
    CheckSubscribe {
        queue: String,
        alias: Option<String>,
        source: Option<(String, String)>,
    },
    #[serde(skip)]
    ReplaceBindings {
        queue: String,
        settings: Option<Box<QueueSettings>>,
        bindings: Vec<Binding>,
        removed: Vec<(String, String)>,
    },
    #[serde(skip)]
    AwaitPublishes,
    #[serde(skip)]
    ListQueueBindings {
        queue: String,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Reply", rename = "Reply")]
pub(crate) enum ReplyForm {
    Done,
    Challenge {
        message: Vec<u8>,
    },
    Authenticated {
        user: String,
    },
    Queue {
        name: String,
        messages: u64,
        consumers: u32,
    },
    Removed {
        messages: u64,
    },
    Acquired {
        sequences: Vec<Option<Sequence>>,
    },
    QueueDescribed(Option<Box<QueueDescribed>>),
    ExchangeDescribed(Option<Box<ExchangeSettings>>),
    IsAlternate(bool),
    Bound {
        created: bool,
    },
    BindingFound(BindingFound),
    Branch(Standing),
    BranchTimeout(u32),
    Branches(Vec<Xid>),
    Empty,
    #[serde(skip)]
    Bindings(Vec<Binding>),
    #[serde(skip)]
    QueueLocated(Option<Box<QueueLocation>>),
    Reading(Sequence),
    #[serde(skip)]
    UserFound(bool),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Refusal", rename = "Refusal")]
pub(crate) enum RefusalForm {
    NotFound(Resource, String),
    Inequivalent {
        resource: Resource,
        name: String,
        difference: Difference,
    },
    Locked(String),
    InExclusiveUse(String),
    InUse(Resource, String),
    NotEmpty(String),
    QueueFull(String),
    SystemExchange(String),
    DefaultExchange,
    Internal(String),
    BadBinding(BadBinding),
    NoVirtualHost(String),
    LoginRefused,
    UserId {
        claimed: String,
        user: String,
    },
    NoReplyConsumer,
    SessionWindow(String),
    TooMany {
        bound: Bound,
        limit: u64,
    },
    Branch(BranchFault),
    ShuttingDown,
    Forbidden(String),
    ForbiddenHost(String),
    Unavailable(Unavailable),
    SeveralNodes,
    /// Only the node of a client refuses this, so it is not part of the cluster format.
    #[serde(skip)]
    UnknownNode(String),
    Invalid(String),
    Unsupported(String),
    /// Sent as `Invalid`, because cluster format 16 has no such variant.
    #[serde(rename = "Invalid", skip_deserializing)]
    NeedsQuorum(String),
    /// Only the node of a client refuses this.
    #[serde(skip)]
    NoPermissions(String),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Answer", rename = "Result")]
pub(crate) enum AnswerForm {
    Ok(#[serde(with = "ReplyForm")] Reply),
    Err(#[serde(with = "RefusalForm")] Refusal),
}

pub(crate) type CallResult = Result<Returned, Refusal>;

#[derive(Serialize, Deserialize)]
#[serde(remote = "CallResult", rename = "Result")]
pub(crate) enum CallResultForm {
    Ok(Returned),
    Err(#[serde(with = "RefusalForm")] Refusal),
}
