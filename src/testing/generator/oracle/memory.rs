//! Memory: the heap of a process stays within its limit. A real process would be killed otherwise. When the queues are
//! empty and the clients have gone, the broker's own accounts return to zero.

use crate::plan::{Action, MIB, Order, Role, User};
use crate::report::{Checked, record, violation};
use crate::world::World;

/// The holders that keep nothing for an idle broker.
const TRANSIENT: [&str; 9] = [
    "channels",
    "http",
    "departures",
    "arriving",
    "transactions",
    "session_replay",
    "deliveries",
    "forwarding",
    "bridges",
];
/// Milliseconds within which a broker releases what its clients have left.
const RELEASED_AFTER: u64 = 30_000;

/// Ends all clients of a drained broker, and waits for its accounts.
pub fn check_idle(world: &mut World) -> Checked {
    world.clients.iter_mut().for_each(|client| client.leave(&mut world.model));
    // A bridge without a target is not idle, because it keeps its messages.
    for queue in 0..world.model.queues.len() {
        let state = &world.model.queues[queue];
        if state.is_bridged && state.queue.role == Role::Copies && state.may_have_gone() {
            let (user, node) = (User::Administrator, world.healthy_node());
            world.administer(&Order { user, node, queue, action: Action::DeleteBridge })?;
        }
    }
    let leak = |world: &World| {
        let mut holders = (0..world.plan.nodes).flat_map(|node| world.site.memory_holders(node));
        holders.find(|(holder, bytes)| TRANSIENT.contains(holder) && *bytes > 0)
    };
    world.run_until(RELEASED_AFTER, |world| leak(world).is_none())?;
    if let Some((holder, bytes)) = leak(world) {
        record(format!("memory: an idle broker still counts bytes as {holder}"), bytes);
    }
    Ok(())
}

pub fn check(world: &World) -> Checked {
    let limit = world.plan.memory_mib * MIB;
    let mut peaks = (0..world.plan.nodes).map(|node| (node, world.site.peak_memory(node)));
    let Some((node, peak)) = peaks.find(|(_, peak)| *peak > limit) else { return Ok(()) };
    violation(
        "memory: the limit is exceeded",
        format_args!("node {node} has used {peak} bytes, and now has {:?}", world.site.memory_holders(node)),
    )
}
