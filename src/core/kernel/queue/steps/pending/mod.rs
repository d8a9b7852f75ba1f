//! Settlements that a queue has received and not carried out yet. Most queues never have any, and pay one pointer.

pub(super) mod late;
pub(super) mod unread;

use crate::command::SequenceRange;
use crate::delivery::Outcome;
use crate::ids::{Sequence, Time};
use crate::queue::turn::Delivered;
use late::LateMessages;
use std::collections::BTreeMap;
use unread::UnreadRequeues;

#[derive(Debug, Default)]
pub(crate) struct PendingSettlements(Option<Box<Lists>>);

#[derive(Debug, Default)]
pub(crate) struct Lists {
    /// They wait for the end of their transactions.
    pub(crate) prepared: BTreeMap<u64, Prepared>,
    /// They wait for their messages to be read.
    pub(crate) unread: UnreadRequeues,
    /// They have not arrived, and their deliveries have timed out.
    pub(crate) late: LateMessages,
}

/// What the commit of a transaction needs beyond its logged part.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    pub(crate) settlements: Vec<(Outcome, Vec<Delivered>)>,
    /// When messages with a time to live of 0 were prepared. Waiting consumers still get them at the commit.
    pub(crate) offer_at: Option<Time>,
}

impl PendingSettlements {
    #[inline]
    pub(crate) fn has_unread(&self) -> bool {
        self.0.as_ref().is_some_and(|lists| !lists.unread.is_empty())
    }

    /// Whether a late acknowledgement has arrived for an entry that another consumer has.
    pub(crate) fn is_acknowledged(&self, sequence: Sequence) -> bool {
        self.0.as_ref().is_some_and(|lists| lists.late.is_acknowledged(sequence))
    }

    pub(crate) fn change<R>(&mut self, change: impl FnOnce(&mut Lists) -> R) -> R {
        let result = change(self.0.get_or_insert_default());
        self.0.take_if(|lists| lists.prepared.is_empty() && lists.unread.is_empty() && lists.late.is_empty());
        result
    }

    /// Notes that these entries get new sequences, from `first` on.
    pub(crate) fn renumber(&mut self, ids: &[SequenceRange], first: Sequence) {
        self.0.iter_mut().for_each(|lists| lists.late.renumber(ids, first));
    }

    pub(crate) fn take_unread(&mut self) -> UnreadRequeues {
        self.change(|lists| std::mem::take(&mut lists.unread))
    }
}
