//! A preview, and the token that confirms it.
//!
//! The token holds a digest of the request, a digest of the queues at risk, and the counts. The broker stores nothing,
//! so any node can check a token. It prevents mistakes and grants no rights, so it is not signed.

use super::token::{add_checksum, content, digest, numbers};
use crate::answers::Fault;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most objects of one kind that a preview lists.
pub(crate) const MAX_LISTED: usize = 100;

/// What an action would do. The totals include the queues that are not listed.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Preview {
    /// The value of `confirm` that executes the action. It is null if a queue could not be counted.
    pub(super) confirm: Option<String>,
    /// Whether the action removes messages or queues, or takes away a route that keeps messages.
    destructive: bool,
    /// At most 100 queues. Those that would lose the most messages come first.
    queues: Vec<PreviewedQueue>,
    queue_count: usize,
    would_drop: u64,
    would_lose: u64,
    would_dead_letter: u64,
    would_expire: u64,
    /// The number of queues that would be deleted.
    would_delete: u64,
    /// The number of queues that would lose their route for dead letters.
    lose_dead_lettering: u64,
    /// The number of queues at risk whose messages could not be counted.
    uncounted: u64,
    /// At most 100 exchanges that would lose their alternate exchange.
    lose_alternate: Vec<Arc<str>>,
}

/// The effect of an action on one queue.
#[derive(Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct PreviewedQueue {
    pub(super) vhost: Arc<str>,
    pub(super) name: Arc<str>,
    /// The policy that applies now, or the operator policy if the action is about one.
    pub(super) policy_before: Option<String>,
    pub(super) policy_after: Option<String>,
    /// The ready and unacknowledged messages.
    pub(super) messages: u64,
    pub(super) unacknowledged: u64,
    pub(super) consumers: u64,
    /// The effective settings that would be added, changed or lost.
    pub(super) changes: Vec<SettingChange>,
    /// The messages that would leave the queue, whether lost or dead-lettered. For a limit in bytes, this is an estimate.
    pub(super) would_drop: u64,
    /// The most messages that would be lost, including dead letters that may not find room in another queue.
    pub(super) would_lose: u64,
    /// The most messages that would go to another queue instead.
    pub(super) would_dead_letter: u64,
    /// The remaining ready messages, if they would get a new or shorter time to live.
    pub(super) would_expire: u64,
    /// Whether the queue would be deleted, at once or because it is unused.
    pub(super) would_delete: bool,
    /// Whether dead letters that reach a queue now may no longer do so.
    pub(super) loses_dead_lettering: bool,
    /// Whether the counts are only the last known ones.
    pub(super) uncounted: bool,
    /// Sentences that explain the counts.
    pub(super) notes: BTreeSet<&'static str>,
}

/// A setting of a queue before and after an action. Null means that it is not set.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct SettingChange {
    /// The policy key, such as `max-length`.
    pub(super) name: &'static str,
    pub(super) before: Value,
    pub(super) after: Value,
}

impl PreviewedQueue {
    /// The kinds of harm, the worst first.
    fn risks(&self) -> [bool; 6] {
        [
            self.would_lose > 0,
            self.uncounted,
            self.would_delete,
            self.would_expire > 0,
            self.loses_dead_lettering,
            self.would_dead_letter > 0,
        ]
    }

    pub(super) fn is_at_risk(&self) -> bool {
        self.risks().contains(&true)
    }
}

impl Preview {
    /// `request` identifies the action. The queues are ordered by virtual host and name.
    pub(super) fn new(
        request: &[&[u8]],
        mut queues: Vec<PreviewedQueue>,
        mut lose_alternate: Vec<Arc<str>>,
    ) -> Preview {
        let request = digest(request.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)));
        let mut at_risk = Sha256::new_with_prefix(format!("{lose_alternate:?}"));
        for queue in queues.iter().filter(|queue| queue.is_at_risk()) {
            at_risk.update(format!(
                "{:?}",
                (&queue.vhost, &queue.name, queue.would_delete, queue.loses_dead_lettering)
            ));
        }
        queues.sort_by_key(|it| Reverse((it.would_lose, it.risks(), it.would_drop, it.would_expire)));
        lose_alternate.truncate(MAX_LISTED);
        let sum = |count: fn(&PreviewedQueue) -> u64| queues.iter().map(count).sum::<u64>();
        let (would_lose, would_dead_letter) = (sum(|it| it.would_lose), sum(|it| it.would_dead_letter));
        let (would_expire, uncounted) = (sum(|it| it.would_expire), sum(|it| it.uncounted.into()));
        let token = [request, digest(at_risk), would_lose, would_dead_letter, would_expire]
            .map(|it| format!("{it:x}"));
        Preview {
            confirm: (uncounted == 0).then(|| add_checksum(&token.join("."))),
            destructive: queues.iter().any(PreviewedQueue::is_at_risk) || !lose_alternate.is_empty(),
            queue_count: queues.len(),
            would_drop: sum(|it| it.would_drop),
            would_lose,
            would_dead_letter,
            would_expire,
            would_delete: sum(|it| it.would_delete.into()),
            lose_dead_lettering: sum(|it| it.loses_dead_lettering.into()),
            uncounted,
            lose_alternate,
            queues: queues.into_iter().take(MAX_LISTED).collect(),
        }
    }

    /// Checks that this preview does no more harm than the earlier one that has the token.
    pub(super) fn check(&self, token: &str) -> Result<(), Fault> {
        let [request, at_risk, lost, dead_lettered, expiring] = numbers(token)?;
        let outdated = |reason: &str| Err(Fault::PreviewOutdated(reason.to_owned()));
        let Some(current) = &self.confirm else {
            return outdated("the messages of a queue cannot be counted now");
        };
        let [current_request, now_at_risk, ..] = numbers::<5>(content(current)?)?;
        if request != current_request {
            return outdated("it was made for another request or another queue");
        }
        for (fate, counted, now) in [
            ("be lost", lost, self.would_lose),
            ("be dead-lettered", dead_lettered, self.would_dead_letter),
            ("expire sooner", expiring, self.would_expire),
        ] {
            if now > counted {
                return outdated(&format!(
                    "the number of messages that would {fate} has risen from {counted} to {now}"
                ));
            }
        }
        if self.destructive && at_risk != now_at_risk {
            return outdated("the queues or exchanges at risk have changed");
        }
        Ok(())
    }
}
