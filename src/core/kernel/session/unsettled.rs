//! The unsettled deliveries of a session, over all queues, in the order of their tags.
//!
//! A settled delivery leaves a hole in the list. Holes are removed when they are at the front, or when there
//! are more of them than of unsettled deliveries. So one delivery that is never settled does not retain the
//! holes after it. Settling many tags at once (`multiple`, sequence sets, disposition ranges) takes one pass.

use crate::ids::{ConsumerId, QueueId, Sequence, Time};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// A delivery that is not settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unsettled {
    /// The queue that the message came from.
    pub queue: QueueId,
    /// The message's sequence in that queue.
    pub sequence: Sequence,
    /// The consumer that has the message; `None` for a Get.
    pub consumer: Option<ConsumerId>,
}

impl Unsettled {
    /// Whether the message was requeued after a timeout.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        self.sequence.is_revoked()
    }

    /// This delivery after its message was requeued because of a timeout.
    #[must_use]
    pub fn revoked(self) -> Unsettled {
        Unsettled { sequence: self.sequence.revoked(), ..self }
    }
}

/// This many holes may stay, however few deliveries are unsettled.
const MAX_HOLES: usize = 64;

/// A delivery with its tag, and the time when it left.
#[derive(Clone, Copy, Debug)]
struct TaggedDelivery {
    tag: u64,
    time: Time,
    /// `None` if the delivery is settled: a hole.
    delivery: Option<Unsettled>,
}

/// The unsettled deliveries of a session. Tags start at 1.
#[derive(Debug, Default)]
pub struct UnsettledDeliveries {
    /// Deliveries by tag. The first one is unsettled.
    deliveries: VecDeque<TaggedDelivery>,
    last_tag: u64,
    /// The number of unsettled deliveries.
    count: usize,
}

impl UnsettledDeliveries {
    /// The number of unsettled deliveries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether all deliveries are settled.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Give the next tag to a delivery that must be settled.
    #[inline]
    pub fn push(&mut self, delivery: Unsettled, now: Time) -> u64 {
        self.last_tag += 1;
        self.deliveries.push_back(TaggedDelivery { tag: self.last_tag, time: now, delivery: Some(delivery) });
        self.count += 1;
        self.last_tag
    }

    /// Give the next tag to a delivery that needs no settlement.
    #[inline]
    pub fn push_settled(&mut self) -> u64 {
        self.last_tag += 1;
        self.last_tag
    }

    /// Remove a delivery. `None` if its tag was never given, or it is settled.
    #[inline]
    pub fn take(&mut self, tag: u64) -> Option<Unsettled> {
        // Most clients settle in order, which needs no search and leaves no hole.
        if self.deliveries.len() == self.count
            && self.count > 1
            && let Some(oldest) = self.deliveries.pop_front_if(|oldest| oldest.tag == tag)
        {
            self.count -= 1;
            return oldest.delivery;
        }
        self.take_with_time(tag).map(|(delivery, _)| delivery)
    }

    /// Move all deliveries up to `tag` into `into`. False if there were none.
    pub fn take_up_to(&mut self, tag: u64, into: &mut Vec<Unsettled>) -> bool {
        if tag > self.last_tag {
            return false;
        }
        let before = into.len();
        let end = self.index_behind(tag);
        into.extend(self.deliveries.drain(..end).filter_map(|tagged| tagged.delivery));
        self.count -= into.len() - before;
        self.drop_holes();
        into.len() > before
    }

    /// Removes those deliveries within `tags` for which `take` returns true. The time depends on the deliveries that
    /// exist, not on the width of the range.
    #[inline]
    pub fn take_range(&mut self, tags: RangeInclusive<u64>, mut take: impl FnMut(u64, Unsettled) -> bool) {
        let start = self.index_behind(tags.start().saturating_sub(1));
        for tagged in self.deliveries.range_mut(start..).take_while(|tagged| tagged.tag <= *tags.end()) {
            self.count -=
                usize::from(tagged.delivery.take_if(|delivery| take(tagged.tag, *delivery)).is_some());
        }
        self.drop_holes();
    }

    /// Remove a delivery, and also return the time when it left, so that [`Self::put_back`] can undo this.
    pub fn take_with_time(&mut self, tag: u64) -> Option<(Unsettled, Time)> {
        let index = self.index_behind(tag).checked_sub(1)?;
        let tagged = self.deliveries.get_mut(index).filter(|tagged| tagged.tag == tag)?;
        let taken = (tagged.delivery.take()?, tagged.time);
        self.count -= 1;
        self.drop_holes();
        Some(taken)
    }

    /// Marks a delivery as [revoked](Sequence::revoked), so that the client can still settle its tag. Unless it
    /// `holds_credit`, that returns no credit.
    pub fn revoke(&mut self, tag: u64, holds_credit: bool) {
        let index = self.index_behind(tag).checked_sub(1);
        let tagged =
            index.and_then(|index| self.deliveries.get_mut(index)).filter(|tagged| tagged.tag == tag);
        if let Some(delivery) = tagged.and_then(|tagged| tagged.delivery.as_mut()) {
            delivery.sequence = delivery.sequence.revoked();
            delivery.consumer = delivery.consumer.filter(|_| holds_credit);
        }
    }

    /// The tags of unsettled deliveries up to `tag`, in order.
    pub fn tags_up_to(&self, tag: u64) -> impl Iterator<Item = u64> {
        let waiting =
            self.deliveries.iter().take(self.index_behind(tag)).filter(|tagged| tagged.delivery.is_some());
        waiting.map(|tagged| tagged.tag)
    }

    /// The last tag that was given; 0 if there was none.
    #[must_use]
    pub fn last_tag(&self) -> u64 {
        self.last_tag
    }

    /// Undo [`Self::take_with_time`].
    pub fn put_back(&mut self, tag: u64, delivery: Unsettled, time: Time) {
        debug_assert!(tag >= 1 && tag <= self.last_tag, "a tag that was never given");
        let tagged = TaggedDelivery { tag, time, delivery: Some(delivery) };
        let behind = self.index_behind(tag);
        match behind.checked_sub(1).and_then(|index| self.deliveries.get_mut(index)) {
            Some(found) if found.tag == tag => {
                self.count += usize::from(found.delivery.is_none());
                *found = tagged;
            }
            _ => {
                self.deliveries.insert(behind, tagged);
                self.count += 1;
            }
        }
    }

    /// Remove all deliveries.
    pub fn take_all(&mut self) -> Vec<Unsettled> {
        let mut all = Vec::with_capacity(self.count);
        self.take_up_to(self.last_tag, &mut all);
        all
    }

    /// When the oldest unsettled delivery left that is not revoked.
    #[must_use]
    pub fn oldest(&self) -> Option<Time> {
        self.tagged().find(|(_, delivery, _)| !delivery.is_revoked()).map(|(.., time)| time)
    }

    /// All unsettled deliveries, the oldest first, each with its tag and the time when it left.
    pub fn tagged(&self) -> impl Iterator<Item = (u64, Unsettled, Time)> {
        self.deliveries.iter().filter_map(|tagged| Some((tagged.tag, tagged.delivery?, tagged.time)))
    }

    /// The index behind the last delivery with a tag up to `tag`. Fast if the tags have no gaps.
    #[inline]
    fn index_behind(&self, tag: u64) -> usize {
        let Some(first) = self.deliveries.front() else { return 0 };
        let guess = usize::try_from(tag.saturating_sub(first.tag)).unwrap_or(usize::MAX);
        match self.deliveries.get(guess) {
            Some(tagged) if tagged.tag == tag => guess + 1,
            _ => self.deliveries.partition_point(|tagged| tagged.tag <= tag),
        }
    }

    fn drop_holes(&mut self) {
        while self.deliveries.front().is_some_and(|tagged| tagged.delivery.is_none()) {
            self.deliveries.pop_front();
        }
        if self.deliveries.len() > 2 * self.count + MAX_HOLES {
            self.deliveries.retain(|tagged| tagged.delivery.is_some());
        }
        if self.deliveries.is_empty() {
            self.deliveries.shrink_to(64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(n: u64) -> Unsettled {
        Unsettled { queue: QueueId(1), sequence: Sequence(n), consumer: None }
    }

    #[test]
    fn tags_rise_and_each_is_taken_once() {
        let mut list = UnsettledDeliveries::default();
        for n in 1..=5 {
            assert_eq!(list.push(delivery(n), Time(n)), n);
        }
        assert_eq!(list.take(3), Some(delivery(3)));
        assert_eq!(list.take(3), None);
        assert_eq!(list.take(0), None);
        assert_eq!(list.take(6), None);
        let mut taken = Vec::new();
        assert!(list.take_up_to(4, &mut taken));
        assert_eq!(taken, vec![delivery(1), delivery(2), delivery(4)]);
        assert!(!list.take_up_to(4, &mut taken), "a tag that was settled");
        assert!(!list.take_up_to(9, &mut taken), "a tag never given");
        assert_eq!((list.len(), list.oldest()), (1, Some(Time(5))));
        assert_eq!(list.push_settled(), 6);
        assert_eq!(list.push(delivery(7), Time(7)), 7);
        assert_eq!(list.take_all(), vec![delivery(5), delivery(7)]);
        assert!(list.is_empty());
        assert_eq!(list.push_settled(), 8);
        assert_eq!(list.last_tag(), 8);
        assert_eq!(list.push(delivery(9), Time(9)), 9);
    }

    #[test]
    fn a_delivery_can_be_put_back_in_its_place() {
        let mut list = UnsettledDeliveries::default();
        for n in 1..=4 {
            list.push(delivery(n), Time(n));
        }
        assert_eq!(list.take(2), Some(delivery(2)));
        let tags: Vec<u64> = list.tags_up_to(3).collect();
        assert_eq!(tags, [1, 3]);
        let taken: Vec<_> = tags.iter().map(|&tag| (tag, list.take_with_time(tag).unwrap())).collect();
        assert_eq!((list.len(), list.oldest()), (1, Some(Time(4))));
        for (tag, (delivery, time)) in taken {
            list.put_back(tag, delivery, time);
        }
        assert_eq!((list.len(), list.oldest(), list.last_tag()), (3, Some(Time(1)), 4));
        assert_eq!(list.take_all(), vec![delivery(1), delivery(3), delivery(4)]);
    }

    #[test]
    fn a_delivery_that_is_never_settled_costs_no_more_than_itself() {
        let mut list = UnsettledDeliveries::default();
        list.push(delivery(1), Time(1));
        for n in 2..=10_000 {
            let tag = if n % 3 == 0 { list.push_settled() } else { list.push(delivery(n), Time(n)) };
            assert_eq!(tag, n);
            assert_eq!(list.take(tag).is_some(), n % 3 != 0);
        }
        assert!(list.deliveries.len() <= MAX_HOLES + 2, "{}", list.deliveries.len());
        list.push(delivery(10_001), Time(0));
        assert_eq!(list.take(9_999), None);
        assert_eq!(list.tags_up_to(u64::MAX).collect::<Vec<_>>(), [1, 10_001]);
        list.put_back(5_000, delivery(5_000), Time(5));
        assert_eq!(list.take_all(), vec![delivery(1), delivery(5_000), delivery(10_001)]);
    }
}
