//! Turns the symptoms of successive rounds into findings. It takes the time as an argument.

use super::kinds::{Code, Severity, Timing};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the evidence that adds up over the occurrences of an event.
const COUNT: &str = "messages";

/// What a finding is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[schemars(rename = "FindingObject")]
pub(crate) struct Object {
    /// `node`, `queue`, `exchange` or `bridge`.
    pub(super) kind: &'static str,
    /// Null for a node.
    pub(super) vhost: Option<Arc<str>>,
    pub(super) name: Arc<str>,
}

impl Object {
    pub(super) fn node(name: &str) -> Object {
        Object { kind: "node", vhost: None, name: name.into() }
    }

    pub(super) fn new(kind: &'static str, vhost: &Arc<str>, name: &Arc<str>) -> Object {
        Object { kind, vhost: Some(Arc::clone(vhost)), name: Arc::clone(name) }
    }
}

/// A problem that the broker has found.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct Finding {
    pub(crate) code: Code,
    pub(crate) severity: Severity,
    pub(super) object: Object,
    /// When the problem was first seen, in milliseconds since 1970.
    pub(super) since: u64,
    /// The problem in a sentence.
    pub(super) summary: String,
    /// The numbers behind it. Their names depend on the code.
    pub(super) evidence: BTreeMap<&'static str, u64>,
    /// For an alarm, the largest queues.
    pub(super) related: Vec<Object>,
    /// What to do about it.
    pub(super) action: &'static str,
}

/// What one round has seen.
#[derive(Clone, Debug)]
pub(super) struct Symptom {
    finding: Finding,
    /// Whether it can begin a problem. Otherwise it only continues one.
    pub(super) can_begin: bool,
    /// Whether it is bad enough to report. Otherwise it only counts towards the duration.
    pub(super) is_serious: bool,
}

impl Symptom {
    pub(super) fn new(
        code: Code,
        object: Object,
        summary: impl Into<String>,
        evidence: &[(&'static str, u64)],
    ) -> Symptom {
        let (severity, action, evidence) =
            (code.severity(), code.action(), evidence.iter().copied().collect());
        let finding = Finding {
            code,
            severity,
            object,
            since: 0,
            summary: summary.into(),
            evidence,
            related: Vec::new(),
            action,
        };
        Symptom { finding, can_begin: true, is_serious: true }
    }

    /// An event that has affected `count` messages since the previous round, if that is not 0.
    pub(super) fn event(
        code: Code,
        object: impl FnOnce() -> Object,
        summary: &str,
        count: u64,
    ) -> Option<Symptom> {
        (count > 0).then(|| Symptom::new(code, object(), summary, &[(COUNT, count)]))
    }

    pub(super) fn with_related(mut self, related: Vec<Object>) -> Symptom {
        self.finding.related = related;
        self
    }
}

struct Problem {
    symptom: Symptom,
    /// The time of the last round that has seen it, in milliseconds.
    seen: u64,
}

/// The problems that are present or may be beginning.
#[derive(Default)]
pub(super) struct Tracker {
    problems: BTreeMap<(Code, Object), Problem>,
    /// The time of the last round, in milliseconds since 1970.
    now: u64,
}

impl Tracker {
    /// Takes all symptoms of the round at `now`.
    pub(super) fn update(&mut self, now: u64, symptoms: impl IntoIterator<Item = Symptom>) {
        let mut earlier = std::mem::take(&mut self.problems);
        for mut symptom in symptoms {
            let (finding, key) = (&mut symptom.finding, |it: &Finding| (it.code, it.object.clone()));
            let before = earlier.remove(&key(finding)).map(|problem| problem.symptom.finding);
            finding.since = before.as_ref().map_or(now, |before| before.since);
            if let (Timing::Event(_), Some(before), Some(count)) =
                (finding.code.timing(), &before, finding.evidence.get_mut(COUNT))
            {
                *count += before.evidence.get(COUNT).unwrap_or(&0);
            }
            if before.is_some() || symptom.can_begin {
                self.problems.insert(key(&symptom.finding), Problem { symptom, seen: now });
            }
        }
        earlier.retain(|(code, _), problem| matches!(code.timing(), Timing::Event(seconds) if now < problem.seen + seconds * 1000));
        self.problems.append(&mut earlier);
        self.now = now;
    }

    /// The findings, with the most urgent kinds first.
    pub(super) fn findings(&self) -> impl Iterator<Item = &Finding> {
        let is_due = |Symptom { finding, is_serious, .. }: &&Symptom| match finding.code.timing() {
            Timing::Lasting(seconds) => *is_serious && self.now >= finding.since + seconds * 1000,
            Timing::Event(_) => true,
        };
        self.problems.values().map(|problem| &problem.symptom).filter(is_due).map(|symptom| &symptom.finding)
    }
}
