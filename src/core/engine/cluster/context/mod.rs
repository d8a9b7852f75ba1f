//! The state that all later parts share. Each of those keeps its own state beside it.

pub(super) mod tasks;

use crate::cluster::group::Groups;
use crate::cluster::group::placement::Placer;
use crate::cluster::link::mailbox::{Mailbox, Outcome};
use crate::cluster::link::nodes::Nodes;
use crate::cluster::link::{LinkScope, Links};
use crate::cluster::map::{Change, Map, Proposal};
use crate::cluster::proposals::Proposals;
use crate::cluster::settings::{NodeSettings, REQUEST_TIMEOUT};
use crate::services::Services;
use crate::topology::VirtualHost;
use fairlead_cluster_api::RunId;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::topology::TopologyCommand;
use fairlead_kernel::{ConnectionId, QueueId, Refusal};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tasks::Tasks;
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct Cluster {
    pub(crate) settings: NodeSettings,
    /// Held while an entry is applied. Rank: above `VirtualHosts::lock_changes`.
    pub(crate) map: Mutex<Map>,
    pub(crate) links: Links,
    pub(crate) proposals: Proposals,
    pub(crate) groups: Groups,
    pub(crate) tasks: Tasks,
    /// The time of the last tick. Tasks wait for it, because the simulation has no timers of Tokio.
    pub(crate) ticks: watch::Sender<fairlead_kernel::Time>,
    pub(crate) joined: watch::Sender<bool>,
    /// Whether an operator has taken this node out of service.
    pub(crate) is_drained: AtomicBool,
    /// Queues of this node that are deleted, while the map still has them. Rank: leaf.
    pub(crate) deleted: Mutex<BTreeSet<QueueId>>,
    /// The exclusive queues of open connections. Rank: leaf.
    pub(crate) exclusive: Mutex<BTreeMap<ConnectionId, BTreeSet<QueueId>>>,
}

impl Cluster {
    #[inline]
    pub(crate) fn nodes(&self) -> arc_swap::Guard<Arc<Nodes>> {
        self.links.nodes()
    }

    pub(crate) fn placer(&self) -> Placer<'_> {
        let Cluster { settings, groups, proposals, .. } = self;
        Placer { settings, groups, proposals, nodes: self.nodes().clone() }
    }

    pub(crate) fn is_local(&self, queue: QueueId) -> bool {
        self.nodes().home_of(queue).is_none()
    }

    pub(crate) fn has_joined(&self) -> bool {
        *self.joined.borrow()
    }

    /// Check that a connection has come in the present run, and may be served.
    pub(crate) fn admit(&self, connection: ConnectionId) -> Result<(), Refusal> {
        let run = self.nodes().own_run();
        let admitted = self.has_joined() && run == Some(RunId::of_number(connection.0));
        if !admitted {
            return Err(Unavailable::NotJoined.into());
        }
        if self.is_drained.load(Ordering::SeqCst) { Err(Unavailable::Drained.into()) } else { Ok(()) }
    }

    /// Proposes a change that the caller repeats until it takes effect, unless the metadata cannot take it now.
    pub(crate) fn try_propose(&self, change: Change) {
        if self.nodes().has_majority() && self.proposals.check_room().is_ok() {
            self.proposals.propose(&Proposal::of_fact(change), None);
        }
    }

    /// Removes a queue from the metadata, after this node or its group has deleted it.
    pub(crate) fn propose_removal(&self, host: &Arc<str>, id: QueueId, name: &Arc<str>) {
        let commands = vec![TopologyCommand::DeleteQueue { id, name: Arc::clone(name) }];
        self.proposals.propose(&Proposal::of_fact(Change::Topology(Arc::clone(host), commands)), None);
    }

    /// Like [`Cluster::propose_removal`], for a local queue.
    pub(crate) fn propose_deletion(&self, host: &VirtualHost, id: QueueId, name: &Arc<str>) {
        self.deleted.lock().insert(id);
        self.propose_removal(host.name(), id, name);
    }
}

/// A cluster together with the components that it works on. The cluster cannot own them, because the queues
/// own it.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) services: Arc<Services>,
    pub(crate) cluster: Arc<Cluster>,
}

impl Node {
    pub(crate) fn link_scope(&self) -> LinkScope<'_> {
        LinkScope { services: &self.services, links: &self.cluster.links }
    }

    /// Proposes what `decide` returns, and waits until every node has applied it. `decide` is called again if
    /// the metadata has changed meanwhile. If it has nothing to propose, this waits until every node knows
    /// what it has seen.
    pub(crate) async fn agree<T, E: From<Unavailable>>(
        &self,
        decide: impl Fn() -> Result<(T, Option<Proposal>), E>,
    ) -> Result<T, E> {
        let (clock, proposals) = (self.services.clock(), &self.cluster.proposals);
        let (until, mailbox) = (clock.now().after(REQUEST_TIMEOUT), Arc::new(Mailbox::default()));
        while clock.now() < until && proposals.check_room().is_ok() {
            let ((result, proposal), waiter) = (decide()?, (Arc::clone(&mailbox), until));
            match proposal {
                Some(proposal) => proposals.propose(&proposal, Some(waiter)),
                None if proposals.wait_until_known(false, waiter) => {}
                None => return Ok(result),
            }
            match mailbox.next().await {
                Outcome::Agreed(_) => return Ok(result),
                Outcome::Again => {}
                Outcome::NoMajority | Outcome::Answered(_) | Outcome::Lost => break,
            }
        }
        Err(Unavailable::Majority.into())
    }
}
