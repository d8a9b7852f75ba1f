//! Routes the publishes of a batch whose keys are not cached, without repeating the work that depends only on
//! their exchange.
//!
//! A key that contains an id is seldom used twice, so caching its route costs more than it saves. Therefore only a
//! batch's first cache miss for an exchange takes the general path and enters the cache. Frequent keys get there after
//! a few batches. The other misses are routed here, without an allocation or a lock.

use crate::queue::Scratch;
use crate::session::publish::batch::Batch;
use crate::session::publish::routing::{STEPS_AT_ONCE, counted_size, internal_queue, reply_queue};
use crate::topology::ExchangeCounters;
use fairlead_auth::needs::Right;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::router::{Routable, STEPS_MAX};
use fairlead_kernel::session::Publish;
use fairlead_kernel::topology::{ExchangeRecord, Routed, Topology};
use std::sync::Arc;

/// Bounds the search. The publishes to further exchanges take the general path.
const MAX_EXCHANGES: usize = 8;

/// The exchanges through which the general path has found a cacheable route in this batch.
pub(super) struct CheckedExchanges<'t> {
    topology: &'t Topology,
    exchanges: Vec<Checked<'t>>,
}

struct Checked<'t> {
    record: &'t ExchangeRecord,
    /// Whether the user's permission is independent of the routing key.
    allows_any_key: bool,
    counters: Arc<ExchangeCounters>,
    routed: Volume,
}

impl<'t> CheckedExchanges<'t> {
    pub(super) fn new(topology: &'t Topology) -> Self {
        Self { topology, exchanges: Vec::new() }
    }

    /// Adds the exchange of the publish at `index`.
    pub(super) fn add(&mut self, index: usize, batch: &Batch<'_, '_>, counters: &Arc<ExchangeCounters>) {
        let (caller, message) = (batch.caller, &batch.publishes[index].message);
        if index + 1 < batch.publishes.len()
            && caller.route_filter.is_none()
            && self.exchanges.len() < MAX_EXCHANGES
            && self.exchanges.iter().all(|it| &**it.record.name() != message.exchange)
            && let Ok(record) = self.topology.check_publish(message.exchange)
        {
            let need = Right::Write.topic(message.exchange, message.routing_key);
            let (allows_any_key, counters) =
                (caller.authorization.allows_any_key(&need), Arc::clone(counters));
            self.exchanges.push(Checked { record, allows_any_key, counters, routed: Volume::default() });
        }
    }

    /// Places a permitted publish whose key alone leads it to at least one queue. For any other, this returns false, and
    /// leaves it to the general path.
    #[inline(never)]
    pub(super) fn place(&mut self, index: usize, batch: &mut Batch<'_, '_>, scratch: &mut Scratch) -> bool {
        let Publish { message, extra_keys: false, .. } = &batch.publishes[index] else { return false };
        let (caller, name, key) = (batch.caller, message.exchange, message.routing_key);
        let Some(exchange) = self.exchanges.iter_mut().find(|it| &**it.record.name() == name) else {
            return false;
        };
        let is_permitted = exchange.allows_any_key || caller.check(&[Right::Write.topic(name, key)]).is_ok();
        let leaves_topology =
            reply_queue(caller, message).is_some() || internal_queue(caller, message).is_some();
        if !is_permitted || leaves_topology || batch.steps >= STEPS_AT_ONCE {
            return false;
        }
        let readers = caller.services.readers();
        // A route that depends on the seed has no memo.
        let routable =
            Routable { keys: &[key], reader: readers.of(message.origin), head: message.head, seed: 0 };
        scratch.targets.clear();
        let routed = self.topology.route_from(exchange.record, &routable, None, &mut scratch.targets);
        batch.steps += routed.map_or(STEPS_MAX, |routed| routed.steps);
        let Some(Routed { memo: Some(_), .. }) = routed else { return false };
        let before = scratch.batch.assignments.len();
        for id in scratch.targets.queues() {
            if let Some(group) = scratch.batch.group_by_id(*id, &batch.queues) {
                scratch.batch.place(group, index);
            }
        }
        match scratch.batch.assignments.len() - before {
            0 => return false,
            queues => batch.share_if_large(index, queues),
        }
        exchange.routed += Volume { messages: 1, bytes: counted_size(readers, message) };
        true
    }

    /// Adds the placed messages to the counters of their exchanges.
    pub(super) fn finish(self) {
        for Checked { counters, routed, .. } in self.exchanges {
            counters.count(routed, true);
        }
    }
}
