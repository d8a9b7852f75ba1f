//! A queue's part of a transaction. It is checked at prepare, and takes effect at commit.
//!
//! Entries to enqueue and deliveries to accept are logged when the transaction is prepared. Rejections and
//! returns are decided at commit, with the limits and consumers of that time, and are logged as commands
//! after the commit.

use crate::command::{Command, CommandLog, NewEntry, count_of, push_sequence};
use crate::delivery::Outcome;
use crate::ids::Sequence;
use crate::queue::delivery_batch::BROWSED;
use crate::queue::entries::entry::ACQUIRED;
use crate::queue::state::proposals::MAX_OFFER;
use crate::queue::steps::pending::Prepared;
use crate::queue::{Delivered, Queue, QueueError, QueueGone, SharedWindows, Source, Turn, Volume};
use crate::refusal::{Refusal, Unavailable};

impl Queue {
    /// Keep a part of a transaction until [`Queue::commit_transaction`] or [`Queue::roll_back_transaction`].
    /// The queue reserves room for its entries. Room that its settlements will make counts only after the
    /// commit.
    ///
    /// # Errors
    /// [`Refusal::QueueFull`] if the limit refuses one of the entries: nothing is held then, and those without
    /// room are named in [`crate::effect::Effects::refused`]. [`Unavailable::Requeued`] if it
    /// accepts a delivery that has timed out. [`QueueGone`] if the queue is deleted.
    pub fn prepare_transaction<L: CommandLog, W: SharedWindows>(
        &mut self,
        transaction: u64,
        (entries, source): (&mut [NewEntry<'_>], Source),
        settlements: Vec<(Outcome, Vec<Delivered>)>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueError> {
        self.check_usable()?;
        turn.effects.refused.clear();
        let deliveries =
            settlements.iter().filter(|(outcome, _)| *outcome == Outcome::Accepted).flat_map(|it| &it.1);
        if deliveries.clone().any(|(sequence, _)| sequence.is_revoked()) {
            return Err(Refusal::from(Unavailable::Requeued).into());
        }
        let Some(entries) = &self.admit_transacted(entries, source, (transaction, &settlements), turn) else {
            return Err(Refusal::QueueFull(self.settings.name.to_string()).into());
        };
        let (queue, key_header) = ((&mut self.state, &self.settings), self.discipline.key_header());
        self.ids.note_prepared(transaction, entries, &settlements, queue, key_header, turn);
        let mut accepted = Vec::new();
        for (sequence, _) in deliveries.filter(|(sequence, _)| sequence.0 & BROWSED == 0) {
            if let Some(entry_index) = self.state.contents.find(*sequence)
                && self.state.contents.at(entry_index).has(ACQUIRED)
            {
                push_sequence(&mut accepted, *sequence);
            }
        }

        self.commit(&Command::TxPart { transaction, entries, accepted: &accepted }, turn);
        self.pending.change(|lists| {
            let prepared = lists.prepared.entry(transaction).or_default();
            prepared.settlements.extend(settlements);
            if entries.iter().any(|entry| entry.expires == turn.now) {
                prepared.offer_at.get_or_insert(turn.now);
            }
        });
        Ok(())
    }

    /// Do what a prepared transaction asked for. The messages of a part that has outlived a crash are marked as
    /// redelivered, because an earlier commit may have delivered them without reaching the disk.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn commit_transaction<L: CommandLog, W: SharedWindows>(
        &mut self,
        transaction: u64,
        outlived_crash: bool,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        let first = self.state.proposed;
        let (entries, accepted) = self.state.proposed_part(transaction);
        let accepted = count_of(accepted);
        if let Some(stream) = self.discipline.stream_mut() {
            stream.advance_clock(&mut self.state, turn);
        }
        self.ids.announce_transaction(transaction, (&mut self.state, &self.settings), turn);
        self.state.proposed = Sequence(first.0 + entries);
        self.counters.published += entries;
        self.counters.accepted += accepted;
        let before = (self.state.contents.entered_bytes, self.depth().bytes);
        self.commit(&Command::TxCommit { transaction, first }, turn);
        if outlived_crash {
            for sequence in (first.0..first.0 + entries).map(Sequence) {
                // A message that is not due cannot have been delivered, and the mark would make it a retry.
                if self.state.contents.delayed(sequence).is_none_or(|it| it.due <= turn.now) {
                    self.commit(&Command::Redeliver { sequence, failures: 0 }, turn);
                }
            }
        }
        self.count_transacted((entries, accepted), before);
        let Prepared { settlements, offer_at } = self.take_prepared(transaction);
        if let Some(at) = offer_at.filter(|at| turn.now < at.after_milliseconds(MAX_OFFER)) {
            self.state.begin_offer(first, at);
        }
        for (outcome, deliveries) in settlements {
            if outcome == Outcome::Accepted {
                self.consumers.return_credit(&deliveries);
                self.discipline
                    .stream_mut()
                    .into_iter()
                    .for_each(|stream| stream.settle(&deliveries, outcome));
            } else {
                self.settle_without_dispatch(&deliveries, outcome, None, turn);
            }
        }
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Count what a transaction has enqueued and settled. `entered` and `held` are the bytes that had entered
    /// the queue, and that were in it, before the commit.
    pub(crate) fn count_transacted(&mut self, (entries, accepted): (u64, u64), (entered, held): (u64, u64)) {
        let entered = self.state.contents.entered_bytes - entered;
        let gone = (held + entered).saturating_sub(self.depth().bytes);
        let counters = self.seldom_counters.get_or_insert_default();
        counters.transacted_in += Volume { messages: entries, bytes: entered };
        counters.transacted_out += Volume { messages: accepted, bytes: gone };
    }

    /// Forget a prepared transaction. Its deliveries stay with their consumers.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn roll_back_transaction<L: CommandLog, W: SharedWindows>(
        &mut self,
        transaction: u64,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        self.take_prepared(transaction);
        self.commit(&Command::TxRollback { transaction }, turn);
        self.finish(turn);
        Ok(())
    }

    /// Undo a prepared transaction. Its entries are forgotten, and the deliveries that it would have accepted
    /// come back with the outcome `returned`.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn undo_transaction<L: CommandLog, W: SharedWindows>(
        &mut self,
        transaction: u64,
        returned: Outcome,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        let accepted = self.state.proposed_part(transaction).1.to_vec();
        let held = self.take_prepared(transaction).settlements;
        self.commit(&Command::TxRollback { transaction }, turn);
        let sequences = accepted.iter().flat_map(|range| range.first.0..=range.last.0);
        let back: Vec<Delivered> = sequences.map(|sequence| (Sequence(sequence), None)).collect();
        self.settle_without_dispatch(&back, returned, None, turn);
        held.iter().for_each(|(_, deliveries)| self.consumers.return_credit(deliveries));
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Remove the settlements of a transaction that has ended.
    fn take_prepared(&mut self, transaction: u64) -> Prepared {
        self.ids.take_prepared(transaction);
        self.pending.change(|lists| lists.prepared.remove(&transaction)).unwrap_or_default()
    }
}
