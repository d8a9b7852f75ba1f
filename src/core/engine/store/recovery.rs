//! Recovery: rebuilds topologies and queues from the journal's records.
//!
//! Records are replayed in append order, so a queue's declaration precedes its messages. Orphaned records,
//! such as the messages of a deleted queue or the parts of an incomplete message, are released.
//! `recovered_queue` applies the records of queues.

use super::damage::salvage::SkippedRecords;
use super::group::{RecoveredGroup, RecoveredGroups};
use super::recovered_queue::{PartReader, RecoveredQueue, release, release_stored_page, unknown};
use crate::model::{AdministeredChange, AdministeredState, decode};
use crate::store::checkpoints::EVERY;
use crate::store::records::catalogue::{CatalogueItem, HostCatalogue};
use crate::store::records::entries::SavedItem;
use crate::store::records::fields::Fields;
use crate::store::records::prepared_branches::{BranchesByNumber, PreparedBranches};
use crate::store::records::{entries, transaction_parts};
use crate::store::waiting_for_disk::DurabilityWaits;
use crate::store::{ADMINISTERED, CATALOGUE, Fatal, JournalEvents, SPILLED, Store, kind};
use bytes::Bytes;
use fairlead_cluster_api::RunId;
use fairlead_cluster_api::replication::GroupId;
use fairlead_journal::{
    Backend, Damage, Journal, Keeper, LiveCounts, Options, ReadOnlyFolder, Rejected, Replay, Stopped, Stored,
    StreamId, Writer,
};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::topology::TopologySnapshot;
use fairlead_kernel::{QueueId, Time};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

/// Everything that a start has recovered.
pub(crate) struct Recovered {
    pub(crate) store: Arc<Store>,
    pub(crate) writer: Writer,
    pub(crate) keeper: Keeper,
    /// What administrators have made that no topology holds.
    pub(crate) administered: AdministeredState,
    /// Virtual hosts with their topologies.
    pub(crate) hosts: Vec<(Arc<str>, TopologySnapshot)>,
    pub(crate) queues: RecoveredQueues,
    /// Higher than the number of any queue that was ever recorded.
    pub(crate) next_queue: u64,
    /// Higher than the number of any transaction that was ever recorded.
    pub(crate) next_transaction: u64,
    pub(crate) found: fairlead_journal::Recovered,
    /// What [`recover_copy`] could not read.
    pub(crate) skipped: SkippedRecords,
}

/// The queues that a start has recovered, with their open transactions.
pub(crate) struct RecoveredQueues {
    pub(crate) queues: HashMap<QueueId, RecoveredQueue>,
    /// Deleted queues whose messages are still leaving for an alternate exchange.
    pub(crate) emptying_queues: Vec<(Arc<str>, QueueId, Arc<QueueSettings>)>,
    /// On a node: all queues. Its cluster may have deleted some of them meanwhile.
    pub(crate) recorded: Vec<(Arc<str>, QueueId, Arc<QueueSettings>)>,
    /// Transactions that have not ended in these queues.
    pub(crate) transactions: Vec<(QueueId, u64, TransactionOutcome)>,
    /// Prepared branches.
    pub(crate) prepared: BranchesByNumber,
    /// The replicas of queue groups.
    pub(crate) groups: BTreeMap<GroupId, RecoveredGroup>,
    /// The journal has never recorded a queue with this id or a higher one.
    pub(crate) unrecorded_from: QueueId,
    /// Whether a process has crashed since the last checkpoint.
    pub(crate) after_crash: bool,
}

impl RecoveredQueues {
    /// Takes the queues of a node's catalogue.
    pub(crate) fn note_recorded(&mut self, hosts: impl IntoIterator<Item = (Arc<str>, TopologySnapshot)>) {
        for (host, snapshot) in hosts {
            self.recorded.extend(
                snapshot.queues.into_iter().map(|(id, _, settings)| (Arc::clone(&host), id, settings)),
            );
        }
    }

    /// The transactions whose commit is recorded, but has not reached all their queues.
    pub(crate) fn committed_transactions(&self) -> impl Iterator<Item = u64> {
        self.transactions
            .iter()
            .filter(|(.., end)| *end == TransactionOutcome::Committed)
            .map(|(_, number, _)| *number)
    }
}

/// What becomes of a transaction whose end has not reached all its queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransactionOutcome {
    /// Its commit was recorded, so it is committed.
    Committed,
    /// Its commit was not recorded.
    RolledBack,
    /// It is a prepared branch.
    Waits,
}

/// Open the journal, and recover what it holds.
///
/// # Errors
/// The journal's errors.
pub(crate) fn recover(
    backend: Arc<dyn Backend>,
    options: Options,
    fatal: Fatal,
    readers: HeadReaders,
    now: Time,
) -> Result<Recovered, fairlead_journal::Error> {
    recover_with(backend, options, fatal, Recovery::new(readers, now))
}

/// Reads whatever is left of a journal, without changing it. Each replica applies its whole log, committed or not.
///
/// # Errors
/// The directory cannot be read, is in use, or has a newer format.
pub(crate) fn recover_copy(
    backend: ReadOnlyFolder,
    readers: HeadReaders,
    now: Time,
) -> Result<Recovered, fairlead_journal::Error> {
    let mut recovery = Recovery { skipped: Some(SkippedRecords::default()), ..Recovery::new(readers, now) };
    recovery.groups.apply_whole_logs();
    let options = Options { salvages: true, ..Options::default() };
    recover_with(Arc::new(backend), options, Box::new(|_| ()), recovery)
}

fn recover_with(
    backend: Arc<dyn Backend>,
    options: Options,
    fatal: Fatal,
    mut recovery: Recovery,
) -> Result<Recovered, fairlead_journal::Error> {
    let durability_waits = Arc::new(DurabilityWaits::default());
    let journal_events = JournalEvents { durability_waits: Arc::clone(&durability_waits), fatal };
    let opened = Journal::open(backend, options, Box::new(journal_events), &mut recovery)?;
    let checkpoint_at = opened.recovered.end.0.saturating_sub(opened.recovered.bytes) + EVERY;
    let epoch = opened.recovered.epoch;
    let prepared = PreparedBranches::of(recovery.prepared.clone());
    let store = Arc::new(Store::new(opened.journal, epoch, durability_waits, checkpoint_at, prepared));
    *store.node.lock() = recovery.node;
    recovery.hand_over_parts(&store)?;
    store.release_after_checkpoint(std::mem::take(&mut recovery.old_pages), []);
    if recovery.ended.checked_add(1) != Some(epoch) {
        // The last process ended without a stop. Deliveries leave no record, or one that has not reached the
        // disk.
        recovery.flag_all(recovery.now);
        store.append(CATALOGUE, kind::FLAGGED, &recovery.now.0.to_le_bytes());
    }
    // A queue's deletion can be recorded in its own stream only, if the process ended before the catalogue
    // had it.
    recovery.queues.retain(|_, queue| !queue.queue.is_gone());
    recovery.hosts.values_mut().for_each(|host| host.keep_queues(|id| recovery.queues.contains_key(&id)));
    let transactions = recovery.queues.iter().flat_map(|(id, queue)| {
        queue.open_transactions().map(|number| (*id, number, recovery.outcome(number)))
    });
    let mut transactions: Vec<_> = transactions.collect();
    // The order is that of their beginnings, whatever the maps' order, because their ends are recorded again.
    transactions.sort_unstable_by_key(|(queue, number, _)| (*number, *queue));
    let emptying_queues = recovery.hosts.iter().flat_map(|(name, host)| {
        host.emptying_queues.iter().map(|(id, settings)| (Arc::clone(name), *id, Arc::clone(settings)))
    });
    let emptying_queues = emptying_queues.collect();
    let groups = recovery.groups.into_groups(&store.journal)?;
    Ok(Recovered {
        store,
        queues: RecoveredQueues {
            queues: recovery.queues,
            emptying_queues,
            groups,
            unrecorded_from: QueueId(recovery.last_queue + 1),
            after_crash: recovery.has_crashed,
            recorded: Vec::new(),
            transactions,
            prepared: recovery.prepared,
        },
        writer: opened.writer,
        keeper: opened.keeper,
        administered: recovery.administered,
        hosts: recovery.hosts.into_iter().map(|(name, host)| (name, host.snapshot())).collect(),
        next_queue: recovery.last_queue + 1,
        next_transaction: recovery.last_transaction + 1,
        found: opened.recovered,
        skipped: recovery.skipped.unwrap_or_default(),
    })
}

/// What a start on a stopped journal would miss: segments with live records that are not there, and records
/// that are not understood. Nothing is changed. [`Stopped::verify`] finds damage in what is there.
#[must_use]
pub fn missing(stopped: &Stopped, readers: HeadReaders) -> Vec<fairlead_journal::Error> {
    // The time does not matter here: what has expired goes only after a start.
    stopped.missing(&mut Recovery::new(readers, Time(0)))
}

/// Whether a stopped journal has anything that a new node would discard: queues, exchanges, users or a node's identity.
/// A journal that cannot be read counts as having data. Nothing is changed.
#[must_use]
pub fn holds_data(stopped: &Stopped, readers: HeadReaders) -> bool {
    let mut recovery = Recovery::new(readers, Time(0));
    !stopped.missing(&mut recovery).is_empty()
        || recovery.node.is_some()
        || recovery.hosts.values().any(|host| !host.is_empty())
        || recovery.administered.users.values().any(|user| !user.is_default())
}

/// Whether a stopped journal has ever belonged to a cluster node. The ids of its queues may then name the
/// incarnations of that cluster, so no other cluster can adopt it. Nothing is changed.
#[must_use]
pub fn has_belonged_to_node(stopped: &Stopped, readers: HeadReaders) -> bool {
    let mut recovery = Recovery::new(readers, Time(0));
    // Damage is left to the start, which reports it.
    drop(stopped.missing(&mut recovery));
    recovery.node.is_some() || RunId::of_number(recovery.last_queue) != RunId::NONE
}

struct Recovery {
    readers: HeadReaders,
    now: Time,
    administered: AdministeredState,
    hosts: BTreeMap<Arc<str>, HostCatalogue>,
    queues: HashMap<QueueId, RecoveredQueue>,
    groups: RecoveredGroups,
    has_crashed: bool,
    /// Committed transactions.
    committed: HashSet<u64>,
    /// Prepared branches.
    prepared: BranchesByNumber,
    /// Parts of checkpoints that belong to queues which are not known yet.
    early: HashMap<QueueId, Vec<Bytes>>,
    last_queue: u64,
    last_transaction: u64,
    /// The epoch of the last process that ended in a planned stop; 0 if none did. The first epoch is 1.
    ended: u32,
    /// Pages of deleted queues that the newest checkpoint names.
    old_pages: Vec<u64>,
    /// The node that owns the journal.
    node: Option<fairlead_cluster_api::NodeId>,
    /// Only in a salvage.
    skipped: Option<SkippedRecords>,
}

impl Recovery {
    fn new(readers: HeadReaders, now: Time) -> Self {
        Self {
            readers,
            now,
            administered: AdministeredState::default(),
            hosts: BTreeMap::new(),
            queues: HashMap::new(),
            groups: RecoveredGroups::new(readers, now),
            has_crashed: false,
            committed: HashSet::new(),
            prepared: BranchesByNumber::new(),
            early: HashMap::new(),
            last_queue: 0,
            last_transaction: 0,
            ended: 0,
            old_pages: Vec::new(),
            node: None,
            skipped: None,
        }
    }
}

impl Replay for Recovery {
    fn checkpoint(&mut self, stream: StreamId, part: Bytes) -> Result<(), Rejected> {
        if stream == ADMINISTERED {
            crate::store::records::administration::read_part(&part)?
                .iter()
                .for_each(|record| self.administered.apply(record));
            return Ok(());
        }
        if RecoveredGroups::owns(stream) {
            return self.groups.restore(stream, &part);
        }
        if stream != CATALOGUE {
            let id = QueueId(stream.0);
            match self.queues.get_mut(&id) {
                Some(queue) => return queue.restore(&part).ok_or_else(|| unknown("a queue's entries")),
                // The queue was declared while the checkpoint was made. Its declaration is read after the
                // checkpoint.
                None => self.early.entry(id).or_default().push(part),
            }
            return Ok(());
        }
        let (head, host, items): ((u64, u64), Arc<str>, Vec<CatalogueItem>) = decode(&part)
            .map_err(|error| Rejected(format!("cannot decode a catalogue snapshot: {error}")))?;
        self.last_queue = self.last_queue.max(head.0);
        self.last_transaction = self.last_transaction.max(head.1);
        for item in &items {
            if let CatalogueItem::Queue(id, name, settings)
            | CatalogueItem::EmptyingQueue(id, name, settings) = item
            {
                self.add_queue(*id, name, settings)?;
            }
            self.note_branch(&host, item);
            self.note_backlog(item);
            self.note_node(item);
        }
        let catalogue = self.hosts.entry(host).or_default();
        items.into_iter().for_each(|item| catalogue.apply(item));
        Ok(())
    }

    fn record(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Result<(), Rejected> {
        if record.stream == CATALOGUE {
            return self.catalogue(record, live);
        }
        if record.stream == ADMINISTERED {
            return self.apply_administered(record, live);
        }
        if record.stream == SPILLED {
            release(live, record.position.0);
            return Ok(());
        }
        if RecoveredGroups::owns(record.stream) {
            return self.groups.replay(record, live, &mut self.old_pages);
        }
        if record.live && self.skipped.is_some() {
            self.add_if_undeclared(QueueId(record.stream.0));
        }
        match self.queues.get_mut(&QueueId(record.stream.0)) {
            Some(queue) => {
                let transaction = queue.replay(record, live)?;
                self.last_transaction = self.last_transaction.max(transaction);
            }
            None if record.live => release(live, record.position.0),
            None => {}
        }
        Ok(())
    }

    fn damaged(&mut self, damage: Damage<'_>, live: &mut LiveCounts) -> Result<(), fairlead_journal::Error> {
        // No record has this kind, so its other fields are probably zeros too.
        let record = damage.record.filter(|record| record.kind.0 != 0);
        if !damage.is_needed || record.is_some_and(|record| self.groups.replay_damaged(record, live)) {
            return Ok(());
        }
        let Some(skipped) = &mut self.skipped else { return Err(damage.error) };
        skipped.add_record(record.map(|record| record.stream), &damage.error);
        Ok(())
    }

    fn skipped(&mut self, stream: Option<StreamId>, error: fairlead_journal::Error) {
        self.skipped.iter_mut().for_each(|skipped| skipped.add(stream, &error));
    }

    fn finished(&mut self, live: &mut LiveCounts) {
        Vec::from_iter(self.early.keys().copied()).into_iter().for_each(|id| self.add_if_undeclared(id));
        for part in self.early.drain().flat_map(|(_, parts)| parts) {
            if super::records::ids::is_one(&part) {
                continue;
            }
            // These queues were declared, but their declarations have not reached the disk.
            if let Some(saved) =
                transaction_parts::is_one(&part).then(|| transaction_parts::decode(&part)).flatten()
            {
                let entries = saved.entries.into_iter();
                let positions =
                    entries.flat_map(|(entry, bodies)| std::iter::once(entry.position).chain(bodies));
                positions.for_each(|position| release(live, position));
                continue;
            }
            entries::decode(&part, |saved| match saved {
                SavedItem::Entry(entry, parts) => {
                    std::iter::once(entry.position).chain(parts).for_each(|position| release(live, position));
                }
                SavedItem::StoredPage(stored_page) => release_stored_page(live, &stored_page),
            });
        }
        for queue in self.queues.values_mut() {
            queue.finish(live, &mut self.old_pages);
        }
        self.groups.finish(live, &mut self.old_pages);
    }
}

impl Recovery {
    fn flag_all(&mut self, restarted: Time) {
        self.has_crashed = true;
        for RecoveredQueue { queue, .. } in self.queues.values_mut() {
            queue.may_have_been_delivered();
            queue.contents_mut().suspect_due(restarted);
        }
    }

    fn catalogue(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Result<(), Rejected> {
        match record.kind {
            kind::CHANGES => {
                let (host, item): (Arc<str>, CatalogueItem) = decode(record.payload)
                    .map_err(|error| Rejected(format!("cannot decode a catalogue change: {error}")))?;
                match &item {
                    CatalogueItem::Queue(id, name, settings) => self.add_queue(*id, name, settings)?,
                    // The queue's own log ends it when all messages have left.
                    CatalogueItem::NoQueue(id, _) if self.is_emptying(&host, *id) => {}
                    CatalogueItem::NoQueue(id, _) => self.drop_queue(*id, live),
                    // A queue that is not known has ended by now.
                    CatalogueItem::EmptyingQueue(id, ..) if !self.queues.contains_key(id) => return Ok(()),
                    CatalogueItem::EmptyingQueue(..)
                    | CatalogueItem::Exchange(..)
                    | CatalogueItem::NoExchange(_)
                    | CatalogueItem::Binding(_)
                    | CatalogueItem::Paused(..)
                    | CatalogueItem::Updated(..)
                    | CatalogueItem::NoBinding(_) => {}
                    CatalogueItem::Prepared(..) | CatalogueItem::Undone(_) => {
                        self.note_branch(&host, &item);
                        // They do not belong to the virtual host, which may be deleted.
                        return Ok(());
                    }
                    CatalogueItem::Backlog(..) | CatalogueItem::Node(_) => {
                        self.note_backlog(&item);
                        self.note_node(&item);
                        return Ok(());
                    }
                }
                self.hosts.entry(host).or_default().apply(item);
            }
            kind::FLAGGED => self.flag_all(Time(Fields(record.payload).long().unwrap_or(0))),
            kind::ENDED => {
                self.ended = Fields(record.payload).word().ok_or_else(|| unknown("an epoch"))?;
            }
            kind::COMMITTED => {
                let number = Fields(record.payload).long().ok_or_else(|| unknown("a number"))?;
                self.last_transaction = self.last_transaction.max(number);
                self.committed.insert(number);
                self.prepared.remove(&number);
            }
            _ => return Err(unknown("a known catalogue record type")),
        }
        Ok(())
    }

    /// Apply a change of what administrators have made.
    fn apply_administered(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Result<(), Rejected> {
        if record.kind != kind::ADMINISTERED {
            return Err(unknown("a known administration record type"));
        }
        let change = crate::store::records::administration::read(record.payload)?;
        if let AdministeredChange::NoVirtualHost(name, next_queue) = &change {
            let gone = self.hosts.get_mut(name).map(|host| host.clear_before(*next_queue));
            gone.into_iter().flatten().for_each(|id| self.drop_queue(id, live));
            if self.hosts.get(name).is_some_and(HostCatalogue::is_empty) {
                self.hosts.remove(name);
            }
            self.prepared.retain(|_, (host, ..)| host != name);
        }
        self.administered.apply(&change);
        Ok(())
    }

    /// Note a branch that was prepared or rolled back.
    fn note_branch(&mut self, host: &Arc<str>, item: &CatalogueItem) {
        match item {
            CatalogueItem::Prepared(number, xid, owner) => {
                self.last_transaction = self.last_transaction.max(*number);
                self.prepared.insert(*number, (Arc::clone(host), xid.clone(), owner.clone()));
            }
            CatalogueItem::Undone(number) => {
                self.prepared.remove(number);
            }
            CatalogueItem::Exchange(..)
            | CatalogueItem::NoExchange(_)
            | CatalogueItem::Queue(..)
            | CatalogueItem::NoQueue(..)
            | CatalogueItem::Binding(_)
            | CatalogueItem::NoBinding(_)
            | CatalogueItem::Paused(..)
            | CatalogueItem::Updated(..)
            | CatalogueItem::EmptyingQueue(..)
            | CatalogueItem::Backlog(..)
            | CatalogueItem::Node(_) => {}
        }
    }

    fn note_backlog(&mut self, item: &CatalogueItem) {
        if let CatalogueItem::Backlog(id, backlog) = item
            && let Some(queue) = self.queues.get_mut(id)
        {
            queue.backlog = *backlog;
        }
    }

    fn note_node(&mut self, item: &CatalogueItem) {
        if let CatalogueItem::Node(node) = item {
            self.node = Some(*node);
        }
    }

    fn outcome(&self, number: u64) -> TransactionOutcome {
        if self.prepared.contains_key(&number) {
            TransactionOutcome::Waits
        } else if self.committed.contains(&number) {
            TransactionOutcome::Committed
        } else {
            TransactionOutcome::RolledBack
        }
    }

    /// Give queues their parts of open transactions. Committed transactions and prepared branches hold what
    /// they settle, before anybody else can get it and before it can expire.
    fn hand_over_parts(&mut self, store: &Store) -> Result<(), fairlead_journal::Error> {
        let mut reader = PartReader::new(&store.journal);
        for queue in self.queues.values_mut().filter(|queue| !queue.queue.is_gone()) {
            let (stream, handed_over) = (StreamId(queue.queue.id().0), queue.hand_over_parts(&mut reader));
            match &mut self.skipped {
                Some(skipped) => {
                    handed_over.err().iter().for_each(|error| skipped.add_record(Some(stream), error));
                    queue.skipped_page.iter().for_each(|cause| skipped.add_index(Some(stream), cause));
                }
                None => handed_over?,
            }
            let holds = |number: &u64| self.prepared.contains_key(number) || self.committed.contains(number);
            let holding: Vec<u64> = queue.open_transactions().filter(holds).collect();
            holding.into_iter().for_each(|number| queue.hold_for(number));
        }
        Ok(())
    }

    fn add_queue(&mut self, id: QueueId, name: &Arc<str>, settings: &QueueSettings) -> Result<(), Rejected> {
        self.last_queue = self.last_queue.max(id.0);
        // A declaration may be read twice if a checkpoint was made at the same time.
        if self.queues.contains_key(&id) {
            return Ok(());
        }
        let queue = Queue::new(id, Arc::clone(name), settings, &settings.limits, self.readers, self.now);
        let mut queue = RecoveredQueue::new(queue);
        for part in self.early.remove(&id).into_iter().flatten() {
            queue.restore(&part).ok_or_else(|| unknown("a queue's entries"))?;
        }
        self.queues.insert(id, queue);
        Ok(())
    }

    /// Lets a salvage keep the messages of a queue whose declaration may have been among the skipped records.
    fn add_if_undeclared(&mut self, id: QueueId) {
        if !self.queues.contains_key(&id)
            && self.skipped.as_ref().is_some_and(|it| it.may_lack_declarations())
        {
            let settings = QueueSettings { durable: true, ..QueueSettings::default() };
            // Without the parts of its checkpoint, the queue's messages are searched for.
            let _ = self.add_queue(id, &format!("salvaged-{}", id.0).into(), &settings);
        }
    }

    fn is_emptying(&self, host: &str, id: QueueId) -> bool {
        self.hosts.get(host).is_some_and(|host| host.emptying_queues.contains_key(&id))
    }

    fn drop_queue(&mut self, id: QueueId, live: &mut LiveCounts) {
        if let Some(mut queue) = self.queues.remove(&id) {
            queue.delete(live, &mut self.old_pages);
        }
    }
}
