//! The link to another node. It carries all traffic of a connection with that node, in order.
//!
//! - `wire`, `forms`, `statistics`, `frames`: records, their contents, and the frames that carry them
//! - `peer`: the sending end, which all tasks use
//! - `guest`: forwarded connections of the other node's clients
//! - `intake`: publishes that the other node has routed or relayed
//! - `calls`: operator requests, and the exchange of queue statistics
//!
//! This file implements the receiving end, which the cluster layer drives.

pub(crate) mod calls;
pub(crate) mod forms;
mod frames;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
#[cfg(test)]
mod golden;
pub(crate) mod guest;
pub(crate) mod intake;
pub(crate) mod peer;
mod statistics;
pub(crate) mod wire;

use crate::cluster::Cluster;
use crate::cluster::client::mailbox::{Mailbox, Outcome};
use crate::cluster::client::publish::tell_confirms;
use crate::cluster::link::peer::{Peer, Unconfirmed};
use crate::queue::KEEP;
use crate::services::Services;
use crate::session::Role;
use bytes::Bytes;
use calls::PendingReturns;
use fairlead_cluster_api::{Link, LinkEnd, NodeId, RunId, Unreadable};
use fairlead_kernel::effect::{DeliveryBatch, Run};
use fairlead_kernel::session::{Event, SessionEnd};
use fairlead_kernel::{ConnectionId, Time};
use guest::Guest;
use intake::{Intake, Routing};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use wire::{FromGuest, Reader, Record, ToGuest};

/// What has become of a message that was sent to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Taken,
    Refused,
    /// The link has ended before the answer.
    Unknown(LinkEnd),
}

/// A link as the cluster layer has it.
pub(crate) struct OpenLink {
    services: Arc<Services>,
    cluster: Arc<Cluster>,
    run: RunId,
    peer: Arc<Peer>,
    /// `None` when the link is closed. Rank: above the topology writer.
    serving: Mutex<Option<Serving>>,
}

/// What this node does for the other one.
struct Serving {
    intake: Intake,
    guests: BTreeMap<ConnectionId, Guest>,
    returns: PendingReturns,
    /// Memory for deliveries that arrive.
    arrived: DeliveryBatch,
}

impl OpenLink {
    pub(crate) fn new(services: &Arc<Services>, cluster: &Arc<Cluster>, run: RunId) -> OpenLink {
        let nodes = cluster.nodes.load();
        // A link is opened only to a run that the map has.
        let node = nodes.runs.get(&run).copied().unwrap_or(NodeId(0));
        let peer = Arc::new(Peer::new(node, nodes.names.get(&node).cloned().unwrap_or_default()));
        peer.set_format(nodes.format);
        cluster.change_nodes(|nodes| drop(nodes.peers.insert(node, Arc::clone(&peer))));
        let serving = Serving {
            intake: Intake::new(services, cluster),
            guests: BTreeMap::new(),
            returns: PendingReturns::default(),
            arrived: DeliveryBatch::default(),
        };
        OpenLink {
            services: Arc::clone(services),
            cluster: Arc::clone(cluster),
            run,
            peer,
            serving: Mutex::new(Some(serving)),
        }
    }

    fn take(
        &self,
        serving: &mut Serving,
        record: Record,
        messages: Reader<'_>,
        now: Time,
    ) -> Result<(), Unreadable> {
        let OpenLink { services, cluster, peer, .. } = self;
        match record {
            Record::Publish(targets) => {
                serving.intake.publish(peer, messages, Routing::Done(&targets), now)?
            }
            Record::Relay(host) => serving.intake.publish(peer, messages, Routing::In(&host), now)?,
            Record::Ping => drop(peer.send(Record::Pong)),
            Record::Pong => {
                peer.with(|state| state.pings.pop_front()).flatten().inspect(|it| it.put(Outcome::Again));
            }
            Record::Confirmed { from, to, accepted } => {
                let range = from..=to.max(from);
                let confirmed = peer
                    .with(|state| state.unconfirmed.extract_if(range, |_, _| true).map(|it| it.1).collect());
                cluster.conclude(
                    services,
                    confirmed.unwrap_or_default(),
                    if accepted { Fate::Taken } else { Fate::Refused },
                    now,
                );
                if !peer.has_credit() {
                    cluster.send_departures(services, now);
                }
            }
            Record::Room(bytes) => {
                peer.make_room(bytes);
                cluster.send_departures(services, now);
            }
            Record::Open { connection, host, actor, restricted } => {
                let guest = Guest::new(
                    services,
                    cluster,
                    peer,
                    (connection, &host),
                    Role::Forwarded { actor, is_restricted: restricted },
                );
                serving.guests.insert(connection, guest);
            }
            Record::ToGuest(connection, message) => {
                let ends = matches!(message, ToGuest::End(_));
                if let Some(guest) = serving.guests.get_mut(&connection) {
                    guest.take(message, messages, now)?;
                }
                if ends {
                    serving.guests.remove(&connection);
                }
            }
            Record::FromGuest(connection, message) => {
                // The guest of a connection that has ended returns these deliveries itself.
                if let Some(mailbox) = peer.with(|state| state.clients.get(&connection).cloned()).flatten() {
                    self.tell_client(&mailbox, message, messages, &mut serving.arrived, now)?;
                }
            }
            Record::Figures(figures, deleted) => {
                calls::take_figures(services, &figures);
                services.queues().deleted_queue_traffic().set_deleted_traffic(peer.node, *deleted);
            }
            Record::Call(number, call) => serving.returns.call(services, peer, number, call),
            Record::Return(number, result) => {
                // The caller may have given up.
                peer.with(|state| state.calls.remove(&number)).flatten().map(|caller| caller.send(result));
            }
        }
        Ok(())
    }

    fn tell_client(
        &self,
        mailbox: &Mailbox,
        message: FromGuest,
        mut messages: Reader<'_>,
        batch: &mut DeliveryBatch,
        now: Time,
    ) -> Result<(), Unreadable> {
        match message {
            FromGuest::Reply(session, answer) => mailbox.answer(session, answer),
            FromGuest::Attached(slot) => *mailbox.slot.lock() = Some(slot),
            FromGuest::Again => mailbox.put(Outcome::Again),
            FromGuest::Deliveries(run) => {
                batch.clear(KEEP);
                batch.begin(Run { count: 0, cost: 0, ..run });
                // Only the sum of the costs matters: the queue gets it back as credit.
                let mut cost = run.cost;
                for left in (1..=u64::from(run.count)).rev() {
                    let share = u32::try_from(cost / left).unwrap_or(u32::MAX);
                    cost -= u64::from(share);
                    messages.delivery(&run, now, |delivery| batch.push_remote(delivery, share))?;
                }
                mailbox.deliver(batch, run.consumer.is_none());
            }
            FromGuest::Returned(session) => {
                mailbox.tell(Event::Returned { session, message: messages.message()?.view().to_shared() });
            }
            FromGuest::Cancelled(session, consumer) => {
                mailbox.tell(Event::ConsumerCancelled { session, consumer })
            }
            FromGuest::Failed(why) => mailbox.lose(self.peer.node, &why),
        }
        Ok(())
    }
}

impl Link for OpenLink {
    fn poll_frame(&self, context: &mut Context<'_>) -> Poll<Bytes> {
        let mut serving = self.serving.lock();
        let Some(serving) = serving.as_mut() else { return Poll::Pending };
        serving.intake.poll(&self.peer, context);
        serving.returns.poll(&self.peer, context);
        loop {
            // Deliveries stay in their guests' outboxes while frames wait, but one guest has its turn in any case.
            while let Some((connection, unsent)) =
                self.peer.with(|state| Some((state.ready.pop_front()?, state.frames.full_bytes()))).flatten()
            {
                if let Some(guest) = serving.guests.get_mut(&connection) {
                    guest.send(self.services.clock().now());
                }
                if unsent > 0 {
                    break;
                }
            }
            if let Some(frame) = ready!(self.peer.poll_frame(context)) {
                return Poll::Ready(frame);
            }
        }
    }

    fn receive(&self, frame: &[u8]) -> Result<(), Unreadable> {
        let mut serving = self.serving.lock();
        let Some(serving) = serving.as_mut() else { return Ok(()) };
        let (mut records, now) = (Reader::new(frame), self.services.clock().now());
        while !records.rest.is_empty() {
            let (record, messages) = records.record()?;
            self.take(serving, record, messages, now)?;
        }
        Ok(())
    }

    fn close(&self, end: LinkEnd) {
        let OpenLink { services, cluster, peer, run, .. } = self;
        let serving = self.serving.lock().take();
        cluster.change_nodes(|nodes| {
            nodes.peers.retain(|_, other| !Arc::ptr_eq(other, peer));
            if end == LinkEnd::PeerEnded {
                nodes.ended.insert(peer.node, *run);
            }
        });
        let (Some(mut serving), Some(state)) = (serving, peer.close()) else { return };
        let now = services.clock().now();
        // What the first guest returns must not go to the second.
        serving.guests.values_mut().for_each(Guest::leave);
        // The failure of a node or a link is not a failed delivery.
        serving.guests.values_mut().for_each(|guest| guest.end(SessionEnd::InOrder, now));
        cluster.conclude(services, state.unconfirmed.into_values().collect(), Fate::Unknown(end), now);
        state.clients.values().for_each(|mailbox| mailbox.lose(peer.node, &peer.away()));
        state.pings.iter().for_each(|mailbox| mailbox.put(Outcome::Lost));
        state.paused.into_values().for_each(Waker::wake);
    }
}

impl Cluster {
    /// Act on what has become of messages that were sent to one node.
    pub(crate) fn conclude(&self, services: &Services, messages: Vec<Unconfirmed>, fate: Fate, now: Time) {
        let mut departures = Vec::new();
        let confirms = messages.into_iter().filter_map(|message| match message {
            Unconfirmed::Publish(confirm, durable) => {
                // A queue that has gone with its run counts as deleted just after it got the message.
                let deleted = fate == Fate::Unknown(LinkEnd::PeerEnded) && !durable;
                confirm.conclude(fate == Fate::Taken || deleted)
            }
            Unconfirmed::Departure(departure) => {
                departures.push(*departure);
                None
            }
        });
        tell_confirms(services, confirms);
        self.conclude_departures(services, departures, fate, now);
    }
}
