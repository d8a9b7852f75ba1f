//! Status conditions. All custom resources have Ready, Progressing and Degraded. A condition's transition time
//! changes only when its status does.
//!
//! Reconciling and Stalled follow the conventions of kstatus: they exclude each other, and exist only while true.

use crate::error::{Error, truncated};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// How far the current spec is applied. Deployment tools wait for this, and may roll back a stalled change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rollout {
    Complete,
    Pending,
    /// The spec cannot be applied without the user's help.
    Stalled,
}

/// The state of an object, and the reason for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// Whether the object can be used.
    pub ready: bool,
    /// Whether the object will become what its spec says without anybody doing something.
    pub progressing: bool,
    /// Whether somebody has to do something.
    pub degraded: bool,
    /// How far the current spec is applied.
    pub rollout: Rollout,
    /// The reason, for programs.
    pub reason: String,
    /// The explanation, for people.
    pub message: String,
}

impl Health {
    /// The state of an object that is as its spec says.
    pub fn ready(message: impl Into<String>) -> Self {
        Self {
            ready: true,
            progressing: false,
            degraded: false,
            rollout: Rollout::Complete,
            reason: "Ready".into(),
            message: truncated(message.into()),
        }
    }

    /// The state of an object that will match its spec without the user's help.
    pub fn progressing(reason: &str, message: String) -> Self {
        Self { progressing: true, rollout: Rollout::Pending, ..Self::idle(reason, message) }
    }

    /// The state of an object that needs the user's help.
    pub fn degraded(reason: &str, message: String) -> Self {
        Self { rollout: Rollout::Stalled, ..Self::incident(reason, message) }
    }

    /// Like `degraded`, for a problem of a running broker that is no reason to fail a deployment.
    pub fn incident(reason: &str, message: String) -> Self {
        Self { degraded: true, ..Self::idle(reason, message) }
    }

    /// The state of a cluster whose restarts the user has postponed.
    pub fn paused(message: String) -> Self {
        Self { rollout: Rollout::Pending, ..Self::idle(Error::Paused.reason(), message) }
    }

    /// The state of a cluster with zero replicas that still has this many pods.
    pub fn stopped(pods: usize) -> Self {
        match pods {
            0 => Self::idle("Stopped", "spec.replicas is 0; the volumes are kept".into()),
            _ => Self::progressing("Stopping", "spec.replicas is 0; waiting for the pods to stop".into()),
        }
    }

    /// Adds an independent finding, which does not change whether the object is ready. The reason is that of the most
    /// urgent finding.
    pub fn and(self, other: Health) -> Self {
        let urgency = |health: &Health| (health.degraded, health.progressing);
        let (ready, progressing) = (self.ready, self.progressing || other.progressing);
        let rollout = self.rollout.max(other.rollout);
        let is_other_first = !self.degraded && urgency(&other) > urgency(&self);
        let (first, second) = if is_other_first { (other, self) } else { (self, other) };
        let message = match &*second.reason {
            "Ready" => first.message,
            _ => truncated(format!("{}; {}", first.message, second.message)),
        };
        Self { ready, progressing, rollout, message, ..first }
    }

    fn idle(reason: &str, message: String) -> Self {
        Self { ready: false, reason: reason.into(), ..Self::ready(message) }
    }
}

impl From<&Error> for Health {
    fn from(error: &Error) -> Self {
        match error {
            Error::Paused => Self::paused(error.to_string()),
            _ if error.is_temporary() => Self::progressing(error.reason(), error.to_string()),
            _ => Self::degraded(error.reason(), error.to_string()),
        }
    }
}

/// A condition without its time and generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fact {
    type_: &'static str,
    /// Whether the status is `True`, or `None` for `Unknown`.
    pub holds: Option<bool>,
    /// The reason, for programs.
    pub reason: String,
    message: String,
}

impl Fact {
    /// Creates the condition of this type.
    pub fn new(type_: &'static str, holds: bool, reason: &str, message: impl Into<String>) -> Self {
        Self { type_, holds: Some(holds), reason: reason.into(), message: truncated(message.into()) }
    }

    /// Changes the status to `Unknown`.
    pub fn unknown(self) -> Self {
        Self { holds: None, ..self }
    }

    /// Completes the condition. It keeps the time from `before` if its status has not changed.
    pub fn condition(self, before: &[Condition], generation: i64, now: Timestamp) -> Condition {
        let status = self.holds.map_or("Unknown", |holds| if holds { "True" } else { "False" });
        let same = before.iter().find(|old| old.type_ == self.type_ && old.status == status);
        Condition {
            type_: self.type_.into(),
            status: status.into(),
            reason: self.reason,
            message: self.message,
            observed_generation: Some(generation),
            last_transition_time: same.map_or(Time(now), |old| old.last_transition_time.clone()),
        }
    }
}

/// The conditions for this state. A condition keeps its time if its status does not change.
pub fn conditions(before: &[Condition], health: &Health, generation: i64, now: Timestamp) -> Vec<Condition> {
    let condition = |type_, holds| {
        Fact::new(type_, holds, &health.reason, &*health.message).condition(before, generation, now)
    };
    let mut conditions = vec![
        condition("Ready", health.ready),
        condition("Progressing", health.progressing),
        condition("Degraded", health.degraded),
    ];
    match health.rollout {
        Rollout::Complete => {}
        Rollout::Pending => conditions.push(condition("Reconciling", true)),
        Rollout::Stalled => conditions.push(condition("Stalled", true)),
    }
    conditions
}

/// Whether this generation of the spec was applied completely.
pub fn is_rolled_out(conditions: &[Condition], generation: i64) -> bool {
    is_known(conditions, generation)
        && !conditions.iter().any(|it| it.type_ == "Reconciling" || it.type_ == "Stalled")
}

/// Whether the object was ready in this generation.
pub fn is_ready(conditions: &[Condition], generation: i64) -> bool {
    has(conditions, "Ready", "True", generation)
}

/// Whether the object had reached a final state in this generation, and did not wait for something.
pub fn is_known(conditions: &[Condition], generation: i64) -> bool {
    has(conditions, "Progressing", "False", generation)
}

fn has(conditions: &[Condition], type_: &str, status: &str, generation: i64) -> bool {
    let about = |it: &&Condition| it.type_ == type_ && it.observed_generation == Some(generation);
    conditions.iter().find(about).is_some_and(|it| it.status == status)
}

/// Whether the conditions describe this state, whatever their times are.
pub fn matches(conditions: &[Condition], health: &Health) -> bool {
    ready(conditions).is_some_and(|old| {
        (old.status == "True") == health.ready
            && is_degraded(conditions) == health.degraded
            && old.reason == health.reason
            && old.message == health.message
    })
}

/// How long the object has been in progress.
pub fn progressing_for(conditions: &[Condition], now: Timestamp) -> Duration {
    lasted(conditions, "Progressing", "True", now)
}

/// How long the object has not been ready.
pub fn not_ready_for(conditions: &[Condition], now: Timestamp) -> Duration {
    lasted(conditions, "Ready", "False", now)
}

/// How long the object has been degraded.
pub fn degraded_for(conditions: &[Condition], now: Timestamp) -> Duration {
    lasted(conditions, "Degraded", "True", now)
}

fn lasted(conditions: &[Condition], type_: &str, status: &str, now: Timestamp) -> Duration {
    let found = conditions.iter().find(|condition| condition.type_ == type_ && condition.status == status);
    found.map_or(Duration::ZERO, |found| {
        Duration::try_from(now.duration_since(found.last_transition_time.0)).unwrap_or_default()
    })
}

/// Whether the object needs the user's help.
pub fn is_degraded(conditions: &[Condition]) -> bool {
    degraded(conditions).is_some()
}

/// The condition `Degraded`, if it is true.
pub fn degraded(conditions: &[Condition]) -> Option<&Condition> {
    conditions.iter().find(|condition| condition.type_ == "Degraded" && condition.status == "True")
}

/// Lets `Ready` keep describing the earlier generation while a change is applied to an object that stays usable.
/// `kubectl wait` then returns only when the change is complete.
///
/// `through_outages` also keeps the generation while `Ready` is false. A cluster needs that, because it can recover
/// before the change is complete.
pub fn hold_ready_generation(conditions: &mut [Condition], before: &[Condition], through_outages: bool) {
    let applies = |it: &Condition| through_outages || it.status == "True";
    let old = ready(before).filter(|old| applies(old));
    let new = conditions.iter_mut().find(|new| new.type_ == "Ready" && applies(new));
    if let (Some(old), Some(new)) = (old, new) {
        new.observed_generation = old.observed_generation;
    }
}

fn ready(conditions: &[Condition]) -> Option<&Condition> {
    conditions.iter().find(|condition| condition.type_ == "Ready")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::MESSAGE_BYTES;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn seen(conditions: &[Condition]) -> Vec<(&str, &str, i64)> {
        let one = |c: &'_ Condition| c.last_transition_time.0.as_second();
        conditions.iter().map(|c| (&*c.type_, &*c.status, one(c))).collect()
    }

    #[test]
    fn a_condition_keeps_its_time_until_its_status_changes() {
        let waiting = Health::from(&Error::Missing("no exchange 'a'".into()));
        let first = conditions(&[], &waiting, 1, at(10));
        assert_eq!(
            seen(&first),
            [
                ("Ready", "False", 10),
                ("Progressing", "True", 10),
                ("Degraded", "False", 10),
                ("Reconciling", "True", 10)
            ]
        );

        let refused = Health::from(&Error::Refused("no".into()));
        let second = conditions(&first, &refused, 1, at(20));
        assert_eq!(
            seen(&second),
            [
                ("Ready", "False", 10),
                ("Progressing", "False", 20),
                ("Degraded", "True", 20),
                ("Stalled", "True", 20)
            ]
        );
        assert_eq!(progressing_for(&first, at(25)), Duration::from_secs(15));
        assert_eq!(progressing_for(&second, at(25)), Duration::ZERO);

        let third = conditions(&second, &Health::ready("there"), 2, at(30));
        assert_eq!(
            seen(&third),
            [("Ready", "True", 30), ("Progressing", "False", 20), ("Degraded", "False", 30)]
        );
        assert!(is_ready(&third, 2) && !is_ready(&third, 3));
        assert!(!is_known(&first, 1) && is_known(&second, 1) && is_known(&third, 2));
    }

    #[test]
    fn an_outage_does_not_make_an_incomplete_change_of_a_cluster_ready() {
        let generations = |through_outages| {
            let mut before = conditions(&[], &Health::ready("ready"), 1, at(10));
            [true, false, true].map(|serves| {
                let health = Health { ready: serves, ..Health::progressing("RollingUpdate", String::new()) };
                let mut next = conditions(&before, &health, 2, at(20));
                hold_ready_generation(&mut next, &before, through_outages);
                before = next;
                ready(&before).unwrap().observed_generation.unwrap()
            })
        };
        assert_eq!(generations(true), [1, 1, 1]);
        assert_eq!(generations(false), [1, 2, 2]);
    }

    #[test]
    fn conditions_match_only_the_health_they_were_made_from() {
        let refused = Health::from(&Error::Refused("no".into()));
        let conditions = conditions(&[], &refused, 1, at(10));
        assert!(matches(&conditions, &refused));
        assert!(!matches(&conditions, &Health::from(&Error::Refused("another".into()))));
        assert!(!matches(&[], &refused));
    }

    #[test]
    fn findings_are_reported_together_with_the_most_urgent_first() {
        let full = Health::incident("DiskAlarm", "full".into());
        let growing = Health::progressing("GrowingVolume", "growing".into());
        let all = Health::ready("fine").and(growing).and(full);
        assert_eq!((all.ready, all.progressing, all.degraded), (true, true, true));
        assert_eq!(all.rollout, Rollout::Pending);
        assert_eq!((&*all.reason, &*all.message), ("DiskAlarm", "full; growing"));
    }

    #[test]
    fn a_long_message_is_cut_between_letters() {
        let message = Health::ready("ü".repeat(2000)).message;
        assert!(message.len() <= MESSAGE_BYTES && message.ends_with("ü ..."), "{} bytes", message.len());
    }
}
