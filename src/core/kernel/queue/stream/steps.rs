//! Connects the parts of a stream to the steps of its queue. Each method does nothing for another kind of queue.

use super::history::{Change, CopyVerdict, MAX_STORED_OFFSETS, StoredOffset, is_copy};
use super::reader::{Dispatch, Reader};
use super::{ReadAhead, StreamChange, StreamExtent, StreamRead, StreamReport, retention};
use crate::command::{Command, CommandLog, DropReason, NewEntry, SequenceRange};
use crate::ids::{Sequence, Time};
use crate::queue::dispatch::new_run;
use crate::queue::{BROWSED, Delivered, DiscardReason, Queue, QueueError, SharedWindows, Slot, Turn};
use crate::refusal::Refusal;
use crate::session::Outcome;
use crate::settings::ConsumerSettings;
use crate::stream::{MAX_NAME_BYTES, MAX_OFFSET, ReaderOptions};

/// Milliseconds between two records of one consumer's offset.
const STORE_EVERY: u64 = 1000;

fn unmarked(sequence: Sequence) -> Sequence {
    Sequence(sequence.0 & !(BROWSED | Sequence::STREAMED))
}

/// Appending, and the logged state.
impl Queue {
    /// The change that gives another stream the applied state of this one. It must follow that stream's entries.
    #[must_use]
    pub fn saved_stream(&self) -> Option<StreamChange> {
        Some(self.stream.as_ref()?.history.saved())
    }

    /// Completes an applied command, which has added the entries from `first` on.
    pub(crate) fn apply_to_stream(&mut self, command: Option<&Command<'_>>, first: Sequence) {
        let Queue { stream: Some(stream), state, consumers, .. } = self else { return };
        match command {
            // Only the leader, which has proposed the removal, knows which names have consumers.
            Some(Command::Drop { ids: [range], .. }) if range.last < stream.trimmed_below => {
                let removed = range.first..Sequence(range.last.0 + 1);
                stream.readers.count_removal(&removed, consumers, &stream.history);
            }
            Some(Command::Stream(change)) => {
                stream.history.apply(change);
                state.contents.counts_stored = stream.history.counts_stored();
                return;
            }
            Some(Command::Delete) => return **stream = super::Stream::default(),
            Some(Command::Enqueue { entries, .. }) => {
                let ids = entries.iter().filter_map(|entry| entry.message.origin_id());
                ids.filter(is_copy).for_each(|id| stream.history.note_copy(id));
            }
            _ => {}
        }
        let Some(level) = state.contents.levels.iter_mut().rev().find(|it| it.find_from(first).is_some())
        else {
            return;
        };
        let mut next = level.find_from(first);
        while let Some(place) = next {
            let entry = level.at_mut(place);
            entry.expires = stream.history.arrive(entry.expires);
            next = level.next_live(place);
        }
    }

    /// Gives the messages of a transaction the time of its commit as their arrival.
    pub(crate) fn advance_stream_clock<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self.stream.is_some() {
            self.commit(&Command::Stream(&StreamChange(Change::Clock(turn.now))), turn);
        }
    }

    /// Appends a batch if it has copies from another stream, and returns whether it has.
    pub(crate) fn append_copies<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &[NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let id_of = |entry: &NewEntry<'_>| entry.message.origin_id().filter(is_copy);
        if self.stream.is_none() {
            return false;
        }
        self.update_size_rule(turn);
        if entries.iter().all(|entry| id_of(entry).is_none()) {
            return false;
        }
        let mut batch = Vec::new();
        for (index, entry) in (0..).zip(entries) {
            let verdict = id_of(entry).zip(self.stream.as_mut()).map(|(id, it)| it.history.propose_copy(id));
            match verdict {
                Some(CopyVerdict::Repeat) => turn.effects.ignored += 1,
                Some(CopyVerdict::Refuse) => turn.effects.refused.push(index),
                Some(CopyVerdict::Append(sequence)) if sequence.0 > self.proposed.0 + batch.len() as u64 => {
                    self.append_batch(&std::mem::take(&mut batch), turn);
                    self.proposed = sequence;
                    batch.push(*entry);
                }
                Some(CopyVerdict::Append(_)) | None => batch.push(*entry),
            }
        }
        self.append_batch(&batch, turn);
        if turn.effects.ignored > 0 {
            // The first copy may not be durable yet. The confirm waits for this command, which follows it in the log.
            self.advance_stream_clock(turn);
        }
        self.dispatch(turn);
        self.finish(turn);
        true
    }

    /// Appends entries with their origin ids, which other queues remove.
    fn append_batch<L: CommandLog, W>(&mut self, entries: &[NewEntry<'_>], turn: &mut Turn<'_, L, W>) {
        if !entries.is_empty() {
            let first = self.proposed;
            self.proposed.0 += entries.len() as u64;
            self.counters.published += entries.len() as u64;
            self.record(&Command::Enqueue { first, entries }, turn);
        }
    }

    /// The offset that the last copy from this source had there. See [`copy_id`](super::copy_id).
    #[must_use]
    pub fn last_copied(&self, source: &str) -> Option<u64> {
        self.stream.as_ref()?.history.last_copied(source)
    }

    /// Ends a step: applies the retention, stores the offsets that are due, and frees memory.
    pub(crate) fn finish_stream<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        self.update_size_rule(turn);
        let deadlines = [self.trim(turn), self.store_offsets(turn), self.ids_expire_at()];
        turn.effects.deadline = deadlines.into_iter().flatten().min();
        if let Some(stream) = &mut self.stream {
            stream.readers.evict(&mut self.state.contents, stream.budget);
        }
    }

    /// Must precede the first message of a stream, which would otherwise pass for one of an earlier release.
    pub(crate) fn update_size_rule<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let is_new = self.proposed == Sequence(1);
        // A paused stream may not have the limits of its policies yet.
        let may_change = turn.effects.allowance.changes_size_rule && (is_new || !self.paused);
        let stream = self.stream.as_mut().filter(|_| may_change && !self.deleting && !self.state.deleted);
        if let Some(change) =
            stream.and_then(|it| it.history.propose_size_rule(self.state.limits.max_bytes, is_new))
        {
            self.commit(&Command::Stream(&change), turn);
        }
    }

    /// Removes the messages that the retention does not keep. Returns when to do so next.
    fn trim<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> Option<Time> {
        let (first, stream) = (self.oldest_sequence()?, self.stream.as_mut()?);
        // The log causes another step when it has applied the last removal.
        if first < stream.trimmed_below || self.deleting {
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
            turn.effects.page = self.next_page();
            self.state.contents.page_wanted = turn.effects.page.is_some();
        }
        trim.next_at
    }
}

/// Reading.
impl Queue {
    /// Checks a consumer of a stream. Returns `None` for another kind of queue.
    pub(crate) fn reader_options(
        &self,
        settings: &ConsumerSettings,
    ) -> Result<Option<ReaderOptions>, Refusal> {
        let name = &self.name;
        let Some(stream) = &self.stream else {
            if settings.selector.as_ref().is_some_and(|selector| selector.uses_time()) {
                return Err(Refusal::Invalid(format!(
                    "UTC() needs a stream, and cannot be used on queue '{name}'"
                )));
            }
            return Ok(None);
        };
        if !settings.acknowledge && !settings.granted && !settings.browse {
            return Err(Refusal::Unsupported(format!(
                "automatic acknowledgement not supported by stream queue '{name}'"
            )));
        }
        if settings.lacks_prefetch {
            return Err(Refusal::Invalid(format!(
                "consumer prefetch count is not set for stream queue '{name}'"
            )));
        }
        let options = ReaderOptions::of(settings).map_err(|(argument, expected)| {
            Refusal::Invalid(format!("invalid arg '{argument}' (expected {expected}) for queue '{name}'"))
        })?;
        if options.name.as_ref().is_some_and(|name| !stream.history.has_room_for(name)) {
            return Err(self.too_many_names());
        }
        Ok(Some(options))
    }

    fn too_many_names(&self) -> Refusal {
        Refusal::Invalid(format!(
            "at most {MAX_STORED_OFFSETS} offsets can be stored for queue '{}'",
            self.name
        ))
    }

    pub(crate) fn add_reader(&mut self, slot: Slot, options: ReaderOptions, now: Time) {
        let Queue { stream: Some(stream), state, consumers, .. } = self else { return };
        let name = options.name.clone();
        stream.readers.insert(Reader::new(slot, options, &state.contents, state.next, now));
        if let (Some(name), Some(consumer)) = (name, consumers.get_mut(slot)) {
            consumer.suspended = true;
            let oldest = retention::oldest(&state.contents, state.next);
            stream.readers.activate(&name, consumers, &stream.history, oldest);
        }
    }

    /// Stores the offset of a consumer that was just detached, and lets the next one of its name continue there.
    pub(crate) fn remove_reader<L: CommandLog, W>(
        &mut self,
        slot: Slot,
        was_served: bool,
        turn: &mut Turn<'_, L, W>,
    ) {
        let Some(stream) = &mut self.stream else { return };
        let reader = stream.readers.remove(slot).filter(|_| was_served);
        let Some((position, name)) = reader.and_then(|it| Some((it.position(), it.options.name?))) else {
            return;
        };
        let change = stream.history.propose_offset(&name, Some(StoredOffset { returned: None, ..position }));
        let oldest = retention::oldest(&self.state.contents, self.state.next);
        stream.readers.activate(&name, &mut self.consumers, &stream.history, oldest);
        self.commit(&Command::Stream(&change), turn);
    }

    /// The sequence before a reader's start, marked like a delivery. Until there is one, a new leader continues there.
    /// A standby has no start yet, because it will continue at the stored offset.
    #[must_use]
    pub fn reader_start(&self, slot: Slot) -> Option<Sequence> {
        self.consumers.get(slot).filter(|consumer| !consumer.suspended)?;
        let next = self.stream.as_ref()?.readers.get(slot)?.start;
        Some(Sequence((next.0 - 1) | BROWSED | Sequence::STREAMED))
    }

    /// Lets a reader continue after the last message that an earlier leader has delivered to it.
    pub(crate) fn resume_reader(&mut self, slot: Slot, seen: Sequence) {
        let Some(stream) = &mut self.stream else { return };
        let Some(reader) = stream.readers.get_mut(slot) else { return };
        let stored = reader.options.name.as_ref().and_then(|name| stream.history.offset(name));
        let Some(consumer) = self.consumers.get(slot) else { return };
        // Another consumer of the name may have continued since. Without acknowledgements, the stored offset can also
        // include deliveries that were lost with the earlier leader.
        let settled = stored.filter(|_| consumer.acknowledge).map_or(Sequence(0), |stored| stored.next);
        let oldest = retention::oldest(&self.state.contents, self.state.next);
        reader.resume_at(Sequence(unmarked(seen).0 + 1).max(settled), oldest);
        reader.returned = stored.and_then(|stored| stored.returned).filter(|_| !consumer.suspended);
    }

    /// Notes the deliveries of an earlier leader that a reader has not settled.
    pub(crate) fn reclaim_for_reader(&mut self, slot: Option<Slot>, deliveries: &[Sequence]) {
        if let Some(reader) = self.stream.as_mut().zip(slot).and_then(|(it, slot)| it.readers.get_mut(slot)) {
            deliveries.iter().for_each(|sequence| reader.hold(unmarked(*sequence)));
        }
    }

    pub(crate) fn settle_for_readers(&mut self, deliveries: &[Delivered], outcome: Outcome) {
        let Some(stream) = &mut self.stream else { return };
        for batch in deliveries.chunk_by(|left, right| left.1 == right.1) {
            if let Some(reader) = batch[0].1.and_then(|slot| stream.readers.get_mut(slot)) {
                batch.iter().for_each(|(sequence, _)| reader.settle(unmarked(*sequence), outcome));
            }
        }
    }

    pub(crate) fn dispatch_readers<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        let is_paused = self.hold(turn.now).is_some();
        let Queue { stream: Some(stream), state, consumers, settings, id, readers: heads, .. } = self else {
            return;
        };
        if is_paused {
            return;
        }
        stream.readers.follow_log(state.next, turn.log, turn.effects);
        let run = &|consumers: &_, index| new_run(*id, settings, consumers, index);
        let mut dispatch = Dispatch { contents: &state.contents, consumers, heads, run, delivered: [0; 2] };
        stream.readers.serve(&mut dispatch, turn);
        let [settled, unsettled] = dispatch.delivered;
        self.counters.delivered += unsettled;
        self.counters.delivered_no_ack += settled;
        let counters = self.seldom_counters.get_or_insert_default();
        counters.browsed += settled + unsettled;
        counters.browsed_no_ack += settled;
    }

    /// Whether a reader has got the messages that the stream had when its drain began. `None` if it is no reader.
    pub(crate) fn has_reader_drained(&mut self, slot: Slot, has_credit: bool) -> Option<bool> {
        let reader = self.stream.as_mut()?.readers.get_mut(slot)?;
        let is_done = !has_credit || reader.next >= *reader.drain_end.get_or_insert(self.state.next);
        reader.drain_end.take_if(|_| is_done);
        Some(is_done)
    }

    /// Gives a reader what the store has read, or `None` if that has failed. Returns false if the reader is cancelled,
    /// because its next message is unreadable.
    pub fn stream_read<L: CommandLog, W: SharedWindows>(
        &mut self,
        read: &StreamRead,
        buffer: Option<ReadAhead>,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let Some(stream) = self.stream.as_mut().filter(|_| !self.deleting && !self.state.deleted) else {
            return true;
        };
        let is_readable = stream.readers.receive(read, buffer);
        if !is_readable {
            if turn.log.is_handed_over() {
                // This removes nothing, but makes the group replace a replica that cannot read its messages.
                self.commit(&Command::Drop { ids: &[], reason: DropReason::Unreadable }, turn);
            }
            self.cancel_consumer(read.slot, turn);
            self.remove_consumers(&[read.slot], turn);
        }
        self.dispatch(turn);
        self.finish(turn);
        is_readable
    }
}

/// Stored offsets, and reports.
impl Queue {
    /// Logs the offsets that have changed and are due. Returns when the next one is.
    fn store_offsets<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> Option<Time> {
        let (stream, mut changes, mut deadline) = (self.stream.as_mut()?, Vec::new(), None::<Time>);
        for reader in stream.readers.iter_mut() {
            let is_served = || self.consumers.get(reader.slot).is_some_and(|consumer| !consumer.suspended);
            let Some(name) = reader.options.name.as_ref().filter(|_| is_served()) else { continue };
            let (position, stored) = (reader.position(), stream.history.offset(name));
            if stored == Some(position) {
                continue;
            }
            // A returned delivery is logged with its settlement, because a new leader cannot find it otherwise.
            if reader.store_at <= turn.now || stored.is_none_or(|stored| stored.returned != position.returned)
            {
                changes.push(stream.history.propose_offset(name, Some(position)));
                reader.store_at = turn.now.after_milliseconds(STORE_EVERY);
            } else {
                deadline = Some(deadline.map_or(reader.store_at, |other| other.min(reader.store_at)));
            }
        }
        changes.iter().for_each(|change| self.commit(&Command::Stream(change), turn));
        deadline
    }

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
        let invalid =
            |problem: &str| Err(Refusal::Invalid(format!("{problem} for queue '{}'", self.name)).into());
        let Some(stream) = &mut self.stream else {
            return invalid("only streams store offsets, so there are none");
        };
        if name.is_empty() || name.len() > MAX_NAME_BYTES || offset > Some(MAX_OFFSET) {
            return invalid("expected a name of 1 to 255 bytes, and an offset of at most 2^51");
        }
        if stream.readers.iter().any(|reader| reader.options.name.as_deref() == Some(name)) {
            return invalid("stop the consumer first, which would overwrite this offset");
        }
        if offset.is_some() && !stream.history.has_room_for(name) {
            return Err(self.too_many_names().into());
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
        Some(self.stream.as_ref()?.extent(self))
    }

    /// A sequence before which all messages of a stream arrived before `time`.
    #[must_use]
    pub fn seek_arrival(&self, time: Time) -> Sequence {
        super::reading::seek(&self.state.contents, time).unwrap_or(self.state.next)
    }

    /// The stored offsets and the consumers of a stream.
    #[must_use]
    pub fn stream_report(&self) -> Option<StreamReport> {
        Some(self.stream.as_ref()?.report(self))
    }
}
