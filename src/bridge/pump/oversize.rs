//! Tells a message that is too large for a remote queue from a queue that is full.
//!
//! A broker refuses both in the same way, and does not reveal the queue's limits. After repeated refusals, the bridge
//! therefore inspects the queue. If it is empty, the refused message is sent again together with its successors. The
//! message is too large if the queue refuses it again but stores a smaller one.

use std::ops::Range;

/// The number of refusals in a row after which the queue is inspected.
pub(super) const AFTER_REFUSALS: u32 = 4;
/// The most messages that are sent together.
pub(super) const MESSAGES: usize = 32;
pub(super) const REASON: &str = "the empty target queue refuses the message but takes smaller ones, so it probably exceeds the queue's byte limit";

/// The progress of the test. Messages are identified by their numbers.
pub(super) enum OversizeTest {
    Idle,
    /// Nothing is sent until the depth of the queue is known.
    Inspecting,
    /// These messages are sent together. The first is the refused one, which has this size.
    Sending(Range<u64>, usize),
    /// The queue has stored a smaller successor of this message.
    Overtaken(u64),
}

impl OversizeTest {
    pub(super) fn begin(number: u64, size: usize) -> OversizeTest {
        OversizeTest::Sending(number..number + MESSAGES as u64, size)
    }

    pub(super) fn includes(&self, number: u64) -> bool {
        matches!(self, OversizeTest::Sending(numbers, _) if numbers.contains(&number))
    }

    pub(super) fn note_stored(&mut self, size: usize) {
        if let OversizeTest::Sending(numbers, refused_size) = self
            && size < *refused_size
        {
            *self = OversizeTest::Overtaken(numbers.start);
        }
    }

    /// Whether this message, which the queue has refused again, is too large.
    pub(super) fn rules_out(&self, number: u64) -> bool {
        matches!(self, OversizeTest::Overtaken(overtaken) if *overtaken == number)
    }
}
