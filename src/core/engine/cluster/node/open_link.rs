//! The receiving end of the link to another node, which the cluster layer drives. It passes each record to the part
//! that handles it.

use super::Parts;
use crate::cluster::context::Node;
use crate::cluster::link::Fate;
use crate::cluster::link::figures::take_figures;
use crate::cluster::link::mailbox::Outcome;
use crate::cluster::link::peer::{Peer, Ping};
use crate::cluster::link::responses::Responses;
use crate::cluster::serving::Serving;
use crate::cluster::wire::{Reader, Record};
use crate::model::Place;
use bytes::Bytes;
use fairlead_cluster_api::{Link, LinkEnd, NodeId, RunId, Unreadable};
use fairlead_kernel::Time;
use fairlead_kernel::effect::DeliveryBatch;
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// A link as the cluster layer has it.
pub(crate) struct OpenLink {
    own: Node,
    parts: Arc<Parts>,
    node: NodeId,
    run: RunId,
    peer: Arc<Peer>,
    /// `None` when the link is closed. Rank: above the topology writer.
    serving: Mutex<Option<Serving>>,
    /// Memory for deliveries that arrive. Rank: below `serving`.
    arrived: Mutex<DeliveryBatch>,
}

impl OpenLink {
    pub(crate) fn new(own: &Node, parts: &Arc<Parts>, run: RunId) -> OpenLink {
        let Node { services, cluster } = own;
        let nodes = cluster.nodes();
        // A link is opened only to a run that the map has.
        let node = nodes.runs.get(&run).copied().unwrap_or(NodeId(0));
        let peer = Arc::new(Peer::new(Place::Node(node), nodes.name_of(node), services.runtime().memory()));
        cluster.links.change_nodes(|nodes| drop(nodes.peers.insert(peer.place, Arc::clone(&peer))));
        parts.replicas.link_opened(run, &peer);
        OpenLink {
            own: own.clone(),
            parts: Arc::clone(parts),
            node,
            run,
            serving: Mutex::new(Some(Serving::new(services, &parts.server, &peer, None))),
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
        let OpenLink { own: Node { services, cluster }, parts, peer, .. } = self;
        match record {
            Record::Publish(_)
            | Record::Relay(_)
            | Record::Ping
            | Record::Open { .. }
            | Record::ToGuest(..)
            | Record::Call(..) => serving.take(record, messages, now)?,
            Record::Pong
            | Record::Confirmed { .. }
            | Record::Duplicate(_)
            | Record::Refused(..)
            | Record::Shortage(..)
            | Record::Room(_)
            | Record::FromGuest(..)
            | Record::Return(..) => {
                Responses { services, links: &cluster.links, peer, arrived: &mut self.arrived.lock() }
                    .take(record, messages, now)?
            }
            Record::Figures(figures, deleted) => {
                take_figures(services, &figures);
                services.queues().deleted_queue_traffic().set_deleted_traffic(self.node, *deleted);
            }
            Record::Alarm(alarm) => peer.set_alarm(cluster.nodes().names.get(&self.node).cloned().zip(alarm)),
            Record::DiskStalled(is_stalled) => peer.set_stalled(is_stalled),
            Record::DiskFull(is_full) => peer.set_full(is_full),
            Record::DiskCredit(credit) => peer.set_disk_credit(credit),
            Record::Addresses(addresses) => peer.addresses.lock().received = addresses,
            Record::Digests(digests) => peer.digests.lock().received = Some(digests),
            Record::Group(group, message) => {
                parts.replicas.receive(&self.own, (self.run, peer), (group, message), messages)?
            }
        }
        Ok(())
    }

    fn take_all(&self, mut records: Reader<'_>) -> Result<(), Unreadable> {
        let mut serving = self.serving.lock();
        let Some(serving) = serving.as_mut() else { return Ok(()) };
        let now = self.own.services.clock().now();
        while !records.rest.is_empty() {
            let (record, messages) = records.record()?;
            self.take(serving, record, messages, now)?;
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
        self.take_all(Reader::new(frame))
    }

    fn receive_shared(&self, frame: &Bytes) -> Result<(), Unreadable> {
        self.take_all(Reader::sharing(frame))
    }

    fn close(&self, end: LinkEnd) {
        let OpenLink { own: Node { services, cluster }, parts, peer, run, .. } = self;
        let serving = self.serving.lock().take();
        cluster.links.change_nodes(|nodes| {
            nodes.peers.retain(|_, other| !Arc::ptr_eq(other, peer));
            if end == LinkEnd::PeerEnded {
                nodes.ended.insert(self.node, *run);
            }
        });
        parts.replicas.link_closed(*run);
        let (Some(serving), Some(mut state)) = (serving, peer.close(end)) else { return };
        peer.set_alarm(None);
        let now = services.clock().now();
        serving.end(now);
        cluster.links.conclude(services, state.unconfirmed.take(0..=u64::MAX), Fate::Unknown(end), now);
        state.clients.values().for_each(|client| client.lose(peer.place, &peer.away()));
        state.silent.into_publishes().report_loss(services, &peer.away());
        for ping in &state.pings {
            if let Ping::Request(mailbox) = ping {
                mailbox.put(Outcome::Lost);
            }
        }
        state.paused.wake_all();
    }
}
