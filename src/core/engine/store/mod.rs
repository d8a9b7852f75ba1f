//! The store: durable exchanges, queues and bindings, and persistent messages, in one journal.
//!
//! A queue step or a topology change appends its records while it holds the lock that orders them. Responses
//! to clients wait in [`waiting_for_disk`] until the records are on disk. Recovery rebuilds the same queues
//! and topologies from the records.
//! - `queue_log`, `message_writer`, `shared_bodies`, `recorded_position`: appending records
//! - `waiting_for_disk`: responses that wait for a disk write
//! - `unsynced`: noticing a disk that hangs
//! - `reading`: reading messages that are only on disk
//! - `checkpoints`, `compaction`: limiting recovery time and disk usage, for the broker's `live_state`
//! - `damage`: finding damage, and repairing or salvaging what it has hit
//! - `records`: the encoding of records
//! - `recovery`, `recovered_queue`: replaying the journal at startup
//! - `group`: the replicas of queue groups
//! - `snapshot`: copies of a running broker's data
//! - `figures`: journal statistics for operators

mod checkpoints;
mod compaction;
pub(crate) mod damage;
mod equal_messages;
mod figures;
pub(crate) mod group;
mod group_commit;
mod live_state;
mod message_writer;
mod queue_log;
mod reading;
mod recorded_position;
mod records;
mod recovered_queue;
mod recovery;
mod shared_bodies;
mod snapshot;
mod spilled_output;
mod unsynced;
mod waiting_for_disk;

pub(crate) use checkpoints::Maintenance;
pub(crate) use equal_messages::EqualMessages;
pub use figures::{Distribution, JournalReport};
pub(crate) use live_state::{LiveState, ReplicaVisitor};
pub(crate) use queue_log::Log;
pub(crate) use reading::Condition;
pub(crate) use recorded_position::{await_with_recorded_position, recorded_so_far, with_recorded_position};
pub(crate) use records::catalogue::{CatalogueItem, durable_items, outlives_restart};
pub use records::describe::{Described, Describer, Detail};
pub(crate) use records::entries::Page;
pub(crate) use records::prepared_branches::BranchesByNumber;
pub(crate) use recovered_queue::RecoveredQueue;
pub(crate) use recovery::{Recovered, RecoveredQueues, TransactionOutcome, recover, recover_copy};
pub use recovery::{has_belonged_to_node, holds_data, missing};
pub(crate) use shared_bodies::{KeptBody, SHARE_FROM, is_worth_referring_to, with_shared_bodies};
pub use snapshot::{
    COPY_MARKER, Snapshot, SnapshotError, UNFINISHED_JOURNAL, mark_as_copy, mark_if_unopened,
};
pub(crate) use snapshot::{prepare_folder, write_journal};
pub use spilled_output::SpilledOutput;
pub use waiting_for_disk::{NotOnDisk, PendingWrite};

use crate::model::{DEFAULT_HOST, encode_named};
use crate::runtime::outbox::Outbox;
use checkpoints::{Checkpoints, Schedules};
use damage::Repairs;
use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::OnDisk;
use fairlead_journal::{
    Claim, Events, Journal, Part, Position, Purpose, ReadError, Record, Space, StreamId, with_padding,
};
use fairlead_kernel::queue::{PagePlace, SavedEntry};
use fairlead_kernel::session::Event;
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::topology::{Topology, TopologyCommand};
use fairlead_kernel::{ConnectionId, QueueId};
use group_commit::GroupCommit;
use parking_lot::Mutex;
use records::prepared_branches::PreparedBranches;
use shared_bodies::RecordedBodies;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use tokio::sync::{Notify, oneshot};
use unsynced::UnsyncedWrites;
use waiting_for_disk::DurabilityWaits;

/// The journal's folder inside the data folder.
pub const JOURNAL_FOLDER: &str = "journal";
/// The directory beside it in which a cluster node has its identity and its Raft log.
pub const CLUSTER_FOLDER: &str = "cluster";

/// The stream of the catalogue and of transactions' ends. A queue's stream has the queue's number.
const CATALOGUE: StreamId = StreamId(0);

/// The stream of what administrators have made that no topology holds. No queue has that number.
const ADMINISTERED: StreamId = StreamId(u64::MAX);

/// The stream of transient messages that did not fit into memory, of the pages of queues that are not durable, and of
/// the replacements of damaged messages. Its records have the kinds of a queue's stream and are all live. No client
/// waits for them, and a start releases them.
const SPILLED: StreamId = StreamId(u64::MAX - 1);

/// Kinds of records, by stream. A number never gets another meaning.
mod kind {
    use fairlead_journal::Kind;

    /// In the catalogue: a virtual host's name, and what comes or goes in it, as MessagePack.
    pub(super) const CHANGES: Kind = Kind(1);
    /// In the catalogue: the number of a committed transaction. Its parts are in force whatever follows.
    pub(super) const COMMITTED: Kind = Kind(2);
    /// In the catalogue: the process of that epoch has ended, and nobody held a delivery.
    pub(super) const ENDED: Kind = Kind(3);
    /// In the catalogue: a process has ended in another way. All messages before this record may have been
    /// delivered. If it has a time, it does not apply to messages that are due later.
    pub(super) const FLAGGED: Kind = Kind(4);

    /// In the administrators' stream: a change, as MessagePack.
    pub(super) const ADMINISTERED: Kind = Kind(1);

    /// In a queue's stream: a message. Live.
    pub(super) const ENTRY: Kind = Kind(1);
    /// In a queue's stream: a part of the body of a message that follows. Live.
    pub(super) const BODY: Kind = Kind(2);
    /// In a queue's stream: ranges of sequences, first and last. These entries are gone.
    pub(super) const REMOVE: Kind = Kind(3);
    /// In a queue's stream: ranges of sequences. These deliveries have failed.
    pub(super) const REQUEUE: Kind = Kind(4);
    /// In a queue's stream: a transaction's number, and the ranges that it settles.
    pub(super) const PART_ACCEPTED: Kind = Kind(5);
    /// In a queue's stream: a transaction's number, and the sequence of its first entry, twice. Entries that
    /// are not persistent have sequences too.
    pub(super) const COMMIT: Kind = Kind(6);
    /// In a queue's stream: the number of a transaction whose part is dropped.
    pub(super) const ROLLBACK: Kind = Kind(7);
    /// In a queue's stream: the queue was deleted.
    pub(super) const DELETE: Kind = Kind(9);
    /// In a queue's stream: a copy of a message. Its transaction field has the position of the original.
    /// Live.
    pub(super) const MOVED: Kind = Kind(10);
    /// In a queue's stream: entries that are not in memory any more, encoded as in a checkpoint. Live. A
    /// start uses it only if a checkpoint names it.
    pub(super) const PAGE: Kind = Kind(11);
    /// In a queue's stream: a copy of a message in a page. Live. A start uses it only if a checkpoint names
    /// it.
    pub(super) const COPY: Kind = Kind(12);
    /// In a queue's stream: like [`COMMIT`], for a transaction that a start has found. Only its persistent
    /// entries have sequences.
    pub(super) const COMMIT_FOUND: Kind = Kind(13);
    /// In a queue's stream: a copy of a message of a transaction that has not ended. Its sequence field has
    /// the position of the original. Live.
    pub(super) const PART_MOVED: Kind = Kind(14);
    /// In a queue's stream: ranges of sequences. These deliveries were returned, and have not failed.
    pub(super) const RETURNED: Kind = Kind(15);
    /// In a queue's stream: a number of failed deliveries, and the sequence of the entry that has them, twice.
    pub(super) const REDELIVER: Kind = Kind(16);
    /// In a queue's stream: a message with new annotations. It replaces that of the entry with its sequence. Live.
    pub(super) const ANNOTATED: Kind = Kind(20);
    /// In a queue's stream: a due time, and ranges of sequences. These deliveries have failed, and are delayed.
    pub(super) const RETRY: Kind = Kind(17);
    /// In a queue's stream: the first new sequence, the time, the latest expiry, and ranges of sequences. These
    /// delayed entries have joined the end of the queue.
    pub(super) const ACTIVATE: Kind = Kind(18);
    /// In a queue's stream: ranges of sequences. These delayed entries are gone.
    pub(super) const UNSCHEDULE: Kind = Kind(19);
    /// In a queue's stream: a change of its generations or origin ids, as MessagePack.
    pub(super) const ORIGINS: Kind = Kind(21);
    /// In a queue's stream: a change of its deduplication ids, as MessagePack.
    pub(super) const IDS: Kind = Kind(22);
    /// In the records of a stream queue: a change of its stored offsets or its clock, as MessagePack.
    pub(super) const STREAM: Kind = Kind(23);
}

/// The positions of a message's records: its own, and those of its body if that is stored apart.
fn message_records(message: u64, parts_of: &HashMap<u64, Box<[u64]>>) -> impl Iterator<Item = u64> {
    std::iter::once(message).chain(parts_of.get(&message).into_iter().flatten().copied())
}

/// The journal, with what waits for it and what is read from it.
pub(crate) struct Store {
    journal: Journal,
    /// The number of this process among those that have used the folder.
    epoch: u32,
    /// The records of this process begin at this position.
    opened_at: u64,
    /// Rank: leaf.
    spilled_bodies: Mutex<RecordedBodies>,
    /// The node that owns this journal, if it has ever belonged to one. Rank: leaf.
    node: Mutex<Option<NodeId>>,
    /// The position of the catalogue's last record.
    changed: AtomicU64,
    durability_waits: Arc<DurabilityWaits>,
    /// Rank: leaf.
    unsynced: Mutex<UnsyncedWrites>,
    group_commit: GroupCommit,
    prepared: PreparedBranches,
    checkpoints: Checkpoints,
    /// Only the thread that maintains the journal takes this lock. Rank: before all others.
    schedules: Mutex<Schedules>,
    repairs: Repairs,
    /// Set by simulations only; see [`Broker::interrupt_changes`](crate::Broker::interrupt_changes).
    interrupt: OnceLock<Interrupt>,
    /// Set by simulations only; see [`Broker::write_instead_of_waiting`](crate::Broker::write_instead_of_waiting).
    write: OnceLock<Interrupt>,
}

/// Work of another thread that a simulation does in the middle of an operation.
pub type Interrupt = Box<dyn Fn() + Send + Sync>;

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("durable", &self.journal.durable()).finish_non_exhaustive()
    }
}

/// What was read, or `None` if it is gone.
fn if_present<T>(read: Result<T, ReadError>) -> Result<Option<T>, ReadError> {
    match read {
        Ok(read) => Ok(Some(read)),
        Err(ReadError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

impl Store {
    fn new(
        journal: Journal,
        epoch: u32,
        durability_waits: Arc<DurabilityWaits>,
        checkpoint_at: u64,
        prepared: PreparedBranches,
    ) -> Store {
        Store {
            opened_at: journal.next().0,
            spilled_bodies: Mutex::default(),
            journal,
            epoch,
            node: Mutex::default(),
            changed: AtomicU64::new(0),
            durability_waits,
            unsynced: Mutex::default(),
            group_commit: GroupCommit::default(),
            prepared,
            checkpoints: Checkpoints::new(checkpoint_at),
            schedules: Mutex::default(),
            repairs: Repairs::default(),
            interrupt: OnceLock::new(),
            write: OnceLock::new(),
        }
    }

    /// Sets the function that [`Store::interrupt`] calls. Only the first call has an effect.
    pub(crate) fn set_interrupt(&self, interrupt: Interrupt) {
        self.interrupt.get_or_init(|| interrupt);
    }

    /// Sets the function that [`Store::wait_until_within`] calls. Only the first call has an effect.
    pub(crate) fn set_write(&self, write: Interrupt) {
        self.write.get_or_init(|| write);
    }

    /// Let a simulation act now: a change is recorded, and not in force yet.
    pub(crate) fn interrupt(&self) {
        if let Some(interrupt) = self.interrupt.get() {
            interrupt();
        }
    }

    fn append(&self, stream: StreamId, kind: fairlead_journal::Kind, payload: &[u8]) {
        let record = Record { stream, kind, live: false };
        self.append_record(record, &[Part::Slice(payload)]);
    }

    /// Append a record that is live until it is released. Returns its position, or 0 if the journal takes no
    /// more records.
    fn append_live(&self, stream: StreamId, kind: fairlead_journal::Kind, parts: &[Part<'_>]) -> u64 {
        let record = Record { stream, kind, live: true };
        self.append_record(record, parts).map_or(0, |position| position.0)
    }

    /// Appends a page of these entries. Returns `None` if the journal takes no more records.
    fn append_page(
        &self,
        stream: StreamId,
        entries: &[SavedEntry],
        parts_of: &HashMap<u64, Box<[u64]>>,
    ) -> Option<PagePlace> {
        let page = records::entries::encode_page(entries, parts_of);
        let page = self.append_live(stream, kind::PAGE, &[Part::Slice(&page)]);
        let records = |entry: &SavedEntry| message_records(entry.position, parts_of);
        (page != 0).then(|| PagePlace {
            page,
            stored: self.count_by_segment(entries.iter().flat_map(records)),
            spilled: self.count_by_segment(entries.iter().filter(|entry| entry.is_spilled).flat_map(records)),
        })
    }

    /// The number of these records in each segment, by a position in the segment.
    fn count_by_segment(&self, records: impl IntoIterator<Item = u64>) -> Vec<(u64, u64)> {
        let mut counts = self.journal.live_counts();
        records.into_iter().for_each(|record| counts.add(Position(record), 1));
        counts.segments().map(|(at, count)| (at.0, count)).collect()
    }

    fn append_record(&self, record: Record, parts: &[Part<'_>]) -> Option<Position> {
        match self.journal.append(record, parts) {
            appended if record.stream == SPILLED => appended.ok(),
            Ok(position) => {
                recorded_position::note(position);
                Some(position)
            }
            // The journal has failed or is closed. Nobody may be told that anything was recorded.
            Err(_) => {
                recorded_position::note(Position(u64::MAX));
                None
            }
        }
    }

    /// Refer to another message's records. Returns false if they may be deleted at any moment.
    fn refer_to(&self, positions: &[u64]) -> bool {
        let shared = positions.iter().take_while(|position| self.journal.share(Position(**position))).count();
        if shared < positions.len() {
            positions[..shared].iter().for_each(|position| self.release(*position));
        }
        shared == positions.len()
    }

    pub(crate) fn release(&self, position: u64) {
        self.release_some(position, 1);
    }

    fn release_some(&self, position: u64, records: u64) {
        let counted = self.journal.release(Position(position), records);
        debug_assert!(counted, "position {position} was released before");
    }

    /// Record what commands change in a topology.
    pub(crate) fn record_topology(
        &self,
        host: &Arc<str>,
        before: &Topology,
        after: &Topology,
        commands: &[TopologyCommand],
    ) {
        for item in records::catalogue::changes(before, after, commands) {
            self.record_item(host, &item);
        }
    }

    /// Record that a queue is deleted whose messages go to its alternate exchange.
    pub(crate) fn record_emptying_queue(
        &self,
        host: &Arc<str>,
        id: QueueId,
        name: &Arc<str>,
        settings: &Arc<QueueSettings>,
    ) {
        if outlives_restart(settings) {
            self.record_item(
                host,
                &records::catalogue::CatalogueItem::EmptyingQueue(id, Arc::clone(name), Arc::clone(settings)),
            );
        }
    }

    fn record_item(&self, host: &Arc<str>, item: &records::catalogue::CatalogueItem) {
        let payload = encode_named(&(host, item));
        let record = Record { stream: CATALOGUE, kind: kind::CHANGES, live: false };
        let position = self.append_record(record, &[Part::Slice(&payload)]);
        self.changed.fetch_max(position.map_or(u64::MAX, |position| position.0), Ordering::Release);
    }

    /// The node that owns this journal. `None` if no node has recorded its identity here.
    pub(crate) fn node(&self) -> Option<NodeId> {
        *self.node.lock()
    }

    /// Records which node owns this journal.
    pub(crate) fn record_node(&self, node: NodeId) {
        if self.node.lock().replace(node) != Some(node) {
            self.record_item(&DEFAULT_HOST.into(), &records::catalogue::CatalogueItem::Node(node));
        }
    }

    /// Record that a transaction is committed in all its queues.
    pub(crate) fn record_commit(&self, transaction: u64) {
        self.append(CATALOGUE, kind::COMMITTED, &transaction.to_le_bytes());
    }

    /// The position of the last recorded change of a topology. A request that finds its work done already is
    /// answered when that record is on disk, too.
    pub(crate) fn last_change(&self) -> Position {
        Position(self.changed.load(Ordering::Acquire))
    }

    /// Whether the record at that position is on disk.
    pub(crate) fn is_durable(&self, position: Position) -> bool {
        position < self.journal.durable()
    }

    pub(crate) fn repairs(&self) -> &Repairs {
        &self.repairs
    }

    /// How much room there is on the disk.
    pub(crate) fn space(&self) -> Space {
        self.journal.space()
    }

    /// The disk's free bytes, and the mark below which publishers are stopped.
    pub(crate) fn free_bytes_and_mark(&self) -> (u64, u64) {
        (self.journal.free_bytes(), self.journal.low_mark())
    }

    /// See [`Journal::room`].
    #[inline]
    pub(crate) fn room(&self) -> u64 {
        self.journal.room()
    }

    pub(crate) fn claim(&self) -> Claim {
        self.journal.claim()
    }

    pub(crate) fn room_for(&self, purpose: Purpose) -> u64 {
        self.journal.room_for(purpose)
    }

    /// Claims room for records of this size, also in the reserve. Returns `None` if they would stop the journal.
    pub(crate) fn claim_with_reserve(&self, bytes: u64) -> Option<Claim> {
        let mut claim = self.journal.claim();
        claim.add(with_padding(bytes), Purpose::Release).then_some(claim)
    }

    /// Whether more than `bytes` wait for the disk, or so many that they could fill it before the alarm is raised.
    pub(crate) fn is_behind_or_filling(&self, bytes: u64) -> bool {
        self.is_behind(bytes.min(self.room() / 2))
    }

    /// Notified when room on the disk has changed.
    pub(crate) fn space_changed(&self) -> Arc<Notify> {
        Arc::clone(&self.durability_waits.changed)
    }

    /// Whether more than `bytes` wait for the disk.
    pub(crate) fn is_behind(&self, bytes: u64) -> bool {
        // The distance is at least what waits, and reading it needs no lock.
        self.journal.next().0.saturating_sub(self.journal.durable().0) > bytes
            && self.journal.pending() > bytes
    }

    /// Blocks until at most about this many bytes wait for the disk, or for a second.
    pub(crate) fn wait_until_within(&self, bytes: u64) {
        if let Some(write) = self.write.get() {
            return write();
        }
        let (sender, on_disk) = std::sync::mpsc::channel();
        let position = Position(self.last_appended().0.saturating_sub(bytes));
        self.call_when_durable(position, Box::new(move || _ = sender.send(())));
        // After a timeout, the caller's next step waits again.
        let _ = on_disk.recv_timeout(std::time::Duration::from_secs(1));
    }

    /// The bytes that wait for the disk.
    pub(crate) fn pending_bytes(&self) -> u64 {
        self.journal.pending()
    }

    /// Wake a connection's task when more records are on disk.
    pub(crate) fn wake_on_progress(&self, connection: ConnectionId, waker: &Waker) {
        self.durability_waits.pause_reader(connection, waker);
        self.journal.hurry(Position(self.journal.next().0.saturating_sub(1)));
    }

    /// Do not wake the connection's task any more.
    pub(crate) fn forget_waker(&self, connection: ConnectionId) {
        self.durability_waits.forget_paused(connection);
    }

    /// Send an event to a connection when the record at that position is on disk.
    pub(crate) fn send_when_durable(&self, outbox: &Arc<Outbox>, position: Position, event: Event) {
        self.durability_waits.send_when_durable(outbox, position, event);
        self.share_sync(outbox.connection as usize, position, group_commit::MAX_BYTES);
    }

    /// Like [`Store::hurry`], but other waiters that are ready may join the sync.
    fn share_sync(&self, waiter: usize, position: Position, max_bytes: u64) {
        if !self.group_commit.defer(waiter, position, self.durable(), max_bytes) {
            self.hurry(position);
        }
    }

    /// See [`Broker::run_group_commit`](crate::Broker::run_group_commit).
    pub(crate) async fn run_group_commit(&self) {
        self.group_commit.run(|position| self.journal.hurry(position)).await;
    }

    /// Returns a channel that gets a message when the record at that position is on disk, for callers without
    /// a connection.
    pub(crate) fn when_durable(&self, position: Position) -> oneshot::Receiver<()> {
        let told = self.durability_waits.notify_when_durable(position);
        self.hurry(position);
        told
    }

    /// Calls a function when the record at that position is on disk. Functions are called in the order of
    /// these calls if their positions do not decrease.
    pub(crate) fn call_when_durable(&self, position: Position, on_disk: OnDisk) {
        self.durability_waits.call_when_durable(position, on_disk);
        self.hurry(position);
    }

    /// Every record before this position is on disk.
    pub(crate) fn durable(&self) -> Position {
        self.journal.durable()
    }

    /// See to it that whoever waits for the record at that position is told soon, also if it has become
    /// durable meanwhile.
    fn hurry(&self, position: Position) {
        self.journal.hurry(position);
        if self.is_durable(position) {
            self.durability_waits.release_before(self.journal.durable());
        }
    }

    /// Count everything that was appended so far as work of this thread. It has found something gone, and may
    /// tell that only when it is gone on disk, too.
    pub(crate) fn depend_on_appended_records(&self) {
        recorded_position::note(self.last_appended());
    }

    /// When this position is durable, so is everything that was appended before the call.
    pub(crate) fn last_appended(&self) -> Position {
        Position(self.journal.next().0.saturating_sub(1))
    }

    /// Close the journal. Its writer ends when everything is on disk. `in_peace` means that nobody holds a
    /// delivery and that delivered messages are flagged.
    pub(crate) fn close(&self, in_peace: bool) {
        if in_peace {
            self.append(CATALOGUE, kind::ENDED, &self.epoch.to_le_bytes());
        }
        self.journal.close();
    }
}

/// Called when the journal cannot write any more.
pub type Fatal = Box<dyn Fn(&fairlead_journal::Error) + Send + Sync>;

/// Passes the journal's events on.
struct JournalEvents {
    durability_waits: Arc<DurabilityWaits>,
    fatal: Fatal,
}

impl Events for JournalEvents {
    fn durable(&self, before: Position) {
        self.durability_waits.release_before(before);
    }

    fn fatal(&self, error: &fairlead_journal::Error) {
        (self.fatal)(error);
    }

    fn space(&self, _space: Space) {
        // The janitor reads the free space and announces it.
        self.durability_waits.changed.notify_one();
    }

    fn trouble(&self, error: &fairlead_journal::Error) {
        tracing::warn!(%error, "cannot prepare or remove a journal file; will retry");
    }
}
