//! What operators ask of a queue beyond its counts.

use crate::effect::Fetch;
use crate::ids::{Sequence, Time};
use crate::message::MessageView;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::{Ahead, Cursor, EntryState, Queue};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most groups that are listed. Messages of other groups are not counted.
pub const GROUPS_TOLD: usize = 10_000;

/// A group that has messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupState {
    /// The messages, including those that a consumer holds.
    pub messages: u64,
    /// The place of the consumer that has the group now, if any.
    pub owner: Option<usize>,
}

impl Queue {
    /// Looks at what follows the cursor, in one bounded step.
    #[must_use]
    pub fn look_ahead(&self, cursor: Cursor, state: EntryState, now: Time) -> Ahead {
        let now = if self.discipline.expires_entries() { now } else { Time(0) };
        self.state.contents.walk(cursor, state, self.state.expiry_check(now))
    }

    /// A number that changes whenever a message is delayed, or becomes a dead letter that may have to wait.
    #[must_use]
    pub fn waiting_arrivals(&self) -> u64 {
        let counters = &self.counters;
        let deaths = counters.rejected + counters.expired + counters.displaced + counters.exhausted;
        let letters = if self.state.limits.dead_letters_at_least_once == Some(true) { deaths } else { 0 };
        self.state.contents.delays_begun + self.state.proposed_delayed() + letters
    }

    /// Adds the messages from `from` on to `groups`, in the order of their sequences. At most 1,024 are read. Returns
    /// where to continue, if there are more. Messages that only the store has are added to `stored` instead.
    pub fn count_groups(
        &self,
        from: Sequence,
        groups: &mut BTreeMap<Vec<u8>, GroupState>,
        stored: &mut Vec<Fetch>,
    ) -> Option<Sequence> {
        let contents = &self.state.contents;
        let mut next = from;
        for _ in 0..STEP_LIMIT {
            let (sequence, entry_index) = contents.first_from(next)?;
            let entry = contents.at(entry_index);
            match contents.message(entry_index) {
                Some(message) => self.count_in_group(&message, groups),
                None => stored.push(Fetch { sequence, position: entry.position, length: entry.size }),
            }
            next = Sequence(sequence.0 + 1);
        }
        Some(next)
    }

    /// Adds a message of this queue to `groups`.
    pub fn count_in_group(&self, message: &MessageView<'_>, groups: &mut BTreeMap<Vec<u8>, GroupState>) {
        if let Some(group) = self.discipline.group_of(&self.settings.readers, message)
            && (groups.len() < GROUPS_TOLD || groups.contains_key(&group))
        {
            let owner = self.discipline.groups().and_then(|groups| groups.owner(&group));
            let state = groups.entry(group).or_default();
            state.messages += 1;
            state.owner = owner.map(|slot| slot.index());
        }
    }

    /// The number of messages that consumers have removed, with or without an acknowledgement.
    #[must_use]
    pub fn consumed(&self) -> u64 {
        let browsed = self.seldom_counters().map_or(0, |counters| counters.browsed_no_ack);
        self.counters.accepted + self.counters.delivered_no_ack + self.counters.got_no_ack - browsed
    }
}
