//! Consumers attach and get credit; the queue is purged, configured or deleted.

use crate::command::{Command, CommandLog, DropReason, push_sequence};
use crate::ids::{ConnectionId, Sequence, SessionId};
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::consumers::selecting::KeyRange;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::{
    Attachment, Census, DiscardReason, Generation, Queue, QueueError, QueueGone, SharedWindows, Slot, Turn,
};
use crate::refusal::{Refusal, Resource};
use crate::settings::Limits;

impl Queue {
    /// Attach a consumer, and serve it.
    ///
    /// # Errors
    /// [`Refusal::InExclusiveUse`] if this or another consumer is exclusive; [`Refusal::Forbidden`] for a selector on a
    /// fair queue; [`QueueGone`] if the queue is deleted.
    pub fn attach<L: CommandLog, W: SharedWindows>(
        &mut self,
        attachment: &Attachment<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<Slot, QueueError> {
        self.check_usable()?;
        let settings = attachment.settings;
        let observer = attachment.is_observer();
        // This check is first, because a bridge recognises a stream by how it refuses an exclusive consumer.
        let reader = self.discipline.check_consumer(&self.settings.name, settings)?;
        // A queue with a single active consumer has others waiting, so none can be exclusive.
        if (!observer && self.consumers.refuses(settings.exclusive))
            || (settings.exclusive && self.settings.single_active)
        {
            return Err(Refusal::InExclusiveUse(self.settings.name.to_string()).into());
        }
        let browse = settings.browse || self.settings.browse_only;
        let slot = self.consumers.insert(attachment, browse, settings.origin_ids && reader.is_none());
        if self.settings.single_active {
            if let Some(consumer) = self.consumers.get_mut(slot) {
                consumer.suspended = !consumer.browse;
            }
            self.choose_active(turn.now);
        }
        if self.discipline.keeps_routing_keys()
            && let Some(consumer) = self.consumers.get_mut(slot)
        {
            consumer.key_range = KeyRange::of(&settings.arguments);
        }
        if let Some((stream, options)) = self.discipline.stream_mut().zip(reader) {
            stream.add_reader(&self.state, &mut self.consumers, slot, options, turn.now);
        }
        self.consumers.join_ring(slot.index);
        self.consumers.retry_parked = true;
        if !observer {
            self.mark_used(turn.now);
        }
        self.dispatch(turn);
        self.finish(turn);
        Ok(slot)
    }

    /// Detach a consumer. What it holds stays unsettled. Does nothing if the consumer is gone.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn detach<L: CommandLog, W: SharedWindows>(
        &mut self,
        slot: Slot,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        if self.consumers.get(slot).is_some() {
            self.begin_succession(slot, turn.now);
            self.remove_consumers(&[slot], turn);
            self.serve_remaining(turn);
        }
        Ok(())
    }

    /// Let a consumer get more messages, and note that bytes have left its outbox.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn grant<L: CommandLog, W: SharedWindows>(
        &mut self,
        slot: Slot,
        messages: u32,
        bytes: u64,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        let Some(consumer) = self.consumers.get_mut(slot) else { return Ok(()) };
        if consumer.credit != u32::MAX {
            consumer.window = consumer.window.saturating_add(messages).min(u32::MAX - 1);
            consumer.credit = consumer.credit.saturating_add(messages).min(u32::MAX - 1);
        }
        consumer.outbox_room = consumer.outbox_room.saturating_add(i64::try_from(bytes).unwrap_or(i64::MAX));
        self.consumers.join_ring(slot.index);
        self.consumers.retry_parked = true;
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Keeps the next messages of a consumer without acknowledgements in the queue until they are settled, because they
    /// could be lost on the way to its node. That node settles them without naming the consumer, as for a Get.
    pub fn require_receipts(&mut self, slot: Slot) {
        if let Some(consumer) = self.consumers.get_mut(slot) {
            consumer.needs_settlement |= !consumer.browse;
        }
    }

    /// Set whether the consumer's session has a window of its own.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn set_shared_window<L: CommandLog, W: SharedWindows>(
        &mut self,
        slot: Slot,
        shared: bool,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        if let Some(consumer) = self.consumers.get_mut(slot) {
            consumer.shared_window = shared && consumer.acknowledge;
            consumer.waiting = false;
            self.consumers.join_ring(slot.index);
            self.consumers.retry_parked = true;
            self.dispatch(turn);
        }
        self.finish(turn);
        Ok(())
    }

    /// Serve the consumers of a session again, because its window has room. The one that has waited longest
    /// for a place comes first.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn window_opened<L: CommandLog, W: SharedWindows>(
        &mut self,
        connection: ConnectionId,
        session: SessionId,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        let mut waiting: Vec<(u64, Slot)> = self
            .consumers
            .iter()
            .filter(|(_, c)| c.waiting && c.connection == connection && c.session == session)
            .map(|(slot, consumer)| (consumer.placed_at, slot))
            .collect();
        waiting.sort_by_key(|(placed_at, _)| *placed_at);
        for (_, slot) in waiting {
            if let Some(consumer) = self.consumers.get_mut(slot) {
                consumer.waiting = false;
                self.consumers.join_ring(slot.index);
            }
        }
        self.consumers.retry_parked = true;
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Drop ready messages with sequences below `before` (see [`Queue::next_sequence`]), at most 1,024 of
    /// them. Returns how many. [`crate::effect::Effects::more`] tells whether there are more.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn purge<L: CommandLog, W: SharedWindows>(
        &mut self,
        before: Sequence,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<u64, QueueGone> {
        self.check_usable()?;
        let letters = self.purge_letters(false, turn);
        let purged = self.drop_ready(before, turn);
        self.counters.purged += purged;
        turn.effects.discard(DiscardReason::Purged, purged);
        self.finish(turn);
        Ok(letters + purged)
    }

    /// Drops the next ready messages below `before`, and returns their number.
    pub(crate) fn drop_ready<L: CommandLog, W>(
        &mut self,
        before: Sequence,
        turn: &mut Turn<'_, L, W>,
    ) -> u64 {
        let (mut ids, mut purged) = (Vec::new(), 0);
        for level_index in 0..self.state.contents.levels.len() {
            while let Some(place) = self.state.contents.levels[level_index].next_ready() {
                let entry_index = EntryIndex { level_index, place };
                let sequence = self.state.contents.at(entry_index).sequence;
                if sequence >= before {
                    break;
                }
                if purged >= STEP_LIMIT as u64 {
                    turn.effects.more = true;
                    break;
                }
                purged += u64::from(!self.state.page_is_purged(sequence));
                push_sequence(&mut ids, sequence);
                self.state.contents.mark_leaving(entry_index);
            }
        }
        let pages = || self.state.contents.stored_pages().filter(|page| page.last < before);
        ids.extend(self.state.contents.ranges_of(pages()));
        purged += pages().filter(|it| !self.state.page_is_purged(it.last)).map(|it| it.messages).sum::<u64>();
        if !ids.is_empty() {
            self.commit(&Command::Drop { ids: &ids, reason: DropReason::Purged }, turn);
        }
        purged
    }

    /// Delete the queue, and cancel its consumers. Its messages are dropped without being dead-lettered. If
    /// the queue has an alternate exchange, they go there. That takes several steps, as does sending the letters that
    /// the queue already has: see [`Queue::is_emptying`].
    /// Returns the number of ready messages that go.
    ///
    /// # Errors
    /// [`Refusal::InUse`] and [`Refusal::NotEmpty`] if `if_unused` and `if_empty` forbid it; [`QueueGone`] if the queue is deleted already.
    pub fn delete<L: CommandLog, W: SharedWindows>(
        &mut self,
        if_unused: bool,
        if_empty: bool,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<u64, QueueError> {
        self.check_usable()?;
        if if_unused && self.is_used() {
            return Err(Refusal::InUse(Resource::Queue, self.settings.name.to_string()).into());
        }
        let messages = self.state.contents.ready.messages + (self.state.proposed.0 - self.state.next.0);
        // AMQP ignores what consumers hold, and a deleted queue still sends the letters that need not wait.
        let Census { ready, unacknowledged: _, delayed, leaving: _, prepared } = self.state.census();
        if if_empty && (ready + delayed + prepared > 0 || self.outbound.is_waiting()) {
            return Err(Refusal::NotEmpty(self.settings.name.to_string()).into());
        }
        self.consumers.cancel_all(turn);
        if self.letters() > 0 || (self.state.holds_anything() && self.alternate_exchange().is_some()) {
            self.mark_letters(turn);
            self.begin_emptying(turn);
            self.finish(turn);
        } else {
            self.delete_with_messages(turn);
        }
        turn.effects.deadline = None;
        Ok(messages)
    }

    /// Delete the queue with all its messages, even if it is in use or still hands them on to its alternate
    /// exchange. Returns the number of ready messages that go.
    ///
    /// # Errors
    /// [`QueueGone`] if nothing is left of the queue.
    pub fn delete_outright<L: CommandLog, W: SharedWindows>(
        &mut self,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<u64, QueueGone> {
        self.check_exists()?;
        let messages = self.state.contents.ready.messages;
        self.consumers.cancel_all(turn);
        self.delete_with_messages(turn);
        turn.effects.deadline = None;
        Ok(messages)
    }

    /// Letters that are in flight to another queue are not discarded here, because they may still arrive.
    fn delete_with_messages<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let delayed = self.state.contents.schedule.as_mut().map_or(0, |schedule| schedule.reserve_all());
        self.discard_letters(|_, _, _| true, DiscardReason::QueueDeleted, turn);
        let unread = self.pending.take_unread().len() as u64;
        turn.effects.discard(DiscardReason::QueueDeleted, self.state.undecided_messages() + delayed + unread);
        self.state.deleting = true;
        self.commit(&Command::Delete, turn);
    }

    /// Put other limits into force, because a policy has changed or the queue is paused or resumed.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn reconfigure<L: CommandLog, W: SharedWindows>(
        &mut self,
        limits: &Limits,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        if self.state.proposed_limits() != limits {
            if self.state.proposed_limits().message_ttl != limits.message_ttl {
                self.state.begin_time_to_live(limits.message_ttl, turn.now);
            }
            let (earlier, retention) = (self.state.delivery_limits().copied(), self.state.id_retention());
            self.commit(&Command::Configure { limits }, turn);
            self.gate.fit_bucket(&self.state, earlier, turn.now);
            if retention.is_some_and(|it| {
                self.state.id_retention().map(|now| now.while_queued) != Some(it.while_queued)
            }) {
                self.ids.clear(&mut self.state, turn.log);
            }
        }
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Gives `unused` to the present and future entries that have no generation. Call this before a consumer with
    /// origin ids attaches. It always logs a command, and the ids are stable once that command is durable.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn name_generation<L: CommandLog, W>(
        &mut self,
        unused: Generation,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        self.origins.name_generation(unused, &mut self.state, turn.log);
        Ok(())
    }
}
