//! Maps the engine's confirm numbers back to transfers.

use crate::nodes::RouteKind;
use crate::transactions::TransactionId;
use fairlead_kernel::{ConsumerId, SessionId};
use std::collections::BTreeMap;

/// Messages with consecutive delivery ids that came on one link in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Transfers {
    pub(crate) channel: u16,
    pub(super) handle: u32,
    /// Tells the link from a later one with the same handle.
    pub(super) link: ConsumerId,
    pub(super) first: u32,
    pub(super) count: u32,
    pub(super) is_settled: bool,
    pub(super) settles_second: bool,
    pub(super) transaction: Option<TransactionId>,
    pub(super) route: RouteKind,
    pub(super) is_unroutable: bool,
}

impl Transfers {
    fn part(&self, skipped: u64, count: u64) -> Transfers {
        Transfers { first: self.first.wrapping_add(skipped as u32), count: count as u32, ..*self }
    }
}

/// The publishes of a connection that wait for their confirms, which come in any order.
#[derive(Debug, Default)]
pub(crate) struct Unconfirmed {
    /// By engine session and last confirm number.
    runs: BTreeMap<(SessionId, u64), Transfers>,
    /// A new session continues after this number, so that late confirms for its predecessor match nothing.
    pub(super) highest: u64,
}

impl Unconfirmed {
    /// Adds transfers, of which the last one has the confirm number `last`.
    pub(super) fn add(&mut self, session: SessionId, last: u64, mut transfers: Transfers) {
        self.highest = self.highest.max(last);
        let previous = (session, last - u64::from(transfers.count));
        if let Some(run) = self.runs.get(&previous)
            && run.part(run.count.into(), transfers.count.into()) == transfers
        {
            transfers = Transfers { count: run.count + transfers.count, ..*run };
            self.runs.remove(&previous);
        }
        self.runs.insert((session, last), transfers);
    }

    /// Records that a publish has reached no queue. Its confirm follows, and can still be negative in a cluster.
    pub(crate) fn mark_unroutable(&mut self, session: SessionId, number: u64) {
        if let Some(transfer) = self.take_next(session, (number, number)) {
            self.add(session, number, Transfers { is_unroutable: true, ..transfer });
        }
    }

    /// Removes the first transfers whose numbers are within `from..=to`.
    pub(crate) fn take_next(&mut self, session: SessionId, (from, to): (u64, u64)) -> Option<Transfers> {
        let (&(_, last), &run) = self.runs.range((session, from)..=(session, u64::MAX)).next()?;
        let first = last + 1 - u64::from(run.count);
        let (from, to) = (from.max(first), to.min(last));
        if from > to {
            return None;
        }
        self.runs.remove(&(session, last));
        if first < from {
            self.runs.insert((session, from - 1), run.part(0, from - first));
        }
        if to < last {
            self.runs.insert((session, last), run.part(to + 1 - first, last - to));
        }
        Some(run.part(from - first, to + 1 - from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirms_in_any_order_find_their_delivery_ids_across_the_wraparound() {
        let (session, mut unconfirmed) = (SessionId(1), Unconfirmed::default());
        let run = Transfers {
            channel: 0,
            handle: 0,
            link: ConsumerId(1),
            first: u32::MAX - 2,
            count: 4,
            is_settled: false,
            settles_second: false,
            transaction: None,
            route: RouteKind::Queue,
            is_unroutable: false,
        };
        unconfirmed.add(session, 4, run);
        unconfirmed.add(session, 10, run.part(4, 6));
        assert_eq!(unconfirmed.take_next(SessionId(0), (1, 10)), None);
        let mut take = |numbers| unconfirmed.take_next(session, numbers).map(|run| (run.first, run.count));
        assert_eq!([take((3, 5)), take((3, 5))], [Some((u32::MAX, 3)), None]);
        assert_eq!(
            [take((1, 99)), take((1, 99)), take((1, 99))],
            [Some((u32::MAX - 2, 2)), Some((2, 5)), None]
        );
    }
}
