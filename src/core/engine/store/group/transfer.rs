//! Copies a replica's state to another replica, in chunks. The receiver's state is an earlier one of the same
//! log, so it gets only the messages that it has missed, and shares the others with its old queues.
//!
//! A chunk is a sequence of [`Step`]s in MessagePack. Some are followed by messages, as in an entry of the
//! log.

use super::capture::QueueCapture;
use super::copied_bodies::CopiedBodies;
use super::entry::{Ranges, put_message, put_with_length, sequence_ranges, stored_ranges, take_message};
use super::state::GroupState;
use crate::model::{decode, decode_next, encode_named, write_named};
use crate::runtime::Runtime;
use crate::store::records::entries::{decode_page, encode_page};
use crate::store::records::message::{BodyAt, StoredMessage};
use crate::store::{Log, Store, message_records};
use bytes::Bytes;
use fairlead_journal::{KeptSegments, Position, Purpose, ReadError, with_padding};
use fairlead_kernel::command::Command;
use fairlead_kernel::queue::{IdChange, OriginChange, Queue, SavedEntry, SavedMessage, StreamChange};
use fairlead_kernel::{QueueId, Sequence};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

const CHUNK_BYTES: usize = 1 << 20;
/// A snapshot of at most this size may use the last part of the journal's reserve.
const TINY_BYTES: usize = 64 << 10;
/// What an entry counts towards a chunk besides its message.
const ENTRY_BYTES: usize = 64;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Step {
    State(Box<GroupState>),
    /// The following steps are about this queue, which has this next sequence.
    Queue(QueueId, Sequence),
    /// Followed by the length of a page of entries, the page, and the messages that the receiver lacks.
    Entries,
    /// A part of an open transaction. Followed by that many messages.
    Part {
        transaction: u64,
        accepted: Ranges,
        messages: usize,
    },
    End,
    /// The queue's origin ids.
    Origins(OriginChange),
    /// Some of the queue's deduplication ids.
    Ids(IdChange),
    /// The stored offsets of a stream.
    Stream(StreamChange),
}

/// Why a transfer has ended early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    /// This node cannot read its own replica.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
    #[error("{0}")]
    Failed(String),
}

impl From<&str> for TransferError {
    fn from(reason: &str) -> Self {
        TransferError::Failed(reason.to_owned())
    }
}

/// Produces the chunks of a snapshot.
pub(crate) struct SnapshotWriter {
    store: Arc<Store>,
    _segments: KeptSegments,
    /// The receiver's next sequence in each of its queues.
    inventory: BTreeMap<QueueId, Sequence>,
    state: Option<GroupState>,
    queues: VecDeque<QueueCapture>,
    current: Option<QueueCapture>,
    has_ended: bool,
}

fn put(out: &mut Vec<u8>, step: &Step) {
    write_named(out, step);
}

impl SnapshotWriter {
    /// `capture` is called once the journal keeps its segments.
    pub(crate) fn new(
        store: &Arc<Store>,
        inventory: &[u8],
        capture: impl FnOnce() -> (GroupState, Vec<QueueCapture>),
    ) -> Result<SnapshotWriter, String> {
        let inventory =
            decode(inventory).map_err(|error| format!("cannot decode a replica's inventory: {error}"))?;
        let segments = store.journal.keep_segments();
        let (state, queues) = capture();
        Ok(SnapshotWriter {
            store: Arc::clone(store),
            _segments: segments,
            inventory,
            state: Some(state),
            queues: queues.into(),
            current: None,
            has_ended: false,
        })
    }

    /// The next chunk, or `None` after the last. This blocks.
    pub(crate) fn next_chunk(&mut self) -> Result<Option<Bytes>, TransferError> {
        if self.store.room_for(Purpose::Move) == 0 {
            return Err("the sender's disk is full, and it reclaims no space during a transfer".into());
        }
        let mut out = Vec::new();
        self.state.take().into_iter().for_each(|state| put(&mut out, &Step::State(state.into())));
        while out.len() < CHUNK_BYTES && !self.has_ended {
            if let Some(mut queue) = self.current.take() {
                let has_more = self.put_entries(&mut out, &mut queue)?
                    || put_part(&mut out, &mut queue)
                    || queue.ids.pop_front().map(|ids| put(&mut out, &Step::Ids(ids))).is_some();
                if let Some(saved) = queue.origins.take_if(|_| !has_more) {
                    put(&mut out, &Step::Origins(saved));
                }
                if let Some(saved) = queue.stream.take_if(|_| !has_more) {
                    put(&mut out, &Step::Stream(saved));
                }
                self.current = has_more.then_some(queue);
            } else {
                self.current = self.queues.pop_front();
                self.has_ended = self.current.is_none();
                put(
                    &mut out,
                    &self.current.as_ref().map_or(Step::End, |queue| Step::Queue(queue.id, queue.next)),
                );
            }
        }
        Ok((!out.is_empty()).then(|| out.into()))
    }

    /// Returns false if the queue has no more entries.
    fn put_entries(&self, out: &mut Vec<u8>, queue: &mut QueueCapture) -> Result<bool, TransferError> {
        let lacks_from = self.inventory.get(&queue.id).copied().unwrap_or(Sequence(0));
        let (mut entries, mut positions, mut bytes) = (Vec::new(), Vec::new(), out.len());
        while bytes < CHUNK_BYTES
            && let Some(entry) = queue.next_entry(&self.store)?
        {
            bytes += ENTRY_BYTES;
            if let (true, SavedMessage::Stored { length }) = (entry.sequence >= lacks_from, &entry.message) {
                positions.push(entry.position);
                bytes += *length as usize;
            }
            entries.push(SavedEntry { position: 0, ..entry });
        }
        if entries.is_empty() {
            return Ok(false);
        }
        put(out, &Step::Entries);
        put_with_length(out, |out| out.extend(encode_page(&entries, &HashMap::new())));
        let mut result = Ok(true);
        self.store.visit_messages(positions, |_, read| match read {
            Ok((message, body)) => put_with_length(out, |out| message.encode_whole(out, Sequence(0), body)),
            Err(error) => result = Err(error.into()),
        });
        result
    }
}

/// Returns false if the queue has no more open transactions.
fn put_part(out: &mut Vec<u8>, queue: &mut QueueCapture) -> bool {
    let Some((transaction, part)) = queue.transactions.pop() else { return false };
    let accepted = stored_ranges(&part.accepted);
    put(out, &Step::Part { transaction, accepted, messages: part.entries.len() });
    part.entries.iter().for_each(|entry| put_message(out, &entry.view(), BodyAt::Here));
    true
}

/// Builds new queues from the chunks of a snapshot. A restart ignores their records unless a checkpoint names
/// them.
pub(crate) struct SnapshotReader {
    store: Arc<Store>,
    _segments: KeptSegments,
    /// The queues that the replica had when the transfer began.
    old: BTreeMap<QueueId, QueueCapture>,
    state: Option<GroupState>,
    /// The last one is being received.
    queues: Vec<(Queue, Log)>,
    bodies: CopiedBodies,
    /// Whether the last chunk was refused for lack of disk space.
    lacks_room: bool,
    has_ended: bool,
}

const MALFORMED: &str = "a chunk of a snapshot is malformed";

impl SnapshotReader {
    /// `capture` is called once the journal keeps its segments.
    pub(crate) fn new(store: &Arc<Store>, capture: impl FnOnce() -> Vec<QueueCapture>) -> SnapshotReader {
        let segments = store.journal.keep_segments();
        let old = capture().into_iter().map(|queue| (queue.id, queue)).collect();
        SnapshotReader {
            store: Arc::clone(store),
            _segments: segments,
            old,
            state: None,
            queues: Vec::new(),
            bodies: CopiedBodies::default(),
            lacks_room: false,
            has_ended: false,
        }
    }

    pub(crate) fn inventory(&self) -> Bytes {
        encode_named(&self.old.values().map(|queue| (queue.id, queue.next)).collect::<BTreeMap<_, _>>())
            .into()
    }

    /// Whether the disk is full, and the replica's old state takes a part of it.
    pub(crate) fn competes_with_old_state(&self) -> bool {
        self.lacks_room && !self.old.is_empty()
    }

    /// Stores a chunk. This blocks. Returns the position of the journal's last record.
    pub(crate) fn receive(&mut self, mut chunk: &[u8], runtime: &Runtime) -> Result<Position, TransferError> {
        // A snapshot that is shorter than a chunk ends at once, and may be what frees the disk.
        let is_short = self.state.is_none() && chunk.len() < CHUNK_BYTES;
        let (mut claim, purpose) =
            (self.store.claim(), if is_short { Purpose::Release } else { Purpose::Move });
        self.lacks_room =
            !claim.add(with_padding(chunk.len() as u64), purpose) && (!is_short || chunk.len() > TINY_BYTES);
        if self.lacks_room {
            return Err("the receiver's disk is full".into());
        }
        while !chunk.is_empty() {
            match decode_next(&mut chunk)
                .map_err(|error| TransferError::Failed(format!("{MALFORMED}: {error}")))?
            {
                Step::State(state) => self.state = Some(*state),
                Step::Queue(id, next) => {
                    let head =
                        &self.state.as_ref().and_then(|state| state.queues.get(&id)).ok_or(MALFORMED)?.head;
                    let mut queue = head.empty_queue(id, *runtime.readers(), runtime.clock().now());
                    queue.state_mut().restore_next(next);
                    let mut log = Log::new(&self.store, &queue);
                    log.journaled_mut().into_iter().for_each(|journaled| journaled.changed = true);
                    self.queues.push((queue, log));
                }
                Step::Entries => self.receive_entries(&mut chunk, runtime)?,
                Step::Part { transaction, accepted, messages } => {
                    self.receive_part(&mut chunk, (transaction, &accepted), messages)?
                }
                Step::Origins(saved) => {
                    self.queues.last_mut().ok_or(MALFORMED)?.0.apply(&Command::Origins(&saved), &[])
                }
                Step::Ids(saved) => {
                    self.queues.last_mut().ok_or(MALFORMED)?.0.apply(&Command::Ids(&saved), &[])
                }
                Step::Stream(saved) => {
                    self.queues.last_mut().ok_or(MALFORMED)?.0.apply(&Command::Stream(&saved), &[])
                }
                Step::End => self.has_ended = true,
            }
        }
        Ok(self.store.last_appended())
    }

    fn receive_entries(&mut self, chunk: &mut &[u8], runtime: &Runtime) -> Result<(), TransferError> {
        let page = take_message(chunk).and_then(|page| decode_page(page, 0)).ok_or(MALFORMED)?;
        let (queue, log) = self.queues.last_mut().ok_or(MALFORMED)?;
        let mut old = self.old.get_mut(&queue.id());
        log.before_step(queue, runtime.memory());
        for entry in page.entries {
            let (position, parts) = if let Some(old) = old.as_mut().filter(|old| entry.sequence < old.next) {
                share_message(&self.store, old, entry.sequence)?
            } else {
                let bytes = take_message(chunk).ok_or(MALFORMED)?;
                store_message(&self.store, &mut self.bodies, queue.id(), bytes)?.1
            };
            log.journaled_mut().into_iter().for_each(|journaled| journaled.add(position, parts.clone()));
            queue.restore_entry(&SavedEntry { position, ..entry });
            log.after_step(queue);
        }
        Ok(())
    }

    fn receive_part(
        &mut self,
        chunk: &mut &[u8],
        (transaction, accepted): (u64, &[(u64, u64)]),
        messages: usize,
    ) -> Result<(), TransferError> {
        let (queue, log) = self.queues.last_mut().ok_or(MALFORMED)?;
        for _ in 0..messages {
            let (message, (position, parts)) = store_message(
                &self.store,
                &mut self.bodies,
                queue.id(),
                take_message(chunk).ok_or(MALFORMED)?,
            )?;
            log.journaled_mut().into_iter().for_each(|journaled| journaled.add(position, parts.clone()));
            queue.apply(
                &Command::TxPart { transaction, entries: &[message.entry(&[])], accepted: &[] },
                &[position],
            );
        }
        let accepted = sequence_ranges(accepted);
        log.apply_committed(
            queue,
            &Command::TxPart { transaction, entries: &[], accepted: &accepted },
            (&[], &HashMap::new()),
        )
        .map_err(TransferError::Failed)
    }

    /// The received state and its queues. `None` if the snapshot is incomplete.
    pub(crate) fn finish(mut self) -> Option<(GroupState, Vec<(Queue, Log)>)> {
        let state =
            self.state.take().filter(|state| self.has_ended && state.queues.len() == self.queues.len())?;
        Some((state, std::mem::take(&mut self.queues)))
    }
}

impl Drop for SnapshotReader {
    fn drop(&mut self) {
        for (mut queue, mut log) in self.queues.drain(..) {
            queue.apply(&Command::Delete, &[]);
            log.after_step(&mut queue);
        }
    }
}

/// The position of a message, and those of its body if that is stored apart.
pub(super) type Records = (u64, Box<[u64]>);

pub(super) fn store_message<'a>(
    store: &Store,
    bodies: &mut CopiedBodies,
    queue: QueueId,
    bytes: &'a [u8],
) -> Result<(StoredMessage<'a>, Records), TransferError> {
    let message = StoredMessage::decode(bytes).filter(|message| message.parts.is_empty()).ok_or(MALFORMED)?;
    let records = bodies.append(store, queue, &message, bytes);
    if records.0 == 0 { Err("the journal is closed".into()) } else { Ok((message, records)) }
}

/// Refers to the records that an old queue has of a message.
fn share_message(
    store: &Store,
    old: &mut QueueCapture,
    sequence: Sequence,
) -> Result<Records, TransferError> {
    while let Some(entry) = old.next_entry(store)?.filter(|entry| entry.sequence <= sequence) {
        if entry.sequence == sequence
            && store.refer_to(&message_records(entry.position, &old.parts).collect::<Vec<_>>())
        {
            return Ok((entry.position, old.parts.remove(&entry.position).unwrap_or_default()));
        }
    }
    Err("the receiver has moved or removed a message during the transfer".into())
}
