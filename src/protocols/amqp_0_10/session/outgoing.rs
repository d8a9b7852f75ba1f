//! Our transfers that are unsettled, not known to be complete, or can still be acquired, by their numbers.

use super::ranges::ranges;
use crate::codec::SequenceSet;
use fairlead_kernel::ids::{ConsumerId, QueueId, Sequence, Time};
use fairlead_kernel::session::Unsettled;
use std::collections::VecDeque;

/// A transfer to which something can still happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent thing to come")]
pub(crate) struct Transfer {
    pub(crate) queue: QueueId,
    pub(crate) sequence: Sequence,
    pub(crate) consumer: ConsumerId,
    /// The bytes that it took from its subscription's credit.
    pub(crate) size: u64,
    /// Whether it has to be accepted, released or rejected.
    pub(crate) settles: bool,
    /// Whether it was delivered without being acquired.
    pub(crate) browsed: bool,
    /// Whether we wait for its completion, because that matters.
    pub(crate) completes: bool,
    /// The number of the credit window that it was sent on, to which its credit returns.
    pub(crate) window: u32,
    /// Whether it was accepted in the open transaction.
    pub(crate) in_transaction: bool,
    /// When it was sent.
    pub(crate) sent: Time,
}

impl Transfer {
    pub(crate) fn unsettled(&self) -> Unsettled {
        Unsettled { queue: self.queue, sequence: self.sequence, consumer: Some(self.consumer) }
    }

    fn is_over(&self) -> bool {
        !self.settles && !self.completes
    }
}

/// How many visits without effect a session may cause before its peer is stopped, and how many of them a
/// visit with an effect makes up for. By repeating large sets, a peer could make each of its bytes cost a
/// walk over all unsettled transfers.
const IDLE_VISITS_MAX: u64 = 1 << 24;
const MADE_GOOD: u64 = 64;
/// This many empty places are always kept, because they are cheap.
const SPARE: usize = 64;

/// Our commands and transfers of one session.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    next: u64,
    /// The transfers by number; `None` where nothing can happen any more.
    places: VecDeque<(u64, Option<Transfer>)>,
    /// The number of transfers in `places`.
    live: usize,
    /// The number of unsettled transfers.
    unsettled: usize,
    /// The peer has reported that all commands from the first number to just before the second are complete.
    complete: (u64, u64),
    idle_visits: u64,
}

impl Outgoing {
    /// Returns the number of a command that is not a transfer.
    #[inline]
    pub(crate) fn next(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    /// Adds a transfer, and returns its number.
    #[inline]
    pub(crate) fn push(&mut self, transfer: Transfer) -> u64 {
        if !transfer.is_over() {
            self.unsettled += usize::from(transfer.settles);
            self.live += 1;
            self.places.push_back((self.next, Some(transfer)));
        }
        self.next()
    }

    /// The number of the next command.
    pub(crate) fn next_number(&self) -> u64 {
        self.next
    }

    /// The number of unsettled transfers.
    pub(crate) fn unsettled(&self) -> usize {
        self.unsettled
    }

    /// The unsettled transfers that keep a message from other consumers, each with its number and the time when it was
    /// sent, oldest first.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (u64, Unsettled, Time)> {
        let transfers = self.places.iter().filter_map(|(number, place)| Some((*number, place.as_ref()?)));
        transfers
            .filter(|(_, transfer)| transfer.settles && !transfer.browsed && !transfer.in_transaction)
            .map(|(number, transfer)| (number, transfer.unsettled(), transfer.sent))
    }

    /// Whether the peer names the same transfers again and again.
    pub(crate) fn is_abused(&self) -> bool {
        self.idle_visits > IDLE_VISITS_MAX
    }

    /// Visits the transfers of a set, in order. Each may be changed, and is removed when nothing can happen
    /// to it any more.
    pub(crate) fn visit(&mut self, set: SequenceSet<'_>, mut each: impl FnMut(u64, &mut Transfer)) {
        for (from, to) in self.ranges(set) {
            self.visit_range(from, to, &mut each);
        }
        self.tidy();
    }

    /// Visits transfers that the peer reports as complete. The peer repeats these reports until it hears that
    /// we know.
    pub(crate) fn visit_complete(&mut self, set: SequenceSet<'_>, mut each: impl FnMut(u64, &mut Transfer)) {
        for (from, to) in self.ranges(set) {
            let (known, behind) = self.complete;
            if from > behind || to < known {
                self.visit_range(from, to, &mut each);
                if to - from > behind - known {
                    self.complete = (from, to);
                }
                continue;
            }
            self.visit_range(from, known.min(to), &mut each);
            self.visit_range(behind.max(from), to, &mut each);
            self.complete = (known.min(from), behind.max(to));
        }
        self.tidy();
    }

    fn ranges(&self, set: SequenceSet<'_>) -> Vec<(u64, u64)> {
        let Some((first, _)) = self.places.front() else { return Vec::new() };
        ranges(set, self.next, (*first, self.next))
    }

    fn visit_range(&mut self, from: u64, to: u64, each: &mut impl FnMut(u64, &mut Transfer)) {
        if from >= to {
            return;
        }
        let start = self.place_of(from);
        for (number, place) in self.places.range_mut(start..) {
            if *number >= to {
                break;
            }
            let Some(transfer) = place else { continue };
            let before = *transfer;
            each(*number, transfer);
            self.unsettled = self.unsettled + usize::from(transfer.settles) - usize::from(before.settles);
            if *transfer == before {
                self.idle_visits += 1;
                continue;
            }
            self.idle_visits = self.idle_visits.saturating_sub(MADE_GOOD);
            if transfer.is_over() {
                *place = None;
                self.live -= 1;
            }
        }
    }

    /// The position of the first place with this number or a higher one.
    #[inline]
    fn place_of(&self, number: u64) -> usize {
        // Usually no number is missing, so the position follows from the number.
        let first = self.places.front().map_or(0, |(first, _)| *first);
        let guess = usize::try_from(number.saturating_sub(first)).unwrap_or(usize::MAX);
        match self.places.get(guess) {
            Some((found, _)) if *found == number => guess,
            _ => self.places.partition_point(|(found, _)| *found < number),
        }
    }

    /// Visits the transfer with this number.
    pub(crate) fn visit_number(&mut self, number: u64, mut each: impl FnMut(u64, &mut Transfer)) {
        self.visit_range(number, number + 1, &mut each);
        self.tidy();
    }

    /// Removes empty places: those in front, and all others if most are empty.
    fn tidy(&mut self) {
        while let Some((_, None)) = self.places.front() {
            self.places.pop_front();
        }
        if self.places.len() > 2 * self.live + SPARE {
            self.places.retain(|(_, place)| place.is_some());
        }
        if self.places.is_empty() {
            self.places.shrink_to(0);
        }
    }

    /// Records that a subscription is cancelled: its transfers cannot be acquired any more and return no
    /// credit.
    pub(crate) fn cancelled(&mut self, consumer: ConsumerId) {
        for (_, place) in &mut self.places {
            let Some(transfer) = place.as_mut().filter(|transfer| transfer.consumer == consumer) else {
                continue;
            };
            transfer.completes = false;
            if transfer.is_over() {
                *place = None;
                self.live -= 1;
            }
        }
        self.tidy();
    }

    /// Takes the unsettled deliveries, and removes everything else.
    pub(crate) fn take_all(&mut self) -> Vec<Unsettled> {
        let taken = std::mem::take(&mut self.places);
        (self.live, self.unsettled) = (0, 0);
        taken
            .into_iter()
            .filter_map(|(_, place)| place.filter(|transfer| transfer.settles))
            .map(|transfer| transfer.unsettled())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::SequenceSetBuffer;

    fn transfer(sequence: u64) -> Transfer {
        Transfer {
            queue: QueueId(1),
            sequence: Sequence(sequence),
            consumer: ConsumerId(1),
            size: 1,
            settles: true,
            browsed: false,
            completes: true,
            window: 0,
            in_transaction: false,
            sent: Time(0),
        }
    }

    fn complete(outgoing: &mut Outgoing, of: &[(u32, u32)]) -> Vec<u64> {
        let mut found = Vec::new();
        outgoing.visit_complete(SequenceSetBuffer::of(of).as_set(), |number, transfer| {
            if std::mem::take(&mut transfer.completes) {
                found.push(number);
            }
        });
        found
    }

    fn settle(outgoing: &mut Outgoing, of: &[(u32, u32)]) -> Vec<u64> {
        let mut found = Vec::new();
        outgoing.visit(SequenceSetBuffer::of(of).as_set(), |number, transfer| {
            if std::mem::take(&mut transfer.settles) {
                found.push(number);
            }
        });
        found
    }

    #[test]
    fn each_transfer_is_completed_and_settled_once_in_any_order() {
        let mut outgoing = Outgoing::default();
        for sequence in 0..10 {
            if sequence == 4 {
                outgoing.next();
            }
            outgoing.push(transfer(sequence));
        }
        assert_eq!(complete(&mut outgoing, &[(6, 7)]), [6, 7]);
        assert_eq!(settle(&mut outgoing, &[(7, 99), (0, 1)]), [0, 1, 7, 8, 9, 10]);
        assert_eq!(complete(&mut outgoing, &[(0, 5)]), [0, 1, 2, 3, 5], "4 was no transfer");
        assert_eq!(complete(&mut outgoing, &[(0, 8)]), [8]);
        assert_eq!(complete(&mut outgoing, &[(0, 10)]), [9, 10]);
        assert_eq!(outgoing.unsettled(), 4);
        outgoing.push(transfer(10));
        assert_eq!(complete(&mut outgoing, &[(0, 99)]), [11]);
        let left: Vec<u64> = outgoing.take_all().iter().map(|it| it.sequence.0).collect();
        assert_eq!(left, [2, 3, 4, 5, 10]);
    }

    #[test]
    fn an_unsettled_transfer_does_not_keep_memory_for_later_ones() {
        let mut outgoing = Outgoing::default();
        outgoing.push(transfer(0));
        for number in 1..100_000u32 {
            if number % 3 == 0 {
                outgoing.next();
                continue;
            }
            outgoing.push(transfer(number.into()));
            complete(&mut outgoing, &[(0, number)]);
            assert_eq!(settle(&mut outgoing, &[(number, number)]), [u64::from(number)]);
            assert!(outgoing.places.len() <= 2 + SPARE);
        }
        assert_eq!(settle(&mut outgoing, &[(0, 200_000)]), [0]);
        assert!(outgoing.places.is_empty());
    }

    #[test]
    fn sets_that_say_the_same_again_cost_nothing_or_are_noticed() {
        let mut outgoing = Outgoing::default();
        for sequence in 0..1000 {
            outgoing.push(transfer(sequence));
        }
        complete(&mut outgoing, &[(1, 999)]);
        for _ in 0..1_000_000 {
            assert_eq!(complete(&mut outgoing, &[(1, 999)]), []);
        }
        assert!(!outgoing.is_abused(), "these were not even looked at");
        let mut times = 0;
        while !outgoing.is_abused() {
            // These are never settled, but visited each time.
            outgoing.visit(SequenceSetBuffer::of(&[(0, 999)]).as_set(), |_, _| {});
            times += 1;
        }
        assert_eq!(times, IDLE_VISITS_MAX / 1000 + 1);
    }
}
