//! Sends a batch of letters. Each letter is routed first, because its size on disk depends on its targets. A letter for
//! which this node has no room stays at the front of its lane, with all letters after it.

use super::disk::{Effect, disk_bytes};
use super::flights::{Flight, Hold, Load, lane_of};
use super::routing::Route;
use crate::model::Place;
use crate::queue::{Placement, QueueCell, Queues, Scratch};
use crate::runtime::COPY_OVERHEAD;
use crate::store::{KeptBody, is_worth_referring_to, with_shared_bodies};
use fairlead_journal::Claim;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{BatchReport, Cause, DeadLetter, Lane, LetterAttempt, LetterBatch, Source};
use fairlead_kernel::{QueueId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A batch ends when its copies take this much memory, because nothing is evicted and no alarm applies within a batch.
const MAX_COPIED_BYTES: u64 = 16 << 20;

/// The source as which a target queue admits a letter.
pub(super) fn source_of(cause: Cause, is_kept: bool) -> Source {
    match cause {
        Cause::Due => Source::Due,
        _ if is_kept => Source::KeptTransfer,
        _ => Source::Transfer,
    }
}

/// The room that the letters of a batch have reserved so far.
struct Reserved {
    /// `None` without a journal.
    claim: Option<Claim>,
    load: Load,
    /// The places for which letters wait.
    awaited: Vec<u64>,
    copied_bytes: u64,
    report: BatchReport,
}

/// A letter that is sent now.
struct Planned {
    letter: DeadLetter,
    local: Vec<Arc<QueueCell>>,
    remote: Vec<Arc<QueueCell>>,
    attempt: LetterAttempt,
    /// The message as the local queues keep it.
    shared: Arc<Message>,
    /// The stored body of its original, to which the local copies refer.
    body: Option<KeptBody>,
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
            copied_bytes: 0,
            report: BatchReport::default(),
        };
        let bytes = batch.letters.iter().map(|it| Message::view(&it.message).content_bytes() as u64).sum();
        self.runtime.note_intake(bytes);
        let mut plans = Vec::with_capacity(batch.letters.len());
        for letter in batch.letters {
            let (id, has_ended) =
                (letter.id, reserved.report.is_blocked || reserved.copied_bytes > MAX_COPIED_BYTES);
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
        // A tenant could otherwise multiply its messages without a bound, by rejecting them again and again.
        if matches!(letter.cause, Cause::Death(_))
            && !letter.was_routed
            && Effect::of(route.targets.len(), &route.targets) == Effect::Multiplies
            && self.is_quota_full(&source.host, now)
        {
            reserved.report.is_blocked = true;
            return None;
        }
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
        let is_shared = !local.is_empty() && is_worth_referring_to(&Message::view(&letter.message));
        let body = letter
            .sequence
            .filter(|_| is_shared)
            .and_then(|sequence| source.with_log(|queue, log| log.keep_body(queue, sequence)));
        let remote = self
            .reserve_disk(&letter, &route, (&local, observers.len(), body.is_some()), reserved)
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
        let copy_bytes = COPY_OVERHEAD + letter.message.head.len() as u64;
        reserved.copied_bytes += (local.len() + remote.len()) as u64 * copy_bytes;
        let shared = Message::view(&letter.message).to_shared_without_origin();
        Some(Planned { letter, local, remote, attempt, shared, body })
    }

    /// Claims the disk space of the copies for this node's own queues and for observers.
    fn reserve_disk(
        &self,
        letter: &DeadLetter,
        route: &Route,
        (local, observers, has_body): (&[Arc<QueueCell>], usize, bool),
        reserved: &mut Reserved,
    ) -> Option<()> {
        let (Some(store), Some(claim)) = (&self.store, &mut reserved.claim) else { return Some(()) };
        // A transient letter is written only if it is spilled, which checks for room itself.
        let records =
            |cell: &Arc<QueueCell>| cell.with_log(|_, log| log.records_message(letter.message.persistent));
        let message = &letter.message;
        let bytes = disk_bytes(message, local.len(), has_body) + disk_bytes(message, observers, false);
        let purpose = || Effect::of(route.targets.len() + observers, local).purpose(store);
        let fits = bytes == 0
            || purpose().is_some_and(|purpose| claim.add(bytes, purpose))
            || (observers == 0 && !local.iter().any(records));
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
                let disk = disk_bytes(&letter.message, targets.len(), false);
                let effect = Effect::of(route.targets.len(), &targets);
                let node = (&*self.runtime, self.store.as_deref());
                match self.remote.hold(node, (place, &reserved.load), (disk, effect), now) {
                    None => {
                        reserved.load.add(place, &letter.message, disk);
                        remote.append(&mut targets);
                        continue;
                    }
                    Some(Hold::Busy) => return None,
                    Some(Hold::Away) => self.report_away(place, now),
                    Some(Hold::Disk) => {}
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
            for Planned { shared, body, .. } in plans.iter_mut() {
                body.take().into_iter().for_each(|body| body.lend_to(shared));
            }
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
        let entry = |index: &usize| {
            let mut entry = self.entry_of(&plans[*index].letter);
            entry.message.shared = Some(&plans[*index].shared);
            entry
        };
        let mut entries: Vec<NewEntry<'_>> = indexes.iter().map(entry).collect();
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
