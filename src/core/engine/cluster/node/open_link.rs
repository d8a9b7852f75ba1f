//! The link to another node. It carries all traffic of a connection with that node, in order.
//!
//! - `wire`, `forms`, `statistics`, `frames`: records, their contents, and the frames that carry them
//! - `peer`: the sending end, which all tasks use
//! - `serving`, `responses`: handle the requests and the responses that arrive
//! - `guest`: forwarded connections of the other node's clients
//! - `intake`: publishes that the other node has routed or relayed
//! - `calls`: operator requests, and the exchange of queue statistics
//!
//! This file implements the receiving end, which the cluster layer drives.

use super::Node;
use crate::cluster::Cluster;
use crate::cluster::client::publish::tell_confirms;
use crate::cluster::link::mailbox::Outcome;
use crate::cluster::link::peer::{Peer, Unconfirmed};
use crate::cluster::link::responses::Responses;
use crate::cluster::serving::Serving;
use crate::cluster::serving::calls::take_figures;
use crate::cluster::wire::{Reader, Record};
use crate::model::Place;
use crate::services::Services;
use bytes::Bytes;
use fairlead_cluster_api::{Link, LinkEnd, NodeId, RunId, Unreadable};
use fairlead_kernel::Time;
use fairlead_kernel::effect::DeliveryBatch;
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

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
    node: NodeId,
    run: RunId,
    peer: Arc<Peer>,
    /// `None` when the link is closed. Rank: above the topology writer.
    serving: Mutex<Option<Serving>>,
    /// Memory for deliveries that arrive. Rank: below `serving`.
    arrived: Mutex<DeliveryBatch>,
}

impl OpenLink {
    pub(crate) fn new(services: &Arc<Services>, cluster: &Arc<Cluster>, run: RunId) -> OpenLink {
        let nodes = cluster.nodes.load();
        // A link is opened only to a run that the map has.
        let node = nodes.runs.get(&run).copied().unwrap_or(NodeId(0));
        let peer =
            Arc::new(Peer::new(Place::Node(node), nodes.names.get(&node).cloned().unwrap_or_default()));
        peer.set_format(nodes.format);
        cluster.change_nodes(|nodes| drop(nodes.peers.insert(peer.place, Arc::clone(&peer))));
        cluster.groups.link_opened(run, &peer);
        OpenLink {
            services: Arc::clone(services),
            cluster: Arc::clone(cluster),
            node,
            run,
            serving: Mutex::new(Some(Serving::new(services, cluster, &peer, None))),
            peer,
            arrived: Mutex::default(),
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
            Record::Publish(_)
            | Record::Relay(_)
            | Record::Ping
            | Record::Open { .. }
            | Record::ToGuest(..)
            | Record::Call(..) => serving.take(record, messages, now)?,
            Record::Pong
            | Record::Confirmed { .. }
            | Record::Room(_)
            | Record::FromGuest(..)
            | Record::Return(..) => Responses { services, cluster, peer, arrived: &mut self.arrived.lock() }
                .take(record, messages, now)?,
            Record::Figures(figures, deleted) => {
                take_figures(services, &figures);
                services.queues().deleted_queue_traffic().set_deleted_traffic(self.node, *deleted);
            }
            Record::Alarm(alarm) => {
                peer.set_alarm(cluster.nodes.load().names.get(&self.node).cloned().zip(alarm))
            }
            Record::Addresses(addresses) => peer.addresses.lock().received = addresses,
            Record::Digests(digests) => peer.digests.lock().received = Some(digests),
            Record::Group(group, message) => {
                let node = Node { services: Arc::clone(services), cluster: Arc::clone(cluster) };
                cluster.groups.receive(&node, (self.run, peer), (group, message), messages)?
            }
        }
        Ok(())
    }
}

impl Link for OpenLink {
    fn poll_frame(&self, context: &mut Context<'_>) -> Poll<Bytes> {
        let mut serving = self.serving.lock();
        let Some(serving) = serving.as_mut() else { return Poll::Pending };
        serving.poll(context);
        loop {
            serving.send_ready();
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
                nodes.ended.insert(self.node, *run);
            }
        });
        cluster.groups.link_closed(*run);
        let (Some(serving), Some(state)) = (serving, peer.close()) else { return };
        peer.set_alarm(None);
        let now = services.clock().now();
        serving.end(now);
        cluster.conclude(services, state.unconfirmed.into_values().collect(), Fate::Unknown(end), now);
        state.clients.values().for_each(|client| client.lose(peer.place, &peer.away()));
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
