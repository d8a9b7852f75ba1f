//! The state that a group's log builds, and how an entry is applied. A running replica and recovery share
//! this code.

use super::entry::{Conversation, Header, Item, QueueCommand, QueueHead, Sections};
use super::log::{LogEntry, StoredMessages};
use super::transactions::GroupTransactions;
use crate::store::records::message::{PlainMessages, StoredMessage};
use fairlead_cluster_api::RunId;
use fairlead_cluster_api::replication::{Applied, Payload};
use fairlead_kernel::command::{Command, NewEntry};
use fairlead_kernel::message::Message;
use fairlead_kernel::{QueueId, Sequence};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

const MISMATCH: &str = "the commands of an entry do not match its messages";

/// The queues of a replica.
pub(crate) trait ReplicaQueues {
    /// The caller keeps `head`. This may replace it by an equal value that takes no memory of its own.
    fn create(&mut self, id: QueueId, head: &mut QueueHead);
    /// Applies a command to an existing queue, which takes over the records at `positions`.
    fn apply(&mut self, id: QueueId, command: &Command<'_>, positions: &[u64], stored: &StoredMessages);
    /// Notes that a queue is deleted, and is sending its messages to its alternate exchange.
    fn emptying(&mut self, _id: QueueId) {}
    /// Releases a record that no queue takes.
    fn release(&mut self, position: u64);
}

/// Everything that the log has built, except the contents of the queues. Checkpoints and snapshots contain
/// it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GroupState {
    pub(crate) applied: Applied,
    /// The index of the entry that began the present leader epoch.
    pub(crate) epoch: u64,
    pub(crate) previous_epoch: u64,
    /// The number of the epoch's last applied entry.
    pub(crate) number: u64,
    pub(crate) metadata_version: u64,
    pub(crate) retain_from: u64,
    pub(crate) queues: BTreeMap<QueueId, QueueState>,
    /// Deleted queues that the cluster metadata may still have. They must not be created again.
    pub(crate) tombstones: BTreeSet<QueueId>,
    pub(crate) sources: BTreeMap<RunId, SourceState>,
    pub(crate) transactions: GroupTransactions,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct QueueState {
    pub(crate) head: QueueHead,
    pub(crate) horizon: Sequence,
    pub(crate) is_emptying: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SourceState {
    /// The number of the source's last record whose commands are in the log.
    pub(crate) last: u64,
    /// Responses that the source may lack, each with the value of `last` at its time.
    pub(crate) kept: Vec<(u64, Vec<u8>)>,
    pub(crate) attached: Option<Conversation>,
}

impl GroupState {
    /// Whether an entry directly follows the last applied entry of the present epoch.
    pub(crate) fn is_next(&self, header: Header) -> bool {
        header.epoch != 0 && (header.epoch, header.number) == (self.epoch, self.number + 1)
    }

    /// Whether a later state cannot have come from this one, because it names another epoch for this one's last entry.
    /// A state knows only its last two epochs, so the result is false if both began after that entry.
    pub(crate) fn is_contradicted_by(&self, later: &GroupState) -> bool {
        let Some(last) = self.applied.last else { return false };
        [later.epoch, later.previous_epoch]
            .into_iter()
            .find(|it| *it <= last.index)
            .is_some_and(|it| it != self.epoch)
    }

    /// Applies the next entry of the log.
    ///
    /// # Errors
    /// The entry is not understood. It must not be skipped.
    pub(crate) fn apply(&mut self, logged: &LogEntry, queues: &mut impl ReplicaQueues) -> Result<(), String> {
        let id = logged.entry.id;
        self.applied.last = Some(id);
        let data = match &logged.entry.payload {
            Payload::Blank => return Ok(()),
            Payload::Membership(membership) => {
                (self.applied.membership_entry, self.applied.membership) = (Some(id), membership.clone());
                return Ok(());
            }
            Payload::Data(data) => data,
        };
        let sections = Sections::of(data).ok_or("an entry of a group's log is malformed")?;
        let header = sections.header;
        if header.epoch == 0 {
            (self.previous_epoch, self.epoch, self.number) = (self.epoch, id.index, 0);
        } else if self.is_next(header) {
            self.number = header.number;
            self.metadata_version = self.metadata_version.max(header.metadata_version);
            self.retain_from = header.retain_from;
            return self.apply_items(&sections, &logged.stored, queues);
        }
        // The commands of an entry depend on those before it, so they are void if one of those was lost.
        logged.stored.records(&logged.stored.positions).for_each(|record| queues.release(record));
        Ok(())
    }

    fn apply_items(
        &mut self,
        sections: &Sections<'_>,
        stored: &StoredMessages,
        queues: &mut impl ReplicaQueues,
    ) -> Result<(), String> {
        let (mut plain, mut entries) = (PlainMessages::default(), Vec::with_capacity(stored.positions.len()));
        entries.extend(sections.messages().map_while(|message| plain.decode(message?)));
        if entries.len() == stored.positions.len() {
            return self.apply_commands(sections.items()?, &entries, stored, queues);
        }
        let messages: Vec<_> = sections
            .messages()
            .map(|it| StoredMessage::decode(it?))
            .collect::<Option<_>>()
            .ok_or(MISMATCH)?;
        let shared = shared_messages(&messages).ok_or(MISMATCH)?;
        let entries: Vec<NewEntry<'_>> = (0..)
            .zip(&messages)
            .map(|(index, message)| {
                let entry = message.entry(&[]);
                let shared = (!shared.is_empty())
                    .then(|| shared.get(message.parts.first().unwrap_or(&index)))
                    .flatten();
                shared.map_or(entry, |shared| NewEntry { message: Message::view(shared), ..entry })
            })
            .collect();
        self.apply_commands(sections.items()?, &entries, stored, queues)
    }

    fn apply_commands(
        &mut self,
        items: Vec<Item>,
        mut entries: &[NewEntry<'_>],
        stored: &StoredMessages,
        queues: &mut impl ReplicaQueues,
    ) -> Result<(), String> {
        let mut positions = &stored.positions[..];
        for item in items {
            let Item::Command(id, command) = item else {
                self.apply_item(item, queues);
                continue;
            };
            let taken = ..command.messages();
            let (entries, positions) =
                entries.split_off(taken).zip(positions.split_off(taken)).ok_or(MISMATCH)?;
            if !self.queues.contains_key(&id) {
                stored.records(positions).for_each(|record| queues.release(record));
                continue;
            }
            command.with(entries, |command| queues.apply(id, command, positions, stored));
            if let QueueCommand::Delete = command {
                self.queues.remove(&id);
                self.tombstones.insert(id);
            }
        }
        if entries.is_empty() { Ok(()) } else { Err(MISMATCH.to_owned()) }
    }

    fn apply_item(&mut self, item: Item, queues: &mut impl ReplicaQueues) {
        match item {
            Item::Create(id, mut head) if !self.queues.contains_key(&id) => {
                queues.create(id, &mut head);
                self.queues.insert(id, QueueState { head, horizon: Sequence(0), is_emptying: false });
            }
            Item::Create(..) | Item::Command(..) => {}
            Item::Emptying(id) => {
                self.queues.get_mut(&id).into_iter().for_each(|it| it.is_emptying = true);
                queues.emptying(id);
            }
            Item::Forget(id) => drop(self.tombstones.remove(&id)),
            Item::Horizon(id, horizon) => {
                self.queues.get_mut(&id).into_iter().for_each(|it| it.horizon = horizon)
            }
            Item::Progress { source, last, acknowledged } => {
                let source = self.sources.entry(source).or_default();
                source.last = last;
                source.kept.retain(|(after, _)| *after >= acknowledged);
            }
            Item::Keep(source, record) => {
                let source = self.sources.entry(source).or_default();
                source.kept.push((source.last, record));
            }
            Item::Attached(source, conversation) => {
                self.sources.entry(source).or_default().attached = Some(conversation)
            }
            Item::Detached(source) => self.sources.entry(source).or_default().attached = None,
            Item::Ended(source) => drop(self.sources.remove(&source)),
            Item::Transaction(item) => self.transactions.apply(item),
        }
    }
}

/// The messages that later ones refer to, by index. Their queues share them in memory too.
fn shared_messages(messages: &[StoredMessage<'_>]) -> Option<HashMap<u64, Arc<Message>>> {
    let mut shared = HashMap::new();
    for index in messages.iter().filter_map(|message| message.parts.first()) {
        let first = messages.get(usize::try_from(*index).ok()?)?;
        shared.entry(*index).or_insert_with(|| first.entry(&[]).message.to_shared());
    }
    Some(shared)
}
