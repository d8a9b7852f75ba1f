//! Consumers: one that has stayed through all faults and alarms gets the ready messages of its queue.

use crate::model::Model;
use crate::plan::User;
use crate::report::{Checked, reach, record};
use crate::world::World;
use serde_json::Value;

/// Milliseconds within which such a consumer gets a message.
const SERVED_AFTER: u64 = 30_000;

fn has_waiting_consumer(model: &Model, queue: usize) -> bool {
    let waits = |connection: usize| {
        let connection = &model.connections[connection];
        connection.profile.user == User::Administrator
            && !connection.is_blocked
            && connection.consumers.iter().all(|it| it.keeps_up())
    };
    model.queues[queue].delivers_freely() && model.consumers(queue).any(|(it, _)| waits(it))
}

/// Judges a healthy broker without alarms, while the clients are still there.
pub fn check(world: &mut World) -> Checked {
    let (end, deliveries) = (world.now() + SERVED_AFTER, world.deliveries());
    while (0..world.model.queues.len()).any(|it| has_waiting_consumer(&world.model, it)) {
        let listed: Vec<Value> =
            world.get(world.healthy_node(), "/api/queues?columns=name,messages_ready")?;
        let has_ready = |name: &str| {
            listed.iter().any(|it| it["name"] == name && it["messages_ready"].as_u64() > Some(0))
        };
        let model = &world.model;
        let is_stuck =
            |it: &usize| has_waiting_consumer(model, *it) && has_ready(&model.queues[*it].queue.name);
        let Some(queue) = (0..model.queues.len()).find(is_stuck).filter(|_| world.deliveries() == deliveries)
        else {
            reach("consumers: served".to_owned());
            break;
        };
        if world.now() > end {
            if !world.has_alarm()? {
                let is_behind = world.clients.iter().any(|it| it.is_stalled);
                let cause = if is_behind { " behind stalled clients" } else { "" };
                record(
                    format!("progress: a consumer that has stayed gets nothing{cause}"),
                    format_args!("queue {queue}"),
                );
            }
            break;
        }
        world.run_until(1_000, |_| false)?;
    }
    Ok(())
}
