//! Publishing: a batch of messages from one connection is routed and grouped by queue, and each queue is
//! locked once.
//!
//! [`Connection::publish_batch`] adds each publish to the groups of its queues, using a cached route or the
//! topology. Each queue enqueues its group in one step. A publish whose queue was deleted in the meantime is
//! routed once more. Returns are reported before confirms. There is no per-message lock, allocation or atomic
//! operation.

pub(crate) mod batch;
pub(crate) mod confirms;
pub(crate) mod route_cache;

use crate::cluster::link::wire::Targets;
use crate::queue::cell::QueueCell;
use crate::queue::delayed_confirms::{ConfirmsToDelay, add_confirm_to_delay, queues_to_wait_for};
use crate::queue::scratch::{BatchScratch, Scratch, recycle};
use crate::runtime::blocking::run_blocking;
use crate::runtime::counters::Counter;
use crate::session::Connection;
use crate::session::publish::batch::Batch;
use crate::store::recorded_position::with_recorded_position;
use crate::topology::exchange_traffic::ExchangeCounters;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::router::{Routable, STEPS_MAX};
use fairlead_kernel::session::{Event, Publish};
use fairlead_kernel::topology::RouteMemo;
use fairlead_kernel::{MessageView, Origin, Refusal, SessionId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Steps of routing after which the rest of a batch counts as long work, of some milliseconds. One message
/// may take [`STEPS_MAX`], and a batch has hundreds.
const STEPS_AT_ONCE: u64 = 100_000;

/// The queues of a publish, found by the topology.
pub(crate) struct FoundQueues {
    pub(crate) cells: Vec<Arc<QueueCell>>,
    /// Tells how long the answer may be cached.
    memo: Option<RouteMemo>,
    /// Whether the exchange remembers its messages.
    pub(crate) remembers: bool,
}

impl Connection {
    /// Publish messages in order. Returns and refusals, and then confirms, are appended to `events`; confirms
    /// of recorded messages come by [`Connection::tell_confirms`]. Nothing is published before the virtual
    /// host is open. Returns how many entries the queues got, which says how much work it was.
    pub fn publish_batch(&mut self, publishes: &[Publish<'_>], now: Time, events: &mut Vec<Event>) -> usize {
        if publishes.is_empty() {
            return 0;
        }
        self.check_access(now);
        self.release_requeues(now);
        let Some(mut batch) = Batch::new(self, publishes, now, events) else { return 0 };
        if let Err(refusal) = self.check_room(now) {
            batch.refuse_all(&refusal);
            return 0;
        }
        Scratch::with(|scratch| {
            let published = self.place_batch(&mut batch, scratch);
            self.count_rate(batch.not_refused() as u64, now);
            self.count_published(batch.publishes.iter().filter(|publish| !publish.transacted), published);
            self.enqueue_and_confirm(&mut batch, scratch, false)
        })
    }

    /// Publish messages that another node has routed.
    pub(crate) fn publish_routed(
        &mut self,
        publishes: &[Publish<'_>],
        targets: &Targets,
        now: Time,
        events: &mut Vec<Event>,
    ) {
        let Some(mut batch) = Batch::new(self, publishes, now, events) else { return };
        if targets.len() > 1 {
            (0..publishes.len()).for_each(|index| batch.share_if_large(index));
        }
        Scratch::with(|scratch| {
            for (id, ranges) in targets {
                let Some(cell) =
                    batch.queues.get(id).cloned().or_else(|| self.broker.replies().get_by_id(*id))
                else {
                    scratch.batch.missed.extend(ranges.iter().cloned().flatten());
                    continue;
                };
                let group = scratch.batch.group(&cell);
                ranges.iter().cloned().flatten().for_each(|index| scratch.batch.place(group, index as usize));
            }
            self.enqueue_and_confirm(&mut batch, scratch, true);
        });
    }

    /// Publish messages that another node relays to the home of their exchanges.
    pub(crate) fn publish_relayed(&mut self, publishes: &[Publish<'_>], now: Time, events: &mut Vec<Event>) {
        let Some(mut batch) = Batch::new(self, publishes, now, events) else { return };
        batch.postponed.extend(0..publishes.len() as u32);
        Scratch::with(|scratch| self.enqueue_and_confirm(&mut batch, scratch, false));
    }

    /// Give a placed batch to its queues. Returns how many entries they got.
    fn enqueue_and_confirm(
        &mut self,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
        routed_by_peer: bool,
    ) -> usize {
        let ((), recorded) = with_recorded_position(|| {
            self.enqueue_in_order(batch, scratch, |this, batch, scratch| {
                this.enqueue_groups(batch, scratch);
                if routed_by_peer {
                    // A queue that has gone counts as deleted after it got its messages, unless they had to arrive.
                    let BatchScratch { missed, refused, .. } = &mut scratch.batch;
                    refused.extend(missed.iter().filter(|index| batch.publishes[**index as usize].mandatory));
                } else {
                    this.publish_missed(batch, scratch);
                    this.client
                        .clone()
                        .inspect(|client| client.forward_publishes(this, batch, &mut scratch.batch));
                }
            });
        });
        let before = batch.events.len();
        let to_delay = self.confirm(batch, &mut scratch.batch);
        if !to_delay.is_empty() {
            self.delay_confirms(to_delay, recorded, batch);
        }
        if let Some(position) = recorded {
            self.recorded = recorded;
            self.held_confirms.add(position, batch.events.drain(before..));
        }
        let enqueued = scratch.batch.placements.len();
        scratch.batch.clear();
        self.broker.queues().follow_up(scratch, batch.now);
        enqueued
    }

    /// Count published messages, with the bodies of these publishes.
    pub(crate) fn count_published<'p>(
        &self,
        publishes: impl Iterator<Item = &'p Publish<'p>>,
        published: u64,
    ) {
        self.entry.published(published);
        let bytes = publishes.map(|publish| publish.message.body.len() as u64).sum();
        self.broker.counters().add(Counter::Published, published);
        self.broker.counters().add(Counter::PublishedBytes, bytes);
    }

    /// Find the queues of each publish. Returns how many publishes were taken.
    pub(crate) fn place_batch(&mut self, batch: &mut Batch<'_, '_>, scratch: &mut Scratch) -> u64 {
        self.batches += 1;
        let mut taken = 0;
        // The last publish, if the latest cached route is its route.
        let mut routed: Option<&MessageView<'_>> = None;
        let publishes = batch.publishes;
        for (index, publish) in publishes.iter().enumerate() {
            debug_assert!(
                self.committing || publish.message.publisher == self.id,
                "filled in by the adapter"
            );
            if batch.comes_after_refusal(index, publish.session) {
                continue;
            }
            if let Some(claimed) = publish.user_id
                && let Err(refusal) = self.check_user_id(claimed)
            {
                batch.refuse(index, refusal);
                continue;
            }
            if publish.transacted && !self.committing {
                if let Err(refusal) = self.hold_publish(publish) {
                    batch.refuse(index, refusal);
                }
                continue;
            }
            taken += 1;
            let again = routed.is_some_and(|before| same_names(before, &publish.message));
            let kept = self.place_publish(index, again, batch, scratch);
            routed = kept.then_some(&publish.message);
        }
        self.routes.end_counts();
        taken
    }

    fn check_user_id(&self, claimed: &str) -> Result<(), Refusal> {
        match self.user.as_deref() {
            Some(user) if user == claimed || self.access.impersonates => Ok(()),
            user => Err(self.refused(Refusal::UserId {
                claimed: claimed.to_owned(),
                user: user.unwrap_or_default().to_owned(),
            })),
        }
    }

    /// Place one publish. `again` says that the latest cached route is its route. Returns whether the latest
    /// cached route is now this publish's route.
    #[inline]
    fn place_publish(
        &mut self,
        index: usize,
        again: bool,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) -> bool {
        let publishes = batch.publishes;
        let publish = &publishes[index];
        let (exchange, key) = (publish.message.exchange, publish.message.routing_key);
        let kept = match (publish.extra_keys, again) {
            (true, _) => None,
            (false, true) => self.routes.latest(),
            (false, false) => self.routes.find(&batch.topology, exchange, key),
        };
        if let Some(route) = kept {
            route.count(size_of(self.broker.readers(), &publish.message));
            let begins = route.batch != self.batches;
            if begins {
                route.batch = self.batches;
                for (group, cell) in route.groups.iter_mut().zip(&route.cells) {
                    *group = scratch.batch.group(cell);
                }
            }
            for group in &route.groups {
                scratch.batch.place(*group, index);
            }
            let queues = route.cells.len();
            if begins {
                self.routes.begin_count();
            }
            match queues {
                0 => batch.unroutable(index, self),
                1 => {}
                _ => batch.share_if_large(index),
            }
            return true;
        }
        match self.find_queues(publish, batch, scratch) {
            Err(refusal) => {
                batch.refuse(index, refusal);
                false
            }
            Ok(FoundQueues { remembers: true, .. }) => {
                batch.postponed.push(index as u32);
                false
            }
            Ok(FoundQueues { cells, memo, .. }) => {
                if cells.len() > 1 {
                    batch.share_if_large(index);
                }
                let figures = self.place_in_queues(index, &cells, batch, scratch);
                let (Some(memo), Some(figures)) = (memo, figures) else { return false };
                self.routes.keep((exchange, key), memo, cells, figures);
                true
            }
        }
    }

    /// Place one publish in the groups of these queues, and count it at its exchange.
    pub(crate) fn place_in_queues(
        &self,
        index: usize,
        cells: &[Arc<QueueCell>],
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) -> Option<Arc<ExchangeCounters>> {
        let figures = self.count_message(&batch.publishes[index].message, !cells.is_empty());
        for cell in cells {
            let group = scratch.batch.group(cell);
            scratch.batch.place(group, index);
        }
        if cells.is_empty() {
            batch.unroutable(index, self);
        }
        figures
    }

    /// Count one message at its exchange.
    pub(crate) fn count_message(
        &self,
        message: &MessageView<'_>,
        reached: bool,
    ) -> Option<Arc<ExchangeCounters>> {
        let figures = self.host.as_ref()?.exchange_counters(message.exchange);
        let bytes = size_of(self.broker.readers(), message);
        figures.count(Volume { messages: 1, bytes }, reached);
        Some(figures)
    }

    /// Find the queues of a publish by the topology.
    pub(crate) fn find_queues(
        &self,
        publish: &Publish<'_>,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) -> Result<FoundQueues, Refusal> {
        self.permit_publish(publish)?;
        let message = &publish.message;
        if message.exchange.is_empty()
            && let Some(cell) = self.broker.replies().find(message.routing_key)
        {
            self.broker.counters().add(Counter::Replies, 1);
            return Ok(FoundQueues { cells: vec![cell], memo: None, remembers: false });
        }
        let reader = self.broker.readers().of(message.origin);
        let extra = if publish.extra_keys { reader.extra_keys(message.head, true) } else { Vec::new() };
        let mut keys = vec![message.routing_key];
        keys.extend(extra.iter().map(String::as_str));
        let seed = self.broker.clock().seed();
        let routable = Routable { keys: &keys, reader, head: message.head, seed };
        scratch.targets.clear();
        let mut route = || batch.topology.route(message.exchange, &routable, &mut scratch.targets);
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
        let internal = self.broker.internal_queue().get();
        let internal =
            internal.and_then(|queue| queue.for_message(self, message.exchange, message.routing_key));
        // The internal queue has to hear of each message who sent it.
        let memo = routed.memo.filter(|_| complete && internal.is_none());
        cells.extend(internal);
        Ok(FoundQueues { cells, memo, remembers: routed.remembers })
    }

    /// Enter each queue with its group.
    fn enqueue_groups(&mut self, batch: &Batch<'_, '_>, scratch: &mut Scratch) {
        scratch.batch.order();
        let mut from = 0;
        for at in 0..scratch.batch.groups.len() {
            if scratch.batch.groups[at].cell.home.is_some() {
                from += scratch.batch.groups[at].count as usize;
                continue;
            }
            let (cell, to, mut entries) = batch.group_entries(&mut scratch.batch, at, from);
            let taken = cell.enter(self.broker.queues(), scratch, batch.now, |q| {
                q.queue.publish(&mut entries, &mut q.turn)
            });
            self.outpaces |= cell.is_behind();
            let Scratch { batch: lists, effects, .. } = scratch;
            match taken {
                Ok(()) => {
                    lists.refused.extend(effects.refused.iter().map(|at| lists.ordered[from + *at as usize]));
                    if let Some(first) = effects.withheld {
                        let to_delay = lists.ordered[from + first as usize..to].iter();
                        lists.over_threshold.extend(to_delay.map(|at| (*at, Arc::clone(&cell))));
                    }
                    self.broker.counters().add(
                        Counter::Enqueued,
                        (to - from - effects.refused.len() - effects.ignored as usize) as u64,
                    );
                    self.broker.counters().add(Counter::Refused, effects.refused.len() as u64);
                }
                Err(_gone) => lists.missed.extend_from_slice(&lists.ordered[from..to]),
            }
            scratch.batch.entries = recycle(entries);
            from = to;
        }
    }

    /// Route publishes again whose queues were all deleted between routing and entering. For relayed ones,
    /// such a queue counts as deleted afterwards: a refusal could not reach their sessions.
    #[inline]
    pub(crate) fn publish_missed(&mut self, batch: &mut Batch<'_, '_>, scratch: &mut Scratch) {
        if !scratch.batch.missed.is_empty() && !self.is_forwarded() {
            self.route_missed(batch, scratch);
        }
    }

    #[cold]
    fn route_missed(&mut self, batch: &mut Batch<'_, '_>, scratch: &mut Scratch) {
        for (index, cells) in self.route_again(batch, scratch) {
            let mut reached = false;
            for cell in cells {
                if cell.home.is_some() {
                    // This is too rare for a way of its own to other nodes: the publisher sends it again.
                    scratch.batch.refused.push(index);
                    reached = true;
                }
                let mut entries = [batch.entry(index)];
                let taken = cell.enter(self.broker.queues(), scratch, batch.now, |q| {
                    q.queue.publish(&mut entries, &mut q.turn)
                });
                reached |= taken.is_ok();
                if taken.is_ok() && !scratch.effects.refused.is_empty() {
                    scratch.batch.refused.push(index);
                }
                if taken.is_ok() && scratch.effects.withheld == Some(0) {
                    scratch.batch.over_threshold.push((index, cell));
                }
            }
            if !reached {
                batch.unroutable(index as usize, self);
            }
        }
    }

    /// The missed publishes that reached no queue at all, each with its queues by the newest topology.
    pub(crate) fn route_again(
        &mut self,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) -> Vec<(u32, Vec<Arc<QueueCell>>)> {
        let missed = std::mem::take(&mut scratch.batch.missed);
        let Some(fresh) = self.host.as_ref().map(|host| arc_swap::Guard::into_inner(host.topology())) else {
            return Vec::new();
        };
        batch.topology = fresh;
        batch.queues = arc_swap::Guard::into_inner(self.broker.queues().load());
        let mut queues_left: BTreeMap<u32, usize> = missed.iter().map(|index| (*index, 0)).collect();
        for placement in &scratch.batch.placements {
            queues_left.entry(placement.publish).and_modify(|count| *count += 1);
        }
        for index in &missed {
            queues_left.entry(*index).and_modify(|count| *count -= 1);
        }
        queues_left.retain(|_, count| *count == 0);
        let mut routed = Vec::new();
        for index in queues_left.into_keys() {
            let publish = batch.publishes[index as usize];
            match self.find_queues(&publish, batch, scratch) {
                Err(refusal) => batch.refuse(index as usize, refusal),
                Ok(found) => routed.push((index, found.cells)),
            }
        }
        routed
    }

    /// Confirm publishes that ask for it, in ranges. Returns the confirms that have to wait.
    fn confirm(&self, batch: &mut Batch<'_, '_>, lists: &mut BatchScratch) -> Vec<ConfirmsToDelay> {
        lists.refused.sort_unstable();
        lists.refused.dedup();
        lists.sort_over_threshold();
        let mut refused = lists.refused.iter().copied().peekable();
        let mut to_delay = Vec::new();
        let mut open: Option<(SessionId, u64, u64, bool)> = None;
        let mut count = 0;
        for (index, publish) in batch.publishes.iter().enumerate() {
            let accepted = refused.next_if(|at| *at as usize == index).is_none();
            let Some(number) = publish.confirm else { continue };
            if batch.comes_after_refusal(index, publish.session) || lists.forwarded.get(index) == Some(&true)
            {
                continue;
            }
            count += u64::from(accepted);
            if accepted && let Some(cells) = queues_to_wait_for(&lists.over_threshold, index, publish) {
                add_confirm_to_delay(&mut to_delay, publish.session, number, cells);
                continue;
            }
            match &mut open {
                Some((session, _, to, same))
                    if *session == publish.session && *to + 1 == number && *same == accepted =>
                {
                    *to = number;
                }
                _ => {
                    batch.events.extend(open.map(confirmed));
                    open = Some((publish.session, number, number, accepted));
                }
            }
        }
        batch.events.extend(open.map(confirmed));
        self.broker.counters().add(Counter::Confirmed, if self.is_forwarded() { 0 } else { count });
        to_delay
    }
}

/// Bytes that a message counts at its exchange: its head and body, unless its protocol counts differently.
#[inline]
fn size_of(readers: &HeadReaders, message: &MessageView<'_>) -> u64 {
    match message.origin {
        Origin::Amqp091 | Origin::Amqp100 => (message.head.len() + message.body.len()) as u64,
        Origin::Amqp010 => readers.amqp_0_10.size(message),
    }
}

/// Whether two messages of a batch have the same exchange and key, as the same slices. Adapters repeat equal
/// names as the same slices. Names that are equal elsewhere are found by the route cache.
#[inline]
fn same_names(left: &MessageView<'_>, right: &MessageView<'_>) -> bool {
    std::ptr::eq(left.routing_key, right.routing_key) && std::ptr::eq(left.exchange, right.exchange)
}

fn confirmed((session, from, to, accepted): (SessionId, u64, u64, bool)) -> Event {
    Event::Confirmed { session, from, to, accepted }
}
