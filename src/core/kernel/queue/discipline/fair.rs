//! Fair queues: the keys of messages take turns, and share the queue's limit.
//!
//! `entries/key_index.rs` knows whose turn it is. This file has what the steps of a fair queue do differently.

use crate::effect::{Effects, Fetch};
use crate::ids::Sequence;
use crate::message::MessageView;
use crate::queue::entries::contents::{Contents, EntryIndex};
use crate::queue::entries::entry::FETCHING;
use crate::queue::entries::key_index::{SHARED, name_of};
use crate::queue::entries::volume::Volume;
use crate::queue::read_ahead::FETCH_COST;
use crate::queue::state::State;
use std::cmp::Reverse;

/// The most keys whose next messages are read ahead.
const KEYS_AHEAD: usize = 256;

/// A key of a fair queue, as an operator sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FairKey {
    /// Whether this stands for all keys beyond the queue's limit.
    pub is_shared: bool,
    /// The key's ready messages.
    pub ready: Volume,
    /// The number of its messages that are delivered and not settled.
    pub unsettled: u64,
    /// Its oldest ready message, or else its oldest unsettled one.
    pub oldest: Fetch,
    /// Its name, if that message is in memory. Otherwise [`Contents::key_name`] reads it from the stored message.
    pub name: Option<Vec<u8>>,
}

/// The keys of a fair queue that have the most ready messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FairKeys {
    /// The number of all keys that have ready or unsettled messages.
    pub total: u64,
    /// The longest keys, in descending order.
    pub longest: Vec<FairKey>,
}

impl Contents {
    /// The name of a message's key. It is empty if the message has none.
    #[must_use]
    pub fn key_name(&self, message: &MessageView<'_>) -> Vec<u8> {
        let value = self.key_index.as_deref().and_then(|index| index.value_in(message));
        value.as_ref().and_then(name_of).unwrap_or_default().into_owned()
    }

    /// The keys with the most ready messages. `None` unless the queue is fair.
    #[must_use]
    pub fn longest_keys(&self, count: usize) -> Option<FairKeys> {
        let index = self.key_index.as_deref()?;
        let listed = index.keys().filter(|(_, key)| key.ready.messages > 0 || key.unsettled > 0);
        let mut longest: Vec<_> = listed
            .map(|(number, key)| (Reverse(key.ready.messages), index.first_of(number), number))
            .collect();
        let total = longest.len() as u64;
        if count < longest.len() {
            longest.select_nth_unstable(count);
            longest.truncate(count);
        }
        longest.sort_unstable();
        let held = index.unsettled_of(longest.iter().filter(|it| it.1.is_none()).map(|it| it.2).collect());
        let describe = |(_, first, number): (_, Option<Sequence>, u32)| {
            let sequence = first.or(held.get(&number).copied())?;
            let key = index.key(number);
            let (_, entry_index) = self.first_from(sequence)?;
            let entry = self.at(entry_index);
            Some(FairKey {
                is_shared: number == SHARED,
                ready: key.ready,
                unsettled: key.unsettled.into(),
                oldest: Fetch { sequence, position: entry.position, length: entry.size },
                name: self.message(entry_index).map(|message| self.key_name(&message)),
            })
        };
        Some(FairKeys { total, longest: longest.into_iter().filter_map(describe).collect() })
    }
}

impl State {
    /// The first ready entry of the key whose turn it is.
    pub(crate) fn next_fair(&mut self) -> Option<EntryIndex> {
        let index = self.contents.key_index.as_deref()?;
        let sequence = index.first_of(index.in_turn(self.max_unacked_per_key()).next()?)?;
        self.contents.find(sequence)
    }

    /// Asks the store for the message of this entry, and for those that will have their turn next.
    pub(crate) fn fetch_in_turn(&mut self, entry_index: EntryIndex, effects: &mut Effects) {
        let Some(index) =
            self.contents.key_index.as_deref().filter(|_| !self.contents.at(entry_index).has(FETCHING))
        else {
            return;
        };
        // Each key reads only its share, so that the messages in memory do not grow with the number of keys.
        let read_ahead = effects.allowance.read_ahead;
        let share = read_ahead / index.waiting_keys().max(1);
        let keys: Vec<u32> = index.in_turn(self.max_unacked_per_key()).take(KEYS_AHEAD).collect();
        let mut bytes = 0;
        for key in keys {
            let end = bytes + share;
            let waiting = self
                .contents
                .key_index
                .as_deref()
                .into_iter()
                .flat_map(|index| index.ready_of(key, Sequence(0)));
            for sequence in waiting.take(share / FETCH_COST + 1).collect::<Vec<_>>() {
                let Some(found) = self.contents.find(sequence) else { continue };
                if self.contents.message(found).is_none() && !self.contents.fetch_one(found, effects) {
                    return;
                }
                bytes += self.contents.at(found).size as usize + FETCH_COST;
                if bytes >= end {
                    break;
                }
            }
            if bytes >= read_ahead {
                break;
            }
        }
    }

    /// Whether a full queue still takes an entry, because its key has less than an equal share of the limit. `total` is
    /// the queue's volume with the entry. `in_batch` are the earlier entries of the batch with this key.
    pub(crate) fn is_within_share(&self, hash: u64, total: Volume, in_batch: Volume) -> bool {
        let (Some(index), limits) = (self.contents.key_index.as_deref(), &self.limits) else { return false };

        let ready = index.number_of(hash).map_or_else(Volume::default, |number| index.key(number).ready);
        let own = ready + self.proposed_of_key(hash) + in_batch;
        let keys = index.waiting_keys() as u64 + u64::from(ready.messages == 0);
        let (ceiling_messages, ceiling_bytes) = limits.ceiling.as_deref().copied().unwrap_or_default();
        let fits = |limit: Option<u64>, ceiling: Option<u64>, total: u64, own: u64| {
            limit.is_none_or(|limit| {
                let highest = limit.saturating_mul(2).min(ceiling.unwrap_or(u64::MAX));
                total <= limit || (total <= highest && own < limit.div_ceil(keys))
            })
        };
        fits(limits.max_messages, ceiling_messages, total.messages, own.messages)
            && fits(limits.max_bytes, ceiling_bytes, total.bytes, own.bytes)
    }
}
