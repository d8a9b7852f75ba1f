//! Moves dead letters from their source queue to their target queues.
//!
//! Dead letters are added to a pending list while their queue is locked. The task that added the first one
//! sends them all, so the dead letters of a queue arrive in order even if other tasks use the queue
//! concurrently. They are published like other messages, grouped by target queue. When the targets have
//! accepted them, the source drops its entries. With the at-least-once strategy, the source keeps the
//! messages that a target did not accept.
//!
//! Dead-lettering pauses if it appends records faster than the disk writes them. A million messages that
//! expire at once must neither exhaust memory nor delay other records. It continues during a disk alarm, because
//! the backlog may be in a retry queue that no consumer reads, but it leaves the journal's reserve to settlements.

use super::{Passage, Queues};
use crate::queue::cell::QueueCell;
use crate::queue::leaving::{Cause, Leaving, Progress, conclude};
use crate::queue::scratch::Scratch;
use crate::runtime::DiscardSite;
use crate::runtime::counters::Counter;
use crate::store::with_shared_bodies;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::effect::DeadLetter;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{DiscardReason, Source, would_cycle};
use fairlead_kernel::router::Routable;
use fairlead_kernel::settings::RESERVED_EXCHANGES;
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{QueueId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Most dead letters of one queue in one round.
pub(super) const ROUND: usize = 1024;

/// Dead letters wait when this many times as much waits for the disk as stops publishers. So publishers alone
/// cannot stop them.
const BEHIND: u64 = 2;

/// Milliseconds after which waiting dead letters are tried again.
const LOOK_AGAIN: u64 = 5;

/// A dead letter, with the queue that it leaves.
pub(super) type QueuedDeadLetter = (Arc<QueueCell>, DeadLetter);

/// The queues that a dead letter is routed to.
#[derive(Default)]
pub(super) struct Route {
    pub(super) targets: Vec<Arc<QueueCell>>,
    pub(super) observers: Vec<QueueId>,
}

/// The source as which a target queue admits a dead letter.
fn source_of((queue, letter): &QueuedDeadLetter) -> Source {
    if queue.is_holding() {
        Source::ReleasedDelay
    } else if letter.taken_by.is_some() {
        Source::KeptTransfer
    } else {
        Source::Transfer
    }
}

/// One attempt to send a dead letter.
struct Attempt {
    targets: Vec<Arc<QueueCell>>,
    progress: Progress,
}

impl Queues {
    /// Whether dead letters have to wait for the disk, or are blocked.
    pub(super) fn dead_letters_wait(&self) -> bool {
        let most = self.runtime.pressure().pending_most().saturating_mul(BEHIND);
        self.store.as_ref().is_some_and(|store| store.is_behind_or_filling(most))
            || self.blocks_dead_letters(&self.closing.enter())
    }

    /// Whether dead letters have to wait even during a shutdown: for memory, for the end of a move, or
    /// because this node may not know all bindings.
    fn blocks_dead_letters(&self, closing: &Passage) -> bool {
        self.runtime.memory().holds_back_letters() || self.remote.is_cut_off() || !closing.is_empty()
    }

    /// When to go on with dead letters that earlier turns have left, if there are any.
    pub(crate) fn left_dead_letters_due(&self, now: Time) -> Option<Time> {
        let wait = if self.dead_letters_wait() { LOOK_AGAIN } else { 0 };
        let due = now.after_milliseconds(wait).max(Time(self.dead_letters_fit_at.load(Ordering::Relaxed)));
        (!self.dead_letter_queues.lock().is_empty()).then_some(due)
    }

    /// Send dead letters that earlier turns have left. Returns true if there are more.
    pub(crate) fn send_left_dead_letters(&self, now: Time) -> bool {
        let closing = self.closing.enter();
        if self.blocks_dead_letters(&closing) {
            return false;
        }
        let sources: Vec<Arc<QueueCell>> = {
            let mut left = self.dead_letter_queues.lock();
            let some = left.len().min(super::TURN);
            left.drain(..some).collect()
        };
        if sources.is_empty() {
            return false;
        }
        let lacks_room = Scratch::with(|scratch| {
            // Each queue sends some, and together they do not send too many.
            let share = (super::TURN / sources.len()).max(1);
            let lacks_room = self.send_round(sources, share, scratch, now);
            self.follow_up(scratch, now);
            lacks_room
        });
        if lacks_room {
            self.dead_letters_fit_at.store(now.after_milliseconds(LOOK_AGAIN).0, Ordering::Relaxed);
        }
        !lacks_room && !self.dead_letter_queues.lock().is_empty()
    }

    pub(super) fn send_dead_letters(
        &self,
        dead_letters: &[QueuedDeadLetter],
        routes: Vec<Route>,
        scratch: &mut Scratch,
        now: Time,
    ) {
        let mut attempts: Vec<Attempt> = dead_letters
            .iter()
            .zip(routes)
            .map(|((source, letter), route)| self.route_dead_letter(source, letter, route, scratch, now))
            .collect();
        let mut targets: BTreeMap<QueueId, (Arc<QueueCell>, Vec<usize>)> = BTreeMap::new();
        for (index, attempt) in attempts.iter().enumerate() {
            for cell in attempt.targets.iter().filter(|cell| cell.is_local()) {
                targets.entry(cell.id()).or_insert_with(|| (Arc::clone(cell), Vec::new())).1.push(index);
            }
        }
        with_shared_bodies(|| {
            for (cell, indexes) in targets.values() {
                let source = |index: &usize| source_of(&dead_letters[*index]);
                for batch in indexes.chunk_by(|left, right| source(left) == source(right)) {
                    self.enqueue_dead_letters(cell, batch, (dead_letters, &mut attempts), scratch, now);
                }
            }
        });
        if !targets.is_empty() {
            let sources = dead_letters.chunk_by(|left, right| Arc::ptr_eq(&left.0, &right.0));
            sources.for_each(|letters| letters[0].0.wait_for_local_targets());
        }
        let mut results = BTreeMap::<QueueId, (&Arc<QueueCell>, Vec<_>)>::new();
        for ((source, letter), Attempt { targets, progress }) in dead_letters.iter().zip(attempts) {
            let leaving = letter.sequence.map(|sequence| Leaving {
                sequence,
                cause: Cause::Death(letter.reason),
                progress,
            });
            let leaving = match targets.iter().any(|cell| !cell.is_local()) {
                true => {
                    self.depart(
                        &targets,
                        &self.dead_letter_entry(letter),
                        leaving.map(|it| (Arc::clone(source), it)),
                        now,
                    );
                    None
                }
                false => leaving,
            };
            results.entry(source.id()).or_insert_with(|| (source, Vec::new())).1.extend(leaving);
        }
        for (source, all) in results.into_values() {
            conclude(self, source, all, scratch, now);
        }
    }

    /// Finds the targets that are still to get a dead letter, and reports a letter that has none.
    fn route_dead_letter(
        &self,
        source: &QueueCell,
        letter: &DeadLetter,
        Route { mut targets, observers }: Route,
        scratch: &mut Scratch,
        now: Time,
    ) -> Attempt {
        let is_routed = !targets.is_empty();
        if let Some(overlay) = &letter.message.overlay {
            let published = || self.runtime.readers().of(letter.message.origin).history(&letter.message.head);
            targets.retain(|cell| !would_cycle(overlay, &cell.name, published));
        }
        let taken_by = letter.taken_by.clone();
        let has_no_target = targets.is_empty() && taken_by.as_ref().is_none_or(Vec::is_empty);
        if has_no_target && source.is_holding() {
            self.copy_to_observers(&observers, &self.dead_letter_entry(letter), scratch, now);
            return self.drop_released(source, letter, is_routed);
        }
        if has_no_target {
            self.report_unrouted(source, letter, is_routed, now);
        }
        if has_no_target && taken_by.is_none() {
            let reason =
                if is_routed { DiscardReason::DeadLetterCycle } else { DiscardReason::DeadLetterUnroutable };
            source.count_discarded(&self.runtime, reason, 1);
        }
        // A letter that waits for a route would otherwise be copied at each attempt.
        let waits = has_no_target && taken_by.is_some();
        if !waits && !observers.is_empty() {
            self.copy_to_observers(&observers, &self.dead_letter_entry(letter), scratch, now);
        }
        // A letter that is tried again is counted when it leaves.
        if taken_by.is_none() {
            self.runtime
                .counters()
                .add(if has_no_target { Counter::DeadLettersDropped } else { Counter::DeadLettered }, 1);
        }
        targets.retain(|cell| taken_by.as_ref().is_none_or(|taken_by| !taken_by.contains(&cell.id())));
        Attempt { targets, progress: Progress { incomplete: has_no_target, taken_by } }
    }

    /// Ends a message that a delayed exchange routes to no queue when it is due.
    fn drop_released(&self, source: &QueueCell, letter: &DeadLetter, is_cycle: bool) -> Attempt {
        let reason = if is_cycle { DiscardReason::DeadLetterCycle } else { DiscardReason::Unroutable };
        let exchange = (DiscardSite::Exchange, letter.alternate.as_deref().unwrap_or_default());
        source.host.count_discarded(&self.runtime, exchange, reason, 1);
        Attempt { targets: Vec::new(), progress: Progress { incomplete: false, taken_by: Some(Vec::new()) } }
    }

    /// Gives a queue of this node the dead letters with these indexes. They all have the same [`Source`].
    fn enqueue_dead_letters(
        &self,
        target: &Arc<QueueCell>,
        indexes: &[usize],
        (dead_letters, attempts): (&[QueuedDeadLetter], &mut [Attempt]),
        scratch: &mut Scratch,
        now: Time,
    ) {
        let mut entries: Vec<NewEntry<'_>> =
            indexes.iter().map(|index| self.dead_letter_entry(&dead_letters[*index].1)).collect();
        let source = source_of(&dead_letters[indexes[0]]);
        let refused = target.enter(self, scratch, now, |q| {
            self.admit(q, &mut entries, source).ok()?;
            // With `reject-publish-dlx`, refused messages go on as dead letters of the target.
            let go_on = q.turn.effects.dead_letters.iter().any(|it| it.sequence.is_none());
            Some(if go_on { Vec::new() } else { q.turn.effects.refused.clone() })
        });
        let (mut lost, mut kept) = (0, 0);
        for (at, index) in (0..).zip(indexes) {
            let progress = &mut attempts[*index].progress;
            let is_refused = refused.as_ref().is_some_and(|refused| refused.binary_search(&at).is_ok());
            // A target that was deleted meanwhile has taken none.
            let is_taken = refused.is_some() && !is_refused;
            progress.note(target.id(), is_taken);
            if !is_taken && progress.taken_by.is_none() {
                dead_letters[*index].0.count_discarded(&self.runtime, DiscardReason::DeadLetterRefused, 1);
            }
            *(if progress.taken_by.is_some() { &mut kept } else { &mut lost }) += u64::from(is_refused);
        }
        if lost > 0 {
            self.report_lost(target, lost, now);
        }
        if kept > 0
            && let Some(withheld) = self.refused_dead_letters.pass(now)
        {
            let (queue, vhost) = (&*target.name, &**target.host.name());
            tracing::warn!(
                queue,
                vhost,
                kept,
                withheld,
                "dead letters stay in their source queue: the target queue is full"
            );
        }
    }

    #[cold]
    fn report_unrouted(&self, source: &QueueCell, letter: &DeadLetter, is_cycle: bool, now: Time) {
        // An alternate exchange without a matching binding is ordinary routing.
        if letter.alternate.is_some() && !is_cycle {
            return;
        }
        let Some(withheld) = self.refused_dead_letters.pass(now) else { return };
        let (queue, vhost) = (&*source.name, &**source.host.name());
        let (exchange, key) =
            (letter.alternate.as_deref().unwrap_or(&letter.message.exchange), &*letter.message.routing_key);
        let fate = if letter.taken_by.is_some() { "stays in its queue" } else { "is dropped" };
        let cause = if is_cycle {
            "routing it would create a dead-letter cycle"
        } else {
            "its exchange routes it to no queue"
        };
        tracing::warn!(queue, vhost, exchange, key, withheld, "a dead letter {fate}: {cause}");
    }

    /// Report dead letters that a full queue has refused. They are lost, because no publisher waits for them
    /// and could send them again, and their source does not ask for at-least-once delivery.
    #[cold]
    pub(crate) fn report_lost(&self, target: &QueueCell, lost: u64, now: Time) {
        self.runtime.counters().add(Counter::DeadLettersRefused, lost);
        if let Some(withheld) = self.refused_dead_letters.pass(now) {
            let (queue, vhost) = (&*target.name, &**target.host.name());
            tracing::warn!(
                queue,
                vhost,
                lost,
                withheld,
                "dead letters are lost: the target queue is full and rejects them"
            );
        }
    }

    pub(super) fn dead_letter_route(
        &self,
        source: &QueueCell,
        dead_letter: &DeadLetter,
        scratch: &mut Scratch,
    ) -> Route {
        let message = &dead_letter.message;
        // It is routed with all the keys of its publish, as RabbitMQ does. Its history shows only keys that
        // are not secret.
        let overlay = message.overlay.as_deref();
        let keeps_keys = (source.is_holding() || overlay.is_some_and(|it| !it.deaths.is_empty()))
            && overlay.is_none_or(|it| !it.extra_keys_removed);
        let extra = if keeps_keys {
            self.runtime.readers().of(message.origin).extra_keys(&message.head, true)
        } else {
            Vec::new()
        };
        let exchange = dead_letter.alternate.as_deref().unwrap_or(&message.exchange);
        // Only the queue of a will leads there, as its alternate. A policy could name the exchange for any queue.
        if dead_letter.alternate.is_none() && exchange.starts_with(RESERVED_EXCHANGES) {
            return Route::default();
        }
        let targets =
            self.queues_reached_internally(&source.host.topology(), exchange, message, &extra, scratch);
        Route { targets, observers: scratch.targets.observers().to_vec() }
    }

    /// The queues that a message reaches when the broker itself publishes it to an exchange, with its own key
    /// and `extra` ones. There are none if the exchange does not exist.
    pub(crate) fn queues_reached_internally(
        &self,
        topology: &Topology,
        exchange: &str,
        message: &Message,
        extra: &[String],
        scratch: &mut Scratch,
    ) -> Vec<Arc<QueueCell>> {
        let reader = &super::WithDeaths {
            reader: self.runtime.readers().of(message.origin),
            overlay: message.overlay.as_deref(),
        };
        let mut keys: Vec<&str> = vec![&message.routing_key];
        keys.extend(extra.iter().map(String::as_str));
        let routable =
            Routable { keys: &keys, reader, head: &message.head, seed: self.runtime.clock().seed() };
        scratch.targets.clear();
        // A message that cannot be routed has no targets.
        let _ = topology.route_internally(exchange, &routable, &mut scratch.targets);
        let queues = self.registry.load();
        scratch.targets.queues().iter().filter_map(|id| queues.get(id).cloned()).collect()
    }

    fn dead_letter_entry<'m>(&self, dead_letter: &'m DeadLetter) -> NewEntry<'m> {
        let message = &dead_letter.message;
        let priority = self.runtime.readers().of(message.origin).priority(&message.head);
        NewEntry { message: Message::view(message), expires: dead_letter.expires, due: Time(0), priority }
    }
}
