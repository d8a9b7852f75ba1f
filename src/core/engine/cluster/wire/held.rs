//! The unsettled deliveries of a forwarded connection, as both ends of its link track them.

use fairlead_kernel::session::Unsettled;
use fairlead_kernel::{ConsumerId, QueueId, Sequence, SessionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::RangeInclusive;

/// The session of an AMQP 1.0 connection that ends only with the connection.
const CONNECTION: SessionId = SessionId(0);
const LAST_CONSUMER: Option<ConsumerId> = Some(ConsumerId(u32::MAX));
const BLOCK_LENGTH: u64 = u64::BITS as u64;

/// Consecutive sequences of a queue, as far as one consumer has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Block {
    /// The session whose end requeues the deliveries.
    session: SessionId,
    queue: QueueId,
    number: u64,
    consumer: Option<ConsumerId>,
}

impl Block {
    /// The block of a delivery, and its bit.
    #[inline]
    fn of(session: SessionId, &Unsettled { queue, sequence, consumer }: &Unsettled) -> (Block, u64) {
        (
            Block { session, queue, number: sequence.0 / BLOCK_LENGTH, consumer },
            1 << (sequence.0 % BLOCK_LENGTH),
        )
    }

    fn first(session: SessionId) -> Block {
        Block { session, queue: QueueId(0), number: 0, consumer: None }
    }

    fn deliveries(self, bits: u64) -> impl Iterator<Item = Unsettled> {
        let Block { queue, number, consumer, .. } = self;
        let indexes = (0..BLOCK_LENGTH).filter(move |index| bits >> index & 1 == 1);
        indexes.map(move |index| Unsettled {
            queue,
            sequence: Sequence(number * BLOCK_LENGTH + index),
            consumer,
        })
    }
}

/// One bit for each delivery, so that most deliveries and settlements do not change the tree. No block is empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "WireForm", into = "WireForm")]
pub(crate) struct HeldDeliveries(BTreeMap<Block, u64>);

type WireForm = BTreeMap<(SessionId, QueueId, Sequence), Option<ConsumerId>>;

impl From<WireForm> for HeldDeliveries {
    fn from(all: WireForm) -> HeldDeliveries {
        all.into_iter()
            .map(|((session, queue, sequence), consumer)| (session, Unsettled { queue, sequence, consumer }))
            .collect()
    }
}

impl From<HeldDeliveries> for WireForm {
    fn from(held: HeldDeliveries) -> WireForm {
        held.iter().map(|(session, it)| ((session, it.queue, it.sequence), it.consumer)).collect()
    }
}

impl FromIterator<(SessionId, Unsettled)> for HeldDeliveries {
    fn from_iter<T: IntoIterator<Item = (SessionId, Unsettled)>>(deliveries: T) -> HeldDeliveries {
        let mut held = HeldDeliveries::default();
        deliveries.into_iter().for_each(|(session, delivery)| held.insert(session, delivery));
        held
    }
}

impl HeldDeliveries {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SessionId, Unsettled)> {
        self.0.iter().flat_map(|(block, bits)| block.deliveries(*bits).map(|it| (block.session, it)))
    }

    #[inline]
    pub(crate) fn insert(&mut self, session: SessionId, delivery: Unsettled) {
        let (block, bit) = Block::of(session, &delivery);
        *self.0.entry(block).or_default() |= bit;
    }

    /// Removes a delivery if its own consumer has it in this session. Returns whether it had.
    #[inline]
    pub(crate) fn remove(&mut self, session: SessionId, delivery: &Unsettled) -> bool {
        let (block, bit) = Block::of(session, delivery);
        let Entry::Occupied(mut entry) = self.0.entry(block) else { return false };
        let before = *entry.get();
        if before == bit {
            entry.remove();
        } else {
            entry.insert(before & !bit);
        }
        before & bit != 0
    }

    /// Removes a message from whichever consumer of the session has it, preferably the delivery's own.
    #[inline]
    fn remove_message(&mut self, session: SessionId, delivery: &Unsettled) -> Option<Unsettled> {
        if self.remove(session, delivery) {
            return Some(*delivery);
        }
        let (block, bit) = Block::of(session, delivery);
        let mut holders =
            self.0.range(Block { consumer: None, ..block }..=Block { consumer: LAST_CONSUMER, ..block });
        let held =
            Unsettled { consumer: holders.find(|(_, bits)| **bits & bit != 0)?.0.consumer, ..*delivery };
        self.remove(session, &held).then_some(held)
    }

    /// Replaces a browsed delivery by the entry that its session has acquired.
    pub(crate) fn acquire(&mut self, session: SessionId, browsed: &Unsettled, sequence: Sequence) {
        self.remove_message(session, browsed);
        self.insert(session, Unsettled { sequence, ..*browsed });
    }

    /// Lets these deliveries outlive their session.
    pub(crate) fn keep(&mut self, session: SessionId, deliveries: &[Unsettled]) {
        for delivery in deliveries {
            if let Some(held) = self.remove_message(session, delivery) {
                self.insert(CONNECTION, held);
            }
        }
    }

    /// Removes the deliveries of these sessions, and returns them in the order of their queues.
    pub(crate) fn take(&mut self, sessions: RangeInclusive<SessionId>) -> Vec<Unsettled> {
        let last = Block {
            session: *sessions.end(),
            queue: QueueId(u64::MAX),
            number: u64::MAX,
            consumer: LAST_CONSUMER,
        };
        let blocks = self.0.extract_if(Block::first(*sessions.start())..=last, |_, _| true);
        let mut taken: Vec<Unsettled> = blocks.flat_map(|(block, bits)| block.deliveries(bits)).collect();
        taken.sort_by_key(|it| (it.queue, it.sequence));
        taken
    }
}

/// Removes the deliveries that one session settles. A transaction of AMQP 1.0 also settles those of other sessions.
pub(crate) struct Removal<'a> {
    held: &'a mut HeldDeliveries,
    session: SessionId,
    /// The other session that had the previous delivery, and probably has the next.
    other: SessionId,
}

impl Removal<'_> {
    pub(crate) fn new(held: &mut HeldDeliveries, session: SessionId) -> Removal<'_> {
        Removal { held, session, other: session }
    }

    /// Returns whether the delivery was held.
    #[inline]
    pub(crate) fn remove(&mut self, delivery: &Unsettled) -> bool {
        self.held.remove_message(self.session, delivery).is_some()
            || (delivery.consumer.is_some() && self.remove_from_other_session(delivery))
    }

    fn remove_from_other_session(&mut self, delivery: &Unsettled) -> bool {
        let blocks = &self.held.0;
        let first_from =
            |number| blocks.range(Block::first(SessionId(number))..).next().map(|(block, _)| block.session);
        let sessions = std::iter::successors(first_from(0), |session| first_from(session.0.checked_add(1)?));
        // If the consumer differs, the message was requeued and delivered again.
        let has_it = |session: &SessionId| {
            let (block, bit) = Block::of(*session, delivery);
            blocks.get(&block).is_some_and(|bits| bits & bit != 0)
        };
        let Some(other) = std::iter::once(self.other).chain(sessions).find(has_it) else { return false };
        self.other = other;
        self.held.remove(other, delivery)
    }
}

/// Whether a delivery went to a browser. The queue marks those in the highest bit.
pub(crate) fn is_browsed(sequence: Sequence) -> bool {
    sequence.0 >> 63 == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(sequence: u64, consumer: u32) -> Unsettled {
        Unsettled { queue: QueueId(1), sequence: Sequence(sequence), consumer: Some(ConsumerId(consumer)) }
    }

    #[test]
    fn each_delivery_leaves_once_and_another_session_must_name_its_consumer() {
        let all = [delivery(0, 2), delivery(62, 1), delivery(63, 2), delivery(64, 1), delivery(u64::MAX, 1)];
        let (own, other) = (SessionId(1), SessionId(2));
        let mut held =
            HeldDeliveries::from(WireForm::from(HeldDeliveries::from_iter(all.map(|it| (own, it)))));
        assert_eq!(held.clone().take(own..=own), all);
        for (session, settled, was_held) in [
            (own, delivery(1, 2), false),
            (own, delivery(63, 2), true),
            (own, delivery(63, 2), false),
            (own, delivery(62, 2), true),
            (other, delivery(64, 2), false),
            (other, delivery(64, 1), true),
        ] {
            assert_eq!(Removal::new(&mut held, session).remove(&settled), was_held, "{settled:?}");
        }
        held.keep(own, &all[..2]);
        assert_eq!(held.take(own..=other), all[4..]);
        assert_eq!(held.take(CONNECTION..=CONNECTION), all[..1]);
        assert!(held.is_empty());
    }
}
