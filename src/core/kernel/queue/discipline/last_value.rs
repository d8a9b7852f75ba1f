//! Last-value queues: a new message replaces the older one with the same key.

use crate::command::{NewEntry, SequenceRange, push_sequence};
use crate::ids::{Sequence, Time};
use crate::message::HeadReaders;
use crate::queue::discipline::Discipline;
use crate::queue::entries::contents::Contents;
use crate::queue::state::State;
use crate::queue::step_settings::identity;
use crate::settings::ROUTING_KEY;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The newest entry of each key. This is derived from the entries, so it is not part of the state hash.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    /// The header whose value is the key.
    header: Box<str>,
    /// The newest entry of each key.
    pub(crate) newest: BTreeMap<Arc<[u8]>, Sequence>,
    /// The key of each entry.
    of: BTreeMap<Sequence, Arc<[u8]>>,
    /// Entries that were replaced since the last step.
    replaced: Vec<Sequence>,
    /// Whether a frozen queue has kept those entries, so that they must be dropped before the next delivery.
    pub(crate) is_postponed: bool,
    /// Bytes of all keys.
    bytes: usize,
    /// Only a queue by routing key fills this. Its values stay for long, so expired ones would never reach its head.
    pub(crate) expiries: Expiries,
}

/// The entries that have a time to live.
#[derive(Debug, Default)]
pub(crate) struct Expiries {
    by_time: BTreeSet<(Time, Sequence)>,
    by_sequence: BTreeMap<Sequence, Time>,
}

impl Expiries {
    fn insert(&mut self, sequence: Sequence, expires: Time) {
        if expires != Time(0) && self.by_sequence.insert(sequence, expires).is_none() {
            self.by_time.insert((expires, sequence));
        }
    }

    fn remove(&mut self, range: &SequenceRange) {
        for (sequence, expires) in self.by_sequence.extract_if(range.first..=range.last, |_, _| true) {
            self.by_time.remove(&(expires, sequence));
        }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.by_time.first().map(|(expires, _)| *expires)
    }

    pub(crate) fn pop_due(&mut self, now: Time) -> Option<Sequence> {
        self.deadline().filter(|expires| *expires <= now)?;
        let (_, sequence) = self.by_time.pop_first()?;
        self.by_sequence.remove(&sequence);
        Some(sequence)
    }
}

impl Keys {
    pub(crate) fn new(header: &str) -> Self {
        Keys { header: header.into(), ..Keys::default() }
    }

    /// Add an entry that is new, or whose message was read back. In the second case a newer one may be known.
    fn insert(&mut self, sequence: Sequence, key: Arc<[u8]>) {
        if self.of.insert(sequence, Arc::clone(&key)).is_some() {
            return;
        }
        self.bytes += key.len();
        let newest = self.newest.entry(key).or_insert(sequence);
        if *newest > sequence {
            self.replaced.push(sequence);
        } else if *newest < sequence {
            self.replaced.push(std::mem::replace(newest, sequence));
        }
    }

    pub(crate) fn are_routing_keys(&self) -> bool {
        *self.header == *ROUTING_KEY
    }

    /// Whether a newer entry has the same key.
    pub(crate) fn is_replaced(&self, sequence: Sequence) -> bool {
        self.of.get(&sequence).is_some_and(|key| self.newest.get(key) != Some(&sequence))
    }

    /// Have the next step drop those of these entries that were replaced while they were not ready.
    pub(crate) fn find_replaced(&mut self, ids: &[SequenceRange]) {
        let entries = ids.iter().flat_map(|range| self.of.range(range.first..=range.last));
        let replaced = entries.filter(|(sequence, key)| self.newest.get(*key) != Some(sequence));
        self.replaced.extend(replaced.map(|(sequence, _)| *sequence));
    }

    /// Keep the list of replaced entries short in a queue that takes no steps.
    pub(crate) fn trim_replaced(&mut self) {
        if self.replaced.len() > 2 * self.of.len() {
            self.replaced.retain(|sequence| self.of.contains_key(sequence));
        }
    }

    /// Remove entries that are gone.
    pub(crate) fn forget(&mut self, ids: &[SequenceRange]) {
        if self.of.is_empty() && self.expiries.by_time.is_empty() {
            return;
        }
        for range in ids.iter().filter(|range| range.first <= range.last) {
            self.expiries.remove(range);
            while let Some((&sequence, _)) = self.of.range(range.first..=range.last).next() {
                let Some(key) = self.of.remove(&sequence) else { break };
                self.bytes -= key.len();
                if self.newest.get(&key) == Some(&sequence) {
                    self.newest.remove(&key);
                }
            }
        }
    }

    /// Bytes that the keys take, roughly: the nodes of a tree are about two thirds full, and entries share
    /// their keys.
    pub(crate) fn memory(&self) -> usize {
        const NODE: usize = 3 * size_of::<(Arc<[u8]>, Sequence)>() / 2;
        size_of::<Keys>()
            + self.bytes
            + (self.newest.len() + self.of.len() + 2 * self.expiries.by_time.len()) * NODE
            + self.replaced.capacity() * size_of::<Sequence>()
    }

    /// Note the keys of new entries.
    pub(crate) fn index(
        &mut self,
        contents: &mut Contents,
        readers: &HeadReaders,
        sequences: impl Iterator<Item = Sequence>,
    ) {
        for sequence in sequences {
            let Some(index) = contents.find(sequence) else { continue };
            if self.are_routing_keys() {
                self.expiries.insert(sequence, contents.at(index).expires);
            }
            let Some(message) = contents.message(index) else { continue };
            if self.are_routing_keys() {
                self.insert(sequence, message.routing_key.as_bytes().into());
                self.replaced.extend(message.body.is_empty().then_some(sequence));
            } else if let Some(value) = readers.of(message.origin).header(message.head, &self.header)
                && let Some(key) = identity(&value)
            {
                self.insert(sequence, key.into());
            }
        }
    }

    /// Lets the replaced entries leave that are ready, and adds them to `ids`. Those that consumers hold leave when they
    /// come back.
    pub(crate) fn drop_replaced(&mut self, state: &mut State, ids: &mut Vec<SequenceRange>) {
        // A new leader learns only while it is frozen which entries the consumers hold.
        self.is_postponed = state.frozen;
        if state.frozen {
            return;
        }
        let contents = &mut state.contents;
        for sequence in std::mem::take(&mut self.replaced) {
            if let Some(entry_index) = contents.find(sequence).filter(|it| contents.at(*it).is_ready()) {
                push_sequence(ids, sequence);
                contents.mark_leaving(entry_index);
            }
        }
    }
}

impl Discipline {
    /// The header whose value is the key, if the queue keeps last values.
    pub(crate) fn key_header(&self) -> Option<&str> {
        self.keys().map(|keys| &*keys.header)
    }

    /// Whether a full queue takes an entry because it replaces another. The queue would then hold `bytes`, counting both.
    /// Twice its limit is the bound for values that keep growing.
    pub(crate) fn fits_as_replacement(&self, entry: &NewEntry<'_>, bytes: u64, limit: u64) -> bool {
        let Some(keys) = self.keys().filter(|keys| keys.are_routing_keys()) else { return false };

        entry.message.body.is_empty()
            || (bytes / 2 <= limit && keys.newest.contains_key(entry.message.routing_key.as_bytes()))
    }
}
