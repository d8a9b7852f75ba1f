//! Finds the mistakes of a plan that was written by hand, which a run would report as faults of the broker.

use crate::draw::settings::{EXCHANGE, ROUTING_KEY};
use crate::plan::{
    self, Batch, Listeners, Order, Plan, Profile, Protocol, Publishing, Queue, Role, Settling, Step,
};
use fairlead_kernel::settings::Setting;
use serde_json::Value;

/// The bytes in which a body has the number of its message.
const LEAST_SIZE: u64 = 8;
/// A broker does not start with less memory or disk.
const LEAST_MIB: u64 = 64;

fn check_position(what: &str, position: usize, count: usize) -> Result<(), String> {
    if position < count {
        Ok(())
    } else {
        Err(format!("there is no {what} {position}; the plan has {count}, counted from 0"))
    }
}

fn check_publishing(&Profile { protocol, publishing, .. }: &Profile) -> Result<(), String> {
    match (protocol, publishing) {
        (Protocol::Mqtt, Publishing::ExactlyOnce) => Ok(()),
        (_, Publishing::ExactlyOnce) | (Protocol::Mqtt, Publishing::Transactions) => {
            Err(format!("the client of {protocol:?} cannot publish with {publishing:?}"))
        }
        _ => Ok(()),
    }
}

impl Plan {
    /// Returns the place and the cause of the first mistake.
    pub fn validate(&self) -> Result<(), String> {
        if !matches!(self.nodes, 1 | 3) {
            return Err(format!("nodes is {}, expected 1 or 3", self.nodes));
        }
        if self.memory_mib < LEAST_MIB || self.volume_mib < LEAST_MIB {
            return Err(format!("expected memory_mib and volume_mib of at least {LEAST_MIB}"));
        }
        self.roomy_nodes.iter().try_for_each(|node| self.check_node(*node))?;
        let at = |what: &'static str, position: usize| move |error| format!("{what} {position}: {error}");
        (0..self.queues.len())
            .try_for_each(|queue| self.check_declaration(queue).map_err(at("queue", queue)))?;
        for (position, client) in self.clients.iter().enumerate() {
            let session = client.session.into_iter().try_for_each(|queue| self.check_queue(queue));
            self.check_node(client.node)
                .and(session)
                .and(check_publishing(client))
                .map_err(at("client", position))?;
        }
        self.steps
            .iter()
            .enumerate()
            .try_for_each(|(position, step)| self.check_step(step).map_err(at("step", position)))
    }

    fn check_node(&self, node: usize) -> Result<(), String> {
        check_position("node", node, self.nodes)
    }

    fn check_queue(&self, queue: usize) -> Result<(), String> {
        check_position("queue", queue, self.queues.len())
    }

    fn check_client(&self, client: usize) -> Result<(), String> {
        check_position("client", client, self.clients.len())
    }

    fn check_declaration(&self, position: usize) -> Result<(), String> {
        let queue = &self.queues[position];
        if self.queues[..position].iter().any(|it| it.name == queue.name) {
            return Err(format!("an earlier queue has the name {:?} too", queue.name));
        }
        if let Some(name) =
            queue.arguments.keys().find(|it| Setting::of_argument(it).is_none() && *it != Queue::GROUP_SIZE)
        {
            return Err(format!("{name:?} is not an argument of queues"));
        }
        let target = self.queues.iter().find(|it| it.role == Role::DeadLetters { source: position });
        let route = [EXCHANGE, ROUTING_KEY].map(|name| queue.arguments.get(name).and_then(Value::as_str));
        match (route, target) {
            ([Some(""), Some(_)], None) if queue.is_retry_queue => {}
            _ if queue.is_retry_queue => {
                return Err("a retry queue needs the default exchange and a key".to_owned());
            }
            ([Some(_), _], None) => return Err("no later queue takes its dead letters".to_owned()),
            ([Some(""), key], Some(target)) if key != Some(&target.name) => {
                return Err(format!("its dead letters need the routing key {:?}", target.name));
            }
            _ => {}
        }
        match queue.role {
            Role::DeadLetters { source } if source >= position => {
                Err("its source must be an earlier queue".to_owned())
            }
            Role::Work | Role::Session if queue.is_retry_queue => {
                Err("a retry queue needs the role DeadLetters".to_owned())
            }
            Role::Subscription(Protocol::Amqp091 | Protocol::Amqp010) => {
                Err("only AMQP 1.0, MQTT and STOMP have subscriptions".to_owned())
            }
            Role::Subscription(_) | Role::Session | Role::Copies if queue.pattern.is_none() => {
                Err("it needs a pattern".to_owned())
            }
            _ => self.check_node(queue.node),
        }
    }

    fn check_batch(&self, batch: &Batch) -> Result<(), String> {
        if batch.size < LEAST_SIZE {
            Err(format!("size is {}, expected at least {LEAST_SIZE}", batch.size))
        } else if batch.queues.is_empty() && batch.topic.is_none() {
            Err("the batch has neither queues nor a topic".to_owned())
        } else {
            batch.queues.iter().try_for_each(|queue| self.check_queue(*queue))
        }
    }

    fn check_step(&self, step: &Step) -> Result<(), String> {
        use Step::*;
        match step {
            Publish { client, batch } | Post { client, batch } => {
                self.check_client(*client).and(self.check_batch(batch))
            }
            Consume { client, queue, settling: Settling::Work { results: Some(results) }, .. } => {
                self.check_client(*client).and(self.check_queue(*queue.max(results)))
            }
            Consume { client, queue, .. }
            | Poll { client, queue, .. }
            | Read { client, queue, .. }
            | Tamper { client, queue, .. }
            | Purge { client, queue } => self.check_client(*client).and(self.check_queue(*queue)),
            Commit { client }
            | Prepare { client }
            | Rollback { client }
            | Cancel { client }
            | Stall { client }
            | StopReading { client }
            | Settle { client, .. }
            | Close { client }
            | Leave { client } => self.check_client(*client),
            Roam { client, node } => self.check_client(*client).and(self.check_node(*node)),
            Declare(queue) => self.check_queue(*queue),
            Crowd { step, .. } => self.check_step(step),
            Administer(Order { node, queue, .. })
            | Preview(Order { node, queue, .. })
            | Sweep { node, queue }
            | Neglect { node, part: plan::Neglect::Response(queue), .. } => {
                self.check_node(*node).and(self.check_queue(*queue))
            }
            LeakChannels { node, .. }
            | LeaveWills { node, .. }
            | Listen(Listeners { node, .. })
            | Neglect { node, .. }
            | Fault { node, .. }
            | Forget { node, .. } => self.check_node(*node),
            After(_)
            | Limit { .. }
            | Count
            | Watch
            | GiveUp
            | Confirm
            | Revoke(_)
            | Heal
            | ReconnectIn(_)
            | Restore
            | Wait(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::Step;

    #[test]
    fn drawn_plans_are_valid_and_a_mistake_names_its_place() {
        for mut plan in (0..2_000).map(crate::draw::plan) {
            assert_eq!(plan.validate(), Ok(()), "seed {}", plan.seed);
            plan.steps.insert(1, Step::Leave { client: 99 });
            assert!(plan.validate().unwrap_err().starts_with("step 1: there is no client 99"));
        }
    }
}
