//! The findings of a round as requests read them.

use super::fair_keys::BlockedKeys;
use super::kinds::{Code, Severity};
use super::tracker::{Finding, Tracker};
use schemars::JsonSchema;
use serde::Serialize;

/// The seconds of observation after which every rule can have reported a problem that was there from the start.
pub(super) const NEEDED_HISTORY: u64 = 75;

/// The worst finding of a queue.
#[derive(Serialize, JsonSchema)]
pub(crate) struct QueueFinding {
    code: Code,
    severity: Severity,
    /// The problem in a sentence.
    summary: String,
}

impl QueueFinding {
    pub(crate) fn new(finding: &Finding) -> QueueFinding {
        QueueFinding { code: finding.code, severity: finding.severity, summary: finding.summary.to_string() }
    }
}

/// The result of a round.
pub(crate) struct Published {
    pub(super) tracker: Tracker,
    /// Keys are message contents, so only users who may read a queue see these texts.
    pub(super) blocked_keys: BlockedKeys,
    /// The seconds until the absence of findings means that nothing is wrong.
    pub(crate) pending_seconds: u64,
}

impl Default for Published {
    fn default() -> Published {
        Published {
            tracker: Tracker::default(),
            blocked_keys: BlockedKeys::new(),
            pending_seconds: NEEDED_HISTORY,
        }
    }
}

impl Published {
    /// The findings of one object, worst first.
    pub(crate) fn of<'a>(
        &'a self,
        kind: &'a str,
        vhost: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Finding> {
        self.tracker.of(kind, vhost, name)
    }
}
