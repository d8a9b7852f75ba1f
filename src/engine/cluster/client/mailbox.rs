//! The mailbox in which a connection receives the outcome of its pending operation.

use crate::queue::Place;
use crate::runtime::outbox::Outbox;
use crate::session::Answer;
use crate::topology::TopologyPair;
use fairlead_kernel::effect::{DeliveryBatch, Slot};
use fairlead_kernel::session::{CloseReason, Event, Reply};
use fairlead_kernel::{Refusal, SessionId};
use parking_lot::Mutex;
use std::collections::BTreeSet;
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
    outbox: Arc<Outbox>,
    /// Rank: leaf.
    state: Mutex<State>,
    /// The slot of the newest consumer on another node, by which operators see whether it is served. Rank: leaf.
    pub(crate) slot: Mutex<Option<Slot>>,
}

#[derive(Debug, Default)]
struct State {
    outcome: Option<Outcome>,
    /// The node whose answer is outstanding, and whether that goes straight to the client.
    asked: Option<(Place, bool)>,
    /// Sessions that may have consumers, deliveries, owned queues or branches on other nodes.
    holding: BTreeSet<(Place, SessionId)>,
    /// Whether some of that is lost.
    broken: bool,
}

impl Mailbox {
    pub(super) fn new(outbox: &Arc<Outbox>) -> Mailbox {
        Mailbox { outbox: Arc::clone(outbox), ..Mailbox::default() }
    }

    pub(crate) fn put(&self, outcome: Outcome) {
        let mut state = self.state.lock();
        (state.outcome, state.asked) = (Some(outcome), None);
        drop(state);
        self.outbox.nudge();
    }

    pub(super) fn take(&self) -> Option<Outcome> {
        self.state.lock().outcome.take()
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

    /// Note that a node is asked. With `direct`, its reply keeps its place among that node's deliveries.
    pub(super) fn expect(&self, node: Place, direct: bool) {
        self.state.lock().asked = Some((node, direct));
    }

    pub(crate) fn answer(&self, session: SessionId, answer: Answer) {
        let Some((_, direct)) = self.state.lock().asked else { return };
        if direct {
            self.tell(Event::Reply { session, result: answer.clone() });
        }
        self.put(Outcome::Answered(answer));
    }

    /// Pass deliveries on. `answers` says that they are the answer to a Get.
    pub(crate) fn deliver(&self, batch: &mut DeliveryBatch, answers: bool) {
        self.outbox.deliver(batch).into_iter().flatten().for_each(std::task::Waker::wake);
        if answers {
            self.put(Outcome::Answered(Ok(Reply::Done)));
        }
    }

    pub(crate) fn tell(&self, event: Event) {
        self.outbox.send(event).into_iter().flatten().for_each(std::task::Waker::wake);
    }

    pub(super) fn hold(&self, node: Place, session: SessionId) {
        self.state.lock().holding.insert((node, session));
    }

    pub(super) fn let_go(&self, node: Place, session: SessionId) {
        self.state.lock().holding.remove(&(node, session));
    }

    pub(super) fn is_broken(&self) -> bool {
        self.state.lock().broken
    }

    /// Note that the guest on a node has ended. If it held something, the client has to connect again, as it would
    /// if it had been connected to that node.
    pub(crate) fn lose(&self, node: Place, why: &Refusal) {
        let mut state = self.state.lock();
        let breaks = !state.broken && state.holding.iter().any(|(holder, _)| *holder == node);
        state.broken |= breaks;
        let was_asked = state.asked.take_if(|(asked, _)| *asked == node).is_some();
        drop(state);
        if breaks {
            self.tell(Event::Close { reason: CloseReason::Operator(why.to_string()) });
        }
        if was_asked {
            self.put(Outcome::Lost);
        }
    }
}
