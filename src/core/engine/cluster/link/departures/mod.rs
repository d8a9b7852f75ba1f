//! Outbound transfers: letters, moved messages and events that the broker itself sends to queues on other nodes.
//!
//! A message from a queue stays in that queue until all its targets have confirmed it. It is resent if a link closes
//! before the confirm, so it arrives at least once. If the link stays closed, a letter returns to its queue's outbound list.
//! Other messages have no source queue to hold them, so they are dropped if they cannot be sent soon.
//!
//! - `backlog`: the transfers for one place

use super::nodes::{Nodes, owner_of};
use super::peer::{Peer, Unconfirmed};
use super::{Fate, Links};
use crate::cluster::settings::MAX_ENTRY_BODIES;
use crate::cluster::wire::{Record, time_left};
use crate::model::Place;
use crate::queue::{Effect, Flight, Hold, Load, QueueCell, disk_bytes};
use crate::runtime::{Charge, Holder, MemoryAccount, MemoryLevel, Runtime, budget};
use crate::services::Services;
use crate::store::Store;
use backlog::{Backlog, Disk};
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{Cause, DiscardReason, LetterAnswer, Source};
use fairlead_kernel::session::Publish;
use fairlead_kernel::{QueueId, SessionId, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
mod backlog;

/// A message that no queue holds is dropped if this many wait for its node.
const WAITING_MOST: usize = 65_536;
/// The approximate memory of a transfer without its message, including its targets.
const RECORD_BYTES: usize = size_of::<Departure>() + 64;
/// The most bytes of letters for one place. A stalled place must leave most of the share to the others.
const MAX_PLACE_BYTES: u64 = 16 << 20;
const PLACES_PER_SHARE: u64 = 4;

/// Messages that wait for each node, and the disk space of those in flight to groups. Rank: above a peer.
#[derive(Default)]
pub(crate) struct Departures(Mutex<BTreeMap<Place, Backlog>>, MemoryAccount);

/// A message on its way to queues of one place.
#[derive(Debug)]
pub(crate) struct Departure {
    place: Place,
    targets: Vec<Arc<QueueCell>>,
    message: Arc<Message>,
    expires: Time,
    due: Time,
    priority: u8,
    flight: Option<Flight>,
    /// Whether this is a copy for an observer. Its node refuses it if the queue has gone, because only this node can
    /// still tell it from a lost message.
    is_copy: bool,
    /// Its disk space, while it is in flight to a group.
    in_flight: Charge,
}

/// How a transfer ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Taken,
    Refused,
    /// Its targets are deleted.
    Gone,
    /// Its source routes it again.
    Unsent,
}

impl Departure {
    fn bytes(&self) -> u64 {
        (Message::view(&self.message).content_bytes() + RECORD_BYTES) as u64
    }

    fn disk_bytes(&self) -> u64 {
        disk_bytes(&self.message, self.targets.len(), false)
    }

    fn is_oversized(&self) -> bool {
        matches!(self.place, Place::Group(_)) && Message::view(&self.message).body.len() > MAX_ENTRY_BODIES
    }

    /// Whether its source can route it again.
    fn is_letter(&self) -> bool {
        self.flight.as_ref().is_some_and(|flight| flight.cause != Cause::Move)
    }

    /// Whether a target was replaced by a queue of the same name. A group confirms a message for a queue that it no
    /// longer has.
    fn has_replaced_target(&self) -> bool {
        let is_replaced = |target: &Arc<QueueCell>| {
            target.host.topology().queue(&target.name).is_some_and(|it| it.id() != target.id())
        };
        matches!(self.place, Place::Group(_)) && self.targets.iter().any(is_replaced)
    }

    /// Reports a message that its targets have not taken.
    fn report_missed(&self, services: &Services, end: End, now: Time) {
        let goes_on = || self.targets.iter().all(|it| it.dead_letters_refusals());
        let is_kept = self.flight.as_ref().is_some_and(|flight| flight.is_kept);
        let Some(target) = self.targets.first() else { return };
        if end == End::Refused && !is_kept && !self.is_oversized() && goes_on() {
            return;
        }
        match &self.flight {
            Some(flight) if flight.cause == Cause::Move => {}
            Some(flight) => {
                let full = (end == End::Refused).then_some(target);
                services.queues().report_refused((&flight.source, full), 1, is_kept, now);
            }
            None if self.is_copy => {
                target.count_discarded(services.runtime(), DiscardReason::ObserverCopy, 1)
            }
            None => target.count_discarded(services.runtime(), DiscardReason::Refused, 1),
        }
    }

    /// Returns itself if the link is closed.
    fn send(self, peer: &Peer, now: Time) -> Option<Unconfirmed> {
        let message = Arc::clone(&self.message);
        let entry = NewEntry {
            message: Message::view(&message),
            expires: self.expires,
            due: self.due,
            priority: self.priority,
        };
        let source = self.flight.as_ref().map_or(Source::Transfer, Flight::admitted_as);
        let publish = Publish {
            mandatory: source != Source::Transfer || self.is_copy,
            source,
            ..as_publish(&entry, now)
        };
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
        self.0.lock().get(&place).is_some_and(|backlog| !backlog.unsent.is_empty())
    }

    /// See [`RemoteQueues::hold`](crate::queue::RemoteQueues::hold).
    pub(crate) fn hold(
        &self,
        links: &Links,
        (runtime, store): (&Runtime, Option<&Store>),
        (place, load): (Place, &Load),
        (disk_bytes, effect): (u64, Effect),
        now: Time,
    ) -> Option<Hold> {
        let (nodes, memory) = (links.nodes(), runtime.memory());
        if !nodes.peers.contains_key(&place) {
            return Some(Hold::Away);
        }
        let (bytes, is_stalled) =
            self.0.lock().get(&place).map_or((0, false), |it| (it.bytes(), it.is_stalled(now)));
        let (own, all) =
            (bytes + load.bytes_for(place), memory.account(Holder::Departures).bytes() + load.bytes);
        let share = memory.share(budget::DELIVERIES);
        // Stalled places may hold the whole share. The others then get one letter at a time, while the process has memory.
        let has_memory = own < MAX_PLACE_BYTES.min(share / PLACES_PER_SHARE)
            && (all < share || (own == 0 && memory.process().level() < MemoryLevel::High));
        if !has_memory {
            Some(if is_stalled { Hold::Away } else { Hold::Busy })
        } else if self.disk(store, &nodes).has_room(place, (load.disk_bytes, disk_bytes), effect) {
            None
        } else {
            Some(Hold::Disk)
        }
    }

    /// Sends a message to those of `targets` that live on other nodes. Returns whether there are any.
    pub(crate) fn begin(
        &self,
        links: &Links,
        (runtime, store): (&Runtime, Option<&Store>),
        targets: &[Arc<QueueCell>],
        entry: &NewEntry<'_>,
        flight: Option<&Flight>,
        now: Time,
    ) -> bool {
        // A confirm covers all queues of its record. A message that may be sent again needs one for each target.
        let is_kept = flight.is_some_and(|flight| flight.is_kept);
        let mut groups: BTreeMap<(Place, Option<QueueId>), Vec<Arc<QueueCell>>> = BTreeMap::new();
        for (cell, home) in targets.iter().filter_map(|cell| Some((cell, owner_of(cell)?))) {
            groups.entry((home.place, is_kept.then(|| cell.id()))).or_default().push(Arc::clone(cell));
        }
        let (has_any, nodes) = (!groups.is_empty(), links.nodes());
        for ((place, _), targets) in groups {
            let NewEntry { message, expires, due, priority } = *entry;
            let mut departure = Departure {
                place,
                is_copy: flight.is_none() && targets.iter().all(|it| it.only_observes()),
                targets,
                message: message.to_shared(),
                expires,
                due,
                priority,
                flight: flight.cloned(),
                in_flight: Charge::default(),
            };
            let (mut all, disk) = (self.0.lock(), self.disk(store, &nodes));
            let (backlog, peer) = (all.entry(place).or_default(), nodes.peers.get(&place));
            if flight.is_none() && (peer.is_none() || backlog.unsent.len() >= WAITING_MOST) {
                departure
                    .targets
                    .iter()
                    .for_each(|it| it.count_discarded(runtime, DiscardReason::Unavailable, 1));
                continue;
            }
            if departure.is_letter() {
                disk.charge(&mut departure);
            }
            runtime.holder_changed(Holder::Departures, departure.bytes().cast_signed());
            backlog.push(departure, now);
            peer.inspect(|peer| backlog.send(peer, disk, now));
        }
        has_any
    }

    /// Sends the transfers that still wait for a moved or replaced queue to its replicated successor.
    pub(crate) fn redirect(&self, services: &Services, old: &QueueCell, new: &Arc<QueueCell>, now: Time) {
        let (Some(from), Some(to)) = (owner_of(old), owner_of(new)) else { return };
        let mut all = self.0.lock();
        let Some(backlog) = all.get_mut(&from.place) else { return };
        // A letter is routed again instead, when it returns to its queue or is refused.
        let is_for_old =
            |it: &Departure| !it.is_letter() && it.targets.iter().any(|cell| cell.id() == old.id());
        let mut redirected = Vec::new();
        for mut departure in backlog.take(is_for_old) {
            let (message, flight) = (Arc::clone(&departure.message), departure.flight.take());
            let (place, targets, in_flight) = (to.place, vec![Arc::clone(new)], Charge::default());
            redirected.push(Departure { place, targets, message, flight, in_flight, ..departure });
            // The original ends like a transfer to a deleted queue. A moved message has no other target.
            departure.targets.retain(|cell| cell.id() != old.id());
            backlog.unsent.push_back(departure);
        }
        for departure in redirected {
            services.runtime().holder_changed(Holder::Departures, departure.bytes().cast_signed());
            all.entry(to.place).or_default().push(departure, now);
        }
    }

    /// Sends the transfers that wait, after credit has arrived.
    pub(crate) fn send(&self, links: &Links, services: &Services, now: Time) {
        let nodes = links.nodes();
        for (place, backlog) in self.0.lock().iter_mut() {
            let Some(peer) = nodes.peers.get(place) else { continue };
            backlog.send(peer, self.disk(services.store().map(Arc::as_ref), &nodes), now);
        }
    }

    /// Sends the transfers that wait, and ends those that need not wait for an unavailable place: letters, and transfers
    /// whose queues were deleted.
    pub(crate) fn tend(&self, links: &Links, services: &Services, now: Time) {
        self.send(links, services, now);
        let nodes = links.nodes();
        let is_gone =
            |cell: &Arc<QueueCell>| nodes.has_gone(cell) || services.queues().get(cell.id()).is_none();
        let mut ended = Vec::new();
        self.0.lock().retain(|place, backlog| {
            ended.extend(backlog.oversized.drain(..).map(|it| (it, End::Refused)));
            if !nodes.peers.contains_key(place) {
                ended.extend(backlog.take(Departure::is_letter).into_iter().map(|it| (it, End::Unsent)));
                let gone =
                    std::iter::from_fn(|| backlog.unsent.pop_front_if(|it| it.targets.iter().all(is_gone)));
                ended.extend(gone.map(|it| (it, End::Gone)));
            }
            backlog.bytes() > 0
        });
        for (departure, _) in ended.iter().filter(|(_, end)| *end == End::Refused) {
            links.note_oversized(&Message::view(&departure.message), now);
        }
        self.end(services, ended, now);
    }

    pub(crate) fn conclude(&self, services: &Services, departures: Vec<Departure>, fate: Fate, now: Time) {
        if let Fate::Unknown(_) = fate {
            let mut all = self.0.lock();
            return departures
                .into_iter()
                .rev()
                .for_each(|it| all.entry(it.place).or_default().unsent.push_front(it));
        }
        let end_of = |departure: &Departure| match fate {
            _ if departure.is_letter() && departure.has_replaced_target() => End::Unsent,
            Fate::Taken => End::Taken,
            _ => End::Refused,
        };
        let ends: Vec<End> = departures.iter().map(end_of).collect();
        self.end(services, departures.into_iter().zip(ends).collect(), now);
    }

    fn end(&self, services: &Services, ended: Vec<(Departure, End)>, now: Time) {
        if ended.is_empty() {
            return;
        }
        let mut all = self.0.lock();
        ended.iter().for_each(|(it, _)| all.entry(it.place).or_default().note_end(it, now));
        drop(all);
        let mut answers = Vec::new();
        for (departure, end) in ended {
            services.runtime().holder_changed(Holder::Departures, -departure.bytes().cast_signed());
            if matches!(end, End::Refused | End::Gone) {
                departure.report_missed(services, end, now);
            }
            let Some(flight) = departure.flight else { continue };
            let answer = match end {
                End::Unsent => Flight::unsent(departure.place),
                End::Refused | End::Gone if flight.is_kept => LetterAnswer::Refused,
                End::Taken | End::Refused | End::Gone => LetterAnswer::Taken,
            };
            answers.push((flight, departure.targets.iter().map(|cell| cell.id()).collect(), answer));
        }
        services.queues().end_flights(&answers, now);
    }
}
