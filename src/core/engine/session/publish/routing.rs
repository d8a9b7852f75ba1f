//! Finds the queues of a publish in the topology, if the route cache does not have them.

use crate::access::reserved;
use crate::queue::{InternalQueue, QueueCell, Scratch};
use crate::runtime::counters::Counter;
use crate::runtime::run_blocking;
use crate::session::caller::Caller;
use crate::session::publish::batch::Batch;
use crate::topology::ExchangeCounters;
use fairlead_auth::needs::Right;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::router::{Routable, STEPS_MAX};
use fairlead_kernel::session::Publish;
use fairlead_kernel::topology::{RouteMemo, Topology};
use fairlead_kernel::{MessageView, Refusal};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Steps of routing after which the rest of a batch counts as long work, of some milliseconds. One message
/// may take [`STEPS_MAX`], and a batch has hundreds.
pub(super) const STEPS_AT_ONCE: u64 = 100_000;

/// The destinations that the publishes of a connection do not reach.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteFilter {
    /// These queues get no copy.
    pub queues: Arc<BTreeSet<String>>,
    /// Bindings to these exchanges are not followed.
    pub exchanges: Arc<BTreeSet<String>>,
    /// If this is set, no other queue gets a copy.
    pub only_queue: Option<Arc<str>>,
    /// Whether `queues` get the same messages in another way, so that a publish for them alone is not unroutable.
    pub has_other_path: bool,
}

impl RouteFilter {
    /// The filter for one message. A bridge's buffer has matched the message at its source, so the alternate exchange was
    /// not used there. If it is used here, because the binding has ended, its queues have no other copy.
    pub(crate) fn for_message(
        &self,
        topology: &Topology,
        exchange: &str,
        message: &Routable<'_>,
    ) -> Cow<'_, Self> {
        if self.has_other_path && topology.uses_alternate(exchange, message) {
            Cow::Owned(RouteFilter { only_queue: self.only_queue.clone(), ..RouteFilter::default() })
        } else {
            Cow::Borrowed(self)
        }
    }

    pub(crate) fn admits(&self, queue: &str) -> bool {
        !self.queues.contains(queue) && self.only_queue.as_deref().is_none_or(|only| only == queue)
    }

    /// Removes the queues that get no copy. Returns whether there were queues, and all get the message in another way.
    fn apply(&self, cells: &mut Vec<Arc<QueueCell>>) -> bool {
        let had_queues = !cells.is_empty();
        cells.retain(|cell| self.admits(&cell.name));
        had_queues && cells.is_empty() && self.has_other_path && self.only_queue.is_none()
    }
}

/// The queues of a publish, found by the topology.
pub(crate) struct FoundQueues {
    pub(crate) cells: Vec<Arc<QueueCell>>,
    /// Tells how long the answer may be cached.
    pub(super) memo: Option<RouteMemo>,
    /// Whether the exchange remembers its messages.
    pub(crate) remembers: bool,
    /// Whether all its queues get the message in another way. See [`RouteFilter::has_other_path`].
    pub(super) is_redundant: bool,
}

/// Find the queues of a publish by the topology.
pub(crate) fn find_queues(
    publish: &Publish<'_>,
    batch: &mut Batch<'_, '_>,
    scratch: &mut Scratch,
) -> Result<FoundQueues, Refusal> {
    let (caller, services) = (batch.caller, batch.caller.services());
    caller.permit_publish(publish)?;
    if let Some(name) = &caller.target_queue {
        let found = find_target_queue(name, batch)?;
        if caller.client.is_none() && publish.message.routing_key == &**name {
            refuse_reserved_queues(&found.cells, batch)?;
        }
        return Ok(found);
    }
    let message = &publish.message;
    if let Some(cell) = reply_queue(caller, message) {
        services.counters().add(Counter::Replies, 1);
        return Ok(FoundQueues { cells: vec![cell], memo: None, remembers: false, is_redundant: false });
    }
    let reader = services.readers().of(message.origin);
    let extra = if publish.extra_keys { reader.extra_keys(message.head, true) } else { Vec::new() };
    let mut keys = vec![message.routing_key];
    keys.extend(extra.iter().map(String::as_str));
    let seed = services.clock().seed();
    let routable = Routable { keys: &keys, reader, head: message.head, seed };
    scratch.targets.clear();
    let filter =
        caller.route_filter.as_ref().map(|it| it.for_message(&batch.topology, message.exchange, &routable));
    let avoided = filter.as_ref().map(|filter| &*filter.exchanges);
    let mut route =
        || batch.topology.route_avoiding(message.exchange, &routable, avoided, &mut scratch.targets);
    let routed = if batch.steps < STEPS_AT_ONCE { route() } else { run_blocking(route) };
    batch.steps += match &routed {
        Ok(routed) => routed.steps,
        Err(Refusal::TooMany { .. }) => STEPS_MAX,
        Err(_) => 0,
    };
    let routed = routed?;
    let mut cells: Vec<_> =
        scratch.targets.queues().iter().filter_map(|id| batch.queues.get(id).cloned()).collect();
    // The topology has a queue that the registry does not have yet, so this answer must not be cached.
    let complete = cells.len() == scratch.targets.queues().len();
    // The client's own node has checked a forwarded publish.
    if message.exchange.is_empty() && caller.client.is_none() && !caller.role.is_forwarded() {
        refuse_reserved_queues(&cells, batch)?;
    }
    let is_redundant = filter.is_some_and(|filter| filter.apply(&mut cells) && complete);
    let internal = internal_queue(caller, message).map(|queue| {
        queue.accept_from(caller.id, (caller.own_actor(), caller.authorization.subject().clone()))
    });
    // The internal queue has to hear of each message who sent it.
    let memo = routed.memo.filter(|_| complete && internal.is_none());
    cells.extend(internal);
    Ok(FoundQueues { cells, memo, remembers: routed.remembers, is_redundant })
}

/// Refuses a message that names a reserved queue. It would damage the state of a protocol, or match no subscription.
fn refuse_reserved_queues(cells: &[Arc<QueueCell>], batch: &Batch<'_, '_>) -> Result<(), Refusal> {
    match cells.iter().find(|cell| reserved::is_reserved_queue(&batch.topology, &cell.name)) {
        Some(cell) => Err(Refusal::Forbidden(format!("publishing to the reserved queue '{}'", cell.name))),
        None => Ok(()),
    }
}

/// The queue of the direct reply address to which a message is sent.
#[inline]
pub(super) fn reply_queue(caller: &Caller, message: &MessageView<'_>) -> Option<Arc<QueueCell>> {
    message.exchange.is_empty().then(|| caller.services.queues().replies().find(message.routing_key))?
}

/// The queue of the broker's internal connection, if a message is addressed to it.
#[inline]
pub(super) fn internal_queue<'c>(caller: &'c Caller, message: &MessageView<'_>) -> Option<&'c InternalQueue> {
    let (queue, host) = caller.services.queues().internal().get().zip(caller.host())?;
    queue.is_addressed(host, message.exchange, message.routing_key).then_some(queue)
}

/// See [`Connection::set_target_queue`](crate::Connection::set_target_queue).
#[cold]
fn find_target_queue(name: &str, batch: &Batch<'_, '_>) -> Result<FoundQueues, Refusal> {
    if batch.caller.client.is_none() {
        batch.caller.permit(&[Right::Write.exchange("")])?;
        batch.caller.check_reserved(name)?;
    }
    let cell = batch
        .topology
        .queue(name)
        .filter(|queue| queue.settings().delayed_exchange().is_none())
        .and_then(|queue| batch.queues.get(&queue.id()).cloned());
    Ok(FoundQueues { cells: cell.into_iter().collect(), memo: None, remembers: false, is_redundant: false })
}

/// The missed publishes that reached no queue at all, each with its queues by the newest topology.
pub(crate) fn route_again(
    batch: &mut Batch<'_, '_>,
    scratch: &mut Scratch,
) -> Vec<(u32, Vec<Arc<QueueCell>>)> {
    let missed = std::mem::take(&mut scratch.batch.missed);
    let Some(host) = batch.caller.host() else { return Vec::new() };
    batch.refresh(host);
    let mut queues_left: BTreeMap<u32, usize> = missed.iter().map(|index| (*index, 0)).collect();
    for assignment in &scratch.batch.assignments {
        queues_left.entry(assignment.publish).and_modify(|count| *count += 1);
    }
    for index in &missed {
        queues_left.entry(*index).and_modify(|count| *count -= 1);
    }
    queues_left.retain(|_, count| *count == 0);
    let mut routed = Vec::new();
    for index in queues_left.into_keys() {
        let publish = batch.publishes[index as usize];
        match find_queues(&publish, batch, scratch) {
            Err(refusal) => batch.refuse(index as usize, refusal),
            Ok(found) => routed.push((index, found.cells)),
        }
    }
    routed
}

/// Assigns a publish to the groups of these queues, and counts it at its exchange.
pub(super) fn place_in_queues(
    index: usize,
    cells: &[Arc<QueueCell>],
    batch: &mut Batch<'_, '_>,
    scratch: &mut Scratch,
) -> Option<Arc<ExchangeCounters>> {
    let is_routed = !cells.is_empty() || batch.is_retained(index);
    let counters = count_message(batch.caller, &batch.publishes[index].message, is_routed);
    for cell in cells {
        let group = scratch.batch.group(cell);
        scratch.batch.place(group, index);
    }
    if cells.is_empty() {
        batch.unroutable(index);
    }
    counters
}

/// Counts one message at its exchange.
pub(crate) fn count_message(
    caller: &Caller,
    message: &MessageView<'_>,
    is_routed: bool,
) -> Option<Arc<ExchangeCounters>> {
    let exchange = if caller.target_queue.is_some() { "" } else { message.exchange };
    let counters = caller.host()?.exchange_counters(exchange);
    counters
        .count(Volume { messages: 1, bytes: counted_size(caller.services.readers(), message) }, is_routed);
    Some(counters)
}

/// Bytes that a message counts at its exchange: its head and body, unless its protocol counts differently.
#[inline]
pub(super) fn counted_size(readers: &HeadReaders, message: &MessageView<'_>) -> u64 {
    if message.origin.traits().has_own_size {
        readers.of(message.origin).size(message)
    } else {
        message.content_bytes() as u64
    }
}
