//! Fair queues: the keys of messages take turns, and share the queue's limit.
//!
//! `entries/key_index.rs` knows whose turn it is. This file has what the steps of a fair queue do differently.

use crate::command::{CommandLog, NewEntry};
use crate::effect::{Effects, Fetch};
use crate::ids::Sequence;
use crate::message::MessageView;
use crate::queue::dispatch::read_ahead::FETCH_COST;
use crate::queue::dispatch::selective::TryResult;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::FETCHING;
use crate::queue::entries::key_index::{KeyIndex, Measure, SHARED, hash_of_name, name_of};
use crate::queue::features::throttle::Hold;
use crate::queue::{Queue, QueueGone, STEP_LIMIT, SharedWindows, Turn, Volume};
use std::cmp::Reverse;
use std::collections::BTreeMap;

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
    /// Its oldest ready message.
    pub oldest: Fetch,
    /// Its name, if that message is in memory. Otherwise [`Queue::key_name`] reads it from the stored message.
    pub name: Option<Vec<u8>>,
}

/// The keys of a fair queue that have the most ready messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FairKeys {
    /// The number of all keys that have ready messages.
    pub total: u64,
    /// The longest keys, in descending order.
    pub longest: Vec<FairKey>,
}

/// Messages by key that are not in the index yet.
pub(crate) type KeyVolumes = BTreeMap<u64, Volume>;

impl Queue {
    #[inline]
    fn key_index(&self) -> Option<&KeyIndex> {
        self.state.contents.key_index.as_deref()
    }

    /// Whether the queue has fair keys.
    #[must_use]
    #[inline]
    pub fn is_fair(&self) -> bool {
        self.key_index().is_some()
    }

    fn max_unacked_per_key(&self) -> u64 {
        self.delivery_limits().and_then(|limits| limits.max_unacked_per_key).unwrap_or(u64::MAX)
    }

    /// Whether each key has at most one message in progress, so that its messages are processed in order.
    pub(crate) fn orders_keys(&self) -> bool {
        self.is_fair() && self.max_unacked_per_key() == 1
    }

    /// The hash of a message's key in a fair queue, and otherwise 0. The store saves it with the entry.
    #[must_use]
    pub fn key_of(&self, message: &MessageView<'_>) -> u64 {
        self.state.contents.key_of(message)
    }

    /// The name of a message's key. It is empty if the message has none.
    #[must_use]
    pub fn key_name(&self, message: &MessageView<'_>) -> Vec<u8> {
        let value = self.key_index().and_then(|index| index.value_in(message));
        value.as_ref().and_then(name_of).unwrap_or_default().into_owned()
    }

    /// The first ready entry of the key whose turn it is.
    pub(crate) fn next_fair(&mut self) -> Option<EntryIndex> {
        let index = self.key_index()?;
        let sequence = index.first_of(index.in_turn(self.max_unacked_per_key()).next()?)?;
        self.state.contents.find(sequence)
    }

    pub(crate) fn dispatch_fair<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        if std::mem::take(&mut self.retry_parked) {
            self.state.contents.key_index.iter_mut().for_each(|index| index.end_skipping());
        }
        for _ in 0..STEP_LIMIT {
            if self.consumers.front().is_none() {
                return;
            }
            // Deliveries that need no acknowledgement are settled after this dispatch, which makes room.
            let makes_room = !turn.effects.scratch.accepted.is_empty() && self.ready().messages > 0;
            let Some(entry_index) = self.next_fair() else { return turn.effects.more |= makes_room };
            if let Some(hold) = self.hold(turn.now) {
                turn.effects.more |= hold == Hold::MaxUnacked && makes_room;
                return self.continue_after(hold, turn.now);
            }
            match self.try_deliver(entry_index, turn) {
                TryResult::Wait => return,
                TryResult::Delivered => self.take_token(turn.now),
                TryResult::Parked | TryResult::Expired => {}
            }
        }
        turn.effects.more = true;
    }

    /// Asks the store for the message of this entry, and for those that will have their turn next.
    pub(crate) fn fetch_in_turn(&mut self, entry_index: EntryIndex, effects: &mut Effects) {
        let Some(index) = self.key_index().filter(|_| !self.state.contents.at(entry_index).has(FETCHING))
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
            let waiting = self.key_index().into_iter().flat_map(|index| index.ready_of(key, Sequence(0)));
            for sequence in waiting.take(share / FETCH_COST + 1).collect::<Vec<_>>() {
                let Some(found) = self.state.contents.find(sequence) else { continue };
                if self.state.contents.message(found).is_none() && !self.fetch_one(found, effects) {
                    return;
                }
                bytes += self.state.contents.at(found).size as usize + FETCH_COST;
                if bytes >= end {
                    break;
                }
            }
            if bytes >= read_ahead {
                break;
            }
        }
    }

    /// The oldest message of the longest key, which makes room when the queue is over a limit.
    pub(crate) fn first_of_longest_key(&mut self, measure: Measure) -> Option<EntryIndex> {
        let sequence = self.state.contents.key_index.as_mut()?.first_of_longest(measure)?;
        self.state.contents.find(sequence)
    }

    /// Whether a full queue still takes this entry, because its key has less than an equal share of the limit. `total` is
    /// the queue's volume with the entry. `admitted` has the earlier entries of the batch, and gets this one.
    pub(crate) fn is_within_share(
        &self,
        entry: &NewEntry<'_>,
        total: Volume,
        admitted: &mut KeyVolumes,
    ) -> bool {
        let (Some(index), limits) = (self.key_index(), &self.state.limits) else { return false };
        let hash = index.hash_in(&entry.message);
        let in_batch = admitted.entry(hash).or_default();
        let ready = index.number_of(hash).map_or_else(Volume::default, |number| index.key(number).ready);
        let own = ready + self.proposed_of_key(hash) + *in_batch;
        let keys = index.waiting_keys() as u64 + u64::from(ready.messages == 0);
        let (ceiling_messages, ceiling_bytes) = limits.ceiling.as_deref().copied().unwrap_or_default();
        let fits = |limit: Option<u64>, ceiling: Option<u64>, total: u64, own: u64| {
            limit.is_none_or(|limit| {
                let highest = limit.saturating_mul(2).min(ceiling.unwrap_or(u64::MAX));
                total <= limit || (total <= highest && own < limit.div_ceil(keys))
            })
        };
        let is_taken = fits(limits.max_messages, ceiling_messages, total.messages, own.messages)
            && fits(limits.max_bytes, ceiling_bytes, total.bytes, own.bytes);
        if is_taken {
            *in_batch += Volume { messages: 1, bytes: self.size_of(&entry.message) };
        }
        is_taken
    }

    /// The volumes of these entries by key, without delayed ones.
    pub(crate) fn key_volumes(&self, entries: &[NewEntry<'_>]) -> KeyVolumes {
        let mut volumes = KeyVolumes::new();
        for entry in entries.iter().filter(|entry| !entry.is_delayed()) {
            *volumes.entry(self.key_of(&entry.message)).or_default() +=
                Volume { messages: 1, bytes: self.size_of(&entry.message) };
        }
        volumes
    }

    /// The keys with the most ready messages. `None` unless the queue is fair.
    #[must_use]
    pub fn longest_keys(&self, count: usize) -> Option<FairKeys> {
        let index = self.key_index()?;
        let waiting = index
            .keys()
            .filter_map(|(number, key)| Some((Reverse(key.ready.messages), index.first_of(number)?, number)));
        let mut longest: Vec<_> = waiting.collect();
        if count < longest.len() {
            longest.select_nth_unstable(count);
            longest.truncate(count);
        }
        longest.sort_unstable();
        let describe = |(_, sequence, number)| {
            let (contents, key) = (&self.state.contents, index.key(number));
            let (_, entry_index) = contents.first_from(sequence)?;
            let entry = contents.at(entry_index);
            Some(FairKey {
                is_shared: number == SHARED,
                ready: key.ready,
                unsettled: key.unsettled.into(),
                oldest: Fetch { sequence, position: entry.position, length: entry.size },
                name: contents.message(entry_index).map(|message| self.key_name(&message)),
            })
        };
        Some(FairKeys {
            total: index.waiting_keys() as u64,
            longest: longest.into_iter().filter_map(describe).collect(),
        })
    }

    /// Drops the ready messages of a key whose sequences are in this range, in a step of limited size. Returns their
    /// number, and the sequence at which to continue if there may be more.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn purge_key<L: CommandLog, W: SharedWindows>(
        &mut self,
        name: &[u8],
        sequences: std::ops::Range<Sequence>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(u64, Option<Sequence>), QueueGone> {
        let (hash, mut next, mut selected) = (hash_of_name(name), None, Vec::new());
        if let Some((index, number)) =
            self.key_index().and_then(|index| Some((index, index.number_of(hash)?)))
        {
            let mut ready = index.ready_of(number, sequences.start).take_while(|it| *it < sequences.end);
            // The shared key has the messages of other keys too.
            selected.extend(ready.by_ref().take(STEP_LIMIT).filter(|it| index.hash_of(*it) == hash));
            next = ready.next();
        }
        Ok((self.purge_selected(&selected, turn)?, next))
    }
}
