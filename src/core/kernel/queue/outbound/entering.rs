//! How messages enter the outbound list, and how they are removed from it without being sent.
//!
//! The list is not logged. After a restart, a dead letter is recognised by a *mark*, which the log has in place of its count
//! of failed deliveries.

use super::list::{Content, Letter, Waiting};
use super::{Cause, DeadLetter, Lane, LetterId};
use crate::command::{Command, CommandLog, DropReason, SequenceRange, count_of, push_sequence};
use crate::ids::{Sequence, Time};
use crate::message::{DeathReason, MessageView};
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::{Entry, LEAVING, SET_ASIDE, mark_of};
use crate::queue::state::EVERYTHING;
use crate::queue::{Contents, DiscardReason, Queue, State, Turn};

/// Bytes of bodies that may wait for their first attempt, roughly. One message may always leave, however long it is.
const BYTES_ON_THE_WAY: u64 = 8 << 20;

impl Contents {
    /// Whether fewer than the messages of `steps` steps wait for their first attempt or for the log.
    pub(crate) fn keeps_pace(&self, steps: u64) -> bool {
        self.leaving.messages - self.set_aside.messages < steps * STEP_LIMIT as u64
            && self.leaving.bytes - self.set_aside.bytes < steps * BYTES_ON_THE_WAY
    }

    /// Stops counting a leaving entry in [`Contents::keeps_pace`].
    pub(crate) fn set_aside(&mut self, entry_index: EntryIndex) {
        let entry = self.at_mut(entry_index);
        if !entry.has(SET_ASIDE) {
            entry.flags |= SET_ASIDE;
            let size = entry.size;
            self.set_aside.add_one(size);
        }
    }

    /// Undoes [`Contents::set_aside`].
    pub(crate) fn end_setting_aside(&mut self, entry_index: EntryIndex) {
        let entry = self.at_mut(entry_index);
        if entry.has(SET_ASIDE) {
            entry.flags &= !SET_ASIDE;
            let size = entry.size;
            self.set_aside.remove_one(size);
        }
    }

    /// Whether so many letters wait that their messages should be left to the store.
    pub(super) fn has_many_letters(&self) -> bool {
        self.set_aside.messages > STEP_LIMIT as u64 || self.set_aside.bytes > BYTES_ON_THE_WAY
    }

    pub(super) fn find_leaving(&mut self, sequence: Sequence) -> Option<EntryIndex> {
        self.find(sequence).filter(|index| self.at(*index).has(LEAVING))
    }
}

impl State {
    /// Whether the queue may add another letter by its own decision. A queue of any length may expire at once, and the
    /// entries of letters cannot leave memory.
    pub(crate) fn may_send_more(&self, steps: u64) -> bool {
        self.contents.keeps_pace(steps) && !self.has_too_many_letters
    }
}

impl Letter {
    /// Makes the log say that the entry is a dead letter. Returns the command for that, if one is needed.
    pub(super) fn mark(&mut self) -> Option<Command<'static>> {
        let (Cause::Death(reason) | Cause::Alternate(reason)) = self.cause else { return None };
        let command = Command::Redeliver { sequence: self.sequence()?, failures: mark_of(reason) };
        std::mem::take(&mut self.needs_mark).then_some(command)
    }
}

impl Queue {
    /// Whether dead letters stay in this queue until a target has taken them.
    #[must_use]
    pub fn keeps_dead_letters(&self) -> bool {
        self.state.limits.dead_letters_at_least_once == Some(true) && !self.state.emptying
    }

    /// The number of letters in the outbound list.
    #[inline]
    #[must_use]
    pub fn letters(&self) -> u64 {
        self.outbound.len() as u64
    }

    /// The memory of the outbound list, including the entries that it keeps from being paged.
    #[inline]
    #[must_use]
    pub fn letters_memory(&self) -> usize {
        self.outbound.memory() + self.outbound.len() * size_of::<Entry>()
    }

    /// A dead-letter exchange comes before an alternate exchange.
    fn cause_of(&self, reason: DeathReason) -> Cause {
        let has_alternate =
            self.state.limits.dead_letter_exchange.is_none() && self.alternate_exchange().is_some();
        if has_alternate { Cause::Alternate(reason) } else { Cause::Death(reason) }
    }

    /// Sends an entry to the dead-letter exchange, or else to the alternate exchange.
    pub(crate) fn dead_letter<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        reason: DeathReason,
        turn: &mut Turn<'_, L, W>,
    ) {
        let mut letter =
            Letter { needs_mark: true, ..self.begin_leaving(entry_index, self.cause_of(reason), turn) };
        // A new leader may find the entry ready and deliver it after later messages, which only a redelivery may do.
        if turn.log.is_handed_over() {
            let Entry { sequence, delivery_count: failures, .. } = *self.state.contents.at(entry_index);
            let mark = turn.effects.allowance.marks_letters.then(|| letter.mark()).flatten();
            self.commit(&mark.unwrap_or(Command::Redeliver { sequence, failures }), turn);
        }
        self.outbound.push(letter);
    }

    /// Adds an entry to the outbound list that needs no mark, because it would leave in the same way after a restart.
    pub(crate) fn send_entry<L, W>(&mut self, entry_index: EntryIndex, cause: Cause, turn: &Turn<'_, L, W>) {
        let letter = self.begin_leaving(entry_index, cause, turn);
        self.outbound.push(letter);
    }

    /// Compares the length of the list with what this step allows.
    pub(crate) fn count_letters<L, W>(&mut self, turn: &Turn<'_, L, W>) {
        self.state.has_too_many_letters = self.letters() >= turn.effects.allowance.max_letters;
    }

    fn begin_leaving<L, W>(
        &mut self,
        entry_index: EntryIndex,
        cause: Cause,
        turn: &Turn<'_, L, W>,
    ) -> Letter {
        self.state.has_too_many_letters = self.letters() + 1 >= turn.effects.allowance.max_letters;
        self.counters.dead_lettered += u64::from(cause != Cause::Due);
        self.state.contents.mark_leaving(entry_index);
        Letter::new(Content::Entry(self.state.contents.at(entry_index).sequence), cause, turn.now)
    }

    /// Dead-letters a publish that the queue has refused.
    pub(crate) fn dead_letter_refused(&mut self, message: &MessageView<'_>, now: Time) {
        let cause = Cause::Death(DeathReason::Displaced);
        let message = self.settings.dead_message(&self.state.limits, message, DeathReason::Displaced, now);
        let built = DeadLetter::new(cause, message);
        self.counters.dead_lettered += 1;
        self.outbound.push(Letter::new(Content::Built(Box::new(built)), cause, now));
    }

    /// Notes that a message from [`Queue::move_out`] is in flight to this many queues of other nodes. Report their
    /// answers with [`Queue::letters_answered`]. If one refuses the message, it becomes ready again.
    pub fn begin_remote_move(&mut self, sequence: Sequence, targets: u32) -> LetterId {
        let letter = Letter::new(Content::Entry(sequence), Cause::Move, Time(0));
        self.outbound.add(Letter { open: targets, ..letter }).0
    }

    /// Puts the entries into the list again that an earlier process or leader has marked.
    pub(crate) fn resume_letters(&mut self) {
        let mut marked = Vec::new();
        self.state.for_each(&EVERYTHING, |contents, entry_index| {
            let entry = contents.at(entry_index);
            marked.extend(entry.marked_reason().filter(|_| entry.is_ready()).map(|it| (entry.sequence, it)));
        });
        marked.sort_unstable();
        for (sequence, reason) in marked {
            let Some(entry_index) = self.state.contents.find(sequence) else { continue };
            self.state.contents.mark_leaving(entry_index);
            let letter = Letter::new(Content::Entry(sequence), self.cause_of(reason), Time(0));
            self.outbound.push(letter);
        }
    }

    /// Drops the letters that wait. Those that are about to be sent stay, unless `includes_new`. Returns the number of
    /// those that were messages of the queue.
    pub fn purge_letters<L: CommandLog, W>(&mut self, includes_new: bool, turn: &mut Turn<'_, L, W>) -> u64 {
        if self.state.is_gone() {
            return 0;
        }
        let is_purged = |lane, waiting: &Waiting, _: &Letter| includes_new || waiting.is_held_up(lane);
        let purged = self.discard_letters(is_purged, DiscardReason::Purged, turn);
        self.counters.purged += purged;
        purged
    }

    /// Drops the letters for which `is_discarded` holds in one of their lanes. Returns the number of their entries.
    pub(crate) fn discard_letters<L: CommandLog, W>(
        &mut self,
        is_discarded: impl Fn(Lane, &Waiting, &Letter) -> bool,
        reason: DiscardReason,
        turn: &mut Turn<'_, L, W>,
    ) -> u64 {
        let Some(list) = self.outbound.list_mut() else { return 0 };
        let lanes = list.lanes.iter().flat_map(|(lane, it)| it.in_order().map(move |id| (*lane, it, id)));
        let chosen = lanes.filter(|(lane, it, id)| {
            list.letters.get(id).is_some_and(|letter| is_discarded(*lane, it, letter))
        });
        let chosen: Vec<LetterId> = chosen.map(|(.., id)| id).collect();
        let (mut ids, mut refused) = (Vec::<SequenceRange>::new(), 0);
        for letter in chosen.into_iter().filter_map(|id| list.remove(id)) {
            match letter.sequence().map(|it| (it, self.state.contents.find_leaving(it))) {
                Some((sequence, Some(entry_index))) => {
                    self.state.contents.end_setting_aside(entry_index);
                    push_sequence(&mut ids, sequence);
                }
                // Its message was unreadable.
                Some((_, None)) => {}
                None => refused += 1,
            }
        }
        self.outbound.free_if_empty();
        if !ids.is_empty() {
            self.commit(&Command::Drop { ids: &ids, reason: DropReason::Purged }, turn);
        }
        turn.effects.discard(DiscardReason::Refused, refused);
        turn.effects.discard(reason, count_of(&ids));
        count_of(&ids)
    }

    /// Drops the letters of a deleted queue that only wait for a route or a full target. Nobody could correct its policy,
    /// or purge them.
    pub(crate) fn discard_refused_letters<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self
            .outbound
            .list()
            .and_then(|list| list.lanes.get(&Lane::Refused))
            .is_some_and(|it| !it.is_empty())
        {
            let is_refused = |lane, _: &Waiting, letter: &Letter| lane == Lane::Refused && letter.open == 1;
            self.discard_letters(is_refused, DiscardReason::QueueDeleted, turn);
        }
    }

    /// Marks all dead letters, because a restart would drop the other entries of a deleted queue.
    pub(crate) fn mark_letters<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let list =
            self.outbound.list_mut().filter(|_| turn.effects.allowance.marks_letters && turn.log.records());
        let marks: Vec<_> =
            list.into_iter().flat_map(|list| list.letters.values_mut()).filter_map(Letter::mark).collect();
        marks.iter().for_each(|mark| self.commit(mark, turn));
    }
}
