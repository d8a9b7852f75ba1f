//! Disk: no append waits for space. Every later record would wait too, including those that would free some.

use crate::report::{Checked, violation};
use crate::world::World;

/// Milliseconds that a write may wait while the keeper frees space.
const BLOCKED_FOR: u64 = 20_000;

pub fn check(world: &World) -> Checked {
    let is_stuck =
        |node: &usize| world.site.blocked_since(*node).is_some_and(|it| it + BLOCKED_FOR < world.now());
    let Some(node) = (0..world.plan.nodes).find(is_stuck) else { return Ok(()) };
    violation("disk: an append waits for space", format_args!("node {node}"))
}
