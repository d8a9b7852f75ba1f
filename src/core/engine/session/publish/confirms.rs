//! Creates the confirms of a batch, and holds those of recorded messages until all input from the same socket
//! read is processed.
//!
//! An adapter submits the publishes of one read as a batch, followed by the settlements that were interleaved
//! with them. A client that acknowledges, publishes and then receives the confirm may assume that the
//! acknowledgement is also on disk. The confirms of a batch therefore also wait for the records of the
//! settlements that follow the batch.

use crate::queue::{BatchScratch, ConfirmsToDelay, add_confirm_to_delay, queues_to_wait_for};
use crate::runtime::counters::Counter;
use crate::session::caller::Caller;
use crate::session::publish::batch::Batch;
use fairlead_journal::Position;
use fairlead_kernel::SessionId;
use fairlead_kernel::session::Event;

/// Confirms of one batch, and the journal position that they wait for.
#[derive(Debug, Default)]
pub(crate) struct HeldConfirms {
    confirms: Vec<Event>,
    /// The journal position that has to be on disk before the confirms are told.
    position: Option<Position>,
}

impl HeldConfirms {
    /// Add confirms of what was recorded up to `position`.
    pub(crate) fn add(&mut self, position: Position, confirms: impl IntoIterator<Item = Event>) {
        self.confirms.extend(confirms);
        self.position = self.position.max(Some(position));
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.confirms.is_empty()
    }

    /// Have the confirms wait for a later record too.
    #[inline]
    pub(crate) fn wait_for(&mut self, position: Option<Position>) {
        if !self.confirms.is_empty() {
            self.position = self.position.max(position);
        }
    }

    /// Appends the confirms whose records are on disk to `events`. The others are sent when their records
    /// are.
    pub(crate) fn release(&mut self, caller: &Caller, events: &mut Vec<Event>) {
        let HeldConfirms { confirms, position } = std::mem::take(self);
        events.extend(confirms.into_iter().filter_map(|event| caller.delay_until_durable(position, event)));
    }
}

/// Confirm publishes that ask for it, in ranges. Returns the confirms that have to wait.
pub(super) fn confirm_batch(batch: &mut Batch<'_, '_>, lists: &mut BatchScratch) -> Vec<ConfirmsToDelay> {
    lists.refused.sort_unstable();
    lists.sort_over_threshold();
    let mut to_delay = Vec::new();
    let mut open: Option<(SessionId, u64, u64, bool)> = None;
    let mut count = 0;
    for (index, publish) in batch.publishes.iter().enumerate() {
        let Some(number) = publish.confirm else { continue };
        let accepted = lists.refused.binary_search(&(index as u32)).is_err();
        if batch.comes_after_refusal(index, publish.session) || lists.forwarded.get(index) == Some(&true) {
            continue;
        }
        count += u64::from(accepted);
        if accepted && let Some(cells) = queues_to_wait_for(&lists.over_threshold, index, publish) {
            add_confirm_to_delay(&mut to_delay, publish.session, number, cells);
            continue;
        }
        match &mut open {
            Some((session, _, to, same))
                if *session == publish.session && *to + 1 == number && *same == accepted =>
            {
                *to = number;
            }
            _ => {
                batch.events.extend(open.map(confirmed));
                open = Some((publish.session, number, number, accepted));
            }
        }
    }
    batch.events.extend(open.map(confirmed));
    batch
        .caller
        .services
        .counters()
        .add(Counter::Confirmed, if batch.caller.role.is_forwarded() { 0 } else { count });
    to_delay
}

fn confirmed((session, from, to, accepted): (SessionId, u64, u64, bool)) -> Event {
    Event::Confirmed { session, from, to, accepted }
}
