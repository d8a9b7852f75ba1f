//! A transaction or a branch takes effect in all its places or in none, even if its client never learns which.
//! A prepared branch waits for its transaction manager, and takes no effect before its commit.

use super::{Checked, demand, once};
use crate::cluster::model::{Branch, CopyId, Loss, Model, Phase};
use std::ops::Range;

/// Notes that a transaction has taken effect, so `kept` and `holders` apply to all its work.
pub(crate) fn committed(model: &mut Model, messages: Range<u64>, accepted: &[CopyId]) {
    messages.for_each(|message| model.confirm(message));
    for id in accepted {
        model.copies.entry(*id).or_default().committed.get_or_insert(model.requests);
    }
}

pub(crate) fn rolled_back(model: &mut Model, mut messages: Range<u64>, accepted: &[CopyId]) -> Checked {
    accepted.iter().for_each(|id| model.copies.entry(*id).or_default().in_commits -= 1);
    messages.try_for_each(|message| once::refused(model, message))
}

pub(crate) fn ended(model: &mut Model, branch: usize, commits: bool) -> Checked {
    let Branch { messages, accepted, .. } = model.branches[branch].clone();
    model.branches[branch].phase = if commits { Phase::Committed } else { Phase::RolledBack };
    if commits {
        committed(model, messages, &accepted);
        return Ok(());
    }
    rolled_back(model, messages, &accepted)
}

/// A message is delivered. `lasts` says that no fault can take its transaction back.
pub(crate) fn delivered(model: &mut Model, id: CopyId, lasts: bool) -> Checked {
    let branch = model.branches.iter().find(|branch| branch.messages.contains(&id.message));
    let may_be_committed = branch.is_none_or(|branch| {
        matches!(
            branch.phase,
            Phase::Committing | Phase::CommittingUnprepared | Phase::Committed | Phase::Lost
        )
    });
    demand("tokens", may_be_committed, format_args!("{id:?} is delivered before its commit: {branch:?}"))?;
    let published = model.published(id.message);
    if lasts && !published.confirmed {
        let (messages, accepted) = (published.transaction.clone(), published.accepted.clone());
        messages.clone().for_each(|message| model.messages[message as usize].is_inferred = true);
        committed(model, messages, &accepted);
    }
    Ok(())
}

/// No node knows a branch that was prepared. Only the disk of a node can have taken it along.
pub(crate) fn missing(model: &mut Model, branch: usize) -> Checked {
    let lost = std::mem::replace(&mut model.branches[branch].phase, Phase::Lost);
    demand("tokens", model.has_lost(Loss::Disk), format_args!("branch {branch} has vanished while {lost:?}"))
}

/// After all faults, the cluster lists a branch as prepared or not. Returns whether its manager has to end it.
pub(crate) fn recovered(model: &mut Model, branch: usize, is_listed: bool) -> Checked<bool> {
    match (model.branches[branch].phase, is_listed) {
        (Phase::Prepared, false) => missing(model, branch).map(|()| false),
        (Phase::Committing, false) if model.has_lost(Loss::Disk) => missing(model, branch).map(|()| false),
        (Phase::Committing, false) => ended(model, branch, true).map(|()| false),
        (Phase::Preparing | Phase::RollingBack, _)
        | (Phase::Open, false)
        | (Phase::Prepared | Phase::Committing, true) => Ok(true),
        (phase, _) => demand("tokens", !is_listed, format_args!("branch {branch} is listed while {phase:?}"))
            .map(|()| false),
    }
}

/// All queues are empty. A transaction whose accepted delivery has never come back must have taken effect.
pub(crate) fn drained(model: &mut Model) {
    for message in 0..model.next_message() {
        let published = model.published(message);
        let has_taken = published.accepted.iter().any(|id| {
            let (queue, copy) = (&model.queues[id.queue], &model.copies[id]);
            let stays = queue.replicated && queue.is_there() && !queue.lossy && queue.time_to_live.is_none();
            stays && copy.in_commits == 1 && !copy.accepted && !copy.rejected
        });
        if has_taken && !published.confirmed && !published.refused {
            model.confirm(message);
            model.messages[message as usize].is_inferred = true;
        }
    }
}
