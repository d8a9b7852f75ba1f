//! Scenarios that follow the random actions of some seeds. Their faults are narrower, so that their invariants can
//! be exact.
//!
//! - `features`: priorities, groups, fair keys, limits and the other features of queues, while leaders fail.
//! - `readiness`: lasting partial and one-way partitions.
//! - `probe`: the client of both.

mod features;
mod probe;
mod readiness;

use super::world::World;
use crate::oracle::Checked;

/// Runs the scenarios on a cluster that is whole.
pub(super) fn run(world: &mut World) -> Checked {
    (0..world.plan.nodes).for_each(|node| world.disconnect_all(node));
    features::run(world)?;
    readiness::run(world)
}
