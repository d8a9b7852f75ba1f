//! Wires the parts together, and implements the interfaces that the rest of the broker and the cluster layer call.
//!
//! - `handle`, `operations`, `remote_queues`: the interfaces for the broker
//! - `application`, `open_link`: the interfaces for the cluster layer
//! - `follow`: applies changes of the metadata to the running broker
//! - `adoption`, `declared`, `duties`, `planning`, `replacement`: the proposals that no client causes

mod adoption;
mod application;
mod declared;
pub(super) mod duties;
mod follow;
pub(super) mod handle;
mod open_link;
mod operations;
mod planning;
mod remote_queues;
mod replacement;

use crate::cluster::client::context::ClientContext;
use crate::cluster::context::{Cluster, Node};
use crate::cluster::link::addresses::Addresses;
use crate::cluster::link::digests::Comparison;
use crate::cluster::map::adoption::Adoption;
use crate::cluster::replication::Replicas;
use crate::cluster::serving::Server;
use crate::cluster::settings::{NodeSettings, TICK};
use crate::store::RecoveredQueues;
use adoption::PendingAdoption;
use declared::Declaring;
use fairlead_kernel::Time;
use follow::Follower;
use parking_lot::Mutex;
use planning::Planning;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The reason given to publishers while their node may not route.
pub const CUT_OFF: &str = "cut off from the cluster";
/// The reason given to publishers while too much waits for another node.
const PEER_BEHIND: &str = "waiting for another node to accept messages";
/// Milliseconds between two ticks while this node moves queues, whose clients may be waiting.
const MOVING_TICK: u64 = 5;

/// All parts of a node. They exist before the broker's other components, whose queues refer to them.
pub(crate) struct Parts {
    cluster: Arc<Cluster>,
    server: Server,
    replicas: Replicas,
    follower: Follower,
    planning: Planning,
    declaring: Declaring,
    adoption: PendingAdoption,
    addresses: Addresses,
    comparison: Comparison,
    /// The queues of the journal, until the first run begins. Before that they would lack policies and exchanges.
    recovered: Mutex<Option<RecoveredQueues>>,
    /// Whether a publisher has been blocked.
    has_blocked: AtomicBool,
}

impl Parts {
    pub(crate) fn new(
        settings: NodeSettings,
        recovered: RecoveredQueues,
        adoption: Option<Adoption>,
    ) -> Arc<Parts> {
        let cluster = Arc::new(Cluster { settings, ..Cluster::default() });
        let clients = Arc::new(ClientContext { cluster: Arc::clone(&cluster), ..ClientContext::default() });
        let server = Server { clients, backup: Arc::default() };
        Arc::new(Parts {
            cluster,
            replicas: Replicas::new(server.clone()),
            follower: Follower::new(&server.clients, recovered.unrecorded_from),
            server,
            planning: Planning::default(),
            declaring: Declaring::default(),
            adoption: PendingAdoption(Mutex::new(adoption)),
            addresses: Addresses::default(),
            comparison: Comparison::default(),
            recovered: Mutex::new(Some(recovered)),
            has_blocked: AtomicBool::new(false),
        })
    }

    /// Why the cluster stops this node's publishers, if it does.
    pub(crate) fn blocking_reason(&self) -> Option<&'static str> {
        let nodes = self.cluster.nodes();
        let reason = if nodes.is_cut_off() {
            CUT_OFF
        } else {
            let is_behind = nodes.peers.values().any(|peer| peer.is_far_behind());
            (is_behind || self.server.clients.moving.detours.is_full()).then_some(PEER_BEHIND)?
        };
        self.has_blocked.store(true, Ordering::SeqCst);
        Some(reason)
    }

    /// Does the work that is due. Returns when to call again.
    fn run_due(&self, node: &Node, now: Time) -> Time {
        let (Node { services, cluster }, clients) = (node, &self.server.clients);
        clients.transactions.held.run_due(node, &clients.transactions, now);
        cluster.groups.run_due(services, now);
        cluster.ticks.send_replace(now);
        self.replicas.run_due(node, now);
        self.planning.propose_layout(cluster, now);
        if self.has_blocked.swap(false, Ordering::SeqCst) && self.blocking_reason().is_none() {
            services.connections().wake_all();
        }
        let nodes = cluster.nodes();
        cluster.proposals.release(nodes.is_cut_off(), now);
        if self.follower.is_following() {
            self.declaring.propose_declarations(&self.planning, node);
        }
        nodes.node_peers().for_each(|peer| peer.run_due(services, now));
        self.addresses.exchange(&nodes, cluster.is_drained.load(Ordering::SeqCst));
        self.comparison.exchange(&nodes, &services.settings());
        crate::cluster::link::alarms::exchange(&nodes, services);
        clients.suspended.wake_due(now);
        self.server.backup.run_due(now);
        cluster.links.departures.tend(&cluster.links, services, now);
        let next = if clients.end_connections(now) { TICK } else { 2 };
        now.after_milliseconds(if clients.moving.run_due(node, now) { next.min(MOVING_TICK) } else { next })
    }
}
