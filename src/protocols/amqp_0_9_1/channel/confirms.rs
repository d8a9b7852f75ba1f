//! Publisher confirms: numbers the publishes, and chooses the frames that confirm them.
//!
//! Publishes that are settled without a gap are confirmed in one frame with `multiple`. Those after a gap are
//! confirmed one by one, and remembered until the gap closes.

/// The publishes that one basic.ack or basic.nack names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Settled {
    pub(crate) tag: u64,
    pub(crate) multiple: bool,
}

/// The publisher confirms of one channel.
#[derive(Debug, Default)]
pub(crate) struct Confirms {
    /// The number of the last publish.
    given: u64,
    /// All publishes up to this number are confirmed.
    settled_up_to: u64,
    /// Confirmed ranges after that, in order, with gaps in between.
    ahead: Vec<(u64, u64)>,
}

impl Confirms {
    /// Returns the number of the next publish; the first is 1.
    #[inline]
    pub(crate) fn next(&mut self) -> u64 {
        self.given += 1;
        self.given
    }

    /// The number of publishes that are not confirmed yet.
    pub(crate) fn outstanding(&self) -> u64 {
        self.given - self.settled_up_to - self.ahead.iter().map(|(from, to)| to - from + 1).sum::<u64>()
    }

    /// Settles the publishes `from..=to`, and calls `send` for each frame that says so.
    pub(crate) fn settle(&mut self, from: u64, to: u64, mut send: impl FnMut(Settled)) {
        debug_assert!(self.settled_up_to < from && from <= to && to <= self.given);
        if from == self.settled_up_to + 1 {
            send(Settled { tag: to, multiple: to > from });
            self.settled_up_to = to;
            self.close_gap();
        } else {
            (from..=to).for_each(|tag| send(Settled { tag, multiple: false }));
            let place = self.ahead.partition_point(|range| range.0 < from);
            self.ahead.insert(place, (from, to));
            self.join(place);
        }
    }

    /// Moves `settled_up_to` over ranges that now follow it without a gap.
    fn close_gap(&mut self) {
        if let Some(&(from, to)) = self.ahead.first()
            && from == self.settled_up_to + 1
        {
            self.settled_up_to = to;
            self.ahead.remove(0);
        }
    }

    /// Joins the range at `place` with neighbours that touch it.
    fn join(&mut self, place: usize) {
        if let Some(&(from, to)) = self.ahead.get(place + 1)
            && self.ahead[place].1 + 1 == from
        {
            self.ahead[place].1 = to;
            self.ahead.remove(place + 1);
        }
        if place > 0 && self.ahead[place - 1].1 + 1 == self.ahead[place].0 {
            self.ahead[place - 1].1 = self.ahead[place].1;
            self.ahead.remove(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Settles `ranges` one after the other. Returns the frames as (tag, multiple).
    fn frames(given: u64, ranges: &[(u64, u64)]) -> (Vec<(u64, bool)>, Confirms) {
        let mut confirms = Confirms { given, ..Confirms::default() };
        let mut sent = Vec::new();
        for &(from, to) in ranges {
            confirms.settle(from, to, |settled| sent.push((settled.tag, settled.multiple)));
        }
        (sent, confirms)
    }

    #[test]
    fn confirms_without_a_gap_are_sent_together_and_others_singly() {
        assert_eq!(frames(5, &[(1, 1), (2, 5)]).0, [(1, false), (5, true)]);
        let (sent, confirms) = frames(9, &[(4, 5), (7, 7), (6, 6), (1, 2), (3, 3), (8, 9)]);
        assert_eq!(sent, [(4, false), (5, false), (7, false), (6, false), (2, true), (3, false), (9, true)]);
        assert_eq!((confirms.settled_up_to, confirms.ahead.len(), confirms.outstanding()), (9, 0, 0));
    }
}
