//! Decides which sessions end because their publishes without confirms do not reach another node.

use crate::cluster::link::nodes::{Nodes, owner_of};
use crate::cluster::link::peer::Peer;
use crate::cluster::link::silent::SilentPublishes;
use crate::model::Place;
use crate::queue::BatchScratch;
use crate::session::{Batch, SessionTable};
use fairlead_kernel::session::Publish;
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Ends each session that has published a message without confirms whose queues are all on nodes that are down. The
/// client has no other way to learn of the loss. A message that reaches some queue ends nothing, because one unavailable
/// subscriber would otherwise stop a whole fan-out.
#[cold]
pub(super) fn report_lost_publishes(batch: &mut Batch<'_, '_>, lists: &BatchScratch, nodes: &Nodes) {
    // For each publish, one of the nodes that are down, or `None` if a queue receives it.
    let mut outcomes: BTreeMap<u32, Option<Place>> = BTreeMap::new();
    for assignment in &lists.assignments {
        let cell = &lists.groups[assignment.group as usize].cell;
        if !nodes.has_gone(cell) {
            let is_down =
                |place: &Place| !nodes.peers.contains_key(place) && !batch.closing.contains(&cell.id());
            let down = owner_of(cell).map(|owner| owner.place).filter(is_down);
            outcomes.entry(assignment.publish).and_modify(|it| *it = it.and(down)).or_insert(down);
        }
    }
    for (index, place) in outcomes.into_iter().filter_map(|(index, down)| Some((index, down?))) {
        batch.report_refusal(index as usize, nodes.away(place));
    }
}

/// Lets the link report the silent publishes among `sent` if it ends before they have arrived. The loss ends their
/// sessions, except for the publishes that `is_safe` marks.
pub(super) fn watch_silent_publishes(
    peer: &Peer,
    sessions: &mut SessionTable,
    batch: &Batch<'_, '_>,
    sent: impl Iterator<Item = usize>,
    is_safe: impl FnOnce() -> Vec<bool>,
) {
    let (mut counts, mut ending, is_safe) = (BTreeMap::new(), BTreeMap::new(), LazyCell::new(is_safe));
    for index in sent.filter(|index| batch.is_silent(*index)) {
        let Publish { session, ref message, .. } = batch.publishes[index];
        *counts.entry(message.exchange).or_insert(0) += 1;
        if batch.loss_ends_session() && !is_safe[index] {
            let notice = || (Arc::clone(batch.caller.outbox()), sessions.open(session).ended_flag());
            ending.entry((batch.caller.id(), session)).or_insert_with(notice);
        }
    }
    if let Some(host) = batch.caller.host().filter(|_| !counts.is_empty()) {
        let counts =
            counts.into_iter().map(|(name, count)| ((Arc::clone(host.name()), name.to_owned()), count));
        let silent = SilentPublishes { counts: counts.collect(), sessions: ending };
        if let Some(lost) = peer.watch(silent) {
            lost.report_loss(batch.caller.services(), &peer.away());
        }
    }
}

/// For each publish, whether it goes to a queue that does not depend on another single node.
pub(super) fn stored_elsewhere(batch: &Batch<'_, '_>, lists: &BatchScratch) -> Vec<bool> {
    let mut is_stored = vec![false; batch.publishes.len()];
    for assignment in &lists.assignments {
        let owner = owner_of(&lists.groups[assignment.group as usize].cell);
        is_stored[assignment.publish as usize] |= owner.is_none_or(|it| matches!(it.place, Place::Group(_)));
    }
    is_stored
}
