//! Dispatch to consumers with selectors.
//!
//! ```text
//! new or returned entry -> each consumer in turn is asked -> delivered, or parked if nobody wants it
//! consumer in turn      -> searches the parked entries behind those it has seen -> the next one it wants is woken
//! ```
//!
//! A parked entry stays ready, and is not read again at every dispatch. Each consumer keeps a scan cursor per
//! level (`progress`), before which no parked entry matches its selector, and continues from there. A step
//! has a limited search budget. While a consumer is still searching, others are served, and it is asked only
//! for the entry it has found. If an entry is returned and parked before a consumer's cursor and matches its
//! selector, the cursor is moved back.
//!
//! Queues with message groups do not search. They try all parked entries again whenever something changes.

use crate::effect::Effects;
use crate::ids::Sequence;
use crate::message::{HeadReaders, MessageView};
use crate::queue::dispatch::consumers::{Consumer, Consumers, LevelProgress};
use crate::queue::entries::contents::{Contents, EntryIndex};
use crate::queue::entries::entry::{Entry, REDELIVERED};

use crate::queue::entries::priority_level::{Place, PriorityLevel};
use crate::queue::{Queue, SearchBudget};
use crate::selector::MessageProperties;

/// A selector may use one part in this many of a step's search budget. Then others go on without its
/// consumer.
const SHARE: usize = 8;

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
    fn is_next_wanted(&self, level: u8, sequence: Sequence) -> bool {
        let mut seen = self.progress.iter();
        seen.any(|seen| seen.level == level && seen.wants_next && seen.sequence.0 + 1 == sequence.0)
    }

    /// Whether the consumer is asked for an entry although it is still searching: it is known to want this
    /// one next, and it has searched the levels above.
    fn is_to_be_asked(&self, level: u8, sequence: Sequence) -> bool {
        self.searching <= Some(level) && self.is_next_wanted(level, sequence)
    }

    /// Note that the consumer is done with all entries of a level up to this one.
    pub(crate) fn mark_seen(&mut self, level: u8, sequence: Sequence) {
        self.set_progress(LevelProgress { level, sequence, wants_next: false });
    }

    /// Note that the consumer is done with the entries of a level before this one. `known` says whether it
    /// wants this one, or only may want it.
    fn set_next_to_see(&mut self, level: u8, sequence: Sequence, known: bool) {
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
}

impl PriorityLevel {
    /// The first parked entry with that sequence or a higher one.
    fn next_parked_from(&mut self, sequence: Sequence) -> Option<Place> {
        let parked = self.parked.starting_at(sequence).next()?;
        self.find(parked)
    }
}

impl Contents {
    /// Free the memory of a message that nobody wants now, if the store has it and memory is short.
    pub(crate) fn unload(&mut self, entry_index: EntryIndex) {
        if self.is_over_budget() && self.at(entry_index).is_ready() {
            self.leave_to_store(entry_index);
        }
    }
}

impl Queue {
    /// Whether consumers search through parked entries.
    pub(crate) fn searches_parked(&self) -> bool {
        self.consumers.selecting > 0 && self.groups.is_none() && !self.is_fair()
    }

    /// Whether a consumer wants an entry. Its message is in memory.
    pub(crate) fn wants(
        &mut self,
        index: u32,
        entry_index: EntryIndex,
        search_budget: &mut SearchBudget,
    ) -> bool {
        let (Some(consumer), Some(message)) =
            (self.consumers.at_mut(index), self.state.contents.message(entry_index))
        else {
            return false;
        };
        let before = search_budget.comparisons;
        let wanted =
            consumer.wants(&message, self.state.contents.at(entry_index), &self.readers, search_budget);
        consumer.comparisons += search_budget.comparisons - before;
        wanted
    }

    /// Whether a consumer in turn must not be asked for an entry yet. It is searching through parked entries,
    /// or it will, because its selector has used its share of the step's budget, or the budget is spent. So
    /// it does not hold up others.
    ///
    /// A consumer that is known to want the entry next is asked in any case. Otherwise the others, who check
    /// the entry again whenever it is parked, could use up the budget of each step, and nobody would get
    /// further.
    pub(crate) fn is_searching(
        &mut self,
        index: u32,
        entry_index: EntryIndex,
        effects: &mut Effects,
    ) -> bool {
        if !self.searches_parked() {
            return false;
        }
        let (level, sequence) = (
            self.state.contents.levels[entry_index.level_index].number,
            self.state.contents.at(entry_index).sequence,
        );
        let Some(consumer) = self.consumers.at_mut(index) else { return false };
        let search_budget = &effects.scratch.search_budget;
        let begins = consumer.searching.is_none();
        let has_budget = consumer.selector.is_none()
            || !(search_budget.is_spent() || consumer.comparisons > search_budget.most / SHARE);
        if (begins && has_budget) || consumer.is_to_be_asked(level, sequence) {
            return false;
        }
        consumer.searching = consumer.searching.max(Some(level));
        effects.more |= begins;
        true
    }

    /// Wake the next parked entry that each consumer in turn wants of each level. If `gone` names an entry,
    /// only consumers are searched for that were to get this entry. Consumers that have not finished are
    /// marked as `searching`.
    pub(crate) fn wake_wanted(&mut self, gone: Option<(u8, Sequence)>, effects: &mut Effects) {
        let mut at = 0;
        let mut held_up = None;
        while let Some(index) = self.consumers.nth_in_turn(at) {
            at += 1;
            let concerned = gone.is_none_or(|(level, sequence)| {
                self.consumers.at(index).is_some_and(|consumer| consumer.first_unseen(level) == sequence)
            });
            if !concerned {
                continue;
            }
            let search = self.wake_next(index, &mut effects.scratch.search_budget);
            if let Some(consumer) = self.consumers.at_mut(index) {
                consumer.searching = match search {
                    ParkedSearch::Done => None,
                    ParkedSearch::Later(level) => Some(level),
                    ParkedSearch::Stored(entry_index) => {
                        Some(self.state.contents.levels[entry_index.level_index].number)
                    }
                };
                consumer.comparisons = 0;
            }
            match search {
                ParkedSearch::Done => continue,
                ParkedSearch::Later(_) => effects.more = true,
                // Fetch one message at a time, because other consumers may want the same.
                ParkedSearch::Stored(entry_index) if held_up.is_none() => {
                    self.fetch_message(entry_index, effects)
                }
                ParkedSearch::Stored(_) => {}
            }
            held_up = held_up.or(Some(index));
        }
        if let Some(index) = held_up {
            // The next step starts with another consumer.
            self.consumers.end_turn(index);
        }
    }

    /// Wake the next parked entry that one consumer wants of each level.
    fn wake_next(&mut self, index: u32, search_budget: &mut SearchBudget) -> ParkedSearch {
        let Queue { state, consumers, readers, .. } = self;
        let contents = &mut state.contents;
        let Some(consumer) = consumers.at_mut(index) else { return ParkedSearch::Done };
        let mut met = None;
        for level_index in 0..contents.open_levels() {
            let level = contents.levels[level_index].number;
            // The tail of a split queue has the same level number as its front.
            while met != Some(level) {
                let from = consumer.first_unseen(level);
                let awake = contents.levels[level_index].passed.contains(&from);
                let place = match awake {
                    true => contents.levels[level_index].find(from),
                    false => contents.levels[level_index].next_parked_from(from),
                };
                let Some(place) = place else { break };
                let entry_index = EntryIndex { level_index, place };
                let entry = contents.at(entry_index);
                let sequence = entry.sequence;
                let wanted = match contents.message(entry_index) {
                    _ if consumer.is_next_wanted(level, sequence) => true,
                    // The entry is awake, so it is tried before those behind it.
                    None if awake => true,
                    None => return ParkedSearch::Stored(entry_index),
                    Some(_) if search_budget.is_spent() => return ParkedSearch::Later(level),
                    Some(message) => consumer.wants(&message, entry, readers, search_budget),
                };
                if wanted {
                    consumer.set_next_to_see(level, sequence, true);
                    contents.levels[level_index].wake(sequence);
                    met = Some(level);
                } else {
                    search_budget.messages += 1;
                    consumer.mark_seen(level, sequence);
                    if !awake {
                        contents.unload(entry_index);
                    }
                }
            }
        }
        ParkedSearch::Done
    }

    /// Update the consumers' progress for an entry that is about to be parked, because no consumer that was
    /// asked wants it. Returns true if a consumer was thought to want it, and must search for another.
    pub(crate) fn note_parked(&mut self, entry_index: EntryIndex, search_budget: &mut SearchBudget) -> bool {
        let Queue { state, consumers, readers, .. } = self;
        let contents = &mut state.contents;
        let parked = &contents.levels[entry_index.level_index].parked;
        let entry = contents.at(entry_index);
        let level = contents.levels[entry_index.level_index].number;
        let sequence = entry.sequence;
        let mut mistaken = false;
        for consumer in consumers.each_mut().filter(|consumer| !consumer.browse) {
            let from = consumer.first_unseen(level);
            if consumer.queued && (consumer.searching.is_none() || consumer.is_to_be_asked(level, sequence)) {
                if from <= sequence && parked.starting_at(from).next().is_none_or(|next| next >= sequence) {
                    mistaken |= consumer.is_next_wanted(level, sequence);
                    consumer.mark_seen(level, sequence);
                }
            } else if from > sequence {
                let known = !search_budget.is_spent();
                let wanted = |message| consumer.wants(&message, entry, readers, search_budget);
                if !known || contents.message(entry_index).is_some_and(wanted) {
                    consumer.set_next_to_see(level, sequence, known);
                }
            }
        }
        contents.unload(entry_index);
        mistaken
    }

    /// Whether a consumer has not searched all parked entries yet.
    pub(crate) fn is_behind(&self, index: u32) -> bool {
        let contents = &self.state.contents;
        self.searches_parked()
            && self.consumers.at(index).is_some_and(|consumer| {
                let mut levels = contents.levels.iter().take(contents.open_levels());
                levels.any(|level| {
                    level.parked.starting_at(consumer.first_unseen(level.number)).next().is_some()
                })
            })
    }
}

/// The result of searching through parked entries.
enum ParkedSearch {
    /// The consumer has found what it wants next of each level, or there is nothing.
    Done,
    /// The budget of this step is spent. The consumer continues with this level.
    Later(u8),
    /// This message must come from the store first.
    Stored(EntryIndex),
}
