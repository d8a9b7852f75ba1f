//! What this node's clients have in a group: sessions, consumers, credit and deliveries. The ledger follows
//! the records that cross the group link, so that a new leader can restore it all.

use crate::cluster::request::has_reply;
use crate::cluster::wire::group::{ConsumerClaim, GuestClaim};
use crate::cluster::wire::held::{Removal, is_browsed};
use crate::cluster::wire::{FromGuest, Record, ToGuest};
use crate::services::Services;
use fairlead_kernel::effect::Run;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Delivery, Reply, Request, Unsettled};
use fairlead_kernel::{ConnectionId, ConsumerId, QueueId, Sequence, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Ledger {
    guests: BTreeMap<ConnectionId, GuestClaim>,
    /// Guests whose end is not committed yet.
    ending: BTreeSet<ConnectionId>,
}

impl Ledger {
    pub(crate) fn claims(&self) -> BTreeMap<ConnectionId, GuestClaim> {
        self.guests.clone()
    }

    /// The connections that hold deliveries.
    pub(crate) fn holders(&self) -> BTreeSet<ConnectionId> {
        self.guests
            .iter()
            .filter(|(_, guest)| !guest.held.is_empty())
            .map(|(connection, _)| *connection)
            .collect()
    }

    /// Notes a record that is about to be sent. Returns whether the claims now stand in for it, so that it is
    /// never resent.
    pub(crate) fn absorb(&mut self, record: &Record) -> bool {
        let (connection, message) = match record {
            Record::Open { connection, host, actor, restricted } => {
                let (sessions, consumers, held) = Default::default();
                let guest = GuestClaim {
                    host: Arc::clone(host),
                    actor: actor.clone(),
                    restricted: *restricted,
                    is_leaving: false,
                    sessions,
                    consumers,
                    held,
                };
                self.guests.insert(*connection, guest);
                self.ending.remove(connection);
                return true;
            }
            Record::ToGuest(connection, message) => (connection, message),
            _ => return false,
        };
        let Some(guest) = self.guests.get_mut(connection) else { return !expects_answer(record) };
        match message {
            ToGuest::Request { session, request: Request::SetSessionWindow { window }, .. } => {
                guest.sessions.entry(*session).or_default().window = *window
            }
            ToGuest::Request { request: Request::Grant { consumer, messages, bytes }, .. } => {
                if let Some(ConsumerClaim { credit, .. }) = guest.consumers.get_mut(consumer) {
                    credit.0 = credit.0.zip(*messages).map(|(left, more)| left.saturating_add(more));
                    credit.1 = credit.1.zip(*bytes).map(|(left, more)| left.saturating_add(more));
                }
            }
            ToGuest::Request { request: Request::SetCredit { consumer, limit, drain }, .. } => {
                if let Some(claim) = guest.consumers.get_mut(consumer) {
                    let counted = claim.counted.get_or_insert_default();
                    (counted.limit, counted.drain) = (*limit, *drain);
                }
            }
            ToGuest::Request { session, request: Request::KeepDeliveries { deliveries }, .. } => {
                guest.held.keep(*session, deliveries)
            }
            // A restored consumer starts with a whole transfer window.
            ToGuest::Credit(..) => {}
            ToGuest::Leave => guest.is_leaving = true,
            ToGuest::End(_) => {
                guest.is_leaving = true;
                self.ending.insert(*connection);
                return false;
            }
            ToGuest::Request { .. } | ToGuest::Transacted(_) | ToGuest::Branch(..) | ToGuest::Receipt(_) => {
                return false;
            }
        }
        true
    }

    /// Whether a record ends a guest that a newer one of the same connection has replaced.
    pub(crate) fn is_obsolete(&self, record: &Record) -> bool {
        matches!(record, Record::ToGuest(connection, ToGuest::End(_)) if !self.ending.contains(connection))
    }

    /// Notes that the group has committed a record.
    pub(crate) fn committed(&mut self, record: &Record) {
        match record {
            Record::ToGuest(connection, ToGuest::End(_)) if self.ending.remove(connection) => {
                drop(self.guests.remove(connection))
            }
            Record::ToGuest(
                connection,
                ToGuest::Request {
                    session,
                    request: Request::Settle { deliveries, .. } | Request::Modify { deliveries, .. },
                    ..
                },
            ) => {
                self.let_go((*connection, *session), deliveries);
            }
            Record::ToGuest(connection, ToGuest::Receipt(receipt)) => {
                self.let_go((*connection, receipt.session), &receipt.deliveries());
            }
            _ => {}
        }
    }

    pub(crate) fn let_go(
        &mut self,
        (connection, session): (ConnectionId, SessionId),
        deliveries: &[Unsettled],
    ) {
        if let Some(guest) = self.guests.get_mut(&connection) {
            let mut removal = Removal::new(&mut guest.held, session);
            deliveries.iter().for_each(|it| _ = removal.remove(it));
        }
    }

    /// Notes that a request has succeeded.
    pub(crate) fn answered(
        &mut self,
        services: &Services,
        (connection, session): (ConnectionId, SessionId),
        request: &Request,
        reply: &Reply,
    ) {
        let Some(guest) = self.guests.get_mut(&connection) else { return };
        match (request, reply) {
            (Request::Subscribe { consumer, queue, settings }, _) => {
                let queue = services
                    .hosts()
                    .host(&guest.host)
                    .and_then(|host| Some(host.topology().queue(queue)?.id()));
                let claim = ConsumerClaim {
                    session,
                    queue: queue.unwrap_or(QueueId(0)),
                    settings: (**settings).clone(),
                    since: services.clock().now(),
                    credit: (Some(0), Some(0)),
                    seen: if let Reply::Reading(start) = reply { *start } else { Sequence(0) },
                    counted: None,
                };
                guest.consumers.insert(*consumer, claim);
            }
            (Request::Unsubscribe { consumer }, _) => drop(guest.consumers.remove(consumer)),
            (Request::TakeCredit { consumer } | Request::Flush { consumer }, _) => {
                guest
                    .consumers
                    .get_mut(consumer)
                    .into_iter()
                    .for_each(|claim| claim.credit = (Some(0), Some(0)));
            }
            (Request::CloseSession { .. }, _) => {
                guest.sessions.remove(&session);
                guest.consumers.retain(|_, claim| claim.session != session);
                guest.held.take(session..=session);
            }
            (Request::EnsureQueue { name, settings }, _) if settings.exclusive.is_some() => {
                guest.sessions.entry(session).or_default().owned.insert(name.clone());
            }
            (Request::DeleteQueue { name, .. }, _) => {
                guest.sessions.entry(session).or_default().owned.remove(name);
            }
            (Request::Acquire { deliveries }, Reply::Acquired { sequences }) => {
                for (browsed, sequence) in
                    deliveries.iter().zip(sequences).filter_map(|(it, got)| Some((it, (*got)?)))
                {
                    guest.held.acquire(session, browsed, sequence);
                }
            }
            // `absorb`, `committed` and `delivered` follow those of these that change a claim.
            (
                stateless_request!()
                | settlement!()
                | Request::Grant { .. }
                | Request::SetCredit { .. }
                | Request::SetSessionWindow { .. }
                | Request::EnsureQueue { .. }
                | Request::Acquire { .. }
                | Request::Get { .. }
                | Request::Commit { .. }
                | Request::Branch { .. },
                _,
            ) => {}
        }
    }

    pub(crate) fn cancelled(&mut self, connection: ConnectionId, consumer: ConsumerId) {
        self.guests.get_mut(&connection).map(|guest| guest.consumers.remove(&consumer));
    }

    pub(crate) fn drained(&mut self, connection: ConnectionId, consumer: ConsumerId) {
        let claim = self.guests.get_mut(&connection).and_then(|guest| guest.consumers.get_mut(&consumer));
        if let Some(counted) = claim.and_then(|claim| claim.counted.as_mut()) {
            (counted.limit, counted.drain) = (counted.delivered, false);
        }
    }

    /// The responses that end all drains in progress.
    pub(crate) fn ends_of_drains(&self) -> Vec<Record> {
        let mut responses = Vec::new();
        for (connection, guest) in &self.guests {
            let draining = guest.consumers.iter().filter(|(_, it)| it.counted.is_some_and(|it| it.drain));
            responses.extend(
                draining.map(|(id, it)| Record::FromGuest(*connection, FromGuest::Drained(it.session, *id))),
            );
        }
        responses
    }

    /// Returns the function that notes each delivery of a run.
    pub(crate) fn delivered(
        &mut self,
        services: &Services,
        connection: ConnectionId,
        run: Run,
        needs_receipt: bool,
    ) -> impl FnMut(&Delivery<'_>) {
        let holder = run.consumer.filter(|_| !needs_receipt);
        let mut claims = self.guests.get_mut(&connection).map(|GuestClaim { consumers, held, .. }| {
            (held, run.consumer.and_then(|id| consumers.get_mut(&id)))
        });
        move |delivery| {
            let Some((held, consumer)) = &mut claims else { return };
            if run.acknowledge {
                held.insert(
                    run.session,
                    Unsettled { queue: run.queue, sequence: delivery.sequence, consumer: holder },
                );
            }
            let Some(ConsumerClaim { settings, credit, seen, counted, .. }) = consumer else { return };
            if is_browsed(delivery.sequence) {
                *seen = delivery.sequence;
            }
            if let Some(counted) = counted {
                counted.delivered = counted.delivered.wrapping_add(1);
            } else if settings.granted {
                let size = || services.readers().of(delivery.message.origin).size(&delivery.message);
                *credit = (
                    credit.0.map(|left| left.saturating_sub(1)),
                    credit.1.map(|left| left.saturating_sub(size())),
                );
            }
        }
    }

    /// Forgets all deliveries, because the group has requeued them.
    pub(crate) fn void_deliveries(&mut self) {
        self.guests.values_mut().for_each(GuestClaim::void);
    }
}

/// Whether the leader responds to a record with a reply or a return.
pub(crate) fn expects_answer(record: &Record) -> bool {
    match record {
        Record::ToGuest(_, ToGuest::Request { request, .. }) => has_reply(request),
        other => matches!(other, Record::Call(..)),
    }
}

/// Whether a request only gives something up. It can succeed without a leader, because the next leader
/// restores nothing that the ledger lacks.
pub(crate) fn only_gives_up(record: &Record) -> bool {
    let Record::ToGuest(_, ToGuest::Request { request, .. }) = record else { return false };
    matches!(
        request,
        Request::Unsubscribe { .. }
            | Request::CloseSession { .. }
            | Request::TakeCredit { .. }
            | Request::Flush { .. }
    )
}

/// The response to a request that has found no leader, or whose guest no leader knows.
pub(crate) fn refusal_of(record: &Record) -> Option<Record> {
    match record {
        Record::Call(number, _) => Some(Record::Return(*number, Err(Unavailable::Leader.into()))),
        Record::ToGuest(connection, ToGuest::Request { session, .. }) => {
            let answer =
                if only_gives_up(record) { Ok(Reply::Done) } else { Err(Unavailable::Leader.into()) };
            Some(Record::FromGuest(*connection, FromGuest::Reply(*session, answer)))
        }
        _ => None,
    }
}
