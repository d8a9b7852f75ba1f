//! Which messages a consumer wants, and how far it has searched for them.

use crate::command::{SequenceRange, sequences_of};
use crate::effect::scratch::SearchBudget;
use crate::ids::Sequence;
use crate::message::{HeadReaders, MessageView};
use crate::queue::consumers::{Consumer, Consumers, LevelProgress};
use crate::queue::delivery_batch::Slot;
use crate::queue::entries::entry::{Entry, REDELIVERED};
use crate::queue::state::State;
use crate::selector::MessageProperties;
use crate::settings::KEY_RANGE;
use crate::value::Value;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

impl Consumer {
    /// Whether the consumer takes only some messages, because it has a selector or has declined some.
    pub(crate) fn is_selecting(&self) -> bool {
        (self.selector.is_some() || !self.declined.is_empty()) && !self.browse
    }

    /// Whether the consumer wants a message, by its selector, the publisher, and what it has declined.
    pub(crate) fn wants(
        &self,
        message: &MessageView<'_>,
        entry: &Entry,
        readers: &HeadReaders,
        search_budget: &mut SearchBudget,
    ) -> bool {
        if (self.no_local && message.publisher == self.connection) || self.declined.contains(&entry.sequence)
        {
            return false;
        }
        let Some(selector) = &self.selector else { return true };
        let (redelivered, expires) = (entry.has(REDELIVERED), entry.expires);
        let properties = MessageProperties { message: *message, readers, redelivered, expires };
        selector.selects(&properties, &mut search_budget.comparisons)
    }

    /// The first sequence of a level that the consumer may not have seen.
    pub(crate) fn first_unseen(&self, level: u8) -> Sequence {
        let seen = self.progress.iter().find(|seen| seen.level == level);
        Sequence(seen.map_or(0, |seen| seen.sequence.0 + 1))
    }

    /// Whether this is the next entry that the consumer is known to want.
    pub(crate) fn is_next_wanted(&self, level: u8, sequence: Sequence) -> bool {
        let mut seen = self.progress.iter();
        seen.any(|seen| seen.level == level && seen.wants_next && seen.sequence.0 + 1 == sequence.0)
    }

    /// Whether the consumer is asked for an entry although it is still searching: it is known to want this
    /// one next, and it has searched the levels above.
    pub(crate) fn is_to_be_asked(&self, level: u8, sequence: Sequence) -> bool {
        self.searching <= Some(level) && self.is_next_wanted(level, sequence)
    }

    /// Note that the consumer is done with all entries of a level up to this one.
    pub(crate) fn mark_seen(&mut self, level: u8, sequence: Sequence) {
        self.set_progress(LevelProgress { level, sequence, wants_next: false });
    }

    /// Note that the consumer is done with the entries of a level before this one. `known` says whether it
    /// wants this one, or only may want it.
    pub(crate) fn set_next_to_see(&mut self, level: u8, sequence: Sequence, known: bool) {
        let sequence = Sequence(sequence.0.saturating_sub(1));
        self.set_progress(LevelProgress { level, sequence, wants_next: known });
    }

    fn set_progress(&mut self, now: LevelProgress) {
        match self.progress.iter_mut().find(|seen| seen.level == now.level) {
            Some(seen) => *seen = now,
            None => self.progress.push(now),
        }
    }
}

impl Consumers {
    /// Count one more consumer with a selector.
    pub(crate) fn begin_selecting(&mut self) {
        self.selecting += 1;
        if self.selecting == 1 {
            // Progress was not kept while no consumer had a selector.
            self.each_mut()
                .filter(|consumer| !consumer.browse)
                .for_each(|consumer| consumer.progress.clear());
        }
    }

    /// A consumer that has declined a message must not receive it under its new sequence either.
    pub(crate) fn renumber_declined(&mut self, ids: &[SequenceRange], first: Sequence) {
        if self.selecting == 0 {
            return;
        }
        let declining = self.iter().filter(|(_, consumer)| !consumer.declined.is_empty());
        for slot in declining.map(|(slot, _)| slot).collect::<Vec<_>>() {
            let Some(consumer) = self.get_mut(slot) else { continue };
            for (old, new) in sequences_of(ids).zip(first.0..) {
                if consumer.declined.remove(&old) {
                    consumer.declined.insert(Sequence(new));
                }
            }
        }
    }

    /// Keeps an entry from a consumer, as if the consumer's selector did not match it.
    pub(crate) fn decline(&mut self, state: &mut State, slot: Slot, sequence: Sequence) {
        let Some(consumer) = self.get_mut(slot).filter(|consumer| !consumer.browse) else { return };
        let was_selecting = consumer.is_selecting();
        if consumer.declined.len() == MAX_DECLINED {
            let (contents, next) = (&mut state.contents, state.next);
            consumer
                .declined
                .retain(|it| *it >= next || contents.find(*it).is_some() || contents.delayed(*it).is_some());
        }
        if consumer.declined.len() == MAX_DECLINED {
            consumer.declined.pop_first();
        }
        consumer.declined.insert(sequence);
        if !was_selecting {
            self.begin_selecting();
        }
    }
}

/// The keys that a browser has still to read.
#[derive(Debug)]
pub(crate) struct KeyRange {
    next: Bound<Arc<[u8]>>,
    last: Arc<[u8]>,
}

impl KeyRange {
    /// The range that a consumer's arguments ask for.
    pub(crate) fn of(arguments: &[(String, Value)]) -> Option<Box<KeyRange>> {
        let (_, Value::List(ends)) = arguments.iter().find(|(name, _)| name == KEY_RANGE)? else {
            return None;
        };
        let (first, last) = (ends.first()?.as_bytes()?, ends.get(1)?.as_bytes()?);
        Some(Box::new(KeyRange { next: Bound::Included(first.into()), last: last.into() }))
    }

    /// The newest entry of the next key. It stays the next one until [`KeyRange::pass`].
    pub(crate) fn peek(&mut self, newest: &BTreeMap<Arc<[u8]>, Sequence>) -> Option<Sequence> {
        let mut rest = newest.range::<Arc<[u8]>, _>((self.next.as_ref(), Bound::Unbounded));
        let (key, sequence) = rest.next().filter(|(key, _)| **key <= self.last)?;
        self.next = Bound::Included(Arc::clone(key));
        Some(*sequence)
    }

    pub(crate) fn pass(&mut self) {
        if let Bound::Included(key) = &self.next {
            self.next = Bound::Excluded(Arc::clone(key));
        }
    }
}

/// The most declined entries that a consumer remembers. It may receive older ones again.
const MAX_DECLINED: usize = 1024;
