//! Selects the next message of a queue, and says what must be in memory for that.
//!
//! - `groups.rs`: message groups.
//! - `last_value.rs`: queues that keep only the newest message of each key.
//! - `fairshare.rs`: priority levels that take turns.
//! - `fair.rs`: queues whose keys take turns.
//! - `waking.rs`: when parked entries are tried again.

pub(crate) mod fair;
mod fairshare;
pub(crate) mod groups;
pub(crate) mod last_value;
mod waking;

use crate::command::{Command, NewEntry};
use crate::effect::Effects;
use crate::ids::{Sequence, Time};
use crate::message::{HeadReaders, MessageView};
use crate::queue::consumers::Consumers;
use crate::queue::entries::contents::{Contents, EntryIndex};
use crate::queue::entries::key_index::Measure;
use crate::queue::entries::priority_level::{Place, PriorityLevel};
use crate::queue::state::State;
use crate::queue::step_settings::identity;
use crate::queue::stream::{Stream, is_copy};
use crate::refusal::Refusal;
use crate::settings::{ConsumerSettings, Order, QueueKind, QueueSettings};
use crate::stream::ReaderOptions;
use fairshare::Fairshare;
use groups::Groups;
use last_value::Keys;
use std::ops::Range;

/// The state that selects a queue's next message. A queue that is simply first in, first out has none.
#[derive(Debug)]
pub struct Discipline(Option<Box<Kind>>);

#[derive(Debug)]
enum Kind {
    Ordered(Ordered),
    /// The keys take turns. Their index is part of the contents, because it follows every change of an entry.
    Fair,
    Stream(Box<Stream>),
}

/// The order of arrival, as changed by priorities, groups and last values.
#[derive(Debug)]
struct Ordered {
    fairshare: Option<Fairshare>,
    groups: Option<Box<Groups>>,
    keys: Option<Box<Keys>>,
    /// Whether the levels are the two that a quorum queue has without asking for them.
    has_implicit_levels: bool,
}

/// What must be in memory to select the next message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Residency {
    /// Nothing, because the readers of a stream read its pages themselves. They share a budget of this many bytes.
    Log { budget: usize },
    /// The first entries.
    Front,
    /// All entries, because a feature looks beyond the front.
    Index,
    /// All entries with their messages.
    Messages,
}

impl Residency {
    pub(crate) fn is_log(self) -> bool {
        matches!(self, Residency::Log { .. })
    }

    pub(crate) fn allows_pages(self) -> bool {
        matches!(self, Residency::Log { .. } | Residency::Front)
    }
}

impl Ordered {
    fn new(settings: &QueueSettings) -> Ordered {
        let default = settings.extensions.as_ref().and_then(|it| it.default_group.as_deref());
        Ordered {
            fairshare: Fairshare::new(settings),
            groups: settings.group_header.as_deref().map(|header| Box::new(Groups::new(header, default))),
            keys: match &settings.order {
                Order::LastValue { key } => Some(Box::new(Keys::new(key))),
                Order::Fifo | Order::Priority { .. } => None,
            },
            has_implicit_levels: settings.kind == QueueKind::Quorum
                && settings.order == Order::Priority { levels: 2 }
                && Fairshare::new(settings).is_some(),
        }
    }

    /// Frees the groups and keys of the entries that a command returns or removes.
    fn prepare_for(&mut self, command: &Command<'_>, state: &State) {
        let removed = match *command {
            Command::Settle { ids, .. } | Command::Drop { ids, .. } => ids,
            Command::TxCommit { transaction, .. } => {
                state.parts.get(transaction).map_or(&[][..], |part| &part.accepted)
            }
            Command::Requeue { ids, .. } => {
                return self.groups.iter_mut().for_each(|groups| groups.release(ids));
            }
            Command::Delete => return (self.groups, self.keys) = (None, None),
            _ => return,
        };
        self.groups.iter_mut().for_each(|groups| groups.release(removed));
        self.keys.iter_mut().for_each(|keys| keys.forget(removed));
    }
}

impl Discipline {
    pub(crate) fn new(settings: &QueueSettings) -> Discipline {
        let kind = if settings.kind == QueueKind::Stream {
            Kind::Stream(Box::default())
        } else if settings.fair_key().is_some() {
            Kind::Fair
        } else if settings.order != Order::Fifo || settings.group_header.is_some() {
            Kind::Ordered(Ordered::new(settings))
        } else {
            return Discipline(None);
        };
        Discipline(Some(Box::new(kind)))
    }

    fn ordered(&self) -> Option<&Ordered> {
        if let Some(Kind::Ordered(ordered)) = self.0.as_deref() { Some(ordered) } else { None }
    }

    fn ordered_mut(&mut self) -> Option<&mut Ordered> {
        if let Some(Kind::Ordered(ordered)) = self.0.as_deref_mut() { Some(ordered) } else { None }
    }

    #[inline]
    pub(crate) fn groups(&self) -> Option<&Groups> {
        self.ordered()?.groups.as_deref()
    }

    #[inline]
    pub(crate) fn groups_mut(&mut self) -> Option<&mut Groups> {
        self.ordered_mut()?.groups.as_deref_mut()
    }

    #[inline]
    pub(crate) fn keys(&self) -> Option<&Keys> {
        self.ordered()?.keys.as_deref()
    }

    #[inline]
    pub(crate) fn keys_mut(&mut self) -> Option<&mut Keys> {
        self.ordered_mut()?.keys.as_deref_mut()
    }

    pub(crate) fn stream(&self) -> Option<&Stream> {
        if let Some(Kind::Stream(stream)) = self.0.as_deref() { Some(stream) } else { None }
    }

    pub(crate) fn stream_mut(&mut self) -> Option<&mut Stream> {
        if let Some(Kind::Stream(stream)) = self.0.as_deref_mut() { Some(stream) } else { None }
    }

    /// Whether the queue is first in, first out, and keeps nothing about its messages.
    pub(crate) fn is_plain(&self) -> bool {
        self.0.is_none()
    }

    /// Whether the queue has fair keys.
    #[must_use]
    pub fn is_fair(&self) -> bool {
        matches!(self.0.as_deref(), Some(Kind::Fair))
    }

    /// Whether the queue works only with all its messages in memory.
    #[must_use]
    pub fn needs_messages(&self) -> bool {
        self.keys().is_some()
    }

    /// Limits on delivery are no input here, because they only decide whether the next message may go.
    #[inline]
    pub(crate) fn residency(&self, consumers: &Consumers) -> Residency {
        let searches = consumers.no_local + consumers.selecting > 0 || !consumers.browsers.is_empty();
        match self.0.as_deref() {
            Some(Kind::Stream(stream)) => Residency::Log { budget: stream.budget },
            Some(Kind::Ordered(it)) if it.keys.is_some() => Residency::Messages,
            Some(Kind::Ordered(it)) if it.groups.is_some() => Residency::Index,
            None | Some(Kind::Ordered(_)) if !searches => Residency::Front,
            None | Some(Kind::Ordered(_)) | Some(Kind::Fair) => Residency::Index,
        }
    }

    /// The entries of a stream have their arrival in place of an expiry.
    pub(crate) fn expires_entries(&self) -> bool {
        !matches!(self.0.as_deref(), Some(Kind::Stream(_)))
    }

    /// Whether a consumer may not simply take the first ready entry.
    #[inline]
    pub(crate) fn is_selective(&self) -> bool {
        self.is_fair() || self.ordered().is_some_and(|it| it.groups.is_some() || it.fairshare.is_some())
    }

    /// Whether an unsettled message holds back the others of its group, or of its key.
    pub(crate) fn holds_groups(&self, state: &State) -> bool {
        self.has_groups() || (self.is_fair() && state.max_unacked_per_key() == 1)
    }

    /// Whether the messages of a group or a key leave while others between them stay.
    #[must_use]
    pub fn delivers_by_key(&self) -> bool {
        self.has_groups() || self.is_fair()
    }

    /// Whether a full queue may take an entry after it has refused an earlier one. The entry's key may be below its
    /// share, or the entry may replace another.
    pub(crate) fn admits_by_key(&self) -> bool {
        self.is_fair() || self.keeps_routing_keys()
    }

    /// Whether a bridge copies these entries from another stream into this one.
    pub(crate) fn takes_as_copies(&self, entries: &[NewEntry<'_>]) -> bool {
        let mut origins = entries.iter().filter_map(|entry| entry.message.origin_id());
        self.stream().is_some() && origins.any(|id| is_copy(&id))
    }

    /// Whether the consumer at this index may get more once the store has read a message, or its search has ended.
    pub(crate) fn may_have_more(&self, state: &mut State, consumers: &Consumers, index: u32) -> bool {
        if self.is_fair() {
            let next = self.next(state, Time(0), PriorityLevel::next_ready);
            return next.is_some_and(|it| state.contents.message(it).is_none());
        }
        // Messages in memory would have been delivered, and the consumer does not wait for parked ones.
        state.contents.waits_for_store()
            || (self.searches_parked(consumers) && consumers.is_behind(&state.contents, index))
    }

    /// Whether a returned message must keep its place.
    pub(crate) fn keeps_order(&self, state: &State) -> bool {
        self.keys().is_some() || self.holds_groups(state)
    }

    /// Checks a new consumer of this queue. Returns its options if it reads a stream.
    pub(crate) fn check_consumer(
        &self,
        queue: &str,
        consumer: &ConsumerSettings,
    ) -> Result<Option<ReaderOptions>, Refusal> {
        match (self.0.as_deref(), &consumer.selector) {
            (Some(Kind::Stream(stream)), _) => stream.reader_options(queue, consumer).map(Some),
            (Some(Kind::Fair), Some(_)) if !consumer.browse => {
                Err(Refusal::Forbidden(format!("a consumer with a selector on the fair queue '{queue}'")))
            }
            (_, Some(selector)) if selector.uses_time() => {
                Err(Refusal::Invalid(format!("UTC() needs a stream, and cannot be used on queue '{queue}'")))
            }
            _ => Ok(None),
        }
    }

    /// Call this before a command is applied. Returns false if it must not be, because a stream never redelivers.
    #[inline]
    pub(crate) fn prepare_for(&mut self, command: &Command<'_>, state: &State) -> bool {
        match self.0.as_deref_mut() {
            None | Some(Kind::Fair) => {}
            Some(Kind::Ordered(ordered)) => ordered.prepare_for(command, state),
            Some(Kind::Stream(_)) => return !matches!(command, Command::Suspect { .. }),
        }
        true
    }

    /// Indexes the entries that were just added at the end.
    #[inline]
    pub(crate) fn note_added(
        &mut self,
        contents: &mut Contents,
        readers: &HeadReaders,
        added: Range<Sequence>,
    ) {
        if let Some(keys) = self.keys_mut() {
            keys.index(contents, readers, (added.start.0..added.end.0).map(Sequence));
        } else if let Some(stream) = self.stream_mut().filter(|_| !added.is_empty()) {
            stream.note_arrivals(contents, added.start);
        }
    }

    /// The group of a message.
    pub(crate) fn group_of(&self, readers: &HeadReaders, message: &MessageView<'_>) -> Option<Vec<u8>> {
        let groups = self.groups()?;
        let named = readers.of(message.origin).header(message.head, &groups.header);
        named
            .and_then(|value| identity(&value))
            .or_else(|| Some(groups.default.as_ref()?.as_bytes().to_vec()))
    }

    /// Notes that a message of this level was delivered.
    pub(crate) fn served_level(&mut self, level: u8) {
        if let Some(Ordered { fairshare: Some(fairshare), .. }) = self.ordered_mut() {
            fairshare.served(level);
        }
    }

    /// The ready entry that a Get receives, even if it is parked.
    pub(crate) fn next_for_get(&self, state: &mut State, now: Time) -> Option<EntryIndex> {
        state.contents.key_index.iter_mut().for_each(|index| index.end_skipping());
        self.next(state, now, PriorityLevel::next_ready)
    }

    /// The entry that dispatch offers next.
    pub(crate) fn next_to_try(&self, state: &mut State, now: Time) -> Option<EntryIndex> {
        self.next(state, now, PriorityLevel::next_to_try).filter(|it| !state.contents.follows_page(*it))
    }

    /// The next entry, where `first` finds the candidate of a level.
    pub(crate) fn next(
        &self,
        state: &mut State,
        now: Time,
        first: impl Fn(&mut PriorityLevel) -> Option<Place>,
    ) -> Option<EntryIndex> {
        if let Some(index) = &mut state.contents.key_index {
            index.find_overdue(now);
            return state.next_fair();
        }
        let (contents, fairshare) =
            (&mut state.contents, self.ordered().and_then(|it| it.fairshare.as_ref()));
        if contents.awaited_page().is_some() {
            return None;
        }
        (0..contents.open_levels()).find_map(|tried| {
            let level_index = fairshare.map_or(tried, |it| it.level_in_turn(&contents.levels, tried));
            Some(EntryIndex { level_index, place: first(&mut contents.levels[level_index])? })
        })
    }

    /// The entry that makes room in a full queue. In a fair queue, it is the oldest of the longest key.
    pub(crate) fn next_to_displace(
        &self,
        contents: &mut Contents,
        measure: Measure,
        is_lowest: bool,
    ) -> Option<EntryIndex> {
        match self.0.as_deref() {
            Some(Kind::Fair) => {
                contents.key_index.as_mut()?.first_of_longest(measure).and_then(|it| contents.find(it))
            }
            _ if is_lowest => contents.lowest_ready(),
            // These priorities were not asked for, so the oldest message makes room, as in any quorum queue.
            Some(Kind::Ordered(it)) if it.has_implicit_levels => {
                contents.oldest_ready_sequence().and_then(|it| contents.find(it))
            }
            _ => contents.next_ready(),
        }
    }

    /// Ends the groups and last values of a deleted queue that hands on its messages. Returns the last values.
    pub(crate) fn drop_indexes(&mut self) -> Option<Box<Keys>> {
        let ordered = self.ordered_mut()?;
        ordered.groups = None;
        ordered.keys.take()
    }

    /// Undoes [`Discipline::drop_indexes`].
    pub(crate) fn rebuild_indexes(
        &mut self,
        settings: &QueueSettings,
        contents: &mut Contents,
        readers: &HeadReaders,
    ) {
        self.ordered_mut().into_iter().for_each(|ordered| *ordered = Ordered::new(settings));
        if let Some(keys) = self.keys_mut() {
            let sequences: Vec<Sequence> = contents.in_order().iter().map(|entry| entry.sequence).collect();
            keys.index(contents, readers, sequences.into_iter());
            contents.budget = None;
        }
    }

    /// Forgets what only a leader knows.
    pub(crate) fn resign(&mut self) {
        self.stream_mut().into_iter().for_each(Stream::resign);
        if let Some(groups) = self.groups_mut() {
            *groups = Groups::new(&groups.header, groups.default.as_deref());
        }
    }

    /// The part of the discipline in the state hash.
    pub(crate) fn hash(&self) -> u64 {
        self.stream().map_or(0, Stream::hash)
    }

    pub(crate) fn memory(&self) -> usize {
        match self.0.as_deref() {
            None | Some(Kind::Fair) => 0,
            Some(Kind::Ordered(_)) => {
                self.groups().map_or(0, Groups::memory) + self.keys().map_or(0, Keys::memory)
            }
            Some(Kind::Stream(stream)) => stream.memory(),
        }
    }

    /// The header that names a message's group, if the queue has groups.
    #[must_use]
    pub fn group_header(&self) -> Option<&str> {
        self.groups().map(|groups| &*groups.header)
    }

    /// Whether the queue has message groups.
    #[must_use]
    pub fn has_groups(&self) -> bool {
        self.groups().is_some()
    }

    /// Whether the queue keeps the last message of each routing key.
    pub(crate) fn keeps_routing_keys(&self) -> bool {
        self.keys().is_some_and(|keys| keys.are_routing_keys())
    }

    /// Asks the store for a message that is next to be delivered.
    pub(crate) fn fetch_next(&mut self, state: &mut State, entry_index: EntryIndex, effects: &mut Effects) {
        if self.is_fair() {
            return state.fetch_in_turn(entry_index, effects);
        }
        let contents = &state.contents;
        let sequence = contents.at(entry_index).sequence;
        // Parked entries wait for the owners of their groups, so their messages would stay in memory for a long time.
        let parked_follow = contents.levels[entry_index.level_index].parked.last() > Some(sequence);
        if self.groups().is_some() && parked_follow && contents.is_over_budget() {
            state.contents.fetch_one(entry_index, effects);
        } else {
            state.contents.fetch_message(entry_index, effects);
        }
    }
}
