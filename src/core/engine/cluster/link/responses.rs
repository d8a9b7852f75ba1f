//! Passes the responses that arrive over a link to the publishers, clients and callers that wait for them.

use super::handle::{ClientHandle, tag_sequence};
use super::mailbox::Outcome;
use super::peer::{Peer, Unconfirmed};
use super::{Fate, Links};
use crate::cluster::wire::calls::Returned;
use crate::cluster::wire::{FromGuest, Reader, Receipt, Record, ToGuest, unreadable};
use crate::queue::KEEP;
use crate::services::Services;
use fairlead_cluster_api::Unreadable;
use fairlead_kernel::effect::{DeliveryBatch, Run};
use fairlead_kernel::session::{Delivery, Event, Verdict};
use fairlead_kernel::{ConnectionId, Time};
use std::sync::Arc;

pub(crate) struct Responses<'a> {
    pub(crate) services: &'a Services,
    pub(crate) links: &'a Links,
    /// The sending end of the link.
    pub(crate) peer: &'a Peer,
    /// Memory for deliveries that arrive.
    pub(crate) arrived: &'a mut DeliveryBatch,
}

impl Responses<'_> {
    pub(crate) fn take(&mut self, record: Record, messages: Reader<'_>, now: Time) -> Result<(), Unreadable> {
        let Responses { services, links, peer, .. } = *self;
        match record {
            Record::Pong => peer.take_pong(),
            Record::Confirmed { from, to, accepted } => {
                let confirmed = peer.take_unconfirmed(from..=to.max(from));
                let fate = if accepted { Fate::Taken } else { Fate::Refused };
                links.conclude(services, confirmed, fate, now);
                if !peer.has_credit() {
                    links.departures.send(links, services, now);
                }
            }
            Record::Duplicate(number) => self.report(number, Verdict::Duplicate),
            Record::Shortage(number, shortage) => self.report(number, Verdict::Refused(shortage.refusal())),
            Record::Refused(connection, session, shortage) => {
                if let Some(entry) = services.connections().get(connection) {
                    entry
                        .outbox
                        .send_and_wake(Event::PublishRefused { session, refusal: shortage.refusal() });
                }
            }
            Record::Room(bytes) => {
                peer.make_room(bytes);
                links.departures.send(links, services, now);
            }
            Record::FromGuest(connection, message) => self.tell_client(connection, message, messages, now)?,
            Record::Return(number, result) => {
                // The caller may have given up.
                if let Some(caller) = peer.with(|state| state.calls.remove(&number)).flatten() {
                    drop(
                        caller.send(
                            result.map(|returned| Returned { data: messages.rest.to_vec(), ..returned }),
                        ),
                    );
                }
            }
            _ => return Err(unreadable("expected a response")),
        }
        Ok(())
    }

    /// Passes the peer's verdict on a publish to its publisher.
    fn report(&self, number: u64, verdict: Verdict) {
        let report = self.peer.with(|state| match state.unconfirmed.get(number)? {
            Unconfirmed::Publish(confirm, _) => confirm.report(verdict),
            Unconfirmed::Departure(_) => None,
        });
        if let Some((outbox, event)) = report.flatten() {
            outbox.send_and_wake(event);
        }
    }

    /// Passes deliveries to their client. `observe` sees each one, even if the client has gone. With `needs_receipt`, this
    /// node settles them in place of the client.
    pub(crate) fn deliver(
        &mut self,
        (connection, run): (ConnectionId, Run),
        needs_receipt: bool,
        mut messages: Reader<'_>,
        now: Time,
        mut observe: impl FnMut(&Delivery<'_>),
    ) -> Result<(), Unreadable> {
        // The guest of a connection that has ended returns these deliveries itself.
        let Some(client) = self.client(connection) else {
            return (0..run.count).try_for_each(|_| messages.delivery(&run, now, &mut observe));
        };
        let (batch, generation) = (&mut *self.arrived, client.generation(self.peer.place));
        batch.clear(KEEP);
        batch.begin(Run { count: 0, cost: 0, acknowledge: run.acknowledge && !needs_receipt, ..run });
        let mut sequences = Vec::new();
        // Only the sum of the costs matters: the queue gets it back as credit.
        let mut cost = run.cost;
        for left in (1..=u64::from(run.count)).rev() {
            let share = u32::try_from(cost / left).unwrap_or(u32::MAX);
            cost -= u64::from(share);
            messages.delivery(&run, now, |delivery| {
                observe(delivery);
                if needs_receipt {
                    sequences.push(delivery.sequence);
                }
                let sequence = tag_sequence(delivery.sequence, generation);
                batch.push_remote(&Delivery { sequence, ..*delivery }, share);
            })?;
        }
        if needs_receipt {
            // The receipt comes first. Otherwise the client could close its session before it, which would requeue them.
            let receipt = Receipt { session: run.session, queue: run.queue, sequences };
            self.peer.send(Record::ToGuest(connection, ToGuest::Receipt(receipt)));
        }
        client.deliver(self.peer.place, batch, run.consumer.is_none());
        Ok(())
    }

    fn client(&self, connection: ConnectionId) -> Option<Arc<ClientHandle>> {
        self.peer.with(|state| state.clients.get(&connection).cloned()).flatten()
    }

    fn tell_client(
        &mut self,
        connection: ConnectionId,
        message: FromGuest,
        mut messages: Reader<'_>,
        now: Time,
    ) -> Result<(), Unreadable> {
        let (Some(client), place) = (self.client(connection), self.peer.place) else { return Ok(()) };
        match message {
            FromGuest::Reply(session, answer) => client.answer(place, session, answer),
            FromGuest::Attached(slot) => client.set_slot(place, slot),
            FromGuest::Again => client.conclude(place, Outcome::Again),
            FromGuest::Deliveries(run) => self.deliver((connection, run), false, messages, now, |_| ())?,
            FromGuest::DeliveriesForReceipt(run) => {
                self.deliver((connection, run), true, messages, now, |_| ())?
            }
            FromGuest::Returned(session) => {
                client.tell(Event::Returned { session, message: messages.message()?.view().to_shared() });
            }
            FromGuest::Cancelled(session, consumer) => {
                client.tell(Event::ConsumerCancelled { session, consumer })
            }
            FromGuest::Drained(session, consumer) => client.end_drain(session, consumer),
            FromGuest::Failed(why) => client.lose(place, &why),
        }
        Ok(())
    }
}
