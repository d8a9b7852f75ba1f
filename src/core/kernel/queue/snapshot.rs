//! Restores a queue from what the store has saved of it.

use crate::command::Command;
use crate::ids::{Sequence, Time};
use crate::queue::{Backlog, Queue, SavedEntry};
use crate::settings::Limits;

impl Queue {
    /// Add a saved entry at the end, ready or delayed. Only for a queue that is being restored.
    pub fn restore_entry(&mut self, saved: &SavedEntry) {
        if self.origins.is_used() {
            self.origins.remember(saved.sequence, 1);
        }
        self.ids.remember(saved.sequence);
        if saved.due.0 != 0 {
            return self.state.contents.add_delayed(saved.clone());
        }
        self.state.contents.add_ready(saved);
        let added = saved.sequence..Sequence(saved.sequence.0 + 1);
        self.discipline.note_added(&mut self.state.contents, &self.settings.readers, added);
    }

    /// Put limits into force on a queue that a start has restored with the limits of its declaration. `noted`
    /// is the backlog that was noted before the broker stopped. Without one, its messages start to age now.
    pub fn resume(&mut self, limits: &Limits, noted: Option<Backlog>, now: Time) {
        let time_to_live = limits.message_ttl;
        let as_declared = self.state.limits.message_ttl == time_to_live;
        if *self.state.limits != *limits {
            self.apply(&Command::Configure { limits }, &[]);
        }
        if self.state.next > Sequence(1) {
            self.gate.empty_bucket(&self.state, now);
        }
        match noted.filter(|noted| Some(noted.time_to_live) == time_to_live) {
            Some(noted) => {
                // New messages must not get the sequences of lost ones that were not persistent.
                self.state.restore_next(noted.before);
                self.state.backlog = Some(Box::new(noted));
            }
            // All messages got their expiry when they came in.
            None if as_declared => {}
            None => self.state.begin_time_to_live(time_to_live, now),
        }
    }
}
