//! The copy of one queue: the owner node turns its entries and their changes into commands, and the leader of the
//! group gives these commands to the copy.

use crate::cluster::link::departures::as_publish;
use crate::cluster::link::peer::Peer;
use crate::cluster::settings::MAX_ENTRY_BODIES;
use crate::cluster::wire::calls::{Call, CopyStep, Returned};
use crate::cluster::wire::{Reader, unreadable};
use crate::queue::QueueCell;
use crate::runtime::run_blocking;
use crate::services::Services;
use crate::store::Store;
use crate::store::group::QueueCommand;
use fairlead_cluster_api::Unreadable;
use fairlead_kernel::command::{Attempt, Command, RecordedCommand, RecordedEntry, push_sequence};
use fairlead_kernel::effect::Fetch;
use fairlead_kernel::queue::{Backlog, SavedEntry, SavedMessage, StoredRun, Uncopied};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{Message, QueueId, Refusal, Sequence, SessionId, Time};
use std::sync::Arc;

/// A message may be removed or relocated while it is being read, so only this many failures in a row end a move.
const READ_ATTEMPTS: u32 = 10;

/// The most entries in one command. A replica writes at most one page per command, and no page is shorter.
const ENTRIES_PER_COMMAND: usize = 16;

/// The most entries in a shipment that includes delayed entries from disk.
const RUN_ENTRIES: usize = 4096;

/// A step with its messages.
pub(super) struct Shipment {
    step: CopyStep,
    entries: Vec<RecordedEntry>,
    /// Whether the copy has all entries afterwards.
    pub(super) is_complete: bool,
}

/// The owner node's side of a copy.
pub(super) struct QueueCopy {
    pub(super) source: Arc<QueueCell>,
    pub(super) target: QueueId,
    /// The number of messages that were sent.
    pub(super) copied: u64,
    /// All entries with lower sequences were sent.
    next: Sequence,
    /// The deduplication ids of all lower sequences were sent.
    next_id: Sequence,
    /// Whether all entries so far are marked as redelivered, as they are after a crash. One command marks them in the
    /// copy, because commands that name them would load all the copy's pages.
    are_all_flagged: bool,
    failed_reads: u32,
    /// The last page of a run of delayed entries that has nothing left to send.
    sent_run: Option<(u64, Time)>,
}

impl Drop for QueueCopy {
    fn drop(&mut self) {
        self.source.with_log(|queue, _| queue.collect_changes(false));
    }
}

impl QueueCopy {
    pub(super) fn begin(source: Arc<QueueCell>, target: QueueId) -> QueueCopy {
        source.with_log(|queue, _| queue.collect_changes(true));
        QueueCopy {
            source,
            target,
            copied: 0,
            next: Sequence(1),
            next_id: Sequence(0),
            are_all_flagged: true,
            failed_reads: 0,
            sent_run: None,
        }
    }

    /// Takes the changes since the last call, and about `max_bytes` of further entries. With `is_last`, a complete
    /// shipment also has what the copy needs to replace the queue. This may block.
    ///
    /// # Errors
    /// The queue cannot be copied, for this reason.
    pub(super) fn next_shipment(
        &mut self,
        store: &Store,
        max_bytes: u64,
        is_last: bool,
    ) -> Result<Shipment, String> {
        let (mut changes, (uncopied, run), backlog, end, busy, (origins, stream), ids) =
            self.source.with_log(|queue, _| {
                let busy = if is_last { queue.contents().busy_entries() } else { Vec::new() };
                let uncopied = queue.uncopied(self.next, max_bytes);
                let run = match queue.contents().run_from(self.next) {
                    Some(run) if run.pages.last() == self.sent_run.as_ref() => {
                        queue.contents().run_from(Sequence(run.last.0 + 1))
                    }
                    run => run,
                };
                // The ids follow the entries, one portion in each shipment.
                let is_end = matches!(uncopied, Ok(Uncopied::Entries { is_end: true, .. })) && run.is_none();
                let ids = is_end.then(|| queue.deduplication().saved_ids_from(self.next_id)).flatten();
                let ids =
                    ids.map(|(ids, next)| (ids, next, queue.deduplication().saved_ids_from(next).is_some()));
                (
                    queue.take_changes(),
                    (uncopied, run),
                    queue.state().backlog(),
                    queue.next_sequence(),
                    busy,
                    if is_last {
                        (queue.origins().saved_origins(), queue.saved_stream())
                    } else {
                        (None, None)
                    },
                    ids,
                )
            });
        let uncopied = uncopied.map_err(|_| "the queue was deleted")?;
        // The changes come first, because the entries already show their effects.
        changes
            .retain(|it| !matches!(it, RecordedCommand::Annotate { sequence, .. } if *sequence >= self.next));
        let commands = changes.iter().filter_map(|change| change.with(QueueCommand::of)).collect();
        let step = CopyStep { target: self.target, from: self.next, commands };
        let annotated = changes.into_iter().filter_map(|change| match change {
            RecordedCommand::Annotate { entry, .. } => Some(entry),
            _ => None,
        });
        let mut shipment = Shipment { step, entries: annotated.collect(), is_complete: false };
        let Some((entries, mut is_end)) = self.read(store, (uncopied, run), max_bytes) else {
            self.failed_reads += 1;
            let may_retry = self.failed_reads < READ_ATTEMPTS;
            return may_retry
                .then_some(shipment)
                .ok_or_else(|| "a message cannot be read from disk".to_owned());
        };
        self.failed_reads = 0;
        self.add_entries(&mut shipment, entries, backlog)?;
        if let Some((ids, next, has_more)) = ids {
            shipment.add(&Command::Ids(&ids));
            (self.next_id, is_end) = (next, !has_more);
        }
        shipment.is_complete = is_end;
        if is_end && is_last {
            self.end_flagged_entries(&mut shipment);
            // The copy must not use the sequences of consumed messages again.
            shipment.step.commands.push(QueueCommand::Enqueue(end, 0));
            self.next = end;
            shipment.add(&Command::Requeue { ids: &busy, attempt: Attempt::Open });
            shipment.step.commands.extend(origins.map(QueueCommand::Origins));
            shipment.step.commands.extend(stream.map(QueueCommand::Stream));
        }
        Ok(shipment)
    }

    /// The entries with their messages, and whether they are the last. `None` if something cannot be read.
    fn read(
        &mut self,
        store: &Store,
        (uncopied, run): (Uncopied, Option<StoredRun>),
        max_bytes: u64,
    ) -> Option<(Vec<SavedEntry>, bool)> {
        let (mut entries, mut is_end) = match uncopied {
            Uncopied::Entries { entries, is_end } => (entries, is_end),
            Uncopied::Page { position, redelivered, delayed, through } => {
                let (mut entries, mut bytes) = (run_blocking(|| store.read_page(position)).ok()?.entries, 0);
                entries.iter_mut().for_each(|entry| entry.redelivered |= redelivered);
                entries.extend(delayed);
                entries.sort_by_key(|entry| entry.sequence);
                entries.retain(|entry| {
                    let is_taken = (self.next..=through).contains(&entry.sequence) && bytes < max_bytes;
                    bytes += if is_taken { body_bytes(entry) } else { 0 };
                    is_taken
                });
                (entries, false)
            }
        };
        if let Some(run) = run {
            self.add_run(store, &run, (&mut entries, is_end), max_bytes)?;
            is_end = false;
        }
        let fetches: Vec<_> = entries.iter().filter_map(fetch_of).collect();
        if !fetches.is_empty() {
            run_blocking(|| {
                store.read_messages((self.source.host.name(), &self.source.name), &fetches, |messages| {
                    for (sequence, message) in messages {
                        if let Ok(index) = entries.binary_search_by_key(sequence, |entry| entry.sequence) {
                            entries[index].message = SavedMessage::Here(message.to_shared());
                        }
                    }
                })
            });
        }
        entries.iter().all(|entry| fetch_of(entry).is_none()).then_some((entries, is_end))
    }

    /// Adds the delayed entries of a run to the next `entries`, as far as both are complete. `is_end` says that the
    /// queue has no later entries outside runs.
    fn add_run(
        &mut self,
        store: &Store,
        run: &StoredRun,
        (entries, is_end): (&mut Vec<SavedEntry>, bool),
        max_bytes: u64,
    ) -> Option<()> {
        let through = if is_end {
            run.last
        } else {
            entries.last().map_or(Sequence(0), |last| last.sequence.min(run.last))
        };
        if through < run.first {
            return Some(());
        }
        let mut stored = run_blocking(|| store.read_run(run)).ok()?.entries;
        stored.retain(|entry| entry.sequence >= self.next);
        if stored.is_empty() {
            self.sent_run = run.pages.last().copied();
        }
        entries.append(&mut stored);
        entries.sort_by_key(|entry| entry.sequence);
        let mut bytes = 0;
        let fitting = entries.iter().take(RUN_ENTRIES).take_while(|entry| {
            let fits = entry.sequence <= through && bytes < max_bytes;
            bytes += body_bytes(entry);
            fits
        });
        entries.truncate(fitting.count());
        Some(())
    }

    fn add_entries(
        &mut self,
        shipment: &mut Shipment,
        entries: Vec<SavedEntry>,
        backlog: Option<Backlog>,
    ) -> Result<(), String> {
        let mut flagged = Vec::new();
        for entry in entries {
            let expires = backlog.map_or(entry.expires, |backlog| backlog.expiry_of(&entry));
            let SavedEntry { sequence, priority, message: SavedMessage::Here(message), .. } = entry else {
                continue;
            };
            // See `Queue::replay`.
            let (expires, due) =
                if self.source.is_stream() { (Time(0), expires) } else { (expires, entry.due) };
            let recorded = RecordedEntry { message, expires, due, priority };
            if recorded.view().message.body.len() > MAX_ENTRY_BODIES {
                return Err(format!(
                    "a message has more than the {MAX_ENTRY_BODIES} bytes that a replicated queue takes"
                ));
            }
            // `Suspect` and `Requeue` neither set a count nor reach a delayed entry.
            let is_marked_alone = entry.delivery_count > 0 || entry.due.0 != 0;
            if !entry.redelivered && !is_marked_alone {
                self.end_flagged_entries(shipment);
            } else if !is_marked_alone && !self.are_all_flagged {
                push_sequence(&mut flagged, sequence);
            }
            match shipment.step.commands.last_mut() {
                Some(QueueCommand::Enqueue(_, count))
                    if sequence == self.next && *count < ENTRIES_PER_COMMAND =>
                {
                    *count += 1
                }
                _ => shipment.step.commands.push(QueueCommand::Enqueue(sequence, 1)),
            }
            if entry.redelivered && is_marked_alone {
                shipment.step.commands.push(QueueCommand::Redeliver(sequence, entry.delivery_count));
            }
            shipment.entries.push(recorded);
            (self.next, self.copied) = (Sequence(sequence.0 + 1), self.copied + 1);
        }
        if !flagged.is_empty() {
            shipment.add(&Command::Requeue { ids: &flagged, attempt: Attempt::Open });
        }
        Ok(())
    }

    fn end_flagged_entries(&mut self, shipment: &mut Shipment) {
        if std::mem::take(&mut self.are_all_flagged) && self.copied > 0 {
            shipment.add(&Command::Suspect { below: self.next });
        }
    }
}

/// What the store has to read for an entry, unless its message is in memory.
fn fetch_of(entry: &SavedEntry) -> Option<Fetch> {
    let SavedMessage::Stored { length } = entry.message else { return None };
    Some(Fetch { sequence: entry.sequence, position: entry.position, length })
}

fn body_bytes(entry: &SavedEntry) -> u64 {
    match &entry.message {
        SavedMessage::Here(message) => Message::view(message).body.len() as u64,
        SavedMessage::Stored { length } => u64::from(*length),
    }
}

impl Shipment {
    fn add(&mut self, command: &Command<'_>) {
        self.step.commands.extend(QueueCommand::of(command));
    }

    pub(super) fn has_messages(&self) -> bool {
        !self.entries.is_empty()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.entries.iter().map(|entry| entry.view().message.content_bytes() as u64).sum()
    }

    /// Sends the step now, unless it is empty. The future ends when the group has committed it.
    pub(super) fn send(
        self,
        group: &Peer,
        now: Time,
    ) -> Option<impl Future<Output = Result<Returned, Refusal>> + use<>> {
        let publishes: Vec<_> = self.entries.iter().map(|entry| as_publish(&entry.view(), now)).collect();
        (!self.step.commands.is_empty()).then(|| group.call_with(Call::Copy(self.step.into()), &publishes))
    }
}

/// Gives the commands to a copy that this node leads.
pub(crate) fn execute_copy(
    step: &CopyStep,
    services: &Services,
    messages: Reader<'_>,
    now: Time,
) -> Result<Result<(), Refusal>, Unreadable> {
    messages.publishes(SessionId(0), false, |publishes| {
        let entries: Vec<_> = publishes.iter().map(|publish| publish.entry(now)).collect();
        let mut rest = &entries[..];
        let commands: Vec<_> = step
            .commands
            .iter()
            .map(|command| Some((command, rest.split_off(..command.messages())?)))
            .collect::<Option<_>>()
            .ok_or_else(|| unreadable("a copied queue lacks a message"))?;
        let is_done = services.queues().led().get(step.target).is_some_and(|cell| {
            services.queues().step(&cell, now, |q| {
                let mut fits = q.queue.next_sequence() == step.from;
                for (command, entries) in commands {
                    command.with(entries, |it| fits = fits && q.queue.replay(it, &mut q.turn).is_ok());
                }
                fits
            })
        });
        Ok(if is_done { Ok(()) } else { Err(Unavailable::Moving.into()) })
    })?
}
