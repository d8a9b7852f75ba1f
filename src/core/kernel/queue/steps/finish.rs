//! The final phase of every queue step.

use crate::command::{Command, CommandLog, DropReason, count_of, sequences_of};
use crate::ids::Time;
use crate::queue::entries::entry::earlier;
use crate::queue::{DiscardReason, Queue, Turn};

/// How long an empty queue keeps its memory, in milliseconds.
const TRIM_AFTER: u64 = 1000;

impl Queue {
    /// End a step: drop what has expired or is over the limits, record what was decided, and set the next
    /// deadline.
    pub(crate) fn finish<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        if let Some(keys) = self.discipline.keys_mut() {
            keys.drop_replaced(&mut self.state, &mut turn.effects.scratch.replaced);
        }
        if self.state.has_too_many_letters {
            self.count_letters(turn);
        }
        if self.pending.has_unread() {
            self.continue_unread_requeues(turn);
        }
        if self.state.frozen {
            return self.flush_drops(turn);
        }
        if self.discipline.stream().is_some() {
            return self.finish_stream(turn);
        }
        if !self.state.offer_awaits_store(turn.now) || self.consumers.front().is_none() {
            self.state.offer_at = Time(0);
            self.expire_heads(turn);
            if self.enforce_limits(turn) > 0 {
                // An entry that is the first now may have expired already.
                self.expire_heads(turn);
            }
        }
        self.flush_drops(turn);
        if self.state.emptying && !self.state.deleting {
            self.continue_emptying(turn);
        }
        if self.extended.0.is_some() {
            self.release_due(turn);
        }
        if self.state.contents.split || self.state.contents.has_mixed_pages() {
            let has_consumers = self.consumers.len() > 0;
            self.paging().fetch_page(has_consumers, turn.effects);
        }
        if self.state.contents.is_empty()
            && let Some(groups) = self.discipline.groups_mut()
        {
            groups.forget_parked();
        }
        if self.state.contents.is_empty()
            && self.trim_at.0 == 0
            && self.state.contents.memory() > crate::queue::IDLE_MEMORY
        {
            self.trim_at = turn.now.after_milliseconds(TRIM_AFTER);
        }
        turn.effects.deadline =
            self.deadline().into_iter().chain(self.state.backlog_deadline(turn.now)).min();
        if self.extended.0.is_some() && !self.state.emptying {
            self.delete_if_empty(turn);
            self.extended.check_thresholds(&self.state.contents, turn.now, turn.effects);
        }
    }

    /// When [`Queue::tick`] must be called next.
    #[must_use]
    pub fn deadline(&mut self) -> Option<Time> {
        let mut next = earlier(self.trim_at, self.gate.deadline());
        // If too many dead letters are leaving, the next departure continues the expiry.
        if self.state.contents.expiring > 0 && self.state.may_expire(1) && self.discipline.expires_entries() {
            if let Some(due) = self.discipline.keys().and_then(|keys| keys.expiries.deadline()) {
                next = earlier(next, due);
            }
            // The arrival of a page continues the expiry too.
            let contents = &mut self.state.contents;
            let heads = if contents.awaited_page().is_some() { 0 } else { contents.head_levels() };
            for level in self.state.contents.levels.iter_mut().take(heads) {
                if let Some(place) = level.next_ready() {
                    next = earlier(next, level.at(place).expires);
                }
            }
        }
        if let Some(due) = self.state.contents.activation_deadline() {
            next = earlier(next, due);
        }
        if let Some(end) = self.idle_end() {
            next = earlier(next, end);
        }
        if let Some(extended) = &self.extended.0 {
            next = earlier(earlier(next, extended.succession), self.delete_time());
        }
        if let Some(end) = self.ids.deadline(&self.state) {
            next = earlier(next, end);
        }
        (next.0 != 0).then_some(next)
    }

    /// Record the entries that the step has decided to drop.
    pub(crate) fn flush_drops<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let scratch = &mut turn.effects.scratch;
        if scratch.expired.is_empty()
            && scratch.displaced.is_empty()
            && scratch.exhausted.is_empty()
            && scratch.replaced.is_empty()
        {
            return;
        }
        for (reason, discard, mut ids) in [
            (DropReason::Expired, DiscardReason::Expired, std::mem::take(&mut scratch.expired)),
            (DropReason::Displaced, DiscardReason::LengthLimit, std::mem::take(&mut scratch.displaced)),
            (DropReason::DeliveryLimit, DiscardReason::DeliveryLimit, std::mem::take(&mut scratch.exhausted)),
            (DropReason::Replaced, DiscardReason::Replaced, std::mem::take(&mut scratch.replaced)),
        ] {
            if !ids.is_empty() {
                if reason == DropReason::Replaced {
                    self.seldom_counters.get_or_insert_default().replaced += count_of(&ids);
                }
                let new = sequences_of(&ids).filter(|sequence| !self.state.page_is_purged(*sequence));
                turn.effects.discard(discard, new.count() as u64);
                self.commit(&Command::Drop { ids: &ids, reason }, turn);
            }
            ids.clear();
            let scratch = &mut turn.effects.scratch;
            *match reason {
                DropReason::Expired => &mut scratch.expired,
                DropReason::Displaced => &mut scratch.displaced,
                DropReason::DeliveryLimit => &mut scratch.exhausted,
                _ => &mut scratch.replaced,
            } = ids;
        }
    }
}
