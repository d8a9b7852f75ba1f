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
use crate::effect::scratch::SearchBudget;
use crate::ids::Sequence;
use crate::message::HeadReaders;
use crate::queue::consumers::Consumers;
use crate::queue::entries::contents::{Contents, EntryIndex};
use crate::queue::entries::priority_level::{Place, PriorityLevel};

/// A selector may use one part in this many of a step's search budget. Then others go on without its
/// consumer.
const SHARE: usize = 8;

impl PriorityLevel {
    /// The first parked entry with that sequence or a higher one.
    fn next_parked_from(&mut self, sequence: Sequence) -> Option<Place> {
        let parked = self.parked.starting_at(sequence).next()?;
        self.find(parked)
    }
}

impl Consumers {
    /// Whether a consumer wants an entry. Its message is in memory.
    pub(crate) fn wants(
        &mut self,
        contents: &Contents,
        readers: &HeadReaders,
        index: u32,
        entry_index: EntryIndex,
        search_budget: &mut SearchBudget,
    ) -> bool {
        let (Some(consumer), Some(message)) = (self.at_mut(index), contents.message(entry_index)) else {
            return false;
        };
        let before = search_budget.comparisons;
        let wanted = consumer.wants(&message, contents.at(entry_index), readers, search_budget);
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
        contents: &Contents,
        index: u32,
        entry_index: EntryIndex,
        effects: &mut Effects,
    ) -> bool {
        let (level, sequence) =
            (contents.levels[entry_index.level_index].number, contents.at(entry_index).sequence);
        let Some(consumer) = self.at_mut(index) else { return false };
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

    /// Whether a consumer has not searched all parked entries yet.
    pub(crate) fn is_behind(&self, contents: &Contents, index: u32) -> bool {
        self.at(index).is_some_and(|consumer| {
            let mut levels = contents.levels.iter().take(contents.open_levels());
            levels.any(|level| level.parked.starting_at(consumer.first_unseen(level.number)).next().is_some())
        })
    }

    /// Wake the next parked entry that each consumer in turn wants of each level. If `gone` names an entry,
    /// only consumers are searched for that were to get this entry. Consumers that have not finished are
    /// marked as `searching`.
    pub(crate) fn wake_wanted(
        &mut self,
        contents: &mut Contents,
        readers: &HeadReaders,
        gone: Option<(u8, Sequence)>,
        effects: &mut Effects,
    ) {
        let mut at = 0;
        let mut held_up = None;
        while let Some(index) = self.nth_in_turn(at) {
            at += 1;
            let concerned = gone.is_none_or(|(level, sequence)| {
                self.at(index).is_some_and(|consumer| consumer.first_unseen(level) == sequence)
            });
            if !concerned {
                continue;
            }
            let search = self.wake_next(contents, readers, index, &mut effects.scratch.search_budget);
            if let Some(consumer) = self.at_mut(index) {
                consumer.searching = match search {
                    ParkedSearch::Done => None,
                    ParkedSearch::Later(level) => Some(level),
                    ParkedSearch::Stored(entry_index) => {
                        Some(contents.levels[entry_index.level_index].number)
                    }
                };
                consumer.comparisons = 0;
            }
            match search {
                ParkedSearch::Done => continue,
                ParkedSearch::Later(_) => effects.more = true,
                // Fetch one message at a time, because other consumers may want the same.
                ParkedSearch::Stored(entry_index) if held_up.is_none() => {
                    contents.fetch_message(entry_index, effects)
                }
                ParkedSearch::Stored(_) => {}
            }
            held_up = held_up.or(Some(index));
        }
        if let Some(index) = held_up {
            // The next step starts with another consumer.
            self.end_turn(index);
        }
    }

    /// Wake the next parked entry that one consumer wants of each level.
    fn wake_next(
        &mut self,
        contents: &mut Contents,
        readers: &HeadReaders,
        index: u32,
        search_budget: &mut SearchBudget,
    ) -> ParkedSearch {
        let Some(consumer) = self.at_mut(index) else { return ParkedSearch::Done };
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
    pub(crate) fn note_parked(
        &mut self,
        contents: &mut Contents,
        readers: &HeadReaders,
        entry_index: EntryIndex,
        search_budget: &mut SearchBudget,
    ) -> bool {
        let parked = &contents.levels[entry_index.level_index].parked;
        let entry = contents.at(entry_index);
        let level = contents.levels[entry_index.level_index].number;
        let sequence = entry.sequence;
        let mut mistaken = false;
        for consumer in self.each_mut().filter(|consumer| !consumer.browse) {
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
