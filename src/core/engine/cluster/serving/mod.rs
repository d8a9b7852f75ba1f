//! Executes what another node asks of this node's queues, or of a group that this node leads.
//!
//! - `guest`: forwarded connections of the other node's clients
//! - `intake`: publishes that the other node has routed or relayed
//! - `calls`: operator requests

mod calls;
pub(super) mod guest;
mod intake;

use crate::cluster::backup::participant::Participant;
use crate::cluster::client::context::ClientContext;
use crate::cluster::link::peer::Peer;
use crate::cluster::moving::check_flushed;
use crate::cluster::moving::copy::execute_copy;
use crate::cluster::transaction::follow_up::is_closed_here;
use crate::cluster::transaction::held_parts::pending_write;
use crate::cluster::wire::calls::{Call, Returned};
use crate::cluster::wire::step::{Part, Step, StepAnswer};
use crate::cluster::wire::{Reader, Record, ToGuest, unreadable};
use crate::services::Services;
use crate::session::Role;
use crate::transaction::{PreparedParts, SettlementsByQueue};
use calls::PendingReturns;
use fairlead_cluster_api::Unreadable;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::refusal::{Refusal, Unavailable};
use fairlead_kernel::session::SessionEnd;
use fairlead_kernel::{ConnectionId, QueueId, Sequence, Time};
use guest::Guest;
use intake::{Intake, Routing};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Context;

/// The parts of this node that execute requests from links.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) clients: Arc<ClientContext>,
    pub(crate) backup: Arc<Participant>,
}

/// The serving side of one link.
pub(crate) struct Serving {
    services: Arc<Services>,
    server: Server,
    /// Takes the responses.
    peer: Arc<Peer>,
    /// `None` means this node's own queues.
    group: Option<GroupId>,
    intake: Intake,
    guests: BTreeMap<ConnectionId, Guest>,
    /// The only guest that keeps the buffers of its outbox.
    last_sender: Option<ConnectionId>,
    returns: PendingReturns,
    /// What the guests of a group have delivered since [`Serving::take_delivered`].
    delivered: Vec<(QueueId, Sequence)>,
}

impl Serving {
    pub(crate) fn new(
        services: &Arc<Services>,
        server: &Server,
        peer: &Arc<Peer>,
        group: Option<GroupId>,
    ) -> Serving {
        Serving {
            services: Arc::clone(services),
            server: server.clone(),
            peer: Arc::clone(peer),
            group,
            intake: Intake::new(services, &server.clients, group),
            guests: BTreeMap::new(),
            last_sender: None,
            returns: PendingReturns::default(),
            delivered: Vec::new(),
        }
    }

    pub(crate) fn take(&mut self, record: Record, messages: Reader<'_>, now: Time) -> Result<(), Unreadable> {
        let Serving { services, server, peer, group, intake, guests, returns, delivered, .. } = self;
        let cluster = &server.clients.cluster;
        match record {
            Record::Publish(targets) => intake.publish(peer, messages, Routing::Done(&targets), now)?,
            Record::Relay(host) => intake.publish(peer, messages, Routing::In(&host), now)?,
            Record::Ping => drop(peer.send(Record::Pong)),
            Record::Open { connection, host, actor, restricted } => {
                let role = Role::Forwarded { actor, is_restricted: restricted, group: *group };
                guests.insert(
                    connection,
                    Guest::new(services, &server.clients, peer, (connection, &host), role),
                );
            }
            Record::ToGuest(connection, message) => {
                let ends = matches!(message, ToGuest::End(_));
                if let Some(guest) = guests.get_mut(&connection) {
                    guest.take(message, messages, now)?;
                    delivered.extend(guest.take_delivered());
                }
                if ends {
                    guests.remove(&connection);
                }
                self.note_sender(connection);
            }
            Record::Call(number, Call::Transaction(step)) => self.take_step(number, step, messages, now)?,
            Record::Call(number, Call::Backup(backup, step)) => {
                let backup = Some(Box::new(server.backup.take((services, cluster), backup, step)));
                peer.send(Record::Return(number, Ok(Returned { backup, ..Returned::default() })));
            }
            Record::Call(number, Call::Copy(step)) if group.is_some() => {
                let result = execute_copy(&step, services, messages, now)?;
                peer.send(Record::Return(number, result.map(|()| Returned::default())));
            }
            Record::Call(number, Call::Flush(queue)) => {
                let result = check_flushed(cluster, services, queue);
                peer.send(Record::Return(number, result.map(|()| Returned::default())));
            }
            Record::Call(number, call) => returns.call(services, peer, number, call),
            _ => return Err(unreadable("expected a request")),
        }
        Ok(())
    }

    /// Executes a step of a transaction on this node's own queues. A success is reported when it is on disk.
    fn take_step(
        &mut self,
        call: u64,
        step: Step,
        messages: Reader<'_>,
        now: Time,
    ) -> Result<(), Unreadable> {
        let (services, clients) = (Arc::clone(&self.services), Arc::clone(&self.server.clients));
        let result =
            match step {
                Step::Prepare(part) => {
                    let decider = part.decider.ok_or_else(|| unreadable("a node's part has no decider"))?;
                    clients
                        .transactions
                        .held
                        .prepare(&services, part.number, decider, |parts| {
                            self.prepare(parts, *part, messages, now)
                        })?
                        .map(|()| None)
                }
                Step::Finish(number, verdict) => {
                    clients.transactions.held.finish(&services, number, verdict);
                    Ok(None)
                }
                Step::IsOpen(number) => Ok(is_closed_here(&clients.cluster, &clients.transactions, number)
                    .then_some(StepAnswer::Closed)),
                _ => return Err(unreadable("expected a step for a node")),
            };
        match result {
            Ok(None) => self.returns.add(&self.peer, call, pending_write(&services, 0)),
            other => drop(self.peer.send(Record::Return(call, other.map(Returned::of_step)))),
        }
        Ok(())
    }

    /// Adds a part to `parts`. It is refused if one of its deliveries was requeued, because another consumer may have that message now.
    pub(crate) fn prepare(
        &mut self,
        parts: &mut PreparedParts,
        part: Part,
        messages: Reader<'_>,
        now: Time,
    ) -> Result<Result<(), Refusal>, Unreadable> {
        let (connection, session) = part.client;
        let (accepted, had_all) = match self.guests.get_mut(&connection) {
            Some(guest) => guest.take_accepted(session, part.accepted, now),
            None => (SettlementsByQueue::new(), part.accepted.is_empty()),
        };
        let result = self.intake.prepare(parts, accepted, (messages, &part.targets), now)?;
        Ok(if had_all { result } else { Err(Unavailable::Requeued.into()) })
    }

    /// Sends late confirms, credit and the results of calls.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) {
        self.intake.poll(&self.peer, context);
        self.returns.poll(&self.peer, context);
    }

    /// Sends the output of guests. Deliveries stay in their outboxes while frames wait, but one guest has its
    /// turn in any case.
    pub(crate) fn send_ready(&mut self) {
        while let Some((connection, unsent)) =
            self.peer.with(|state| Some((state.ready.pop_front()?, state.frames.full_bytes()))).flatten()
        {
            if let Some(guest) = self.guests.get_mut(&connection) {
                guest.send(self.services.clock().now());
                self.delivered.extend(guest.take_delivered());
            }
            self.note_sender(connection);
            if unsent > 0 {
                break;
            }
        }
    }

    /// Frees the buffers of the guest that has sent before this one. Unlike a client, a guest has no idle timer.
    fn note_sender(&mut self, connection: ConnectionId) {
        let before = self.last_sender.replace(connection).filter(|before| *before != connection);
        if let Some(guest) = before.and_then(|before| self.guests.get_mut(&before)) {
            guest.connection().free_output_buffers();
        }
    }

    pub(crate) fn has_guests(&self) -> bool {
        !self.guests.is_empty()
    }

    pub(crate) fn guest(&mut self, connection: ConnectionId) -> Option<&mut Guest> {
        self.guests.get_mut(&connection)
    }

    /// The highest sequences that guests have delivered from the queues of a group since the last call.
    pub(crate) fn take_delivered(&mut self) -> std::vec::Drain<'_, (QueueId, Sequence)> {
        self.delivered.drain(..)
    }

    /// Ends all guests, which return their deliveries.
    pub(crate) fn end(mut self, now: Time) {
        // What the first guest returns must not go to the second.
        self.guests.values_mut().for_each(Guest::leave);
        // The failure of a node or a link is not a failed delivery.
        self.guests.values_mut().for_each(|guest| guest.end(SessionEnd::InOrder, now));
    }
}
