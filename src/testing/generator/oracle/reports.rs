//! Reports: the broker counts each discard and has a finding for it, and a confirmed change removes no more than its preview has announced.

use super::fate::Losses;
use super::truth;
use crate::model::{LIMITS, Model, QueueState};
use crate::report::{Checked, reach, record};
use crate::world::World;
use serde::Deserialize;

/// Milliseconds within which an event has its finding.
const REPORTED_AFTER: u64 = 12_000;
/// Milliseconds for which such a finding stays at least.
const REPORTED_FOR: u64 = 55_000;

/// The broker lists only so many sources of discards.
const MOST_SOURCES: usize = 1_000;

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

/// The finding that reports the discards of a source, unless the plan has said that they are expected.
fn finding_for(model: &Model, source: &Source) -> Option<&'static str> {
    let is_dead_letter = source.reason.starts_with("dead_letter_");
    // A route that was added later has removed the cause.
    let is_reported = |it: &QueueState| {
        !it.had("x-discards", "expected")
            && !it.may_have_gone()
            && (is_dead_letter || !it.has("x-dead-letter-exchange"))
    };
    let is_queue = source.kind == "queue"
        && model.queues.iter().any(|it| it.queue.name == source.name && is_reported(it));
    match &*source.reason {
        "unroutable" => Some("unroutable"),
        "length_limit" if is_queue => Some("limit_drops"),
        "expired" | "rejected" | "delivery_limit" if is_queue => Some("discards"),
        _ if is_queue && is_dead_letter => Some("dead_letters_lost"),
        _ => None,
    }
}

/// In a plan that is too short for any finding to have ended, each loss has one.
pub fn check_findings(world: &mut World) -> Checked {
    if !world.is_simulated || !world.model.is_undisturbed() || world.now() + REPORTED_AFTER > REPORTED_FOR {
        return Ok(());
    }
    let Discards { sources } = world.get(0, "/api/discards")?;
    if sources.iter().all(|source| finding_for(&world.model, source).is_none()) {
        return Ok(());
    }
    world.run_until(REPORTED_AFTER, |_| false)?;
    // Each node reports only its own lost and unroutable messages.
    let mut findings: Vec<truth::Finding> = Vec::new();
    for node in 0..world.plan.nodes {
        findings.extend(world.get::<Vec<_>>(node, "/api/findings")?);
    }
    for source in &sources {
        let is_about = |it: &&truth::Finding| source.kind != "queue" || it.object.name == source.name;
        if let Some(code) = finding_for(&world.model, source)
            && !findings.iter().filter(is_about).any(|it| it.code == code)
        {
            record(format!("truth: a loss has no finding {code}"), format_args!("{source:?}, {findings:?}"));
        }
    }
    Ok(())
}

/// The broker names the queue of a temporary MQTT session after its client id, which is the number of its connection.
pub fn is_of_subscriber(model: &Model, queue: usize, name: &str) -> bool {
    let id = name
        .strip_prefix("mqtt-subscription-")
        .and_then(|it| it.split_once("qos0.")?.0.parse::<usize>().ok());
    id.and_then(|id| model.connections.get(id))
        .is_some_and(|it| it.consumers.iter().any(|it| it.queue == queue))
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
        let own =
            sources.iter().filter(|it| names.contains(&&it.name) || is_of_subscriber(model, queue, &it.name));
        let counted: u64 = own.map(|it| it.messages).sum();
        if counted < losses.counted && sources.len() < MOST_SOURCES {
            record(
                "truth: a discard is not counted",
                format_args!("{} in queue {queue}, {sources:?}", losses.counted),
            );
        }
        let retry_queue = model.dead_letter_queue(queue).and_then(|it| model.queues[it].promise);
        if let Some(promise) = retry_queue.filter(|_| losses.in_retry_queue > 0) {
            reach("preview: losses of a retry queue".to_owned());
            if losses.in_retry_queue > promise.losses {
                let detail = format_args!("{} after queue {queue}, {promise:?}", losses.in_retry_queue);
                record("truth: a change removes more than its preview", detail);
            }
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
