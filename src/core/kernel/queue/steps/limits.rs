//! Enforces the limits of a queue by refusing or dropping messages.

use crate::command::{CommandLog, NewEntry, push_sequence};
use crate::message::DeathReason;
use crate::queue::entries::entry::MessageLocation;
use crate::queue::entries::key_index::{KeyVolumes, Measure};
use crate::queue::features::extensions::Extended;
use crate::queue::{Queue, STEP_LIMIT, Turn, Volume};
use crate::settings::Overflow;

impl Extended {
    fn limits_count_held(&self) -> bool {
        self.0.as_ref().is_some_and(|extended| extended.settings.limits_count_held)
    }
}

impl Queue {
    /// What counts against the limit of a queue that refuses messages or deletes itself.
    fn counted(&self) -> Volume {
        let waiting = if self.extended.limits_count_held() {
            self.state.contents.ready_and_unsettled()
        } else {
            self.state.contents.ready
        };
        if self.keeps_dead_letters() { waiting + self.state.contents.leaving } else { waiting }
    }

    /// How many of the entries the queue has room for, from the first on. Proposed entries and those of open
    /// transactions count as if they were ready. A delayed entry must fit too, because it cannot be refused when it is
    /// due, but it takes no room while it waits.
    pub(crate) fn room(&self, entries: &[NewEntry<'_>]) -> usize {
        let limits = &self.state.limits;
        let (counted, reserved) =
            (self.counted(), self.state.parts.reserved() + self.state.proposed_volume());
        let mut messages = counted.messages + reserved.messages;
        let mut bytes = counted.bytes + reserved.bytes;
        let most = (limits.max_messages.unwrap_or(u64::MAX), limits.max_bytes.unwrap_or(u64::MAX));
        let mut admitted = KeyVolumes::new();
        entries
            .iter()
            .enumerate()
            .take_while(|(at, entry)| {
                let total = Volume {
                    messages: messages + 1,
                    bytes: bytes + self.state.contents.size_of(&entry.message),
                };
                if !entry.is_delayed() {
                    (messages, bytes) = (total.messages, total.bytes);
                }
                if (total.messages <= most.0 && total.bytes <= most.1)
                    || self.discipline.fits_as_replacement(entry, total.bytes, most.1)
                {
                    return true;
                }
                if self.discipline.is_fair() && admitted.is_empty() {
                    admitted = self.state.contents.key_volumes(&entries[..*at]);
                }
                self.state.is_within_share(entry, total, &mut admitted)
            })
            .count()
    }

    /// How many of the entries, from the first on, may go straight to consumers. Each of them must have room
    /// if nothing were ready. If the limit also counts what consumers hold, this is the same as
    /// [`Queue::room`].
    pub(crate) fn room_for_direct_delivery(&self, entries: &[NewEntry<'_>]) -> usize {
        if self.extended.limits_count_held() || self.kept_letters.0.is_some() {
            return self.room(entries);
        }
        let limits = &self.state.limits;
        let reserved = self.state.parts.reserved() + self.state.proposed_volume();
        if reserved.messages >= limits.max_messages.unwrap_or(u64::MAX) {
            return 0;
        }
        let bytes = limits.max_bytes.map_or(u64::MAX, |most| most.saturating_sub(reserved.bytes));
        entries.iter().take_while(|entry| self.state.contents.size_of(&entry.message) <= bytes).count()
    }

    /// Drop or dead-letter ready messages until the queue is within its limits, if it is configured to do so.
    /// Returns how many.
    pub(crate) fn enforce_limits<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> usize {
        let limits = &self.state.limits;
        if limits.max_messages.is_none() && limits.max_bytes.is_none() {
            return 0;
        }
        let overflow = limits.overflow.unwrap_or_default();
        let most = (limits.max_messages.unwrap_or(u64::MAX), limits.max_bytes.unwrap_or(u64::MAX));
        let lowest = match overflow {
            Overflow::DropHead => false,
            Overflow::DropLowest => true,
            Overflow::Reject | Overflow::RejectDeadLetter => return 0,
            Overflow::SelfDestruct => {
                let counted = self.counted();
                turn.effects.destroy |=
                    !self.emptying && (counted.messages > most.0 || counted.bytes > most.1);
                return 0;
            }
        };
        let dead_letter = limits.dead_letter_exchange.is_some() || self.alternate_exchange().is_some();
        let mut displaced = 0;
        while self.state.contents.ready.messages > most.0 || self.state.contents.ready.bytes > most.1 {
            let contents = &mut self.state.contents;
            let measure = if contents.ready.messages > most.0 { Measure::Messages } else { Measure::Bytes };
            let Some(entry_index) = self.discipline.next_to_displace(contents, measure, lowest) else {
                break;
            };
            if displaced == STEP_LIMIT {
                turn.effects.more = true;
                break;
            }
            displaced += 1;
            if dead_letter {
                if matches!(self.state.contents.at(entry_index).location, MessageLocation::Stored) {
                    self.discipline.fetch_to_displace(&mut self.state.contents, entry_index, turn.effects);
                    break;
                }
                self.dead_letter(entry_index, DeathReason::Displaced, turn);
            } else {
                push_sequence(
                    &mut turn.effects.scratch.displaced,
                    self.state.contents.at(entry_index).sequence,
                );
                self.state.contents.mark_leaving(entry_index);
            }
            self.counters.displaced += 1;
        }
        displaced
    }
}
