//! Origin ids, by which a queue stores a message from a bridge or a delayed exchange only once.
//! docs/internals/origin-ids.md has the safety argument.
//!
//! - `source`: gives ids to the deliveries for a bridge, and to due messages.
//! - `target`: drops the publishes whose ids are known, and logs the ids of the others.
//!
//! A queue has this state only after one of them has used it.

mod source;
mod target;

use crate::command::origins::{Announced, Change, OriginChange, Spans};
use crate::command::stored_ids::StoredIds;
use crate::command::{Command, CommandLog};
use crate::ids::{Generation, OriginId, Sequence};
use crate::queue::state::State;
use std::collections::{BTreeSet, VecDeque};

/// A queue's state as a source and as a target.
#[derive(Debug, Default)]
pub struct Origins(Option<Box<OriginState>>);

#[derive(Debug, Default)]
struct OriginState {
    spans: Spans,
    stored: StoredIds,
    announced: VecDeque<Announced>,
    /// `None` until this process, or this leader, has ended the generation and the announcement of its predecessor.
    leading: Option<Leading>,
}

/// The state that is not logged.
#[derive(Debug, Default)]
struct Leading {
    /// The spans once all proposed commands are applied.
    spans: Spans,
    /// The ids of the entries that are proposed and not applied.
    proposed: BTreeSet<(Generation, Sequence)>,
    /// No lower sequence can be delivered again.
    floor: DurableSequence,
    /// Entries with lower sequences keep their ids across a crash.
    stable: DurableSequence,
}

/// A sequence that follows its queue as the log becomes durable.
#[derive(Debug, Default)]
struct DurableSequence {
    value: Sequence,
    /// The next value, and the log position that must be durable before.
    next: (Sequence, u64),
}

impl DurableSequence {
    fn follow(&mut self, current: Sequence, log: &impl CommandLog) {
        let unsynced = log.unsynced();
        if unsynced.is_empty() {
            (self.value, self.next) = (current, (current, 0));
        } else if self.next.1 <= unsynced.start {
            self.value = std::mem::replace(&mut self.next, (current, unsynced.end)).0;
        }
    }
}

impl Origins {
    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn resign(&mut self) {
        self.0.iter_mut().for_each(|origins| origins.leading = None);
    }

    pub(crate) fn memory(&self) -> usize {
        self.0.as_ref().map_or(0, |origins| size_of::<OriginState>() + origins.stored.memory())
    }

    /// The change that gives another queue the applied origin state of this one. It must follow that queue's entries.
    #[must_use]
    pub fn saved_origins(&self) -> Option<OriginChange> {
        self.0
            .as_ref()
            .map(|origins| OriginChange(Change::Restore(origins.spans.clone(), origins.stored.clone())))
    }

    #[cold]
    pub(super) fn apply(&mut self, OriginChange(change): &OriginChange) {
        let origins = self.0.get_or_insert_default();
        origins.announced.clear();
        match change {
            Change::Spans(spans) => origins.spans.clone_from(spans),
            Change::Announce(announced) => origins.announced.extend(announced),
            Change::Restore(spans, stored) => {
                **origins =
                    OriginState { spans: spans.clone(), stored: stored.clone(), ..OriginState::default() }
            }
        }
    }

    fn log(&mut self, change: Change, state: &mut State, log: &mut impl CommandLog) {
        let change = OriginChange(change);
        if state.record_for_part(&Command::Origins(&change), log) {
            self.apply(&change);
        }
    }

    /// Ends the generation and the announcement of an earlier process or leader, whose last sequences may be given
    /// again. This must precede every command that adds entries.
    fn lead(&mut self, state: &mut State, log: &mut impl CommandLog) -> &mut Leading {
        let (next, origins) = (state.next, self.0.get_or_insert_default());
        if origins.leading.is_none() {
            let mut spans: Spans = origins.spans.iter().copied().filter(|(first, _)| *first < next).collect();
            if spans.last().is_some_and(|(_, generation)| generation.is_some()) {
                spans.push((next, None));
            }
            origins.leading = Some(Leading { spans: spans.clone(), ..Leading::default() });
            self.log(Change::Spans(spans), state, log);
        }
        self.0.get_or_insert_default().leading.get_or_insert_default()
    }
}
