//! The commands that change the state of a queue, and the log that stores them.
//!
//! A queue decides what happens, and gives the [`Command`] for it to its [`CommandLog`]. The queue applies it
//! at once if the log says [`Apply::Now`]. Otherwise the owner of the log calls
//! [`crate::queue::Queue::apply`], for example after a Raft group has committed it. A command names entries
//! by sequence, and has absolute times. So applying it needs neither a clock nor the state of dispatch.

pub(crate) mod deduplication;
pub(crate) mod origins;
pub(crate) mod stored_ids;
pub(crate) mod stream;

use crate::ids::{QueueId, Sequence, Time};
use crate::message::{Message, MessageView};
use crate::settings::Limits;
use deduplication::IdChange;
use origins::OriginChange;
use std::sync::Arc;
use stream::StreamChange;

/// The entries from `first` to `last`, including both. Sequences in between may have no entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SequenceRange {
    /// The lowest sequence.
    pub first: Sequence,
    /// The highest sequence.
    pub last: Sequence,
}

impl SequenceRange {
    /// The range of one entry.
    #[must_use]
    pub fn one(sequence: Sequence) -> Self {
        SequenceRange { first: sequence, last: sequence }
    }
}

/// How many sequences the ranges span.
#[must_use]
pub(crate) fn count_of(ids: &[SequenceRange]) -> u64 {
    ids.iter().map(|range| range.last.0 - range.first.0 + 1).sum()
}

/// Each sequence of the ranges, in their order.
pub(crate) fn sequences_of(ids: &[SequenceRange]) -> impl Iterator<Item = Sequence> {
    ids.iter().flat_map(|range| range.first.0..=range.last.0).map(Sequence)
}

/// Add a sequence at the end. The last range grows if it ends just before.
#[inline]
pub fn push_sequence(ranges: &mut Vec<SequenceRange>, sequence: Sequence) {
    match ranges.last_mut() {
        Some(range) if range.last.0.checked_add(1) == Some(sequence.0) => range.last = sequence,
        _ => ranges.push(SequenceRange::one(sequence)),
    }
}

/// A message on its way into a queue.
#[derive(Clone, Copy, Debug)]
pub struct NewEntry<'a> {
    /// The message. If a body goes to several queues, the caller should share it ([`MessageView::shared`]);
    /// each queue still copies small ones. Names that are equal to those of the entry before should be the
    /// same slices, so that the queue need not compare them.
    pub message: MessageView<'a>,
    /// When the message expires; `Time(0)` is never. This is the publisher's time to live, counted from now
    /// or from the due time. The queue may lower it. A stream replaces it by the time of arrival.
    pub expires: Time,
    /// The earliest time of delivery. `Time(0)` is no delay.
    pub due: Time,
    /// The priority that the publisher gave. The queue fits it into its levels.
    pub priority: u8,
}

impl NewEntry<'_> {
    #[inline]
    pub(crate) fn is_delayed(&self) -> bool {
        self.due.0 != 0
    }

    /// Whether the message expired before `now`.
    #[inline]
    pub(crate) fn expired_before(&self, now: Time) -> bool {
        self.expires.0 != 0 && self.expires < now
    }
}

/// How an entry was settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Settled {
    /// A consumer has taken responsibility for the message.
    Accepted,
    /// A consumer rejected the message, and there is no dead-letter exchange.
    Rejected,
}

/// Why an entry was removed without being settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DropReason {
    /// The time to live ran out.
    Expired,
    /// A consumer rejected the message, and its dead-letter target queues have it.
    Rejected,
    /// The queue was over its limit.
    Displaced,
    /// The message was delivered too often.
    DeliveryLimit,
    /// A newer message has the same key (last-value queues).
    Replaced,
    /// The queue was purged.
    Purged,
    /// Another queue has the message.
    Moved,
    /// The store can no longer read the message.
    Unreadable,
    /// The store has found that no replica can read the message.
    Lost,
}

/// What a returned delivery means for its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Attempt {
    /// Nothing, because the message did not reach a consumer.
    None,
    /// A consumer may have worked on the message, so it is marked as redelivered.
    Open,
    /// The message is marked as redelivered, and the delivery counts as failed.
    Failed,
}

/// How delayed entries join their queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Activation {
    /// The new sequence of the first entry. Each named entry uses up one sequence, even if it is missing.
    pub first: Sequence,
    /// The time of the decision.
    pub at: Time,
    /// When the queue's time to live ends for these entries. `Time(0)` is never.
    pub expires: Time,
}

/// One change of a queue's state. The same commands in the same order give the same state.
#[derive(Clone, Copy, Debug)]
pub enum Command<'a> {
    /// Add entries. The first one gets sequence `first`, the others the next ones.
    Enqueue {
        /// The sequence of the first entry. A higher one is used if this was given before.
        first: Sequence,
        /// The entries in order.
        entries: &'a [NewEntry<'a>],
    },
    /// Settle entries, which removes them.
    Settle {
        /// The entries.
        ids: &'a [SequenceRange],
        /// How they were settled.
        outcome: Settled,
    },
    /// Make entries ready again that came back from consumers.
    Requeue {
        /// The entries.
        ids: &'a [SequenceRange],
        /// What happened to their deliveries.
        attempt: Attempt,
    },
    /// Mark an entry as redelivered, with this many failed deliveries. It continues an entry that was moved to the tail.
    Redeliver {
        /// The entry.
        sequence: Sequence,
        /// The number of failed deliveries.
        failures: u16,
    },
    /// Replace the message of an entry by one with other annotations. The entry keeps its place and its counts.
    Annotate {
        /// The entry.
        sequence: Sequence,
        /// The whole message, so that the store can go on reading it from a single record.
        entry: &'a NewEntry<'a>,
    },
    /// Remove entries that were not settled.
    Drop {
        /// The entries.
        ids: &'a [SequenceRange],
        /// Why they are removed.
        reason: DropReason,
    },
    /// Change the limits in force.
    Configure {
        /// The new limits, including those of a policy.
        limits: &'a Limits,
    },
    /// Change the generations of a bridge's source, or the origin ids that its target knows.
    Origins(&'a OriginChange),
    /// Change the ids by which the queue recognises repeated publishes.
    Ids(&'a IdChange),
    /// Change the stored offsets or the clock of a stream.
    Stream(&'a StreamChange),
    /// Delete the queue.
    Delete,
    /// Keep a transaction's part in this queue until the transaction ends.
    TxPart {
        /// The transaction.
        transaction: u64,
        /// Entries to enqueue.
        entries: &'a [NewEntry<'a>],
        /// Entries to settle as accepted.
        accepted: &'a [SequenceRange],
    },
    /// Do what the parts of a transaction say.
    TxCommit {
        /// The transaction.
        transaction: u64,
        /// The sequence of the transaction's first entry.
        first: Sequence,
    },
    /// Forget the parts of a transaction.
    TxRollback {
        /// The transaction.
        transaction: u64,
    },
    /// Mark entries as redelivered, because an earlier leader or process may have delivered them.
    Suspect {
        /// The entries have lower sequences.
        below: Sequence,
    },
    /// Count a failed delivery, and delay the entries until the next attempt.
    Retry {
        /// The entries.
        ids: &'a [SequenceRange],
        /// The time of the next attempt.
        due: Time,
    },
    /// Move delayed entries to the end of the queue, where they are ready.
    Activate {
        /// The entries, in their new order.
        ids: &'a [SequenceRange],
        /// Their new sequences and expiry.
        activation: Activation,
    },
    /// Remove delayed entries. `Drop` ignores them, because the range of a stored page may span some.
    Unschedule {
        /// The entries.
        ids: &'a [SequenceRange],
    },
}

/// When a recorded command is to be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Apply {
    /// The queue applies the command at once.
    Now,
    /// The owner of the log applies the command later, with [`crate::queue::Queue::apply`]. If it cannot apply
    /// all commands in their order, it calls [`crate::queue::Queue::resign`] first.
    Later,
}

/// Takes commands before they are applied.
pub trait CommandLog {
    /// Whether the log keeps commands. If not, a message that goes straight through a queue needs no command.
    #[inline]
    fn records(&self) -> bool {
        true
    }

    /// Whether another process may continue from this log without regarding the queue's messages as redelivered.
    #[inline]
    fn is_handed_over(&self) -> bool {
        false
    }

    /// The positions in the log that a crash could still lose.
    fn unsynced(&self) -> std::ops::Range<u64> {
        0..0
    }

    /// Take a command. The command is borrowed, so a log must encode or copy it.
    fn record(&mut self, queue: QueueId, command: &Command<'_>) -> Apply;

    /// Where the store has the messages of the last command: one position for each entry, 0 for a message
    /// that is not stored. Empty if none is stored. The queue asks for this if it applies the command at
    /// once.
    #[inline]
    fn positions(&self) -> &[u64] {
        &[]
    }
}

/// The log of a queue that is only in memory. It keeps nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoLog;

impl CommandLog for NoLog {
    #[inline]
    fn records(&self) -> bool {
        false
    }

    #[inline]
    fn record(&mut self, _queue: QueueId, _command: &Command<'_>) -> Apply {
        Apply::Now
    }
}

/// A [`NewEntry`] that owns its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedEntry {
    /// See [`NewEntry::message`].
    pub message: Arc<Message>,
    /// See [`NewEntry::expires`].
    pub expires: Time,
    /// See [`NewEntry::due`].
    pub due: Time,
    /// See [`NewEntry::priority`].
    pub priority: u8,
}

impl RecordedEntry {
    /// This entry as a [`NewEntry`].
    #[must_use]
    pub fn view(&self) -> NewEntry<'_> {
        NewEntry {
            message: Message::view(&self.message),
            expires: self.expires,
            due: self.due,
            priority: self.priority,
        }
    }
}

impl From<&NewEntry<'_>> for RecordedEntry {
    fn from(entry: &NewEntry<'_>) -> Self {
        RecordedEntry {
            message: entry.message.to_shared(),
            expires: entry.expires,
            due: entry.due,
            priority: entry.priority,
        }
    }
}

/// A [`Command`] that owns its contents, for logs in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "field for field the same as Command")]
pub enum RecordedCommand {
    /// See [`Command::Enqueue`].
    Enqueue { first: Sequence, entries: Vec<RecordedEntry> },
    /// See [`Command::Settle`].
    Settle { ids: Vec<SequenceRange>, outcome: Settled },
    /// See [`Command::Requeue`].
    Requeue { ids: Vec<SequenceRange>, attempt: Attempt },
    /// See [`Command::Redeliver`].
    Redeliver { sequence: Sequence, failures: u16 },
    /// See [`Command::Annotate`].
    Annotate { sequence: Sequence, entry: RecordedEntry },
    /// See [`Command::Drop`].
    Drop { ids: Vec<SequenceRange>, reason: DropReason },
    /// See [`Command::Configure`].
    Configure { limits: Box<Limits> },
    /// See [`Command::Origins`].
    Origins(OriginChange),
    /// See [`Command::Ids`].
    Ids(IdChange),
    /// See [`Command::Stream`].
    Stream(StreamChange),
    /// See [`Command::Delete`].
    Delete,
    /// See [`Command::TxPart`].
    TxPart { transaction: u64, entries: Vec<RecordedEntry>, accepted: Vec<SequenceRange> },
    /// See [`Command::TxCommit`].
    TxCommit { transaction: u64, first: Sequence },
    /// See [`Command::TxRollback`].
    TxRollback { transaction: u64 },
    /// See [`Command::Suspect`].
    Suspect { below: Sequence },
    /// See [`Command::Retry`].
    Retry { ids: Vec<SequenceRange>, due: Time },
    /// See [`Command::Activate`].
    Activate { ids: Vec<SequenceRange>, activation: Activation },
    /// See [`Command::Unschedule`].
    Unschedule { ids: Vec<SequenceRange> },
}

impl From<&Command<'_>> for RecordedCommand {
    fn from(command: &Command<'_>) -> Self {
        let own = |entries: &[NewEntry<'_>]| entries.iter().map(RecordedEntry::from).collect();
        match *command {
            Command::Enqueue { first, entries } => RecordedCommand::Enqueue { first, entries: own(entries) },
            Command::Settle { ids, outcome } => RecordedCommand::Settle { ids: ids.to_vec(), outcome },
            Command::Requeue { ids, attempt } => RecordedCommand::Requeue { ids: ids.to_vec(), attempt },
            Command::Drop { ids, reason } => RecordedCommand::Drop { ids: ids.to_vec(), reason },
            Command::Configure { limits } => RecordedCommand::Configure { limits: Box::new(limits.clone()) },
            Command::Suspect { below } => RecordedCommand::Suspect { below },
            Command::Retry { ids, due } => RecordedCommand::Retry { ids: ids.to_vec(), due },
            Command::Activate { ids, activation } => {
                RecordedCommand::Activate { ids: ids.to_vec(), activation }
            }
            Command::Unschedule { ids } => RecordedCommand::Unschedule { ids: ids.to_vec() },
            Command::Origins(change) => RecordedCommand::Origins(change.clone()),
            Command::Ids(change) => RecordedCommand::Ids(change.clone()),
            Command::Stream(change) => RecordedCommand::Stream(change.clone()),
            Command::Annotate { sequence, entry } => {
                RecordedCommand::Annotate { sequence, entry: entry.into() }
            }
            Command::Delete => RecordedCommand::Delete,
            Command::Redeliver { sequence, failures } => RecordedCommand::Redeliver { sequence, failures },
            Command::TxPart { transaction, entries, accepted } => {
                RecordedCommand::TxPart { transaction, entries: own(entries), accepted: accepted.to_vec() }
            }
            Command::TxCommit { transaction, first } => RecordedCommand::TxCommit { transaction, first },
            Command::TxRollback { transaction } => RecordedCommand::TxRollback { transaction },
        }
    }
}

impl RecordedCommand {
    /// Call `f` with this command as a [`Command`].
    pub fn with<R>(&self, f: impl FnOnce(&Command<'_>) -> R) -> R {
        match self {
            RecordedCommand::Enqueue { first, entries } => {
                let entries: Vec<_> = entries.iter().map(RecordedEntry::view).collect();
                f(&Command::Enqueue { first: *first, entries: &entries })
            }
            RecordedCommand::Settle { ids, outcome } => f(&Command::Settle { ids, outcome: *outcome }),
            RecordedCommand::Requeue { ids, attempt } => f(&Command::Requeue { ids, attempt: *attempt }),
            RecordedCommand::Drop { ids, reason } => f(&Command::Drop { ids, reason: *reason }),
            RecordedCommand::Configure { limits } => f(&Command::Configure { limits }),
            RecordedCommand::Suspect { below } => f(&Command::Suspect { below: *below }),
            RecordedCommand::Retry { ids, due } => f(&Command::Retry { ids, due: *due }),
            RecordedCommand::Activate { ids, activation } => {
                f(&Command::Activate { ids, activation: *activation })
            }
            RecordedCommand::Unschedule { ids } => f(&Command::Unschedule { ids }),
            RecordedCommand::Origins(change) => f(&Command::Origins(change)),
            RecordedCommand::Ids(change) => f(&Command::Ids(change)),
            RecordedCommand::Stream(change) => f(&Command::Stream(change)),
            RecordedCommand::Annotate { sequence, entry } => {
                f(&Command::Annotate { sequence: *sequence, entry: &entry.view() })
            }
            RecordedCommand::Delete => f(&Command::Delete),
            RecordedCommand::Redeliver { sequence, failures } => {
                f(&Command::Redeliver { sequence: *sequence, failures: *failures })
            }
            RecordedCommand::TxPart { transaction, entries, accepted } => {
                let entries: Vec<_> = entries.iter().map(RecordedEntry::view).collect();
                f(&Command::TxPart { transaction: *transaction, entries: &entries, accepted })
            }
            RecordedCommand::TxCommit { transaction, first } => {
                f(&Command::TxCommit { transaction: *transaction, first: *first })
            }
            RecordedCommand::TxRollback { transaction } => {
                f(&Command::TxRollback { transaction: *transaction })
            }
        }
    }
}
