//! The part of a client that links use. It receives what the client's forwarded connections send.

use super::mailbox::{Mailbox, Outcome};
use crate::queue::Place;
use crate::runtime::outbox::Outbox;
use crate::session::Answer;
use fairlead_kernel::effect::{DeliveryBatch, Slot};
use fairlead_kernel::session::{CloseReason, Event, Reply};
use fairlead_kernel::{Refusal, SessionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct ClientHandle {
    outbox: Arc<Outbox>,
    /// Rank: above a mailbox.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The unanswered request of each place. There is only one, because some responses do not name their session.
    unanswered: BTreeMap<Place, Recipient>,
    /// Sessions that may have consumers, deliveries, owned queues or branches on other nodes.
    holding: BTreeSet<(Place, SessionId)>,
    /// Whether some of that is lost.
    broken: bool,
}

/// Where the response to a forwarded request goes.
#[derive(Debug)]
pub(super) struct Recipient {
    pub(super) mailbox: Arc<Mailbox>,
    /// Whether the reply also goes straight to the client, so that it keeps its position among the deliveries.
    pub(super) is_direct: bool,
}

impl ClientHandle {
    pub(super) fn new(outbox: &Arc<Outbox>) -> ClientHandle {
        ClientHandle { outbox: Arc::clone(outbox), state: Mutex::default() }
    }

    pub(super) fn new_mailbox(&self) -> Arc<Mailbox> {
        Mailbox::new(&self.outbox)
    }

    pub(super) fn awaits_response(&self, place: Place) -> bool {
        self.state.lock().unanswered.contains_key(&place)
    }

    pub(super) fn expect(&self, place: Place, recipient: Recipient) {
        self.state.lock().unanswered.insert(place, recipient);
    }

    pub(crate) fn answer(&self, place: Place, session: SessionId, answer: Answer) {
        let Some(recipient) = self.state.lock().unanswered.remove(&place) else { return };
        if recipient.is_direct {
            self.tell(Event::Reply { session, result: answer.clone() });
        }
        recipient.mailbox.put(Outcome::Answered(answer));
    }

    /// Ends the wait for a place's response without a reply to the client.
    pub(crate) fn conclude(&self, place: Place, outcome: Outcome) {
        let recipient = self.state.lock().unanswered.remove(&place);
        if let Some(recipient) = recipient {
            recipient.mailbox.put(outcome);
        }
    }

    /// Stops waiting for the response that would go to this mailbox.
    pub(super) fn abandon(&self, mailbox: &Arc<Mailbox>) {
        self.state.lock().unanswered.retain(|_, recipient| !Arc::ptr_eq(&recipient.mailbox, mailbox));
    }

    /// Records the slot of the consumer that the place's next reply is about.
    pub(crate) fn set_slot(&self, place: Place, slot: Slot) {
        if let Some(recipient) = self.state.lock().unanswered.get(&place) {
            *recipient.mailbox.slot.lock() = Some(slot);
        }
    }

    /// Passes deliveries on. `is_reply` says that they are the answer to a Get.
    pub(crate) fn deliver(&self, place: Place, batch: &mut DeliveryBatch, is_reply: bool) {
        self.outbox.deliver(batch).into_iter().flatten().for_each(std::task::Waker::wake);
        if is_reply {
            self.conclude(place, Outcome::Answered(Ok(Reply::Done)));
        }
    }

    pub(crate) fn tell(&self, event: Event) {
        self.outbox.send_and_wake(event);
    }

    pub(super) fn hold(&self, place: Place, session: SessionId) {
        self.state.lock().holding.insert((place, session));
    }

    pub(super) fn let_go(&self, place: Place, session: SessionId) {
        self.state.lock().holding.remove(&(place, session));
    }

    pub(super) fn is_broken(&self) -> bool {
        self.state.lock().broken
    }

    /// Note that the guest on a node has ended. If it held something, the client has to connect again, as it would
    /// if it had been connected to that node.
    pub(crate) fn lose(&self, place: Place, why: &Refusal) {
        let mut state = self.state.lock();
        let breaks = !state.broken && state.holding.iter().any(|(holder, _)| *holder == place);
        state.broken |= breaks;
        drop(state);
        if breaks {
            self.tell(Event::Close { reason: CloseReason::Operator(why.to_string()) });
        }
        self.conclude(place, Outcome::Lost);
    }
}
