//! Settlements that a queue has received and not carried out yet. Most queues never have any, and pay one pointer.

pub(super) mod late;
pub(super) mod unread;

use super::transaction::PreparedSettlements;
use crate::command::SequenceRange;
use crate::ids::Sequence;
use late::LateMessages;
use unread::UnreadSettlements;

#[derive(Debug, Default)]
pub(crate) struct PendingSettlements(Option<Box<Lists>>);

#[derive(Debug, Default)]
pub(crate) struct Lists {
    /// They wait for the end of their transactions.
    pub(crate) prepared: PreparedSettlements,
    /// They wait for their messages to be read.
    pub(crate) unread: UnreadSettlements,
    /// They have not arrived, and their deliveries have timed out.
    pub(crate) late: LateMessages,
}

impl PendingSettlements {
    #[inline]
    pub(crate) fn has_unread(&self) -> bool {
        self.0.as_ref().is_some_and(|lists| !lists.unread.is_empty())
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

    pub(crate) fn take_unread(&mut self) -> UnreadSettlements {
        self.change(|lists| std::mem::take(&mut lists.unread))
    }
}
