//! Drops the publishes whose origin ids a queue knows, and logs the ids of the others.

use super::{Announced, Change, OriginId, OriginState, Origins};
use crate::command::{Command, CommandLog, NewEntry};
use crate::ids::Sequence;
use crate::queue::state::State;

impl Announced {
    /// The id that the entry with this sequence has, or would have if the series went on.
    fn id_of(&self, sequence: u64) -> OriginId {
        OriginId { sequence: Sequence(self.id.sequence.0.wrapping_add(sequence - self.first.0)), ..self.id }
    }

    fn end(&self) -> u64 {
        self.first.0.saturating_add(self.count)
    }
}

fn announcement(first: Sequence, entries: &[NewEntry<'_>]) -> Vec<Announced> {
    let mut announced = Vec::<Announced>::new();
    for (sequence, entry) in (first.0..).zip(entries) {
        let Some(id) = entry.message.origin_id() else { continue };
        match announced.last_mut() {
            Some(last) if last.end() == sequence && last.id_of(sequence) == id => last.count += 1,
            _ => announced.push(Announced { first: Sequence(sequence), count: 1, id }),
        }
    }
    announced
}

impl Origins {
    /// Whether the queue has stored the message with this id, or has proposed to.
    pub(crate) fn knows(&mut self, id: OriginId) -> bool {
        let origins = self.0.get_or_insert_default();
        let last = if id.generation.is_ordered() { Sequence(u64::MAX) } else { id.sequence };
        let covering = (id.generation, id.sequence)..=(id.generation, last);
        origins.stored.contains(id)
            || origins.leading.as_ref().is_some_and(|it| it.proposed.range(covering).next().is_some())
    }

    /// The first copy of a repeat may not be durable yet, so its confirm waits for a command that follows in the log.
    pub(crate) fn confirm_repeats(&mut self, state: &mut State, log: &mut impl CommandLog) {
        self.log(Change::Announce(Vec::new()), state, log);
    }

    /// Logs the ids of the entries that a command is about to add. Returns whether there are any.
    pub(crate) fn announce(
        &mut self,
        command: &Command<'_>,
        state: &mut State,
        log: &mut impl CommandLog,
    ) -> bool {
        let leading = self.lead(state, log);
        let Command::Enqueue { first, entries } = *command else { return false };
        let announced = announcement(first, entries);
        if announced.is_empty() {
            return false;
        }
        let ids = entries.iter().filter_map(|entry| entry.message.origin_id());
        leading.proposed.extend(ids.map(|id| (id.generation, id.sequence)));
        self.log(Change::Announce(announced), state, log);
        true
    }

    /// Makes the announced ids of these new entries known.
    #[inline(never)]
    pub(crate) fn remember(&mut self, first: Sequence, count: usize) {
        let Some(OriginState { announced, stored, leading, .. }) = self.0.as_deref_mut() else { return };
        for sequence in (first.0..=u64::MAX).take(count) {
            while announced.pop_front_if(|series| series.end() <= sequence).is_some() {}
            let Some(series) = announced.front() else { return };
            if series.first.0 <= sequence {
                let id = series.id_of(sequence);
                stored.insert(id, Sequence(sequence));
                if let Some(leading) = leading {
                    leading.proposed.remove(&(id.generation, id.sequence));
                }
            }
        }
    }
}
