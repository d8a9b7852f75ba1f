//! The contents of an entry in a group's log. Replicas exchange and store this format.
//!
//! ```text
//! epoch 8 | number 8 | metadata version 8 | retain from 8
//! messages, each: length 8 | the message as in `records::message`, with its body
//! items, each as MessagePack with field names | length of the items 8
//! ```
//!
//! Commands take the messages in order. A message with a shared body names the index of an earlier message of
//! the entry in place of a position.

use super::transactions::TransactionItem;
use crate::model::decode_next;
use crate::store::records::fields::Fields;
use crate::store::records::message::{self, BodyAt};
use fairlead_cluster_api::RunId;
use fairlead_kernel::command::{Activation, Attempt, Command, DropReason, NewEntry, SequenceRange};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::{IdChange, OriginChange, Queue, StreamChange};
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::{QueueId, Sequence, Time};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub(super) const HEADER_BYTES: usize = 32;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Header {
    /// The index of the entry that began the leader's epoch, or 0 if this entry begins one.
    pub(crate) epoch: u64,
    /// The entry's number in its epoch, from 1. In the first entry of an epoch, a value that its proposer
    /// recognises.
    pub(crate) number: u64,
    /// The version of the cluster metadata that the leader may have acted on.
    pub(crate) metadata_version: u64,
    /// All replicas have the entries before this index.
    pub(crate) retain_from: u64,
}

impl Header {
    pub(super) fn encode(self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let numbers = [self.epoch, self.number, self.metadata_version, self.retain_from];
        bytes.copy_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
        bytes
    }

    pub(crate) fn decode(data: &[u8]) -> Option<Header> {
        let mut fields = Fields(data);
        Some(Header {
            epoch: fields.long()?,
            number: fields.long()?,
            metadata_version: fields.long()?,
            retain_from: fields.long()?,
        })
    }

    /// An entry that has only this header.
    pub(crate) fn into_entry(self) -> Vec<u8> {
        [&self.encode()[..], &0_u64.to_le_bytes()].concat()
    }
}

/// An entry, split into its sections.
pub(super) struct Sections<'a> {
    pub(super) header: Header,
    /// The messages, each preceded by its length.
    messages: &'a [u8],
    /// The items, followed by their length.
    pub(super) tail: &'a [u8],
}

impl<'a> Sections<'a> {
    pub(super) fn of(data: &'a [u8]) -> Option<Sections<'a>> {
        let items = usize::try_from(u64::from_le_bytes(*data.last_chunk()?)).ok()?;
        let (front, tail) = data.split_at_checked(data.len().checked_sub(items.checked_add(8)?)?)?;
        Some(Sections { header: Header::decode(front)?, messages: front.get(HEADER_BYTES..)?, tail })
    }

    /// The messages in order. The last item is `None` if a length is wrong.
    ///
    /// Each length depends on the previous one, so a separate pass over a large entry would wait for one cache miss after
    /// another. Handle each message before taking the next.
    pub(super) fn messages(&self) -> impl Iterator<Item = Option<&'a [u8]>> {
        let mut rest = self.messages;
        std::iter::from_fn(move || {
            let mut unread = Some(std::mem::take(&mut rest)).filter(|rest| !rest.is_empty())?;
            Some(take_message(&mut unread).inspect(|_| rest = unread))
        })
    }

    pub(super) fn items(&self) -> Result<Vec<Item>, String> {
        let (mut rest, mut items) = (&self.tail[..self.tail.len() - 8], Vec::new());
        while !rest.is_empty() {
            items.push(
                decode_next(&mut rest)
                    .map_err(|error| format!("cannot decode an item of a group's log: {error}"))?,
            );
        }
        Ok(items)
    }
}

/// One attachment of a source to a leader. Later ones compare higher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Conversation {
    /// The group's first replica. It changes if a group loses all its replicas and is founded again.
    pub(crate) founder: u64,
    pub(crate) epoch: u64,
    pub(crate) serial: u64,
}

/// What a replica needs to create a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct QueueHead {
    pub(crate) host: Arc<str>,
    pub(crate) name: Arc<str>,
    pub(crate) settings: Arc<QueueSettings>,
}

impl QueueHead {
    pub(crate) fn empty_queue(&self, id: QueueId, readers: HeadReaders, now: Time) -> Queue {
        Queue::new(id, Arc::clone(&self.name), &self.settings, &self.settings.limits, readers, now)
    }
}

/// One change of a group. The names of variants and fields are part of the format.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Item {
    Create(QueueId, QueueHead),
    Command(QueueId, QueueCommand),
    /// The queue is deleted, and its messages are on their way to its alternate exchange.
    Emptying(QueueId),
    /// The cluster metadata no longer has this deleted queue.
    Forget(QueueId),
    /// Only entries with lower sequences may have been delivered.
    Horizon(QueueId, Sequence),
    /// The source's records up to `last` are executed. It has received the responses to those up to
    /// `acknowledged`.
    Progress {
        source: RunId,
        last: u64,
        acknowledged: u64,
    },
    /// A response that the source could not infer if it were lost, in the format of a link.
    Keep(RunId, Vec<u8>),
    /// The deliveries of this conversation, and of those that continue it, belong to the source.
    Attached(RunId, Conversation),
    /// The source holds no deliveries.
    Detached(RunId),
    /// The source's incarnation has ended.
    Ended(RunId),
    Transaction(TransactionItem),
}

pub(super) type Ranges = Vec<(u64, u64)>;

pub(super) fn stored_ranges(ids: &[SequenceRange]) -> Ranges {
    ids.iter().map(|range| (range.first.0, range.last.0)).collect()
}

pub(super) fn sequence_ranges(ranges: &[(u64, u64)]) -> Vec<SequenceRange> {
    ranges
        .iter()
        .map(|(first, last)| SequenceRange { first: Sequence(*first), last: Sequence(*last) })
        .collect()
}

/// A [`Command`] that has the number of its messages in place of the messages.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum QueueCommand {
    Enqueue(Sequence, usize),
    Remove(Ranges),
    Release(Ranges),
    Return(Ranges),
    Fail(Ranges),
    Redeliver(Sequence, u16),
    Delete,
    Part {
        transaction: u64,
        messages: usize,
        accepted: Ranges,
    },
    Commit(u64, Sequence),
    RollBack(u64),
    Suspect(Sequence),
    /// Takes one message.
    Annotate(Sequence),
    Retry(Ranges, Time),
    Activate {
        ids: Ranges,
        first: Sequence,
        at: Time,
        expires: Time,
    },
    Unschedule(Ranges),
    Origins(OriginChange),
    Ids(IdChange),
    Stream(StreamChange),
}

impl QueueCommand {
    /// Returns `None` for a change of limits. Only the leader acts on limits, and it takes them from the
    /// metadata.
    pub(crate) fn of(command: &Command<'_>) -> Option<QueueCommand> {
        Some(match *command {
            Command::Enqueue { first, entries } => QueueCommand::Enqueue(first, entries.len()),
            Command::Settle { ids, .. } | Command::Drop { ids, .. } => {
                QueueCommand::Remove(stored_ranges(ids))
            }
            Command::Requeue { ids, attempt: Attempt::None } => QueueCommand::Release(stored_ranges(ids)),
            Command::Requeue { ids, attempt: Attempt::Open } => QueueCommand::Return(stored_ranges(ids)),
            Command::Requeue { ids, attempt: Attempt::Failed } => QueueCommand::Fail(stored_ranges(ids)),
            Command::Redeliver { sequence, failures } => QueueCommand::Redeliver(sequence, failures),
            Command::Origins(change) => QueueCommand::Origins(change.clone()),
            Command::Ids(change) => QueueCommand::Ids(change.clone()),
            Command::Stream(change) => QueueCommand::Stream(change.clone()),
            Command::Annotate { sequence, .. } => QueueCommand::Annotate(sequence),
            Command::Delete => QueueCommand::Delete,
            Command::TxPart { transaction, entries, accepted } => {
                QueueCommand::Part { transaction, messages: entries.len(), accepted: stored_ranges(accepted) }
            }
            Command::TxCommit { transaction, first } => QueueCommand::Commit(transaction, first),
            Command::TxRollback { transaction } => QueueCommand::RollBack(transaction),
            Command::Suspect { below } => QueueCommand::Suspect(below),
            Command::Retry { ids, due } => QueueCommand::Retry(stored_ranges(ids), due),
            Command::Activate { ids, activation: Activation { first, at, expires } } => {
                QueueCommand::Activate { ids: stored_ranges(ids), first, at, expires }
            }
            Command::Unschedule { ids } => QueueCommand::Unschedule(stored_ranges(ids)),
            Command::Configure { .. } => return None,
        })
    }

    /// How many messages of the entry the command takes.
    pub(crate) fn messages(&self) -> usize {
        match self {
            QueueCommand::Enqueue(_, messages) | QueueCommand::Part { messages, .. } => *messages,
            QueueCommand::Annotate(_) => 1,
            _ => 0,
        }
    }

    /// Calls `apply` with the command and its messages.
    pub(crate) fn with(&self, entries: &[NewEntry<'_>], apply: impl FnOnce(&Command<'_>)) {
        match *self {
            QueueCommand::Enqueue(first, _) => apply(&Command::Enqueue { first, entries }),
            // The reason matters only to the statistics of the leader that decided.
            QueueCommand::Remove(ref ranges) => {
                apply(&Command::Drop { ids: &sequence_ranges(ranges), reason: DropReason::Purged })
            }
            QueueCommand::Release(ref ranges) => {
                apply(&Command::Requeue { ids: &sequence_ranges(ranges), attempt: Attempt::None })
            }
            QueueCommand::Return(ref ranges) => {
                apply(&Command::Requeue { ids: &sequence_ranges(ranges), attempt: Attempt::Open })
            }
            QueueCommand::Fail(ref ranges) => {
                apply(&Command::Requeue { ids: &sequence_ranges(ranges), attempt: Attempt::Failed })
            }
            QueueCommand::Redeliver(sequence, failures) => apply(&Command::Redeliver { sequence, failures }),
            QueueCommand::Origins(ref change) => apply(&Command::Origins(change)),
            QueueCommand::Ids(ref change) => apply(&Command::Ids(change)),
            QueueCommand::Stream(ref change) => apply(&Command::Stream(change)),
            QueueCommand::Annotate(sequence) => {
                if let [entry] = entries {
                    apply(&Command::Annotate { sequence, entry });
                }
            }
            QueueCommand::Delete => apply(&Command::Delete),
            QueueCommand::Part { transaction, ref accepted, .. } => {
                apply(&Command::TxPart { transaction, entries, accepted: &sequence_ranges(accepted) })
            }
            QueueCommand::Commit(transaction, first) => apply(&Command::TxCommit { transaction, first }),
            QueueCommand::RollBack(transaction) => apply(&Command::TxRollback { transaction }),
            QueueCommand::Suspect(below) => apply(&Command::Suspect { below }),
            QueueCommand::Retry(ref ids, due) => apply(&Command::Retry { ids: &sequence_ranges(ids), due }),
            QueueCommand::Activate { ref ids, first, at, expires } => apply(&Command::Activate {
                ids: &sequence_ranges(ids),
                activation: Activation { first, at, expires },
            }),
            QueueCommand::Unschedule(ref ids) => apply(&Command::Unschedule { ids: &sequence_ranges(ids) }),
        }
    }
}

/// Appends a message with its length, and with its body if that is `Here`.
pub(super) fn put_message(out: &mut Vec<u8>, entry: &NewEntry<'_>, body: BodyAt<'_>) {
    put_with_length(out, |out| match body {
        BodyAt::Here => message::encode_whole(out, entry),
        BodyAt::Parts(_) | BodyAt::Shared { .. } => message::encode(out, Sequence(0), 0, entry, body),
    });
}

/// Appends what `put` writes, preceded by its length.
#[inline]
pub(in crate::store) fn put_with_length(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; 8]);
    put(out);
    let length = (out.len() - start - 8) as u64;
    out[start..start + 8].copy_from_slice(&length.to_le_bytes());
}

/// Takes a length, and then that many bytes, from the front of `rest`.
pub(in crate::store) fn take_message<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut fields = Fields(rest);
    let length = usize::try_from(fields.long()?).ok()?;
    let message = fields.take(length)?;
    *rest = fields.0;
    Some(message)
}
