//! Warnings: a queue whose messages wait for a known cause has the finding for that cause, and no other queue has it.

use super::truth::{self, WARNED_AFTER};
use crate::plan::{Role, Settling};
use crate::report::{Checked, record};
use crate::world::World;
use serde_json::Value;

/// What the model and the broker know about a queue at one time.
struct State {
    has_ready_messages: bool,
    is_paused: bool,
    has_consumer: bool,
}

fn states(world: &mut World) -> Checked<Vec<State>> {
    let listed: Vec<Value> = world.get(world.healthy_node(), "/api/queues?columns=name,messages_ready")?;
    let states = world.model.queues.iter().enumerate().map(|(queue, state)| State {
        has_ready_messages: listed
            .iter()
            .any(|it| it["name"] == *state.queue.name && it["messages_ready"].as_u64() > Some(0)),
        is_paused: state.paused_since.is_some(),
        has_consumer: world.model.has_steady_consumer(queue),
    });
    Ok(states.collect())
}

/// Lets enough time pass for every warning, and judges those about queues.
pub fn check(world: &mut World) -> Checked {
    if !world.is_simulated {
        return Ok(());
    }
    let before = states(world)?;
    world.run_until(WARNED_AFTER, |_| false)?;
    let (findings, after) = (truth::findings(world)?, states(world)?);
    let model = &world.model;
    for (queue, (before, after)) in before.iter().zip(&after).enumerate() {
        let state = &model.queues[queue];
        let has =
            |code: &str| findings.iter().any(|it| it.code == code && it.object.name == state.queue.name);
        // A queue whose messages expire may be a delay queue, or may have been empty in between.
        let waits = before.has_ready_messages
            && after.has_ready_messages
            && state.queue.role == Role::Work
            && !state.is_stream()
            && !state.has("x-message-ttl")
            && model.entries(queue).all(|(_, it, _)| it.time_to_live.is_none())
            && world.fault.is_none();
        let is_unread = model.all_consumers(queue).next().is_none() && !state.is_bridged && state.gets == 0;
        let is_stalled = before.has_consumer
            && after.has_consumer
            && !state.is_bridged
            && model.all_consumers(queue).all(|(_, it)| it.settling == Settling::Never && !it.is_selective);
        let target = model.dead_letter_queue(queue).map(|it| &model.queues[it]);
        let lacks_target = target.is_some_and(|it| it.deleted_at.is_some() && it.queue.copies == 0)
            && state.routed_since.is_some()
            && state.is_declared
            && !state.may_be_gone
            && !state.is_stream();
        let problem = if lacks_target && !has("dead_letter_exchange") {
            "truth: a missing queue for dead letters has no finding"
        } else if state.queue.role == Role::Copies
            && state.buffered_since.is_some()
            && !truth::has(&findings, "bridge_paused")
        {
            "truth: a paused bridge has no finding"
        } else if waits && is_stalled && !findings.iter().any(|it| it.object.name == state.queue.name) {
            "truth: stalled consumers have no finding"
        } else if waits && after.is_paused && !has("queue_paused") {
            "truth: a paused queue has no finding"
        } else if waits && is_unread && !has("no_consumers") && !has("queue_paused") {
            "truth: a queue without consumers has no finding"
        } else if before.has_consumer && after.has_consumer && !state.is_stream() && has("no_consumers") {
            "truth: a queue with a consumer is reported to have none"
        } else {
            continue;
        };
        record(problem, format_args!("queue {queue}, {findings:?}"));
    }
    Ok(())
}
