//! Holds the confirms of recorded messages until all input from the same socket read is processed.
//!
//! An adapter submits the publishes of one read as a batch, followed by the settlements that were interleaved
//! with them. A client that acknowledges, publishes and then receives the confirm may assume that the
//! acknowledgement is also on disk. The confirms of a batch therefore also wait for the records of the
//! settlements that follow the batch.

use crate::session::Connection;
use fairlead_journal::Position;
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
}

impl Connection {
    /// Tell the confirms of a batch, once the settlements that came with it are done. Those that can be told
    /// now are appended to `events`; the others come when the journal has reached their position. Call this
    /// after every [`Connection::publish_batch`].
    #[inline]
    pub fn tell_confirms(&mut self, events: &mut Vec<Event>) {
        if !self.held_confirms.confirms.is_empty() {
            self.tell_held_confirms(events);
        }
    }

    fn tell_held_confirms(&mut self, events: &mut Vec<Event>) {
        let HeldConfirms { confirms, position } = std::mem::take(&mut self.held_confirms);
        events.extend(confirms.into_iter().filter_map(|event| self.delay_until_durable(position, event)));
    }
}
