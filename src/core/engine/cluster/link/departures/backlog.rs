//! The outbound transfers that wait for one place, in order.
//!
//! Transfers normally wait in memory for a moment, and the limit of dead letters in flight slows their queues down.
//! If the place is unavailable or far behind, dead letters are set aside in their source queues instead: the queues
//! continue, and persistent messages wait only on disk. They are read again when the place accepts them.

use super::Departure;
use crate::cluster::link::nodes::Nodes;
use crate::cluster::link::peer::{MOST_CREDIT, Peer, Unconfirmed};
use crate::cluster::settings::TICK;
use crate::model::Place;
use crate::queue::{Cause, QueueCell, Stall, disk_bytes, rebuild_letter};
use crate::runtime::{Charge, Holder, MemoryAccount};
use crate::services::Services;
use crate::store::Store;
use fairlead_journal::Space;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::RebuiltLetter;
use fairlead_kernel::{Sequence, Time};
use std::collections::VecDeque;
use std::sync::Arc;

/// Dead letters for an available place are set aside only if this many bytes already wait for it in memory.
const MAX_READY_BYTES: u64 = 16 << 20;
/// The most transfers that one call sets aside or reads, because all backlogs are locked meanwhile.
const BATCH: usize = 2048;
/// A place is stalled if its oldest message stays unconfirmed for this many milliseconds.
const STALLED_AFTER: u64 = 1000;

/// The transfers in flight may need one part in this many of the disk's room, because other nodes send theirs too.
const DISK_SHARES: u64 = 4;
/// A charge counts nothing smaller than this.
const LEAST_CHARGE: u64 = 8 << 10;

/// The disks of the cluster. Every node is assumed to have a replica of every group. A place cannot refuse a transfer for
/// lack of space, so the sender holds it back.
#[derive(Clone, Copy)]
pub(super) struct Disk<'a> {
    pub(super) store: Option<&'a Store>,
    pub(super) in_flight: &'a MemoryAccount,
    pub(super) nodes: &'a Nodes,
}

impl Disk<'_> {
    /// Counts a transfer as in flight. Returns false if it has to wait for space.
    fn admits(self, departure: &mut Departure) -> bool {
        let is_for_group = matches!(departure.node, Place::Group(_));
        let here = self.store.filter(|_| is_for_group);
        let mut peers = self.nodes.node_peers().filter(|peer| is_for_group || peer.place == departure.node);
        // Stopping at the first full disk leaves the replicas some slack, because their journals are not quite the same.
        let is_full = here.is_some_and(|it| it.space() == Space::Full) || peers.any(|peer| peer.is_full());
        // A retry loop goes on if this node's disk is about as full, because its room then says how much the others have.
        let is_held = is_full
            && !(here.is_some_and(|it| it.letter_room().is_nearly_full()) && departure.is_due_retry());
        let (Some(store), Some(message), true) = (self.store, &departure.message, is_for_group && !is_held)
        else {
            return !is_held;
        };
        let bytes = disk_bytes(message, Message::view(message).body.len(), departure.targets.len());
        let needed = DISK_SHARES * self.in_flight.bytes() + bytes;
        // The leader claims the room when the transfer arrives.
        let fits = store.letter_room().admits(&mut store.claim(), needed, || departure.is_due_retry());
        if fits {
            departure.in_flight.set(self.in_flight, bytes.next_multiple_of(LEAST_CHARGE));
        }
        fits
    }
}

/// The first three lists are consecutive parts of one sequence.
#[derive(Default)]
pub(super) struct Backlog {
    /// Transfers that have their messages, and are sent as credit allows.
    ready: VecDeque<Departure>,
    ready_bytes: u64,
    /// Transfers that were set aside if that was possible.
    stored: VecDeque<Departure>,
    /// Transfers that the timer task has yet to set aside.
    recent: VecDeque<Departure>,
    /// Transfers that are too large for a group, until the timer task concludes them.
    oversized: Vec<Departure>,
    /// The number of the link's oldest unconfirmed message, and when to check whether it still is that.
    stall_check: (Option<u64>, Time),
    /// How long the first transfer has waited for disk space.
    disk_stall: Stall,
    /// The bytes of the message that is being read for the first stored transfer.
    reading: u64,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.ready.len() + self.stored.len() + self.recent.len() + self.oversized.len()
    }

    pub(super) fn all(&mut self) -> impl Iterator<Item = &mut Departure> {
        self.ready.iter_mut().chain(&mut self.stored).chain(&mut self.recent)
    }

    pub(super) fn stored(&self) -> usize {
        self.stored.len()
    }

    pub(super) fn ready_bytes(&self) -> u64 {
        self.ready_bytes
    }

    pub(super) fn reading(&self) -> u64 {
        self.reading
    }

    /// Adds a new transfer. Returns true if the timer task has to be woken for it.
    pub(super) fn push(&mut self, departure: Departure, is_linked: bool) -> bool {
        if is_linked && self.len() == self.ready.len() && self.ready_bytes < MAX_READY_BYTES {
            self.push_ready(departure);
            return false;
        }
        self.recent.push_back(departure);
        self.recent.len() == 1
    }

    fn push_ready(&mut self, departure: Departure) {
        self.ready_bytes += departure.bytes().unsigned_abs();
        self.ready.push_back(departure);
    }

    /// Takes back a transfer that was not confirmed.
    pub(super) fn push_front(&mut self, mut departure: Departure) {
        departure.in_flight = Charge::default();
        self.ready_bytes += departure.bytes().unsigned_abs();
        self.ready.push_front(departure);
    }

    /// Sends as far as the peer's credit goes. Without credit, messages go one by one. Otherwise two nodes whose
    /// memory is full of them would wait for each other.
    pub(super) fn send(&mut self, peer: &Peer, disk: Disk<'_>, now: Time) {
        while !self.ready.is_empty() && (peer.has_credit() || peer.has_confirmed_all()) {
            let Some(departure) = self.ready.pop_front_if(|it| it.is_oversized() || disk.admits(it)) else {
                return self.disk_stall.note_wait(now);
            };
            self.disk_stall.reset();
            self.ready_bytes -= departure.bytes().unsigned_abs();
            if departure.is_oversized() {
                self.oversized.push(departure);
            } else if let Some(Unconfirmed::Departure(unsent)) = departure.send(peer, now) {
                return self.push_front(*unsent);
            }
        }
    }

    pub(super) fn take_oversized(&mut self) -> Vec<Departure> {
        std::mem::take(&mut self.oversized)
    }

    /// Removes the letters for retry queues if the disk has had no room for a long time.
    pub(super) fn take_stalled_retries(&mut self, now: Time) -> Vec<Departure> {
        let mut retries = Vec::new();
        if self.disk_stall.take_if_due(now) {
            for list in [&mut self.ready, &mut self.stored, &mut self.recent] {
                let (taken, others): (VecDeque<_>, _) = list.drain(..).partition(Departure::is_retry);
                retries.extend(taken);
                *list = others;
            }
            self.ready_bytes = self.ready.iter().map(|it| it.bytes().unsigned_abs()).sum();
        }
        retries
    }

    /// Removes the first transfers of an unavailable place as long as `is_done` holds for them.
    pub(super) fn take_while(
        &mut self,
        is_done: impl Fn(&Departure) -> bool,
    ) -> impl Iterator<Item = Departure> {
        std::iter::from_fn(move || self.stored.pop_front_if(|it| self.ready.is_empty() && is_done(it)))
    }

    /// Sets transfers aside that cannot be sent soon. Returns true if more are left.
    pub(super) fn set_aside(
        &mut self,
        services: &Services,
        is_linked: bool,
        may_grow: bool,
        now: Time,
    ) -> bool {
        for _ in 0..BATCH {
            if let Some(mut departure) = self.ready.pop_back_if(|_| !is_linked) {
                self.ready_bytes -= departure.bytes().unsigned_abs();
                departure.set_aside(services, now);
                self.stored.push_front(departure);
            } else if let Some(mut departure) = self.recent.pop_front_if(|_| may_grow) {
                departure.set_aside(services, now);
                self.stored.push_back(departure);
            } else {
                return false;
            }
        }
        true
    }

    /// Lets the source queues continue if a linked place confirms nothing, as a silent node or a group without a leader
    /// does. The letters that are in flight or ready keep their messages.
    pub(super) fn release_queues_if_stalled(&mut self, services: &Services, peer: &Peer, now: Time) {
        let oldest = peer.with(|state| state.unconfirmed.first()).flatten();
        if oldest != self.stall_check.0 {
            self.stall_check = (oldest, now.after_milliseconds(STALLED_AFTER));
        }
        if oldest.is_none() || now < self.stall_check.1 {
            return;
        }
        self.stall_check.1 = now.after_milliseconds(TICK / 2);
        let mut entries: Vec<_> = self.ready.iter_mut().filter_map(Departure::begin_setting_aside).collect();
        peer.with(|state| {
            for unconfirmed in state.unconfirmed.values_mut() {
                if let Unconfirmed::Departure(departure) = unconfirmed {
                    entries.extend(departure.begin_setting_aside());
                }
            }
        });
        for (queue, sequence) in entries {
            services.queues().step(&queue, now, |q| q.queue.set_dead_letter_aside(sequence, &mut q.turn));
        }
    }

    pub(super) fn can_refill(&self) -> bool {
        self.ready.is_empty() && self.len() > 0
    }

    /// Makes the next transfers ready, up to one link's credit. It begins to read a message only while `budget` is
    /// positive, and subtracts the message from it. Returns true if it should be called again soon.
    pub(super) fn refill(&mut self, services: &Services, budget: &mut i64, now: Time) -> bool {
        for _ in 0..BATCH {
            let list = if self.stored.is_empty() { &mut self.recent } else { &mut self.stored };
            let reading = std::mem::take(&mut self.reading);
            let may_load = |it: &mut Departure| it.message.is_some() || reading > 0 || *budget > 0;
            let Some(mut next) = list.pop_front_if(|it| self.ready_bytes < MOST_CREDIT && may_load(it))
            else {
                return false;
            };
            *budget += next.bytes() + reading.cast_signed();
            let reload = next.reload(services, now);
            *budget -= next.bytes();
            match reload {
                Reload::Done => self.push_ready(next),
                Reload::Gone => {
                    services.runtime().holder_changed(Holder::Departures, -next.bytes());
                    if let Some(source) = next.source.and_then(Arc::into_inner) {
                        source.into_inner().0.count_if_deleted(services.runtime(), 1);
                    }
                }
                Reload::Pending(bytes) => {
                    self.reading = bytes;
                    *budget -= bytes.cast_signed();
                    self.stored.push_front(next);
                    self.read_ahead(services, bytes, now);
                    break;
                }
            }
        }
        true
    }

    /// Asks for the messages after the first one, which has `bytes`.
    fn read_ahead(&mut self, services: &Services, mut bytes: u64, now: Time) {
        for departure in self.stored.iter_mut().take(BATCH).skip(1) {
            if bytes >= MOST_CREDIT {
                break;
            }
            bytes += match departure.reload(services, now) {
                Reload::Pending(more) => more,
                Reload::Done | Reload::Gone => departure.bytes().unsigned_abs(),
            };
        }
    }
}

enum Reload {
    Done,
    /// This many bytes are being read from disk.
    Pending(u64),
    /// The source queue no longer has the message.
    Gone,
}

impl Departure {
    /// The source entry of a dead letter that was not set aside before.
    fn begin_setting_aside(&mut self) -> Option<(Arc<QueueCell>, Sequence)> {
        if std::mem::replace(&mut self.is_set_aside, true) {
            return None;
        }
        let (queue, sequence, Cause::Death(_)) = self.source_entry()? else { return None };
        Some((queue, sequence))
    }

    fn set_aside(&mut self, services: &Services, now: Time) {
        let Some((queue, sequence, Cause::Death(_))) = self.source_entry() else { return };
        if services.queues().step(&queue, now, |q| q.queue.set_dead_letter_aside(sequence, &mut q.turn)) {
            let before = self.bytes();
            self.message = None;
            services.runtime().holder_changed(Holder::Departures, self.bytes() - before);
        }
    }

    fn reload(&mut self, services: &Services, now: Time) -> Reload {
        let (None, Some((queue, sequence, Cause::Death(reason)))) = (&self.message, self.source_entry())
        else {
            return Reload::Done;
        };
        let death = (reason, self.created);
        let rebuilt = services.queues().step(&queue, now, |q| {
            let rebuilt = rebuild_letter(services.queues(), q, sequence, death, now);
            // The entry stays until the slowest place has the letter, and its body cannot be evicted meanwhile.
            if matches!(rebuilt, RebuiltLetter::Ready(_)) {
                q.queue.unload_dead_letter(sequence);
            }
            rebuilt
        });
        match rebuilt {
            RebuiltLetter::Ready(message) => {
                let before = self.bytes();
                self.message = Some(message);
                services.runtime().holder_changed(Holder::Departures, self.bytes() - before);
                Reload::Done
            }
            RebuiltLetter::Loading(bytes) => Reload::Pending(bytes.into()),
            RebuiltLetter::Gone => Reload::Gone,
        }
    }
}
