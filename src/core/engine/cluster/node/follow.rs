//! Applies the cluster metadata to the running broker: incrementally, or in full after startup or a snapshot.
//!
//! The broker's topologies are those of the metadata, with policies applied. Its journal contains only the
//! queues that this node owns. Such a queue is created when it appears in the metadata. It is deleted locally
//! first, and removed from the metadata afterwards.

use crate::administration::Applier;
use crate::cluster::client::context::ClientContext;
use crate::cluster::context::{Cluster, Node};
use crate::cluster::map::moves::is_movable;
use crate::cluster::map::{Change, Map};
use crate::cluster::moving::Moving;
use crate::model::{AdministeredChange, DEFAULT_HOST, group_of};
use crate::queue::{
    DeleteIf, Owner, QueueCell, REPLY_PREFIX, send_last_message, update_limits, update_queues,
};
use crate::services::Services;
use crate::store::group::QueueHead;
use crate::store::outlives_restart;
use crate::topology::{TopologyPair, VirtualHost};
use fairlead_kernel::QueueId;
use fairlead_kernel::settings::QueueUpdate;
use fairlead_kernel::topology::{QueueRecord, Topology, TopologyCommand, TopologySnapshot};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The queue of that name, if the first topology has it and the second does not.
fn only_in<'a>(first: &'a Topology, second: &Topology, name: &str) -> Option<&'a Arc<QueueRecord>> {
    first.queue(name).filter(|queue| second.queue(name).is_none_or(|other| other.id() != queue.id()))
}

/// The commands that have paused, resumed or updated a queue since an earlier topology.
fn changes_since(before: &Topology, queue: &QueueRecord) -> Vec<TopologyCommand> {
    let (id, name, settings) = (queue.id(), queue.name(), queue.settings());
    let Some(earlier) = before.queue(name).filter(|it| it.id() == id && it.settings() != settings) else {
        return Vec::new();
    };
    let (is_paused, update) = (settings.is_paused, QueueUpdate::to(settings));
    let pause = (earlier.settings().is_paused != is_paused).then(|| TopologyCommand::PauseQueue {
        id,
        name: Arc::clone(name),
        is_paused,
    });
    let is_updated = update.earlier_arguments.is_some() && update != QueueUpdate::to(earlier.settings());
    let update = is_updated.then(|| TopologyCommand::UpdateQueue {
        id,
        name: Arc::clone(name),
        update: Arc::new(update),
    });
    pause.into_iter().chain(update).collect()
}

pub(super) struct Follower {
    cluster: Arc<Cluster>,
    moving: Arc<Moving>,
    /// No earlier process has recorded a queue with this id or a higher one.
    unrecorded_from: QueueId,
    /// The highest id of a queue that was created here. Checkpoints save this instead of the next id, because a queue
    /// whose declaration is not applied yet must not count as deleted after a crash.
    pub(super) last_recorded: AtomicU64,
    /// Whether the broker has its queues, and follows the map.
    pub(super) following: AtomicBool,
}

impl Follower {
    pub(super) fn new(clients: &ClientContext, unrecorded_from: QueueId) -> Follower {
        Follower {
            cluster: Arc::clone(&clients.cluster),
            moving: Arc::clone(&clients.moving),
            unrecorded_from,
            last_recorded: AtomicU64::new(unrecorded_from.0.saturating_sub(1)),
            following: AtomicBool::new(false),
        }
    }

    pub(crate) fn is_following(&self) -> bool {
        self.following.load(Ordering::Acquire)
    }

    /// Ends the detours of the queues that are no longer closing, and gives the moved ones their new ids. Call this
    /// before the broker shows a change of the map, so that no publish overtakes those that were held back.
    pub(super) fn end_closings(&self, node: &Node, map: &Map) {
        let services = &node.services;
        for (id, (host, name)) in self.moving.detours.closed_queues() {
            if map.moves().active.get(&id).is_some_and(|active| active.is_closing) {
                continue;
            }
            let successor = map.queue(&host, &name).map(|queue| queue.id());
            self.moving.detours.open(node, id, successor);
            if let (Some(host), Some(successor)) =
                (services.hosts().host(&host), successor.filter(|it| *it != id))
            {
                let names = [Arc::clone(&name)].into();
                self.publish(services, &host, names, false, |before| before.with_queue_id(&name, successor));
            }
        }
    }

    /// Take over one change that the map has. Returns the topologies before and after, if it changes one.
    pub(super) fn follow(&self, services: &Services, map: &Map, change: Change) -> Option<TopologyPair> {
        match change {
            Change::Topology(host, commands) => {
                return Some(self.follow_topology(services, &ensure_host(services, &host), &commands));
            }
            Change::Administered(records) => {
                let applier = Applier::lock(services);
                services.metadata().set_administered(map.administered.clone());
                for record in &records {
                    match record {
                        AdministeredChange::NoVirtualHost(name, _) => self.undeclare_host(services, name),
                        AdministeredChange::User(name, _)
                            if services.settings().authentication.users.contains_key(&**name) =>
                        {
                            tracing::warn!(
                                user = &**name,
                                "another node has stored a user that this node's configuration defines; this node keeps its own definition"
                            )
                        }
                        _ => {}
                    }
                    applier.apply(record, None);
                }
            }
            Change::ReplyAddress(token, queue) => self.follow_reply_address(services, &token, queue),
            // No node follows the metadata before an adoption.
            Change::Layout(_) | Change::Adoption(_) => {}
            // `end_closings` and `Moving::follow` take these from the map.
            Change::Move(_) => {}
        }
        None
    }

    fn follow_topology(
        &self,
        services: &Services,
        host: &Arc<VirtualHost>,
        commands: &[TopologyCommand],
    ) -> TopologyPair {
        let names = commands.iter().filter_map(|command| match command {
            TopologyCommand::DeclareQueue { name, .. }
            | TopologyCommand::DeleteQueue { name, .. }
            | TopologyCommand::UpdateQueue { name, .. }
            | TopologyCommand::PauseQueue { name, .. } => Some(Arc::clone(name)),
            _ => None,
        });
        let pair = self.publish(services, host, names.collect(), true, |before| before.apply_all(commands));
        update_queues(services.queues(), host, commands, &pair, services.clock().now());
        pair
    }

    /// Publish the next topology, in which queues of these names may have come, gone or changed. New queues of this node get
    /// a cell with `create`, or if they are durable and its journal has never had them. Other nodes answer
    /// declarations of such a queue while this node is unavailable, so it must not vanish.
    pub(crate) fn publish(
        &self,
        services: &Services,
        host: &Arc<VirtualHost>,
        mut names: std::collections::BTreeSet<Arc<str>>,
        create: bool,
        next: impl FnOnce(&Topology) -> Topology,
    ) -> TopologyPair {
        let (now, nodes) = (services.clock().now(), self.cluster.nodes());
        let mut change = host.change();
        let before = Arc::clone(&change.current);
        let after = Arc::new(next(&before));
        names.extend(before.lost_holding_queues(&after).map(|queue| Arc::clone(queue.name())));
        let gone: Vec<_> = names.iter().filter_map(|name| only_in(&before, &after, name)).collect();
        let (mut recorded, mut remote, mut ownerless) = (Vec::new(), Vec::new(), Vec::new());
        for queue in names.iter().filter_map(|name| only_in(&after, &before, name)) {
            let (id, name, settings) = (queue.id(), Arc::clone(queue.name()), Arc::clone(queue.settings()));
            if let Some(place) = nodes.home_of(id) {
                let home = Owner { place, durable: outlives_restart(&settings) };
                remote.push((
                    id,
                    QueueHead { host: Arc::clone(host.name()), name: Arc::clone(&name), settings },
                ));
                services.queues().acknowledgement_timeouts().set(id, Some(queue.effective_limits()));
                services.queues().registry().insert(QueueCell::proxy(
                    services.queues(),
                    (id, name),
                    host,
                    home,
                ));
            } else if create || (outlives_restart(&settings) && id >= self.unrecorded_from) {
                self.last_recorded.fetch_max(id.0, Ordering::AcqRel);
                let cell = services.queues().create_cell(host, &after, &name, now);
                if let Some(owner) = settings.exclusive {
                    match self.cluster.exclusive.lock().get_mut(&owner) {
                        Some(queues) => drop(queues.insert(id)),
                        None => ownerless.extend(cell),
                    }
                }
                recorded.push(TopologyCommand::DeclareQueue { id, name, settings });
            }
        }
        let own =
            names.iter().filter_map(|name| after.queue(name)).filter(|it| self.cluster.is_local(it.id()));
        recorded.extend(own.flat_map(|queue| changes_since(&before, queue)));
        // Deletions were recorded when they happened.
        change.replace(Arc::clone(&after), recorded);
        // A group's leader creates a queue on another thread, with the limits of the newest topology. It has to know
        // of the queue before a client can route to it.
        change.publish_after(|| {
            remote.into_iter().for_each(|(id, head)| self.cluster.groups.set_declared(id, Some(head)));
        });
        drop(change);
        for queue in gone {
            let successor = after.queue(queue.name()).map(|it| it.id()).filter(|id| group_of(*id).is_some());
            if let Some(successor) = successor.filter(|_| is_movable(queue)) {
                self.moving.hand_over(&self.cluster, services, queue.id(), successor);
            }
            self.remove_queue(services, queue);
        }
        for cell in ownerless {
            // This cannot be refused: there are no conditions.
            let _ = services.queues().delete_cell(&cell, DeleteIf::ALWAYS, None, now);
        }
        if after.exchange_count() < before.exchange_count() {
            services.hosts().forget_histories(host);
        }
        (before, after)
    }

    fn remove_queue(&self, services: &Services, queue: &QueueRecord) {
        self.cluster.groups.set_declared(queue.id(), None);
        if let Some(owner) = queue.settings().exclusive {
            self.cluster.exclusive.lock().get_mut(&owner).map(|queues| queues.remove(&queue.id()));
        }
        // A queue that was deleted here may still be sending its messages to its alternate exchange.
        let was_deleted = self.cluster.deleted.lock().remove(&queue.id());
        if let Some(cell) = services.queues().get(queue.id()).filter(|_| !was_deleted) {
            services.queues().delete_outright(&cell, None, services.clock().now());
        }
    }

    /// Has the groups delete the queues of a virtual host that is about to be deleted.
    fn undeclare_host(&self, services: &Services, name: &str) {
        let Some(host) = services.hosts().host(name) else { return };
        host.topology().queues().for_each(|queue| self.cluster.groups.set_declared(queue.id(), None));
    }

    fn follow_reply_address(&self, services: &Services, token: &str, queue: Option<QueueId>) {
        let Some(id) = queue else {
            if services.queues().replies().get(token).is_some_and(|cell| !cell.is_local()) {
                services.queues().replies().remove(token);
            }
            return;
        };
        if let Some(place) = self.cluster.nodes().home_of(id) {
            // Replies are found by their token alone, so any virtual host will do.
            let (name, host) = (format!("{REPLY_PREFIX}{token}").into(), ensure_host(services, DEFAULT_HOST));
            services.queues().replies().insert(
                token,
                QueueCell::proxy(services.queues(), (id, name), &host, Owner { place, durable: false }),
            );
        }
    }

    /// Make the broker show the whole map.
    pub(super) fn align(&self, services: &Services, map: &Map) {
        // A new cluster has no users until a node has proposed its own.
        if map.administered.basis.is_some() {
            services.metadata().set_administered(map.administered.clone());
        }
        // Before the first run, the broker has only the virtual hosts of its configuration.
        for name in services.hosts().load().keys().filter(|name| !map.hosts.contains_key(*name)) {
            if self.is_following() && **name != *DEFAULT_HOST {
                self.undeclare_host(services, name);
                Applier::lock(services).remove_host(name, None);
            }
        }
        for (name, agreed) in &map.hosts {
            let host = ensure_host(services, name);
            let names =
                host.topology().queues().chain(agreed.queues()).map(|it| Arc::clone(it.name())).collect();
            let pair =
                self.publish(services, &host, names, false, |before| aligned(services, before, agreed));
            services.hosts().forget_histories(&host);
            update_limits(services.queues(), &pair, services.clock().now());
            pair.1.exchanges().for_each(|it| {
                send_last_message(services.queues(), &host, it.name(), &pair, services.clock().now())
            });
            Applier::lock(services).renew_policies(&host);
        }
        for token in services.queues().replies().tokens().iter().chain(map.replies.keys()) {
            self.follow_reply_address(services, token, map.replies.get(token).copied());
        }
    }

    /// Delete queues from the map that it places here, and that are not here. A run has ended between their deletion
    /// and its agreement, or before their declaration was on disk and answered.
    pub(super) fn delete_missing_queues(&self, services: &Services) {
        for host in services.hosts().load().values() {
            for queue in host.topology().queues().filter(|queue| self.cluster.is_local(queue.id())) {
                if services.queues().get(queue.id()).is_none()
                    || services.queues().emptying_queues().contains(queue.id())
                {
                    let (vhost, name) = (&**host.name(), queue.name());
                    tracing::warn!(
                        vhost,
                        queue = &**name,
                        "deleting a queue from the cluster metadata: its owner node does not have it"
                    );
                    self.cluster.propose_deletion(host, queue.id(), name);
                }
            }
        }
    }
}

/// The agreed topology as the successor of the broker's, with its policies.
fn aligned(services: &Services, before: &Topology, agreed: &Topology) -> Topology {
    let (version, policies) = (before.version() + 1, before.snapshot().policies);
    let mut snapshot = TopologySnapshot { version, policies, ..agreed.snapshot() };
    for (name, settings) in &mut snapshot.exchanges {
        // A history knows its exchange by the address of the settings.
        if let Some(known) = before.exchange(name).filter(|known| known.settings() == settings) {
            *settings = Arc::clone(known.settings());
        }
    }
    Topology::restore(services.settings().topology, snapshot)
}

fn ensure_host(services: &Services, name: &str) -> Arc<VirtualHost> {
    services.hosts().host(name).unwrap_or_else(|| Applier::lock(services).ensure_host(name))
}
