//! Progress: when the faults end, publishers stop and consumers run, every queue drains, every client gets its answer,
//! and every alarm ends.

use super::truth::{self, Finding};
use super::{consumers, retained};
use crate::actions::{COPY, escape};
use crate::client::{Client, Task};
use crate::model::{Consumer, Status};
use crate::plan::{Action, DELAYED_EXCHANGE, Order, Profile, Publishing, Queue, Role, Settling, Start, User};
use crate::report::{Checked, record, violation};
use crate::world::World;
use serde_json::Value;

/// Milliseconds that a broker without faults may take to recover.
const RECOVERY: u64 = 60_000;
/// Milliseconds between two attempts of the oracle's clients.
const RETRY: u64 = 1_000;
/// The longest delay that the oracle waits for, in milliseconds.
const SHORT_DELAY: u64 = 10_000;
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
                    consumer.settling == Settling::Automatic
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

fn purge_copies(world: &mut World, listed: &[Value]) -> Checked {
    let full =
        listed.iter().filter(|it| it["messages"].as_u64() > Some(0)).filter_map(|it| it["name"].as_str());
    for name in full.filter(|name| name.starts_with(COPY)) {
        let request = format!("DELETE /api/queues/%2F/{name}/contents");
        world.http_as(User::Administrator, world.healthy_node(), &request, "")?;
    }
    Ok(())
}

/// The clients that empty a queue.
struct Drain {
    queue: usize,
    consumer: usize,
    /// It asks for the length, which an MQTT client cannot.
    operator: usize,
}

impl Drain {
    fn new(world: &mut World, queue: usize) -> Drain {
        world.model.forget_reads(queue);
        let node = world.healthy_node();
        // It repeats the unfinished publishes of the session's client, in that client's version.
        let is_mqtt_3 = world.plan.clients.iter().any(|it| it.session == Some(queue) && it.is_mqtt_3);
        let consumer = world.add_client(
            Profile { is_mqtt_3, ..Profile::for_queue(node, queue, &world.plan.queues[queue]) },
            [],
        );
        Drain { queue, consumer, operator: world.add_client(Profile::administrator(node), []) }
    }

    /// Lets the queue deliver all that an operator or a retry delay holds back.
    fn release(&self, world: &mut World, is_paused: bool) -> Checked {
        let has_retries = world.model.queues[self.queue].has("x-delayed-retry-min");
        for action in [is_paused.then_some(Action::Resume), has_retries.then_some(Action::Deliver)]
            .into_iter()
            .flatten()
        {
            let (user, node, queue) = (User::Administrator, world.healthy_node(), self.queue);
            world.administer(&Order { user, node, queue, action })?;
        }
        Ok(())
    }

    /// Returns whether the queue is empty or does not exist. The clients reconnect as often as they have to.
    fn run(&self, world: &mut World, listed: &[Value]) -> Checked<bool> {
        let (queue, name) = (self.queue, &*world.plan.queues[self.queue].name);
        let is_buffer = |it: &&Value| {
            it["name"]
                .as_str()
                .is_some_and(|it| it.starts_with("bridge.") && it.ends_with(&format!(".{queue}")))
        };
        let is_buffered = listed.iter().find(is_buffer).is_some_and(|it| it["messages"].as_u64() > Some(0));
        let Some(listed) = listed.iter().find(|queue| queue["name"] == name) else { return Ok(true) };
        self.release(world, listed["state"] == "paused")?;
        let (consumer, is_stream) =
            (&mut world.clients[self.consumer], world.model.queues[queue].is_stream());
        if !consumer.is_waiting() && consumer.connection().is_none() {
            let settling = Settling::Acknowledge;
            let consume = Task::Consume { queue, prefetch: 100, settling, is_selective: false };
            consumer.tasks.push_back(if is_stream {
                Task::Read { queue, start: Start::First, settling }
            } else {
                consume
            });
        }
        if !world.clients[self.operator].is_waiting() {
            world.clients[self.operator].tasks.push_back(Task::Count(queue));
        }
        world.settle()?;
        // Reading a stream frees no space for the dead letters that wait for it.
        let fills_stream = listed["messages_dlx"].as_u64() > Some(0)
            && world.model.dead_letter_queue(queue).is_some_and(|it| world.model.queues[it].is_stream())
            && truth::has(&truth::findings_of(world, world.healthy_node())?, "disk_alarm");
        let (consumer, operator) = (&world.clients[self.consumer], &world.clients[self.operator]);
        // A subscription that is not shared refuses a second consumer.
        let other = world.model.consumers(queue).map(|(it, _)| it).next().filter(|_| !is_stream);
        let Some(connection) = consumer.connection().or(other) else { return Ok(false) };
        let readers = world.model.connections[connection].consumers.iter().filter_map(|it| it.reader);
        let read: u64 = readers.map(|reader| reader.count).sum();
        let may_keep = world
            .model
            .dead_letter_queue(queue)
            .map(|it| &world.model.queues[it])
            .is_none_or(|it| it.may_never_accept() || it.may_be_gone || it.queue.is_retry_queue);
        let is_passed_on = may_keep
            || world.model.queues[queue].routed_since.is_none()
            || listed["messages_dlx"].as_u64().unwrap_or(0) == 0
            || fills_stream;
        // A bridge that was deleted may return its messages later.
        let is_held = world.model.queues[queue].is_bridged
            && !is_stream
            && listed["messages_unacknowledged"].as_u64() > Some(0);
        Ok(is_passed_on
            && !is_held
            && !is_buffered
            && !operator.is_waiting()
            && operator.count().is_some_and(|count| u64::from(count) <= read))
    }

    /// No consumer frees the space of a stream, or of messages that are due tomorrow.
    fn discard_what_stays(&self, world: &mut World) -> Checked {
        let (user, node, queue) = (User::Administrator, world.healthy_node(), self.queue);
        if world.model.queues[queue].is_stream() {
            world.administer(&Order { user, node, queue, action: Action::Delete })?;
        } else if world.model.entries(queue).any(|(_, message, _)| message.delay > SHORT_DELAY) {
            world.clients[self.operator].tasks.push_back(Task::Purge(queue));
        }
        Ok(())
    }
}

fn purge_delayed_exchange(world: &mut World) -> Checked {
    if world.model.purge_delayed_exchange(SHORT_DELAY) {
        let request = format!("DELETE /api/queues/%2F/amq.delayed.{DELAYED_EXCHANGE}/contents");
        world.http_as(User::Administrator, world.healthy_node(), &request, "")?;
    }
    Ok(())
}

fn describe_stop(world: &World, findings: &[Finding], queues: &[Value]) -> &'static str {
    let has = |code| truth::has(findings, code);
    let repeats_publish = world.model.messages.iter().any(|message| {
        message.status == Status::Unknown
            && world.model.connections[message.connection].profile.session.is_some()
    }) && world.model.queues.iter().any(|state| {
        let is_listed = |it: &&Value| it["name"] == *state.queue.name;
        state.queue.role == Role::Session
            && queues
                .iter()
                .find(is_listed)
                .is_some_and(|it| it["messages_unacknowledged"].as_u64() > Some(0))
    });
    let is_shut_out = |session: usize| {
        world
            .model
            .connections
            .iter()
            .rfind(|it| it.profile.session == Some(session))
            .is_some_and(|it| !it.has_opened)
    };
    if (has("memory_alarm") || has("disk_alarm")) && repeats_publish {
        "progress: an alarm blocks the acknowledgements of an MQTT session that repeats a publish"
    } else if (has("memory_alarm") || has("disk_alarm")) && (0..world.model.queues.len()).any(is_shut_out) {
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
            record(describe_stop(world, &findings, &listed), detail);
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
    // A bridge would keep what its target refuses.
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
    let (end, mut drained_since) = (world.now() + RECOVERY, None);
    loop {
        let (mut is_drained, deliveries) = (true, world.deliveries());
        let listed: Vec<Value> = world.get(world.healthy_node(), QUEUES)?;
        for drain in &drains {
            is_drained &= drain.run(world, &listed)?;
        }
        purge_copies(world, &listed)?;
        let findings = truth::findings(world)?;
        // An operator first follows the advice of an alarm, which is to start consumers.
        close_leaking_connections(world, truth::has(&findings, "memory_alarm"));
        if is_drained && truth::has(&findings, "disk_alarm") {
            drains.iter().try_for_each(|drain| drain.discard_what_stays(world))?;
            purge_delayed_exchange(world)?;
        }
        let is_idle = is_drained && !world.clients.iter().any(Client::is_waiting);
        if is_idle && deliveries == world.deliveries() && !findings.iter().any(Finding::is_critical) {
            // Messages may still be on their way back from a connection that has ended.
            if world.now() >= *drained_since.get_or_insert(world.now()) + RETRY + delay {
                return Ok(());
            }
        } else if world.now() > end && deliveries == world.deliveries() {
            let waiting: Vec<_> =
                world.clients.iter().filter(|it| it.is_waiting()).map(Client::connection).collect();
            return violation(
                describe_stop(world, &findings, &listed),
                format_args!("connections {waiting:?} wait, {findings:?}"),
            );
        } else {
            drained_since = None;
        }
        world.run_until(RETRY, |_| false)?;
    }
}
