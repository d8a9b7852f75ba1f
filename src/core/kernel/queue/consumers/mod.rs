//! The consumers of a queue, and their round-robin order.
//!
//! Consumers that can take a message are kept in rings, one per priority, highest first. Dispatch serves the
//! front of the first ring and moves that consumer to the back. A consumer without credit is not in a ring,
//! so it costs nothing.

mod credit;
mod credit_limit;
mod searching;
pub(crate) mod selecting;

use crate::effect::Attached;
use crate::ids::{ConnectionId, ConsumerId, Sequence, SessionId};
use crate::queue::delivery_batch::Slot;
use crate::queue::lists::reserve_sparingly;
use crate::queue::turn::{Attachment, SharedWindows, Turn};
use crate::selector::Selector;
use credit_limit::CreditLimit;
use selecting::KeyRange;
use std::collections::BTreeSet;

/// The outbox room of a consumer that must get nothing more. No credit makes up for it.
const CLOSED: i64 = i64::MIN / 2;

/// What a queue knows of a consumer.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent property of a consumer")]
pub(crate) struct Consumer {
    pub(crate) connection: ConnectionId,
    pub(crate) session: SessionId,
    pub(crate) id: ConsumerId,
    pub(crate) priority: i32,
    /// Messages that the consumer may still get; `u32::MAX` is no limit.
    pub(crate) credit: u32,
    /// What `credit` is derived from, if the client sets it as a delivery count.
    pub(crate) limit: CreditLimit,
    /// The consumer gets credit back when it settles.
    pub(crate) windowed: bool,
    /// The most credit that settlements can give. A new leader does not know the deliveries that have timed out.
    pub(crate) window: u32,
    /// The deliveries of an earlier leader that exceed the window, because their acknowledgements were not committed.
    pub(crate) excess: u32,
    /// Bytes that the outbox still has room for. The last message may exceed it.
    pub(crate) outbox_room: i64,
    /// Bytes that the client gave as credit and that are not used; `u64::MAX` is no limit.
    pub(crate) byte_credit: u64,
    /// The next message is larger than the byte credit.
    pub(crate) starved: bool,
    /// Whether the client acknowledges. Only then do prefetch limits, `max-unacked` and message groups apply.
    pub(crate) acknowledge: bool,
    /// Whether a delivered message stays in the queue until the client, or the client's node, settles it.
    pub(crate) needs_settlement: bool,
    pub(crate) exclusive: bool,
    pub(crate) no_local: bool,
    pub(crate) origin_ids: bool,
    pub(crate) browse: bool,
    pub(crate) observer: bool,
    /// The consumer wants only messages that this selects.
    pub(crate) selector: Option<Selector>,
    /// The queue holds only this consumer's copies of a topic, so no other consumer takes what its selector refuses.
    pub(crate) is_topic_subscriber: bool,
    /// The browser reads only these keys of a last-value queue.
    pub(crate) key_range: Option<Box<KeyRange>>,
    /// The entries that the consumer has returned as undeliverable.
    pub(crate) declined: BTreeSet<Sequence>,
    /// The session has a window of its own, over all its queues.
    pub(crate) shared_window: bool,
    /// The window of the session was full when the queue last asked.
    pub(crate) waiting: bool,
    /// How many messages the queue had delivered when this consumer last got a place in the session's window.
    pub(crate) placed_at: u64,
    /// Another consumer is the single active one.
    pub(crate) suspended: bool,
    /// The deliveries that have timed out and are not settled. The consumer gets nothing while there are any.
    pub(crate) revoked: u32,
    /// The consumer loses its credit once it has got everything it can get.
    pub(crate) flushing: bool,
    /// The consumer stands in a ring.
    pub(crate) queued: bool,
    generation: u32,
    /// How far the consumer has come with each level. A browser goes through all ready entries; others go
    /// through the parked ones, if the queue has consumers with selectors.
    pub(crate) progress: Vec<LevelProgress>,
    /// The level where this consumer still has to search through parked entries, if any. Until it is done, it
    /// is asked only for the entry that it is known to want next, of this level or a higher one.
    pub(crate) searching: Option<u8>,
    /// Comparisons that its selector has taken from this step's search budget.
    pub(crate) comparisons: usize,
}

/// How far a consumer has come with a level.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LevelProgress {
    pub(crate) level: u8,
    /// The last entry that the consumer is done with.
    pub(crate) sequence: Sequence,
    /// The consumer is known to want the entry behind that.
    pub(crate) wants_next: bool,
}

impl Consumer {
    /// Whether the consumer can take a message now.
    #[inline]
    pub(crate) fn can_take(&self) -> bool {
        self.outbox_room > 0 && self.has_credit()
    }

    /// Whether the consumer could take a message if there were room in its outbox.
    #[inline]
    pub(crate) fn has_credit(&self) -> bool {
        self.credit > 0 && !self.waiting && !self.suspended && !self.starved && self.revoked == 0
    }

    /// The consumer's identifiers.
    pub(crate) fn attached(&self, slot: Slot) -> Attached {
        Attached { slot, connection: self.connection, session: self.session, consumer: self.id }
    }

    /// Whether the consumer's byte credit has a limit and is not used up.
    pub(crate) fn is_limited(&self) -> bool {
        self.byte_credit != 0 && self.byte_credit != u64::MAX
    }

    /// Take a place in the session's window, if it has one. If the window is full, the consumer waits for
    /// [`Queue::window_opened`](crate::queue::Queue::window_opened). `delivered` is how many messages the
    /// queue has delivered so far.
    #[inline]
    pub(crate) fn take_window_place<W: SharedWindows>(&mut self, windows: &mut W, delivered: u64) -> bool {
        if !self.shared_window {
            return true;
        }
        self.waiting = !windows.take(self.connection, self.session);
        if !self.waiting {
            self.placed_at = delivered;
        }
        !self.waiting
    }

    /// Take a delivered message from the consumer's credit and outbox room.
    #[inline]
    pub(crate) fn charge(&mut self, cost: u32) {
        if self.credit != u32::MAX {
            self.credit -= 1;
        }
        self.outbox_room -= i64::from(cost);
    }
}

/// Consumers of one priority that can take messages.
#[derive(Debug)]
struct Ring {
    priority: i32,
    members: Vec<u32>,
    /// The index of the consumer whose turn it is.
    next: usize,
}

impl Ring {
    /// Add a consumer at the back, which is just before the one whose turn it is.
    fn join(&mut self, index: u32) {
        self.members.insert(self.next, index);
        self.next = (self.next + 1) % self.members.len();
    }

    fn leave(&mut self, index: u32) {
        let Some(at) = self.members.iter().position(|member| *member == index) else { return };
        self.members.remove(at);
        self.next -= usize::from(at < self.next);
        if self.next == self.members.len() {
            self.next = 0;
        }
    }

    #[inline]
    fn front(&self) -> Option<u32> {
        self.members.get(self.next).copied()
    }
}

/// Remove an index from a list. Mostly the oldest consumers go first, so this reads few entries.
fn remove_member(members: &mut Vec<u32>, index: u32) {
    if let Some(at) = members.iter().position(|member| *member == index) {
        members.remove(at);
    }
}

/// All consumers of a queue.
#[derive(Debug, Default)]
pub(crate) struct Consumers {
    slots: Vec<Option<Consumer>>,

    rings: Vec<Ring>,
    /// All consumers in the order in which they came. On a queue with a single active consumer, the first of
    /// the highest priority is active. The free slots follow them.
    by_arrival: Vec<u32>,
    /// The number of consumers, including observers.
    attached: u32,
    /// Consumers that look at messages without taking them.
    pub(crate) browsers: Vec<u32>,
    /// How many of the browsers do not count as consumers.
    observers: u32,
    /// The number of consumers that are browsers or have a negative priority, without observers.
    pub(crate) standby: u32,
    /// The number of consumers that do not want what their own connection publishes.
    pub(crate) no_local: u32,
    /// The number of consumers that do not acknowledge, without browsers.
    pub(crate) no_ack: u32,
    /// The number of consumers whose deliveries have origin ids.
    pub(crate) origin_ids: u32,
    /// The number of consumers with selectors, without browsers.
    pub(crate) selecting: u32,
    /// The number of consumers whose byte credit has a limit and is not used up.
    pub(crate) limited: u32,
    /// The number of consumers that are being flushed.
    pub(crate) flushing: u32,
    /// Something has changed, so parked entries may find a consumer now.
    pub(crate) retry_parked: bool,
    generation: u32,
}

impl Consumers {
    /// The number of attached consumers.
    pub(crate) fn len(&self) -> usize {
        (self.attached - self.observers) as usize
    }

    /// Whether a new consumer must be refused, because it or another one is exclusive.
    pub(crate) fn refuses(&self, exclusive: bool) -> bool {
        self.len() > 0 && (exclusive || self.exclusive().is_some())
    }

    /// The connection of the exclusive consumer, if there is one.
    pub(crate) fn exclusive(&self) -> Option<ConnectionId> {
        // An exclusive consumer is the only one, so it is the first.
        self.iter()
            .find(|(_, consumer)| !consumer.observer)
            .filter(|(_, consumer)| consumer.exclusive)
            .map(|(_, consumer)| consumer.connection)
    }

    /// Attach a consumer. It stands in no ring yet.
    /// The queue decides whether it browses, and whether its deliveries have origin ids.
    pub(crate) fn insert(&mut self, attachment: &Attachment<'_>, browse: bool, origin_ids: bool) -> Slot {
        let new = attachment.settings;
        let (window, observer) = (new.window.filter(|_| new.acknowledge), attachment.is_observer());
        if self.attached as usize == self.slots.len() {
            reserve_sparingly(&mut self.slots);
            self.slots.push(None);
            self.by_arrival.push(self.attached);
        }
        let index = self.by_arrival[self.attached as usize];
        self.generation = self.generation.wrapping_add(1);
        let slot = Slot { index, generation: self.generation };
        self.slots[slot.index()] = Some(Consumer {
            connection: attachment.connection,
            session: attachment.session,
            id: attachment.consumer,
            priority: new.priority,
            credit: if new.granted { 0 } else { window.unwrap_or(u32::MAX) },
            limit: CreditLimit::new(window),
            window: window.unwrap_or(u32::MAX).min(u32::MAX - 1),
            windowed: window.is_some() && !new.granted,
            excess: 0,
            outbox_room: attachment.transfer_window.into(),
            byte_credit: if new.granted { 0 } else { u64::MAX },
            starved: new.granted,
            acknowledge: new.acknowledge,
            needs_settlement: new.acknowledge || (attachment.needs_receipts && !browse),
            exclusive: new.exclusive,
            no_local: new.no_local,
            origin_ids,
            browse,
            observer,
            selector: new.selector.clone(),
            is_topic_subscriber: attachment.is_topic_subscriber(),
            key_range: None,
            declined: BTreeSet::new(),
            shared_window: attachment.shared_window && new.acknowledge,
            waiting: false,
            placed_at: 0,
            suspended: false,
            revoked: 0,
            flushing: false,
            queued: false,
            generation: slot.generation,
            progress: Vec::new(),
            searching: None,
            comparisons: 0,
        });
        self.attached += 1;
        if browse {
            self.browsers.push(index);
        }
        self.observers += u32::from(observer);
        self.standby += u32::from(!observer && (browse || new.priority < 0));
        self.no_local += u32::from(new.no_local);
        self.no_ack += u32::from(!new.acknowledge && !browse);
        self.origin_ids += u32::from(origin_ids);
        if new.selector.is_some() && !browse {
            self.begin_selecting();
        }
        slot
    }

    /// Detach a consumer.
    pub(crate) fn remove(&mut self, slot: Slot) -> Option<Consumer> {
        self.get_mut(slot)?;
        let consumer = self.slots[slot.index()].take()?;
        let at = self.by_arrival.iter().position(|index| *index == slot.index)?;
        self.by_arrival[at..self.attached as usize].rotate_left(1);
        self.attached -= 1;
        if consumer.browse {
            remove_member(&mut self.browsers, slot.index);
        }
        self.observers -= u32::from(consumer.observer);
        self.standby -= u32::from(!consumer.observer && (consumer.browse || consumer.priority < 0));
        self.no_local -= u32::from(consumer.no_local);
        self.no_ack -= u32::from(!consumer.acknowledge && !consumer.browse);
        self.origin_ids -= u32::from(consumer.origin_ids);
        self.selecting -= u32::from(consumer.is_selecting());
        self.limited -= u32::from(consumer.is_limited());
        self.flushing -= u32::from(consumer.flushing);
        if consumer.queued {
            self.rings.iter_mut().for_each(|ring| ring.leave(slot.index));
        }
        self.rings.retain(|ring| !ring.members.is_empty());
        if self.attached == 0 {
            *self = Consumers { generation: self.generation, ..Consumers::default() };
        }
        Some(consumer)
    }

    /// The consumer with that slot, unless it is gone.
    #[inline]
    pub(crate) fn get_mut(&mut self, slot: Slot) -> Option<&mut Consumer> {
        let consumer = self.slots.get_mut(slot.index())?.as_mut()?;
        (consumer.generation == slot.generation).then_some(consumer)
    }

    /// The consumer with that slot, to read.
    pub(crate) fn get(&self, slot: Slot) -> Option<&Consumer> {
        let consumer = self.slots.get(slot.index())?.as_ref()?;
        (consumer.generation == slot.generation).then_some(consumer)
    }

    /// The consumer at an index that came from a ring or from `browsers`.
    #[inline]
    pub(crate) fn at_mut(&mut self, index: u32) -> Option<&mut Consumer> {
        self.slots.get_mut(index as usize)?.as_mut()
    }

    /// The consumer at an index, to read.
    pub(crate) fn at(&self, index: u32) -> Option<&Consumer> {
        self.slots.get(index as usize)?.as_ref()
    }

    /// All attached consumers.
    pub(crate) fn each_mut(&mut self) -> impl Iterator<Item = &mut Consumer> {
        self.slots.iter_mut().flatten()
    }

    /// The slot of the consumer at that index.
    #[inline]
    pub(crate) fn slot(&self, index: u32) -> Slot {
        let generation = self.slots[index as usize].as_ref().map_or(0, |consumer| consumer.generation);
        Slot { index, generation }
    }

    /// All attached consumers in the order in which they came.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Slot, &Consumer)> {
        self.by_arrival[..self.attached as usize].iter().filter_map(|&index| {
            let consumer = self.slots[index as usize].as_ref()?;
            Some((Slot { index, generation: consumer.generation }, consumer))
        })
    }

    /// Make sure that a consumer gets nothing more: its outbox counts as full, whatever leaves it.
    pub(crate) fn close(&mut self, slot: Slot) {
        let Some(consumer) = self.get_mut(slot) else { return };
        consumer.outbox_room = CLOSED;
        if std::mem::take(&mut consumer.queued) {
            self.rings.iter_mut().for_each(|ring| ring.leave(slot.index));
            self.rings.retain(|ring| !ring.members.is_empty());
        }
    }

    /// Put a consumer at the back of its ring, if it can take messages and is not in the ring.
    #[inline]
    pub(crate) fn join_ring(&mut self, index: u32) {
        let Some(consumer) = self.slots[index as usize].as_mut() else { return };
        if consumer.queued || consumer.browse || !consumer.can_take() {
            return;
        }
        consumer.queued = true;
        let priority = consumer.priority;
        let ring = match self.rings.iter().position(|ring| ring.priority <= priority) {
            Some(at) if self.rings[at].priority == priority => at,
            at => {
                let at = at.unwrap_or(self.rings.len());
                reserve_sparingly(&mut self.rings);
                self.rings.insert(at, Ring { priority, members: Vec::new(), next: 0 });
                at
            }
        };
        self.rings[ring].join(index);
    }

    /// The consumer whose turn it is.
    #[inline]
    pub(crate) fn front(&self) -> Option<u32> {
        self.rings.iter().find_map(Ring::front)
    }

    /// Whether the consumer whose turn it is has no other beside it in its ring.
    #[inline]
    pub(crate) fn is_alone(&self, index: u32) -> bool {
        let ring = self.rings.iter().find(|ring| !ring.members.is_empty());
        ring.is_some_and(|ring| ring.members[..] == [index])
    }

    /// The consumer that has its turn after `turns` others.
    pub(crate) fn nth_in_turn(&self, mut turns: usize) -> Option<u32> {
        for ring in &self.rings {
            let members = ring.members.len();
            if turns < members {
                return ring.members.get((ring.next + turns) % members).copied();
            }
            turns -= members;
        }
        None
    }

    /// Take a delivered message from the credit of the consumer whose turn it is. Returns whether the
    /// delivery must be settled.
    #[inline]
    pub(crate) fn charge_front(&mut self, index: u32, cost: u32) -> bool {
        let Some(consumer) = self.at_mut(index) else { return false };
        consumer.charge(cost);
        let needs_settlement = consumer.needs_settlement;
        self.end_turn(index);
        needs_settlement
    }

    /// Move a consumer that had its turn to the back of its ring, or out of it if it cannot take more.
    #[inline]
    pub(crate) fn end_turn(&mut self, index: u32) {
        let Some(consumer) = self.slots[index as usize].as_mut() else { return };
        let stays = consumer.can_take();
        consumer.queued = stays;
        let priority = consumer.priority;
        let Some(ring) = self.rings.iter_mut().find(|ring| ring.priority == priority) else { return };
        if !stays {
            ring.leave(index);
        } else if ring.front() == Some(index) {
            ring.next += 1;
            if ring.next == ring.members.len() {
                ring.next = 0;
            }
        } else {
            ring.leave(index);
            ring.join(index);
        }
    }

    /// Make the first consumer of the highest priority the only active one. Returns it if it was not active
    /// before.
    pub(crate) fn choose_active(&mut self) -> Option<u32> {
        if self.iter().any(|(_, consumer)| !consumer.suspended && !consumer.browse) {
            return None;
        }
        let highest = self.iter().filter(|(_, c)| !c.browse).map(|(_, c)| c.priority).max()?;
        let (slot, _) = self.iter().find(|(_, c)| !c.browse && c.priority == highest)?;
        self.at_mut(slot.index)?.suspended = false;
        self.join_ring(slot.index);
        Some(slot.index)
    }

    /// Tells a consumer that it is cancelled, and ends its drain. The caller detaches it.
    pub(crate) fn cancel_consumer<L, W>(&self, slot: Slot, turn: &mut Turn<'_, L, W>) {
        let Some(consumer) = self.get(slot) else { return };
        turn.effects.cancelled.push(consumer.attached(slot));
        if consumer.flushing && consumer.limit.is_set() {
            turn.effects.drained.push(consumer.attached(slot));
        } else if consumer.flushing {
            turn.effects.flushed.push(consumer.attached(slot));
        }
    }

    pub(crate) fn cancel_all<L, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        self.iter().for_each(|(slot, _)| self.cancel_consumer(slot, turn));
        *self = Consumers::default();
    }

    /// Bytes that the consumers take.
    pub(crate) fn memory(&self) -> usize {
        self.slots.capacity() * size_of::<Option<Consumer>>()
            + (self.by_arrival.capacity() + self.browsers.capacity()) * size_of::<u32>()
            + self
                .rings
                .iter()
                .map(|ring| size_of::<Ring>() + ring.members.capacity() * size_of::<u32>())
                .sum::<usize>()
    }
}
