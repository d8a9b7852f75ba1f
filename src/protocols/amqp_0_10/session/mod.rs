//! The state of each session of a connection.
//!
//! - `assembly`: joins frames to commands.
//! - `completed`: the peer's commands, and which are complete.
//! - `outgoing`: our transfers, until they are settled and complete.
//! - `replay`: our commands that may have to be sent again.
//! - `subscriptions`: subscriptions and their credit.
//! - `scoped`: bindings that end with the session.
//! - `to_accept`: the peer's transfers that require an accept.
//! - `ranges`: sets of sequence numbers as ranges.

mod assembly;
mod completed;
mod outgoing;
mod ranges;
mod replay;
mod scoped;
mod subscriptions;
mod to_accept;

pub(crate) use assembly::{AssembledCommand, Assembly, FeedResult};
pub(crate) use completed::Completed;
pub(crate) use outgoing::{Outgoing, Transfer};
pub(crate) use replay::{Replay, Sent};
pub(crate) use scoped::{Scoped, ScopedBindings, scoped};
pub(crate) use subscriptions::{FlowMode, Subscription, Subscriptions};
use to_accept::ToAccept;

use crate::error::Fault;
use crate::failover::FailoverBinding;
use crate::spec::execution::ErrorCode;
use fairlead_kernel::ids::{ConnectionId, SessionId};
use fairlead_kernel::session::Unsettled;
use std::collections::BTreeMap;
use std::time::Duration;

/// ```text
/// attach --> Attached --detach, or a fault--> Ending --the engine has ended it--> (gone)
///               |                                `--it was a fault--> Failed --detached--> (gone)
///               `--it may be resumed: detach, or its connection ends--> (kept by the caller)
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Attached,
    /// The engine is ending the session.
    Ending,
    /// We have sent session.detach. Everything before the answer is ignored.
    Failed,
}

/// One session.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) channel: u16,
    pub(crate) name: Box<[u8]>,
    pub(crate) state: State,
    /// The connection id under which the session publishes: that of its connection, or its own.
    pub(crate) publisher: ConnectionId,
    pub(crate) assembly: Assembly,
    /// The peer's commands.
    pub(crate) completed: Completed,
    /// Our commands.
    pub(crate) outgoing: Outgoing,
    pub(crate) subscriptions: Subscriptions,
    /// Bindings that end with the session.
    pub(crate) scoped: ScopedBindings,
    /// The queue of the last binding that had a JMS selector.
    pub(crate) bound_with_selector: Option<Box<str>>,
    /// Bindings to `amq.failover`, by queue. They also end with the session.
    pub(crate) failover_bindings: BTreeMap<String, Box<dyn FailoverBinding>>,
    /// The peer's transfers that it wants accepted.
    pub(crate) to_accept: ToAccept,
    /// How long the session is kept when it is detached; zero means not at all.
    pub(crate) timeout: Duration,
    /// Our commands that may have to be sent again, if the session can be resumed.
    pub(crate) replay: Option<Box<Replay>>,
    /// The transfers that were accepted in the open transaction. `None` if the session has not selected
    /// transactions.
    pub(crate) transaction: Option<Vec<u64>>,
    /// Whether the session has selected distributed transactions.
    pub(crate) selects_branches: bool,
    /// Whether the session works on a branch of one.
    pub(crate) in_branch: bool,
}

impl Session {
    pub(crate) fn new(channel: u16, name: &[u8], publisher: ConnectionId) -> Session {
        Session {
            channel,
            name: name.into(),
            state: State::Attached,
            publisher,
            assembly: Assembly::default(),
            completed: Completed::default(),
            outgoing: Outgoing::default(),
            subscriptions: Subscriptions::default(),
            scoped: ScopedBindings::default(),
            bound_with_selector: None,
            failover_bindings: BTreeMap::new(),
            to_accept: ToAccept::default(),
            timeout: Duration::ZERO,
            replay: None,
            transaction: None,
            selects_branches: false,
            in_branch: false,
        }
    }

    /// Whether what the session publishes belongs to a transaction.
    pub(crate) fn is_transacted(&self) -> bool {
        self.transaction.is_some() || self.in_branch
    }

    pub(crate) fn id(&self) -> SessionId {
        SessionId(self.channel)
    }

    /// Makes the session resumable from now on.
    pub(crate) fn make_resumable(&mut self) {
        self.completed.make_resumable();
        let first = self.outgoing.next_number();
        self.replay.get_or_insert_with(|| Box::new(Replay::new(first)));
    }

    /// Records a transfer with this number. Returns whether it belongs to a transaction; then it is complete
    /// already.
    #[inline]
    pub(crate) fn takes_transfer(&mut self, number: u64, accepted: bool) -> bool {
        let transacted = self.is_transacted();
        if transacted {
            self.completed.complete(number);
        }
        if accepted {
            self.to_accept.push(number);
        }
        transacted
    }

    /// Checks that the peer does not make the session cost too much.
    ///
    /// # Errors
    /// The error says what there is too much of.
    #[inline]
    pub(crate) fn check_excess(&self, replay_bytes: u64) -> Result<(), Fault> {
        let answers = self.replay.as_ref().map_or(0, |replay| replay.bare_bytes());
        let text = if self.outgoing.is_abused() {
            "the client sent too many redundant acknowledgements for the same transfers"
        } else if answers > replay_bytes {
            "the session's replay buffer is full of responses that the client has not marked as completed"
        } else {
            return Ok(());
        };
        Err(Fault::new(ErrorCode::RESOURCE_LIMIT_EXCEEDED, text))
    }

    /// Takes all unsettled deliveries.
    pub(crate) fn take_unsettled(&mut self) -> Vec<Unsettled> {
        self.outgoing.take_all()
    }
}
