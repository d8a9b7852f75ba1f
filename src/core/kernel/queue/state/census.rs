//! The one count of a queue's messages on which its guards decide.

use super::State;

/// A queue's messages by their state, including those of proposed commands. A guard destructures this without `..`, so that
/// it has to decide on every state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Census {
    /// Those that wait for a consumer, and all new ones that the log has yet to apply.
    pub ready: u64,
    /// Those that consumers hold.
    pub unacknowledged: u64,
    /// Those that wait for their due time.
    pub delayed: u64,
    /// Those in the outbound list.
    pub leaving: u64,
    /// Those that transactions have published and not yet committed.
    pub prepared: u64,
}

impl Census {
    /// The messages that a deletion would remove.
    #[must_use]
    pub fn total(self) -> u64 {
        let Census { ready, unacknowledged, delayed, leaving, prepared } = self;
        ready + unacknowledged + delayed + leaving + prepared
    }
}

impl State {
    /// Counts the messages.
    #[must_use]
    pub fn census(&self) -> Census {
        Census {
            ready: self.contents.ready.messages + self.proposed_volume().messages,
            unacknowledged: self.contents.unsettled.messages,
            delayed: self.contents.delayed_volume().messages + self.proposed_delayed(),
            leaving: self.contents.leaving.messages,
            prepared: self.parts.reserved().messages + self.parts.delayed(),
        }
    }

    /// Whether the queue has messages, or an open transaction settles some.
    #[must_use]
    pub fn holds_anything(&self) -> bool {
        self.census().total() > 0 || !self.parts.is_empty()
    }
}
