//! Reports: the broker counts each discard, and a confirmed change removes no more than its preview has announced.

use super::fate::Losses;
use super::truth;
use crate::model::LIMITS;
use crate::report::{Checked, reach, record};
use crate::world::World;
use serde::Deserialize;

/// Milliseconds within which an event has its finding.
const REPORTED_AFTER: u64 = 12_000;

#[derive(Debug, Deserialize)]
struct Discards {
    sources: Vec<Source>,
}

#[derive(Debug, Deserialize)]
struct Source {
    kind: String,
    name: String,
    reason: String,
    messages: u64,
}

/// `losses` has an item for each queue.
pub fn check(world: &mut World, losses: &[Losses]) -> Checked {
    if world.is_rabbitmq {
        return Ok(());
    }
    let Discards { sources } = world.get(world.healthy_node(), "/api/discards")?;
    sources.iter().for_each(|source| reach(format!("discard: {}", source.reason)));
    if world.model.is_undisturbed()
        && sources.iter().any(|it| it.kind == "exchange" && it.reason == "refused")
    {
        world.run_until(REPORTED_AFTER, |_| false)?;
        // Each node reports only its own losses.
        let all =
            (0..world.plan.nodes).map(|node| truth::findings_of(world, node)).collect::<Checked<Vec<_>>>()?;
        if !all.iter().any(|findings| truth::has(findings, "publishes_lost")) {
            record(
                "truth: publishes are lost for lack of room without a finding",
                format_args!("{sources:?}"),
            );
        }
    }
    let model = &world.model;
    // The counts are in memory, and messages that return after a crash are not part of a preview.
    for (queue, losses) in losses.iter().enumerate().filter(|_| model.is_undisturbed()) {
        let names: Vec<_> = model.chain(queue).map(|it| &model.queues[it].queue.name).collect();
        let counted: u64 = sources.iter().filter(|it| names.contains(&&it.name)).map(|it| it.messages).sum();
        if counted < losses.counted {
            record(
                "truth: a discard is not counted",
                format_args!("{} in queue {queue}, {sources:?}", losses.counted),
            );
        }
        // Later messages can push earlier ones out.
        let state = &model.queues[queue];
        let is_last = |messages| model.entries(queue).all(|(number, ..)| number < messages);
        let is_unlimited = !LIMITS.iter().any(|name| state.has(name));
        if let Some(promise) =
            state.promise.filter(|it| state.retries == 0 && (is_unlimited || is_last(it.messages)))
        {
            reach(format!(
                "preview: {}",
                if losses.by_limits > 0 { "with losses" } else { "without losses" }
            ));
            if losses.by_limits > promise.losses {
                let detail = format_args!("{} in queue {queue}, {promise:?}", losses.by_limits);
                record("truth: a change removes more than its preview", detail);
            }
        }
    }
    Ok(())
}
