//! Enforces the limits of a queue by refusing or dropping messages.

use crate::command::{CommandLog, push_sequence};
use crate::message::DeathReason;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::entry::MessageLocation;
use crate::queue::entries::key_index::Measure;
use crate::queue::features::extensions::Extended;
use crate::queue::{Queue, Turn, Volume};
use crate::settings::Overflow;

impl Extended {
    fn limits_count_held(&self) -> bool {
        self.0.as_ref().is_some_and(|extended| extended.settings.limits_count_held)
    }
}

impl Queue {
    /// What counts against the limit of a queue that refuses messages or deletes itself.
    pub(crate) fn counted(&self) -> Volume {
        let waiting = if self.extended.limits_count_held() {
            self.state.contents.ready_and_unsettled()
        } else {
            self.state.contents.ready
        };
        if self.keeps_dead_letters() { waiting + self.state.contents.leaving } else { waiting }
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
                    !self.state.emptying && (counted.messages > most.0 || counted.bytes > most.1);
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
            // A long queue would otherwise load all its pages. The next attempt of its letters causes another step.
            let is_stored = matches!(contents.at(entry_index).location, MessageLocation::Stored);
            if dead_letter && (self.state.has_too_many_letters || (is_stored && !contents.keeps_pace(1))) {
                break;
            }
            displaced += 1;
            if dead_letter {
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
