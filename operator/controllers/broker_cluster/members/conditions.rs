//! The conditions and status fields that describe the replicas of a BrokerCluster.

use super::state::State;
use crate::crd::BrokerClusterStatus;
use crate::status::{Fact, Health};

/// The reason of `QuorumHealthy` for a cluster that cannot serve clients.
pub const NO_MAJORITY: &str = "NoMajority";

/// The condition `AllReplicasReady`.
pub fn all_replicas_ready(status: &BrokerClusterStatus, wanted: i32) -> Fact {
    let (ready, pods) = (status.ready_replicas, status.replicas);
    let holds = ready == wanted && pods == wanted && wanted > 0;
    let reason = if holds { "AllReady" } else { "NotAllReady" };
    Fact::new(
        "AllReplicasReady",
        holds,
        reason,
        format!("{ready} of {pods} pods are ready, and spec.replicas is {wanted}"),
    )
}

/// The condition `UpgradePaused`. `has_failed` says that an updated pod cannot start while others are outdated.
pub fn upgrade_paused(is_paused: bool, has_failed: bool, health: &Health) -> Fact {
    let fact = |holds, reason, message: &str| Fact::new("UpgradePaused", holds, reason, message);
    if is_paused {
        fact(true, "Paused", "spec.upgradePaused is true, so the operator restarts no pod")
    } else if has_failed {
        fact(true, "PodFailed", &health.message)
    } else {
        fact(false, "NotPaused", "changes of the pod are applied")
    }
}

/// Whether an update has stopped at a pod that cannot start.
pub fn has_update_failed(state: &State) -> bool {
    let pods = || state.pods.values();
    pods().any(|pod| pod.is_outdated) && pods().any(|pod| !pod.is_outdated && pod.problem.is_some())
}

fn quorum(holds: bool, reason: &str, message: impl Into<String>) -> Fact {
    Fact::new("QuorumHealthy", holds, reason, message)
}

/// The condition `QuorumHealthy` of a single broker.
pub fn single_quorum(is_ready: bool) -> Fact {
    quorum(is_ready, "SingleBroker", "a single broker has the only copy of its queues")
}

/// The condition `QuorumHealthy` of a cluster whose members were not asked, as during a restore or a pause.
pub fn unobserved_quorum() -> Fact {
    quorum(false, "NotObserved", "the operator has not asked the members; the condition Ready says why")
        .unknown()
}

/// The condition `QuorumHealthy` of a cluster.
pub fn cluster_quorum(state: &State) -> Fact {
    if let Some(pod) = state.single_broker() {
        return single_quorum(pod.is_ready);
    }
    let Some(view) = state.view().filter(|view| view.is_authoritative()) else {
        if state.pods.values().any(|pod| pod.serves() && pod.view.is_none()) {
            return quorum(false, "NoResponse", "a pod is ready, but does not respond to the operator")
                .unknown();
        }
        return quorum(false, NO_MAJORITY, "no pod reaches a majority of the members");
    };
    if view.groups.is_empty() {
        return quorum(false, "NoGroups", "queues are not replicated until three members have joined");
    }
    let stopped = view.groups.iter().filter(|group| !group.has_majority(|replica| replica.online)).count();
    if stopped > 0 {
        let message =
            format!("{stopped} of {} groups of replicated queues have no majority", view.groups.len());
        return quorum(false, "GroupsWithoutMajority", message);
    }
    let up = view.members().filter(|member| member.is_up()).count();
    let message = format!("{up} of {} members are up", view.members().count());
    let is_critical = |host: &&str| {
        let pods = state.pods.iter().filter(|(_, pod)| pod.host.as_deref() == Some(host));
        let names: Vec<String> = pods.map(|(ordinal, _)| state.pod_name(*ordinal)).collect();
        names.len() > 1 && !view.survives_without(|name| names.iter().any(|it| it == name))
    };
    match state.pods.values().filter_map(|pod| pod.host.as_deref()).find(is_critical) {
        Some(host) => {
            let message = format!("{message}, but a majority depends on the Kubernetes node '{host}'");
            quorum(true, "SharedNode", message)
        }
        None => quorum(true, "Majority", message),
    }
}
