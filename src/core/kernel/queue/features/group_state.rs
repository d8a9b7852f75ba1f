//! The message groups of a queue as an operator sees them. They are counted in steps of limited size.

use crate::effect::Fetch;
use crate::ids::Sequence;
use crate::message::MessageView;
use crate::queue::features::last_value::identity;
use crate::queue::{Queue, STEP_LIMIT};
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
    /// The header that names a message's group, if the queue has groups.
    #[must_use]
    pub fn group_header(&self) -> Option<&str> {
        self.groups.as_ref().map(|groups| &*groups.header)
    }

    /// The group of a message.
    pub(crate) fn group_of(&self, message: &MessageView<'_>) -> Option<Vec<u8>> {
        let groups = self.groups.as_ref()?;
        let value = self.readers.of(message.origin).header(message.head, &groups.header);
        let named = value.and_then(|value| identity(&value));
        named.or_else(|| self.default_group().map(|group| group.as_bytes().to_vec()))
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
        if let Some(group) = self.group_of(message)
            && (groups.len() < GROUPS_TOLD || groups.contains_key(&group))
        {
            let owner = self.groups.as_ref().and_then(|groups| groups.owner(&group));
            let state = groups.entry(group).or_default();
            state.messages += 1;
            state.owner = owner.map(|slot| slot.index());
        }
    }
}
