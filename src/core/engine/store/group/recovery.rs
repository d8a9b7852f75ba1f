//! Rebuilds the replicas of groups from the journal. Entries are applied where the journal says that they
//! were.

use super::entry::{HEADER_BYTES, QueueHead, put_message};
use super::log::{EntryRecord, GroupLog, LogChange, LogEntry, SavedReplica, StoredMessages};
use super::state::{GroupState, ReplicaQueues};
use super::{group_of_stream, kind};
use crate::model::{decode, decode_next, group_of};
use crate::store::kind as queue_kind;
use crate::store::records::message::{BodyAt, StoredMessage, lost_message};
use crate::store::recovered_queue::{PartReader, RecoveredQueue, release, unknown};
use crate::store::{Log, Store};
use bytes::Bytes;
use fairlead_cluster_api::replication::{Entry, GroupId, Payload, ReplicaId, Vote};
use fairlead_journal::{Journal, LiveCounts, Position, Rejected, Stored, StreamId};
use fairlead_kernel::command::Command;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::{QueueId, Time};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

/// The replicas that recovery has found so far.
pub(in crate::store) struct RecoveredGroups {
    readers: HeadReaders,
    now: Time,
    groups: BTreeMap<GroupId, RecoveredGroup>,
    /// The first parts of a replica's checkpoint.
    saved: HashMap<GroupId, Vec<u8>>,
    /// `Some` if the entries that are left at the end are applied too, with the result of that.
    whole_logs: Option<Result<(), Rejected>>,
}

pub(crate) struct RecoveredGroup {
    replica: ReplicaId,
    vote: Option<Vote>,
    state: GroupState,
    queues: BTreeMap<QueueId, RecoveredQueue>,
    unapplied: VecDeque<LogEntry>,
    next: NextEntry,
    /// The positions of the damaged records that were replayed.
    unreadable: HashSet<u64>,
    is_damaged: bool,
}

/// The records of an entry whose last record has not come yet. Those at the front may belong to an entry that
/// a crash has cut off.
#[derive(Default)]
struct NextEntry {
    from: Option<Position>,
    bodies: HashMap<u64, Bytes>,
    /// Each message with its position, and the parts of its body.
    messages: Vec<(u64, Bytes, Vec<Bytes>)>,
    pieces: Vec<Bytes>,
}

/// The queues of a replica while an entry is replayed.
struct Replaying<'a> {
    queues: &'a mut BTreeMap<QueueId, RecoveredQueue>,
    readers: HeadReaders,
    now: Time,
    live: &'a mut LiveCounts,
    old_pages: &'a mut Vec<u64>,
    unreadable: &'a HashSet<u64>,
    /// Set if a page cannot be read, so that the queues may differ from those of the other replicas.
    is_damaged: &'a mut bool,
}

impl ReplicaQueues for Replaying<'_> {
    fn create(&mut self, id: QueueId, head: &mut QueueHead) {
        self.queues.insert(id, RecoveredQueue::new(head.empty_queue(id, self.readers, self.now)));
    }

    fn apply(&mut self, id: QueueId, command: &Command<'_>, positions: &[u64], stored: &StoredMessages) {
        if let Command::Delete = command {
            self.queues.remove(&id).into_iter().for_each(|mut queue| queue.delete(self.live, self.old_pages));
        } else if let Some(queue) = self.queues.get_mut(&id) {
            let (records, unreadable) = ((positions, &stored.parts), self.unreadable);
            let is_damaged = |message| stored.records(&[message]).any(|record| unreadable.contains(&record));
            let applied = if !unreadable.is_empty() && positions.iter().copied().any(is_damaged) {
                queue.apply_with_damage(command, records, is_damaged, self.now, self.live)
            } else {
                queue.apply_command(command, records, self.live)
            };
            *self.is_damaged |= applied.is_err();
        }
    }

    fn release(&mut self, position: u64) {
        release(self.live, position);
    }
}

impl RecoveredGroups {
    pub(in crate::store) fn new(readers: HeadReaders, now: Time) -> RecoveredGroups {
        RecoveredGroups { readers, now, groups: BTreeMap::new(), saved: HashMap::new(), whole_logs: None }
    }

    /// Has each replica apply all its entries at the end. It cannot take part in its group afterwards.
    pub(in crate::store) fn apply_whole_logs(&mut self) {
        self.whole_logs = Some(Ok(()));
    }

    /// Whether a stream belongs to a group or to one of its queues.
    pub(in crate::store) fn owns(stream: StreamId) -> bool {
        group_of(QueueId(stream.0)).is_some()
    }

    fn queue(&mut self, stream: StreamId) -> Option<&mut RecoveredQueue> {
        let id = QueueId(stream.0);
        self.groups.get_mut(&group_of(id)?)?.queues.get_mut(&id)
    }

    /// Restores a part of a checkpoint. The parts of a group come before those of its queues.
    pub(in crate::store) fn restore(&mut self, stream: StreamId, part: &[u8]) -> Result<(), Rejected> {
        let Some(group) = group_of_stream(stream) else {
            return self
                .queue(stream)
                .and_then(|queue| queue.restore(part))
                .ok_or_else(|| unknown("a replicated queue's entries"));
        };
        let whole = self.saved.entry(group).or_default();
        whole.extend_from_slice(part);
        let Some(saved) = SavedReplica::decode_whole(whole) else { return Ok(()) };
        let SavedReplica { replica, vote, state, is_damaged } =
            saved.map_err(|error| Rejected(format!("cannot decode a replica: {error}")))?;
        let queues = state
            .queues
            .iter()
            .map(|(id, it)| (*id, RecoveredQueue::new(it.head.empty_queue(*id, self.readers, self.now))))
            .collect();
        self.groups.insert(
            group,
            RecoveredGroup { vote, state, queues, is_damaged, ..RecoveredGroup::new(replica) },
        );
        self.saved.remove(&group);
        Ok(())
    }

    pub(in crate::store) fn replay(
        &mut self,
        record: Stored<'_>,
        live: &mut LiveCounts,
        old_pages: &mut Vec<u64>,
    ) -> Result<(), Rejected> {
        let group = group_of_stream(record.stream);
        if let (Some(group), kind::CHANGE) = (group, record.kind) {
            let change = decode(record.payload).map_err(|_| unknown("a change of a group's log"))?;
            return self.change(group, change, live, old_pages);
        }
        if let Some(group) = group.and_then(|group| self.groups.get_mut(&group)) {
            return group.replay(record, live).ok_or_else(|| unknown("a record of a group's log"));
        }
        match self.queue(record.stream) {
            Some(queue) => drop(queue.replay(record, live)?),
            None if record.live => release(live, record.position.0),
            None => {}
        }
        Ok(())
    }

    /// Replays a damaged record if it seems to be a message of a group, and returns whether it has. The entry that follows
    /// confirms that, and has what else the queue needs. Another replica supplies the message later.
    pub(in crate::store) fn replay_damaged(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> bool {
        if record.live
            && matches!(record.kind, queue_kind::PAGE | queue_kind::COPY)
            && self.queue(record.stream).is_some()
        {
            // Recovery does not use the contents of these records.
            release(live, record.position.0);
            return true;
        }
        let group = group_of_stream(record.stream).and_then(|group| self.groups.get_mut(&group));
        let Some(group) = group.filter(|_| record.live && matches!(record.kind, kind::MESSAGE | kind::BODY))
        else {
            return false;
        };
        group.unreadable.insert(record.position.0);
        // The entry of a message that cannot be decoded gets default values, and about the right size.
        let mut blank = lost_message();
        blank.resize(blank.len().max(record.payload.len()), 0);
        let is_usable = record.kind == kind::BODY || StoredMessage::decode(record.payload).is_some();
        let payload = if is_usable { record.payload } else { &blank };
        group.replay(Stored { payload, ..record }, live).is_some()
    }

    fn change(
        &mut self,
        id: GroupId,
        change: LogChange,
        live: &mut LiveCounts,
        old_pages: &mut Vec<u64>,
    ) -> Result<(), Rejected> {
        match (change, self.groups.get_mut(&id)) {
            (LogChange::Created(replica), None) => drop(self.groups.insert(id, RecoveredGroup::new(replica))),
            (LogChange::Created(_), Some(_)) => return Err(unknown("one replica of a group")),
            // The checkpoint was made after the replica's removal.
            (_, None) => {}
            (LogChange::Removed, Some(group)) => {
                group.truncate(0, live);
                std::mem::take(&mut group.next).release(live);
                group.queues.values_mut().for_each(|queue| queue.delete(live, old_pages));
                self.groups.remove(&id);
            }
            (LogChange::Vote(vote), Some(group)) => group.vote = Some(vote),
            (LogChange::Truncated(from), Some(group)) => group.truncate(from, live),
            (LogChange::Applied(through), Some(group)) => {
                let mut queues = Replaying {
                    queues: &mut group.queues,
                    readers: self.readers,
                    now: self.now,
                    live,
                    old_pages,
                    unreadable: &group.unreadable,
                    is_damaged: &mut group.is_damaged,
                };
                while let Some(logged) =
                    group.unapplied.pop_front_if(|logged| logged.entry.id.index <= through)
                {
                    group.state.apply(&logged, &mut queues).map_err(Rejected)?;
                }
            }
        }
        Ok(())
    }

    pub(in crate::store) fn finish(&mut self, live: &mut LiveCounts, old_pages: &mut Vec<u64>) {
        if self.whole_logs.is_some() {
            let mut groups = Vec::from_iter(self.groups.keys().copied()).into_iter();
            let apply = |group| self.change(group, LogChange::Applied(u64::MAX), live, old_pages);
            self.whole_logs = Some(groups.try_for_each(apply));
        }
        for group in self.groups.values_mut() {
            std::mem::take(&mut group.next).release(live);
            group.queues.values_mut().for_each(|queue| queue.finish(live, old_pages));
        }
    }

    /// Completes the replicas once the journal is open.
    pub(in crate::store) fn into_groups(
        mut self,
        journal: &Journal,
    ) -> Result<BTreeMap<GroupId, RecoveredGroup>, fairlead_journal::Error> {
        if let Some(Err(Rejected(reason))) = self.whole_logs {
            return Err(fairlead_journal::Error::Rejected { position: journal.durable(), reason });
        }
        let mut reader = PartReader::new(journal);
        for group in self.groups.values_mut() {
            // A leader would send such an entry to the other replicas.
            let mut waiting = group.unapplied.iter().flat_map(|it| it.stored.records(&it.stored.positions));
            if let Some(position) = waiting.find(|record| group.unreadable.contains(record)) {
                journal.read(Position(position))?;
            }
            let handed_over =
                group.queues.values_mut().try_for_each(|queue| queue.hand_over_parts(&mut reader));
            group.is_damaged |=
                handed_over.is_err() || group.queues.values().any(|it| it.skipped_page.is_some());
            handed_over.or_else(|error| if journal.options().salvages { Ok(()) } else { Err(error) })?;
        }
        Ok(self.groups)
    }
}

impl RecoveredGroup {
    fn new(replica: ReplicaId) -> RecoveredGroup {
        RecoveredGroup {
            replica,
            vote: None,
            state: GroupState::default(),
            queues: BTreeMap::new(),
            unapplied: VecDeque::new(),
            next: NextEntry::default(),
            unreadable: HashSet::new(),
            is_damaged: false,
        }
    }

    pub(crate) fn has_queues(&self) -> bool {
        !self.queues.is_empty()
    }

    pub(crate) fn into_parts(
        self,
        store: &Arc<Store>,
        group: GroupId,
    ) -> (GroupLog, GroupState, Vec<(Queue, Log)>) {
        let mut log = GroupLog::recovered(
            store,
            group,
            (self.replica, self.vote),
            self.state.applied.last,
            self.unapplied,
        );
        log.is_damaged = self.is_damaged;
        (log, self.state, self.queues.into_values().map(|queue| queue.into_parts(store)).collect())
    }

    fn truncate(&mut self, from: u64, live: &mut LiveCounts) {
        while let Some(logged) = self.unapplied.pop_back_if(|logged| logged.entry.id.index >= from) {
            release_entry(&logged, live);
        }
    }

    fn replay(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Option<()> {
        let (next, payload) = (&mut self.next, || Bytes::copy_from_slice(record.payload));
        next.from.get_or_insert(record.position);
        match record.kind {
            kind::BODY => drop(next.bodies.insert(record.position.0, payload())),
            kind::PIECE => next.pieces.push(payload()),
            kind::MESSAGE => {
                let message = StoredMessage::decode(record.payload)?;
                let own_parts = message.parts.iter().filter(|_| message.shared.is_none());
                let body = own_parts.map(|part| next.bodies.remove(part)).collect::<Option<_>>()?;
                next.messages.push((record.position.0, payload(), body));
            }
            kind::ENTRY => {
                let logged = std::mem::take(next).complete(record.payload, live)?;
                let index = logged.entry.id.index;
                if self.state.applied.last.is_some_and(|last| index <= last.index) {
                    release_entry(&logged, live);
                } else if let Some(original) = insert_entry(&mut self.unapplied, logged) {
                    release_entry(&original, live);
                }
            }
            _ => return None,
        }
        Some(())
    }
}

/// Adds an entry in the order of the indexes, and returns the one that it is a copy of. A checkpoint copies waiting
/// entries, and a crash can interrupt that, so the copy of an entry may follow later entries in the journal.
fn insert_entry(entries: &mut VecDeque<LogEntry>, logged: LogEntry) -> Option<LogEntry> {
    match entries.binary_search_by_key(&logged.entry.id.index, |it| it.entry.id.index) {
        Ok(at) => Some(std::mem::replace(&mut entries[at], logged)),
        Err(at) => {
            entries.insert(at, logged);
            None
        }
    }
}

fn release_entry(logged: &LogEntry, live: &mut LiveCounts) {
    logged.stored.records(&logged.stored.positions).for_each(|record| release(live, record));
}

impl NextEntry {
    /// Releases records that belong to no entry.
    fn release(self, live: &mut LiveCounts) {
        self.bodies.into_keys().for_each(|position| release(live, position));
        for (position, payload, _) in self.messages {
            let own_parts =
                StoredMessage::decode(&payload).filter(|it| it.shared.is_none()).map(|it| it.parts);
            own_parts.into_iter().flatten().chain([position]).for_each(|record| release(live, record));
        }
    }

    /// Builds the entry that an `ENTRY` record ends.
    fn complete(mut self, mut record: &[u8], live: &mut LiveCounts) -> Option<LogEntry> {
        let (from, mut stored) = (self.from?, StoredMessages::default());
        let entry = match decode_next(&mut record).ok()? {
            EntryRecord::Blank(id) => Entry { id, payload: Payload::Blank },
            EntryRecord::Membership(id, membership) => Entry { id, payload: Payload::Membership(membership) },
            EntryRecord::Data { id, messages, pieces } => {
                let mut rest = self.pieces[self.pieces.len().checked_sub(pieces)?..].concat();
                rest.extend_from_slice(record);
                let (header, tail) = rest.split_at_checked(HEADER_BYTES)?;
                let mut data = header.to_vec();
                put_messages(
                    &mut data,
                    self.messages.split_off(self.messages.len().checked_sub(messages)?),
                    &mut stored,
                    live,
                )?;
                data.extend_from_slice(tail);
                Entry { id, payload: Payload::Data(data.into()) }
            }
        };
        self.release(live);
        Some(LogEntry { entry, stored, from })
    }
}

/// Appends messages to an entry in the form in which the leader has proposed them.
fn put_messages(
    data: &mut Vec<u8>,
    messages: Vec<(u64, Bytes, Vec<Bytes>)>,
    stored: &mut StoredMessages,
    live: &mut LiveCounts,
) -> Option<()> {
    // The indexes of the messages, by the first record of their bodies.
    let mut indexes = HashMap::new();
    for (index, (position, payload, body)) in (0..).zip(messages) {
        let message = StoredMessage::decode(&payload)?;
        let first = message.parts.first().copied().unwrap_or(position);
        if let Some(length) = message.shared {
            message.parts.iter().all(|part| live.share(Position(*part))).then_some(())?;
            put_message(data, &message.entry(&[]), BodyAt::Shared { at: &[*indexes.get(&first)?], length });
        } else {
            indexes.insert(first, index);
            put_message(data, &message.entry(&body), BodyAt::Here);
        }
        stored.positions.push(position);
        if !message.parts.is_empty() {
            stored.parts.insert(position, message.parts.as_slice().into());
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_cluster_api::replication::EntryId;

    #[test]
    fn a_copy_replaces_only_the_entry_with_its_own_index() {
        let mut entries = VecDeque::new();
        let replaced = [(18, 1), (17, 2), (19, 3), (18, 4)].map(|(index, position)| {
            let entry = Entry { id: EntryId { term: 2, index }, payload: Payload::Blank };
            let logged = LogEntry { entry, stored: StoredMessages::default(), from: Position(position) };
            insert_entry(&mut entries, logged).map(|original| original.from.0)
        });
        assert_eq!(replaced, [None, None, None, Some(1)]);
        let found: Vec<_> = entries.iter().map(|it| (it.entry.id.index, it.from.0)).collect();
        assert_eq!(found, [(17, 2), (18, 4), (19, 3)]);
    }
}
