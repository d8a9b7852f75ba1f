//! The capacity that a queue has left for the entries of a batch.

use crate::command::NewEntry;
use crate::queue::entries::key_index::KeyVolumes;
use crate::queue::{Contents, DelayAdmission, Discipline, State, Volume};

/// Proposed entries and those of open transactions count as if they were ready.
pub(crate) struct Room {
    used: Volume,
    /// `None` unless the queue refuses messages when it is full.
    limit: Option<Volume>,
    /// How many more delayed publishes the queue accepts.
    delays: u64,
    /// The entries of a fair queue that have taken room, by key.
    keys: KeyVolumes,
    /// Whether an entry was refused that later ones must not overtake.
    is_closed: bool,
}

impl Room {
    /// `counted` are the entries that count against the queue's limit.
    #[inline]
    pub(super) fn new(state: &State, counted: Volume) -> Room {
        let limits = &state.limits;
        let [messages, bytes] = [limits.max_messages, limits.max_bytes].map(|it| it.unwrap_or(u64::MAX));
        let max_delayed = limits.delays.as_ref().and_then(|delays| delays.max_delayed).unwrap_or(u64::MAX);
        let delayed = state.census().delayed + state.parts.delayed();
        Room {
            used: counted + state.parts.reserved() + state.proposed_volume(),
            limit: state.refuses_when_full().then_some(Volume { messages, bytes }),
            delays: if state.delay_admission == DelayAdmission::All {
                max_delayed.saturating_sub(delayed)
            } else {
                0
            },
            keys: KeyVolumes::new(),
            is_closed: false,
        }
    }

    /// Takes the figures of the queue again, after it has stored the entries so far.
    pub(super) fn update(&mut self, current: Room) {
        *self = Room { is_closed: self.is_closed, ..current };
    }

    fn holds(&self, total: Volume) -> bool {
        self.limit.is_none_or(|limit| total.messages <= limit.messages && total.bytes <= limit.bytes)
    }

    /// Whether all these entries fit. None of them is delayed.
    pub(super) fn has_space_for(&self, entries: &[NewEntry<'_>], contents: &Contents) -> bool {
        let bytes = entries.iter().map(|entry| contents.size_of(&entry.message)).sum();
        self.holds(self.used + Volume { messages: entries.len() as u64, bytes })
    }

    /// Takes room for an entry, and returns whether there is any. A delayed entry must fit too, because it cannot be
    /// refused when it is due, but it takes no room while it waits.
    pub(super) fn take(&mut self, entry: &NewEntry<'_>, state: &State, discipline: &Discipline) -> bool {
        if entry.is_delayed() && self.delays == 0 {
            return false;
        }
        if let Some(limit) = self.limit {
            let own = Volume { messages: 1, bytes: state.contents.size_of(&entry.message) };
            let (total, key) = (self.used + own, state.contents.key_of(&entry.message));
            let fits = self.holds(total)
                || discipline.fits_as_replacement(entry, total.bytes, limit.bytes)
                || state.is_within_share(key, total, self.keys.get(&key).copied().unwrap_or_default());
            if self.is_closed || !fits {
                return false;
            }
            if !entry.is_delayed() {
                self.used = total;
                *self.keys.entry(key).or_default() += own;
            }
        }
        self.delays -= u64::from(entry.is_delayed());
        true
    }

    pub(super) fn note_refusal(&mut self, entry: &NewEntry<'_>, discipline: &Discipline) {
        self.is_closed |= !entry.is_delayed() && !discipline.admits_by_key();
    }
}
