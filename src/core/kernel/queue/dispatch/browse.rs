//! Browsers: consumers that read messages without removing them. Each browser keeps a position per priority
//! level.

use crate::command::CommandLog;
use crate::effect::scratch::SearchBudget;
use crate::ids::Time;
use crate::message::HeadReaders;
use crate::queue::delivery_batch::BROWSED;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::MessageLocation;
use crate::queue::step_settings::StepSettings;
use crate::queue::{Contents, Queue, SharedWindows, Turn};

/// What a browser gets next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextToBrowse {
    /// There is nothing for the browser, or it has no credit.
    Nothing,
    /// One step has skipped enough entries. There may be something behind them.
    Later,
    /// This entry. If only the store has its message, the browser may turn out not to want it.
    Entry(EntryIndex),
}

impl Queue {
    pub(crate) fn dispatch_browsers<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        turn.effects.scratch.search_budget.begin();
        let (mut held_up, mut first_without_memory) = (None, None);
        for at in 0..self.consumers.browsers.len() {
            let (index, mut is_served) = (self.consumers.browsers[at], false);
            loop {
                let entry_index =
                    match self.next_to_browse(index, turn.now, &mut turn.effects.scratch.search_budget) {
                        NextToBrowse::Entry(entry_index) => entry_index,
                        NextToBrowse::Nothing => break,
                        NextToBrowse::Later => {
                            held_up = held_up.or(Some(at));
                            break;
                        }
                    };
                if matches!(self.state.contents.at(entry_index).location, MessageLocation::Stored) {
                    self.state.contents.fetch_message(entry_index, turn.effects);
                    break;
                }
                if !turn.effects.allowance.admits(self.state.contents.at(entry_index).size)
                    || !self
                        .consumers
                        .affords(index, || size_of(&self.state.contents, &self.settings.readers, entry_index))
                    || !self.consumers.window_open(index, turn.windows, self.counters.delivered)
                {
                    break;
                }
                self.consumers
                    .spend(index, || size_of(&self.state.contents, &self.settings.readers, entry_index));
                is_served = true;
                let acknowledge = self.add_to_batch(index, entry_index, BROWSED, turn.effects);
                let (level, sequence) = (
                    self.state.contents.levels[entry_index.level_index].number,
                    self.state.contents.at(entry_index).sequence,
                );
                let Some(consumer) = self.consumers.at_mut(index) else { break };
                consumer.mark_seen(level, sequence);
                consumer.key_range.iter_mut().for_each(|range| range.pass());
                if consumer.observer {
                    continue;
                }
                self.seldom_counters.get_or_insert_default().browsed += 1;
                if acknowledge {
                    self.counters.delivered += 1;
                } else {
                    self.counters.delivered_no_ack += 1;
                    self.seldom_counters.get_or_insert_default().browsed_no_ack += 1;
                }
            }
            if turn.effects.allowance.lacks_bytes {
                first_without_memory.get_or_insert(at + usize::from(is_served));
            }
        }
        if let Some(at) = held_up {
            // The next step starts with the browser behind this one.
            self.consumers.browsers.rotate_left(at + 1);
            turn.effects.more = true;
        } else if let Some(at) = first_without_memory {
            // Browsers take turns, or the last one would get no large message until all others had finished.
            self.consumers.browsers.rotate_left(at);
        }
    }

    /// The first ready entry that a browser has not seen, from the highest level down. Entries that it will
    /// never get count as seen: they have expired, its selector does not select them, or its own connection
    /// published them and it does not want those.
    pub(crate) fn next_to_browse(
        &mut self,
        index: u32,
        now: Time,
        search_budget: &mut SearchBudget,
    ) -> NextToBrowse {
        let expiry = self.state.expiry_check(now);
        let Queue { state, consumers, settings: StepSettings { readers, .. }, discipline, .. } = self;
        let contents = &mut state.contents;
        let Some(consumer) = consumers.at_mut(index).filter(|consumer| consumer.can_take()) else {
            return NextToBrowse::Nothing;
        };
        if let (Some(range), Some(keys)) = (&mut consumer.key_range, discipline.keys()) {
            while let Some(sequence) = range.peek(&keys.newest) {
                if search_budget.is_spent() {
                    return NextToBrowse::Later;
                }
                if let Some(entry_index) = contents.find(sequence)
                    && contents.at(entry_index).is_ready()
                    && !contents.at(entry_index).expired_before(expiry)
                {
                    return NextToBrowse::Entry(entry_index);
                }
                search_budget.messages += 1;
                range.pass();
            }
            return NextToBrowse::Nothing;
        }
        for level_index in 0..contents.open_levels() {
            let level = contents.levels[level_index].number;
            while let Some(place) = contents.levels[level_index].next_ready_from(consumer.first_unseen(level))
            {
                if search_budget.is_spent() {
                    return NextToBrowse::Later;
                }
                let entry_index = EntryIndex { level_index, place };
                if contents.follows_page(entry_index) {
                    return NextToBrowse::Nothing;
                }
                let entry = contents.at(entry_index);
                let wanted = !entry.expired_before(expiry)
                    && contents
                        .message(entry_index)
                        .is_none_or(|message| consumer.wants(&message, entry, readers, search_budget));
                if wanted {
                    return NextToBrowse::Entry(entry_index);
                }
                search_budget.messages += 1;
                consumer.mark_seen(level, entry.sequence);
                if consumer.selector.is_some() {
                    contents.unload(entry_index);
                }
            }
        }
        NextToBrowse::Nothing
    }
}

/// Bytes of byte credit that an entry's message takes.
fn size_of(contents: &Contents, readers: &HeadReaders, entry_index: EntryIndex) -> u64 {
    contents.message(entry_index).map_or(0, |message| readers.of(message.origin).size(&message))
}
