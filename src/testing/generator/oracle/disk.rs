//! Disk: no append waits for space. Every later record would wait too, including those that would free some.

use crate::plan::MIB;
use crate::report::{Checked, violation};
use crate::world::World;

/// Milliseconds that a write may wait while the keeper frees space.
const BLOCKED_FOR: u64 = 20_000;

pub fn check(world: &World) -> Checked {
    let is_stuck =
        |node: &usize| world.site.blocked_since(*node).is_some_and(|it| it + BLOCKED_FOR < world.now());
    let Some(node) = (0..world.plan.nodes).find(is_stuck) else { return Ok(()) };
    let large = world.plan.volume_mib * MIB / 8;
    let is_shared = world.model.messages.iter().any(|it| it.size >= large && world.model.is_shared(it));
    let retained: u64 = world.model.messages.iter().filter(|it| it.is_retained).map(|it| it.size).sum();
    let cause = match (is_shared, retained >= large) {
        (true, _) => " behind a large message for several queues",
        (_, true) => " behind retained messages",
        _ => "",
    };
    violation(format!("disk: an append waits for space{cause}"), format_args!("node {node}"))
}
