//! Outbound transfers: dead letters, moved messages and events that the broker itself sends to queues on
//! other nodes.
//!
//! A message from a queue stays in that queue until all its targets have confirmed it. It waits while a
//! target's node is unavailable, and is resent if a link closes before the confirm, so it arrives at least
//! once. Other messages have no source queue to hold them, so they are dropped if they cannot be sent soon.
//!
//! - `backlog`: the transfers that wait for one place

use super::nodes::{Nodes, owner_of};
use super::peer::{Peer, Unconfirmed};
use super::{Fate, Links};
use crate::cluster::settings::MAX_ENTRY_BODIES;
use crate::cluster::wire::{Record, time_left};
use crate::model::Place;
use crate::queue::{Cause, Leaving, QueueCell, Scratch, conclude, is_due_retry, is_retry, requeue_retries};
use crate::runtime::{Charge, Holder, MemoryAccount, MemoryLevel, Runtime, budget};
use crate::services::Services;
use crate::store::Store;
use backlog::{Backlog, Disk};
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{DiscardReason, Source};
use fairlead_kernel::session::Publish;
use fairlead_kernel::{QueueId, Sequence, SessionId, Time};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
mod backlog;

/// A message that no queue holds is dropped if this many wait for its node.
const WAITING_MOST: usize = 65_536;
/// The approximate memory of a transfer without its message, including its targets and its source.
const RECORD_BYTES: usize = size_of::<Departure>() + size_of::<SourceEntry>() + 64;

/// Messages that wait for each node, and the disk space of those in flight to groups. Rank: above a queue and a peer.
#[derive(Default)]
pub(crate) struct Departures(Mutex<BTreeMap<Place, Backlog>>, MemoryAccount);

/// A message on its way to queues of one node.
#[derive(Debug)]
pub(crate) struct Departure {
    node: Place,
    targets: Vec<Arc<QueueCell>>,
    /// `None` while only the source queue has the message, on disk.
    message: Option<Arc<Message>>,
    created: Time,
    expires: Time,
    due: Time,
    priority: u8,
    /// The entry that the message leaves, shared with its other departures. Rank: leaf.
    source: Option<Arc<Mutex<SourceEntry>>>,
    /// Whether a target that has gone counts as a refusal, so that the message stays in its source.
    must_arrive: bool,
    /// Whether this is a copy for an observer. Its node refuses it if the queue has gone, because only this node can
    /// still tell it from a lost message.
    is_copy: bool,
    /// Whether a delayed exchange has routed the message.
    is_released: bool,
    /// Whether `targets` are all the queues that the message goes to.
    has_all_targets: bool,
    /// Whether the source queue has set the entry aside.
    is_set_aside: bool,
    /// Its disk space, while it is in flight to a group.
    in_flight: Charge,
}

/// The queue that a message leaves, and its entry there.
pub(crate) type SourceEntry = (Arc<QueueCell>, Leaving);

impl Departure {
    fn bytes(&self) -> i64 {
        let message = self.message.as_ref().map_or(0, |it| it.head.len() + Message::view(it).body.len());
        (message + RECORD_BYTES) as i64
    }

    fn is_oversized(&self) -> bool {
        let body = self.message.as_ref().map_or(0, |it| Message::view(it).body.len());
        matches!(self.node, Place::Group(_)) && body > MAX_ENTRY_BODIES
    }

    fn source_entry(&self) -> Option<(Arc<QueueCell>, Sequence, Cause)> {
        let (queue, leaving) = &*self.source.as_ref()?.lock();
        Some((Arc::clone(queue), leaving.sequence, leaving.cause))
    }

    /// Whether this is a message that comes back from a retry queue.
    fn is_due_retry(&self) -> bool {
        let Some((_, _, Cause::Death(reason))) = self.source_entry() else { return false };
        self.has_all_targets && is_due_retry(reason, &self.targets)
    }

    /// Whether this is a rejected message for a retry queue, and no other queue has received it.
    fn is_retry(&self) -> bool {
        let is_only = |source: &Arc<Mutex<SourceEntry>>| {
            Arc::strong_count(source) == 1
                && source.lock().1.progress.taken_by.as_ref().is_none_or(Vec::is_empty)
        };
        let Some((queue, _, Cause::Death(reason))) = self.source_entry() else { return false };
        self.has_all_targets
            && self.source.as_ref().is_some_and(is_only)
            && is_retry(&queue, reason, &self.targets)
    }

    /// Has the source route a dead letter again if a durable target was replaced by a queue of the same name.
    /// Returns whether it will.
    fn retry_if_replaced(&mut self) -> bool {
        let is_replaced = |target: &Arc<QueueCell>| {
            owner_of(target).is_some_and(|owner| owner.durable)
                && target.host.topology().queue(&target.name).is_some_and(|it| it.id() != target.id())
        };
        let Some(source) = self.source.as_ref().filter(|_| self.targets.iter().any(is_replaced)) else {
            return false;
        };
        let (queue, leaving) = &mut *source.lock();
        let topology = queue.host.topology();
        // A queue without a dead-letter exchange would never make another attempt.
        let record = topology.queue(&queue.name).filter(|it| it.id() == queue.id());
        let is_retried = leaving.cause != Cause::Move
            && record.is_some_and(|it| it.effective_limits().dead_letter_exchange.is_some());
        if is_retried {
            leaving.progress.taken_by.get_or_insert_default();
            self.must_arrive = true;
        }
        is_retried
    }

    /// Counts a message that its targets have not taken, unless its source keeps it.
    fn count_refused(&self, runtime: &Runtime) {
        match (self.source_entry(), self.targets.first()) {
            _ if self.must_arrive => {}
            (Some((source, ..)), Some(_)) => {
                source.count_discarded(runtime, DiscardReason::DeadLetterRefused, 1)
            }
            (None, Some(target)) if self.is_copy => {
                target.count_discarded(runtime, DiscardReason::ObserverCopy, 1)
            }
            (None, Some(target)) => target.count_discarded(runtime, DiscardReason::Refused, 1),
            (_, None) => {}
        }
    }

    /// Returns itself if the link is closed or the message is not in memory.
    fn send(self, peer: &Peer, now: Time) -> Option<Unconfirmed> {
        let Some(message) = self.message.clone() else { return Some(Unconfirmed::Departure(Box::new(self))) };
        let entry = NewEntry {
            message: Message::view(&message),
            expires: self.expires,
            due: self.due,
            priority: self.priority,
        };
        let source = if self.is_released { Source::ReleasedDelay } else { Source::Transfer };
        let publish =
            Publish { mandatory: self.must_arrive || self.is_copy, source, ..as_publish(&entry, now) };
        let record = Record::publish_one(&self.targets);
        peer.publish([(publish, Some(Unconfirmed::Departure(Box::new(self))))].into_iter(), record, false)
            .pop()
    }
}

/// An entry in the form in which a link takes it.
pub(crate) fn as_publish<'m>(entry: &NewEntry<'m>, now: Time) -> Publish<'m> {
    Publish {
        session: SessionId(0),
        message: entry.message,
        time_to_live: time_left(entry.expires, now.max(entry.due)),
        priority: entry.priority,
        mandatory: false,
        transacted: false,
        extra_keys: false,
        due: (entry.due.0 != 0).then_some(entry.due),
        independent: false,
        source: Source::Transfer,
        user_id: None,
        confirm: None,
    }
}

impl Departures {
    fn disk<'a>(&'a self, store: Option<&'a Store>, nodes: &'a Nodes) -> Disk<'a> {
        Disk { store, in_flight: &self.1, nodes }
    }

    /// Whether transfers to a place have yet to be sent.
    pub(crate) fn wait_for(&self, place: Place) -> bool {
        self.0.lock().get(&place).is_some_and(|backlog| backlog.len() > 0)
    }

    /// Send a message to those of `targets` that live on other nodes. Returns whether there are any. Then its
    /// source drops it later, and the caller must not do that.
    pub(crate) fn begin(
        &self,
        links: &Links,
        (runtime, store): (&Runtime, Option<&Store>),
        targets: &[Arc<QueueCell>],
        entry: &NewEntry<'_>,
        source: Option<SourceEntry>,
        now: Time,
    ) -> bool {
        let must_arrive = source.as_ref().is_some_and(|(_, leaving)| leaving.must_arrive());
        let is_released =
            source.as_ref().is_some_and(|(cell, it)| cell.is_holding() && it.cause != Cause::Move);
        let is_retried = source.as_ref().is_some_and(|(_, leaving)| leaving.progress.taken_by.is_some());
        // A confirm covers all queues of its record. A message that may be sent again needs one for each target.
        let mut groups: BTreeMap<(Place, Option<QueueId>), Vec<Arc<QueueCell>>> = BTreeMap::new();
        for (cell, home) in targets.iter().filter_map(|cell| Some((cell, owner_of(cell)?))) {
            groups.entry((home.place, is_retried.then(|| cell.id()))).or_default().push(Arc::clone(cell));
        }
        let (count, all_targets, nodes) = (groups.len(), targets.len(), links.nodes());
        let sources = std::iter::repeat_n(source.map(|source| Arc::new(Mutex::new(source))), count);
        for (((node, _), targets), source) in groups.into_iter().zip(sources) {
            let NewEntry { message, expires, due, priority } = *entry;
            let departure = Departure {
                node,
                is_copy: source.is_none() && targets.iter().all(|it| it.only_observes()),
                has_all_targets: targets.len() == all_targets,
                targets,
                message: Some(message.to_shared()),
                created: now,
                expires,
                due,
                priority,
                source,
                must_arrive,
                is_released,
                is_set_aside: false,
                in_flight: Charge::default(),
            };
            let mut all = self.0.lock();
            let (waiting, peer) = (all.entry(node).or_default(), nodes.peers.get(&node));
            if departure.source.is_some() || (peer.is_some() && waiting.len() < WAITING_MOST) {
                runtime.holder_changed(Holder::Departures, departure.bytes());
                if waiting.push(departure, peer.is_some()) {
                    runtime.janitor().wake();
                }
                peer.inspect(|peer| waiting.send(peer, self.disk(store, &nodes), now));
            } else {
                departure
                    .targets
                    .iter()
                    .for_each(|it| it.count_discarded(runtime, DiscardReason::Unavailable, 1));
            }
        }
        count > 0
    }

    /// Sends the transfers that still wait for a moved or replaced queue to its replicated successor.
    pub(crate) fn redirect(&self, services: &Services, old: &QueueCell, new: &Arc<QueueCell>) {
        let (Some(from), Some(to)) = (owner_of(old), owner_of(new)) else { return };
        let (mut all, mut redirected) = (self.0.lock(), Vec::new());
        let Some(backlog) = all.get_mut(&from.place) else { return };
        for departure in backlog.all().filter(|it| it.targets.iter().any(|cell| cell.id() == old.id())) {
            // The original ends like a transfer to a deleted queue.
            departure.targets.retain(|cell| cell.id() != old.id());
            let (message, source) = (departure.message.clone(), departure.source.clone());
            redirected.push(Departure {
                node: to.place,
                targets: vec![Arc::clone(new)],
                message,
                source,
                in_flight: Charge::default(),
                ..*departure
            });
        }
        for departure in redirected {
            services.runtime().holder_changed(Holder::Departures, departure.bytes());
            all.entry(to.place).or_default().push(departure, false);
        }
    }

    /// Sends the transfers that are ready, after credit has arrived.
    pub(crate) fn send(&self, links: &Links, services: &Services, now: Time) {
        let nodes = links.nodes();
        for (place, backlog) in self.0.lock().iter_mut() {
            let Some(peer) = nodes.peers.get(place) else { continue };
            backlog.send(peer, self.disk(services.store().map(Arc::as_ref), &nodes), now);
            if backlog.can_refill() {
                services.runtime().janitor().wake();
            }
        }
    }

    /// Moves waiting transfers between memory and disk, and sends them. Transfers whose queues were deleted need not
    /// wait for their node. Returns true if there is more to do soon.
    pub(crate) fn tend(&self, links: &Links, services: &Services, now: Time) -> bool {
        let nodes = links.nodes();
        let is_gone =
            |cell: &Arc<QueueCell>| nodes.has_gone(cell) || services.queues().get(cell.id()).is_none();
        let (mut done, mut oversized, mut retries) = (Vec::<Departure>::new(), Vec::new(), Vec::new());
        let mut all = self.0.lock();
        // Expiry is not stopped by the memory alarm, so the records of its letters need a limit of their own.
        let stored_bytes = (all.values().map(Backlog::stored).sum::<usize>() * RECORD_BYTES) as u64;
        let may_grow = stored_bytes < services.runtime().memory().stop_above() / 4;
        let linked =
            all.iter_mut().filter_map(|(place, backlog)| Some((&**nodes.peers.get(place)?, backlog)));
        let disk = self.disk(services.store().map(Arc::as_ref), &nodes);
        let mut has_more = refill_and_send(linked.collect(), disk, services, now);
        all.retain(|place, backlog| {
            let (peer, had_stored) = (nodes.peers.get(place), backlog.stored() > 0);
            if let Some(peer) = peer {
                backlog.release_queues_if_stalled(services, peer, now);
                retries.extend(backlog.take_stalled_retries(now));
            }
            oversized.extend(backlog.take_oversized());
            has_more |= backlog.set_aside(services, peer.is_some(), may_grow, now);
            if peer.is_none() {
                done.extend(backlog.take_while(|departure| departure.targets.iter().all(is_gone)));
                if !had_stored && backlog.stored() > 0 {
                    tracing::warn!("dead letters wait in their source queues: {}", nodes.away(*place));
                }
            }
            backlog.len() > 0 || peer.is_some_and(|peer| !peer.has_confirmed_all())
        });
        drop(all);
        requeue(services, retries, now);
        for message in oversized.iter().filter_map(|departure| departure.message.as_ref()) {
            links.note_oversized(&Message::view(message), now);
        }
        self.conclude(services, oversized, Fate::Refused, now);
        for departure in &mut done {
            departure.retry_if_replaced();
            departure.count_refused(services.runtime());
        }
        let (staying, others) = done.into_iter().partition(|departure| departure.must_arrive);
        self.conclude(services, staying, Fate::Refused, now);
        self.conclude(services, others, Fate::Taken, now);
        has_more
    }

    pub(crate) fn conclude(&self, services: &Services, departures: Vec<Departure>, fate: Fate, now: Time) {
        if let Fate::Unknown(_) = fate {
            let mut all = self.0.lock();
            return departures
                .into_iter()
                .rev()
                .for_each(|it| all.entry(it.node).or_default().push_front(it));
        }
        for mut departure in departures {
            // A group confirms a message for a queue that it no longer has.
            let is_retried = fate == Fate::Taken
                && matches!(departure.node, Place::Group(_))
                && departure.retry_if_replaced();
            let fate = if is_retried { Fate::Refused } else { fate };
            services.runtime().holder_changed(Holder::Departures, -departure.bytes());
            if fate == Fate::Refused
                && (departure.is_oversized()
                    || !departure.targets.iter().all(|it| it.dead_letters_refusals()))
            {
                departure.count_refused(services.runtime());
            }
            let Some(source) = departure.source else { continue };
            for target in &departure.targets {
                source.lock().1.progress.note(target.id(), fate == Fate::Taken);
            }
            if let (Fate::Refused, false, Some(target)) =
                (fate, departure.must_arrive, departure.targets.first())
            {
                services.queues().report_lost(target, 1, now);
            }
            let Some((cell, leaving)) = Arc::into_inner(source).map(Mutex::into_inner) else { continue };
            Scratch::with(|scratch| {
                conclude(services.queues(), &cell, vec![leaving], scratch, now);
                services.queues().follow_up(scratch, now);
            });
        }
    }
}

/// Each place reads its own copy of a letter, so the places share one budget. The longest backlog goes first, because a
/// letter keeps its disk space in the source until the last place has it. Returns true if there is more to do soon.
fn refill_and_send(
    mut linked: Vec<(&Peer, &mut Backlog)>,
    disk: Disk<'_>,
    services: &Services,
    now: Time,
) -> bool {
    let memory = services.runtime().memory();
    let ready: u64 = linked.iter().map(|(_, backlog)| backlog.ready_bytes()).sum();
    let reading: u64 = linked.iter().map(|(_, backlog)| backlog.reading()).sum();
    let held = ready + reading + disk.in_flight.bytes();
    let mut budget = memory.share(budget::DELIVERIES).cast_signed() - held.cast_signed();
    // Stalled places may hold the whole budget. The others then read one at a time, as far as the process has memory.
    if reading == 0 && memory.process().level() < MemoryLevel::High {
        budget = budget.max(1);
    }
    let mut has_more = false;
    linked.sort_by_key(|(_, backlog)| Reverse(backlog.len()));
    for (peer, backlog) in linked {
        backlog.send(peer, disk, now);
        has_more |= backlog.refill(services, &mut budget, now);
        backlog.send(peer, disk, now);
    }
    has_more
}

/// Drops these transfers, and makes their entries ready again.
fn requeue(services: &Services, retries: Vec<Departure>, now: Time) {
    let mut by_source = BTreeMap::<QueueId, (Arc<QueueCell>, Vec<Sequence>)>::new();
    for departure in retries {
        services.runtime().holder_changed(Holder::Departures, -departure.bytes());
        if let Some((source, sequence, _)) = departure.source_entry() {
            by_source.entry(source.id()).or_insert((source, Vec::new())).1.push(sequence);
        }
    }
    for (source, sequences) in by_source.into_values() {
        Scratch::with(|scratch| {
            requeue_retries(services.queues(), &source, &sequences, scratch, now);
            services.queues().follow_up(scratch, now);
        });
    }
}
