//! The outbound transfers for one place, in order.
//!
//! A backlog is short. Letters enter it only while it has room, and otherwise wait in their source queues.

use super::Departure;
use crate::cluster::link::nodes::Nodes;
use crate::cluster::link::peer::{Peer, Unconfirmed};
use crate::model::Place;
use crate::queue::Effect;
use crate::runtime::MemoryAccount;
use crate::store::Store;
use fairlead_kernel::Time;
use std::collections::VecDeque;
use std::sync::Arc;

/// A place is stalled if it answers none of its transfers for this many milliseconds.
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

impl<'a> Disk<'a> {
    /// The other nodes that store what a place gets.
    fn peers(self, place: Place) -> impl Iterator<Item = &'a Arc<Peer>> {
        self.nodes.node_peers().filter(move |peer| matches!(place, Place::Group(_)) || peer.place == place)
    }

    /// Whether a place has room for `bytes`, after `earlier` ones that are not in flight yet.
    pub(super) fn has_room(self, place: Place, (earlier, bytes): (u64, u64), effect: Effect) -> bool {
        let needed = DISK_SHARES * (self.in_flight.bytes() + earlier) + bytes;
        let here = self.store.filter(|_| matches!(place, Place::Group(_)));
        let own_room = here.map(|store| effect.purpose(store).map_or(0, |purpose| store.room_for(purpose)));
        let rooms = own_room.into_iter().chain(self.peers(place).map(|peer| peer.disk_room(effect)));
        let (short, all) =
            rooms.fold((0, 0), |(short, all), room| (short + u32::from(room < needed), all + 1));
        // A replica that is left behind needs a snapshot. That is worth it only if consumers would otherwise wait.
        short == 0 || (effect == Effect::Drains && short == 1 && all > 2)
    }

    /// Counts a transfer as in flight. Its leader claims the room when it arrives.
    pub(super) fn charge(self, departure: &mut Departure) {
        let bytes = departure.disk_bytes();
        self.peers(departure.place).for_each(|peer| peer.spend_disk_credit(DISK_SHARES * bytes));
        if matches!(departure.place, Place::Group(_)) {
            departure.in_flight.set(self.in_flight, bytes.next_multiple_of(LEAST_CHARGE));
        }
    }

    /// Returns false if a transfer has to wait for space. A letter has found its room before it came here.
    fn admits(self, departure: &mut Departure) -> bool {
        let fits = departure.is_letter()
            || self.has_room(departure.place, (0, departure.disk_bytes()), Effect::Multiplies);
        if fits {
            self.charge(departure);
        }
        fits
    }
}

#[derive(Default)]
pub(super) struct Backlog {
    /// Transfers that are sent as credit allows.
    pub(super) unsent: VecDeque<Departure>,
    /// Transfers that are too large for a group, until the timer task concludes them.
    pub(super) oversized: Vec<Departure>,
    /// The memory of all transfers that have not ended, including those in flight.
    bytes: u64,
    /// When a transfer last ended, or the first one began.
    moved_at: Time,
}

impl Backlog {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_stalled(&self, now: Time) -> bool {
        self.bytes > 0 && self.moved_at.after_milliseconds(STALLED_AFTER) <= now
    }

    pub(super) fn push(&mut self, departure: Departure, now: Time) {
        if self.bytes == 0 {
            self.moved_at = now;
        }
        self.bytes += departure.bytes();
        self.unsent.push_back(departure);
    }

    pub(super) fn note_end(&mut self, departure: &Departure, now: Time) {
        (self.bytes, self.moved_at) = (self.bytes - departure.bytes(), now);
    }

    /// Removes the unsent transfers for which `is_wanted` holds.
    pub(super) fn take(&mut self, is_wanted: impl Fn(&Departure) -> bool) -> VecDeque<Departure> {
        if !self.unsent.iter().any(&is_wanted) {
            return VecDeque::new();
        }
        let (taken, others) = self.unsent.drain(..).partition(is_wanted);
        self.unsent = others;
        taken
    }

    /// Sends as far as the peer's credit goes. Without credit, messages go one by one. Otherwise two nodes whose
    /// memory is full of them would wait for each other.
    pub(super) fn send(&mut self, peer: &Peer, disk: Disk<'_>, now: Time) {
        while let Some(departure) = self.unsent.pop_front_if(|it| {
            (peer.has_credit() || peer.has_confirmed_all()) && (it.is_oversized() || disk.admits(it))
        }) {
            if departure.is_oversized() {
                self.oversized.push(departure);
            } else if let Some(Unconfirmed::Departure(unsent)) = departure.send(peer, now) {
                return self.unsent.push_front(*unsent);
            }
        }
    }
}
