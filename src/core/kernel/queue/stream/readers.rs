//! All readers of a stream: their turns, their shared memory for reading ahead, and which messages they may see.

use super::history::History;
use super::reader::{Dispatch, Reader};
use super::reading::{ReadAhead, source_of};
use super::retention;
use super::skips::IdleOffsets;
use crate::command::CommandLog;
use crate::effect::Effects;
use crate::effect::stream_read::StreamRead;
use crate::ids::Sequence;
use crate::queue::consumers::Consumers;
use crate::queue::delivery_batch::Slot;
use crate::queue::entries::contents::Contents;
use crate::queue::turn::{SharedWindows, Turn};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::Saturating;
use std::ops::Range;

/// The bytes of one read while the readers' buffers together have less than their share.
const LARGE_READ: usize = 512 << 10;
/// The bytes of one read otherwise.
const SMALL_READ: usize = 32 << 10;
/// The share of all readers' buffers, as a multiple of the bytes that a queue may read ahead.
const SHARED_READS: usize = 16;
/// Compaction can move a message during a read, so only this many failures in a row mean that it is unreadable.
const READ_ATTEMPTS: u8 = 5;

#[derive(Debug, Default)]
pub(super) struct Readers {
    /// By the index of the slot.
    all: BTreeMap<u32, Reader>,
    /// The reader that is served first, so that one with an expensive filter cannot hold the others up.
    first: u32,
    /// The memory of all buffers.
    buffered: usize,
    /// Readers see only lower sequences. Otherwise a crash could give an offset that was read to another message.
    durable: Sequence,
    /// Positions in the log, each with the value that `durable` gets when the log is synced up to there.
    syncs: VecDeque<(u64, Sequence)>,
    /// The messages of lower sequences have left memory.
    cached_from: Sequence,
    /// The number of offsets that readers and stored offsets have missed because of retention.
    pub(super) skipped: Saturating<u64>,
    /// `None` if a name has gained or lost a consumer, or was set by an operator, since the last removal.
    idle: Option<IdleOffsets>,
}

impl Readers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn memory(&self) -> usize {
        self.buffered + self.all.len() * 2 * size_of::<Reader>()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Reader> {
        self.all.values()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Reader> {
        self.all.values_mut()
    }

    pub(super) fn get(&self, slot: Slot) -> Option<&Reader> {
        self.all.get(&slot.index).filter(|reader| reader.slot == slot)
    }

    pub(super) fn get_mut(&mut self, slot: Slot) -> Option<&mut Reader> {
        self.all.get_mut(&slot.index).filter(|reader| reader.slot == slot)
    }

    pub(super) fn insert(&mut self, reader: Reader) {
        self.idle.take_if(|_| reader.options.name.is_some());
        self.all.insert(reader.slot.index, reader);
    }

    pub(super) fn remove(&mut self, slot: Slot) -> Option<Reader> {
        self.get(slot)?;
        let mut reader = self.all.remove(&slot.index)?;
        self.idle.take_if(|_| reader.options.name.is_some());
        self.skipped += reader.count_removed();
        self.buffered -= reader.ahead.iter().map(ReadAhead::memory).sum::<usize>();
        Some(reader)
    }

    /// Lets the oldest reader of a name continue at the stored offset, unless one of them is served already.
    pub(super) fn activate(
        &mut self,
        name: &str,
        consumers: &mut Consumers,
        history: &History,
        oldest: Sequence,
    ) {
        let is_named =
            |slot: &Slot| self.get(*slot).is_some_and(|it| it.options.name.as_deref() == Some(name));
        let Some(slot) = consumers.iter().map(|(slot, _)| slot).find(is_named) else { return };
        let was_waiting = consumers.get_mut(slot).is_some_and(|it| std::mem::take(&mut it.suspended));
        if let (true, Some(stored), Some(reader)) = (was_waiting, history.offset(name), self.get_mut(slot)) {
            reader.continue_at(stored.next, oldest);
        }
    }

    /// Counts what the served readers, and the stored offsets without a reader, miss by an applied removal.
    pub(super) fn count_removal(
        &mut self,
        removed: &Range<Sequence>,
        consumers: &Consumers,
        history: &History,
    ) {
        for reader in self.all.values_mut() {
            if consumers.get(reader.slot).is_some_and(|consumer| !consumer.suspended) {
                reader.skips.note_removal(removed);
                if !reader.is_reading {
                    self.skipped += reader.count_removed();
                }
            }
        }
        let idle = self.idle.get_or_insert_with(|| {
            let attached: BTreeSet<_> =
                self.all.values().filter_map(|it| it.options.name.as_deref()).collect();
            IdleOffsets::new(history.positions().filter(|(name, _)| !attached.contains(name)).map(|it| it.1))
        });
        self.skipped += idle.count_removed(removed);
    }

    /// Notes that an operator has set a stored offset to `position`, or has deleted it.
    pub(super) fn note_set_offset(&mut self, position: Option<Sequence>, oldest: Sequence) {
        self.idle = None;
        self.skipped += position.map_or(0, |position| oldest.0.saturating_sub(position.0));
    }

    /// Finds out which messages below `end` are durable, and asks for a step when the others are.
    pub(super) fn follow_log(&mut self, end: Sequence, log: &impl CommandLog, effects: &mut Effects) {
        let unsynced = log.unsynced();
        if log.is_handed_over() || unsynced.is_empty() {
            self.durable = end;
            return self.syncs.clear();
        }
        while let Some((_, durable)) = self.syncs.pop_front_if(|(position, _)| *position <= unsynced.start) {
            self.durable = durable;
        }
        if self.syncs.back().map_or(self.durable, |(_, sequence)| *sequence) < end {
            self.syncs.push_back((unsynced.end, end));
            effects.synced_to = Some(unsynced.end);
        }
    }

    /// Serves every reader, and asks the store for what they need next.
    pub(super) fn serve<L, W: SharedWindows>(
        &mut self,
        dispatch: &mut Dispatch<'_>,
        turn: &mut Turn<'_, L, W>,
    ) {
        let oldest = retention::oldest(dispatch.contents, self.durable);
        turn.effects.scratch.search_budget.begin();
        let start = self.first;
        for range in [start..u32::MAX, 0..start] {
            for (index, reader) in self.all.range_mut(range) {
                if !dispatch.consumers.at(*index).is_some_and(|consumer| consumer.can_take()) {
                    continue;
                }
                while let Some(used) = reader.deliver_read_ahead(dispatch, turn) {
                    self.buffered -= used.memory();
                }
                if reader.ahead.is_empty() && !reader.is_reading {
                    self.skipped += reader.skips.count_requested();
                    reader.next = reader.next.max(oldest);
                    reader.deliver_entries(self.durable, dispatch, turn);
                }
                let allowance = &mut turn.effects.allowance;
                let has_room =
                    self.buffered < SHARED_READS * allowance.read_ahead && allowance.large_bytes > 0;
                let wants_more = match reader.ahead.as_slices() {
                    ([], []) => dispatch.consumers.at(*index).is_some_and(|consumer| consumer.can_take()),
                    ([only], []) => has_room && !only.precedes_large && only.memory() <= 4 * LARGE_READ,
                    _ => false,
                };
                let wants_more = wants_more && (reader.failed_reads == 0 || reader.ahead.is_empty());
                let wanted = reader.wanted(self.durable, if has_room { LARGE_READ } else { SMALL_READ });
                // A reader that retention has overtaken must first use up its buffer.
                if wants_more
                    && !reader.is_reading
                    && (oldest..self.durable).contains(&wanted.from)
                    && let Some(source) = source_of(dispatch.contents, wanted)
                {
                    reader.is_reading = true;
                    self.buffered += wanted.bytes;
                    turn.effects.stream_reads.push(StreamRead { slot: reader.slot, source, wanted });
                }
                if turn.effects.scratch.search_budget.is_spent() {
                    (self.first, turn.effects.more) = (index + 1, true);
                    return;
                }
            }
        }
    }

    /// Takes the result of a read. Returns false if the reader's next message is unreadable.
    pub(super) fn receive(&mut self, read: &StreamRead, buffer: Option<ReadAhead>) -> bool {
        self.buffered = self.buffered.saturating_sub(read.wanted.bytes);
        let Some(reader) = self.all.get_mut(&read.slot.index).filter(|it| it.slot == read.slot) else {
            return true;
        };
        reader.is_reading = false;
        let Some(buffer) = buffer.filter(|buffer| buffer.end > buffer.from || buffer.precedes_large) else {
            self.skipped += reader.count_removed();
            reader.failed_reads = reader.failed_reads.saturating_add(1);
            // The reader first gets the messages before the unreadable one.
            return reader.failed_reads < READ_ATTEMPTS || !reader.ahead.is_empty();
        };
        reader.failed_reads = 0;
        let memory = buffer.memory();
        reader.ahead.push_back(buffer);
        self.skipped += reader.count_removed();
        self.buffered += memory;
        true
    }

    /// Frees the memory of the messages that the readers at the end have passed, and of the oldest ones if the
    /// messages take half of the budget. That leaves room for the newest, which most readers need next.
    pub(super) fn evict(&mut self, contents: &mut Contents, budget: usize) {
        let waiting = self.iter().map(|reader| reader.next).filter(|next| *next >= self.cached_from).min();
        while let Some((sequence, entry_index)) = contents.first_from(self.cached_from)
            && (waiting.is_none_or(|next| sequence < next) || contents.message_memory() > budget / 2)
        {
            contents.leave_to_store(entry_index);
            self.cached_from = Sequence(sequence.0 + 1);
        }
    }
}
