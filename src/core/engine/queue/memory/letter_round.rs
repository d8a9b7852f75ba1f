//! Chooses the dead letters of one round. Each letter is routed first, because its size on disk depends on its targets.
//! A letter that does not fit waits at the front of its queue's list, with all letters after it.

use super::departing::DepartingLetter;
use crate::queue::cell::{LockedQueue, QueueCell};
use crate::queue::dead_letters::{QueuedDeadLetter, Route};
use crate::queue::scratch::Scratch;
use crate::queue::{Queues, is_due_retry, is_retry, requeue_retries};
use crate::store::SHARE_FROM;
use fairlead_journal::Claim;
use fairlead_kernel::effect::DeadLetter;
use fairlead_kernel::message::{DeathReason, Message};
use fairlead_kernel::queue::{READ_AHEAD, RebuiltLetter};
use fairlead_kernel::{Sequence, Time};
use std::collections::VecDeque;
use std::sync::Arc;

/// A round ends after this many copies, except that each source may send one letter.
const MAX_COPIES: usize = 65_536;
/// The bytes of a dead letter's record besides its message, including its history.
const RECORD_BYTES: usize = 256;

#[derive(Default)]
struct Round {
    letters: Vec<QueuedDeadLetter>,
    routes: Vec<Route>,
    /// `None` without a journal.
    claim: Option<Claim>,
}

/// The bytes that a message with a body of this length adds to a journal when it reaches that many queues at once.
pub(crate) fn disk_bytes(message: &Message, body: usize, queues: usize) -> u64 {
    let record = RECORD_BYTES + message.exchange.len() + message.routing_key.len() + message.head.len();
    let bodies = if body < SHARE_FROM { queues } else { queues.min(1) };
    let bytes = record as u64 * queues as u64 + body as u64 * bodies as u64;
    // The end of a segment stays unused if the next record does not fit there.
    bytes + bytes / 8
}

impl Queues {
    /// Sends at most `most` dead letters of each source. Sources that may have more are asked again in the next round, or
    /// by the timer task if they have to wait. Returns true if letters wait and none was sent.
    pub(in crate::queue) fn send_round(
        &self,
        sources: Vec<Arc<QueueCell>>,
        most: usize,
        scratch: &mut Scratch,
        now: Time,
    ) -> bool {
        let mut round = Round { claim: self.store.as_ref().map(|store| store.claim()), ..Round::default() };
        let (max_copies, mut waiting) = (MAX_COPIES / sources.len().max(1), Vec::new());

        for source in sources {
            let Some(mut taken) = source.with_letters(|letters, _| letters.take(&self.runtime, most)) else {
                continue;
            };
            let count = taken.letters.len();
            let waits = !self.fill_round(&mut round, (&source, &mut taken.letters), max_copies, scratch, now);
            if taken.letters.len() < count {
                taken.stall.reset();
            } else {
                taken.stall.note_wait(now);
            }
            let is_stalled = taken.stall.take_if_due(now);
            if !taken.letters.is_empty() {
                source.with_letters(|letters, queue| letters.put_back(&self.runtime, queue, taken));
            }
            if waits {
                self.let_letters_wait(&source);
            }
            if is_stalled {
                self.requeue_stalled_retries(&source, scratch, now);
            }
            if waits { &mut waiting } else { &mut scratch.dead_letter_queues }.push(source);
        }
        self.send_dead_letters(&round.letters, round.routes, scratch, now);
        if waiting.is_empty() {
            return false;
        }
        self.dead_letter_queues.lock().extend(waiting);
        self.runtime.janitor().wake();
        round.letters.is_empty()
    }

    fn let_letters_wait(&self, source: &QueueCell) {
        if source.with_letters(|letters, queue| letters.begin_waiting(&self.runtime, queue)) {
            // This counts the queue's memory again.
            source.shrink(&self.runtime, |_, _, _| ());
        }
    }

    /// Frees the memory of the letters that wait for memory.
    pub(in crate::queue) fn unload_letters_if_held_back(&self) {
        if self.runtime.memory().holds_back_letters() {
            let sources: Vec<_> = self.dead_letter_queues.lock().iter().cloned().collect();
            sources.iter().for_each(|source| self.let_letters_wait(source));
        }
    }

    /// Drops the letters that wait for disk space or memory, and returns their number.
    pub(in crate::queue) fn purge_waiting_letters(
        &self,
        source: &Arc<QueueCell>,
        scratch: &mut Scratch,
        now: Time,
    ) -> u64 {
        let taken = source.with_letters(|letters, _| {
            letters.are_waiting().then(|| letters.take(&self.runtime, usize::MAX))
        });
        let Some(mut taken) = taken.flatten() else { return 0 };
        let sequences: Vec<_> = taken.letters.iter().filter_map(|it| it.letter.sequence).collect();
        // A publish that the queue has refused was never one of its messages.
        taken.letters.retain(|it| it.letter.sequence.is_none());
        source.with_letters(|letters, queue| letters.put_back(&self.runtime, queue, taken));
        source.enter(self, scratch, now, |q| q.queue.purge_letters(&sequences, &mut q.turn)).unwrap_or(0)
    }

    /// Returns the waiting letters that are bound for a retry queue to their source.
    #[cold]
    fn requeue_stalled_retries(&self, source: &Arc<QueueCell>, scratch: &mut Scratch, now: Time) {
        let Some(mut taken) = source.with_letters(|letters, _| letters.take(&self.runtime, usize::MAX))
        else {
            return;
        };
        let mut requeued = Vec::new();
        taken.letters.retain(|DepartingLetter { letter, .. }| {
            let sequence = letter.sequence.filter(|_| {
                letter.taken_by.as_ref().is_none_or(Vec::is_empty)
                    && is_retry(
                        source,
                        letter.reason,
                        &self.dead_letter_route(source, letter, scratch).targets,
                    )
            });
            requeued.extend(sequence);
            sequence.is_none()
        });
        source.with_letters(|letters, queue| letters.put_back(&self.runtime, queue, taken));
        if !requeued.is_empty() {
            requeue_retries(self, source, &requeued, scratch, now);
        }
    }

    /// Moves the first letters of a source into the round. Returns false if the next one has to wait for disk space or
    /// for its body.
    fn fill_round(
        &self,
        round: &mut Round,
        (source, letters): (&Arc<QueueCell>, &mut VecDeque<DepartingLetter>),
        max_copies: usize,
        scratch: &mut Scratch,
        now: Time,
    ) -> bool {
        let mut copies = 0;
        while let Some(mut next) = letters.pop_front_if(|_| copies <= max_copies) {
            let route = self.dead_letter_route(source, &next.letter, scratch);
            let body = next.unloaded + Message::view(&next.letter.message).body.len();
            let bytes = disk_bytes(&next.letter.message, body, local_copies(&next.letter, &route));
            if let (Some(store), Some(claim)) = (&self.store, &mut round.claim)
                && !store.letter_room().admits(claim, bytes, || is_awaited(&next.letter, &route))
                && needs_disk(&next.letter, &route)
            {
                letters.push_front(next);
                return false;
            }
            match self.read_body(source, &next, scratch, now) {
                None => {}
                Some(RebuiltLetter::Ready(read)) => {
                    Arc::make_mut(&mut next.letter.message).body.clone_from(&read.body);
                }
                Some(RebuiltLetter::Loading(_)) => {
                    let mut bytes = next.unloaded;
                    for later in letters.iter() {
                        bytes += later.unloaded;
                        if bytes > READ_AHEAD {
                            break;
                        }
                        self.read_body(source, later, scratch, now);
                    }
                    letters.push_front(next);
                    return false;
                }
                Some(RebuiltLetter::Gone) => {
                    source.count_if_deleted(&self.runtime, 1);
                    continue;
                }
            }
            copies += route.targets.len();
            round.letters.push((Arc::clone(source), next.letter));
            round.routes.push(route);
        }
        true
    }

    /// Returns `None` if the letter has its body.
    fn read_body(
        &self,
        source: &Arc<QueueCell>,
        it: &DepartingLetter,
        scratch: &mut Scratch,
        now: Time,
    ) -> Option<RebuiltLetter> {
        let (sequence, death) = (it.letter.sequence.filter(|_| it.unloaded > 0)?, (it.letter.reason, now));
        Some(source.enter(self, scratch, now, |q| rebuild_letter(self, q, sequence, death, now)))
    }
}

/// Builds a letter whose body was left in the journal, or asks for the body.
pub(crate) fn rebuild_letter(
    queues: &Queues,
    q: &mut LockedQueue<'_>,
    sequence: Sequence,
    death: (DeathReason, Time),
    now: Time,
) -> RebuiltLetter {
    // The letter has waited like a queue that lines up for the share of deliveries, so it gets the same room.
    let room = queues.delivery_budget.room_after_waiting(queues.runtime.memory(), now);
    if room.bytes > 0 {
        q.turn.effects.allowance.extend(room.bytes, room.largest);
    }
    q.queue.rebuild_dead_letter(sequence, death, &mut q.turn)
}

/// Whether a consumer can soon free the space that a letter takes.
fn is_awaited(letter: &DeadLetter, route: &Route) -> bool {
    is_due_retry(letter.reason, &route.targets)
        || route.targets.iter().any(|cell| cell.is_awaiting_messages())
}

/// False for a transient letter for local queues. It is written only if it is spilled, which checks for room itself.
fn needs_disk(letter: &DeadLetter, route: &Route) -> bool {
    let records = |cell: &Arc<QueueCell>| {
        !cell.is_local() || cell.with_log(|_, log| log.records_message(letter.message.persistent))
    };
    !route.observers.is_empty() || route.targets.iter().any(records)
}

/// The copies that this round writes. Those for replicated queues wait for disk space on their way there.
fn local_copies(letter: &DeadLetter, route: &Route) -> usize {
    let has_it = |cell: &QueueCell| letter.taken_by.as_ref().is_some_and(|it| it.contains(&cell.id()));
    route.targets.iter().filter(|cell| cell.is_local() && !has_it(cell)).count() + route.observers.len()
}
