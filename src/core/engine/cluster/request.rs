//! Classifies the kernel's requests by where they run, and by what they leave there.
//!
//! The macros are patterns. They let each match over `Request` be exhaustive, so that a new variant does not compile
//! until it is added to one of them, or is handled on the client's node, in the guest and in the ledger.

use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{Destination, QueueSettings};

/// Runs on the client's own node, and is never forwarded.
macro_rules! local_request {
    () => {
        Request::Authenticate { .. }
            | Request::BeginScram { .. }
            | Request::ContinueScram { .. }
            | Request::UpdateSecret { .. }
            | Request::OpenVirtualHost { .. }
            | Request::OpenSession
            | Request::DeclareExchange { .. }
            | Request::EnsureExchange { .. }
            | Request::DeleteExchange { .. }
            | Request::DescribeExchange { .. }
            | Request::FindBinding { .. }
            | Request::ListBindings { .. }
            | Request::SubscribeReplies { .. }
            | Request::CheckReplyAddress { .. }
            | Request::CheckPublish { .. }
            | Request::OpenTransaction
            | Request::Rollback
            | Request::HoldOutput { .. }
            | Request::ClaimName { .. }
            | Request::Identify { .. }
            | Request::CheckSubscribe { .. }
            | Request::ListQueueBindings { .. }
            | Request::ReleaseName { .. }
            | Request::LocateQueue { .. }
            | Request::PauseQueue { .. }
            | Request::UpdateQueue { .. }
            | Request::ReplaceBindings { .. }
    };
}

/// Runs at the place of the queue that it names, and leaves nothing there that belongs to the client.
macro_rules! queue_request {
    () => {
        Request::Bind { .. }
            | Request::BindKey { .. }
            | Request::BindAlone { .. }
            | Request::Unbind { .. }
            | Request::UnbindKey { .. }
            | Request::DeclareQueue { .. }
            | Request::PurgeQueue { .. }
            | Request::DescribeQueue { .. }
    };
}

/// Runs at the place of an existing consumer's queue.
macro_rules! consumer_request {
    () => {
        Request::Unsubscribe { .. }
            | Request::Grant { .. }
            | Request::SetCredit { .. }
            | Request::TakeCredit { .. }
            | Request::Flush { .. }
    };
}

/// Is divided among the places of its deliveries, and has no reply.
macro_rules! settlement {
    () => {
        Request::Settle { .. } | Request::Modify { .. } | Request::KeepDeliveries { .. }
    };
}

/// Changes nothing that a lost link would end, or that a new leader would have to restore.
macro_rules! stateless_request {
    () => {
        local_request!()
            | queue_request!()
            | Request::UseProtocol(_)
            | Request::ClaimClientId(_)
            | Request::AwaitPublishes
            | Request::IsAlternate { .. }
            | Request::RecoverBranches
    };
}

/// The name of the queue that a request is about.
pub(crate) fn queue_of(request: &Request) -> Option<&str> {
    match request {
        Request::DeclareQueue { name, .. }
        | Request::EnsureQueue { name, .. }
        | Request::DeleteQueue { name, .. }
        | Request::PurgeQueue { name }
        | Request::DescribeQueue { name }
        | Request::Subscribe { queue: name, .. }
        | Request::Get { queue: name, .. }
        | Request::UnbindKey { queue: name, .. } => Some(name),
        Request::Bind(binding)
        | Request::BindKey(binding)
        | Request::BindAlone(binding)
        | Request::Unbind(binding) => match &binding.destination {
            Destination::Queue(name) => Some(name),
            Destination::Exchange(_) => None,
        },
        local_request!()
        | consumer_request!()
        | settlement!()
        | Request::UseProtocol(_)
        | Request::AwaitPublishes
        | Request::ClaimClientId(_)
        | Request::CloseSession { .. }
        | Request::SetSessionWindow { .. }
        | Request::Acquire { .. }
        | Request::IsAlternate { .. }
        | Request::Commit { .. }
        | Request::Branch { .. }
        | Request::RecoverBranches => None,
    }
}

/// Whether the place that executes a forwarded request replies to it.
pub(crate) fn has_reply(request: &Request) -> bool {
    match request {
        settlement!()
        | Request::Grant { .. }
        | Request::SetCredit { .. }
        | Request::SetSessionWindow { .. } => false,
        stateless_request!()
        | Request::CloseSession { .. }
        | Request::EnsureQueue { .. }
        | Request::DeleteQueue { .. }
        | Request::Subscribe { .. }
        | Request::Unsubscribe { .. }
        | Request::TakeCredit { .. }
        | Request::Flush { .. }
        | Request::Acquire { .. }
        | Request::Get { .. }
        | Request::Commit { .. }
        | Request::Branch { .. } => true,
    }
}

/// Whether a request must not overtake earlier publishes: it changes where they go, or looks at a queue.
pub(crate) fn follows_publishes(request: &Request) -> bool {
    queue_of(request).is_some()
        || matches!(
            request,
            Request::Bind(_)
                | Request::ReplaceBindings { .. }
                | Request::Unbind(_)
                | Request::DeleteExchange { .. }
                | Request::Commit { .. }
                | Request::SetCredit { drain: true, .. }
        )
}

/// The settings of a request that may create a queue.
pub(crate) fn declared_settings(request: &Request) -> Option<&QueueSettings> {
    match request {
        Request::DeclareQueue { settings: Some(settings), .. }
        | Request::EnsureQueue { settings, .. }
        | Request::ReplaceBindings { settings: Some(settings), .. } => Some(settings),
        _ => None,
    }
}

/// Whether a declaration is of an exclusive queue; `None` for requests that create no queue.
pub(crate) fn declares_exclusive(request: &Request) -> Option<bool> {
    declared_settings(request).map(|settings| settings.exclusive.is_some())
}
