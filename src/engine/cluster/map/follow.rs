//! Applies the cluster metadata to the running broker: incrementally, or in full after startup or a snapshot.
//!
//! The broker's topologies are those of the metadata, with policies applied. Its journal contains only the
//! queues that this node owns. Such a queue is created when it appears in the metadata. It is deleted locally
//! first, and removed from the metadata afterwards.

use super::{Change, Map, Proposal};
use crate::administration::reload::DEFAULT_HOST;
use crate::broker::Broker;
use crate::cluster::{Cluster, Home};
use crate::model::administered::AdministeredChange;
use crate::queue::cell::QueueCell;
use crate::queue::consumers::reply_to::REPLY_PREFIX;
use crate::queue::deletion::DeleteIf;
use crate::store::records::catalogue::outlives_restart;
use crate::topology::virtual_host::{TopologyPair, VirtualHost};
use fairlead_kernel::QueueId;
use fairlead_kernel::topology::{QueueRecord, Topology, TopologyCommand, TopologySnapshot};
use std::sync::Arc;

/// The queue of that name, if the first topology has it and the second does not.
fn only_in<'a>(first: &'a Topology, second: &Topology, name: &str) -> Option<&'a Arc<QueueRecord>> {
    first.queue(name).filter(|queue| second.queue(name).is_none_or(|other| other.id() != queue.id()))
}

impl Cluster {
    /// Take over one change that the map has. Returns the topologies before and after, if it changes one.
    pub(super) fn follow(&self, broker: &Broker, map: &Map, change: Change) -> Option<TopologyPair> {
        match change {
            Change::Topology(host, commands) => {
                return Some(self.follow_topology(broker, &ensure_host(broker, &host), &commands));
            }
            Change::Administered(records) => {
                broker.metadata().set_administered(map.administered.clone());
                records.iter().for_each(|record| follow_administered(broker, record));
            }
            Change::ReplyAddress(token, queue) => self.follow_reply_address(broker, &token, queue),
        }
        None
    }

    fn follow_topology(
        &self,
        broker: &Broker,
        host: &Arc<VirtualHost>,
        commands: &[TopologyCommand],
    ) -> TopologyPair {
        let names = commands.iter().filter_map(|command| match command {
            TopologyCommand::DeclareQueue { name, .. } | TopologyCommand::DeleteQueue { name, .. } => {
                Some(Arc::clone(name))
            }
            _ => None,
        });
        let (before, after) =
            self.publish(broker, host, names.collect(), true, |before| before.apply_all(commands));
        for command in commands {
            if let TopologyCommand::Bind(binding) = command {
                broker.send_last_message(host, &binding.source, &before, &after);
            }
        }
        (before, after)
    }

    /// Publish the next topology, in which queues of these names may have come or gone. New queues of this node get
    /// a cell only with `create`.
    fn publish(
        &self,
        broker: &Broker,
        host: &Arc<VirtualHost>,
        names: std::collections::BTreeSet<Arc<str>>,
        create: bool,
        next: impl FnOnce(&Topology) -> Topology,
    ) -> TopologyPair {
        let (now, nodes) = (broker.clock().now(), self.nodes.load());
        let mut change = host.change();
        let before = Arc::clone(&change.current);
        let after = Arc::new(next(&before));
        let gone: Vec<_> = names.iter().filter_map(|name| only_in(&before, &after, name)).collect();
        let (mut recorded, mut ownerless) = (Vec::new(), Vec::new());
        for queue in names.iter().filter_map(|name| only_in(&after, &before, name)) {
            let (id, name, settings) = (queue.id(), Arc::clone(queue.name()), Arc::clone(queue.settings()));
            if let Some(node) = nodes.home_of(id) {
                let home = Home { node, durable: outlives_restart(&settings) };
                broker.queues().acknowledgement_timeouts().set(id, queue.effective_limits().consumer_timeout);
                broker.queues().registry().insert(QueueCell::proxy(broker.queues(), (id, name), host, home));
            } else if create {
                let cell = broker.queues().create_cell(host, &after, &name, now);
                if let Some(owner) = settings.exclusive {
                    match self.exclusive.lock().get_mut(&owner) {
                        Some(queues) => drop(queues.insert(id)),
                        None => ownerless.extend(cell),
                    }
                }
                recorded.push(TopologyCommand::DeclareQueue { id, name, settings });
            }
        }
        // Deletions were recorded when they happened.
        change.replace(Arc::clone(&after), recorded);
        change.publish();
        drop(change);
        gone.into_iter().for_each(|queue| self.remove_queue(broker, queue));
        for cell in ownerless {
            // This cannot be refused: there are no conditions.
            let _ = broker.queues().delete_cell(&cell, DeleteIf::ALWAYS, None, now);
        }
        if after.exchange_count() < before.exchange_count() {
            broker.hosts().forget_histories(host);
        }
        (before, after)
    }

    fn remove_queue(&self, broker: &Broker, queue: &QueueRecord) {
        if let Some(owner) = queue.settings().exclusive {
            self.exclusive.lock().get_mut(&owner).map(|queues| queues.remove(&queue.id()));
        }
        // A queue that was deleted here may still be sending its messages to its alternate exchange.
        let was_deleted = self.deleted.lock().remove(&queue.id());
        if let Some(cell) = broker.queues().get(queue.id()).filter(|_| !was_deleted) {
            broker.queues().delete_outright(&cell, None, broker.clock().now());
        }
    }

    fn follow_reply_address(&self, broker: &Broker, token: &str, queue: Option<QueueId>) {
        let Some(id) = queue else {
            if broker.replies().get(token).is_some_and(|cell| cell.home.is_some()) {
                broker.replies().remove(token);
            }
            return;
        };
        if let Some(node) = self.nodes.load().home_of(id) {
            // Replies are found by their token alone, so any virtual host will do.
            let (name, host) = (format!("{REPLY_PREFIX}{token}").into(), ensure_host(broker, DEFAULT_HOST));
            broker.replies().insert(
                token,
                QueueCell::proxy(broker.queues(), (id, name), &host, Home { node, durable: false }),
            );
        }
    }

    /// Make the broker show the whole map.
    pub(super) fn align(&self, broker: &Broker, map: &Map) {
        // A new cluster has no users until a node has proposed its own.
        if map.administered.basis.is_some() {
            broker.metadata().set_administered(map.administered.clone());
        }
        // Before the first run, the broker has only the virtual hosts of its configuration.
        for name in broker.hosts().load().keys().filter(|name| !map.hosts.contains_key(*name)) {
            if self.is_following() && **name != *DEFAULT_HOST {
                remove_host(broker, name);
            }
        }
        for (name, agreed) in &map.hosts {
            let host = ensure_host(broker, name);
            let names =
                host.topology().queues().chain(agreed.queues()).map(|it| Arc::clone(it.name())).collect();
            let (before, after) =
                self.publish(broker, &host, names, false, |before| aligned(broker, before, agreed));
            broker.hosts().forget_histories(&host);
            after.exchanges().for_each(|it| broker.send_last_message(&host, it.name(), &before, &after));
            broker.renew_policies(name);
        }
        for token in broker.replies().tokens().iter().chain(map.replies.keys()) {
            self.follow_reply_address(broker, token, map.replies.get(token).copied());
        }
    }

    /// Tell the map that a queue of this node is deleted.
    pub(crate) fn propose_deletion(&self, host: &VirtualHost, id: QueueId, name: Arc<str>) {
        self.deleted.lock().insert(id);
        let change =
            Change::Topology(Arc::clone(host.name()), vec![TopologyCommand::DeleteQueue { id, name }]);
        self.proposals.propose(&Proposal::of_fact(change), None);
    }

    /// Tell the map that an address for direct replies has come or gone.
    pub(crate) fn propose_reply_address(&self, token: &str, queue: Option<QueueId>) {
        self.proposals.propose(&Proposal::of_fact(Change::ReplyAddress(token.into(), queue)), None);
    }

    /// Delete queues from the map that it places here, and that are not here. A run has ended between their deletion
    /// and its agreement, or before their declaration was on disk and answered.
    pub(super) fn delete_missing_queues(&self, broker: &Broker) {
        for host in broker.hosts().load().values() {
            for queue in host.topology().queues().filter(|queue| broker.is_home_of(queue.id())) {
                if broker.queues().get(queue.id()).is_none()
                    || broker.queues().emptying_queues().contains(queue.id())
                {
                    let (vhost, name) = (&**host.name(), queue.name());
                    tracing::warn!(
                        vhost,
                        queue = &**name,
                        "deleting a queue from the cluster metadata: its owner node does not have it"
                    );
                    self.propose_deletion(host, queue.id(), Arc::clone(name));
                }
            }
        }
    }
}

/// The agreed topology as the successor of the broker's, with its policies.
fn aligned(broker: &Broker, before: &Topology, agreed: &Topology) -> Topology {
    let (version, policies) = (before.version() + 1, before.snapshot().policies);
    let mut snapshot = TopologySnapshot { version, policies, ..agreed.snapshot() };
    for (name, settings) in &mut snapshot.exchanges {
        // A history knows its exchange by the address of the settings.
        if let Some(known) = before.exchange(name).filter(|known| known.settings() == settings) {
            *settings = Arc::clone(known.settings());
        }
    }
    Topology::restore(broker.settings().topology, snapshot)
}

fn follow_administered(broker: &Broker, record: &AdministeredChange) {
    match record {
        AdministeredChange::VirtualHost(host, _) => drop(ensure_host(broker, host)),
        AdministeredChange::NoVirtualHost(host, _) => remove_host(broker, host),
        AdministeredChange::Policy(host, _)
        | AdministeredChange::NoPolicy(host, _)
        | AdministeredChange::OperatorPolicy(host, ..) => broker.renew_policies(host),
        AdministeredChange::Basis(_)
        | AdministeredChange::User(..)
        | AdministeredChange::NoUser(_)
        | AdministeredChange::Permission(..)
        | AdministeredChange::NoPermission(..)
        | AdministeredChange::Topics(..)
        | AdministeredChange::GlobalParameter(..)
        | AdministeredChange::Annotation(..)
        | AdministeredChange::Limit(..) => {}
    }
}

fn ensure_host(broker: &Broker, name: &str) -> Arc<VirtualHost> {
    broker.hosts().host(name).unwrap_or_else(|| {
        let _reloading = broker.hosts().lock_changes();
        let mut hosts = (**broker.hosts().load()).clone();
        let host =
            Arc::clone(hosts.entry(name.into()).or_insert_with(|| broker.hosts().new_host(name.into())));
        broker.hosts().publish(Arc::new(hosts));
        host
    })
}

fn remove_host(broker: &Broker, name: &str) {
    let _reloading = broker.hosts().lock_changes();
    let mut hosts = (**broker.hosts().load()).clone();
    let Some(host) = hosts.remove(name) else { return };
    let change = host.change();
    host.mark_gone();
    drop(change);
    broker.hosts().publish(Arc::new(hosts));
    broker.end_all_in(&host, None);
}
