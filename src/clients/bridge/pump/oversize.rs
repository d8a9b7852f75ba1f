//! Tells a message that is too large for a remote queue from a queue that is full.
//!
//! A broker refuses both in the same way, and does not reveal the queue's limits. After repeated refusals, the bridge
//! therefore inspects the queue. If the empty queue refuses the message again, a smaller successor may overtake it. The
//! message is too large if the queue stores that successor, and then refuses the message once more.

/// The number of refusals in a row after which the queue is inspected.
pub(super) const AFTER_REFUSALS: u32 = 4;
pub(super) const REASON: &str = "the empty target queue refuses the message but takes smaller ones, so it probably exceeds the queue's byte limit";

/// The progress of the test, with the number of the refused message. One message is in flight at a time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OversizeTest {
    Idle,
    /// Nothing is sent until the depth of the queue is known.
    Inspecting,
    /// The message is sent to the empty queue.
    Retrying(u64),
    /// A smaller successor is sent.
    Overtaking(u64),
    /// The queue has stored the successor.
    Overtaken(u64),
}
