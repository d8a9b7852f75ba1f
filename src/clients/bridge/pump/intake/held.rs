//! The deliveries that a bridge has skipped. See [`Event::Held`](crate::pump::end::Event::Held).

use crate::pump::position::Position;

#[derive(Default)]
pub(in crate::pump) struct Held {
    pub(in crate::pump) count: u64,
    /// How many of them take up the current window.
    pub(in crate::pump) in_window: usize,
    /// How many of them precede the last readable delivery.
    passed: u64,
    /// Why the last one was skipped, and where it is in a stream.
    reason: String,
    offset: Option<u64>,
}

impl Held {
    pub(in crate::pump) fn add(&mut self, reason: String, position: &Position) {
        (self.count, self.in_window) = (self.count + 1, self.in_window + 1);
        (self.reason, self.offset) = (reason, position.last_offset());
    }

    pub(in crate::pump) fn note_readable(&mut self, position: &Position) {
        if std::mem::replace(&mut self.passed, self.count) < self.count {
            self.offset = self.offset.or_else(|| position.last_offset()?.checked_sub(1));
        }
    }

    /// Forgets the deliveries that the next connection gets again.
    pub(in crate::pump) fn end_connection(&mut self, position: &Position) {
        self.in_window = 0;
        if !position.passes_held() {
            *self = Held::default();
        } else if position.is_known() {
            self.count = self.passed;
        }
    }

    /// The text for the status of the bridge.
    pub(in crate::pump) fn problem(&self, position: &Position) -> Option<String> {
        let reason = &self.reason;
        (self.count > 0).then(|| match self.offset {
            _ if !position.passes_held() => format!("source: {reason}, so it stays unacknowledged there"),
            Some(offset) => format!("source: {reason}, so it was skipped at offset {offset} of the stream"),
            None => format!("source: {reason}, so it was skipped in the stream"),
        })
    }
}
