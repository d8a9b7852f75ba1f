//! Dead letters: messages that leave a queue for its dead-letter exchange or its alternate exchange.

pub(crate) mod kept;
pub(crate) mod waiting;

use crate::command::{Command, CommandLog};
use crate::effect::DeadLetter;
use crate::ids::Time;
use crate::message::{Death, DeathReason, HeadReader, History, Message, MessageView, Overlay};
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::TO_ALTERNATE;
use crate::queue::step_settings::StepSettings;
use crate::queue::{Contents, Queue, Turn};
use crate::settings::Limits;
use std::sync::Arc;

/// Bytes of bodies that may be leaving at a time, roughly. One message may always leave, however long it is.
const BYTES_ON_THE_WAY: u64 = 8 << 20;

/// Where and why a message was dead-lettered, and where it goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeadLetterOrigin<'a> {
    pub(crate) queue: &'a str,
    pub(crate) reason: DeathReason,
    pub(crate) time: Time,
    /// The dead-letter exchange.
    pub(crate) exchange: &'a str,
    /// The new routing key; `None` keeps the message's own.
    pub(crate) key: Option<&'a str>,
}

/// The message as it is published to the dead-letter exchange, with its history brought up to date. Head and
/// body stay shared if they were.
pub(crate) fn to_dead_letter(
    message: &MessageView<'_>,
    reader: &dyn HeadReader,
    origin: &DeadLetterOrigin<'_>,
) -> Arc<Message> {
    let mut overlay = message.overlay.cloned().unwrap_or_default();
    let is_first_since_publish = overlay.deaths.is_empty();
    if is_first_since_publish {
        // Consumers that publish a message again for a later try count its deaths.
        History { deaths: overlay.deaths, first_death: overlay.first_death } = reader.history(message.head);
    }
    let at = overlay
        .deaths
        .iter()
        .position(|death| *death.queue == *origin.queue && death.reason == origin.reason);
    let death = match at {
        Some(at) => {
            let mut death = overlay.deaths.remove(at);
            // The count may come from a publisher. It must change, because cycle detection compares it.
            death.count = death.count.wrapping_add(1);
            if is_first_since_publish {
                // The publisher may have copied the headers to a message with another address, which a retry must restore.
                let this = first_such_death(message, &overlay, reader, origin);
                (death.exchange, death.routing_keys) = (this.exchange, this.routing_keys);
            }
            death
        }
        None => first_such_death(message, &overlay, reader, origin),
    };
    overlay.deaths.insert(0, death);
    overlay.first_death.get_or_insert_with(|| (origin.queue.into(), origin.reason, message.exchange.into()));
    overlay.expiry_removed = true;
    overlay.extra_keys_removed |= origin.key.is_some();
    let mut dead = Arc::unwrap_or_clone(message.to_shared());
    dead.exchange = origin.exchange.into();
    if let Some(key) = origin.key {
        dead.routing_key = key.into();
    }
    dead.overlay = Some(Box::new(overlay));
    Arc::new(dead)
}

fn first_such_death(
    message: &MessageView<'_>,
    overlay: &Overlay,
    reader: &dyn HeadReader,
    origin: &DeadLetterOrigin<'_>,
) -> Death {
    let mut routing_keys = vec![message.routing_key.into()];
    if !overlay.extra_keys_removed {
        routing_keys.extend(reader.extra_keys(message.head, false).into_iter().map(Into::into));
    }
    let original_expiry = if overlay.expiry_removed { None } else { reader.time_to_live(message.head) };
    Death {
        count: 1,
        reason: origin.reason,
        queue: origin.queue.into(),
        time: origin.time,
        exchange: message.exchange.into(),
        routing_keys,
        original_expiry,
    }
}

/// The message as it is published to the alternate exchange of `queue`. It is unchanged, except for a note
/// that helps to find cycles.
fn to_alternate(message: &MessageView<'_>, queue: &str, reason: DeathReason) -> Arc<Message> {
    let message = message.to_shared();
    let passed = message.overlay.as_ref().map_or(&[][..], |overlay| &overlay.displaced_from);
    let displaced = reason == DeathReason::Displaced;
    let as_it_is = if displaced { passed.iter().any(|from| **from == *queue) } else { passed.is_empty() };
    if as_it_is {
        return message;
    }
    let mut message = Arc::unwrap_or_clone(message);
    let passed = &mut message.overlay.get_or_insert_default().displaced_from;
    if displaced {
        passed.push(queue.into())
    } else {
        passed.clear()
    }
    Arc::new(message)
}

/// Whether a dead letter is about to enter `queue` again although no client has rejected or published it on the way.
/// Such a message would circulate for ever. `published` reads the history that came with the last publish.
pub fn would_cycle(overlay: &Overlay, queue: &str, published: impl FnOnce() -> History) -> bool {
    if overlay.displaced_from.iter().any(|from| **from == *queue) {
        return true;
    }
    let Some(at) = overlay.deaths.iter().position(|death| *death.queue == *queue) else { return false };
    if overlay.deaths[..=at].iter().any(|death| death.reason == DeathReason::Rejected) {
        return false;
    }
    // A death whose count has not risen since the publish happened before it.
    let Death { count, reason, .. } = overlay.deaths[at];
    let is_same = |death: &&Death| *death.queue == *queue && death.reason == reason;
    published().deaths.iter().find(is_same).is_none_or(|before| before.count != count)
}

impl Contents {
    /// Whether another message may leave, if the messages of `steps` steps may be leaving at a time. A queue
    /// of any length may expire at once, and its dead letters are in memory until their target queues have
    /// recorded them.
    pub(crate) fn may_send_more(&self, steps: u64) -> bool {
        self.leaving.messages - self.set_aside.messages < steps * STEP_LIMIT as u64
            && self.leaving.bytes - self.set_aside.bytes < steps * BYTES_ON_THE_WAY
    }
}

impl StepSettings {
    /// The message as it is published to the dead-letter exchange.
    pub(crate) fn dead_message(
        &self,
        limits: &Limits,
        message: &MessageView<'_>,
        reason: DeathReason,
        time: Time,
    ) -> Arc<Message> {
        let origin = DeadLetterOrigin {
            queue: &self.name,
            reason,
            time,
            exchange: limits.dead_letter_exchange.as_deref().unwrap_or_default(),
            key: limits.dead_letter_key.as_deref(),
        };
        to_dead_letter(message, self.readers.of(message.origin), &origin)
    }
}

impl Queue {
    /// Asks for an entry to be dead-lettered, and marks it as leaving. Its message is in memory.
    pub(crate) fn dead_letter<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        reason: DeathReason,
        turn: &mut Turn<'_, L, W>,
    ) {
        // The log does not record that an entry is leaving. A new leader may find the entry ready and deliver
        // it after later messages, which only a redelivery may do.
        if turn.log.is_handed_over() {
            let entry = self.state.contents.at(entry_index);
            // By a count above the limit, a new leader recognises a letter that waits for its target.
            let is_exhausted = reason == DeathReason::DeliveryLimit && self.keeps_dead_letters();
            let failures = entry.delivery_count.saturating_add(is_exhausted.into());
            self.commit(&Command::Redeliver { sequence: entry.sequence, failures }, turn);
        }
        // A dead-letter exchange comes first.
        let alternate =
            self.alternate_exchange().filter(|_| self.state.limits.dead_letter_exchange.is_none());
        self.dead_letter_to(entry_index, reason, alternate.cloned(), turn);
    }

    /// Send an entry to that alternate exchange, or to the dead-letter exchange if `None`, and mark it as
    /// leaving.
    pub(crate) fn dead_letter_to<L, W>(
        &mut self,
        entry_index: EntryIndex,
        reason: DeathReason,
        alternate: Option<Arc<str>>,
        turn: &mut Turn<'_, L, W>,
    ) {
        let flags = &mut self.state.contents.at_mut(entry_index).flags;
        *flags = if alternate.is_some() { *flags | TO_ALTERNATE } else { *flags & !TO_ALTERNATE };
        if let Some(message) = self.state.contents.message(entry_index) {
            let entry = self.state.contents.at(entry_index);
            let (message, expires) = match alternate {
                Some(_) => (to_alternate(&message, &self.settings.name, reason), entry.expires),
                None => (self.settings.dead_message(&self.state.limits, &message, reason, turn.now), Time(0)),
            };
            let sequence = Some(entry.sequence);
            let taken_by = (alternate.is_none() && self.keeps_dead_letters()).then(Vec::new);
            let letter =
                DeadLetter { queue: self.state.id, sequence, reason, alternate, message, expires, taken_by };
            turn.effects.dead_letters.push(letter);
            self.counters.dead_lettered += 1;
        }
        self.state.contents.mark_leaving(entry_index);
    }
}
