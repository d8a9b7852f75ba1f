//! Progress: when the faults end, publishers stop and consumers run, every queue drains, every client gets its answer,
//! and every alarm ends.

use super::truth::{self, Finding};
use crate::client::{Client, Task};
use crate::plan::{Action, Order, Profile, Settling, User};
use crate::report::{Checked, violation};
use crate::world::World;
use serde_json::Value;

/// Milliseconds that a broker without faults may take to recover.
const RECOVERY: u64 = 60_000;
/// Milliseconds between two attempts of the oracle's clients.
const RETRY: u64 = 1_000;
/// The longest delay that the oracle waits for, in milliseconds.
const SHORT_DELAY: u64 = 10_000;

/// Stops the misbehaviour of the clients. Those that are blocked in a transaction try to commit it. Idle connections stay.
fn calm_clients(world: &mut World) {
    for client in &mut world.clients {
        let consumes =
            client.connection().is_some_and(|it| !world.model.connections[it].consumers.is_empty());
        client.is_stalled = false;
        client.tasks.clear();
        if consumes {
            client.leave(&mut world.model);
        } else if client.connection().is_some() {
            client.tasks.push_back(Task::Commit);
        }
    }
}

fn close_leaking_connections(world: &mut World) {
    for client in &mut world.clients {
        if client.connection().is_some_and(|it| world.model.connections[it].leaked_channels > 0) {
            client.leave(&mut world.model);
        }
    }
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
        let node = world.healthy_node();
        let consumer = world.add_client(Profile::for_queue(node, queue, &world.plan.queues[queue]), []);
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
        let Some(listed) = listed.iter().find(|queue| queue["name"] == name) else { return Ok(true) };
        self.release(world, listed["state"] == "paused")?;
        let consumer = &mut world.clients[self.consumer];
        if !consumer.is_waiting() && consumer.connection().is_none() {
            consumer.tasks.push_back(Task::Consume { queue, prefetch: 100, settling: Settling::Acknowledge });
        }
        if !world.clients[self.operator].is_waiting() {
            world.clients[self.operator].tasks.push_back(Task::Count(queue));
        }
        world.settle()?;
        let (consumer, operator) = (&world.clients[self.consumer], &world.clients[self.operator]);
        Ok(consumer.connection().is_some() && !operator.is_waiting() && operator.count() == Some(0))
    }

    /// No consumer frees the space of messages that are due tomorrow, so the operator has to purge them.
    fn purge_long_delays(&self, world: &mut World) {
        if world.model.entries(self.queue).any(|(_, message, _)| message.delay > SHORT_DELAY) {
            world.clients[self.operator].tasks.push_back(Task::Purge(self.queue));
        }
    }
}

fn describe_stop(world: &World, findings: &[Finding]) -> &'static str {
    let has = |code| truth::has(findings, code);
    if has("memory_alarm") && world.has_open_transaction() {
        "progress: an open transaction keeps the memory alarm on"
    } else if has("memory_alarm") {
        "progress: a memory alarm does not end"
    } else if has("disk_alarm") && has("dead_letter_exchange") {
        "progress: dead letters wait for the disk space that they occupy"
    } else if has("disk_alarm") {
        "progress: a disk alarm does not end"
    } else if findings.iter().any(Finding::is_critical) {
        "truth: a healthy broker has a critical finding"
    } else {
        "progress: a healthy broker does not serve its clients"
    }
}

/// Heals and drains everything.
pub fn check_recovery(world: &mut World) -> Checked {
    world.heal()?;
    calm_clients(world);
    world.wait_until_ready()?;
    let drains: Vec<Drain> = (0..world.plan.queues.len()).map(|queue| Drain::new(world, queue)).collect();
    let short = world.model.messages.iter().filter(|message| (1..=SHORT_DELAY).contains(&message.delay));
    let delay = short.map(|message| message.delay + RETRY).max().unwrap_or(0);
    let (end, mut drained_since) = (world.now() + RECOVERY, None);
    loop {
        let (mut is_drained, deliveries) = (true, world.deliveries());
        let listed: Vec<Value> = world.get(world.healthy_node(), "/api/queues?columns=name,state")?;
        for drain in &drains {
            is_drained &= drain.run(world, &listed)?;
        }
        // An operator first follows the advice of an alarm, which is to start consumers.
        close_leaking_connections(world);
        let findings = truth::findings(world)?;
        if is_drained && truth::has(&findings, "disk_alarm") {
            drains.iter().for_each(|drain| drain.purge_long_delays(world));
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
                describe_stop(world, &findings),
                format_args!("connections {waiting:?} wait, {findings:?}"),
            );
        } else {
            drained_since = None;
        }
        world.run_until(RETRY, |_| false)?;
    }
}
