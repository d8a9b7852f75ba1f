//! The rules that change the number of pods.
//!
//! A member leaves in four steps: it is evacuated, its pod stops, its claim is deleted, and it is forgotten. The
//! claim goes before the membership, because a forgotten node cannot start on its old volume.

use super::super::state::{State, View};
use super::{Plan, Step, await_first_pods, await_pod};
use crate::resources::stateful_set;
use crate::status::Health;
use fairlead_api::cluster::NodeState;

const SCALING_DOWN: &str = "ScalingDown";
/// The smallest cluster that tolerates a failure.
const MIN_SIZE: usize = 3;

/// The number of pods to end up with. A cluster cannot become a single broker, so it keeps its size then.
fn target(state: &State) -> usize {
    if state.wanted == 1 { state.size.max(MIN_SIZE) } else { state.wanted }
}

/// With zero replicas, all pods stop and remain members.
pub fn stop(state: &State) -> Option<Plan> {
    (state.wanted == 0).then(|| Plan {
        step: (state.size > 0).then_some(Step::Scale(0)),
        health: Health::stopped(state.pods.len()),
    })
}

/// Returns to one replica while the first pod still runs a single broker. No cluster can exist without that pod, so
/// the other volumes are empty.
pub fn withdraw_growth(state: &State) -> Option<Plan> {
    let first = state.single_broker().filter(|_| state.wanted == 1)?;
    let message = "deleting the pods and claims that were added to the single broker".to_owned();
    let claim = state.claims.range(1..).find(|(_, claim)| !claim.is_terminating);
    Some(match claim {
        _ if state.size > 1 => Plan::step(Step::Scale(1), SCALING_DOWN, message),
        Some((ordinal, _)) if first.is_ready && state.pods.len() == 1 => {
            Plan::step(Step::DeleteClaim(*ordinal), SCALING_DOWN, message)
        }
        Some(_) | None => Plan::wait(SCALING_DOWN, message),
    })
}

/// Deletes the claim and the membership that a stopped pod has left.
pub fn clean_up(state: &State) -> Option<Plan> {
    let view = state.view().filter(|view| view.is_authoritative() && state.size > 0)?;
    let members = view.members().filter_map(|member| {
        stateful_set::ordinal(&member.name).filter(|ordinal| state.pod_name(*ordinal) == member.name)
    });
    let claims = state.claims.iter().filter(|(_, claim)| !claim.is_terminating).map(|(ordinal, _)| *ordinal);
    let all = members.chain(claims).chain(state.pods.keys().copied());
    let ordinal = all.max().filter(|ordinal| *ordinal >= state.size)?;
    let name = state.pod_name(ordinal);
    let member = view.member(&name);
    let has_claim = state.claims.get(&ordinal).is_some_and(|claim| !claim.is_terminating);
    Some(if member.is_some_and(|member| !member.is_evacuated()) {
        let message = format!("starting pod '{name}' again, because it is still a member of the cluster");
        Plan::step(Step::Scale(ordinal + 1), "ScalingUp", message)
    } else if state.pods.get(&ordinal).is_some_and(|pod| pod.is_host_down) {
        await_pod(state, ordinal)
    } else if state.pods.contains_key(&ordinal)
        || member.is_some_and(|member| member.state != NodeState::Down)
    {
        Plan::wait(SCALING_DOWN, format!("waiting for pod '{name}' to stop"))
    } else if has_claim {
        Plan::step(
            Step::DeleteClaim(ordinal),
            SCALING_DOWN,
            format!("deleting the volume claim of pod '{name}'"),
        )
    } else {
        Plan::step(Step::Forget(name.clone()), SCALING_DOWN, format!("removing '{name}' from the cluster"))
    })
}

/// Adds pods. A stopped cluster starts with all its volumes, because its majority may depend on any of them.
pub fn grow(state: &State) -> Option<Plan> {
    let size = if state.size == 0 { target(state).max(state.claimed_size()) } else { target(state) };
    (size > state.size).then(|| Plan::step(Step::Scale(size), "ScalingUp", format!("starting {size} pods")))
}

/// Keeps a member whose removal the user has withdrawn.
pub fn cancel_removal(state: &State) -> Option<Plan> {
    let view = state.view().filter(|view| view.is_authoritative())?;
    let mut staying = (0..target(state)).filter_map(|ordinal| view.member(&state.pod_name(ordinal)));
    let name = &staying.find(|member| member.is_leaving())?.name;
    Some(Plan::step(Step::Resume(name.clone()), "ScalingUp", format!("cancelling the removal of '{name}'")))
}

/// Evacuates and stops the last pod.
pub fn shrink(state: &State) -> Option<Plan> {
    let last = state.size.checked_sub(1).filter(|last| *last >= target(state))?;
    let name = state.pod_name(last);
    let stop = || Plan::step(Step::Scale(last), SCALING_DOWN, format!("stopping pod '{name}'"));
    let member = state.view().and_then(|view| view.member(&name));
    // A pod that has never had a volume may be the reason why the cluster cannot bootstrap.
    if member.is_none() && !state.claims.get(&last).is_some_and(|claim| claim.has_volume) {
        return Some(stop());
    }
    if !state.view().is_some_and(View::is_authoritative) {
        return await_first_pods(state, state.size);
    }
    let Some(member) = member else { return Some(stop()) };
    if let Some(wait) = await_first_pods(state, last) {
        return Some(wait);
    }
    Some(if !member.is_leaving() {
        Plan::step(Step::Evacuate(name.clone()), SCALING_DOWN, format!("draining pod '{name}'"))
    } else if !member.is_evacuated() {
        let (replicas, queues) = (member.replicas, member.local_durable_queues);
        if queues > 0 && !member.responds() {
            return Some(await_pod(state, last));
        }
        let message = format!(
            "moving the data of pod '{name}': {replicas} replicas and {queues} local durable queues are left"
        );
        Plan::wait(SCALING_DOWN, message)
    } else if let Some(blocker) = state.stop_blocker(&name) {
        Plan::wait(SCALING_DOWN, format!("pod '{name}' cannot stop yet: {blocker}"))
    } else {
        stop()
    })
}

/// Refuses to turn a cluster into a single broker.
pub fn refuse_single(state: &State) -> Option<Plan> {
    (state.wanted == 1).then(|| {
        let message = format!(
            "spec.replicas is 1, but the volumes belong to a cluster, which cannot become a single broker: {} pods keep running; set spec.replicas to 0, 3 or 5",
            state.size
        );
        Plan::blocked("ScaleDownRefused", message)
    })
}
