//! The message that the targets of a letter get.

use super::list::Content;
use super::{Cause, DeadLetter, LetterId};
use crate::ids::Time;
use crate::message::{Death, DeathReason, HeadReader, History, Message, MessageView, Overlay};
use crate::queue::Queue;
use crate::queue::features::holding::{expiry_of, released};
use crate::queue::step_settings::StepSettings;
use crate::settings::Limits;
use std::sync::Arc;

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

impl DeadLetter {
    pub(super) fn new(cause: Cause, message: Arc<Message>) -> DeadLetter {
        DeadLetter {
            id: LetterId::default(),
            sequence: None,
            cause,
            alternate: None,
            message,
            expires: Time(0),
            is_kept: false,
            was_routed: false,
            is_last_attempt: true,
            reached: Vec::new(),
        }
    }
}

impl Queue {
    /// Returns `None` if only the store has the message, or the queue has no exchange for the letter.
    pub(super) fn build_letter(&mut self, id: LetterId, now: Time) -> Option<DeadLetter> {
        let letter = self.outbound.list()?.letters.get(&id)?;
        let (cause, limits) = (letter.cause, &self.state.limits);
        let built = match &letter.content {
            Content::Built(built) => (**built).clone(),
            &Content::Entry(sequence) => {
                let entry_index = self.state.contents.find_leaving(sequence)?;
                let message = self.state.contents.message(entry_index)?;
                let reader = self.settings.readers.of(message.origin);
                let built = match cause {
                    Cause::Death(reason) => {
                        limits.dead_letter_exchange.as_ref()?;
                        // The time of a death is not logged.
                        let died = if letter.died.0 == 0 { now } else { letter.died };
                        let message = self.settings.dead_message(limits, &message, reason, died);
                        DeadLetter { is_kept: self.keeps_dead_letters(), ..DeadLetter::new(cause, message) }
                    }
                    Cause::Alternate(reason) => DeadLetter {
                        alternate: Some(Arc::clone(self.alternate_exchange()?)),
                        expires: self.state.contents.at(entry_index).expires,
                        ..DeadLetter::new(cause, to_alternate(&message, &self.settings.name, reason))
                    },
                    Cause::Due => DeadLetter {
                        alternate: Some(Arc::clone(self.delayed_exchange()?)),
                        expires: expiry_of(&message, reader, now),
                        is_kept: true,
                        ..DeadLetter::new(cause, released(&message, reader, self.origins.origin_id(sequence)))
                    },
                    Cause::Move => return None,
                };
                DeadLetter { sequence: Some(sequence), ..built }
            }
        };
        let (was_routed, is_last_attempt) = (letter.was_routed, letter.open == 1);
        Some(DeadLetter { id, was_routed, is_last_attempt, reached: letter.reached.clone(), ..built })
    }
}
