//! What applied commands, and consumers that come, settle and go, do to a stream.

use super::history::MAX_STORED_OFFSETS;
use super::reader::Reader;
use super::retention;
use crate::command::stream::{Change, StoredOffset, StreamChange};
use crate::command::{Command, CommandLog};
use crate::delivery::Outcome;
use crate::ids::{OriginId, Sequence, Time};
use crate::queue::consumers::Consumers;
use crate::queue::delivery_batch::{BROWSED, Slot};
use crate::queue::entries::contents::Contents;
use crate::queue::state::State;
use crate::queue::stream::{CopyVerdict, Stream, is_copy};
use crate::queue::turn::{Delivered, Turn};
use crate::refusal::Refusal;
use crate::settings::ConsumerSettings;
use crate::stream::ReaderOptions;

/// Milliseconds between two records of one consumer's offset.
const STORE_EVERY: u64 = 1000;

fn unmarked(sequence: Sequence) -> Sequence {
    Sequence(sequence.0 & !(BROWSED | Sequence::STREAMED))
}

pub(crate) fn too_many_names(queue: &str) -> Refusal {
    Refusal::Invalid(format!("at most {MAX_STORED_OFFSETS} offsets can be stored for queue '{queue}'"))
}

impl Stream {
    pub(crate) fn log<L: CommandLog, W>(
        &mut self,
        state: &mut State,
        change: &StreamChange,
        turn: &mut Turn<'_, L, W>,
    ) {
        if state.record_for_part(&Command::Stream(change), turn.log) {
            self.apply_change(&mut state.contents, change);
        }
    }

    fn apply_change(&mut self, contents: &mut Contents, change: &StreamChange) {
        self.history.apply(change);
        contents.counts_stored = self.history.counts_stored();
    }

    /// Gives the messages of a transaction the time of its commit as their arrival.
    pub(crate) fn advance_clock<L: CommandLog, W>(&mut self, state: &mut State, turn: &mut Turn<'_, L, W>) {
        self.log(state, &StreamChange(Change::Clock(turn.now)), turn);
    }

    /// Completes an applied command.
    pub(crate) fn apply(&mut self, state: &mut State, consumers: &Consumers, command: &Command<'_>) {
        match command {
            // Only the leader, which has proposed the removal, knows which names have consumers.
            Command::Drop { ids: [range], .. } if range.last < self.trimmed_below => {
                let removed = range.first..Sequence(range.last.0 + 1);
                self.readers.count_removal(&removed, consumers, &self.history);
            }
            Command::Stream(change) => self.apply_change(&mut state.contents, change),
            Command::Delete => *self = Stream::default(),
            Command::Enqueue { entries, .. } => {
                let ids = entries.iter().filter_map(|entry| entry.message.origin_id());
                ids.filter(is_copy).for_each(|id| self.history.note_copy(id));
            }
            _ => {}
        }
    }

    /// Keeps the arrivals of the new entries from `first` on in order.
    pub(crate) fn note_arrivals(&mut self, contents: &mut Contents, first: Sequence) {
        let Some(level) = contents.levels.iter_mut().rev().find(|it| it.find_from(first).is_some()) else {
            return;
        };
        let mut next = level.find_from(first);
        while let Some(place) = next {
            let entry = level.at_mut(place);
            entry.expires = self.history.arrive(entry.expires);
            next = level.next_live(place);
        }
    }

    /// Checks a consumer of a stream.
    pub(crate) fn reader_options(
        &self,
        name: &str,
        settings: &ConsumerSettings,
    ) -> Result<ReaderOptions, Refusal> {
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
        if options.name.as_ref().is_some_and(|name| !self.history.has_room_for(name)) {
            return Err(too_many_names(name));
        }
        Ok(options)
    }

    pub(crate) fn add_reader(
        &mut self,
        state: &State,
        consumers: &mut Consumers,
        slot: Slot,
        options: ReaderOptions,
        now: Time,
    ) {
        let name = options.name.clone();
        self.readers.insert(Reader::new(slot, options, &state.contents, state.next, now));
        if let (Some(name), Some(consumer)) = (name, consumers.get_mut(slot)) {
            consumer.suspended = true;
            let oldest = retention::oldest(&state.contents, state.next);
            self.readers.activate(&name, consumers, &self.history, oldest);
        }
    }

    /// Stores the offset of a consumer that was just detached, and lets the next one of its name continue there.
    pub(crate) fn remove_reader<L: CommandLog, W>(
        &mut self,
        state: &mut State,
        consumers: &mut Consumers,
        slot: Slot,
        was_served: bool,
        turn: &mut Turn<'_, L, W>,
    ) {
        let reader = self.readers.remove(slot).filter(|_| was_served);
        let Some((reader, name)) = reader.as_ref().and_then(|it| Some((it, it.options.name.as_ref()?)))
        else {
            return;
        };
        let change =
            self.history.propose_offset(name, Some(StoredOffset { returned: None, ..reader.position() }));
        let oldest = retention::oldest(&state.contents, state.next);
        self.readers.skipped += reader.count_abandoned(oldest);
        self.readers.activate(name, consumers, &self.history, oldest);
        self.log(state, &change, turn);
    }

    /// Lets a reader continue after the last message that an earlier leader has delivered to it.
    pub(crate) fn resume_reader(&mut self, state: &State, consumers: &Consumers, slot: Slot, seen: Sequence) {
        let Some(reader) = self.readers.get_mut(slot) else { return };
        let stored = reader.options.name.as_ref().and_then(|name| self.history.offset(name));
        let Some(consumer) = consumers.get(slot) else { return };
        // Another consumer of the name may have continued since. Without acknowledgements, the stored offset can also
        // include deliveries that were lost with the earlier leader.
        let settled = stored.filter(|_| consumer.acknowledge).map_or(Sequence(0), |stored| stored.next);
        let oldest = retention::oldest(&state.contents, state.next);
        reader.resume_at(Sequence(unmarked(seen).0 + 1).max(settled), oldest);
        reader.returned = stored.and_then(|stored| stored.returned).filter(|_| !consumer.suspended);
        // A standby was served too, so the active reader's position can be past unprocessed messages.
        if let Some(stored) = stored.filter(|_| consumer.suspended) {
            let name = reader.options.name.clone();
            for other in self.readers.iter_mut().filter(|it| it.options.name == name && it.has_just_resumed())
            {
                other.resume_at(stored.next.min(other.next), oldest);
                other.returned = None;
            }
        }
    }

    /// Notes the deliveries of an earlier leader that a reader has not settled.
    pub(crate) fn reclaim(&mut self, slot: Slot, deliveries: &[Sequence]) {
        if let Some(reader) = self.readers.get_mut(slot) {
            // Another consumer of the name has processed those below the stored offset.
            let stored = reader.options.name.as_ref().and_then(|name| self.history.offset(name));
            let open = deliveries
                .iter()
                .map(|it| unmarked(*it))
                .filter(|it| stored.is_none_or(|stored| *it >= stored.next));
            open.for_each(|sequence| reader.hold(sequence));
        }
    }

    pub(crate) fn settle(&mut self, deliveries: &[Delivered], outcome: Outcome) {
        for batch in deliveries.chunk_by(|left, right| left.1 == right.1) {
            if let Some(reader) = batch[0].1.and_then(|slot| self.readers.get_mut(slot)) {
                batch.iter().for_each(|(sequence, _)| reader.settle(unmarked(*sequence), outcome));
            }
        }
    }

    /// Whether a reader has got the messages that the stream had when its drain began. `None` if it is no reader.
    pub(crate) fn has_reader_drained(&mut self, state: &State, slot: Slot, has_credit: bool) -> Option<bool> {
        let reader = self.readers.get_mut(slot)?;
        let is_done = !has_credit || reader.next >= *reader.drain_end.get_or_insert(state.next);
        reader.drain_end.take_if(|_| is_done);
        Some(is_done)
    }

    /// Logs the offsets that have changed and are due. Returns when the next one is.
    pub(crate) fn store_offsets<L: CommandLog, W>(
        &mut self,
        state: &mut State,
        consumers: &Consumers,
        turn: &mut Turn<'_, L, W>,
    ) -> Option<Time> {
        let (mut changes, mut deadline) = (Vec::new(), None::<Time>);
        for reader in self.readers.iter_mut() {
            let is_served = || consumers.get(reader.slot).is_some_and(|consumer| !consumer.suspended);
            let Some(name) = reader.options.name.as_ref().filter(|_| is_served()) else { continue };
            let (position, stored) = (reader.position(), self.history.offset(name));
            if stored == Some(position) {
                continue;
            }
            // A returned delivery is logged with its settlement, because a new leader cannot find it otherwise.
            if reader.store_at <= turn.now || stored.is_none_or(|stored| stored.returned != position.returned)
            {
                changes.push(self.history.propose_offset(name, Some(position)));
                reader.store_at = turn.now.after_milliseconds(STORE_EVERY);
            } else {
                deadline = Some(deadline.map_or(reader.store_at, |other| other.min(reader.store_at)));
            }
        }
        changes.iter().for_each(|change| self.log(state, change, turn));
        deadline
    }

    /// Decides on a copy from another stream.
    pub(crate) fn propose_copy(&mut self, id: OriginId) -> CopyVerdict {
        self.history.propose_copy(id)
    }
}
