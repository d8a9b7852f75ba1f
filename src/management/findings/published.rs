//! The findings of a round as requests read them.

use super::kinds::{Code, Severity};
use super::tracker::Finding;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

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
        QueueFinding { code: finding.code, severity: finding.severity, summary: finding.summary.clone() }
    }
}

/// Findings, with the most urgent ones first.
#[derive(Default)]
pub(crate) struct Published {
    pub(super) all: Vec<Finding>,
    /// Positions in `all`, by virtual host and name.
    by_name: BTreeMap<Arc<str>, HashMap<Arc<str>, Vec<usize>>>,
}

impl Published {
    pub(super) fn new(all: Vec<Finding>) -> Published {
        let mut by_name = BTreeMap::<_, HashMap<_, Vec<_>>>::new();
        for (position, finding) in all.iter().enumerate() {
            let Some(vhost) = finding.object.vhost.clone() else { continue };
            let names = by_name.entry(vhost).or_default();
            names.entry(Arc::clone(&finding.object.name)).or_default().push(position);
        }
        Published { all, by_name }
    }

    /// The findings of one object, worst first.
    pub(crate) fn of<'a>(
        &'a self,
        kind: &'a str,
        vhost: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Finding> {
        let positions = self.by_name.get(vhost).and_then(|names| names.get(name)).into_iter().flatten();
        positions.map(|position| &self.all[*position]).filter(move |it| it.object.kind == kind)
    }
}
