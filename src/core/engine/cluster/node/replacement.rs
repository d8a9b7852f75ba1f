//! Replaces the durable queues that would be lost with the removal of nodes with empty queues.
//!
//! One change of the metadata deletes a queue, declares it and binds it again. No node ever routes without the queue,
//! so publishes are nacked until they reach the new one, and waiting dead letters are passed on to it.

use crate::cluster::context::Node;
use crate::cluster::group::placement::Declarer;
use crate::cluster::map::moves::is_movable;
use crate::cluster::map::{Change, Proposal};
use crate::model::group_of;
use fairlead_cluster_api::NodeId;
use fairlead_kernel::QueueId;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::settings::{Binding, Destination, NODE_ARGUMENT};
use fairlead_kernel::topology::{BindingRecord, QueueRecord, Topology, TopologyCommand};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most queues in one proposal.
const QUEUES_PER_PROPOSAL: usize = 256;

/// A virtual host, and the name of a queue in it.
pub(super) type QueueKey = (Arc<str>, Arc<str>);

/// See `NodeHandle::replace_queues`.
pub(super) async fn replace_queues(
    node: &Node,
    owners: &BTreeSet<NodeId>,
) -> Result<BTreeSet<QueueKey>, Unavailable> {
    if !node.cluster.has_joined() {
        return Err(Unavailable::NotJoined);
    }
    let mut replaced = BTreeSet::new();
    loop {
        let some =
            node.agree(|| Ok::<_, Unavailable>(next_proposal(node, owners, &replaced).unzip())).await?;
        let Some(some) = some else { return Ok(replaced) };
        replaced.extend(some);
    }
}

/// The next queues to replace, which are all in one virtual host. `None` if no queue is left.
///
/// A queue is replaced only once, because its successor is in a lost group too if no other group exists.
fn next_proposal(
    node: &Node,
    owners: &BTreeSet<NodeId>,
    replaced: &BTreeSet<QueueKey>,
) -> Option<(Vec<QueueKey>, Proposal)> {
    let map = node.cluster.map.lock();
    let is_lost = |queue: &QueueRecord| match group_of(queue.id()) {
        Some(group) => map
            .layout()
            .groups
            .get(&group)
            .is_some_and(|plan| plan.nodes.values().all(|it| owners.contains(it))),
        None => is_movable(queue) && map.owner_of(queue.id()).is_some_and(|owner| owners.contains(&owner)),
    };
    let is_due = |host: &Arc<str>, queue: &QueueRecord| {
        is_lost(queue) && !replaced.contains(&(Arc::clone(host), Arc::clone(queue.name())))
    };
    let (host, topology) =
        map.hosts.iter().find(|(host, topology)| topology.queues().any(|it| is_due(host, it)))?;
    let (mut keys, mut commands) = (Vec::new(), Vec::new());
    for queue in topology.queues().filter(|it| is_due(host, it)).take(QUEUES_PER_PROPOSAL) {
        keys.push((Arc::clone(host), Arc::clone(queue.name())));
        commands.extend(commands_for(topology, queue, node.services.queues().registry().next_id()));
    }
    node.cluster.placer().place_queues(&mut commands, Declarer::Administrator);
    Some((keys, Proposal::new(map.head.version, Change::Topology(Arc::clone(host), commands))))
}

fn commands_for(topology: &Topology, queue: &QueueRecord, id: QueueId) -> Vec<TopologyCommand> {
    let (name, mut settings) = (queue.name(), (**queue.settings()).clone());
    // The argument names the node that is gone.
    settings.arguments.retain(|it| it.name != NODE_ARGUMENT);
    let bindings: Vec<_> = topology.bindings_of(name).map(BindingRecord::to_binding).collect();
    let guards = guards(topology, &bindings);
    let mut commands: Vec<_> = guards.iter().cloned().map(TopologyCommand::Bind).collect();
    commands.push(TopologyCommand::DeleteQueue { id: queue.id(), name: Arc::clone(name) });
    commands.push(TopologyCommand::DeclareQueue { id, name: Arc::clone(name), settings: Arc::new(settings) });
    commands.extend(bindings.into_iter().map(TopologyCommand::Bind));
    commands.extend(guards.into_iter().map(TopologyCommand::Unbind));
    commands
}

/// Binds each auto-delete exchange that has no other bindings than these to itself. Otherwise it would be deleted with
/// the old queue, and so would the bindings that lead to it and its delayed messages.
fn guards(topology: &Topology, bindings: &[Binding]) -> Vec<Binding> {
    let mut by_source = BTreeMap::<&str, Vec<&Binding>>::new();
    for binding in bindings.iter().filter(|it| !it.observes()) {
        by_source.entry(&binding.source).or_default().push(binding);
    }
    let emptied = by_source.into_iter().filter(|(source, routes)| {
        topology
            .exchange(source)
            .is_some_and(|it| it.settings().auto_delete && it.route_count() == routes.len())
    });
    emptied
        .map(|(source, routes)| Binding {
            destination: Destination::Exchange(source.to_owned()),
            ..routes[0].clone()
        })
        .collect()
}
