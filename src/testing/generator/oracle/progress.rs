//! Progress: when the faults end, publishers stop and consumers run, every queue drains, every client gets its answer,
//! and every alarm ends.

use super::drains::{Drain, SHORT_DELAY, purge_copies, purge_delayed_exchange};
use super::truth::{self, Finding};
use super::{consumers, retained};
use crate::actions::escape;
use crate::client::{Client, Task};
use crate::model::{Consumer, Status};
use crate::plan::{Action, Order, Profile, Publishing, Queue, Role, Settling, User};
use crate::report::{Checked, note, record, violation};
use crate::world::World;
use serde_json::Value;

/// Milliseconds that a broker without faults may take to recover.
const RECOVERY: u64 = 60_000;
/// Milliseconds between two attempts of the oracle's clients.
const RETRY: u64 = 1_000;
/// Milliseconds within which a node that has returned completes its parts of decided transactions.
const RESOLVED_AFTER: u64 = 9_000;

const QUEUES: &str = "/api/queues?columns=name,state,messages,messages_dlx,messages_unacknowledged";

/// Stops the misbehaviour of the clients. Those that are blocked in a transaction try to commit it. Idle connections stay,
/// and so do consumers without acknowledgements and those of auto-delete queues, because their end would excuse any loss.
fn calm_clients(world: &mut World) -> Checked {
    world.neglected.clear();
    for client in &mut world.clients {
        client.check_unread(&world.model)?;
        let is_harmless = !(client.is_stalled && world.model.first_forbidden(client.profile).is_some())
            && client.connection().map(|it| &world.model.connections[it]).is_none_or(|it| {
                let is_working = !it.is_doubtful() && !client.is_waiting();
                let is_needed = |consumer: &Consumer| {
                    let holds_queue =
                        world.model.queues[consumer.queue].queue.is_auto_delete && !it.has_published;
                    // No other consumer would get what its selector refuses.
                    let shuts_out = consumer.is_selective
                        && world.model.queues[consumer.queue].has("x-single-active-consumer");
                    (consumer.settling == Settling::Automatic && !shuts_out)
                        || (holds_queue && consumer.settling == Settling::Acknowledge && consumer.keeps_up())
                };
                // Thousands of queues would take turns with the drained ones at a slow simulated disk.
                it.subscriptions <= Some(1)
                    && it.consumers.iter().all(|consumer| is_needed(consumer) && is_working)
            });
        client.is_stalled = false;
        client.tasks.clear();
        if !is_harmless {
            client.leave(&mut world.model);
        } else if client.connection().is_some() {
            client.tasks.push_back(Task::Commit);
        }
    }
    Ok(())
}

fn close_leaking_connections(world: &mut World, has_alarm: bool) {
    for client in &mut world.clients {
        let connection = client.connection().map(|it| &world.model.connections[it]);
        if connection.is_some_and(|it| it.leaked_channels > 0 || (has_alarm && it.subscriptions.is_some())) {
            client.leave(&mut world.model);
        }
    }
}

/// Commits the prepared branches, whose managers have gone.
fn complete_branches(world: &mut World) -> Checked {
    if !world.plan.clients.iter().any(|it| it.has_branches()) {
        return Ok(());
    }
    let (node, end) = (world.healthy_node(), world.now() + RECOVERY);
    world.settle()?;
    let prepared = std::mem::take(&mut world.model.prepared);
    while let listed @ [_, ..] = &world.get::<Vec<Value>>(node, "/api/branches")?[..] {
        if world.now() > end {
            return violation("progress: a prepared branch cannot be completed", &listed[0]);
        }
        for xid in listed.iter().filter_map(|it| it["xid"].as_str()) {
            let request = format!("DELETE /api/branches/%2F/{}?outcome=commit", escape(xid));
            world.http_as(User::Administrator, node, &request, "")?;
        }
        world.run_until(RETRY, |_| false)?;
    }
    world.model.set_status(&prepared, Status::Confirmed);
    Ok(())
}

/// A bridge would keep what its target refuses.
fn release_bridges(world: &mut World) -> Checked {
    for queue in 0..world.model.queues.len() {
        if world.model.queues[queue].is_bridged {
            let (user, node) = (User::Administrator, world.healthy_node());
            let is_copying = world.plan.queues[queue].role == Role::Copies;
            if is_copying && world.model.has_quota {
                for limit in ["max-bytes", "max-stored-bytes"] {
                    world.http_as(user, node, &format!("DELETE /api/vhost-limits/%2F/{limit}"), "")?;
                }
            }
            let action = if is_copying { Action::ResumeBridge } else { Action::DeleteBridge };
            world.administer(&Order { user, node, queue, action })?;
        }
    }
    Ok(())
}

fn describe_stop(world: &World, findings: &[Finding]) -> &'static str {
    let has = |code| truth::has(findings, code);
    let is_shut_out = |session: usize| {
        world
            .model
            .connections
            .iter()
            .rfind(|it| it.profile.session == Some(session))
            .is_some_and(|it| !it.has_opened)
    };
    if (has("memory_alarm") || has("disk_alarm")) && (0..world.model.queues.len()).any(is_shut_out) {
        "progress: an alarm keeps the client of an MQTT session from connecting"
    } else if has("memory_alarm") {
        "progress: a memory alarm does not end"
    } else if has("disk_alarm") && has("queue_down") && world.has_lost_replicas {
        "progress: a group that has lost a replica elects no leader during a disk alarm"
    } else if has("disk_alarm") {
        "progress: a disk alarm does not end"
    } else if findings.iter().any(Finding::is_critical) {
        "truth: a healthy broker has a critical finding"
    } else {
        "progress: a healthy broker does not serve its clients"
    }
}

/// Puts the state of each node's disk and memory into the trace.
fn show_metrics(world: &mut World) -> Checked {
    for node in 0..world.plan.nodes {
        let (_, metrics) = world.http_as(User::Administrator, node, "GET /metrics", "")?;
        let is_wanted = |line: &&str| {
            ["journal", "disk", "memory"].iter().any(|it| line.starts_with(&format!("fairlead_{it}")))
        };
        String::from_utf8_lossy(&metrics)
            .lines()
            .filter(is_wanted)
            .for_each(|line| note(format_args!("node {node}: {line}")));
    }
    Ok(())
}

/// An alarm blocks only publishers, so one consumer can empty its queue before any other consumer ends the alarm. Dead
/// letters wait for an alarm, so this uses the last queue that makes none.
fn check_alarm_spares_consumer(world: &mut World, drains: &[Drain]) -> Checked {
    let is_simple = |it: &&Drain| {
        let (model, state) = (&world.model, &world.model.queues[it.queue]);
        !state.has("x-dead-letter-exchange")
            && state.queue.role != Role::Copies
            && model.entries(it.queue).next().is_some()
    };
    let Some(drain) = drains.iter().rfind(is_simple) else { return Ok(()) };
    let mut last_delivery = (world.deliveries(), world.now());
    loop {
        let listed: Vec<Value> = world.get(world.healthy_node(), QUEUES)?;
        if drain.run(world, &listed)? {
            return Ok(());
        } else if world.deliveries() > last_delivery.0 {
            last_delivery = (world.deliveries(), world.now());
        } else if world.now() > last_delivery.1 + RECOVERY / 2 {
            let findings = truth::findings(world)?;
            let detail =
                format_args!("the only consumer gets nothing from queue {}, {findings:?}", drain.queue);
            record(describe_stop(world, &findings), detail);
            return Ok(());
        }
        world.run_until(RETRY, |_| false)?;
    }
}

/// Heals and drains everything.
pub fn check_recovery(world: &mut World) -> Checked {
    world.heal()?;
    // The acknowledgements so far become certain.
    world.run_until(2 * RETRY, |_| false)?;
    if !world.model.has_quota && !world.has_alarm()? {
        consumers::check(world)?;
        retained::check_values(world)?;
    }
    calm_clients(world)?;
    world.wait_until_ready()?;
    complete_branches(world)?;
    release_bridges(world)?;
    let has_alarm = world.has_alarm()?;
    if !world.model.has_quota && !has_alarm {
        retained::check_wills(world)?;
    }
    let drains: Vec<Drain> = (0..world.plan.queues.len()).map(|queue| Drain::new(world, queue)).collect();
    if has_alarm {
        check_alarm_spares_consumer(world, &drains)?;
    }
    let short = world.model.messages.iter().filter(|message| (1..=SHORT_DELAY).contains(&message.delay));
    let delay = short.map(|message| message.delay + RETRY).max().unwrap_or(0);
    let transacts =
        |it: &Profile| matches!(it.publishing, Publishing::Transactions | Publishing::ExactlyOnce);
    let may_be_in_doubt = world.model.has_failed_over
        && world.plan.queues.iter().any(Queue::is_local)
        && world.plan.clients.iter().any(transacts);
    let delay = delay.max(if may_be_in_doubt { RESOLVED_AFTER } else { 0 });
    let (end, mut drained_since, mut discarded_at) = (world.now() + RECOVERY, None, None);
    let (mut delivered_at, mut fewest_letters) = (world.now(), u64::MAX);
    loop {
        let (mut is_drained, deliveries) = (true, world.deliveries());
        let listed: Vec<Value> = world.get(world.healthy_node(), QUEUES)?;
        for drain in &drains {
            is_drained &= drain.run(world, &listed)?;
        }
        purge_copies(world, &listed, false)?;
        let letters: u64 = listed.iter().filter_map(|it| it["messages_dlx"].as_u64()).sum();
        // A wide fan-out of dead letters takes minutes on a simulated disk, and only a few of its copies are delivered.
        let is_sending = letters < fewest_letters;
        fewest_letters = letters.min(fewest_letters);
        let findings = truth::findings(world)?;
        // An operator first follows the advice of an alarm, which is to start consumers.
        close_leaking_connections(world, truth::has(&findings, "memory_alarm"));
        if deliveries != world.deliveries() {
            delivered_at = world.now();
        }
        // Dead letters may wait for the space that only a purge frees.
        let is_stuck = world.now() > delivered_at + RECOVERY / 2;
        if (is_drained || is_stuck) && truth::has(&findings, "disk_alarm") {
            drains.iter().try_for_each(|drain| drain.discard_what_stays(world, &listed))?;
            purge_copies(world, &listed, true)?;
            purge_delayed_exchange(world)?;
            discarded_at.get_or_insert(world.now());
        }
        // The broker cannot recover before the operator has acted, which a slow drain delays.
        let end = discarded_at.map_or(end, |at| end.max(at + 10 * RETRY));
        let is_idle = is_drained && !world.clients.iter().any(Client::is_waiting);
        if is_idle && deliveries == world.deliveries() && !findings.iter().any(Finding::is_critical) {
            // Messages may still be on their way back from a connection that has ended.
            if world.now() >= *drained_since.get_or_insert(world.now()) + RETRY + delay {
                return Ok(());
            }
        } else if world.now() > end && deliveries == world.deliveries() && !is_sending {
            show_metrics(world)?;
            let waiting: Vec<_> =
                world.clients.iter().filter(|it| it.is_waiting()).map(Client::connection).collect();
            return violation(
                describe_stop(world, &findings),
                format_args!("connections {waiting:?} wait, {findings:?}"),
            );
        } else {
            drained_since = None;
        }
        world.run_until(RETRY, |_| false)?;
    }
}
