//! A preview, and the token that confirms it.
//!
//! The token holds a digest of the request, a digest of the queues at risk, and the counts. The broker stores nothing,
//! so any node can check a token. It prevents mistakes and grants no rights, so it is not signed.

use super::token::{add_checksum, content, digest, numbers};
use crate::answers::Fault;
use fairlead_api::preview::{Preview, PreviewedBridge, PreviewedQueue};
use sha2::{Digest, Sha256};
use std::cmp::Reverse;
use std::sync::Arc;

/// The most objects of one kind that a preview lists.
pub(crate) const MAX_LISTED: usize = 100;

/// The part of `would_expire` that a token limits. The number of unacknowledged messages fluctuates under traffic, so
/// it would outdate most tokens.
fn limited_expiry(queue: &PreviewedQueue) -> u64 {
    queue.would_expire - queue.held_would_expire
}

/// The kinds of harm that a token limits, the worst first.
fn risks(queue: &PreviewedQueue) -> [bool; 6] {
    [
        queue.would_lose > 0,
        queue.uncounted,
        queue.would_delete,
        limited_expiry(queue) > 0,
        queue.loses_dead_lettering,
        queue.would_dead_letter > 0,
    ]
}

pub(super) fn is_at_risk(queue: &PreviewedQueue) -> bool {
    risks(queue).contains(&true) || queue.would_expire > 0
}

fn hash_exchanges(names: &[Arc<str>]) -> Sha256 {
    Sha256::new_with_prefix(format!("{names:?}"))
}

/// `request` identifies the action. The token depends on the order of the queues.
pub(super) fn summarise(
    request: &[&[u8]],
    mut queues: Vec<PreviewedQueue>,
    mut lose_alternate: Vec<Arc<str>>,
    mut bridges: Vec<PreviewedBridge>,
) -> Preview {
    let request = digest(request.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)));
    let mut at_risk = hash_exchanges(&lose_alternate);
    for queue in queues.iter().filter(|queue| risks(queue).contains(&true)) {
        at_risk.update(format!(
            "{:?}",
            (&queue.vhost, &queue.name, queue.would_delete, queue.loses_dead_lettering)
        ));
    }
    for bridge in &bridges {
        at_risk.update(format!("{:?}", (&bridge.vhost, &bridge.name)));
    }
    bridges.sort_by_key(|it| Reverse(it.would_lose.unwrap_or(u64::MAX)));
    queues.sort_by_key(|it| {
        Reverse((it.would_lose, risks(it), it.would_drop, it.would_expire, it.notes.len()))
    });
    lose_alternate.truncate(MAX_LISTED);
    let sum = |count: fn(&PreviewedQueue) -> u64| queues.iter().map(count).sum::<u64>();
    let would_lose =
        bridges.iter().filter_map(|it| it.would_lose).fold(sum(|it| it.would_lose), u64::saturating_add);
    let (would_dead_letter, would_expire) = (sum(|it| it.would_dead_letter), sum(|it| it.would_expire));
    let uncounted =
        sum(|it| it.uncounted.into()) + bridges.iter().filter(|it| it.would_lose.is_none()).count() as u64;
    bridges.truncate(MAX_LISTED);
    let token = [request, digest(at_risk), would_lose, would_dead_letter, sum(limited_expiry)]
        .map(|it| format!("{it:x}"));
    Preview {
        executed: false,
        warnings: Vec::new(),
        lose_dead_lettering_by_tie: 0,
        without_effect: 0,
        confirm: (uncounted == 0).then(|| add_checksum(&token.join("."))),
        destructive: queues.iter().any(is_at_risk) || !lose_alternate.is_empty() || !bridges.is_empty(),
        queue_count: queues.len(),
        would_drop: sum(|it| it.would_drop),
        would_lose,
        would_dead_letter,
        would_expire,
        would_delete: sum(|it| it.would_delete.into()),
        lose_dead_lettering: sum(|it| it.loses_dead_lettering.into()),
        uncounted,
        lose_alternate,
        bridges,
        queues: queues.into_iter().take(MAX_LISTED).collect(),
    }
}

/// Checks that a preview does no more harm than the earlier one that has the token.
pub(super) fn check(preview: &Preview, token: &str) -> Result<(), Fault> {
    let [request, at_risk, lost, dead_lettered, expiring] = numbers(token)?;
    let outdated = |reason: &str| Err(Fault::PreviewOutdated(reason.to_owned()));
    let Some(current) = &preview.confirm else {
        return outdated("the messages of a queue cannot be counted now");
    };
    let [current_request, now_at_risk, .., now_expiring] = numbers::<5>(content(current)?)?;
    if request != current_request {
        return outdated("it was made for another request or another queue");
    }
    for (fate, counted, now) in [
        ("be lost", lost, preview.would_lose),
        ("be dead-lettered", dead_lettered, preview.would_dead_letter),
        ("expire sooner", expiring, now_expiring),
    ] {
        if now > counted {
            return outdated(&format!(
                "the number of messages that would {fate} has risen from {counted} to {now}"
            ));
        }
    }
    let nothing_at_risk = digest(hash_exchanges(&[]));
    if now_at_risk != nothing_at_risk && now_at_risk != at_risk {
        return outdated("the queues or exchanges at risk have changed");
    }
    Ok(())
}
