//! The one way into a queue.
//!
//! [`Queue::admit`] visits the entries of a batch in their order, and gives each a [`Verdict`]. The part of a transaction
//! gets the same verdicts. A batch that needs no check is stored whole.

mod room;

use crate::command::{Command, CommandLog, NewEntry};
use crate::delivery::Outcome;
use crate::ids::Time;
use crate::queue::deduplication::checking::IdCheck;
use crate::queue::entries::entry::earlier;
use crate::queue::features::holding::delay_of;
use crate::queue::step_settings::StepSettings;
use crate::queue::stream::{CopyVerdict, is_copy};
use crate::queue::{Delivered, DiscardReason, Queue, QueueGone, SharedWindows, Turn};
use crate::settings::{Limits, Overflow};
use room::Room;

/// Where the entries of a batch come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A client or a bridge publishes them.
    Client,
    /// They have waited in MQTT's inbox, and are now due.
    ReleasedDelay,
    /// They have waited in a delayed exchange, which keeps those that the queue refuses.
    Due,
    /// They come from another queue, as dead letters or by an operator's move, or the broker has created them.
    Transfer,
    /// A transfer that stays in its source if the queue refuses it.
    KeptTransfer,
    /// A bridge copies them from another stream. A stream recognises such entries by their origin ids.
    StreamCopy,
}

impl Source {
    /// A transfer may be the only copy of a message that this queue has had before.
    fn checks_ids(self) -> bool {
        match self {
            Source::Client | Source::ReleasedDelay | Source::Due => true,
            Source::Transfer | Source::KeptTransfer | Source::StreamCopy => false,
        }
    }

    /// MQTT's inbox has confirmed its message long ago, and cannot keep it for one queue.
    fn needs_room(self) -> bool {
        match self {
            Source::Client | Source::Due | Source::Transfer | Source::KeptTransfer => true,
            Source::ReleasedDelay | Source::StreamCopy => false,
        }
    }

    /// Whether the sender keeps a refused message, and tries again. Each attempt would create another dead letter.
    fn keeps_refused(self) -> bool {
        matches!(self, Source::KeptTransfer | Source::Due)
    }
}

/// What happens to an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Store,
    /// It waits for its due time.
    Delay,
    Filtered,
    /// A bridge has sent it before.
    Repeat,
    /// The queue has stored another message with its id.
    Duplicate,
    Refused,
}

/// A batch on its way into a queue.
struct Admission<'e> {
    source: Source,
    /// A transaction's entries are only stored at its commit.
    is_transacted: bool,
    ids: Option<IdCheck>,
    room: Room,
    verdicts: Vec<Verdict>,
    /// The entries that are admitted and not stored yet.
    admitted: Vec<NewEntry<'e>>,
}

/// A transaction, and the settlements of its part.
type Transaction<'t> = (u64, &'t [(Outcome, Vec<Delivered>)]);

impl StepSettings {
    /// Lower the entries' expiry to the queue's time to live, and their priority to its levels.
    pub(crate) fn lower_expiry_and_priority(&self, limits: &Limits, entries: &mut [NewEntry<'_>], now: Time) {
        if let Some(ttl) = limits.message_ttl {
            let end = now.after_milliseconds(ttl);
            // A delayed entry gets the queue's time to live when it is due.
            for entry in entries.iter_mut().filter(|entry| !entry.is_delayed()) {
                entry.expires = earlier(entry.expires, end);
            }
        }
        if self.levels == 1 {
            return entries.iter_mut().for_each(|entry| entry.priority = 0);
        }
        let highest = u8::try_from(self.levels.saturating_sub(1)).unwrap_or(u8::MAX);
        for entry in entries {
            entry.priority = entry.priority.saturating_sub(self.lowest).min(highest);
        }
    }
}

impl Queue {
    /// Enqueues a batch, and serves consumers. The queue may change the times and the priorities of the entries.
    /// [`Effects`](crate::effect::Effects) lists those that it refuses, and the duplicates.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted. Route the messages again.
    pub fn admit<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &mut [NewEntry<'_>],
        source: Source,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        let was_stopped = self.is_stopped();
        let mut verdicts = Vec::new();
        if self.prepare_entries(entries, turn)
            && !self.extended.has_filter()
            && self.state.deduplication_settings().is_none()
            && (!self.state.refuses_when_full() || self.room().has_space_for(entries, &self.state.contents))
        {
            self.settings.lower_expiry_and_priority(&self.state.limits, entries, turn.now);
            let passed = self.deliver_directly(entries, turn);
            self.enqueue(&entries[passed..], source, turn);
        } else {
            verdicts = self.admit_each(entries, source, None, turn).verdicts;
        }
        self.finish(turn);
        if self.extended.0.is_some() {
            let stored = entries
                .iter()
                .enumerate()
                .filter(|(at, _)| verdicts.get(*at).is_none_or(|it| *it == Verdict::Store));
            turn.effects.withheld =
                self.extended.first_withheld(&self.state.contents, stored, (entries.len(), was_stopped));
        }
        Ok(())
    }

    /// The entries that a transaction will store. `None` if the queue refuses one.
    pub(crate) fn admit_transacted<'e, L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &mut [NewEntry<'e>],
        source: Source,
        transaction: Transaction<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> Option<Vec<NewEntry<'e>>> {
        self.prepare_entries(entries, turn);
        let admission = self.admit_each(entries, source, Some(transaction), turn);
        turn.effects.refused.is_empty().then_some(admission.admitted)
    }

    /// Sets the times of new entries where the queue does not take them from the publisher. Returns whether all are
    /// plain messages without a delay.
    #[inline]
    fn prepare_entries<L: CommandLog, W>(
        &mut self,
        entries: &mut [NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let now = turn.now;
        turn.effects.refused.clear();
        turn.effects.duplicates.clear();
        if !self.discipline.expires_entries() {
            entries.iter_mut().for_each(|entry| (entry.expires, entry.due) = (now, Time(0)));
            self.update_size_rule(turn);
        } else if self.delayed_exchange().is_some() {
            for entry in entries.iter_mut() {
                let delay = delay_of(&entry.message, self.settings.readers.of(entry.message.origin));
                // The time to live begins when the message is routed.
                (entry.expires, entry.due) =
                    (Time(0), entry.due.max(now.after_milliseconds(delay.unwrap_or(0))));
            }
        }
        let are_plain = entries.iter().all(|entry| !entry.is_delayed() && entry.message.overlay.is_none());
        if !are_plain {
            entries.iter_mut().filter(|entry| entry.due <= now).for_each(|entry| entry.due = Time(0));
        }

        are_plain
    }

    fn room(&self) -> Room {
        Room::new(&self.state, self.counted())
    }

    #[inline(never)]
    fn admit_each<'e, L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &[NewEntry<'e>],
        mut source: Source,
        transaction: Option<Transaction<'_>>,
        turn: &mut Turn<'_, L, W>,
    ) -> Admission<'e> {
        let is_transacted = transaction.is_some();
        if !is_transacted && self.discipline.takes_as_copies(entries) {
            source = Source::StreamCopy;
        }
        let check = || {
            IdCheck::new(
                entries,
                &self.ids,
                (&self.state, &self.settings),
                self.discipline.key_header(),
                turn,
            )
        };
        let mut ids = source.checks_ids().then(check).flatten();
        if let (Some(check), Some((number, settlements))) = (&mut ids, transaction) {
            check.join_transaction(&mut self.ids, &mut self.state, number, settlements);
        }
        let (verdicts, admitted) = (Vec::with_capacity(entries.len()), Vec::with_capacity(entries.len()));
        let mut admission = Admission { source, is_transacted, ids, room: self.room(), verdicts, admitted };
        for (at, entry) in entries.iter().enumerate() {
            let verdict = self.verdict((at, entry), &mut admission, turn);
            if matches!(verdict, Verdict::Store | Verdict::Delay) {
                let mut stored = [*entry];
                self.settings.lower_expiry_and_priority(&self.state.limits, &mut stored, turn.now);
                admission.admitted.extend(stored);
                admission.ids.iter_mut().for_each(|check| check.admit(at));
            }
            admission.verdicts.push(verdict);
        }
        self.store_admitted(&mut admission, turn);
        self.report_verdicts(entries, &mut admission, turn);
        admission
    }

    fn verdict<L: CommandLog, W: SharedWindows>(
        &mut self,
        (at, entry): (usize, &NewEntry<'_>),
        admission: &mut Admission<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> Verdict {
        let origin = entry.message.origin_id().filter(|_| !admission.is_transacted);
        if admission.source == Source::StreamCopy {
            let copy = self.discipline.stream_mut().zip(origin.filter(is_copy));
            match copy.map(|(stream, id)| stream.propose_copy(id)) {
                Some(CopyVerdict::Repeat) => return Verdict::Repeat,
                Some(CopyVerdict::Refuse) => return Verdict::Refused,
                // A copy keeps its offset, even after a gap.
                Some(CopyVerdict::Append(to))
                    if to.0 > self.state.proposed.0 + admission.admitted.len() as u64 =>
                {
                    self.store_admitted(admission, turn);
                    self.state.proposed = to;
                }
                Some(CopyVerdict::Append(_)) | None => {}
            }
        } else if origin.is_some_and(|id| self.origins.knows(id)) {
            return Verdict::Repeat;
        }
        if self.extended.excludes(&self.consumers, &self.settings.readers, entry) {
            return Verdict::Filtered;
        }
        if let Some(check) = &mut admission.ids
            && check.is_duplicate(
                (at, entry),
                &self.ids,
                (&self.consumers, |sequence| self.pending.is_acknowledged(sequence)),
                &mut self.state,
                &self.settings,
            )
        {
            return Verdict::Duplicate;
        }
        while admission.source.needs_room() && !admission.room.take(entry, &self.state, &self.discipline) {
            // Consumers may make room by taking the earlier entries.
            if !self.store_admitted(admission, turn) {
                admission.room.note_refusal(entry, &self.discipline);
                return Verdict::Refused;
            }
        }
        if entry.is_delayed() { Verdict::Delay } else { Verdict::Store }
    }

    /// Stores the entries that are admitted so far, unless they belong to a transaction. Returns whether there were any.
    fn store_admitted<L: CommandLog, W: SharedWindows>(
        &mut self,
        admission: &mut Admission<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let (entries, mut passed) = (&mut admission.admitted, 0);
        if admission.is_transacted || entries.is_empty() {
            return false;
        }
        if let Some(check) = &mut admission.ids {
            check.announce(&mut self.ids, &mut self.state, turn);
        } else if !entries.iter().any(NewEntry::is_delayed) {
            passed = self.deliver_directly(entries, turn);
        }
        self.enqueue(&entries[passed..], admission.source, turn);
        entries.clear();
        admission.room.update(self.room());
        true
    }

    /// Proposes to enqueue entries, and serves consumers.
    #[inline]
    fn enqueue<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &[NewEntry<'_>],
        source: Source,
        turn: &mut Turn<'_, L, W>,
    ) {
        if entries.is_empty() {
            return;
        }
        let command = Command::Enqueue { first: self.state.proposed, entries };
        self.state.proposed.0 += entries.len() as u64;
        self.counters.published += entries.len() as u64;
        // A stream stores the origin ids of its copies with their messages.
        if source == Source::StreamCopy {
            self.record(&command, turn)
        } else {
            self.commit(&command, turn)
        }
        self.dispatch(turn);
    }

    /// Gives the confirms, the counters and the account of discards what they need to know of the verdicts.
    fn report_verdicts<L: CommandLog, W>(
        &mut self,
        entries: &[NewEntry<'_>],
        admission: &mut Admission<'_>,
        turn: &mut Turn<'_, L, W>,
    ) {
        let (effects, mut filtered, mut repeats) = (&mut *turn.effects, 0, 0);
        for (at, verdict) in (0..).zip(&admission.verdicts) {
            match verdict {
                Verdict::Store | Verdict::Delay => {}
                Verdict::Filtered => filtered += 1,
                Verdict::Repeat => repeats += 1,
                Verdict::Duplicate => effects.duplicates.push(at),
                Verdict::Refused => effects.refused.push(at),
            }
        }
        self.counters.refused += effects.refused.len() as u64;
        if admission.is_transacted && !effects.refused.is_empty() {
            return;
        }
        let limits = &self.state.limits;
        if limits.overflow == Some(Overflow::RejectDeadLetter)
            && limits.dead_letter_exchange.is_some()
            && !admission.source.keeps_refused()
        {
            for entry in effects.refused.iter().map(|at| &entries[*at as usize]).filter(|it| !it.is_delayed())
            {
                self.dead_letter_refused(&entry.message, turn.now);
            }
        }
        let duplicates = effects.duplicates.len() as u32;
        effects.ignored += filtered + repeats + duplicates;
        effects.discard(DiscardReason::Filtered, filtered.into());
        effects.discard(DiscardReason::Duplicate, duplicates.into());
        if let Some(check) = admission.ids.take().filter(|_| duplicates > 0) {
            let counters = self.seldom_counters.get_or_insert_default();
            counters.duplicates += u64::from(duplicates);
            counters.duplicates_of_held += check.of_held;
            check.finish(&mut self.ids, &mut self.state, turn.log);
        }
        if repeats > 0 {
            self.seldom_counters.get_or_insert_default().repeats += u64::from(repeats);
        }
        match self.discipline.stream_mut().filter(|_| admission.source == Source::StreamCopy) {
            _ if repeats == 0 => {}
            // Any command will do for which the confirms of the repeats can wait.
            Some(stream) => stream.advance_clock(&mut self.state, turn),
            None => self.origins.confirm_repeats(&mut self.state, turn.log),
        }
    }
}
