//! Connects the parts of a stream to the steps of its queue. Each method does nothing for another kind of queue.

use super::reader::Dispatch;
use super::{ReadAhead, StreamExtent, StreamReport, retention};
use crate::command::stream::{StoredOffset, StreamChange};
use crate::command::{Command, CommandLog, DropReason, SequenceRange};
use crate::effect::stream_read::StreamRead;
use crate::ids::{Sequence, Time};
use crate::queue::delivery_batch::BROWSED;
use crate::queue::dispatch::new_run;
use crate::queue::stream::events::too_many_names;
use crate::queue::{DiscardReason, Queue, QueueError, SharedWindows, Slot, Turn};
use crate::refusal::Refusal;
use crate::stream::{MAX_NAME_BYTES, MAX_OFFSET};

/// Appending, and the logged state.
impl Queue {
    /// The change that gives another stream the applied state of this one. It must follow that stream's entries.
    #[must_use]
    pub fn saved_stream(&self) -> Option<StreamChange> {
        Some(self.discipline.stream()?.history.saved())
    }

    /// The offset that the last copy from this source had there. See [`copy_id`](super::copy_id).
    #[must_use]
    pub fn last_copied(&self, source: &str) -> Option<u64> {
        self.discipline.stream()?.history.last_copied(source)
    }

    /// Ends a step: applies the retention, stores the offsets that are due, and frees memory.
    pub(crate) fn finish_stream<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        self.update_size_rule(turn);
        let trim_at = self.trim(turn);
        let Some(stream) = self.discipline.stream_mut() else { return };
        let store_at = stream.store_offsets(&mut self.state, &self.consumers, turn);
        stream.readers.evict(&mut self.state.contents, stream.budget);
        turn.effects.deadline =
            [trim_at, store_at, self.ids.deadline(&self.state)].into_iter().flatten().min();
    }

    /// Must precede the first message of a stream, which would otherwise keep the rule that counts only bodies.
    pub(crate) fn update_size_rule<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let is_new = self.state.proposed == Sequence(1);
        // A frozen stream may not have the limits of its policies yet.
        let may_change = turn.effects.allowance.changes_size_rule && (is_new || !self.state.frozen);
        let stream = self.discipline.stream_mut().filter(|_| may_change && !self.state.is_gone());
        if let Some(change) =
            stream.and_then(|it| it.history.propose_size_rule(self.state.limits.max_bytes, is_new))
        {
            self.commit(&Command::Stream(&change), turn);
        }
    }

    /// Removes the messages that the retention does not keep. Returns when to do so next.
    fn trim<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> Option<Time> {
        let (first, stream) = (self.state.contents.oldest_sequence()?, self.discipline.stream_mut()?);
        // The log causes another step when it has applied the last removal.
        if first < stream.trimmed_below || self.state.deleting {
            return None;
        }
        let trim = retention::plan(&self.state.contents, &self.state.limits, turn.now);
        if trim.messages > 0 {
            stream.trimmed_below = Sequence(trim.last.0 + 1);
            turn.effects.discard(DiscardReason::Retention, trim.messages);
            let ids = &[SequenceRange { first, last: trim.last }];
            self.commit(&Command::Drop { ids, reason: DropReason::Displaced }, turn);
            return if trim.needs_page { Some(turn.now) } else { trim.next_at };
        }
        if trim.needs_page && !self.state.contents.page_wanted {
            turn.effects.page = self.state.next_page();
            self.state.contents.page_wanted = turn.effects.page.is_some();
        }
        trim.next_at
    }
}

/// Reading.
impl Queue {
    /// The sequence before a reader's start, marked like a delivery. Until there is one, a new leader continues there.
    /// A standby has no start yet, because it will continue at the stored offset.
    #[must_use]
    pub fn reader_start(&self, slot: Slot) -> Option<Sequence> {
        self.consumers.get(slot).filter(|consumer| !consumer.suspended)?;
        let next = self.discipline.stream()?.readers.get(slot)?.start;
        Some(Sequence((next.0 - 1) | BROWSED | Sequence::STREAMED))
    }

    pub(crate) fn dispatch_readers<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        let is_open = self.gate.passage(&self.state, turn).admits(false);
        let Queue { discipline, state, consumers, settings, .. } = self;
        let Some(stream) = discipline.stream_mut().filter(|_| is_open) else { return };
        stream.readers.follow_log(state.next, turn.log, turn.effects);
        let run = &|consumers: &_, index| new_run(state.id, settings, consumers, index);
        let mut dispatch = Dispatch {
            contents: &state.contents,
            consumers,
            heads: &settings.readers,
            run,
            delivered: [0; 2],
        };
        stream.readers.serve(&mut dispatch, turn);
        let [settled, unsettled] = dispatch.delivered;
        self.counters.delivered += unsettled;
        self.counters.delivered_no_ack += settled;
        let counters = self.seldom_counters.get_or_insert_default();
        counters.browsed += settled + unsettled;
        counters.browsed_no_ack += settled;
    }

    /// Gives a reader what the store has read, or `None` if that has failed. Returns false if the reader is cancelled,
    /// because its next message is unreadable.
    pub fn stream_read<L: CommandLog, W: SharedWindows>(
        &mut self,
        read: &StreamRead,
        buffer: Option<ReadAhead>,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let Some(stream) = self.discipline.stream_mut().filter(|_| !self.state.is_gone()) else {
            return true;
        };
        let is_readable = stream.readers.receive(read, buffer);
        if !is_readable {
            if turn.log.is_handed_over() {
                // This removes nothing, but makes the group replace a replica that cannot read its messages.
                self.commit(&Command::Drop { ids: &[], reason: DropReason::Unreadable }, turn);
            }
            self.consumers.cancel_consumer(read.slot, turn);
            self.remove_consumers(&[read.slot], turn);
        }
        self.dispatch(turn);
        self.finish(turn);
        is_readable
    }
}

/// Stored offsets, and reports.
impl Queue {
    /// Sets a stored offset, or deletes it. Returns whether the name had one.
    ///
    /// # Errors
    /// The queue is deleted or is no stream, the name is invalid or in use, or the stream has too many names.
    pub fn set_stored_offset<L: CommandLog, W>(
        &mut self,
        name: &str,
        offset: Option<u64>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<bool, QueueError> {
        self.check_usable()?;
        let invalid = |problem: &str| {
            Err(Refusal::Invalid(format!("{problem} for queue '{}'", self.settings.name)).into())
        };
        let Some(stream) = self.discipline.stream_mut() else {
            return invalid("only streams store offsets, so there are none");
        };
        if name.is_empty() || name.len() > MAX_NAME_BYTES || offset > Some(MAX_OFFSET) {
            return invalid("expected a name of 1 to 255 bytes, and an offset of at most 2^51");
        }
        if stream.readers.iter().any(|reader| reader.options.name.as_deref() == Some(name)) {
            return invalid("stop the consumer first, which would overwrite this offset");
        }
        if offset.is_some() && !stream.history.has_room_for(name) {
            return Err(too_many_names(&self.settings.name).into());
        }
        let existed = stream.history.offset(name).is_some();
        let offset = offset.map(|offset| StoredOffset { next: Sequence(offset + 1), returned: None });
        let oldest = retention::oldest(&self.state.contents, self.state.next);
        stream.readers.note_set_offset(offset.map(|offset| offset.next), oldest);
        let change = stream.history.propose_offset(&name.into(), offset);
        self.commit(&Command::Stream(&change), turn);
        Ok(existed)
    }

    /// The offsets that a stream has.
    #[must_use]
    #[inline]
    pub fn stream_extent(&self) -> Option<StreamExtent> {
        Some(self.discipline.stream()?.extent(&self.state))
    }

    /// The slots of the consumers that wait for another one to leave.
    pub fn waiting_slots(&self) -> impl Iterator<Item = Slot> {
        self.consumers.iter().filter(|(_, consumer)| consumer.suspended).map(|(slot, _)| slot)
    }

    /// A sequence before which all messages of a stream arrived before `time`.
    #[must_use]
    pub fn seek_arrival(&self, time: Time) -> Sequence {
        super::reading::seek(&self.state.contents, time).unwrap_or(self.state.next)
    }

    /// The stored offsets and the consumers of a stream.
    #[must_use]
    pub fn stream_report(&self) -> Option<StreamReport> {
        Some(self.discipline.stream()?.report(&self.state))
    }
}
