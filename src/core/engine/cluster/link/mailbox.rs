//! The mailbox in which a waiting request receives its outcome.

use crate::runtime::outbox::Outbox;
use crate::session::Answer;
use crate::topology::TopologyPair;
use fairlead_kernel::effect::Slot;
use parking_lot::Mutex;
use std::sync::Arc;

/// The end of a wait.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Every node knows the change. These are the topologies before and after, if it has changed one.
    Agreed(Option<TopologyPair>),
    /// The map has changed meanwhile, and the request has to be decided again.
    Again,
    /// The cluster has not agreed in time.
    NoMajority,
    /// Another node has answered.
    Answered(Answer),
    /// The link has ended before the other node has answered.
    Lost,
}

#[derive(Debug, Default)]
pub(crate) struct Mailbox {
    /// The outbox of the connection that is woken.
    outbox: Arc<Outbox>,
    /// Rank: leaf.
    outcome: Mutex<Option<Outcome>>,
    /// For a subscription on another node: the consumer's slot, which shows operators whether it is served. Rank: leaf.
    pub(crate) slot: Mutex<Option<Slot>>,
}

impl Mailbox {
    pub(crate) fn new(outbox: &Arc<Outbox>) -> Arc<Mailbox> {
        Arc::new(Mailbox { outbox: Arc::clone(outbox), outcome: Mutex::default(), slot: Mutex::default() })
    }

    pub(crate) fn put(&self, outcome: Outcome) {
        *self.outcome.lock() = Some(outcome);
        self.outbox.nudge();
    }

    pub(crate) fn take(&self) -> Option<Outcome> {
        self.outcome.lock().take()
    }

    /// Wait for the outcome. This is for a mailbox whose outbox gets nothing else.
    pub(crate) async fn next(&self) -> Outcome {
        loop {
            std::future::poll_fn(|context| self.outbox.poll_filled(context)).await;
            if let Some(outcome) = self.outbox.take_nudge().then(|| self.take()).flatten() {
                return outcome;
            }
        }
    }
}
