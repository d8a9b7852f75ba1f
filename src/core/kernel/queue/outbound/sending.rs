//! The attempts to send letters, and their results.

use super::list::{Content, Letter};
use super::{Cause, DeadLetter, Lane, LetterId};
use crate::command::{Command, CommandLog, DropReason, SequenceRange, count_of, push_sequence};
use crate::ids::{QueueId, Sequence, Time};
use crate::message::Message;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::entry::{LEAVING, LOADED};
use crate::queue::read_ahead::FETCH_COST;
use crate::queue::{DiscardReason, Queue, SharedWindows, Turn};

/// The bytes of bodies in one batch. Its last letter may exceed this.
const BATCH_BYTES: usize = 2 << 20;

/// The next letters of one lane. Pass the result of their attempts to [`Queue::end_attempts`].
#[derive(Debug)]
pub struct LetterBatch {
    /// Where the letters have waited.
    pub lane: Lane,
    /// The letters, in order.
    pub letters: Vec<DeadLetter>,
    /// The other places for which letters wait. These letters must not overtake them.
    pub awaited_places: Vec<u64>,
}

/// What the caller has done with one letter.
#[derive(Debug, Default)]
pub struct LetterAttempt {
    /// The letter.
    pub id: LetterId,
    /// Whether it has targets, or needs none any more.
    pub is_routed: bool,
    /// The targets that must not get it again, including those of the flights.
    pub reached: Vec<QueueId>,
    /// The number of targets whose answers will be passed to [`Queue::letters_answered`].
    pub flights: u32,
    /// What it waits for now.
    pub lanes: Vec<Lane>,
}

/// What the caller has done with a [`LetterBatch`].
#[derive(Debug, Default)]
pub struct BatchReport {
    /// The first letters of the batch.
    pub attempts: Vec<LetterAttempt>,
    /// The other letters, which return to their lane.
    pub unsent: Vec<LetterId>,
    /// Whether the first of those has to wait, and does not merely belong to the next batch.
    pub is_blocked: bool,
}

/// How a flight has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterAnswer {
    /// The targets have the letter, or the caller has counted it as lost.
    Taken,
    /// They have refused it, and the queue keeps it.
    Refused,
    /// They may not have got it, and it waits for this place.
    Unsent(u64),
}

/// The entries whose letters have ended in one step.
#[derive(Default)]
struct Ended {
    dropped: Vec<(DropReason, Vec<SequenceRange>)>,
    returned: Vec<Sequence>,
    /// The dead letters that have left after they were sent to at least one queue.
    dead_letters: u64,
}

impl Queue {
    /// When to call [`Queue::take_letters`]. It need not be called for a queue without letters.
    #[inline]
    #[must_use]
    pub fn letters_due(&self) -> Option<Time> {
        self.outbound.due()
    }

    /// Takes at most `most` letters of the lane that is due first, and asks the store for the next ones. Only one batch
    /// may be out at a time, so that letters do not overtake each other.
    pub fn take_letters<L: CommandLog, W>(
        &mut self,
        most: usize,
        turn: &mut Turn<'_, L, W>,
    ) -> Option<LetterBatch> {
        let sendable_below = self.sendable_below(turn.log);
        let list = self.outbound.list()?;
        let (lane, waiting) = list.next_lane().filter(|(_, it)| it.due <= turn.now)?;
        // One letter shows whether a lane in order can move.
        let is_probe = lane != Lane::Refused && waiting.is_paused() && !waiting.is_reading;
        let mut all = waiting.in_order();
        let ids: Vec<_> = all.by_ref().take(if is_probe { 1 } else { most.min(STEP_LIMIT) }).collect();
        let next = all.next();
        drop(all);
        let awaited = list.lanes.iter().filter(|(other, it)| **other != lane && !it.is_empty());
        let awaited_places = awaited
            .filter_map(|(it, _)| if let Lane::Place(place) = it { Some(*place) } else { None })
            .collect();

        let (mut letters, mut bytes, mut rest) = (Vec::new(), 0, &ids[..]);
        // A frozen queue is being copied, which its refused letters would disturb for ever.
        while let [id, later @ ..] = rest
            && bytes < BATCH_BYTES
            && !(self.state.frozen && lane == Lane::Refused)
            && let Ok(letter) = self.take_letter((lane, *id), sendable_below, turn)
        {
            bytes += letter.as_ref().map_or(0, |it| Message::view(&it.message).body.len());
            letters.extend(letter);
            rest = later;
        }
        let is_reading = (letters.is_empty() || lane != Lane::Refused) && self.fetch_letters(rest, turn);
        if let Some(waiting) = self.outbound.list_mut().and_then(|list| list.lanes.get_mut(&lane)) {
            waiting.is_reading = is_reading && letters.is_empty();
            if lane == Lane::Refused {
                // A lane that fits into one batch keeps its order.
                waiting.resumes_at = rest.first().copied().or(next).unwrap_or_default();
            }
            waiting.due = turn.now;
            if letters.is_empty() && (lane == Lane::Refused || !rest.is_empty()) {
                waiting.wait_longer(turn.now);
            }
        }
        self.outbound.free_if_empty();
        (!letters.is_empty()).then_some(LetterBatch { lane, letters, awaited_places })
    }

    /// Returns `None` for a letter that needs no attempt, and fails if the letter has to wait for memory, the store or the log.
    fn take_letter<L, W>(
        &mut self,
        (lane, id): (Lane, LetterId),
        sendable_below: Sequence,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<Option<DeadLetter>, ()> {
        let letter = self.outbound.list().and_then(|list| list.letters.get(&id)).ok_or(())?;
        let (contents, cause) = (&mut self.state.contents, letter.cause);
        if let Content::Entry(sequence) = letter.content {
            let Some(entry_index) = contents.find_leaving(sequence) else {
                // If the queue still exists, the message was unreadable, and is counted.
                turn.effects.discard(DiscardReason::QueueDeleted, self.state.deleting.into());
                self.outbound.list_mut().and_then(|list| list.remove(id));
                return Ok(None);
            };
            // The policy with the dead-letter exchange may be about to be replaced.
            if matches!(cause, Cause::Death(_)) && self.state.limits.dead_letter_exchange.is_none() {
                contents.set_aside(entry_index);
                let list = self.outbound.list_mut().ok_or(())?;
                list.begin_attempt(lane, id);
                list.cancel_attempt(Lane::Refused, id);
                turn.effects.more |= self.state.emptying;
                return Ok(None);
            }
            // A letter counts as a copy, also of a message that many queues share. One that was just read has had its turn, and would
            // be evicted again before the next one.
            if sequence >= sendable_below
                || contents.message(entry_index).is_none()
                || !(contents.at(entry_index).has(LOADED)
                    || turn.effects.allowance.reserve_shared(contents.at(entry_index).size))
            {
                return Err(());
            }
            contents.at_mut(entry_index).flags &= !LOADED;
        }
        let built = self.build_letter(id, turn.now).ok_or(())?;
        self.outbound.list_mut().ok_or(())?.begin_attempt(lane, id);
        Ok(Some(built))
    }

    /// Asks the store for the messages of the first of these letters. Returns whether the very first is being read.
    fn fetch_letters<L, W>(&mut self, ids: &[LetterId], turn: &mut Turn<'_, L, W>) -> bool {
        let (Some(list), contents) = (self.outbound.list(), &mut self.state.contents) else { return false };
        let mut bytes = 0;
        for sequence in ids.iter().filter_map(|id| list.letters.get(id)?.sequence()) {
            let Some(entry_index) = contents.find_leaving(sequence) else { break };
            let is_stored = contents.message(entry_index).is_none();
            let is_enough = if is_stored { bytes >= turn.effects.allowance.read_ahead } else { bytes == 0 };
            if is_enough || (is_stored && !contents.fetch_one(entry_index, turn.effects)) {
                break;
            }
            bytes += contents.at(entry_index).size as usize + FETCH_COST;
        }
        bytes > 0
    }

    /// Ends the attempts of a batch from [`Queue::take_letters`]. Returns the number of dead letters that have left after
    /// they were sent to at least one queue.
    pub fn end_attempts<L: CommandLog, W: SharedWindows>(
        &mut self,
        lane: Lane,
        report: BatchReport,
        turn: &mut Turn<'_, L, W>,
    ) -> u64 {
        let BatchReport { attempts, unsent, is_blocked } = report;
        let (mut ended, now) = (Ended::default(), turn.now);
        let has_moved = attempts.iter().any(|attempt| !attempt.lanes.contains(&lane));
        for LetterAttempt { id, is_routed, reached, flights, lanes } in attempts {
            let Some(list) = self.outbound.list_mut() else { break };
            list.edit(id, |letter| {
                letter.was_routed |= is_routed;
                letter.open += flights;
                letter.reached.extend(reached);
                letter.reached.sort_unstable();
            });
            self.let_wait(id, &lanes, turn);
            self.close_letter(id, 1, &mut ended);
        }
        if let Some(list) = self.outbound.list_mut() {
            unsent.iter().for_each(|id| list.cancel_attempt(lane, *id));
            let waiting = list.lanes.entry(lane).or_default();
            // A refusal by another node comes later, so only a departure shows that refused letters move.
            if has_moved && lane != Lane::Refused {
                waiting.note_progress();
            }
            if is_blocked || lane == Lane::Refused || (!has_moved && waiting.due <= now) {
                waiting.wait_longer(now);
            }
        }
        self.finish_letters(ended, turn)
    }

    /// Ends the flights of letters. Each has the targets that have answered. The result is that of [`Queue::end_attempts`].
    pub fn letters_answered<'a, L: CommandLog, W: SharedWindows>(
        &mut self,
        answers: impl IntoIterator<Item = (LetterId, &'a [QueueId], LetterAnswer)>,
        turn: &mut Turn<'_, L, W>,
    ) -> u64 {
        let mut ended = Ended::default();
        for (id, targets, answer) in answers {
            let lane = match answer {
                LetterAnswer::Taken => None,
                LetterAnswer::Refused => Some(Lane::Refused),
                LetterAnswer::Unsent(place) => Some(Lane::Place(place)),
            };
            if let (Some(lane), Some(list)) = (lane, self.outbound.list_mut()) {
                let cause = list.edit(id, |letter| {
                    letter.reached.retain(|it| !targets.contains(it));
                    letter.cause
                });
                if cause == Some(Cause::Move) {
                    ended.returned.extend(list.remove(id).and_then(|letter| letter.sequence()));
                } else {
                    self.let_wait(id, &[lane], turn);
                }
            }
            self.close_letter(id, targets.len() as u32, &mut ended);
        }
        if self.state.deleting {
            turn.effects.discard(DiscardReason::QueueDeleted, ended.returned.len() as u64);
        }
        self.finish_letters(ended, turn)
    }

    /// Puts a letter into lanes, and records that it waits.
    fn let_wait<L: CommandLog, W>(&mut self, id: LetterId, lanes: &[Lane], turn: &mut Turn<'_, L, W>) {
        let Some(list) = self.outbound.list_mut().filter(|_| !lanes.is_empty()) else { return };
        if self.state.is_gone() {
            return turn.effects.discard(DiscardReason::QueueDeleted, list.remove(id).is_some().into());
        }
        lanes.iter().for_each(|lane| list.join(*lane, id, turn.now));
        // A replicated log has got the mark with the death.
        let may_mark = turn.effects.allowance.marks_letters
            && !turn.effects.allowance.is_disk_full
            && turn.log.records();
        if let Some(mark) = list.letters.get_mut(&id).filter(|_| may_mark).and_then(Letter::mark) {
            self.commit(&mark, turn);
        }
    }

    /// Ends that many of a letter's attempts and flights. The letter leaves with the last one, unless it is in a lane.
    fn close_letter(&mut self, id: LetterId, count: u32, ended: &mut Ended) {
        let (Some(list), contents) = (self.outbound.list_mut(), &mut self.state.contents) else { return };
        let Some(letter) = list.letters.get_mut(&id) else { return };
        letter.open -= count;
        let entry_index = letter.sequence().and_then(|it| contents.find_leaving(it));
        if letter.open > 0 {
            let Some(entry_index) = entry_index.filter(|_| letter.cause != Cause::Move) else { return };
            contents.set_aside(entry_index);
            if !self.discipline.needs_messages() && contents.has_many_letters() {
                contents.leave_to_store(entry_index);
            }
            return;
        }
        let Some(letter) = list.remove(id) else { return };
        list.lanes.get_mut(&Lane::Refused).into_iter().for_each(|waiting| waiting.note_progress());
        let is_death = matches!(letter.cause, Cause::Death(_) | Cause::Alternate(_));
        ended.dead_letters += u64::from(is_death && !letter.reached.is_empty());
        let Some((entry_index, sequence)) = entry_index.zip(letter.sequence()) else { return };
        // The entry paces the queue again until the log has removed it.
        contents.end_setting_aside(entry_index);
        match ended.dropped.last_mut() {
            Some((reason, ids)) if *reason == letter.cause.into() => push_sequence(ids, sequence),
            _ => ended.dropped.push((letter.cause.into(), vec![SequenceRange::one(sequence)])),
        }
    }

    /// Removes entries that their targets have.
    pub(crate) fn drop_departed<L: CommandLog, W>(
        &mut self,
        ids: &[SequenceRange],
        reason: DropReason,
        turn: &mut Turn<'_, L, W>,
    ) {
        if reason == DropReason::Moved {
            self.seldom_counters.get_or_insert_default().moved += count_of(ids);
        }
        self.commit(&Command::Drop { ids, reason }, turn);
    }

    fn finish_letters<L: CommandLog, W: SharedWindows>(
        &mut self,
        ended: Ended,
        turn: &mut Turn<'_, L, W>,
    ) -> u64 {
        self.outbound.free_if_empty();
        if self.is_gone() {
            return ended.dead_letters;
        }
        self.count_letters(turn);
        let contents = &mut self.state.contents;
        for sequence in ended.returned {
            contents.find(sequence).into_iter().for_each(|it| contents.return_to_ready(it, LEAVING));
            self.consumers.retry_parked = true;
        }
        for (reason, ids) in &ended.dropped {
            self.drop_departed(ids, *reason, turn);
        }
        // Expired entries may have waited for these letters, and consumers for the entries after them.
        self.dispatch(turn);
        self.finish(turn);
        ended.dead_letters
    }
}
