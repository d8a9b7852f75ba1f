//! The findings of a round as requests read them.

use super::kinds::{Code, Severity};
use super::tracker::Finding;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::HashMap;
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
    /// Positions in `all`, by the name of the object.
    by_name: HashMap<Arc<str>, Vec<usize>>,
}

impl Published {
    pub(super) fn new(all: Vec<Finding>) -> Published {
        let mut by_name = HashMap::<_, Vec<_>>::new();
        for (position, finding) in all.iter().enumerate() {
            by_name.entry(Arc::clone(&finding.object.name)).or_default().push(position);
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
        let named = self.by_name.get(name).into_iter().flatten().map(|position| &self.all[*position]);
        named.filter(move |it| it.object.kind == kind && it.object.vhost.as_deref() == Some(vhost))
    }
}
