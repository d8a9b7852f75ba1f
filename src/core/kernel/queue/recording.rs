//! Gives the commands of a step to the log, and applies them to all parts of the queue.

use crate::command::{Apply, Command, CommandLog, NewEntry};
use crate::message::MessageView;
use crate::queue::steps::pending::PendingSettlements;
use crate::queue::{Queue, Turn};

impl Queue {
    /// Give a command to the log, and apply it if the log says so.
    #[inline]
    pub(super) fn commit<L: CommandLog, W>(&mut self, command: &Command<'_>, turn: &mut Turn<'_, L, W>) {
        let adds_entries =
            matches!(command, Command::Enqueue { .. } | Command::TxCommit { .. } | Command::Activate { .. });
        if adds_entries && (self.ids.is_used() || self.origins.is_used()) {
            self.commit_with_ids(command, turn)
        } else {
            self.record(command, turn)
        }
    }

    /// Commits a command that adds entries. Their messages are stored without origin ids, because a message that
    /// returns to this queue, for example as a dead letter, is not a duplicate.
    #[inline(never)]
    fn commit_with_ids<L: CommandLog, W>(&mut self, command: &Command<'_>, turn: &mut Turn<'_, L, W>) {
        if self.ids.is_used() {
            self.ids.lead(&mut self.state, turn.log);
        }
        let has_origins = self.origins.is_used() && self.origins.announce(command, &mut self.state, turn.log);
        let (true, Command::Enqueue { first, entries }) = (has_origins, *command) else {
            return self.record(command, turn);
        };
        let overlays: Vec<_> = entries.iter().map(|entry| entry.message.overlay?.without_origin()).collect();
        let stripped = entries.iter().zip(&overlays).map(|(entry, overlay)| NewEntry {
            message: MessageView { overlay: overlay.as_ref(), ..entry.message },
            ..*entry
        });
        self.record(&Command::Enqueue { first, entries: &stripped.collect::<Vec<_>>() }, turn);
    }

    #[inline]
    pub(super) fn record<L: CommandLog, W>(&mut self, command: &Command<'_>, turn: &mut Turn<'_, L, W>) {
        match turn.log.record(self.state.id, command) {
            Apply::Now => self.apply_to_state(command, turn.log.positions()),
            Apply::Later => {
                let holds_groups = self.discipline.holds_groups(&self.state);
                self.state.note_proposed(command, holds_groups, turn.now);
            }
        }
    }

    /// Apply a command of the log. This always succeeds and is deterministic: entries that the command names
    /// and the queue does not have are ignored. `positions` says where the new entries are in the store, in
    /// order; it may be empty. A leader calls [`Queue::tick`] afterwards, so that new ready messages are
    /// delivered. A replica that has stored pages calls [`Paging::load_pages_for`] first.
    pub fn apply(&mut self, command: &Command<'_>, positions: &[u64]) {
        if self.state.proposals.is_some() {
            return self.apply_proposed(command, positions);
        }
        self.apply_to_state(command, positions);
        if let Some(keys) = self.discipline.keys_mut() {
            keys.trim_replaced();
        }
    }

    /// Apply the oldest of the proposed commands.
    fn apply_proposed(&mut self, command: &Command<'_>, positions: &[u64]) {
        let added = self.state.volume_of(command);
        let before = (self.state.contents.entered_bytes(), self.depth().bytes);
        self.apply_to_state(command, positions);
        self.consumers.retry_parked = true;
        if matches!(command, Command::TxCommit { .. }) {
            // The messages were counted with the decision. Their bytes are known only now.
            self.count_transacted((0, 0), before);
        }
        if let (Command::Requeue { ids, .. }, Some(keys)) = (command, self.discipline.keys_mut()) {
            keys.find_replaced(ids);
        }
        self.state.note_applied(command, added);
    }

    fn apply_to_state(&mut self, command: &Command<'_>, positions: &[u64]) {
        if !self.discipline.prepare_for(command, &self.state) {
            return;
        }
        self.extended.note_change(&self.state, command);
        if self.ids.is_used()
            && let forgotten @ 1.. = self.ids.prepare_for(command, &self.state)
        {
            self.seldom_counters.get_or_insert_default().forgotten_ids += forgotten;
        }
        match command {
            Command::Delete => self.pending = PendingSettlements::default(),
            Command::Origins(change) => self.origins.apply(change),
            Command::Ids(change) => self.ids.apply(change),
            Command::Enqueue { first, entries } if self.origins.is_used() => {
                self.origins.remember(*first, entries.len())
            }
            _ => {}
        }
        let first = self.state.next;
        self.state.apply(command, positions);
        self.state.proposed = self.state.proposed.max(self.state.next);
        if let Some(stream) = self.discipline.stream_mut() {
            stream.apply(&mut self.state, &self.consumers, command);
        }
        self.discipline.note_added(&mut self.state.contents, &self.settings.readers, first..self.state.next);
    }
}
