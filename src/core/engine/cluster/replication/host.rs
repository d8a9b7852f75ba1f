//! The interface through which Raft uses a replica: its log, its state and its snapshots.

use super::member::{Member, Scope};
use super::replica::Replica;
use crate::cluster::context::Node;
use crate::runtime::run_blocking;
use crate::store::Store;
use crate::store::group::{SnapshotReader, SnapshotWriter, TransferError};
use bytes::Bytes;
use fairlead_cluster_api::replication::{
    Applied, Boxed, Entry, EntryId, GroupView, OnDisk, ReplicaHost, ReplicaId, SnapshotSink, SnapshotSource,
    StoredLog, Vote,
};
use fairlead_cluster_api::{DIVERGED, NodeId};
use fairlead_journal::Claim;
use fairlead_kernel::Time;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::ready;
use std::ops::Range;
use std::sync::{Arc, Weak};

const REMOVED: &str = "the replica was removed";
/// Milliseconds between two log lines about the progress of a snapshot.
const REPORT_EVERY: u64 = 10_000;
/// The longest pause after a failed snapshot, in seconds.
const LONGEST_PAUSE: u64 = 60;
/// The same if the first chunk has failed. The next snapshot may be the one that frees the disk.
const LONGEST_CHEAP_PAUSE: u64 = 8;

/// Appends of at most this many bytes are never refused, because they may be the settlements that free space.
const SMALL_APPEND: usize = 16 << 10;
/// An append that needs at most one part in this many of the disk's room needs no claim, even if each group has one.
const NEGLIGIBLE: u64 = 32;

/// Calls have no effect once the replica is removed.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) node: Node,
    pub(super) member: Arc<Member>,
    pub(super) replica: ReplicaId,
    /// Rank: leaf.
    pub(super) failures: Arc<Mutex<FailedSnapshots>>,
    /// Rank: above a claim.
    pub(super) reserved: Arc<Mutex<Reservations>>,
}

/// The claims of the appends that Raft has received and not yet passed on, oldest first.
pub(super) type Reservations = VecDeque<Weak<Mutex<Claim>>>;

/// The snapshots that a replica could not store since its last complete one. Each attempt may fill the disk, which
/// blocks publishers, so the attempts become rarer.
#[derive(Default)]
pub(super) struct FailedSnapshots {
    count: u32,
    retry_at: Time,
}

impl Host {
    fn with<R>(&self, work: impl FnOnce(&mut Replica, Scope<'_>) -> R) -> Option<R> {
        self.member.with_replica(Some(self.replica), |replica| work(replica, self.member.scope(&self.node)))
    }

    fn store(&self) -> Result<&Arc<Store>, String> {
        self.node.services.store().ok_or_else(|| REMOVED.to_owned())
    }
}

impl ReplicaHost for Host {
    fn stored(&self) -> StoredLog {
        self.with(|replica, _| replica.log.stored(&replica.state.applied)).unwrap_or_default()
    }

    fn save_vote(&self, vote: Vote, on_disk: OnDisk) {
        self.with(|replica, _| replica.log.save_vote(vote, on_disk));
    }

    fn reserve(&self, bytes: usize) -> Option<Box<dyn Send>> {
        match self.node.services.store() {
            Some(store) if bytes > SMALL_APPEND && bytes as u64 > store.room() / NEGLIGIBLE => {
                let claim = Arc::new(Mutex::new(store.claim_with_reserve(bytes as u64)?));
                let mut reserved = self.reserved.lock();
                reserved.retain(|other| other.strong_count() > 0);
                reserved.push_back(Arc::downgrade(&claim));
                Some(Box::new(claim))
            }
            _ => Some(Box::new(())),
        }
    }

    fn append(&self, entries: Vec<Entry>, on_disk: OnDisk) -> Result<(), String> {
        let appended = self.with(|replica, scope| replica.append(scope, entries, on_disk));
        // The journal counts the entries now, but their claim would last until they are synced.
        let mut reserved = self.reserved.lock();
        if let Some(claim) = std::iter::from_fn(|| reserved.pop_front()).find_map(|claim| claim.upgrade()) {
            claim.lock().set(0);
        }
        appended.unwrap_or(Ok(()))
    }

    fn truncate(&self, from: u64) {
        self.with(|replica, _| replica.log.truncate(from));
    }

    fn purge(&self, last: EntryId) {
        self.with(|replica, scope| {
            replica.log.purge(last.index);
            replica.steering.retention.count(scope.node.services.runtime().memory(), replica.log.memory());
        });
    }

    fn entries(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry> {
        self.with(|replica, _| replica.log.entries(range, max_bytes)).unwrap_or_default()
    }

    fn apply(&self, through: u64) -> Result<(), String> {
        self.with(|replica, scope| replica.apply(scope, through)).unwrap_or(Ok(()))
    }

    fn set_view(&self, view: GroupView) {
        self.with(|replica, scope| replica.set_view(scope, view));
    }

    fn proposal_failed(&self) {
        self.with(Replica::proposal_failed);
    }

    fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.node
            .cluster
            .groups
            .known
            .load()
            .layout
            .groups
            .get(&self.member.group.id())?
            .nodes
            .get(&replica)
            .copied()
    }

    fn receive_snapshot(&self) -> Box<dyn SnapshotSink> {
        // Without a reader there is no inventory, so the sender gives up before it reads anything.
        let is_due = self.failures.lock().retry_at <= self.node.services.clock().now();
        let reader = self
            .store()
            .ok()
            .filter(|_| is_due)
            .and_then(|store| self.with(|replica, _| SnapshotReader::new(store, || replica.capture())));
        Box::new(Receiving {
            host: self.clone(),
            reader,
            bytes: 0,
            next_report: self.node.services.clock().now().after_milliseconds(REPORT_EVERY),
        })
    }

    fn send_snapshot(&self, inventory: Bytes) -> Result<(Applied, Box<dyn SnapshotSource>), String> {
        let store = self.store()?;
        let send = |replica: &mut Replica, scope: Scope<'_>| {
            if replica.steering.is_damaged() && replica.leadership().is_none() {
                return Err("the replica is damaged".to_owned());
            }
            let writer =
                SnapshotWriter::new(store, &inventory, || (replica.state.clone(), replica.capture()))?;
            replica.steering.retention.begin_snapshot(scope.now);
            Ok((replica.state.applied.clone(), Box::new(Sending { host: self.clone(), writer }) as _))
        };
        self.with(send).ok_or(REMOVED)?
    }
}

struct Sending {
    host: Host,
    writer: SnapshotWriter,
}

impl SnapshotSource for Sending {
    fn next_chunk(&mut self) -> Boxed<Result<Option<Bytes>, String>> {
        let chunk = run_blocking(|| self.writer.next_chunk());
        self.host.with(|replica, scope| match &chunk {
            // A damaged record is repaired before one of the next attempts.
            Err(TransferError::Unreadable(error)) if !error.is_damage() => {
                replica.steering.note_damage(scope, &error.to_string());
            }
            Err(_) => replica.steering.retention.note_chunk(0, scope.now),
            Ok(chunk) => {
                replica.steering.retention.note_chunk(chunk.as_ref().map_or(0, Bytes::len), scope.now);
                scope.group.waker().wake_by_ref();
            }
        });
        Box::pin(ready(chunk.map_err(|error| error.to_string())))
    }
}

struct Receiving {
    host: Host,
    reader: Option<SnapshotReader>,
    bytes: usize,
    next_report: Time,
}

impl Receiving {
    fn note_failure(&self, error: &TransferError, (is_first_chunk, is_crowded): (bool, bool), now: Time) {
        let longest = if is_first_chunk { LONGEST_CHEAP_PAUSE } else { LONGEST_PAUSE };
        let mut failures = self.host.failures.lock();
        let (is_repeated, seconds) = (failures.count > 0, 2_u64.saturating_pow(failures.count).min(longest));
        *failures =
            FailedSnapshots { count: failures.count + 1, retry_at: now.after_milliseconds(1000 * seconds) };
        drop(failures);
        tracing::warn!(
            group = self.host.member.group.id().0,
            bytes = self.bytes,
            retry_in_seconds = seconds,
            "this node's replica could not store a snapshot: {error}"
        );
        // A replacement starts empty, so it needs space for the snapshot alone.
        match error {
            TransferError::Unreadable(error) => {
                self.host.with(|replica, scope| replica.steering.note_damage(scope, &error.to_string()));
            }
            TransferError::Failed(_) if is_crowded && is_repeated => {
                self.host.with(|replica, scope| replica.steering.note_no_room_for_snapshot(scope));
            }
            TransferError::Failed(_) => {}
        }
    }
}

impl SnapshotSink for Receiving {
    fn inventory(&self) -> Bytes {
        self.reader.as_ref().map(SnapshotReader::inventory).unwrap_or_default()
    }

    fn receive(&mut self, chunk: Bytes) -> Boxed<Result<(), String>> {
        let (services, now) = (&self.host.node.services, self.host.node.services.clock().now());
        self.bytes += chunk.len();
        services.runtime().note_intake(chunk.len() as u64);
        if self.next_report <= now {
            self.next_report = now.after_milliseconds(REPORT_EVERY);
            tracing::info!(
                group = self.host.member.group.id().0,
                bytes = self.bytes,
                "this node's replica is still receiving a snapshot"
            );
        }
        let Some(reader) = &mut self.reader else { return Box::pin(ready(Err(REMOVED.to_owned()))) };
        let stored = run_blocking(|| reader.receive(&chunk, services.runtime()));
        if let Err(error) = &stored {
            // A disk that was full before the first chunk has another cause.
            let is_first_chunk = self.bytes == chunk.len();
            let is_crowded = !is_first_chunk && reader.competes_with_old_state();
            self.note_failure(error, (is_first_chunk, is_crowded), now);
        }
        // Waiting for the disk keeps a fast sender from filling this node's memory.
        let written = stored
            .map_err(|error| error.to_string())
            .and_then(|position| Ok(self.host.store()?.when_durable(position)));
        Box::pin(async move { written?.await.map_err(|_| "the journal is closed".to_owned()) })
    }

    fn install(self: Box<Self>, applied: Applied) -> Boxed<Result<(), String>> {
        let Receiving { host, reader, bytes, .. } = *self;
        Box::pin(async move {
            let (state, queues) = reader
                .and_then(SnapshotReader::finish)
                .filter(|(state, _)| state.applied.last == applied.last)
                .ok_or("the snapshot is incomplete")?;
            if host.with(|replica, _| replica.state.is_contradicted_by(&state)) == Some(true) {
                return Err(DIVERGED.to_owned());
            }
            let store = host.store()?;
            *host.failures.lock() = FailedSnapshots::default();
            host.with(|replica, scope| replica.install(scope, state, queues));
            let on_disk = async { store.when_durable(store.request_checkpoint().await?).await };
            if on_disk.await.is_err() {
                // The broker is shutting down, and the old state is the one on disk.
                std::future::pending::<()>().await;
            }
            tracing::info!(
                group = host.member.group.id().0,
                bytes,
                "this node's replica has caught up from a snapshot"
            );
            Ok(())
        })
    }
}
