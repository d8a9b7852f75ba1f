//! One consumer of a stream: its position, its read-ahead, and the deliveries that hold its stored offset back.

use super::reading::{Location, ReadAhead, locate, seek};
use super::skips::Skips;
use crate::command::stream::StoredOffset;
use crate::delivery::Outcome;
use crate::effect::stream_read::Wanted;
use crate::ids::{Sequence, Time};
use crate::message::{HeadReaders, MessageView};
use crate::queue::consumers::Consumers;
use crate::queue::delivery_batch::{BROWSED, Run, Slot};
use crate::queue::entries::contents::Contents;
use crate::queue::entries::message_memory::to_u32;
use crate::queue::turn::{SharedWindows, Turn};
use crate::selector::MessageProperties;
use crate::stream::{ReaderOptions, Start};
use std::collections::{BTreeSet, VecDeque};

#[derive(Debug)]
pub(super) struct Reader {
    pub(super) slot: Slot,
    pub(super) options: ReaderOptions,
    /// The first sequence that is neither delivered nor filtered out.
    pub(super) next: Sequence,
    /// The first value of `next`.
    pub(super) start: Sequence,
    /// Messages that arrived before this time are skipped.
    not_before: Time,
    /// What was read from `next` on, in order.
    pub(super) ahead: VecDeque<ReadAhead>,
    pub(super) is_reading: bool,
    /// The number of reads in a row that have failed.
    pub(super) failed_reads: u8,
    /// The end of the stream when the present drain began.
    pub(super) drain_end: Option<Sequence>,
    pub(super) skips: Skips,
    /// The deliveries that are not settled. Only a named reader tracks them.
    unsettled: BTreeSet<Sequence>,
    /// The first delivery that the consumer has returned unprocessed.
    pub(super) returned: Option<Sequence>,
    /// The earliest time at which the offset is stored again.
    pub(super) store_at: Time,
    /// Where the reader has continued after a change of the leader.
    resumed_at: Option<Sequence>,
}

/// What a reader needs of its queue to deliver messages.
pub(super) struct Dispatch<'a> {
    pub(super) contents: &'a Contents,
    pub(super) consumers: &'a mut Consumers,
    pub(super) heads: &'a HeadReaders,
    /// Describes the deliveries of the consumer at an index.
    pub(super) run: &'a dyn Fn(&Consumers, u32) -> Run,
    /// The numbers of deliveries that were made without and with acknowledgements.
    pub(super) delivered: [u64; 2],
}

impl Reader {
    /// `end` is the sequence after the newest message.
    pub(super) fn new(
        slot: Slot,
        options: ReaderOptions,
        contents: &Contents,
        end: Sequence,
        now: Time,
    ) -> Reader {
        let first = super::retention::oldest(contents, end);
        let not_before = match options.start {
            Start::Time(time) => time,
            Start::Age(age) => Time(now.0.saturating_sub(Time(0).after_milliseconds(age).0)),
            Start::First | Start::Last | Start::Next | Start::Offset(_) => Time(0),
        };
        let requested = match options.start {
            Start::First => first,
            Start::Last => Sequence(end.0 - 1).max(first),
            Start::Next => end,
            Start::Offset(offset) => Sequence(offset + 1),
            Start::Time(_) | Start::Age(_) => seek(contents, not_before).unwrap_or(end),
        };
        let next = requested.max(first);
        Reader {
            slot,
            options,
            next,
            start: next,
            not_before,
            ahead: VecDeque::new(),
            is_reading: false,
            failed_reads: 0,
            drain_end: None,
            skips: Skips::requesting(requested, first),
            unsettled: BTreeSet::new(),
            returned: None,
            store_at: Time(0),
            resumed_at: None,
        }
    }

    /// Continues at a stored offset, which replaces the requested start.
    pub(super) fn continue_at(&mut self, next: Sequence, oldest: Sequence) {
        self.skips = Skips::continuing(next, oldest);
        (self.next, self.start, self.not_before) = (next, next, Time(0));
        self.unsettled.clear();
    }

    /// Continues where an earlier leader has left off.
    pub(super) fn resume_at(&mut self, next: Sequence, oldest: Sequence) {
        self.skips = Skips::continuing(next, oldest);
        (self.next, self.resumed_at) = (next, Some(next));
        // An interval would begin later now than it did for the earlier leader.
        if let Start::Age(_) = self.options.start {
            self.not_before = Time(0);
        }
    }

    /// Whether the reader has done nothing since [`Reader::resume_at`].
    pub(super) fn has_just_resumed(&self) -> bool {
        self.resumed_at == Some(self.next) && self.ahead.is_empty() && !self.is_reading
    }

    /// The removed offsets that the reader was given but leaves unprocessed, which the next one of its name misses.
    pub(super) fn count_abandoned(&self, oldest: Sequence) -> u64 {
        oldest.0.saturating_sub(self.position().next.0).saturating_sub(self.skips.count)
    }

    fn first_unread(&self) -> Sequence {
        self.ahead.back().map_or(self.next, |last| last.end)
    }

    /// Counts the removed messages that the reader has neither delivered nor read ahead, and returns their number.
    pub(super) fn count_removed(&mut self) -> u64 {
        self.skips.count_removed(self.first_unread())
    }

    /// What the reader needs after its read-ahead.
    pub(super) fn wanted(&self, until: Sequence, bytes: usize) -> Wanted {
        Wanted {
            from: self.first_unread(),
            until,
            not_before: self.not_before,
            bytes,
            is_early: !self.ahead.is_empty(),
        }
    }

    /// The lowest offset that is neither settled nor filtered out.
    pub(super) fn position(&self) -> StoredOffset {
        let open = self.unsettled.first().copied().into_iter().chain(self.returned);
        StoredOffset { next: open.fold(self.next, Sequence::min), returned: self.returned }
    }

    pub(super) fn hold(&mut self, sequence: Sequence) {
        if self.options.name.is_some() {
            self.unsettled.insert(sequence);
        }
    }

    pub(super) fn settle(&mut self, sequence: Sequence, outcome: Outcome) {
        if self.unsettled.remove(&sequence) && !matches!(outcome, Outcome::Accepted | Outcome::Rejected) {
            self.returned = Some(self.returned.map_or(sequence, |first| first.min(sequence)));
        }
    }

    /// Delivers from the first buffer. Returns the buffer if it is used up.
    pub(super) fn deliver_read_ahead<L, W: SharedWindows>(
        &mut self,
        dispatch: &mut Dispatch<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> Option<ReadAhead> {
        let mut buffer = self.ahead.pop_front()?;
        loop {
            match buffer.offer(|sequence, message| self.offer(sequence, message, dispatch, turn)) {
                Some(true) => {}
                Some(false) => break,
                None => {
                    self.next = buffer.end;
                    return Some(buffer);
                }
            }
        }
        self.ahead.push_front(buffer);
        None
    }

    /// Delivers the messages below `until` that the queue has in memory.
    pub(super) fn deliver_entries<L, W: SharedWindows>(
        &mut self,
        until: Sequence,
        dispatch: &mut Dispatch<'_>,
        turn: &mut Turn<'_, L, W>,
    ) {
        let contents = dispatch.contents;
        while self.next < until {
            match locate(contents, self.next) {
                Location::Entry(sequence, _) if sequence >= until => self.next = until,
                Location::Entry(sequence, index) if contents.at(index).expires < self.not_before => {
                    self.next = Sequence(sequence.0 + 1);
                }
                Location::Entry(sequence, index) => {
                    if !contents.message(index).is_some_and(|it| self.offer(sequence, &it, dispatch, turn)) {
                        return;
                    }
                }
                Location::Page(_) => return,
                Location::End => self.next = until,
            }
        }
    }

    /// Delivers a message or filters it out. Returns false if that has to wait.
    fn offer<L, W: SharedWindows>(
        &mut self,
        sequence: Sequence,
        message: &MessageView<'_>,
        dispatch: &mut Dispatch<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let (index, budget) = (self.slot.index, &mut turn.effects.scratch.search_budget);
        let Some(consumer) =
            dispatch.consumers.at_mut(index).filter(|it| it.can_take() && !budget.is_spent())
        else {
            return false;
        };
        let properties = MessageProperties {
            message: *message,
            readers: dispatch.heads,
            redelivered: false,
            expires: Time(0),
        };
        let is_wanted = self.options.selects(message, dispatch.heads)
            && !(consumer.no_local && message.publisher == consumer.connection)
            && consumer
                .selector
                .as_ref()
                .is_none_or(|it| it.selects_at(&properties, turn.now, &mut budget.comparisons));
        if !is_wanted {
            budget.messages += 1;
            self.next = Sequence(sequence.0 + 1);
            return true;
        }
        let (acknowledge, size) = (consumer.acknowledge, || dispatch.heads.of(message.origin).size(message));
        let length = to_u32(message.body.len());
        if !turn.effects.allowance.admits(length)
            || !dispatch.consumers.affords(index, size)
            || !dispatch.consumers.at_mut(index).is_some_and(|it| it.take_window_place(turn.windows, 0))
        {
            return false;
        }
        dispatch.consumers.spend(index, size);
        turn.effects.allowance.spend(length);
        let batch = turn.effects.batch(self.slot, || (dispatch.run)(dispatch.consumers, index));
        let marked = Sequence(sequence.0 | BROWSED | Sequence::STREAMED);
        let cost = match message.overlay.filter(|overlay| overlay.origin_id.is_some()) {
            // A bridge that reads this message must not pass it on as a copy from the first source.
            Some(overlay) => {
                let overlay = overlay.without_origin();
                batch.push_view(marked, &MessageView { overlay: overlay.as_ref(), shared: None, ..*message })
            }
            None => batch.push_view(marked, message),
        };
        dispatch.consumers.at_mut(index).into_iter().for_each(|consumer| consumer.charge(cost));
        dispatch.delivered[usize::from(acknowledge)] += 1;
        if acknowledge {
            self.hold(sequence);
        }
        self.next = Sequence(sequence.0 + 1);
        true
    }
}
