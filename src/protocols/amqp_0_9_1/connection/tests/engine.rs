//! A scripted engine for tests, which accepts every request that the script does not cover.

use fairlead_kernel::ids::SessionId;
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::session::{Event, Reply, Request};
use std::collections::VecDeque;

/// A scripted engine.
#[derive(Default)]
pub(super) struct Engine {
    /// The next answers, in order. After them come the usual ones.
    pub(super) script: VecDeque<Result<Reply, Refusal>>,
    /// The requests so far, in order.
    pub(super) requests: Vec<(u16, Request)>,
    /// Whether a get finds a message. It then has no reply, and the test sends the delivery.
    pub(super) has_messages: bool,
    /// Whether a commit waits for the disk. It then has no reply, and the test sends one.
    pub(super) is_disk_slow: bool,
}

impl Engine {
    pub(super) fn execute(&mut self, session: SessionId, request: Request) -> Option<Event> {
        let usual = usual_answer(&request).filter(|reply| !(self.has_messages && *reply == Reply::Empty));
        let usual = usual.filter(|_| !(self.is_disk_slow && matches!(request, Request::Commit { .. })));
        self.requests.push((session.0, request));
        let usual = usual?;
        let result = self.script.pop_front().unwrap_or(Ok(usual));
        Some(Event::Reply { session, result })
    }
}

/// The answer of an engine that agrees; `None` if the request has no answer.
fn usual_answer(request: &Request) -> Option<Reply> {
    match request {
        Request::OpenSession
        | Request::Settle { .. }
        | Request::Grant { .. }
        | Request::SetCredit { .. }
        | Request::HoldOutput { .. }
        | Request::Modify { .. }
        | Request::KeepDeliveries { .. }
        | Request::OpenTransaction
        | Request::ReleaseName { .. }
        | Request::SetSessionWindow { .. } => None,
        Request::Authenticate { user, .. } => Some(Reply::Authenticated { user: user.clone() }),
        Request::DeclareQueue { name, .. } => {
            Some(Reply::Queue { name: name.clone(), messages: 0, consumers: 0 })
        }
        Request::DeleteQueue { .. } | Request::PurgeQueue { .. } => Some(Reply::Removed { messages: 0 }),
        Request::Get { .. } => Some(Reply::Empty),
        Request::BeginScram { .. }
        | Request::ContinueScram { .. }
        | Request::OpenVirtualHost { .. }
        | Request::UpdateSecret { .. }
        | Request::CloseSession { .. }
        | Request::EnsureExchange { .. }
        | Request::EnsureQueue { .. }
        | Request::UnbindKey { .. }
        | Request::PauseQueue { .. }
        | Request::UpdateQueue { .. }
        | Request::TakeCredit { .. }
        | Request::Flush { .. }
        | Request::Acquire { .. }
        | Request::DescribeQueue { .. }
        | Request::DescribeExchange { .. }
        | Request::IsAlternate { .. }
        | Request::FindBinding { .. }
        | Request::DeclareExchange { .. }
        | Request::DeleteExchange { .. }
        | Request::Bind(_)
        | Request::BindKey(_)
        | Request::BindAlone(_)
        | Request::ReplaceBindings { .. }
        | Request::Unbind(_)
        | Request::Subscribe { .. }
        | Request::SubscribeReplies { .. }
        | Request::Unsubscribe { .. }
        | Request::CheckReplyAddress { .. }
        | Request::Commit { .. }
        | Request::Rollback
        | Request::Branch { .. }
        | Request::UseProtocol(_)
        | Request::ClaimName { .. }
        | Request::ListBindings { .. }
        | Request::Identify { .. }
        | Request::ClaimClientId(_)
        | Request::AwaitPublishes
        | Request::CheckSubscribe { .. }
        | Request::ListQueueBindings { .. }
        | Request::LocateQueue { .. }
        | Request::CheckPublish { .. }
        | Request::RecoverBranches => Some(Reply::Done),
    }
}
