//! Sends a batch of letters. Each letter is routed first, because its size on disk depends on its targets. A letter for
//! which this node has no room stays at the front of its lane, with all letters after it.

use super::flights::{Flight, Hold, Load, lane_of};
use super::routing::{Route, is_due_retry, is_retry};
use crate::model::Place;
use crate::queue::{Placement, QueueCell, Queues, Scratch};
use crate::store::{SHARE_FROM, with_shared_bodies};
use fairlead_journal::Claim;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{BatchReport, Cause, DeadLetter, Lane, LetterAttempt, LetterBatch, Source};
use fairlead_kernel::{QueueId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A batch ends after this many copies.
const MAX_COPIES: usize = 65_536;
/// The bytes of a dead letter's record besides its message, including its history.
const RECORD_BYTES: usize = 256;

/// The bytes that a message adds to a journal when it reaches that many queues at once.
pub(crate) fn disk_bytes(message: &Arc<Message>, queues: usize) -> u64 {
    let body = Message::view(message).body.len();
    let record = RECORD_BYTES + message.exchange.len() + message.routing_key.len() + message.head.len();
    let bodies = if body < SHARE_FROM { queues } else { queues.min(1) };
    let bytes = record as u64 * queues as u64 + body as u64 * bodies as u64;
    // The end of a segment stays unused if the next record does not fit there.
    bytes + bytes / 8
}

/// The source as which a target queue admits a letter.
pub(super) fn source_of(cause: Cause, is_kept: bool) -> Source {
    match cause {
        Cause::Due => Source::Due,
        _ if is_kept => Source::KeptTransfer,
        _ => Source::Transfer,
    }
}

/// Whether a consumer can soon free the space that a letter takes in these targets.
fn is_awaited(letter: &DeadLetter, route: &Route, targets: &[Arc<QueueCell>]) -> bool {
    is_due_retry(letter.cause, &route.targets) || targets.iter().any(|it| it.is_awaiting_messages())
}

/// The room that the letters of a batch have reserved so far.
struct Reserved {
    /// `None` without a journal.
    claim: Option<Claim>,
    load: Load,
    /// The places for which letters wait.
    awaited: Vec<u64>,
    copies: usize,
    report: BatchReport,
}

/// A letter that is sent now.
struct Planned {
    letter: DeadLetter,
    local: Vec<Arc<QueueCell>>,
    remote: Vec<Arc<QueueCell>>,
    attempt: LetterAttempt,
}

impl Queues {
    pub(super) fn send_batch(
        &self,
        source: &Arc<QueueCell>,
        batch: LetterBatch,
        scratch: &mut Scratch,
        now: Time,
    ) {
        let mut reserved = Reserved {
            claim: self.store.as_ref().map(|store| store.claim()),
            load: Load::default(),
            awaited: batch.awaited_places,
            copies: 0,
            report: BatchReport::default(),
        };
        let bytes = batch.letters.iter().map(|it| Message::view(&it.message).content_bytes() as u64).sum();
        self.runtime.note_intake(bytes);
        let mut plans = Vec::with_capacity(batch.letters.len());
        for letter in batch.letters {
            let (id, has_ended) = (letter.id, reserved.report.is_blocked || reserved.copies > MAX_COPIES);
            match (!has_ended).then(|| self.plan(source, letter, &mut reserved, scratch, now)).flatten() {
                Some(plan) => plans.push(plan),
                None => reserved.report.unsent.push(id),
            }
        }
        self.enqueue_locally(source, &mut plans, scratch, now);
        let Reserved { claim, mut report, .. } = reserved;
        drop(claim);
        report.attempts = plans.iter_mut().map(|plan| std::mem::take(&mut plan.attempt)).collect();
        // The source learns of the flights first, because another thread gets their answers.
        self.report_to_source(source, scratch, now, |q| {
            q.queue.end_attempts(batch.lane, report, &mut q.turn)
        });
        for Planned { letter, remote, .. } in plans.iter().filter(|plan| !plan.remote.is_empty()) {
            let flight = Flight {
                source: Arc::clone(source),
                id: letter.id,
                cause: letter.cause,
                is_kept: letter.is_kept,
            };
            self.depart(remote, &self.entry_of(letter), Some(&flight), now);
        }
    }

    /// Routes a letter, and reserves room for it. Returns `None` if it has to wait with all later ones.
    fn plan(
        &self,
        source: &QueueCell,
        letter: DeadLetter,
        reserved: &mut Reserved,
        scratch: &mut Scratch,
        now: Time,
    ) -> Option<Planned> {
        let route = self.route_letter(source, &letter, scratch);
        let has_no_target = route.targets.is_empty() && letter.reached.is_empty();
        // A due message that no binding wants is unroutable like any publish.
        let waits_for_route = has_no_target && letter.is_kept && letter.cause != Cause::Due;
        let observers = if letter.was_routed || waits_for_route { &[][..] } else { &route.observers };

        let mut attempt =
            LetterAttempt { id: letter.id, is_routed: !waits_for_route, ..LetterAttempt::default() };
        let (mut local, mut places) = (Vec::new(), BTreeMap::<Place, Vec<Arc<QueueCell>>>::new());
        for cell in route.targets.iter().filter(|cell| letter.reached.binary_search(&cell.id()).is_err()) {
            match cell.placement() {
                Placement::Local => local.push(Arc::clone(cell)),
                Placement::Remote(owner) => places.entry(owner.place).or_default().push(Arc::clone(cell)),
            }
        }
        let remote = self
            .reserve_disk(&letter, &route, (&local, observers.len()), reserved)
            .and_then(|()| self.reserve_places(&letter, &route, places, (&mut attempt.lanes, reserved), now));
        reserved.report.is_blocked = remote.is_none();
        let remote = remote?;

        if has_no_target && (letter.is_last_attempt || waits_for_route) {
            self.report_unrouted(source, &letter, route.has_cycle, now);
        }
        attempt.lanes.extend(waits_for_route.then_some(Lane::Refused));
        if !observers.is_empty() {
            self.copy_to_observers(observers, &self.entry_of(&letter), scratch, now);
        }
        attempt.flights = remote.len() as u32;
        attempt.reached.extend(remote.iter().map(|cell| cell.id()));
        reserved.copies += local.len() + remote.len();
        Some(Planned { letter, local, remote, attempt })
    }

    /// Claims the disk space of the copies for this node's own queues and for observers.
    fn reserve_disk(
        &self,
        letter: &DeadLetter,
        route: &Route,
        (local, observers): (&[Arc<QueueCell>], usize),
        reserved: &mut Reserved,
    ) -> Option<()> {
        let (Some(store), Some(claim)) = (&self.store, &mut reserved.claim) else { return Some(()) };
        // A transient letter is written only if it is spilled, which checks for room itself.
        let records =
            |cell: &Arc<QueueCell>| cell.with_log(|_, log| log.records_message(letter.message.persistent));
        let bytes = disk_bytes(&letter.message, local.len() + observers);
        let fits = bytes == 0
            || store.letter_room().admits(claim, bytes, || is_awaited(letter, route, local))
            || (observers == 0 && !local.iter().any(records));
        reserved.report.is_retry_stuck |= !fits && is_retry(letter.cause, local);
        fits.then_some(())
    }

    /// Returns the targets on other nodes that get the letter now, and adds the lanes of the others.
    fn reserve_places(
        &self,
        letter: &DeadLetter,
        route: &Route,
        places: BTreeMap<Place, Vec<Arc<QueueCell>>>,
        (lanes, reserved): (&mut Vec<Lane>, &mut Reserved),
        now: Time,
    ) -> Option<Vec<Arc<QueueCell>>> {
        let mut remote = Vec::new();
        for (place, mut targets) in places {
            let key = lane_of(place);
            if !reserved.awaited.contains(&key) {
                let disk = disk_bytes(&letter.message, targets.len());
                let is_awaited = is_awaited(letter, route, &targets);
                let node = (&*self.runtime, self.store.as_deref());
                match self.remote.hold(node, (place, &reserved.load), (disk, is_awaited), now) {
                    None => {
                        reserved.load.add(place, &letter.message, disk);
                        remote.append(&mut targets);
                        continue;
                    }
                    Some(Hold::Busy) => return None,
                    Some(Hold::Away) => self.report_away(place, now),
                    Some(Hold::Disk) => reserved.report.is_retry_stuck |= is_retry(letter.cause, &targets),
                }
                reserved.awaited.push(key);
            }
            lanes.push(Lane::Place(key));
        }
        Some(remote)
    }

    fn enqueue_locally(&self, source: &QueueCell, plans: &mut [Planned], scratch: &mut Scratch, now: Time) {
        let mut targets: BTreeMap<QueueId, (Arc<QueueCell>, Vec<usize>)> = BTreeMap::new();
        for (index, plan) in plans.iter().enumerate() {
            for cell in &plan.local {
                targets.entry(cell.id()).or_insert_with(|| (Arc::clone(cell), Vec::new())).1.push(index);
            }
        }
        let sources: Vec<Source> =
            plans.iter().map(|it| source_of(it.letter.cause, it.letter.is_kept)).collect();
        with_shared_bodies(|| {
            for (target, indexes) in targets.values() {
                for run in indexes.chunk_by(|left, right| sources[*left] == sources[*right]) {
                    self.enqueue_in((source, target), (plans, run), sources[run[0]], scratch, now);
                }
            }
        });
        if !targets.is_empty() {
            source.wait_for_local_targets();
        }
    }

    /// Gives a queue of this node the letters with these indexes.
    fn enqueue_in(
        &self,
        (source, target): (&QueueCell, &Arc<QueueCell>),
        (plans, indexes): (&mut [Planned], &[usize]),
        kind: Source,
        scratch: &mut Scratch,
        now: Time,
    ) {
        let mut entries: Vec<NewEntry<'_>> =
            indexes.iter().map(|it| self.entry_of(&plans[*it].letter)).collect();
        // A target that was deleted meanwhile takes none.
        let refused = target.enter(self, scratch, now, |q| {
            self.admit(q, &mut entries, kind).ok().map(|()| q.turn.effects.refused.clone())
        });
        let is_kept = kind != Source::Transfer;
        // With `reject-publish-dlx`, refused messages go on as dead letters of the target.
        let goes_on = !is_kept && refused.is_some() && target.dead_letters_refusals();
        let mut missed = 0;
        for (at, index) in (0..).zip(indexes) {
            let is_taken = goes_on || refused.as_ref().is_some_and(|it| it.binary_search(&at).is_err());
            missed += u64::from(!is_taken);
            let attempt = &mut plans[*index].attempt;
            if is_taken || !is_kept {
                attempt.reached.push(target.id());
            } else if !attempt.lanes.contains(&Lane::Refused) {
                attempt.lanes.push(Lane::Refused);
            }
        }
        if missed > 0 {
            self.report_refused((source, refused.is_some().then_some(target)), missed, is_kept, now);
        }
    }

    fn entry_of<'m>(&self, letter: &'m DeadLetter) -> NewEntry<'m> {
        let message = &letter.message;
        let priority = self.runtime.readers().of(message.origin).priority(&message.head);
        NewEntry { message: Message::view(message), expires: letter.expires, due: Time(0), priority }
    }
}
