//! A read-only walk over the entries, in the order of delivery. Unlike a browser it changes nothing: stored pages and
//! messages stay in the store, and the caller reads them.

use crate::ids::{Sequence, Time};
use crate::message::Message;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::contents::{Contents, EntryIndex};
use crate::queue::entries::entry::{ACQUIRED, Entry, ExpiryCheck, LEAVING, REDELIVERED};
use crate::queue::entries::saved::{SavedEntry, SavedMessage};
use crate::queue::entries::schedule::runs::StoredRun;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::sync::Arc;

/// A step ends when its entries have this many bytes.
const STEP_BYTES: u64 = 4 << 20;

/// A position in a queue: the walk goes on at this sequence of this priority level, and then with the lower levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The number of the level.
    pub level: u8,
    /// The first sequence that was not passed yet.
    pub sequence: Sequence,
}

impl Cursor {
    /// The position before all entries.
    pub const START: Cursor = Cursor { level: u8::MAX, sequence: Sequence(0) };

    /// The position behind the entry at this one.
    #[must_use]
    pub fn next(self) -> Cursor {
        Cursor { sequence: Sequence(self.sequence.0.saturating_add(1)), ..self }
    }
}

/// The order of the walk.
impl Ord for Cursor {
    fn cmp(&self, other: &Cursor) -> Ordering {
        other.level.cmp(&self.level).then(self.sequence.cmp(&other.sequence))
    }
}

impl PartialOrd for Cursor {
    fn partial_cmp(&self, other: &Cursor) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The entries that a walk shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryState {
    /// Entries that wait for a consumer.
    #[default]
    Ready,
    /// Entries that are delivered and not settled.
    Unacknowledged,
    /// Entries that are ready or unacknowledged.
    Either,
    /// Entries that wait for their due time. They all have level 0.
    Delayed,
}

impl EntryState {
    fn includes(self, entry: &Entry, expiry: ExpiryCheck) -> bool {
        if entry.is_ready() {
            self != EntryState::Unacknowledged && !entry.expired_before(expiry)
        } else {
            self != EntryState::Ready && entry.is_live() && entry.has(ACQUIRED) && !entry.has(LEAVING)
        }
    }
}

/// An entry that a walk has found.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The entry's position in the queue.
    pub cursor: Cursor,
    /// `None` if only the store has the message.
    pub message: Option<Arc<Message>>,
    /// Where the store has the message.
    pub position: u64,
    /// Whether the message may have been delivered before.
    pub redelivered: bool,
    /// The number of failed deliveries.
    pub delivery_count: u16,
    /// When the message expires; `Time(0)` is never. In a stream, this is the time of its arrival.
    pub expires: Time,
    /// The due time of a delayed entry.
    pub due: Option<Time>,
}

impl Seen {
    /// How a walk shows a delayed entry.
    #[must_use]
    pub fn of_delayed(entry: &SavedEntry) -> Seen {
        Seen {
            cursor: Cursor { level: 0, sequence: entry.sequence },
            message: match &entry.message {
                SavedMessage::Here(message) => Some(Arc::clone(message)),
                SavedMessage::Stored { .. } => None,
            },
            position: entry.position,
            redelivered: entry.redelivered,
            delivery_count: entry.delivery_count,
            expires: entry.expires,
            due: Some(entry.due),
        }
    }
}

/// What follows a cursor.
#[derive(Clone, Debug)]
pub enum Ahead {
    /// These entries, perhaps none, and the position behind them.
    Entries(Vec<Seen>, Cursor),
    /// The entries of a stored page, as far as they have the level of the cursor and it has not passed them.
    Page {
        /// Where the store has the page.
        position: u64,
        /// Whether all its messages may have been delivered before.
        redelivered: bool,
        /// The cursor, at the page's level.
        from: Cursor,
        /// The last sequence in the page.
        last: Sequence,
    },
    /// The delayed entries of a run as far as the cursor has not passed them, and those of its range that are in memory.
    Run(StoredRun, Vec<Seen>),
    /// Nothing.
    End,
}

impl Contents {
    /// Looks at what follows the cursor, in one bounded step.
    pub(crate) fn walk(&self, cursor: Cursor, state: EntryState, expiry: ExpiryCheck) -> Ahead {
        if state == EntryState::Delayed {
            return self.delayed_from(cursor.sequence);
        }
        for (level_index, level) in self.levels.iter().enumerate().filter(|(_, it)| it.number <= cursor.level)
        {
            let sequence = if level.number == cursor.level { cursor.sequence } else { Sequence(0) };
            let from = Cursor { level: level.number, sequence };
            // Stored pages lie between the two parts of a split level, or among the entries of mixed levels.
            let (pages, place) = (&self.stored_pages, level.find_from(sequence));
            let mut later = pages.range(pages.partition_point(|page| page.last < sequence)..);
            let page = later
                .find(|page| page.levels.contains(level.number))
                .filter(|_| state != EntryState::Unacknowledged && (self.mixes_levels || level_index == 1));
            if let Some(page) = page.filter(|page| place.is_none_or(|it| page.first < level.at(it).sequence))
            {
                return Ahead::Page {
                    position: page.page,
                    redelivered: page.redelivered,
                    from,
                    last: page.last,
                };
            }
            if let Some(place) = place {
                let end = page.map_or(Sequence(u64::MAX), |page| page.first);
                return self.entries_from(EntryIndex { level_index, place }, (from, end), state, expiry);
            }
        }
        Ahead::End
    }

    /// The first and last position of each run of entries that are unsettled or leaving, and may become ready again.
    /// After `limit` runs, each level adds at most one more, which may also cover ready entries.
    #[must_use]
    pub fn held_runs(&self, limit: usize) -> Vec<(Cursor, Cursor)> {
        let mut runs: Vec<(Cursor, Cursor)> = Vec::new();
        let mut left = self.unsettled.messages + self.leaving.messages;
        for level in &self.levels {
            let mut is_open = false;
            for entry in level.iter() {
                if left == 0 {
                    return runs;
                }
                if entry.is_ready() {
                    is_open &= runs.len() >= limit;
                    continue;
                }
                let at = Cursor { level: level.number, sequence: entry.sequence };
                match runs.last_mut().filter(|_| is_open) {
                    Some(run) => run.1 = at,
                    None => runs.push((at, at)),
                }
                (is_open, left) = (true, left - 1);
            }
        }
        runs
    }

    fn delayed_from(&self, first: Sequence) -> Ahead {
        let run = self.run_from(first);
        let (mut seen, mut bytes) = (Vec::new(), 0);
        let is_before_run = |entry: &&SavedEntry| run.as_ref().is_none_or(|run| entry.sequence < run.first);
        for entry in self.delayed_in(first..).take_while(is_before_run).take(STEP_LIMIT) {
            seen.push(Seen::of_delayed(entry));
            bytes += u64::from(self.size_of_saved(entry));
            if bytes >= STEP_BYTES {
                break;
            }
        }
        match (seen.last().map(|last| last.cursor.next()), run) {
            (Some(next), _) => Ahead::Entries(seen, next),
            (None, Some(run)) => {
                let in_memory = self.delayed_in(first..=run.last).map(Seen::of_delayed).collect();
                Ahead::Run(run, in_memory)
            }
            (None, None) => Ahead::End,
        }
    }

    fn entries_from(
        &self,
        first: EntryIndex,
        (mut cursor, end): (Cursor, Sequence),
        state: EntryState,
        expiry: ExpiryCheck,
    ) -> Ahead {
        let level = &self.levels[first.level_index];
        let (mut seen, mut bytes, mut next) = (Vec::new(), 0, Some(first.place));
        for _ in 0..STEP_LIMIT {
            let Some(place) = next.filter(|it| bytes < STEP_BYTES && level.at(*it).sequence < end) else {
                break;
            };
            let entry = level.at(place);
            let at = Cursor { sequence: entry.sequence, ..cursor };
            if state.includes(entry, expiry) {
                bytes += u64::from(entry.size);
                seen.push(Seen {
                    cursor: at,
                    message: self.message(EntryIndex { place, ..first }).map(|message| message.to_shared()),
                    position: entry.position,
                    redelivered: entry.has(REDELIVERED),
                    delivery_count: entry.delivery_count,
                    expires: entry.expires,
                    due: None,
                });
            }
            cursor = at.next();
            next = level.find_from(cursor.sequence);
        }
        Ahead::Entries(seen, cursor)
    }
}
