//! Damaged records. docs/decisions/0047-repair.md explains the design.
//!
//! A read that finds damage marks its segment. Each unreadable message there then gets a *replacement*: a copy from
//! memory or from another replica, or a record that says that it is lost. Reads of the message are redirected to its
//! replacement until compaction has emptied the segment.
//!
//! - `schedule`: when the journal is scrubbed, and when a damaged segment is examined
//! - `examination`: finds the unreadable records of a damaged segment
//! - `listing`: finds entries by their sequences
//! - `exchange`: what replicas give each other, and the repair of pages
//! - `local_page`: rebuilds a page that no replica has
//! - `search`: finds messages without their entries
//! - `stand_ins`: entries for a damaged page that a command needs at once
//! - `salvage`: what is left of a journal that cannot be opened

pub(super) mod examination;
pub(crate) mod exchange;
pub(crate) mod listing;
mod local_page;
pub(crate) mod salvage;
pub(super) mod schedule;
pub(crate) mod search;
pub(super) mod stand_ins;

use super::records::message::{StoredMessage, lost_message};
use super::{SPILLED, Store, kind};
use arc_swap::ArcSwap;
use fairlead_journal::{Part, StreamId};
use fairlead_kernel::{QueueId, Sequence, Time};
use parking_lot::Mutex;
use rpds::HashTrieMapSync;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// What has become of a damaged message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepairOutcome {
    FromMemory,
    FromReplica,
    /// Only its entry was damaged.
    FromJournal,
    /// No copy can be read.
    Lost,
    /// The same, but another node has found that out and counted it.
    LostEverywhere,
}

/// A damaged record of a replica, which another node has to supply.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) queue: QueueId,
    pub(crate) position: u64,
    /// The entry whose message it is, or `None` for a page.
    pub(crate) sequence: Option<Sequence>,
    pub(crate) since: Time,
}

/// The positions of replacements, by those of the damaged messages.
#[derive(Clone, Debug, Default)]
pub(super) struct Replacements(HashTrieMapSync<u64, u64>);

impl Replacements {
    /// Where the message with this position can be read.
    #[inline]
    pub(super) fn place_of(&self, position: u64) -> u64 {
        if self.0.is_empty() { position } else { self.0.get(&position).copied().unwrap_or(position) }
    }
}

/// The repairs that have not ended.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    replacements: ArcSwap<Replacements>,
    /// The live records of the replacements, each after the position of its damaged message. It also orders changes of
    /// `replacements`. Rank: leaf.
    records: Mutex<Vec<(u64, u64)>>,
    /// By position. Rank: leaf.
    wanted: Mutex<BTreeMap<u64, Wanted>>,
    /// The positions of local queues' pages of which no message can be found. Rank: leaf.
    lost_pages: Mutex<BTreeSet<u64>>,
    /// Whether a wanted record was dealt with since the last look at the damaged segments.
    has_progressed: AtomicBool,
    damage_found: AtomicU64,
}

impl Repairs {
    pub(super) fn replacements(&self) -> Arc<Replacements> {
        self.replacements.load_full()
    }

    /// The number of segments in which damage was found.
    pub(super) fn damage_found(&self) -> u64 {
        self.damage_found.load(Ordering::Relaxed)
    }

    fn want(&self, wanted: Wanted) {
        self.wanted.lock().entry(wanted.position).or_insert(wanted);
    }

    /// The records that other nodes have to supply.
    pub(crate) fn wanted(&self) -> Vec<Wanted> {
        self.wanted.lock().values().copied().collect()
    }

    pub(crate) fn has_wanted(&self) -> bool {
        !self.wanted.lock().is_empty()
    }

    /// Whether the damaged page at this position cannot be rebuilt.
    pub(crate) fn is_page_lost(&self, position: u64) -> bool {
        self.lost_pages.lock().contains(&position)
    }

    /// Notes that the record at this position is repaired, lost or no longer needed.
    pub(crate) fn conclude(&self, position: u64) {
        if self.wanted.lock().remove(&position).is_some() {
            self.has_progressed.store(true, Ordering::Relaxed);
        }
    }

    /// Redirects reads of the damaged message at `position` to a copy. `None` declares it lost.
    pub(crate) fn replace(&self, store: &Store, position: u64, copy: Option<&[u8]>) {
        let Some((to, parts)) = append_message(store, SPILLED, copy) else { return };
        let mut records = self.records.lock();
        records.extend(parts.into_iter().chain([to]).map(|record| (position, record)));
        self.replacements.store(Arc::new(Replacements(self.replacements.load().0.insert(position, to))));
        drop(records);
        self.conclude(position);
    }

    /// Releases the replacements of messages that have left their segments, and ends all repairs if no damaged segment
    /// is left. A replacement can be in a damaged segment itself, which it would otherwise keep for good.
    fn release_unneeded(&self, store: &Store) {
        let mut records = self.records.lock();
        let damaged = store.journal.damaged_segments();
        let with_messages = Vec::from_iter(damaged.iter().filter_map(|segment| {
            let range = store.journal.range_of(segment.id)?;
            let replacements = records.iter().filter(|(_, record)| range.contains(record)).count();
            (store.journal.live_records(segment.id) > replacements as u64).then_some(range)
        }));
        records
            .extract_if(.., |(message, _)| !with_messages.iter().any(|range| range.contains(message)))
            .for_each(|(_, record)| store.release(record));
        if damaged.is_empty() && !self.replacements.load().0.is_empty() {
            self.replacements.store(Arc::default());
        }
        drop(records);
        if damaged.is_empty() {
            self.wanted.lock().clear();
            self.lost_pages.lock().clear();
        }
    }
}

/// Appends a message that is encoded with its body, or with `None` one that stands for a lost message. Returns its
/// position and those of its body, or `None` if it is malformed or the journal takes no more records.
fn append_message(store: &Store, stream: StreamId, encoded: Option<&[u8]>) -> Option<(u64, Box<[u64]>)> {
    let lost = lost_message();
    let encoded = encoded.unwrap_or(&lost);
    let message = StoredMessage::decode(encoded).filter(|message| message.parts.is_empty())?;
    let records = store.append_whole_message((stream, kind::COPY), &message, Part::Slice(encoded));
    (records.0 != 0).then_some(records)
}
