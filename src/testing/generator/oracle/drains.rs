//! The consumers and purges with which an oracle empties the queues, as an operator would.

use super::truth;
use crate::actions::{COPY, escape};
use crate::client::Task;
use crate::plan::{Action, DELAYED_EXCHANGE, Order, Profile, Settling, Start, User};
use crate::report::Checked;
use crate::world::World;
use serde_json::Value;

/// The longest delay that the oracle waits for, in milliseconds.
pub const SHORT_DELAY: u64 = 10_000;

/// The list does not count delayed messages, so only `even_empty` removes those.
pub fn purge_copies(world: &mut World, listed: &[Value], even_empty: bool) -> Checked {
    let full = listed
        .iter()
        .filter(|it| even_empty || it["messages"].as_u64() > Some(0))
        .filter_map(|it| it["name"].as_str());
    for name in full.filter(|name| name.starts_with(COPY)) {
        let request = format!("DELETE /api/queues/%2F/{name}/contents");
        world.http_as(User::Administrator, world.healthy_node(), &request, "")?;
    }
    Ok(())
}

/// The clients that empty a queue.
pub struct Drain {
    pub queue: usize,
    consumer: usize,
    /// It asks for the length, which an MQTT client cannot.
    operator: usize,
}

impl Drain {
    pub fn new(world: &mut World, queue: usize) -> Drain {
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

    /// The buffer queue of the bridge that fills the queue.
    fn buffer<'l>(&self, listed: &'l [Value]) -> Option<&'l Value> {
        let is_buffer =
            |name: &str| name.starts_with("bridge.") && name.ends_with(&format!(".{}", self.queue));
        listed.iter().find(|it| it["name"].as_str().is_some_and(is_buffer))
    }

    /// Returns whether the queue is empty or does not exist. The clients reconnect as often as they have to.
    pub fn run(&self, world: &mut World, listed: &[Value]) -> Checked<bool> {
        let (queue, name) = (self.queue, &*world.plan.queues[self.queue].name);
        let is_buffered = self.buffer(listed).is_some_and(|it| it["messages"].as_u64() > Some(0));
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
    pub fn discard_what_stays(&self, world: &mut World, listed: &[Value]) -> Checked {
        let (user, node, queue) = (User::Administrator, world.healthy_node(), self.queue);
        if world.model.queues[queue].is_stream() {
            world.administer(&Order { user, node, queue, action: Action::Delete })?;
        } else if world.model.entries(queue).any(|(_, message, _)| message.delay > SHORT_DELAY) {
            world.clients[self.operator].tasks.push_back(Task::Purge(queue));
            if let Some(buffer) = self.buffer(listed).and_then(|it| it["name"].as_str()) {
                world.http_as(
                    user,
                    node,
                    &format!("DELETE /api/queues/%2F/{}/contents", escape(buffer)),
                    "",
                )?;
            }
        }
        Ok(())
    }
}

pub fn purge_delayed_exchange(world: &mut World) -> Checked {
    if world.model.purge_delayed_exchange(SHORT_DELAY) {
        let request = format!("DELETE /api/queues/%2F/amq.delayed.{DELAYED_EXCHANGE}/contents");
        world.http_as(User::Administrator, world.healthy_node(), &request, "")?;
    }
    Ok(())
}
