//! Finds the queues whose messages only wait to go elsewhere, and may find no way there after a change.
//!
//! These are retry queues, the buffers of bridges, and the holding queues of delayed exchanges. They can form chains.

use super::routing::{Reach, Route, Routing};
use fairlead_engine::report::QueueIndex;
use fairlead_kernel::topology::{QueueRecord, Topology};
use std::collections::{BTreeSet, HashMap};

/// The longest chain that is followed. Each link takes a pass over all queues.
const MAX_CHAIN: usize = 32;

/// The route that the messages of a queue take when their time has come.
fn onward_route(queue: &QueueRecord) -> Option<Route<'_>> {
    queue.settings().delayed_exchange().map(|exchange| (exchange, None)).or(queue.dead_letter_route())
}

fn has_deadlines(queue: &QueueRecord) -> bool {
    queue.settings().delayed_exchange().is_some() || queue.effective_limits().message_ttl.is_some()
}

/// The names of the stranded queues. A queue that keeps its dead-letter settings and has no consumers counts as a retry
/// queue, because messages with their own expiry may be on their way to it. `stranded` has the queues that are
/// already known to be stranded.
pub(super) fn find<'a>(
    (before, old_routes): (&'a QueueIndex, &Routing<'a>),
    (after, new_routes): (&'a Topology, &Routing<'a>),
    mut stranded: BTreeSet<&'a str>,
) -> BTreeSet<&'a str> {
    let (mut intact, mut cut_exchanges) = (Vec::new(), HashMap::new());
    for old in before.topology().queues() {
        let (name, id) = (&**old.name(), old.id());
        let Some((route, new)) = onward_route(old).zip(after.queue(name)) else { continue };
        let new_route = onward_route(new);
        let may_wait = before.queue(name).is_some_and(|it| {
            it.has_expiring_messages() || (it.consumers() == 0 && new_route == Some(route))
        });
        if !has_deadlines(old) && !has_deadlines(new) && !may_wait {
            continue;
        }
        let mut loses_path = || {
            *cut_exchanges.entry(route.0).or_insert_with(|| old_routes.loses_path(new_routes, id, route.0))
        };
        let is_cut = if old.settings().delayed_exchange().is_some() {
            loses_path()
        } else {
            match (old_routes.follow(id, Some(route)), new_routes.follow(id, new_route)) {
                (Reach::Unknown, Reach::Unknown) => new_route != Some(route) || loses_path(),
                (old_reach, new_reach) => new_reach < old_reach,
            }
        };
        if is_cut {
            stranded.insert(name);
        } else {
            intact.extend(new_route.map(|route| (name, route)));
        }
    }
    for _ in 0..if stranded.is_empty() { 0 } else { MAX_CHAIN } {
        let mut known = HashMap::new();
        let feeders = intact.extract_if(.., |(_, route)| {
            let may_reach = || new_routes.targets(*route).iter().any(|it| stranded.contains(&**it.name()));
            *known.entry(*route).or_insert_with(may_reach)
        });
        let feeders: Vec<_> = feeders.map(|(name, _)| name).collect();
        if feeders.is_empty() {
            break;
        }
        stranded.extend(feeders);
    }
    stranded
}
