//! The rules that restart pods. The StatefulSet has the strategy `OnDelete`, so it restarts none by itself.

use super::super::state::{PodState, State, View};
use super::{Plan, REPLICAS, Step, await_pod};
use crate::status::Health;

const ROLLING_UPDATE: &str = "RollingUpdate";

fn is_claim_terminating(state: &State, ordinal: usize) -> bool {
    state.claims.get(&ordinal).is_some_and(|claim| claim.is_terminating)
}

/// Replaces an outdated pod that takes no part in the cluster. This is how a failed update is undone, so it cannot
/// wait for a healthy cluster.
pub fn replace_failed_pod(state: &State) -> Option<Plan> {
    let has_failed = |(ordinal, pod): &(&usize, &PodState)| {
        let name = state.pod_name(**ordinal);
        let is_up = state.views().any(|view| view.member(&name).is_some_and(|member| member.is_up()));
        pod.is_outdated
            && !(is_up || pod.is_ready || pod.is_terminating || pod.is_single || pod.is_host_down)
            && !is_claim_terminating(state, **ordinal)
    };
    let (ordinal, _) =
        state.pods.iter().find(has_failed).filter(|_| state.is_set_current && !state.is_paused)?;
    let message = format!("replacing pod '{}', which is outdated and not ready", state.pod_name(*ordinal));
    Some(Plan::step(Step::Restart(*ordinal), ROLLING_UPDATE, message))
}

/// Restarts a single broker as the first node, once the other nodes are waiting for it.
pub fn adopt_single_broker(state: &State) -> Option<Plan> {
    state.single_broker()?;
    let is_waiting =
        |ordinal: &usize| state.pods.get(ordinal).is_some_and(|it| it.view.is_some() && !it.is_terminating);
    let has_problem = |ordinal: &usize| state.pods.get(ordinal).is_some_and(|pod| pod.problem.is_some());
    if let Some(ordinal) = (1..state.size).filter(|it| !is_waiting(it)).max_by_key(has_problem) {
        return Some(await_pod(state, ordinal));
    }
    let name = state.pod_name(0);
    Some(if is_claim_terminating(state, 0) {
        claim_in_use(&name)
    } else if state.is_paused {
        paused(1)
    } else {
        Plan::step(
            Step::Restart(0),
            "ScalingUp",
            format!("restarting pod '{name}' as the first node of the cluster"),
        )
    })
}

/// Restarts the next pod that needs it. All pods are ready members when this rule is tried.
pub fn roll(state: &State) -> Option<Plan> {
    if !state.is_set_current {
        return Some(Plan::wait("Waiting", "waiting for Kubernetes to process the StatefulSet".into()));
    }
    let view = state.view()?;
    let due = || {
        let is_due = |(ordinal, pod): &(&usize, &PodState)| {
            pod.is_outdated || pod.has_wrong_zone || is_claim_terminating(state, **ordinal)
        };
        state.pods.iter().filter(is_due).map(|(ordinal, _)| *ordinal)
    };
    // The leader goes last, so that the cluster metadata changes its leader only once.
    let ordinal = due().max_by_key(|ordinal| view.leader != Some(state.pod_name(*ordinal)))?;
    let (name, left) = (state.pod_name(ordinal), due().count());
    let (member, loses_volume) = (view.member(&name)?, is_claim_terminating(state, ordinal));
    if state.is_paused {
        return Some(paused(left));
    }
    if loses_volume && member.local_durable_queues > 0 {
        return Some(claim_in_use(&name));
    }
    Some(match state.stop_blocker(&name).or_else(|| unsettled(view).map(Into::into)) {
        Some(blocker) => Plan::wait(ROLLING_UPDATE, format!("pod '{name}' cannot restart yet: {blocker}")),
        None => {
            let message = format!("restarting pod '{name}'; pods left to restart after it: {}", left - 1);
            Plan::step(Step::Restart(ordinal), ROLLING_UPDATE, message)
        }
    })
}

/// Why the groups have not recovered from the previous change yet.
fn unsettled(view: &View) -> Option<&'static str> {
    view.groups.iter().find_map(|group| {
        if group.leader.is_none() {
            Some("a group of replicated queues has no leader")
        } else if group.replicas.len() != REPLICAS || group.replicas.iter().any(|replica| !replica.voter) {
            Some("replicas of queues are being copied between the pods")
        } else {
            None
        }
    })
}

fn paused(left: usize) -> Plan {
    let message = format!("spec.upgradePaused is true; pods left to restart: {left}");
    Plan { step: None, health: Health::paused(message) }
}

fn claim_in_use(pod: &str) -> Plan {
    let message = format!(
        "the volume claim of pod '{pod}' is being deleted, and has durable queues that are not replicated: replicate or delete these queues before the pod stops"
    );
    Plan::blocked("ClaimDeleted", message)
}
