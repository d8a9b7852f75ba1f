//! Dead letters: how they leave their queue and reach others.
//!
//! Dead letters line up in their queue while it is locked. The task that made the first one wait sends them
//! all, so that those of one queue arrive in the order in which they died, whatever other tasks do to the
//! queue meanwhile. They are published like any message, grouped by target queue. When the targets have them,
//! the source drops its entries.
//!
//! Dead letters that are recorded faster than the disk takes them wait for it: a million messages that expire
//! at once must neither fill the memory nor delay everybody else's records.

use crate::Broker;
use crate::management::counters::Counter;
use crate::queue::cell::QueueCell;
use crate::runtime::scratch::Scratch;
use fairlead_kernel::command::{DropReason, NewEntry};
use fairlead_kernel::effect::DeadLetter;
use fairlead_kernel::message::{DeathReason, Message};
use fairlead_kernel::queue::would_cycle;
use fairlead_kernel::router::Routable;
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{QueueId, Sequence, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Most dead letters of one queue in one round.
pub(super) const ROUND: usize = 1024;

/// Dead letters wait when this many times as much waits for the disk as stops publishers. So publishers alone
/// cannot stop them.
const BEHIND: u64 = 2;

/// Milliseconds after which waiting dead letters are tried again.
const LOOK_AGAIN: u64 = 5;

/// A dead letter, with the queue that it leaves.
type QueuedDeadLetter = (Arc<QueueCell>, DeadLetter);

impl Broker {
    /// Whether dead letters have to wait: for the disk, or because this node may not know all bindings.
    pub(super) fn dead_letters_wait(&self) -> bool {
        let most = self.pressure.pending_most().saturating_mul(BEHIND);
        self.store.as_ref().is_some_and(|store| store.is_behind(most)) || self.is_cut_off()
    }

    /// When to go on with dead letters that earlier turns have left, if there are any.
    pub(crate) fn left_dead_letters_due(&self, now: Time) -> Option<Time> {
        let wait = if self.dead_letters_wait() { LOOK_AGAIN } else { 0 };
        (!self.dead_letter_queues.lock().is_empty()).then(|| now.after_milliseconds(wait))
    }

    /// Send dead letters that earlier turns have left. Returns true if there are more.
    pub(crate) fn send_left_dead_letters(&self, now: Time) -> bool {
        if self.is_cut_off() {
            return false;
        }
        let sources: Vec<Arc<QueueCell>> = {
            let mut left = self.dead_letter_queues.lock();
            let some = left.len().min(crate::broker::TURN);
            left.drain(..some).collect()
        };
        if sources.is_empty() {
            return false;
        }
        Scratch::with(|scratch| {
            // Each queue sends some, and together they do not send too many.
            let share = (crate::broker::TURN / sources.len()).max(1);
            let dead_letters = take_dead_letters(sources, scratch, share);
            self.send_dead_letters(&dead_letters, scratch, now);
            self.follow_up(scratch, now);
        });
        !self.dead_letter_queues.lock().is_empty()
    }

    pub(super) fn send_dead_letters(
        &self,
        dead_letters: &[QueuedDeadLetter],
        scratch: &mut Scratch,
        now: Time,
    ) {
        let mut targets: BTreeMap<QueueId, (Arc<QueueCell>, Vec<usize>)> = BTreeMap::new();
        let mut elsewhere = Vec::new();
        for (index, (source, dead_letter)) in dead_letters.iter().enumerate() {
            let cells = self.dead_letter_targets(source, dead_letter, scratch);
            if cells.is_empty() {
                self.counters.add(Counter::DeadLettersDropped, 1);
            } else {
                self.counters.add(Counter::DeadLettered, 1);
            }
            if cells.iter().any(|cell| cell.home.is_some()) {
                elsewhere.push((index, cells.clone()));
            }
            for cell in cells {
                targets.entry(cell.id()).or_insert_with(|| (cell, Vec::new())).1.push(index);
            }
        }
        for (cell, of_target) in targets.into_values() {
            let mut entries: Vec<NewEntry<'_>> =
                of_target.iter().map(|index| self.dead_letter_entry(&dead_letters[*index].1)).collect();
            let lost = cell.enter(self, scratch, now, |q| {
                // A target that is gone by now takes none.
                let _ = q.queue.publish(&mut entries, &mut q.turn);
                // A refused message may go on as a dead letter of the target, which had not entered it yet.
                let goes_on = q.turn.effects.dead_letters.iter().filter(|it| it.sequence.is_none()).count();
                q.turn.effects.refused.len().saturating_sub(goes_on)
            });
            if lost > 0 {
                self.report_lost(&cell, lost as u64, now);
            }
        }
        for (index, cells) in &elsewhere {
            let (source, dead_letter) = &dead_letters[*index];
            let source =
                dead_letter.sequence.map(|it| (Arc::clone(source), it, drop_reason(dead_letter.reason)));
            self.depart(cells, &self.dead_letter_entry(dead_letter), source, now);
        }
        let arrived =
            (0..dead_letters.len()).filter(|index| elsewhere.binary_search_by_key(index, |it| it.0).is_err());
        self.drop_sent(arrived.map(|index| &dead_letters[index]), scratch, now);
    }

    /// Report dead letters that a full queue has refused. They are lost, because no publisher waits for them
    /// and could send them again. If their source kept them, it would stand still for as long as the target
    /// is full, or for ever.
    #[cold]
    pub(crate) fn report_lost(&self, target: &QueueCell, lost: u64, now: Time) {
        self.counters.add(Counter::DeadLettersRefused, lost);
        if let Some(withheld) = self.refused_dead_letters.pass(now) {
            let (queue, vhost) = (&*target.name, &**target.host.name());
            tracing::warn!(
                queue,
                vhost,
                lost,
                withheld,
                "dead letters are lost: the queue is full and refuses them"
            );
        }
    }

    /// The queues that a dead letter goes to, without those that would send it round in a circle.
    fn dead_letter_targets(
        &self,
        source: &QueueCell,
        dead_letter: &DeadLetter,
        scratch: &mut Scratch,
    ) -> Vec<Arc<QueueCell>> {
        let message = &dead_letter.message;
        // It is routed with all the keys of its publish, as RabbitMQ does. Its history shows only keys that
        // are not secret.
        let extra = match &message.overlay {
            Some(overlay) if !overlay.deaths.is_empty() && !overlay.extra_keys_removed => {
                self.readers.of(message.origin).extra_keys(&message.head, true)
            }
            _ => Vec::new(),
        };
        let exchange = dead_letter.alternate.as_deref().unwrap_or(&message.exchange);
        let mut cells =
            self.queues_reached_internally(&source.host.topology(), exchange, message, &extra, scratch);
        if let Some(overlay) = &message.overlay {
            cells.retain(|cell| !would_cycle(overlay, &cell.name));
        }
        cells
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
        let reader = self.readers.of(message.origin);
        let mut keys: Vec<&str> = vec![&message.routing_key];
        keys.extend(extra.iter().map(String::as_str));
        let routable = Routable { keys: &keys, reader, head: &message.head, seed: self.clock.seed() };
        scratch.targets.clear();
        // A message that cannot be routed has no targets.
        let _ = topology.route_internally(exchange, &routable, &mut scratch.targets);
        let queues = self.queues.load();
        scratch.targets.queues().iter().filter_map(|id| queues.get(id).cloned()).collect()
    }

    fn dead_letter_entry<'m>(&self, dead_letter: &'m DeadLetter) -> NewEntry<'m> {
        let message = &dead_letter.message;
        let priority = self.readers.of(message.origin).priority(&message.head);
        NewEntry { message: Message::view(message), expires: dead_letter.expires, priority }
    }

    /// Have the sources drop the dead letters that were sent.
    fn drop_sent<'d>(
        &self,
        dead_letters: impl Iterator<Item = &'d QueuedDeadLetter>,
        scratch: &mut Scratch,
        now: Time,
    ) {
        type Departures<'a> = BTreeMap<(QueueId, DeathReason), (&'a Arc<QueueCell>, Vec<Sequence>)>;
        let mut sources = Departures::new();
        for (source, dead_letter) in dead_letters {
            if let Some(sequence) = dead_letter.sequence {
                let (_, sequences) =
                    sources.entry((source.id(), dead_letter.reason)).or_insert_with(|| (source, Vec::new()));
                sequences.push(sequence);
            }
        }
        for ((_, reason), (source, sequences)) in sources {
            source.enter(self, scratch, now, |q| {
                // A source that is gone has dropped everything.
                let _ = q.queue.departed(&sequences, drop_reason(reason), &mut q.turn);
            });
        }
    }
}

/// Take at most `most` dead letters of each source. Sources that gave some are asked again in the next round.
pub(super) fn take_dead_letters(
    sources: Vec<Arc<QueueCell>>,
    scratch: &mut Scratch,
    most: usize,
) -> Vec<QueuedDeadLetter> {
    let mut dead_letters = Vec::new();
    for source in sources {
        let some = source.take_dead_letters(most);
        if !some.is_empty() {
            dead_letters.extend(some.into_iter().map(|dead_letter| (Arc::clone(&source), dead_letter)));
            scratch.dead_letter_queues.push(source);
        }
    }
    dead_letters
}

fn drop_reason(reason: DeathReason) -> DropReason {
    match reason {
        DeathReason::Expired => DropReason::Expired,
        DeathReason::Rejected => DropReason::Rejected,
        DeathReason::Displaced => DropReason::Displaced,
        DeathReason::DeliveryLimit => DropReason::DeliveryLimit,
    }
}
