//! The keys of a fair queue's entries, and whose turn it is.
//!
//! A key is identified by a 64-bit hash, which is saved with each entry. The index therefore needs no message in memory,
//! not even after a restart. It takes about 32 bytes per entry, and 200 per key.

use super::volume::Volume;
use crate::command::SequenceRange;
use crate::extensions::{DEFAULT_FAIR_KEYS, Extensions};
use crate::ids::{Sequence, Time};
use crate::message::{HeadReaders, MessageView};
use crate::value::Value;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use xxhash_rust::xxh3::xxh3_64;

/// The number of the key that is shared by all keys beyond the limit.
pub(crate) const SHARED: u32 = 0;
/// The number of counters by which the index tells that a key has no entries in [`SHARED`].
const SHARED_COUNTERS: usize = 1 << 16;
/// A list is compacted when it has this many more stale items than valid ones.
const MAX_STALE: usize = 32;
/// A key that is passed over for a whole period of this many milliseconds is overdue.
const AGEING_PERIOD: u64 = 5000;
/// The other keys must also have had this many turns each, so that a slow queue does not make every key overdue.
const AGEING_ROUNDS: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Ready,
    Acquired,
    Leaving,
    Removed,
}

/// What the index knows about an entry.
#[derive(Clone, Copy, Debug)]
struct Label {
    sequence: Sequence,
    hash: u64,
    size: u32,
    /// The number of the key, in three bytes so that a label takes 24.
    key: [u8; 3],
    status: Status,
}

impl Label {
    fn key(&self) -> u32 {
        u32::from_le_bytes([self.key[0], self.key[1], self.key[2], 0])
    }
}

/// Labels in the order of their sequences, including some of removed entries.
#[derive(Debug, Default)]
struct Labels {
    list: VecDeque<Label>,
    removed: usize,
}

impl Labels {
    /// The place of the first label with this sequence or a higher one.
    fn place_from(&self, sequence: Sequence) -> usize {
        // Sequences have few gaps, so the distance from one end is usually right.
        let from_front = self.list.front().and_then(|it| sequence.0.checked_sub(it.sequence.0));
        let from_back = self
            .list
            .back()
            .and_then(|it| (self.list.len() as u64 - 1).checked_sub(it.sequence.0.checked_sub(sequence.0)?));
        let mut guesses = from_front.into_iter().chain(from_back).map(|place| place as usize);
        guesses
            .find(|place| self.list.get(*place).is_some_and(|it| it.sequence == sequence))
            .unwrap_or_else(|| self.list.partition_point(|it| it.sequence < sequence))
    }

    fn get(&self, sequence: Sequence) -> Option<&Label> {
        self.list
            .get(self.place_from(sequence))
            .filter(|it| it.sequence == sequence && it.status != Status::Removed)
    }

    fn is_ready(&self, sequence: Sequence) -> bool {
        self.get(sequence).is_some_and(|label| label.status == Status::Ready)
    }

    fn drop_removed(&mut self) {
        while self.list.pop_front_if(|label| label.status == Status::Removed).is_some() {
            self.removed -= 1;
        }
        if 2 * self.removed > self.list.len() + MAX_STALE {
            self.list.retain(|label| label.status != Status::Removed);
            self.list.shrink_to(2 * self.list.len());
            self.removed = 0;
        }
    }
}

/// A key that has entries.
#[derive(Debug, Default)]
pub(crate) struct Key {
    pub(crate) hash: u64,
    pub(crate) ready: Volume,
    pub(crate) unsettled: u32,
    /// The number of entries in any state.
    entries: u32,
    /// Orders the keys by when they were last served, or began to wait.
    ticket: u64,
    /// The unsettled entry that the key has received out of turn, or 0. With one at a time, slow jobs cannot take all workers.
    out_of_turn: Sequence,
    /// The ready entries in order. Others are removed when they become the first.
    waiting: VecDeque<Sequence>,
}

impl Key {
    fn turn(&self, number: u32) -> Option<Turn> {
        (self.ready.messages > 0).then_some((self.unsettled, self.ticket, number))
    }
}

/// A key's unsettled entries, its ticket and its number. The lowest comes first.
type Turn = (u32, u64, u32);

/// How the length of a key is measured.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Measure {
    Messages,
    Bytes,
}

impl Measure {
    fn of(self, volume: Volume) -> u64 {
        match self {
            Measure::Messages => volume.messages,
            Measure::Bytes => volume.bytes,
        }
    }
}

#[derive(Debug)]
pub(crate) struct KeyIndex {
    pub(crate) header: Box<str>,
    readers: HeadReaders,
    max_keys: usize,
    labels: Labels,
    /// The keys by number, including the unused ones in `free`.
    keys: Vec<Key>,
    free: Vec<u32>,
    numbers: BTreeMap<u64, u32>,
    /// The number of entries in [`SHARED`], by the remainder of their hash. A key must stay there while it has entries
    /// there, or its later messages would overtake them.
    shared: Vec<u32>,
    /// The keys that have ready entries, except those in `skipped`.
    turns: BTreeSet<Turn>,
    /// The keys whose first entry no consumer has wanted.
    skipped: BTreeSet<Turn>,
    last_ticket: u64,
    /// The keys in `turns` that come first, although they have more unsettled entries than others.
    overdue: BTreeSet<Turn>,
    /// When the current period of ageing ends, and the last ticket before it.
    period: (Time, u64),
    /// The keys with ready entries by length, for each measure that a limit has needed.
    lengths: [Option<BTreeSet<(u64, u32)>>; 2],
}

/// A header's value as the name of a key. Values of other types count as missing.
pub(crate) fn name_of(value: &Value) -> Option<Cow<'_, [u8]>> {
    match value.as_integer() {
        Some(number) => Some(number.to_string().into_bytes().into()),
        None => value.as_bytes().map(Cow::Borrowed),
    }
}

/// The hash of a key's name. Messages without a key have the empty name, and the hash 0.
pub(crate) fn hash_of_name(name: &[u8]) -> u64 {
    if name.is_empty() { 0 } else { xxh3_64(name) }
}

impl KeyIndex {
    /// `None` unless the queue is fair.
    pub(crate) fn new(extensions: &Extensions, readers: HeadReaders) -> Option<Box<KeyIndex>> {
        let max_keys = extensions.max_fair_keys.unwrap_or(DEFAULT_FAIR_KEYS) as usize;
        Some(Box::new(KeyIndex::empty(extensions.fair_key.as_deref()?.into(), readers, max_keys)))
    }

    fn empty(header: Box<str>, readers: HeadReaders, max_keys: usize) -> KeyIndex {
        KeyIndex {
            header,
            readers,
            max_keys,
            labels: Labels::default(),
            keys: vec![Key::default()],
            free: Vec::new(),
            numbers: BTreeMap::new(),
            shared: Vec::new(),
            turns: BTreeSet::new(),
            skipped: BTreeSet::new(),
            last_ticket: 0,
            overdue: BTreeSet::new(),
            period: (Time(0), 0),
            lengths: [None, None],
        }
    }

    /// Frees the memory of an index without entries.
    pub(crate) fn trim(&mut self) {
        *self = KeyIndex::empty(std::mem::take(&mut self.header), self.readers, self.max_keys);
    }

    pub(crate) fn value_in(&self, message: &MessageView<'_>) -> Option<Value> {
        self.readers.of(message.origin).header(message.head, &self.header)
    }

    pub(crate) fn hash_in(&self, message: &MessageView<'_>) -> u64 {
        self.value_in(message).as_ref().and_then(name_of).map_or(0, |name| hash_of_name(&name))
    }

    /// The hash of an entry's key.
    pub(crate) fn hash_of(&self, sequence: Sequence) -> u64 {
        self.labels.get(sequence).map_or(0, |label| label.hash)
    }

    /// The number of the key that has the entries with this hash, or that a new one must join. `None` if it would get a
    /// key of its own.
    pub(crate) fn number_of(&self, hash: u64) -> Option<u32> {
        let may_be_shared =
            || self.shared.get(hash as usize % SHARED_COUNTERS).is_some_and(|count| *count > 0);
        self.numbers
            .get(&hash)
            .copied()
            .or_else(|| (self.numbers.len() >= self.max_keys || may_be_shared()).then_some(SHARED))
    }

    pub(crate) fn key(&self, number: u32) -> &Key {
        &self.keys[number as usize]
    }

    /// The keys that have entries, with their numbers.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (u32, &Key)> {
        (0..).zip(&self.keys).filter(|(_, key)| key.entries > 0)
    }

    /// The number of keys that have ready entries.
    pub(crate) fn waiting_keys(&self) -> usize {
        self.turns.len() + self.skipped.len()
    }

    /// Adds a ready entry. Its sequence is higher than any before.
    pub(crate) fn add(&mut self, sequence: Sequence, hash: u64, size: u32) {
        let number = self.number_of(hash).unwrap_or_else(|| {
            let number = self.free.pop().unwrap_or(self.keys.len() as u32);
            self.keys.resize_with(self.keys.len().max(number as usize + 1), Key::default);
            self.keys[number as usize].hash = hash;
            self.numbers.insert(hash, number);
            number
        });
        if number == SHARED {
            self.shared.resize(SHARED_COUNTERS, 0);
            self.shared[hash as usize % SHARED_COUNTERS] += 1;
        }
        self.keys[number as usize].entries += 1;
        let [low, middle, high, _] = number.to_le_bytes();
        self.labels.list.push_back(Label {
            sequence,
            hash,
            size,
            key: [low, middle, high],
            status: Status::Leaving,
        });
        self.change(self.labels.list.len() - 1, Status::Ready);
    }

    pub(crate) fn set_status(&mut self, sequence: Sequence, status: Status) {
        let place = self.labels.place_from(sequence);
        if self
            .labels
            .list
            .get(place)
            .is_some_and(|it| it.sequence == sequence && it.status != Status::Removed)
        {
            self.change(place, status);
        }
    }

    /// Removes the entries in these ranges, or only the acquired ones.
    pub(crate) fn remove(&mut self, ids: &[SequenceRange], only_acquired: bool) {
        for range in ids {
            let mut place = self.labels.place_from(range.first);
            while let Some(label) = self.labels.list.get(place).filter(|it| it.sequence <= range.last) {
                if label.status == Status::Acquired || !(only_acquired || label.status == Status::Removed) {
                    self.change(place, Status::Removed);
                }
                place += 1;
            }
        }
        self.labels.drop_removed();
    }

    fn change(&mut self, place: usize, status: Status) {
        let label = self.labels.list[place];
        self.labels.list[place].status = status;
        let number = label.key();
        let key = &mut self.keys[number as usize];
        let (earlier_turn, earlier_ready) = (key.turn(number), key.ready);
        key.unsettled = key.unsettled + u32::from(status == Status::Acquired)
            - u32::from(label.status == Status::Acquired);
        if status == Status::Acquired || earlier_turn.is_none() {
            self.last_ticket += 1;
            key.ticket = self.last_ticket;
        }
        if label.status == Status::Ready {
            key.ready.remove_one(label.size);
            key.drop_stale(&self.labels);
        } else if status == Status::Ready {
            key.ready.add_one(label.size);
            key.insert(label.sequence);
        }
        if key.out_of_turn == label.sequence {
            key.out_of_turn = Sequence(0);
        }
        let (turn, ready) = (key.turn(number), key.ready);
        if turn != earlier_turn || label.status == Status::Ready {
            if earlier_turn.is_some_and(|it| self.overdue.remove(&it)) && status == Status::Acquired {
                key.out_of_turn = label.sequence;
            }
            earlier_turn.iter().for_each(|it| _ = self.turns.remove(it) || self.skipped.remove(it));
            self.turns.extend(turn);
        }
        for (lengths, measure) in self.lengths.iter_mut().zip([Measure::Messages, Measure::Bytes]) {
            if let Some(lengths) = lengths.as_mut().filter(|_| ready != earlier_ready) {
                lengths.remove(&(measure.of(earlier_ready), number));
                lengths.extend(turn.map(|_| (measure.of(ready), number)));
            }
        }
        if status == Status::Removed {
            self.release(&label);
        }
    }

    fn release(&mut self, label: &Label) {
        self.labels.removed += 1;
        let key = &mut self.keys[label.key() as usize];
        key.entries -= 1;
        if label.key() == SHARED {
            self.shared[label.hash as usize % SHARED_COUNTERS] -= 1;
        } else if key.entries == 0 {
            self.numbers.remove(&label.hash);
            self.free.push(label.key());
        }
    }

    /// The keys that have ready entries, in the order of their turns, as far as they have fewer unsettled ones than this.
    pub(crate) fn in_turn(&self, max_unsettled: u64) -> impl Iterator<Item = u32> {
        let has_room = move |turn: &&Turn| u64::from(turn.0) < max_unsettled;
        self.overdue
            .iter()
            .take_while(has_room)
            .chain(self.turns.iter().take_while(has_room))
            .map(|turn| turn.2)
    }

    /// Once per period, finds the keys that have had no turn in it. A worker that keeps a scheduled job unacknowledged
    /// would otherwise stop that job's key for as long as any other has a backlog.
    pub(crate) fn find_overdue(&mut self, now: Time) {
        if now < self.period.0 {
            return;
        }
        let before =
            self.period.1.min(self.last_ticket.saturating_sub(AGEING_ROUNDS * self.turns.len() as u64));
        let is_overdue = |turn: &&Turn| turn.1 <= before && self.keys[turn.2 as usize].out_of_turn.0 == 0;
        self.overdue = self.turns.range((1, 0, 0)..).filter(is_overdue).copied().collect();
        self.period = (now.after_milliseconds(AGEING_PERIOD), self.last_ticket);
    }

    /// One unsettled entry of each of these keys. Such entries are among the oldest, so the search is usually short.
    pub(crate) fn unsettled_of(&self, mut numbers: BTreeSet<u32>) -> BTreeMap<u32, Sequence> {
        let (count, labels) = (numbers.len(), self.labels.list.iter());
        let found = labels.filter(|it| it.status == Status::Acquired && numbers.remove(&it.key()));
        found.map(|it| (it.key(), it.sequence)).take(count).collect()
    }

    /// The first ready entry of a key.
    pub(crate) fn first_of(&self, number: u32) -> Option<Sequence> {
        self.key(number).waiting.front().copied()
    }

    /// The ready entries of a key from this sequence on.
    pub(crate) fn ready_of(&self, number: u32, from: Sequence) -> impl Iterator<Item = Sequence> {
        let waiting = &self.key(number).waiting;
        waiting
            .range(waiting.partition_point(|it| *it < from)..)
            .copied()
            .filter(|it| self.labels.is_ready(*it))
    }

    /// The first ready entry of the longest key.
    pub(crate) fn first_of_longest(&mut self, measure: Measure) -> Option<Sequence> {
        let waiting = self.turns.iter().chain(&self.skipped).map(|turn| turn.2);
        let lengths = self.lengths[measure as usize].get_or_insert_with(|| {
            waiting.map(|it| (measure.of(self.keys[it as usize].ready), it)).collect()
        });
        let (_, number) = *lengths.last()?;
        self.first_of(number)
    }

    /// Passes over the key of this entry, until [`KeyIndex::end_skipping`].
    pub(crate) fn skip_key_of(&mut self, sequence: Sequence) {
        if let Some(turn) = self.labels.get(sequence).and_then(|it| self.key(it.key()).turn(it.key())) {
            self.overdue.remove(&turn);
            self.skipped.extend(self.turns.take(&turn));
        }
    }

    pub(crate) fn end_skipping(&mut self) {
        self.turns.extend(std::mem::take(&mut self.skipped));
    }

    /// Bytes that the index takes, roughly.
    pub(crate) fn memory(&self) -> usize {
        const KEY_IN_TREES: usize = 128;
        size_of::<KeyIndex>()
            + self.labels.list.capacity() * size_of::<Label>()
            + self.labels.list.len() * size_of::<Sequence>()
            + self.keys.capacity() * size_of::<Key>()
            + self.numbers.len() * KEY_IN_TREES
            + self.shared.capacity() * size_of::<u32>()
    }
}

impl Key {
    fn insert(&mut self, sequence: Sequence) {
        if self.waiting.back().is_none_or(|last| *last < sequence) {
            self.waiting.push_back(sequence);
        } else if let Err(place) = self.waiting.binary_search(&sequence) {
            self.waiting.insert(place, sequence);
        }
    }

    /// Makes sure that the first entry is ready, and that the list is not much longer than necessary.
    fn drop_stale(&mut self, labels: &Labels) {
        let ready = self.ready.messages as usize;
        while self.waiting.len() > ready && self.waiting.pop_front_if(|it| !labels.is_ready(*it)).is_some() {}
        if self.waiting.len() > 2 * ready + MAX_STALE {
            self.waiting.retain(|sequence| labels.is_ready(*sequence));
        }
        if self.waiting.capacity() > 4 * self.waiting.len() + MAX_STALE {
            self.waiting.shrink_to(2 * self.waiting.len());
        }
    }
}

/// Messages by key that are not in the index yet.
pub(crate) type KeyVolumes = BTreeMap<u64, Volume>;
