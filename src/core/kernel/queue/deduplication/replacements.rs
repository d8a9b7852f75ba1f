//! Finds the messages that are replaced or have expired as soon as a queue has applied its new entries.
//!
//! Without a window, such a message must suppress nothing, or a last-value queue would keep an outdated value.

use crate::command::NewEntry;
use crate::command::deduplication::{Id, KnownId};
use crate::ids::Time;
use crate::message::MessageView;
use crate::queue::state::State;
use crate::queue::step_settings::{StepSettings, identity};
use std::collections::{BTreeMap, BTreeSet};

/// The last-value key of an entry that is not applied yet, and the digest of its id.
#[derive(Clone, Debug)]
pub(super) struct NewValue {
    key: Option<Vec<u8>>,
    pub(super) id: Option<u128>,
}

impl NewValue {
    /// `None` unless the queue keeps last values, and deduplicates without a window.
    pub(super) fn new(
        entry: &NewEntry<'_>,
        id: Option<Id>,
        state: &State,
        queue: &StepSettings,
        key_header: Option<&str>,
    ) -> Option<NewValue> {
        key_header.filter(|_| has_no_window(state)).map(|header| NewValue {
            // A delayed entry replaces nothing until it is due.
            key: key_of(&entry.message, queue, header).filter(|_| !entry.is_delayed()),
            id: id.map(Id::digest),
        })
    }
}

fn has_no_window(state: &State) -> bool {
    state.id_retention().is_some_and(|retention| retention.while_queued)
}

fn key_of(message: &MessageView<'_>, queue: &StepSettings, header: &str) -> Option<Vec<u8>> {
    identity(&queue.readers.of(message.origin).header(message.head, header)?)
}

/// Whether an entry leaves no id, because it expires at once and the queue has no window.
pub(super) fn leaves_no_id(entry: &NewEntry<'_>, state: &State, now: Time) -> bool {
    let by_queue = state.limits.message_ttl == Some(0) && !entry.is_delayed();
    (by_queue || (entry.expires.0 != 0 && entry.expires <= now.max(entry.due))) && has_no_window(state)
}

/// What a series of new values replaces.
#[derive(Default)]
pub(super) struct Replacements {
    /// Empty unless the queue keeps last values.
    key_header: Box<str>,
    /// The id of the newest value of each key.
    newest: BTreeMap<Vec<u8>, Option<u128>>,
    /// The ids of the new values that later ones replace.
    replaced: BTreeSet<u128>,
}

impl Replacements {
    pub(super) fn new(key_header: Option<&str>) -> Self {
        Self { key_header: key_header.unwrap_or_default().into(), ..Self::default() }
    }

    pub(super) fn add(&mut self, value: &NewValue) {
        self.replaced.extend(value.key.clone().and_then(|key| self.newest.insert(key, value.id)).flatten());
        if let Some(id) = value.id {
            self.replaced.remove(&id);
        }
    }

    /// Whether the new value with this id is replaced.
    pub(super) fn has_new(&self, id: Id) -> bool {
        self.replaced.contains(&id.digest())
    }

    /// Whether the entry of a known id is replaced.
    pub(super) fn has_known(&self, known: &KnownId, state: &mut State, queue: &StepSettings) -> bool {
        if self.newest.is_empty() {
            return false;
        }
        let Some(entry_index) = state.contents.find(known.sequence()) else { return false };
        let key =
            state.contents.message(entry_index).and_then(|message| key_of(&message, queue, &self.key_header));
        key.and_then(|key| self.newest.get(&key)).is_some_and(|id| *id != Some(known.id().digest()))
    }
}
