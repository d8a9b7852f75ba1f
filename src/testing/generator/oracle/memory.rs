//! Memory: the heap of a process stays within its limit. A real process would be killed otherwise. When the queues are
//! empty and the clients have gone, the broker's own accounts return to zero.

use crate::client::Client;
use crate::model::{Entry, Message};
use crate::plan::{MIB, Neglect, Role, Step};
use crate::report::{Checked, record, violation};
use crate::world::World;

/// About what a channel takes.
const CHANNEL_BYTES: u64 = 500;
const CROWD: usize = 20;
const BURST: usize = 1_000;
/// The holders that keep nothing for an idle broker.
const TRANSIENT: [&str; 8] = [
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

/// The likely cause, so that a known failure hides no other one.
fn describe(world: &World, node: usize, limit: u64) -> &'static str {
    let model = &world.model;
    let passes_on = |entry: &Entry| model.queues[entry.queue].has("x-dead-letter-exchange");
    let is_wanted = |entry: &Entry| {
        let is_read = |queue| model.all_consumers(queue).next().is_some() || model.queues[queue].is_bridged;
        !entry.is_consumed() && (passes_on(entry) || model.chain(entry.queue).any(is_read))
    };
    let large = || model.messages.iter().filter(|it| it.size >= limit / 16);
    let channels: u64 =
        model.connections.iter().filter(|it| !it.has_ended).map(|it| it.leaked_channels).sum();
    let is_opening = world.clients.iter().any(Client::is_opening_channels);
    let has_entry =
        |message: &Message, is_meant: &dyn Fn(&Entry) -> bool| message.entries.iter().any(is_meant);
    let listeners = || model.connections.iter().filter_map(|it| it.subscriptions);
    let is_unread = |it: &Step| matches!(it, Step::Neglect { part: Neglect::Response(_), .. });
    if model.has_neglected_requests && world.plan.steps.iter().any(is_unread) && limit <= 128 * MIB {
        "by unread HTTP responses"
    } else if listeners().count() >= BURST {
        "by a burst of connections"
    } else if listeners().sum::<u64>() >= CROWD as u64 && model.messages.iter().any(|it| it.padding > 0) {
        "by large headers for many subscriptions"
    } else if listeners().sum::<u64>() >= 2 * BURST as u64 {
        "by thousands of subscriptions"
    } else if listeners().sum::<u64>() >= CROWD as u64 {
        "by many subscriptions"
    } else if model.is_cluster && large().any(|it| model.is_shared(it)) {
        "by a large message for several replicated queues"
    } else if !is_opening && large().any(|it| has_entry(it, &is_wanted)) {
        "while a large message is delivered"
    } else if !is_opening && world.has_open_transaction() && large().next().is_some() {
        "by large messages in a transaction"
    } else if is_opening || channels * CHANNEL_BYTES > limit / 3 {
        "by leaked channels"
    } else if model.connections.iter().filter(|it| it.has_published).count() >= CROWD {
        "by many publishers"
    } else if world.site.is_disk_full(node) && model.messages.iter().any(|it| has_entry(it, &passes_on)) {
        "by dead letters at a full disk"
    } else if model.queues.iter().any(|it| it.queue.role != Role::Work && it.has("x-last-value-key")) {
        "by dead letters for a last-value queue"
    } else {
        "for another reason"
    }
}

/// Ends all clients of a drained broker, and waits for its accounts.
pub fn check_idle(world: &mut World) -> Checked {
    world.clients.iter_mut().for_each(|client| client.leave(&mut world.model));
    let leak = |world: &World| {
        let mut holders = (0..world.plan.nodes).flat_map(|node| world.site.memory_holders(node));
        // Other nodes return the credit for forwarded publishes in batches.
        let allowed = |holder| if holder == "forwarding" { world.plan.memory_mib * MIB / 64 } else { 0 };
        holders.find(|(holder, bytes)| TRANSIENT.contains(holder) && *bytes > allowed(*holder))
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
        format!("memory: the limit is exceeded {}", describe(world, node, limit)),
        format_args!("node {node} has used {peak} bytes"),
    )
}
