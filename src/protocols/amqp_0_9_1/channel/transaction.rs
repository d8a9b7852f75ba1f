//! An open transaction of a channel.
//!
//! The engine keeps the transaction's publishes. Acknowledged deliveries stay here with their tags, so that a
//! rollback can make them unacknowledged again.

use fairlead_kernel::ids::Time;
use fairlead_kernel::session::{Outcome, Unsettled, UnsettledDeliveries};

/// A delivery with its tag and the time when it was sent.
pub(crate) type Tagged = (u64, Unsettled, Time);

/// The acknowledgements since the last commit or rollback.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    settlements: Vec<(Outcome, Vec<Tagged>)>,
}

impl Transaction {
    /// The list for deliveries that are settled with `outcome`.
    pub(crate) fn settled_as(&mut self, outcome: Outcome) -> &mut Vec<Tagged> {
        if self.settlements.last().is_none_or(|(last, _)| *last != outcome) {
            self.settlements.push((outcome, Vec::new()));
        }
        let last = self.settlements.len() - 1;
        &mut self.settlements[last].1
    }

    /// The tag of an acknowledged delivery whose message was requeued after a timeout.
    pub(crate) fn late_acknowledgement(&self) -> Option<u64> {
        let mut accepted =
            self.settlements.iter().filter(|(outcome, _)| *outcome == Outcome::Accepted).flat_map(|it| &it.1);
        accepted.find(|(_, delivery, _)| delivery.is_revoked()).map(|(tag, ..)| *tag)
    }

    /// Takes all acknowledgements for a commit, in order.
    pub(crate) fn commit(&mut self) -> Vec<(Outcome, Vec<Unsettled>)> {
        std::mem::take(&mut self.settlements)
            .into_iter()
            .map(|(outcome, list)| (outcome, list.into_iter().map(|(_, delivery, _)| delivery).collect()))
            .collect()
    }

    /// Makes all deliveries unacknowledged again.
    pub(crate) fn roll_back(&mut self, unsettled: &mut UnsettledDeliveries) {
        for (_, list) in std::mem::take(&mut self.settlements) {
            for (tag, delivery, time) in list {
                unsettled.put_back(tag, delivery, time);
            }
        }
    }
}
