//! Work that is scheduled for a session, by the engine, by its own links and procedures, or by another session.

use super::attach::Attached;
use super::incoming::Transfers;
use super::outgoing::FAILED;
use crate::context::Context;
use crate::error::Fault;
use crate::nodes::Route;
use crate::procedure::Procedure;
use crate::transactions::{DeliveryWork, Discharge, Discharged, Ending};
use fairlead_kernel::session::{Reply, SessionEnd};
use fairlead_kernel::{ConsumerId, Refusal, SessionId};
use std::sync::Arc;

pub(crate) enum Action {
    /// Run a procedure after the earlier ones. Its result is the next action.
    Run(Procedure<Action>),
    /// The engine has replied to the running procedure.
    Reply(Result<Reply, Refusal>),
    /// The node of a new link is found or refused.
    Attached(Box<Attached>),
    /// The address of a message on an anonymous link is found or refused.
    Resolved(Result<Arc<Route>, Fault>),
    /// The management node has this response to a request.
    Respond(Transfers, Vec<u8>),
    Drained(ConsumerId),
    /// A consumer's queue is gone.
    Cancelled(ConsumerId),
    /// End a transaction, which cannot be committed if there is a fault.
    Discharge(Discharge, Option<Fault>),
    Discharged(Box<Discharged>),
    /// The transaction on this engine session has ended, which concerns deliveries of this session.
    TransactionEnded(SessionId, DeliveryWork, Ending),
    /// Detach the link with this handle because of an error.
    FailLink(u32, Fault),
    /// The consumers of these links are stopped, so their deliveries can be returned.
    Unsubscribed(Vec<u32>, SessionEnd),
    /// A link's node is released, with this result of its deletion if there was one.
    Released(u32, Option<Result<Reply, Refusal>>),
    /// End the session because of an error.
    Fail(Fault),
    /// The client has sent `end`.
    End(SessionEnd),
    /// The connection is closing.
    CloseConnection(SessionEnd),
    /// The engine has closed the session.
    Closed,
}

impl Action {
    /// Handles an action whose session has ended.
    pub(crate) fn abandon(self, cx: &mut Context) {
        if let Action::TransactionEnded(session, work, Ending::RolledBack) = self {
            cx.requests.settle(
                session,
                FAILED,
                work.retired.iter().map(|retired| retired.delivery).collect(),
            );
        }
    }
}
