//! Receives publishes that another node has routed to this node's queues, or has relayed to this node as the
//! sequencer.
//!
//! One internal connection handles them all, so their confirms wait for the disk and for flow thresholds like
//! a client's confirms. Credit is returned to the other node only while this node would accept input from its
//! own publishers.

use crate::cluster::client::Client;
use crate::cluster::client::context::ClientContext;
use crate::cluster::link::peer::{CREDIT_BATCH, Peer};
use crate::cluster::wire::{Reader, Record, Shortage, unreadable};
use crate::model::DEFAULT_HOST;
use crate::services::Services;
use crate::session::{Caller, Connection, Role, RoutedTargets, UNNAMED_SESSION};
use crate::transaction::{PreparedParts, SettlementsByQueue};
use fairlead_cluster_api::Unreadable;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::session::{Event, Publish, Verdict};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::sync::Arc;
use std::task::Context;

/// How the publishes of a record find their queues.
#[derive(Clone, Copy)]
pub(crate) enum Routing<'a> {
    /// The other node has found these.
    Done(&'a RoutedTargets),
    /// This node routes them in that virtual host.
    In(&'a str),
}

pub(crate) struct Intake {
    connection: Connection,
    /// Bytes for which the other node has not got credit back.
    taken: u64,
}

impl Intake {
    pub(crate) fn new(
        services: &Arc<Services>,
        clients: &Arc<ClientContext>,
        group: Option<GroupId>,
    ) -> Intake {
        // For publishes that are routed already, any virtual host will do.
        let role = Role::Forwarded { actor: None, is_restricted: false, group };
        let caller = Caller::internal(services, services.hosts().host(DEFAULT_HOST), role, None);
        let client = Client::new(clients, caller.outbox(), None);
        let mut connection = Connection::new(caller, client);
        connection.report_duplicates();
        Intake { connection, taken: 0 }
    }

    pub(crate) fn publish(
        &mut self,
        peer: &Peer,
        messages: Reader<'_>,
        routing: Routing<'_>,
        now: Time,
    ) -> Result<(), Unreadable> {
        self.taken += messages.rest.len() as u64;
        let mut events = Vec::new();
        messages.publishes(UNNAMED_SESSION, false, |publishes| {
            match routing {
                Routing::Done(targets) => {
                    check_targets(targets, publishes)?;
                    self.connection.publishing().publish_routed(publishes, targets, now, &mut events);
                }
                Routing::In(host) => self.route(host, publishes, now, &mut events),
            }
            report_shortages(peer, publishes, &events);
            Ok(())
        })??;
        self.connection.tell_confirms(&mut events);
        events.iter().for_each(|event| self.send_confirm(peer, event));
        if self.owes_room() {
            peer.wake_with(|_| ());
        }
        Ok(())
    }

    /// Adds the record's publishes and these deliveries to the parts of a transaction.
    pub(crate) fn prepare(
        &mut self,
        parts: &mut PreparedParts,
        accepted: SettlementsByQueue,
        (messages, targets): (Reader<'_>, &RoutedTargets),
        now: Time,
    ) -> Result<Result<(), Refusal>, Unreadable> {
        self.taken += messages.rest.len() as u64;
        messages.publishes(SessionId(1), true, |publishes| {
            check_targets(targets, publishes)?;
            Ok(self.connection.routed_transacting().prepare(parts, accepted, (publishes, targets), now))
        })?
    }

    fn route(&mut self, host: &str, publishes: &[Publish<'_>], now: Time, events: &mut Vec<Event>) {
        let Some(host) = self.connection.caller().services().hosts().host(host) else {
            for number in publishes.iter().filter_map(|publish| publish.confirm) {
                events.push(Event::Confirmed {
                    session: UNNAMED_SESSION,
                    from: number,
                    to: number,
                    accepted: false,
                });
            }
            return;
        };
        let before = self.connection.caller().host().cloned();
        self.connection.enter_host(host, now);
        self.connection.publishing().publish_relayed(publishes, now, events);
        before.into_iter().for_each(|host| self.connection.enter_host(host, now));
    }

    fn owes_room(&self) -> bool {
        self.taken >= CREDIT_BATCH
    }

    /// Send late confirms, and credit. After an alarm, the janitor has this called again.
    pub(crate) fn poll(&mut self, peer: &Peer, context: &mut Context<'_>) {
        while self.connection.poll_filled(context).is_ready() {
            self.connection.next_event().inspect(|event| self.send_confirm(peer, event));
        }
        if self.owes_room()
            && self.connection.caller().services().runtime().pressure().reason().is_none()
            && self.connection.poll_caught_up(context).is_ready()
        {
            peer.send(Record::Room(std::mem::take(&mut self.taken)));
        }
    }

    fn send_confirm(&self, peer: &Peer, event: &Event) {
        let runtime = self.connection.caller().services().runtime();
        peer.send(match *event {
            Event::Confirmed { from, to, accepted, .. } => Record::Confirmed { from, to, accepted },
            Event::Verdict { number, verdict: Verdict::Duplicate, .. } => Record::Duplicate(number),
            Event::Verdict { number, verdict: Verdict::Refused(ref refusal), .. }
                if runtime.has_format_17() =>
            {
                let Some(shortage) = Shortage::from_refusal(refusal) else { return };
                Record::Shortage(number, shortage)
            }
            _ => return,
        });
    }
}

/// Notifies the sessions whose publishes without confirms this node has refused for its own shortage.
fn report_shortages(peer: &Peer, publishes: &[Publish<'_>], events: &[Event]) {
    for event in events {
        if let Event::PublishRefused { session, refusal } = event
            && let Some(shortage) = Shortage::from_refusal(refusal)
            && let Some(publish) = publishes.iter().find(|it| it.session == *session)
        {
            peer.send(Record::Refused(publish.message.publisher, *session, shortage));
        }
    }
}

fn check_targets(targets: &RoutedTargets, publishes: &[Publish<'_>]) -> Result<(), Unreadable> {
    let is_missing =
        targets.iter().flat_map(|(_, ranges)| ranges).any(|range| range.end as usize > publishes.len());
    if is_missing { Err(unreadable("a queue refers to a missing message")) } else { Ok(()) }
}
