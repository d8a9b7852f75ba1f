//! Decides the next step for a cluster. This is a pure function of the observed state.
//!
//! The rules are tried in order, and the first one that applies decides. Repairs therefore come before changes of
//! the size, and those come before restarts.

mod lost_volumes;
mod restarts;
mod scaling;
#[cfg(test)]
mod tests;

use super::state::{State, View};
use crate::controllers::pods;
use crate::status::Health;
use fairlead_api::cluster::{Duty, Group};

/// The number of replicas of a complete group.
const REPLICAS: usize = 3;

/// One change of Kubernetes or of the cluster. Repeating it is harmless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Sets the number of pods.
    Scale(usize),
    /// Deletes the pod with this ordinal, which the StatefulSet then creates again.
    Restart(usize),
    /// Deletes the volume claim with this ordinal.
    DeleteClaim(usize),
    /// Starts to move a member's data to the other members.
    Evacuate(String),
    /// Cancels the evacuation of a member.
    Resume(String),
    /// Removes a member that has no data, or whose data other members have too.
    Forget(String),
    /// Removes members together with the data that only they had. `is_forced` overrides the missing majority.
    Abandon { members: Vec<String>, is_forced: bool },
}

/// The next step, and what the conditions say about it.
#[derive(Debug)]
pub struct Plan {
    pub step: Option<Step>,
    pub health: Health,
}

impl Plan {
    fn step(step: Step, reason: &str, message: String) -> Self {
        Self { step: Some(step), health: Health::progressing(reason, message) }
    }

    fn wait(reason: &str, message: String) -> Self {
        Self { step: None, health: Health::progressing(reason, message) }
    }

    fn blocked(reason: &str, message: String) -> Self {
        Self { step: None, health: Health::degraded(reason, message) }
    }
}

/// Decides the next step.
pub fn plan(state: &State) -> Plan {
    let rules = [
        scaling::stop,
        split,
        lost_volumes::report_replaced_cluster,
        scaling::withdraw_growth,
        scaling::clean_up,
        scaling::grow,
        restarts::replace_failed_pod,
        lost_volumes::replace_members,
        scaling::cancel_removal,
        scaling::shrink,
        restarts::adopt_single_broker,
        await_pods,
        restarts::roll,
        scaling::refuse_single,
        await_redundancy,
        await_moves,
    ];
    rules.iter().find_map(|rule| rule(state)).unwrap_or_else(|| Plan { step: None, health: ready(state) })
}

/// A pod is ready as soon as it has joined, which can be long before it has the data of its replicas.
fn await_redundancy(state: &State) -> Option<Plan> {
    let message = state.missing_redundancy()?;
    let lacks_voter = |group: &Group| group.replicas.iter().filter(|it| it.voter).count() < REPLICAS;
    let is_replacing = state.view()?.groups.iter().any(lacks_voter);
    Some(Plan::wait(if is_replacing { lost_volumes::REPLACING } else { "CatchingUp" }, message))
}

/// A single broker's queues survive the loss of its volume only when they have moved. No other step waits for that,
/// because a move can be postponed indefinitely.
fn await_moves(state: &State) -> Option<Plan> {
    let count = Some(state.view()?.moving_queues).filter(|count| *count > 0)?;
    let message = format!(
        "queues that are becoming replicated: {count}; `fairlead ctl cluster status` shows their progress"
    );
    Some(Plan::wait("MovingQueues", message))
}

fn ready(state: &State) -> Health {
    let local: usize =
        state.view().into_iter().flat_map(View::members).map(|it| it.local_durable_queues).sum();
    Health::ready(match local {
        0 => format!("all {} brokers are ready", state.size),
        _ => format!("all {} brokers are ready; durable queues that are not replicated: {local}", state.size),
    })
}

/// Volumes of different clusters make every view unreliable.
fn split(state: &State) -> Option<Plan> {
    let first = state.views().next()?;
    let other = state.views().find(|view| view.cluster != first.cluster)?;
    let message = format!(
        "the volumes of pods '{}' and '{}' belong to different clusters: delete the claims and pods of the cluster that you do not need",
        first.name, other.name
    );
    Some(Plan::blocked("DifferentClusters", message))
}

/// Waits until every pod is a ready member.
fn await_pods(state: &State) -> Option<Plan> {
    await_first_pods(state, state.size)
}

/// Waits until the first `count` pods are ready members. Reports the pod that most likely delays the others.
fn await_first_pods(state: &State, count: usize) -> Option<Plan> {
    let view = state.view().filter(|view| view.is_authoritative());
    let is_ready = |ordinal: &usize| {
        state.pods.get(ordinal).is_some_and(|pod| pod.serves())
            && view.and_then(|view| view.member(&state.pod_name(*ordinal))).is_some_and(|it| it.is_up())
    };
    let rank = |ordinal: &usize| {
        state.pods.get(ordinal).map_or((true, false, false), |pod| {
            (pod.problem.is_none() && !pod.is_host_down, pod.serves(), pod.view.is_some())
        })
    };
    (0..count).filter(|ordinal| !is_ready(ordinal)).min_by_key(rank).map(|ordinal| await_pod(state, ordinal))
}

/// Says why a pod is not a ready member.
fn await_pod(state: &State, ordinal: usize) -> Plan {
    let name = state.pod_name(ordinal);
    let Some(pod) = state.pods.get(&ordinal) else {
        let message = format!(
            "pod '{name}' does not exist yet; if this persists, run `kubectl describe statefulset {}` for the cause",
            state.name
        );
        return Plan::wait("Waiting", message);
    };
    if let Some(host) = pod.host.as_ref().filter(|_| pod.is_host_down) {
        return Plan { step: None, health: pods::node_down(&name, host) };
    }
    if let Some((reason, message)) = pod.problem.as_ref().filter(|_| !pod.is_terminating) {
        let remedy = if reason == "Unschedulable" {
            "; add or uncordon a Kubernetes node, or change spec.resources or spec.placement; if its volume is on a machine that is gone for good, delete its claim and the pod"
        } else if state.pods.values().any(|other| other.is_outdated) && !pod.is_outdated {
            "; the other pods are not restarted: correct the spec, or undo its last change"
        } else {
            ""
        };
        return Plan::blocked(reason, format!("{message}{remedy}"));
    }
    let is_drained =
        state.view().and_then(|view| view.member(&name)).is_some_and(|it| it.duty == Duty::Drained);
    if is_drained {
        let message = format!("pod '{name}' was drained by hand: run `fairlead ctl cluster resume {name}`");
        return Plan::blocked("Drained", message);
    }
    Plan::wait(
        "Waiting",
        match pod.view.as_ref().map(|view| view.waiting_for.as_ref().or(pod.closed_gate.as_ref())) {
            _ if pod.is_terminating => format!("pod '{name}' is terminating"),
            // The broker would advise a manual removal.
            Some(Some(_)) if pod.view.as_ref().is_some_and(View::has_lost_own_volume) => {
                format!(
                    "pod '{name}' has a new volume, and joins when the operator has removed the old member"
                )
            }
            Some(Some(cause)) => format!("pod '{name}' is waiting for {cause}"),
            Some(None) => format!("pod '{name}' is not a ready member of the cluster yet"),
            None if pod.is_ready => format!("pod '{name}' does not respond to the operator"),
            None => format!("pod '{name}' is starting"),
        },
    )
}
