//! Divides the work of a transaction among its places.

use crate::cluster::context::Cluster;
use crate::cluster::link::nodes::owner_of;
use crate::cluster::settings::MAX_ENTRY_BODIES;
use crate::model::Place;
use crate::session::{RoutedPublishes, RoutedTargets};
use crate::transaction::WaitingPublish;
use fairlead_kernel::refusal::{Bound, Unavailable};
use fairlead_kernel::session::Unsettled;
use fairlead_kernel::{Refusal, Time};
use std::collections::BTreeMap;

/// The work of each place. `None` is this node.
pub(crate) type Shares = BTreeMap<Option<Place>, Share>;

#[derive(Default)]
pub(crate) struct Share {
    pub(super) publishes: Vec<WaitingPublish>,
    pub(super) targets: RoutedTargets,
    pub(super) accepted: Vec<Unsettled>,
}

impl Share {
    pub(crate) fn has_publishes(&self) -> bool {
        !self.publishes.is_empty()
    }
}

/// # Errors
/// A place is known to be unavailable. Refusing now bounds what the other places hold during an outage. Or the
/// copies for all groups exceed `copy_limit`.
pub(crate) fn divide(
    cluster: &Cluster,
    routed: &RoutedPublishes,
    accepted: BTreeMap<Option<Place>, Vec<Unsettled>>,
    (copy_limit, now): (u64, Time),
) -> Result<Shares, Refusal> {
    let nodes = cluster.nodes();
    if !routed.publishes.is_empty() && nodes.is_cut_off() {
        return Err(Unavailable::Majority.into());
    }
    let mut by_place = BTreeMap::<_, Vec<_>>::new();
    for (cell, indexes) in routed.targets.iter().filter(|(cell, _)| !nodes.has_gone(cell)) {
        by_place.entry(owner_of(cell).map(|owner| owner.place)).or_default().push((cell.id(), indexes));
    }
    let mut shares: Shares = accepted
        .into_iter()
        .map(|(place, accepted)| (place, Share { accepted, ..Share::default() }))
        .collect();
    for (place, queues) in by_place {
        let mut sent: Vec<u32> = queues.iter().flat_map(|(_, indexes)| *indexes).copied().collect();
        sent.sort_unstable();
        sent.dedup();
        let range = |row: &[u32]| {
            let first = sent.partition_point(|index| *index < row[0]) as u32;
            first..first + row.len() as u32
        };
        let share = shares.entry(place).or_default();
        share.targets = queues
            .iter()
            .map(|(queue, indexes)| {
                (*queue, indexes.chunk_by(|left, right| left + 1 == *right).map(range).collect())
            })
            .collect();
        share.publishes = sent.iter().map(|index| routed.publishes[*index as usize].clone()).collect();
        if matches!(place, Some(Place::Group(_)))
            && share.publishes.iter().map(WaitingPublish::body_bytes).sum::<usize>() > MAX_ENTRY_BODIES
        {
            return Err(Refusal::TooMany { bound: Bound::Transaction, limit: MAX_ENTRY_BODIES as u64 });
        }
    }
    let of_groups = shares.iter().filter(|(place, _)| matches!(place, Some(Place::Group(_))));
    let copies: usize =
        of_groups.flat_map(|(_, share)| &share.publishes).map(WaitingPublish::content_bytes).sum();
    if copies as u64 > copy_limit {
        return Err(Refusal::TooMany { bound: Bound::Memory, limit: copy_limit });
    }
    shares.keys().flatten().try_for_each(|place| check_available(cluster, *place, now))?;
    Ok(shares)
}

pub(crate) fn check_available(cluster: &Cluster, place: Place, now: Time) -> Result<(), Refusal> {
    match place {
        Place::Group(group) if cluster.groups.is_down(group, now) => Err(Unavailable::Leader.into()),
        _ => cluster.nodes().peer(place).map(drop),
    }
}
