//! Truth: what the manual says still works must work, a lasting stop has a finding, and a healthy broker has none.

use super::reports::is_of_subscriber;
use super::service;
use crate::client::{Client, Task};
use crate::model::{Entry, Message, Model, Outcome, Status};
use crate::plan::{Batch, Fault, MIB, Profile, Role, Settling, User};
use crate::report::{Checked, reach, record};
use crate::world::World;
use serde::Deserialize;

/// Milliseconds after which a client's wait counts as a lasting stop. This covers the node timeout and an election.
const LASTING: u64 = 40_000;
/// Milliseconds within which a hung consumer must have a finding.
const HUNG_AFTER: u64 = 300_000;
/// Milliseconds within which a lasting condition has its warning.
pub const WARNED_AFTER: u64 = 75_000;
/// A consumer that holds this many messages is not just working on a long job.
const HOARD: usize = 100;
/// While messages take at most this percentage of a volume, compaction can end its alarm.
const COMPACTABLE_PERCENT: u64 = 60;
/// More than the journal stores with each message.
const RECORD_BYTES: u64 = 500;

#[derive(Debug, Deserialize)]
pub struct Finding {
    pub code: String,
    pub severity: String,
    pub object: Object,
}

#[derive(Debug, Deserialize)]
pub struct Object {
    pub name: String,
}

impl Finding {
    pub fn is_critical(&self) -> bool {
        self.severity == "critical"
    }
}

/// The findings that a node without a fault reports.
pub fn findings(world: &mut World) -> Checked<Vec<Finding>> {
    findings_of(world, world.healthy_node())
}

pub fn findings_of(world: &mut World, node: usize) -> Checked<Vec<Finding>> {
    if world.is_rabbitmq {
        return Ok(Vec::new());
    }
    let mut findings: Vec<Finding> = world.get(node, "/api/findings")?;
    findings.iter().for_each(|finding| reach(format!("finding: {}", finding.code)));
    // It reports an event, which the plan has asked for.
    let is_chosen = world.model.queues.iter().any(|it| {
        it.queue.is_retry_queue
            || it.has_lost_exchange
            || (it.queue.role != Role::Work && (it.may_reject() || it.may_have_gone()))
    });
    findings.retain(|finding| !is_chosen || finding.code != "dead_letters_lost");
    // Every plan has the user `stranger`.
    findings.retain(|finding| finding.code != "no_permissions");
    Ok(findings)
}

pub fn has(findings: &[Finding], code: &str) -> bool {
    findings.iter().any(|finding| finding.code == code)
}

/// Judges the state that the steps have left.
pub fn check_under_faults(world: &mut World) -> Checked {
    if world.fault.is_some() && world.model.is_cluster {
        check_majority_serves(world)?;
        check_readiness(world)?;
        check_node_is_named(world)?;
    }
    check_stops_are_explained(world)?;
    if world.is_simulated { check_hung_consumers(world) } else { Ok(()) }
}

/// A drained cluster whose queues could not survive another failure is not healthy.
pub fn check_redundancy(world: &mut World) -> Checked {
    if world.forgotten.is_none()
        || !world.is_simulated
        || !world.model.queues.iter().any(|it| it.is_declared && !it.may_be_gone && !it.queue.is_local())
    {
        return Ok(());
    }
    world.run_until(WARNED_AFTER, |_| false)?;
    if !has(&findings(world)?, "too_few_copies") {
        record(
            "truth: queues with too few replicas have no finding",
            "a node was forgotten, and not replaced",
        );
    }
    Ok(())
}

/// Lets a new client of a node publish to each queue that does not need the failing node. Returns that client.
fn probe(world: &mut World, node: usize) -> usize {
    let is_served = |queue: &usize| {
        world.plan.queues[*queue].role == Role::Work
            && !world.fault.is_some_and(|(node, _)| world.model.depends_on(*queue, node))
    };
    let queues: Vec<usize> = (0..world.plan.queues.len()).filter(is_served).collect();
    let batch =
        Batch { count: queues.len() as u64, queues, size: 5_000, is_persistent: true, ..Batch::default() };
    world.add_client(Profile::administrator(node), [Task::Publish(batch)])
}

/// Whether the client of a probe has its answers, and no refusal that the fault has caused.
fn is_served(world: &World, client: usize) -> bool {
    let (model, client) = (&world.model, &world.clients[client]);
    let is_fine = |it: &Message| {
        matches!(it.status, Status::Confirmed | Status::RETURNED) || service::may_refuse(model, it)
    };
    let mut own = model.messages.iter().filter(|it| Some(it.connection) == client.connection());
    !client.is_waiting()
        && (client.connection().is_some() || service::may_be_short(model))
        && own.all(is_fine)
}

/// With one of three nodes failing, a client of another node can publish to every queue that does not need that node.
fn check_majority_serves(world: &mut World) -> Checked {
    let client = probe(world, world.healthy_node());
    world.run_until(LASTING, |world| !world.clients[client].is_waiting())?;
    if is_served(world, client) {
        return Ok(());
    }
    let findings = findings(world)?;
    if !has(&findings, "memory_alarm") && !has(&findings, "disk_alarm") {
        let detail = format_args!("{:?}, {findings:?}", world.fault);
        record("progress: a fault of one node stops the others", detail);
    }
    Ok(())
}

/// A node that keeps saying that it is ready serves its clients.
pub fn check_readiness(world: &mut World) -> Checked {
    use Fault::*;
    let Some((node, Partition | LostMajority | Drain | WrongMtu | HungDisk)) = world.fault else {
        return Ok(());
    };
    let (client, end) = (probe(world, node), world.now() + LASTING / 2);
    while !world.run_until(1_000, |world| is_served(world, client))?
        && world.http_as(User::Administrator, node, "GET /health/ready", "")?.0 == 200
    {
        if world.now() > end {
            if !service::may_be_short(&world.model) {
                record("truth: a node is ready although a fault stops it", format_args!("{:?}", world.fault));
            }
            break;
        }
    }
    Ok(())
}

/// Every node names the one that has a wrong clock or a wrong MTU.
fn check_node_is_named(world: &mut World) -> Checked {
    let (faulty, codes) = match world.fault.filter(|_| world.is_simulated) {
        Some((node, Fault::ClockAhead(_))) => (node, &["clock_differs"][..]),
        Some((node, Fault::WrongMtu)) => (node, &["node_away", "no_majority"][..]),
        _ => return Ok(()),
    };
    world.run_until(LASTING / 2, |_| false)?;
    for node in 0..world.plan.nodes {
        let findings = findings_of(world, node)?;
        let is_named = |it: &Finding| it.object.name == format!("fairlead@n{faulty}");
        if !findings.iter().any(|it| codes.contains(&&*it.code) && is_named(it)) {
            record("truth: a node does not name the faulty one", format_args!("node {node}, {findings:?}"));
        }
    }
    Ok(())
}

/// The most bytes that the journal may still need.
fn live_bytes(model: &Model) -> u64 {
    let is_gone = |entry: &&Entry| {
        let is_stream = model.queues[entry.queue].is_stream();
        let is_heard = |connection: usize| {
            !model.connections[connection].is_doubtful() && !model.connections[connection].is_blocked
        };
        entry.is_purged
            || !is_stream
                && entry
                    .deliveries
                    .iter()
                    .any(|it| it.outcome == Outcome::Consumed && is_heard(it.connection))
    };
    let live =
        |entries: &[Entry]| entries.iter().map(|it| model.copies(it) - u64::from(is_gone(&it))).sum::<u64>();
    let listeners: u64 = model.connections.iter().filter_map(|it| it.subscriptions).sum();
    model
        .messages
        .iter()
        .map(|message| (live(&message.entries) + listeners) * (message.bytes() + RECORD_BYTES))
        .sum()
}

fn check_stops_are_explained(world: &mut World) -> Checked {
    let faulty = world.fault.map(|(node, _)| node).filter(|_| world.model.is_cluster);
    let waits = |client: &Client| client.is_waiting() && Some(client.profile.node) != faulty;
    let has_alarm = has(&findings(world)?, "disk_alarm");
    if world.run_until(LASTING, |world| !has_alarm && !world.clients.iter().any(waits))? {
        return Ok(());
    }
    let (findings, live) = (findings(world)?, live_bytes(&world.model));
    if has(&findings, "disk_alarm") && live * 100 <= world.plan.volume_mib * MIB * COMPACTABLE_PERCENT {
        record(
            "disk: an alarm lasts although much of the volume is garbage",
            format_args!("{live} bytes are live"),
        );
    }
    if let Some(client) = world.clients.iter().find(|client| waits(client))
        && !findings.iter().any(Finding::is_critical)
        && world.quiet_for() > LASTING / 2
    {
        let detail = format_args!("connection {:?}, {findings:?}", client.connection());
        record("truth: a lasting stop has no critical finding", detail);
    }
    Ok(())
}

/// The broker ends the connection of a client that has gone, even if it has blocked it.
pub fn check_departures(world: &mut World) -> Checked {
    if !world.has_alarm()? {
        return Ok(());
    }
    let node = world.healthy_node();
    let blocked = world.clients.iter_mut().filter(|it| it.is_waiting() && it.profile.node == node);
    blocked.for_each(|client| client.leave(&mut world.model));
    world.run_until(LASTING, |_| false)?;
    let listed: Vec<serde_json::Value> = world.get(node, "/api/connections?columns=name")?;
    let open = world.model.connections.iter().filter(|it| !it.has_ended && it.profile.node == node).count();
    if listed.len() > open && !world.model.queues.iter().any(|it| it.is_bridged) {
        record("truth: a client has gone, and its connection stays", format_args!("{listed:?}, not {open}"));
    }
    Ok(())
}

/// A queue whose messages a consumer hoards.
fn hoarded_queue(model: &Model) -> Option<usize> {
    (0..model.queues.len())
        .filter(|queue| !model.queues[*queue].may_time_out() && !model.queues[*queue].is_stream())
        .find(|queue| {
            model.consumers(*queue).filter(|(_, it)| it.settling == Settling::Never).any(|(connection, _)| {
                let held = model
                    .entries(*queue)
                    .filter_map(|(.., entry)| entry.deliveries.last())
                    .filter(|it| it.queue == *queue);
                held.filter(|it| it.connection == connection && it.outcome == Outcome::Held).count() >= HOARD
            })
        })
}

fn check_hung_consumers(world: &mut World) -> Checked {
    // The oracle would spend most of its time on the heartbeats of a cluster, whose findings use the same code.
    let Some(queue) = hoarded_queue(&world.model).filter(|_| !world.model.is_cluster) else { return Ok(()) };
    world.run_until(HUNG_AFTER, |_| false)?;
    let findings = findings(world)?;
    let name = &world.plan.queues[queue].name;
    let is_about = |it: &Object| it.name == *name || is_of_subscriber(&world.model, queue, &it.name);
    if hoarded_queue(&world.model) == Some(queue)
        && !findings.iter().any(|it| it.is_critical() || is_about(&it.object))
    {
        record("truth: a hung consumer has no finding", format_args!("queue {name}, {findings:?}"));
    }
    Ok(())
}
