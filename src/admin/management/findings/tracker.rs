//! Turns the symptoms of successive rounds into findings. It takes the time as an argument.

use super::kinds::{Code, MINUTE, Severity, Timing};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the evidence that adds up over the occurrences of an event.
const COUNT: &str = "messages";

/// What a finding is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[schemars(rename = "FindingObject")]
pub(crate) struct Object {
    /// `node`, `vhost`, `queue`, `exchange` or `bridge`.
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

    /// The virtual host, which is empty for a node.
    pub(super) fn vhost(&self) -> &str {
        self.vhost.as_deref().unwrap_or_default()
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
    pub(super) summary: Cow<'static, str>,
    /// The numbers behind it. Their names depend on the code.
    #[serde(serialize_with = "as_map")]
    #[schemars(with = "BTreeMap<String, u64>")]
    pub(super) evidence: Box<[(&'static str, u64)]>,
    /// For an alarm, the largest queues.
    pub(super) related: Vec<Object>,
    /// What to do about it.
    pub(super) action: &'static str,
}

fn as_map<S: Serializer>(pairs: &[(&'static str, u64)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().copied())
}

/// What one round has seen.
#[derive(Clone, Debug)]
pub(super) struct Symptom {
    finding: Finding,
    /// The time of the last round that has seen it, in milliseconds.
    seen: u64,
    /// Whether it can begin a problem. Otherwise it only continues one.
    pub(super) can_begin: bool,
    /// Whether it is bad enough to report. Otherwise it only counts towards the duration.
    pub(super) is_serious: bool,
}

impl Symptom {
    pub(super) fn new(
        code: Code,
        object: Object,
        summary: impl Into<Cow<'static, str>>,
        evidence: &[(&'static str, u64)],
    ) -> Symptom {
        let (severity, action, evidence) = (code.kind().severity, code.kind().action, evidence.into());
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
        Symptom { finding, seen: 0, can_begin: true, is_serious: true }
    }

    /// An event that has affected `count` messages since the previous round, if that is not 0.
    pub(super) fn event(
        code: Code,
        object: impl FnOnce() -> Object,
        summary: &'static str,
        count: u64,
    ) -> Option<Symptom> {
        (count > 0).then(|| Symptom::new(code, object(), summary, &[(COUNT, count)]))
    }

    /// Replaces the usual action of the code, if there is a better one.
    pub(super) fn with_action(mut self, action: Option<&'static str>) -> Symptom {
        self.finding.action = action.unwrap_or(self.finding.action);
        self
    }

    /// Appends a sentence to the summary.
    pub(super) fn with_detail(mut self, detail: Option<String>) -> Symptom {
        if let Some(detail) = detail {
            self.finding.summary = format!("{} {detail}", self.finding.summary).into();
        }
        self
    }

    pub(super) fn with_related(mut self, related: Vec<Object>) -> Symptom {
        self.finding.related = related;
        self
    }

    pub(super) fn key(&self) -> (&Object, Code) {
        (&self.finding.object, self.finding.code)
    }
}

/// The problems that are present or may be beginning after one round.
///
/// Every queue of a broker can have a problem at once, so requests read this list and there is no second copy or index.
#[derive(Default)]
pub(super) struct Tracker {
    /// Sorted by [`Symptom::key`].
    problems: Vec<Symptom>,
    /// The time of the round, in milliseconds since 1970.
    now: u64,
}

fn find<'a>(sorted: &'a [Symptom], like: &Symptom) -> Option<&'a Symptom> {
    sorted.binary_search_by(|it| it.key().cmp(&like.key())).ok().map(|position| &sorted[position])
}

impl Tracker {
    /// The state after the round at `now`, given all of its symptoms.
    pub(super) fn next(&self, now: u64, mut problems: Vec<Symptom>) -> Tracker {
        problems.retain_mut(|symptom| {
            let before = find(&self.problems, symptom).map(|it| &it.finding);
            (symptom.seen, symptom.finding.since) = (now, before.map_or(now, |it| it.since));
            if let ([(COUNT, count)], Some([(COUNT, earlier)])) =
                (&mut *symptom.finding.evidence, before.map(|it| &*it.evidence))
            {
                *count += earlier;
            }
            before.is_some() || symptom.can_begin
        });
        let sort =
            |problems: &mut [Symptom]| problems.sort_unstable_by(|left, right| left.key().cmp(&right.key()));
        sort(&mut problems);
        problems.dedup_by(|left, right| left.key() == right.key());
        let current = problems.len();
        for earlier in &self.problems {
            if let Timing::Event(seconds) = earlier.finding.code.kind().timing
                && now < earlier.seen + seconds * 1000
                && find(&problems[..current], earlier).is_none()
            {
                problems.push(earlier.clone());
            }
        }
        sort(&mut problems);
        Tracker { problems, now }
    }

    fn due<'a>(&self, Symptom { finding, is_serious, .. }: &'a Symptom) -> Option<&'a Finding> {
        let is_due = match finding.code.kind().timing {
            Timing::Lasting(seconds) => *is_serious && self.now >= finding.since + seconds * 1000,
            Timing::Event(_) => true,
        };
        is_due.then_some(finding)
    }

    /// The findings, with the most urgent kinds first.
    pub(super) fn findings(&self) -> Vec<&Finding> {
        let mut findings: Vec<_> = self.problems.iter().filter_map(|it| self.due(it)).collect();
        findings.sort_by_key(|it| it.code);
        findings
    }

    /// The findings by object, each with whether it was seen in the last minute.
    pub(super) fn with_recency(&self) -> impl Iterator<Item = (&Finding, bool)> {
        self.problems.iter().filter_map(|it| Some((self.due(it)?, self.now < it.seen + MINUTE * 1000)))
    }

    /// The findings of one object, worst first.
    pub(super) fn of<'a>(
        &'a self,
        kind: &'a str,
        vhost: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Finding> {
        let order = move |it: &Symptom| {
            let object = &it.finding.object;
            (object.kind, object.vhost.as_deref(), &*object.name).cmp(&(kind, Some(vhost), name))
        };
        let first = self.problems.partition_point(|it| order(it).is_lt());
        self.problems[first..].iter().take_while(move |it| order(it).is_eq()).filter_map(|it| self.due(it))
    }

    /// Whether a symptom has not lasted long enough to be reported.
    pub(super) fn has_undecided(&self) -> bool {
        self.problems.iter().any(|it| self.due(it).is_none())
    }
}
