//! The condition `Available` of a BrokerCluster, which distinguishes an outage from a first start.
//!
//! Its previous reason records whether the cluster has served clients, so a new leader comes to the same result.

use super::members::conditions::NO_MAJORITY;
use super::restore::RESTORING;
use crate::crd::BrokerClusterStatus;
use crate::status::{self, Fact, Health};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

const TYPE: &str = "Available";
const SERVING: &str = "Serving";
const DOWN: &str = "Down";
const CANNOT_START: &str = "CannotStart";
/// A start that takes longer has failed, even if no cause is known.
const START_TIMEOUT: Duration = Duration::from_mins(15);

/// What a reconciliation has found.
pub struct Observation<'a> {
    pub wanted_pods: i32,
    pub ready_pods: i32,
    /// Whether the Service for clients is known to be missing.
    pub lacks_service: bool,
    /// The condition `QuorumHealthy`.
    pub quorum: &'a Fact,
    /// The state of the pods, without the problems of other objects.
    pub health: &'a Health,
}

/// The condition after this observation.
pub fn condition(before: &BrokerClusterStatus, seen: &Observation<'_>, now: Timestamp) -> Fact {
    let has_served =
        reason(&before.conditions).map_or(before.version.is_some(), |it| [SERVING, DOWN].contains(&it));
    let is_late =
        seen.health.reason != RESTORING && status::progressing_for(&before.conditions, now) > START_TIMEOUT;
    let (reason, message) = if seen.wanted_pods == 0 {
        ("Stopped", "spec.replicas is 0")
    } else if seen.lacks_service && has_served {
        (DOWN, "the Service for clients does not exist; the condition Ready says why")
    } else if seen.ready_pods > 0 && seen.quorum.reason != NO_MAJORITY {
        (SERVING, "clients are served")
    } else if has_served {
        (DOWN, "no pod is ready, or none reaches a majority; the condition Ready says why")
    } else if seen.health.degraded || is_late {
        (CANNOT_START, "the brokers do not start; the condition Ready says why")
    } else {
        ("Starting", "the brokers are starting")
    };
    Fact::new(TYPE, reason == SERVING, reason, message)
}

/// Whether a cluster serves no client although it should.
pub fn is_down(conditions: &[Condition]) -> bool {
    matches!(reason(conditions), Some(DOWN | CANNOT_START))
}

fn reason(conditions: &[Condition]) -> Option<&str> {
    conditions.iter().find(|it| it.type_ == TYPE).map(|it| &*it.reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_outage_or_a_failed_start_counts_as_down() {
        let waiting = Health::progressing("Waiting", String::new());
        let restoring = Health::progressing(RESTORING, String::new());
        let refused = Health::degraded("FailedCreate", String::new());
        let (stopped, mut status) = (Health::stopped(0), BrokerClusterStatus::default());
        for (minute, wanted_pods, ready_pods, quorum, health, expected) in [
            (0, 3, 0, NO_MAJORITY, &waiting, false),
            (1, 3, 0, NO_MAJORITY, &refused, true),
            (2, 3, 0, NO_MAJORITY, &restoring, false),
            (60, 3, 0, NO_MAJORITY, &restoring, false),
            (61, 3, 2, "Majority", &refused, false),
            (62, 3, 1, NO_MAJORITY, &waiting, true),
            (63, 3, 0, "NotObserved", &waiting, true),
            (64, 0, 0, NO_MAJORITY, &stopped, false),
            (90, 3, 0, NO_MAJORITY, &waiting, false),
            (110, 3, 0, NO_MAJORITY, &waiting, true),
        ] {
            let now = Timestamp::from_second(minute * 60).unwrap();
            let quorum = &Fact::new("QuorumHealthy", false, quorum, "");
            let seen = Observation { wanted_pods, ready_pods, lacks_service: false, quorum, health };
            let available = condition(&status, &seen, now);
            status.conditions = status::conditions(&status.conditions, health, 1, now);
            status.conditions.push(available.condition(&[], 1, now));
            assert_eq!(is_down(&status.conditions), expected, "minute {minute}");
        }
    }
}
