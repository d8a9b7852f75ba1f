//! Wakes the parked entries that may find a consumer now.

use crate::effect::Effects;
use crate::ids::Sequence;
use crate::message::HeadReaders;
use crate::queue::consumers::{Consumer, Consumers};
use crate::queue::delivery_batch::Slot;
use crate::queue::discipline::Discipline;
use crate::queue::discipline::groups::{Groups, ParkedEntry};
use crate::queue::entries::contents::Contents;
use crate::queue::entries::priority_level::PriorityLevel;

/// Groups may list this many entries that are gone.
const STALE: usize = 64;

impl Discipline {
    /// Whether consumers search through parked entries.
    pub(crate) fn searches_parked(&self, consumers: &Consumers) -> bool {
        consumers.selecting > 0 && self.groups().is_none() && !self.is_fair()
    }

    /// Wakes the parked entries that may find a consumer now.
    pub(crate) fn wake(
        &mut self,
        contents: &mut Contents,
        consumers: &mut Consumers,
        readers: &HeadReaders,
        effects: &mut Effects,
    ) {
        if self.searches_parked(consumers) {
            return consumers.wake_wanted(contents, readers, None, effects);
        }
        if consumers.front().is_none() {
            return;
        }
        let retry_parked = std::mem::take(&mut consumers.retry_parked);
        contents.key_index.iter_mut().filter(|_| retry_parked).for_each(|index| index.end_skipping());
        let parked: usize = contents.levels.iter().map(PriorityLevel::parked).sum();
        if parked == 0 {
            return;
        }
        let listed = self.groups().map_or(0, |groups| groups.parked_count());
        let some_refuse = consumers.no_local + consumers.selecting > 0;
        if (retry_parked && some_refuse) || listed > 2 * parked + STALE {
            return self.wake_all(contents);
        }
        let Some(groups) = self.groups() else { return };
        let (freed, waited_for) = (groups.freed(), groups.waited_for());
        freed.iter().for_each(|group| self.wake_group(contents, group));
        waited_for.into_iter().for_each(|slot| self.wake_for(contents, consumers, slot));
    }

    /// Wake the next entry for the owner of its group, if the owner can take one.
    fn wake_for(&mut self, contents: &mut Contents, consumers: &Consumers, slot: Slot) {
        if consumers.get(slot).is_some_and(Consumer::can_take) {
            self.wake_first(contents, |groups| groups.take_first(slot));
        }
    }

    /// Wake all parked entries.
    pub(crate) fn wake_all(&mut self, contents: &mut Contents) {
        contents.levels.iter_mut().for_each(PriorityLevel::wake_all);
        if let Some(groups) = self.groups_mut() {
            groups.forget_parked();
        }
    }

    /// Wake the next entry of a group that has no owner.
    fn wake_group(&mut self, contents: &mut Contents, group: &[u8]) {
        self.wake_first(contents, |groups| groups.take_first_of(group));
    }

    /// Wake the first entry that `next` names and that is still parked.
    fn wake_first(
        &mut self,
        contents: &mut Contents,
        mut next: impl FnMut(&mut Groups) -> Option<ParkedEntry>,
    ) {
        while let Some(parked) = self.groups_mut().and_then(&mut next) {
            let level = contents.levels.iter_mut().find(|level| level.number == parked.level());
            if level.is_some_and(|level| level.wake(parked.sequence())) {
                return;
            }
        }
    }

    /// Notes that a consumer has received a message of a group, and wakes the entry that may follow it.
    pub(crate) fn served_group(
        &mut self,
        contents: &mut Contents,
        consumers: &Consumers,
        group: Box<[u8]>,
        (slot, sequence): (Slot, Sequence),
    ) {
        match self.groups_mut().filter(|_| consumers.get(slot).is_some_and(|it| it.acknowledge)) {
            Some(groups) => {
                groups.claim(group, slot, sequence);
                self.wake_for(contents, consumers, slot);
            }
            None => self.wake_group(contents, &group),
        }
    }
}
