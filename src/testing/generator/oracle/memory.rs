//! Memory: the heap of a process stays within its limit. A real process would be killed otherwise.

use crate::client::Client;
use crate::model::Entry;
use crate::plan::MIB;
use crate::report::{Checked, violation};
use crate::world::World;

/// About what a channel takes.
const CHANNEL_BYTES: u64 = 500;

pub fn check(world: &World) -> Checked {
    let limit = world.plan.memory_mib * MIB;
    let Some((node, peak)) =
        world.nodes.iter().map(|node| node.memory().1).enumerate().find(|(_, peak)| *peak > limit)
    else {
        return Ok(());
    };
    let model = &world.model;
    let is_wanted = |entry: &Entry| !entry.is_consumed() && model.all_consumers(entry.queue).next().is_some();
    let channels: u64 =
        model.connections.iter().filter(|it| !it.has_ended).map(|it| it.leaked_channels).sum();
    let wants_large =
        model.messages.iter().any(|it| it.size >= limit / 8 && it.entries.iter().any(is_wanted));
    let is_opening = world.clients.iter().any(Client::is_opening_channels);
    let activity = match (is_opening, wants_large) {
        (false, true) => "while a large message is delivered",
        _ if is_opening || channels * CHANNEL_BYTES > limit / 3 * 2 => "by leaked channels",
        _ => "for another reason",
    };
    violation(
        format!("memory: the limit is exceeded {activity}"),
        format_args!("node {node} has used {peak} bytes"),
    )
}
