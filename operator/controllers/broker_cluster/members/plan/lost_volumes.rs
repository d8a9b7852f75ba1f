//! The rules for members whose pod has come back with an empty volume. Such a pod can join as a new member once the
//! old member is removed.

use super::super::state::{Member, State, loss_token};
use super::{Plan, Step, await_pod};
use crate::resources::stateful_set;

pub const REPLACING: &str = "ReplacingMember";

/// Pods that have all lost their volumes bootstrap a new cluster. No step is taken for that cluster without consent,
/// because a step could delete a remaining volume of the old one.
pub fn report_replaced_cluster(state: &State) -> Option<Plan> {
    let tokens = [state.unaccepted_replacement()?];
    let message = format!(
        "all volumes were lost, and the pods have formed a new cluster without the earlier messages: restore the volumes or a backup, or continue without them by setting spec.acceptDataLoss to {tokens:?}"
    );
    Some(Plan::blocked("VolumeLost", message))
}

/// Removes the members that have lost their volumes. If that can lose messages, it requires the user's consent.
pub fn replace_members(state: &State) -> Option<Plan> {
    let view = state.view()?;
    let lost: Vec<&Member> = view.members().filter(|member| member.has_lost_volume()).collect();
    let is_lost = |name: &str| lost.iter().any(|member| member.name == name);
    let first = lost.first()?;
    let is_forced = !view.survives_without(is_lost);
    let is_harmless = |member: &&&Member| !is_forced && member.local_durable_queues == 0;
    // A forced removal would treat an absent member as lost too, and nothing else commits without a majority.
    if is_forced || !view.is_authoritative() {
        if let Some(absent) = view.members().find(|member| !member.responds() && !is_lost(&member.name)) {
            return stateful_set::ordinal(&absent.name).map(|ordinal| await_pod(state, ordinal));
        }
        if !is_forced {
            return Some(Plan::wait(
                REPLACING,
                format!("waiting for a majority to replace '{}'", first.name),
            ));
        }
    }
    if let Some(Member { name, .. }) = lost.iter().find(is_harmless) {
        let message = format!("pod '{name}' has lost its volume, and gets its data back from the other pods");
        return Some(Plan::step(Step::Forget(name.clone()), REPLACING, message));
    }
    let affected = if is_forced { &lost[..] } else { &lost[..1] };
    let members: Vec<String> = affected.iter().map(|member| member.name.clone()).collect();
    let tokens: Vec<String> = affected.iter().map(|member| loss_token(member)).collect();
    let names = members.join(" and ");
    if tokens.iter().all(|token| state.accepted_losses.contains(token)) {
        let message = format!("replacing {names}, as spec.acceptDataLoss allows");
        return Some(Plan::step(Step::Abandon { members, is_forced }, REPLACING, message));
    }
    let loss = if is_forced {
        "the majority of the replicas, so the remaining replicas may lack confirmed messages".to_owned()
    } else {
        format!("the only copy of {} durable queues that are not replicated", first.local_durable_queues)
    };
    let message = format!(
        "the lost volumes of {names} had {loss}: restore the volumes, or continue without them by setting spec.acceptDataLoss to {tokens:?}"
    );
    Some(Plan::blocked("VolumeLost", message))
}
