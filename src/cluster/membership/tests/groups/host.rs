//! A replica's log and state in memory. It checks the rules of `ReplicaHost`, and a crash loses its unsynced writes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::NodeId;
use crate::replication::{
    Applied, Boxed, Entry, EntryId, GroupView, OnDisk, Payload, ReplicaHost, ReplicaId, SnapshotSink,
    SnapshotSource, StoredLog, Vote,
};

/// An entry that the host cannot apply.
pub const UNKNOWN_COMMAND: &str = "unknown command";

#[derive(Clone, Default)]
pub struct Contents {
    pub vote: Option<Vote>,
    pub purged: Option<EntryId>,
    pub log: BTreeMap<u64, Entry>,
    pub applied: Applied,
    /// The data of all applied entries.
    pub state: Vec<Bytes>,
}

impl Contents {
    fn last(&self) -> Option<EntryId> {
        self.log.last_key_value().map(|(_, entry)| entry.id).or(self.purged)
    }

    fn purge(&mut self, last: Option<EntryId>) {
        self.log = self.log.split_off(&next_index(last));
        self.purged = self.purged.max(last);
    }
}

fn next_index(id: Option<EntryId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

#[derive(Default)]
pub struct Memory {
    pub contents: Contents,
    pub durable: Contents,
    waiting: Vec<OnDisk>,
    /// While this is set, no write reaches the disk, and no chunk is stored.
    pub hangs: bool,
    pub view: GroupView,
    pub failed_proposals: usize,
    pub installed_snapshots: usize,
    is_installing: bool,
    begun_transfers: usize,
}

#[derive(Clone)]
pub struct Host {
    pub memory: Arc<Mutex<Memory>>,
    written: Arc<Notify>,
    nodes: Arc<Mutex<BTreeMap<ReplicaId, NodeId>>>,
    /// Each open sink and source holds a weak reference.
    transfers: Arc<()>,
}

impl Host {
    /// Recovers from what a disk holds.
    pub fn new(mut contents: Contents, nodes: Arc<Mutex<BTreeMap<ReplicaId, NodeId>>>) -> Self {
        contents.purge(contents.applied.last);
        let memory = Memory { durable: contents.clone(), contents, ..Memory::default() };
        Self {
            memory: Arc::new(Mutex::new(memory)),
            written: Arc::default(),
            nodes,
            transfers: Arc::default(),
        }
    }

    pub fn open_transfers(&self) -> usize {
        Arc::weak_count(&self.transfers)
    }

    pub fn ended_transfers(&self) -> usize {
        self.memory.lock().begun_transfers - self.open_transfers()
    }

    fn begin_transfer(&self) -> Weak<()> {
        self.memory.lock().begun_transfers += 1;
        Arc::downgrade(&self.transfers)
    }

    /// Syncs one millisecond after each write.
    pub async fn run_disk(self) {
        loop {
            self.written.notified().await;
            self.disk_delay().await;
            let waiting = {
                let memory = &mut *self.memory.lock();
                memory.durable = memory.contents.clone();
                std::mem::take(&mut memory.waiting)
            };
            waiting.into_iter().for_each(|on_disk| on_disk());
        }
    }

    async fn disk_delay(&self) {
        sleep(Duration::from_millis(1)).await;
        while self.memory.lock().hangs {
            sleep(Duration::from_millis(50)).await;
        }
    }

    fn write(&self, on_disk: OnDisk, change: impl FnOnce(&mut Contents)) {
        let mut memory = self.memory.lock();
        change(&mut memory.contents);
        memory.waiting.push(on_disk);
        self.written.notify_one();
    }
}

impl ReplicaHost for Host {
    fn stored(&self) -> StoredLog {
        let contents = &self.memory.lock().contents;
        let Contents { vote, purged, .. } = *contents;
        StoredLog { vote, purged, last: contents.last(), applied: contents.applied.clone() }
    }

    fn save_vote(&self, vote: Vote, on_disk: OnDisk) {
        self.write(on_disk, |contents| {
            assert!(contents.vote.replace(vote).is_none_or(|before| before.term <= vote.term));
        });
    }

    fn append(&self, entries: Vec<Entry>, on_disk: OnDisk) -> Result<(), String> {
        assert!(!self.memory.lock().is_installing);
        self.write(on_disk, |contents| {
            for entry in entries {
                assert_eq!(entry.id.index, next_index(contents.last()));
                contents.log.insert(entry.id.index, entry);
            }
        });
        Ok(())
    }

    fn truncate(&self, from: u64) {
        let contents = &mut self.memory.lock().contents;
        assert!(from >= next_index(contents.applied.last));
        contents.log.split_off(&from);
    }

    fn purge(&self, last: EntryId) {
        let contents = &mut self.memory.lock().contents;
        contents.purge(Some(last).min(contents.applied.last));
    }

    fn entries(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let before = bytes;
            bytes += if let Payload::Data(data) = &entry.payload { data.len() } else { 0 };
            before < max_bytes
        };
        self.memory
            .lock()
            .contents
            .log
            .range(range)
            .map(|(_, entry)| entry)
            .take_while(fits)
            .cloned()
            .collect()
    }

    fn apply(&self, through: u64) -> Result<(), String> {
        let Memory { contents: Contents { log, applied, state, .. }, is_installing, .. } =
            &mut *self.memory.lock();
        assert!(!*is_installing && through >= next_index(applied.last));
        for entry in (next_index(applied.last)..=through).map(|index| &log[&index]) {
            match &entry.payload {
                Payload::Blank => {}
                Payload::Data(data) if data == UNKNOWN_COMMAND => return Err(UNKNOWN_COMMAND.into()),
                Payload::Data(data) => state.push(data.clone()),
                Payload::Membership(membership) => {
                    (applied.membership_entry, applied.membership) = (Some(entry.id), membership.clone());
                }
            }
            applied.last = Some(entry.id);
        }
        Ok(())
    }

    fn set_view(&self, view: GroupView) {
        let before = std::mem::replace(&mut self.memory.lock().view, view.clone());
        assert!(before != view && before.term <= view.term);
    }

    fn proposal_failed(&self) {
        self.memory.lock().failed_proposals += 1;
    }

    fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.nodes.lock().get(&replica).copied()
    }

    fn receive_snapshot(&self) -> Box<dyn SnapshotSink> {
        let state = self.memory.lock().contents.state.clone();
        Box::new(Sink { host: self.clone(), state, _open: self.begin_transfer() })
    }

    fn send_snapshot(&self, inventory: Bytes) -> Result<(Applied, Box<dyn SnapshotSource>), String> {
        let present = u64::from_be_bytes(inventory[..].try_into().unwrap()) as usize;
        let open = self.begin_transfer();
        let contents = &self.memory.lock().contents;
        let chunks = contents.state.iter().skip(present).cloned().collect();
        Ok((contents.applied.clone(), Box::new(Source { chunks, _open: open })))
    }
}

/// Each chunk is the data of one entry that the follower lacks.
struct Source {
    chunks: VecDeque<Bytes>,
    _open: Weak<()>,
}

impl SnapshotSource for Source {
    fn next_chunk(&mut self) -> Boxed<Result<Option<Bytes>, String>> {
        Box::pin(std::future::ready(Ok(self.chunks.pop_front())))
    }
}

struct Sink {
    host: Host,
    state: Vec<Bytes>,
    _open: Weak<()>,
}

impl SnapshotSink for Sink {
    fn inventory(&self) -> Bytes {
        Bytes::copy_from_slice(&(self.state.len() as u64).to_be_bytes())
    }

    fn receive(&mut self, chunk: Bytes) -> Boxed<Result<(), String>> {
        self.state.push(chunk);
        let host = self.host.clone();
        Box::pin(async move {
            host.disk_delay().await;
            Ok(())
        })
    }

    fn install(self: Box<Self>, applied: Applied) -> Boxed<Result<(), String>> {
        Box::pin(async move {
            self.host.memory.lock().is_installing = true;
            self.host.disk_delay().await;
            let memory = &mut *self.host.memory.lock();
            assert!(applied.last > memory.contents.applied.last);
            memory.contents.purge(applied.last);
            (memory.contents.applied, memory.contents.state) = (applied, self.state);
            memory.durable = memory.contents.clone();
            (memory.is_installing, memory.installed_snapshots) = (false, memory.installed_snapshots + 1);
            Ok(())
        })
    }
}
