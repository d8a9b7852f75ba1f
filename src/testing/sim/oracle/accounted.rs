//! Every message that a queue has accepted is held, consumed, passed on, or discarded for a named reason.

use super::{Checked, violated};
use crate::bug::Bug;
use fairlead_engine::Broker;
use fairlead_kernel::queue::DiscardReason;

/// Whether the messages with this reason have left a queue without counting as consumed or passed on.
fn ends_a_stay_in_a_queue(reason: DiscardReason) -> bool {
    match reason {
        DiscardReason::Expired
        | DiscardReason::LengthLimit
        | DiscardReason::DeliveryLimit
        | DiscardReason::Rejected
        | DiscardReason::Replaced
        | DiscardReason::Retention
        | DiscardReason::Purged
        | DiscardReason::QueueDeleted
        | DiscardReason::Unreadable
        | DiscardReason::DeadLetterUnroutable
        | DiscardReason::DeadLetterCycle
        | DiscardReason::ObserverCopy => true,
        DiscardReason::Filtered
        | DiscardReason::Unroutable
        | DiscardReason::Refused
        | DiscardReason::Unavailable
        | DiscardReason::DeadLetterRefused
        | DiscardReason::Duplicate
        | DiscardReason::Bridge => false,
    }
}

/// Checks the account between two actions.
///
/// # Errors
/// A message has vanished without a reason, or was counted twice.
pub fn check(broker: &Broker, bug: Bug) -> Checked {
    let balance = broker.reports().balance();
    let mut discards = broker.reports().discard_totals(None);
    discards.retain(|(reason, messages)| *messages > 0 && ends_a_stay_in_a_queue(*reason));
    let discarded: u64 = discards.iter().map(|(reason, messages)| bug.counted(*reason, *messages)).sum();
    if balance.accepted == balance.held + balance.consumed + balance.passed_on + discarded {
        return Ok(());
    }
    Err(violated("accounted", format!("{balance:?} does not agree with {discarded} discards: {discards:?}")))
}
