//! The part of a client that links use. It receives what the client's forwarded connections send.

use super::mailbox::{Mailbox, Outcome};
use crate::cluster::wire::held::is_browsed;
use crate::model::Place;
use crate::runtime::outbox::Outbox;
use crate::session::Answer;
use fairlead_kernel::effect::{DeliveryBatch, Run, Slot};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{CloseReason, Event, Reply};
use fairlead_kernel::{ConsumerId, Refusal, Sequence, SessionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug)]
pub(crate) struct ClientHandle {
    outbox: Arc<Outbox>,
    /// Rank: above a mailbox and an outbox.
    state: Mutex<State>,
    has_loss: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The unanswered request of each place. There is only one, because some responses do not name their session.
    unanswered: BTreeMap<Place, Recipient>,
    /// What sessions have at other places and cannot continue without.
    holding: BTreeSet<(Place, SessionId, Hold)>,
    /// The number of lost links to each node, if there were any. See `stale_deliveries`.
    generations: BTreeMap<Place, u16>,
    /// The consumers whose drains other places have not completed yet.
    draining: BTreeSet<(SessionId, ConsumerId)>,
    /// The places that count their large answers to Gets until the client has taken them.
    large_gets: BTreeSet<Place>,
    /// Why the connection is being closed.
    disconnected_for: Option<Refusal>,
}

/// For how long a session depends on its forwarded connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hold {
    /// Until the session ends.
    Session,
    /// Until the session's commit is answered, or its branch has ended.
    Transaction,
}

/// Where the response to a forwarded request goes.
#[derive(Debug)]
pub(crate) struct Recipient {
    pub(crate) mailbox: Arc<Mailbox>,
    /// Whether the reply also goes straight to the client, so that it keeps its position among the deliveries.
    pub(crate) is_direct: bool,
}

impl ClientHandle {
    pub(crate) fn new(outbox: &Arc<Outbox>) -> ClientHandle {
        ClientHandle { outbox: Arc::clone(outbox), state: Mutex::default(), has_loss: AtomicBool::new(false) }
    }

    pub(crate) fn outbox(&self) -> &Arc<Outbox> {
        &self.outbox
    }

    pub(crate) fn new_mailbox(&self) -> Arc<Mailbox> {
        Mailbox::new(&self.outbox)
    }

    pub(crate) fn awaits_response(&self, place: Place) -> bool {
        self.state.lock().unanswered.contains_key(&place)
    }

    pub(crate) fn expect(&self, place: Place, recipient: Recipient) {
        self.state.lock().unanswered.insert(place, recipient);
    }

    pub(crate) fn answer(&self, place: Place, session: SessionId, mut answer: Answer) {
        if let Ok(Reply::Acquired { sequences }) = &mut answer {
            let generation = self.generation(place);
            sequences
                .iter_mut()
                .flatten()
                .for_each(|sequence| *sequence = tag_sequence(*sequence, generation));
        }
        let Some(recipient) = self.state.lock().unanswered.remove(&place) else { return };
        if recipient.is_direct {
            // The other node has coordinated a commit whose outcome is unknown. A refusal alone would mean a rollback.
            if let Err(refusal @ Refusal::Unavailable(Unavailable::Leader)) = &answer
                && self.state.lock().holding.contains(&(place, session, Hold::Transaction))
            {
                self.disconnect(refusal);
            }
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
    pub(crate) fn abandon(&self, mailbox: &Arc<Mailbox>) {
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
        if is_reply && batch.runs().iter().any(Run::is_large_get) {
            self.state.lock().large_gets.insert(place);
        }
        self.outbox.deliver(batch).into_iter().flatten().for_each(std::task::Waker::wake);
        if is_reply {
            self.conclude(place, Outcome::Answered(Ok(Reply::Done)));
        }
    }

    pub(crate) fn take_large_gets(&self) -> BTreeSet<Place> {
        std::mem::take(&mut self.state.lock().large_gets)
    }

    pub(crate) fn tell(&self, event: Event) {
        self.outbox.send_and_wake(event);
    }

    pub(crate) fn begin_drain(&self, session: SessionId, consumer: ConsumerId) {
        self.state.lock().draining.insert((session, consumer));
    }

    /// Reports the end of a consumer's drain, if one is in progress.
    pub(crate) fn end_drain(&self, session: SessionId, consumer: ConsumerId) {
        if self.forget_drain(session, consumer) {
            self.tell(Event::Drained { session, consumer });
        }
    }

    /// Returns whether a drain was in progress.
    pub(crate) fn forget_drain(&self, session: SessionId, consumer: ConsumerId) -> bool {
        self.state.lock().draining.remove(&(session, consumer))
    }

    pub(crate) fn forget_drains(&self, session: SessionId) {
        self.state.lock().draining.retain(|(other, _)| *other != session);
    }

    /// Records that a session has sent work of its transaction to a place.
    pub(crate) fn hold(&self, place: Place, session: SessionId) {
        self.hold_for(place, session, Hold::Transaction);
    }

    pub(crate) fn hold_for(&self, place: Place, session: SessionId, hold: Hold) {
        self.state.lock().holding.insert((place, session, hold));
    }

    pub(crate) fn end_transaction(&self, session: SessionId) {
        self.state
            .lock()
            .holding
            .retain(|(_, holder, hold)| (*holder, *hold) != (session, Hold::Transaction));
    }

    pub(crate) fn let_go(&self, place: Place, session: SessionId) {
        let holding = &mut self.state.lock().holding;
        holding.remove(&(place, session, Hold::Session));
        holding.remove(&(place, session, Hold::Transaction));
    }

    pub(crate) fn generation(&self, place: Place) -> u16 {
        self.state.lock().generations.get(&place).copied().unwrap_or(0)
    }

    pub(crate) fn generations(&self) -> BTreeMap<Place, u16> {
        self.state.lock().generations.clone()
    }

    /// Makes all earlier deliveries from a place stale. Returns false if the tags are used up.
    pub(crate) fn next_generation(&self, place: Place) -> bool {
        let mut state = self.state.lock();
        let generation = state.generations.entry(place).or_default();
        *generation = generation.saturating_add(1);
        *generation <= Sequence::MAX_TAG
    }

    pub(crate) fn is_disconnected(&self) -> bool {
        self.state.lock().disconnected_for.is_some()
    }

    pub(crate) fn disconnected_for(&self) -> Option<Refusal> {
        self.state.lock().disconnected_for.clone()
    }

    /// Closes the connection in the way that makes client libraries reconnect.
    pub(crate) fn disconnect(&self, why: &Refusal) {
        let mut state = self.state.lock();
        if state.disconnected_for.is_none() {
            state.disconnected_for = Some(why.clone());
            // The event is added under the lock, so that it precedes the refusals that the disconnection causes.
            let waker = self.outbox.send(Event::Close { reason: CloseReason::NodeLost(why.to_string()) });
            drop(state);
            waker.into_iter().flatten().for_each(std::task::Waker::wake);
        }
    }

    /// Records that the forwarded connection at a place has ended. The client is disconnected if it depended on it.
    pub(crate) fn lose(&self, place: Place, why: &Refusal) {
        if self.state.lock().holding.iter().any(|(holder, ..)| *holder == place) {
            self.disconnect(why);
        }
        self.has_loss.store(true, Ordering::Release);
        self.conclude(place, Outcome::Lost);
        self.outbox.nudge();
    }

    /// Whether a forwarded connection has ended since the last call.
    #[inline]
    pub(crate) fn take_loss(&self) -> bool {
        self.has_loss.load(Ordering::Relaxed) && self.has_loss.swap(false, Ordering::AcqRel)
    }
}

/// The sequence under which a client knows a delivery.
pub(crate) fn tag_sequence(sequence: Sequence, generation: u16) -> Sequence {
    // A browser's deliveries need no tag, because its connection is closed when their link is lost.
    if is_browsed(sequence) { sequence } else { sequence.with_tag(generation) }
}
