//! The invariant `ready`: whichever links are cut, a node that reports ready confirms publishes to every queue whose
//! group has a majority. docs/operating/cluster-guarantees.md defines that majority under "Cut links".

use super::probe::Probe;
use crate::cluster::Bug;
use crate::cluster::machine::Process;
use crate::cluster::world::World;
use crate::oracle::Checked;
use crate::oracle::cluster::demand;
use fairlead_cluster::unreachable_leaders;
use fairlead_kernel::settings::QueueSettings;
use std::collections::BTreeSet;

/// The milliseconds that the cluster has to adapt, and that a confirm may take afterwards.
const PROMISED: u64 = 10_000;
const CONFIRM_WITHIN: u64 = 2_000;
const PREFIX: &str = "ready";

/// The conditions of `/health/ready` that depend on the network.
fn is_ready(process: &Process) -> bool {
    let (status, groups) = (process.node.status(), process.handle.groups());
    let lacking = unreachable_leaders(&status, groups.iter().filter_map(|group| group.needed_nodes()));
    process.serves() && !status.cut_off && lacking.is_none()
}

/// The queues that have two replicas on nodes that reach each other and the leader of the cluster metadata.
fn queues_with_majority(world: &World, process: &Process) -> Vec<String> {
    let statuses = world.processes().map(|(node, it)| (node, it.node.status()));
    let up: BTreeSet<usize> =
        statuses.filter(|(_, it)| it.leader.is_some() && !it.cut_off).map(|it| it.0).collect();
    let cuts = world.network.lock().cuts.clone();
    let are_linked = |a: usize, b: usize| a != b && !cuts.contains(&(a, b)) && !cuts.contains(&(b, a));
    let mut groups = process.handle.groups();
    groups.retain(|group| {
        let voters = group.replicas.iter().filter(|it| it.voter).filter_map(|it| it.node.parse().ok());
        let voters: Vec<usize> = voters.filter(|node| up.contains(node)).collect();
        voters.iter().any(|a| voters.iter().any(|b| are_linked(*a, *b)))
    });
    let queues = process.broker.reports().queues();
    let served = queues
        .iter()
        .filter(|it| it.name.starts_with(PREFIX) && groups.iter().any(|group| Some(group.id) == it.group));
    served.map(|it| it.name.to_string()).collect()
}

pub(super) fn run(world: &mut World) -> Checked {
    let nodes = world.plan.nodes;
    let mut probe = Probe::connect(world, 0)?;
    (0..nodes).try_for_each(|node| {
        probe.declare(world, format!("{PREFIX}{node}"), node, QueueSettings::default())
    })?;
    probe.close(world);

    let (links, mut cuts) = (1 + world.random.below(2 * nodes as u64 - 4), BTreeSet::new());
    for _ in 0..links {
        let from = world.random.below(nodes as u64) as usize;
        let to = (from + 1 + world.random.below(nodes as u64 - 1) as usize) % nodes;
        cuts.insert((from, to));
        cuts.extend(world.random.one_in(2).then_some((to, from)));
    }
    world.witness.note("lasting cut", format_args!("{cuts:?}"));
    world.network.lock().cuts.clone_from(&cuts);
    world.pass(PROMISED)?;

    let ready = world
        .processes()
        .filter(|(_, it)| is_ready(it) || (world.witness.bug == Bug::CutsIgnored && it.serves()));
    let ready: Vec<_> = ready.map(|(node, process)| (node, queues_with_majority(world, process))).collect();
    demand(
        "ready",
        links > 1 || ready.len() + 1 >= nodes,
        format_args!("only {ready:?} are ready after {cuts:?}"),
    )?;
    let mut probes = Vec::new();
    for (node, queues) in ready {
        let mut probe = Probe::connect(world, node)?;
        queues.iter().try_for_each(|queue| probe.publish(world, queue).map(drop))?;
        probes.push((node, probe));
    }
    world.pass(CONFIRM_WITHIN)?;
    for (node, mut probe) in probes {
        probe.receive(world)?;
        let left = &probe.unconfirmed;
        demand(
            "ready",
            left.is_empty(),
            format_args!("ready node {node} does not confirm {left:?} after {cuts:?}"),
        )?;
        probe.close(world);
    }
    world.network.lock().cuts.clear();
    world.heal()
}
