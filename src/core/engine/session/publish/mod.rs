//! Publishing: a batch of messages from one connection is routed and grouped by queue, and each queue is
//! locked once.
//!
//! [`Publishing::publish`] adds each publish to the groups of its queues, using a cached route or the
//! topology. Each queue enqueues its group in one step. A publish whose queue was deleted in the meantime is
//! routed once more. Returns are reported before confirms. There is no per-message lock, allocation or atomic
//! operation.

pub(crate) mod backlog;
pub(crate) mod batch;
mod checked_exchanges;
pub(crate) mod confirms;
mod departed;
mod disk_room;
pub(crate) mod enqueue;
mod notes;
pub(crate) mod route_cache;
pub(crate) mod routing;
pub(crate) mod side_effects;

use crate::access::Quota;
use crate::queue::{BatchScratch, Scratch};
use crate::runtime::counters::Counter;
use crate::runtime::{COPY_OVERHEAD, Holder};
use crate::session::caller::Caller;
use crate::session::dispatcher::{Dispatcher, Requester};
use crate::session::publish::backlog::WriteBacklog;
use crate::session::publish::batch::Batch;
use crate::session::publish::checked_exchanges::CheckedExchanges;
use crate::session::publish::confirms::{HeldConfirms, confirm_batch};
use crate::session::publish::disk_room::DiskRoom;
use crate::session::publish::enqueue::{enqueue_groups, route_missed};
use crate::session::publish::route_cache::RouteCache;
use crate::session::publish::routing::{
    FoundQueues, count_message, counted_size, find_queues, place_in_queues,
};
use crate::session::table::SessionTable;
use crate::store::with_recorded_position;
use crate::topology::LockedHistories;
use fairlead_journal::Claim;
use fairlead_kernel::queue::{DiscardReason, Volume};
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::{Event, Publish};
use fairlead_kernel::{QueueId, Refusal, Time};
use std::ops::Range;
use std::sync::Arc;

/// Queues that another node has routed a batch to, each with the indexes of its publishes.
pub(crate) type RoutedTargets = Vec<(QueueId, Vec<Range<u32>>)>;

/// What a connection keeps between batches.
#[derive(Debug, Default)]
pub(super) struct Publisher {
    routes: RouteCache,
    notes: notes::Notes,
    /// The number of the current batch.
    batches: u64,
    /// Whether the consumers of a queue have fallen behind this publisher.
    outpaces: bool,
    held_confirms: HeldConfirms,
    backlog: WriteBacklog,
    disk_room: DiskRoom,
}

impl Publisher {
    pub(super) fn forget_routes(&mut self) {
        self.routes = RouteCache::default();
        self.notes = notes::Notes::default();
    }

    pub(super) fn take_outpaces(&mut self) -> bool {
        std::mem::take(&mut self.outpaces)
    }

    #[inline]
    pub(super) fn held_confirms(&mut self) -> &mut HeldConfirms {
        &mut self.held_confirms
    }

    #[inline]
    pub(super) fn backlog(&mut self) -> &mut WriteBacklog {
        &mut self.backlog
    }

    #[inline]
    pub(super) fn disk_room(&self) -> &DiskRoom {
        &self.disk_room
    }

    #[inline]
    pub(super) fn has_recorded(&self) -> bool {
        self.backlog.has_records()
    }
}

/// Publishes the batches of one connection.
pub(crate) struct Publishing<'a> {
    pub(super) caller: &'a Caller,
    pub(super) publisher: &'a mut Publisher,
    pub(super) sessions: &'a mut SessionTable,
    pub(super) quota: &'a mut Quota,
    pub(super) dispatcher: &'a dyn Dispatcher,
}

impl Publishing<'_> {
    /// See [`Connection::publish_batch`](crate::Connection::publish_batch).
    #[inline]
    pub(super) fn publish(&mut self, publishes: &[Publish<'_>], now: Time, events: &mut Vec<Event>) -> usize {
        let caller = self.caller;
        let Some(mut batch) = Batch::new(caller, publishes, now, events) else { return 0 };
        if let Err(refusal) = caller.check_room(self.quota, publishes, now) {
            batch.refuse_all(&refusal);
            return 0;
        }
        Scratch::with(|scratch| {
            let published = self.place_batch(&mut batch, false, scratch);
            self.quota.count_publishes(caller.services.runtime(), batch.not_refused() as u64, now);
            let bytes =
                publishes.iter().filter(|it| !it.transacted).map(|it| it.message.body.len() as u64).sum();
            caller.entry.published(published);
            caller.services.counters().add(Counter::Published, published);
            caller.services.counters().add(Counter::PublishedBytes, bytes);
            self.enqueue_and_confirm(&mut batch, scratch, false)
        })
    }

    /// Publishes messages that another node has routed.
    pub(crate) fn publish_routed(
        &mut self,
        publishes: &[Publish<'_>],
        targets: &RoutedTargets,
        now: Time,
        events: &mut Vec<Event>,
    ) {
        let Some(mut batch) = Batch::new(self.caller, publishes, now, events) else { return };
        batch.share_routed(targets.len());
        Scratch::with(|scratch| {
            for (id, ranges) in targets {
                let Some(cell) = batch
                    .queues
                    .get(id)
                    .cloned()
                    .or_else(|| self.caller.services.queues().replies().get_by_id(*id))
                else {
                    scratch.batch.missed.extend(ranges.iter().cloned().flatten());
                    continue;
                };
                let group = scratch.batch.group(&cell);
                ranges.iter().for_each(|indexes| scratch.batch.place_all(group, indexes.clone()));
            }
            self.enqueue_and_confirm(&mut batch, scratch, true);
        });
    }

    /// Publishes messages that another node has relayed, because this node keeps the exchange histories.
    pub(crate) fn publish_relayed(&mut self, publishes: &[Publish<'_>], now: Time, events: &mut Vec<Event>) {
        let Some(mut batch) = Batch::new(self.caller, publishes, now, events) else { return };
        batch.postponed.extend(0..publishes.len() as u32);
        Scratch::with(|scratch| self.enqueue_and_confirm(&mut batch, scratch, false));
    }

    /// Passes a placed batch to its queues. Returns the number of entries that they have received.
    fn enqueue_and_confirm(
        &mut self,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
        routed_by_peer: bool,
    ) -> usize {
        let caller = self.caller;
        let ((), recorded) = with_recorded_position(|| {
            let _histories = self.place_postponed(batch, scratch);
            let claim = self.publisher.disk_room.admit(batch, &mut scratch.batch);
            self.publisher.outpaces |= enqueue_groups(batch, scratch, routed_by_peer);
            let BatchScratch { missed, refused, .. } = &mut scratch.batch;
            if routed_by_peer {
                // A missing queue counts as deleted after it received its messages, unless they must arrive.
                for index in missed.iter() {
                    if batch.publishes[*index as usize].mandatory {
                        refused.push(*index);
                    } else {
                        // This node may know neither the queue's name nor its virtual host by now.
                        caller.services.runtime().discards().add(DiscardReason::QueueDeleted, 1);
                    }
                }
                return;
            }
            // A relayed publish is not routed again, because a refusal could not reach its session.
            if !missed.is_empty() && !caller.role.is_forwarded() {
                route_missed(batch, scratch);
            }
            // The replicas of groups claim their own space.
            drop(claim);
            self.dispatcher.forward(self.sessions, batch, &mut scratch.batch);
        });
        let before = batch.events.len();
        for confirms in confirm_batch(batch, &mut scratch.batch) {
            let ended = self.sessions.open(confirms.session()).ended_flag();
            batch.events.extend(confirms.delay(caller.services.counters(), caller.outbox(), ended, recorded));
        }
        if let Some(position) = recorded {
            self.publisher.backlog.add(recorded);
            self.publisher.held_confirms.add(position, batch.events.drain(before..));
        }
        self.publisher.backlog.note_publishes(caller);
        let enqueued = scratch.batch.assignments.len();
        scratch.batch.clear();
        if let Some(effects) = &batch.side_effects {
            effects.apply(&caller.services, scratch);
        }
        caller.services.queues().follow_up(scratch, batch.now);
        enqueued
    }

    /// Finds the queues of each publish. Transacted publishes are buffered instead, unless this is their
    /// commit. Returns the number of publishes that were routed.
    pub(super) fn place_batch(
        &mut self,
        batch: &mut Batch<'_, '_>,
        is_commit: bool,
        scratch: &mut Scratch,
    ) -> u64 {
        self.publisher.batches += 1;
        let topology = Arc::clone(&batch.topology);
        let mut checked = CheckedExchanges::new(&topology);
        let mut taken = 0;
        let mut next = 0;
        while let Some(publish) = batch.publishes.get(next) {
            let index = next;
            next += 1;
            debug_assert!(
                is_commit || publish.message.publisher == self.caller.id,
                "filled in by the adapter"
            );
            if batch.comes_after_refusal(index, publish.session) {
                continue;
            }
            if is_commit && let Err(refusal) = check_copies(self.caller, scratch.batch.assignments.len()) {
                batch.refuse(index, refusal);
                continue;
            }
            if let Some(claimed) = publish.user_id
                && let Err(refusal) = self.caller.permit_user_id(claimed)
            {
                batch.refuse(index, refusal);
                continue;
            }
            if publish.transacted && !is_commit {
                if publish.independent && names_missing_queue(publish, batch) {
                    batch.unroutable(index);
                } else if let Err(refusal) = self.buffer(publish) {
                    batch.refuse(index, refusal);
                }
                continue;
            }
            match self.place_by_cache(index, batch, scratch) {
                Some(end) => next = end,
                None if checked.place(index, batch, scratch) => {}
                None => self.place_by_topology(index, &mut checked, batch, scratch),
            }
            taken += (next - index) as u64;
        }
        checked.finish();
        self.publisher.routes.end_counts();
        self.publisher.notes.note(self.caller, &scratch.batch.groups, batch.now);
        taken
    }

    /// Refuses a placed transaction whose fan-out would fill the virtual host or the disk. Like any publish, it may exceed
    /// the host's limit by its own size.
    pub(super) fn check_fan_out(&mut self, batch: &mut Batch<'_, '_>, lists: &BatchScratch) -> Option<Claim> {
        let size = |it: &Publish<'_>| it.message.content_bytes() as u64;
        let copies = || {
            let all: u64 =
                lists.assignments.iter().map(|it| size(&batch.publishes[it.publish as usize])).sum();
            all.saturating_sub(batch.publishes.iter().map(size).sum())
        };
        if lists.groups.len() > 1
            && let Err(refusal) = self.caller.check_room_for(self.quota, batch.publishes, copies, batch.now)
        {
            batch.refuse_all(&refusal);
        }
        self.publisher.disk_room.admit_whole(batch, lists)
    }

    /// Places the run of publishes that begins at `index`, and returns its end. Returns `None` if its route is not cached.
    #[inline]
    fn place_by_cache(
        &mut self,
        index: usize,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) -> Option<usize> {
        let Publish { message, extra_keys: false, .. } = &batch.publishes[index] else { return None };
        let route = self.publisher.routes.find(&batch.topology, message.exchange, message.routing_key)?;
        // The route would count the message as dropped.
        if route.cells.is_empty() && batch.is_retained(index) {
            return None;
        }
        let (run, readers) = (batch.run_from(index), batch.caller.services.readers());
        let bytes = batch.publishes[run.clone()].iter().map(|it| counted_size(readers, &it.message)).sum();
        route.count(Volume { messages: run.len() as u64, bytes });
        let begins = route.batch != self.publisher.batches;
        if begins {
            route.batch = self.publisher.batches;
            for (group, cell) in route.groups.iter_mut().zip(&route.cells) {
                *group = scratch.batch.group(cell);
            }
        }
        for group in &route.groups {
            scratch.batch.place_all(*group, run.start as u32..run.end as u32);
        }
        match route.cells.len() {
            0 => run.clone().for_each(|index| batch.unroutable(index)),
            1 => {}
            queues => run.clone().for_each(|index| batch.share_if_large(index, queues)),
        }
        if begins {
            self.publisher.routes.begin_count();
        }
        Some(run.end)
    }

    /// Places one publish, and caches its route if the topology allows that.
    fn place_by_topology(
        &mut self,
        index: usize,
        checked: &mut CheckedExchanges<'_>,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) {
        let publish = &batch.publishes[index];
        // A publish to a reply address is not routed, and must not find the observers of the previous one.
        scratch.targets.clear();
        let found = find_queues(publish, batch, scratch);
        if found.is_ok() && !scratch.targets.observers().is_empty() {
            batch.observe(index, scratch.targets.observers());
        }
        match found {
            Err(refusal) => batch.refuse(index, refusal),
            Ok(FoundQueues { remembers: true, .. }) => batch.postponed.push(index as u32),
            Ok(FoundQueues { is_redundant: true, .. }) => {
                drop(count_message(batch.caller, &publish.message, true))
            }
            Ok(FoundQueues { cells, memo, .. }) => {
                batch.share_if_large(index, cells.len());
                if let Some((memo, figures)) = memo.zip(place_in_queues(index, &cells, batch, scratch)) {
                    let names = (publish.message.exchange, publish.message.routing_key);
                    checked.add(index, batch, &figures);
                    self.publisher.routes.keep(&batch.topology, names, memo, cells, figures);
                }
            }
        }
    }

    /// Buffers a publish until its transaction ends.
    pub(crate) fn buffer(&mut self, publish: &Publish<'_>) -> Result<(), Refusal> {
        let caller = self.caller;
        caller.permit_publish(publish)?;
        // A publish that cannot be routed is refused now, and not at the commit.
        caller.opened_host()?.topology().check_publish(publish.message.exchange)?;
        if self.dispatcher.publish_in_branch(&mut Requester { caller, sessions: self.sessions }, publish)? {
            return Ok(());
        }
        caller.services.queues().free_memory_if_short();
        let session = self.sessions.open(publish.session);
        match session.branches.current() {
            Some(branch) => caller.services.coordinator().hold_in_branch(branch, publish),
            None => session.transaction.push(
                caller.services.runtime(),
                &caller.entry.holdings.transactions,
                publish,
            ),
        }
    }

    /// Places the publishes to exchanges that number or retain messages. The returned lock must be held until
    /// the batch is enqueued, so that queues receive the messages in sequence order.
    #[inline]
    pub(super) fn place_postponed<'b>(
        &mut self,
        batch: &mut Batch<'b, '_>,
        scratch: &mut Scratch,
    ) -> Option<LockedHistories<'b>> {
        if batch.postponed.is_empty() {
            return None;
        }
        let host = batch.caller.host()?;
        let mut histories = host.histories().lock();
        batch.refresh(host);
        let postponed = std::mem::take(&mut batch.postponed);
        if !self.dispatcher.relay(self.sessions, &postponed, batch, scratch) {
            postponed
                .into_iter()
                .for_each(|index| self.place_in_history(index, &mut histories, batch, scratch));
            // Each queue receives the messages in the order in which they were published.
            scratch.batch.assignments.sort_by_key(|assignment| assignment.publish);
            self.publisher.notes.note(self.caller, &scratch.batch.groups, batch.now);
        }
        Some(histories)
    }

    #[cold]
    fn place_in_history(
        &self,
        index: u32,
        histories: &mut LockedHistories<'_>,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) {
        let publish = batch.publishes[index as usize];
        let is_relayed = self.caller.role.is_forwarded() && !publish.transacted;
        let mut found = find_queues(&publish, batch, scratch).map(|found| found.cells);
        found.iter_mut().for_each(|cells| self.dispatcher.retain_existing(cells));
        let cells = match found {
            Ok(cells) if !(is_relayed && publish.mandatory && cells.is_empty()) => cells,
            Err(refusal) if !is_relayed => return batch.refuse(index as usize, refusal),
            // The topology has changed while the message was relayed. Only a nack can tell its publisher.
            Ok(_) | Err(_) => {
                batch.count_if_silent(&publish, DiscardReason::Unroutable);
                return scratch.batch.refused.push(index);
            }
        };
        if let Some(exchange) = batch.topology.exchange(publish.message.exchange) {
            let (message, added) = histories.record(exchange, &batch.entry(index), batch.topology.version());
            self.caller.services.runtime().holder_changed(Holder::ExchangeHistories, added);
            batch.replace_message(index, message);
        }
        if is_relayed {
            // The publisher's node has counted the message.
            for cell in &cells {
                let group = scratch.batch.group(cell);
                scratch.batch.place(group, index as usize);
            }
        } else {
            place_in_queues(index as usize, &cells, batch, scratch);
        }
    }
}

/// Whether a permitted publish is addressed to a single queue that does not exist. A transaction routes at its commit,
/// which is too late for the verdict of a publish.
fn names_missing_queue(publish: &Publish<'_>, batch: &Batch<'_, '_>) -> bool {
    let key = publish.message.routing_key;
    publish.message.exchange.is_empty()
        && !publish.extra_keys
        && batch.topology.queue(key).is_none()
        && batch.caller.services.queues().replies().find(key).is_none()
        && batch.caller.permit_publish(publish).is_ok()
}

/// Checks that the entries which a transaction has made so far, in all its queues, fit into the share of transactions.
fn check_copies(caller: &Caller, copies: usize) -> Result<(), Refusal> {
    let limit = caller.services.runtime().transaction_memory();
    match copies as u64 * COPY_OVERHEAD > limit {
        true => Err(Refusal::TooMany { bound: Bound::TransactionMemory, limit }),
        false => Ok(()),
    }
}
