//! Drops the publishes whose origin ids a queue knows, and logs the ids of the others.

use super::{Announced, Change, OriginId, Origins};
use crate::command::{Command, CommandLog, NewEntry};
use crate::ids::Sequence;
use crate::message::MessageView;
use crate::queue::{Queue, SharedWindows, Turn};

impl Announced {
    /// The id that the entry with this sequence has, or would have if the series went on.
    fn id_of(&self, sequence: u64) -> OriginId {
        OriginId { sequence: Sequence(self.id.sequence.0.wrapping_add(sequence - self.first.0)), ..self.id }
    }

    fn end(&self) -> u64 {
        self.first.0.saturating_add(self.count)
    }
}

impl Origins {
    fn knows(&self, id: OriginId) -> bool {
        self.stored.contains(id)
            || self.leading.as_ref().is_some_and(|it| it.proposed.contains(&(id.generation, id.sequence)))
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

impl Queue {
    /// Publishes a batch in which some entries have origin ids. Duplicates count as ignored.
    pub(crate) fn publish_once<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &mut [NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) {
        let origins = &*self.origins_mut();
        let is_new = |entry: &NewEntry<'_>| entry.message.origin_id().is_none_or(|id| !origins.knows(id));
        if entries.iter().all(is_new) {
            return self.publish_new(entries, turn);
        }
        let (indexes, mut new): (Vec<u32>, Vec<_>) =
            (0..).zip(entries.iter().copied()).filter(|(_, entry)| is_new(entry)).unzip();
        // The first copy may not be durable yet. The confirm waits for this command, which follows it in the log.
        self.commit_change(Change::Announce(Vec::new()), turn);
        self.publish_new(&mut new, turn);
        let effects = &mut turn.effects;
        effects.refused.iter_mut().for_each(|at| *at = indexes[*at as usize]);
        effects.withheld = effects.withheld.and_then(|at| indexes.get(at as usize).copied());
        effects.ignored += u32::try_from(entries.len() - new.len()).unwrap_or(0);
    }

    /// Commits a command that adds entries. Their messages are stored without origin ids, because a message that
    /// returns to this queue, for example as a dead letter, is not a duplicate.
    #[inline(never)]
    pub(crate) fn commit_with_origins<L: CommandLog, W>(
        &mut self,
        command: &Command<'_>,
        turn: &mut Turn<'_, L, W>,
    ) {
        let leading = self.lead_origins(turn);
        let Command::Enqueue { first, entries } = *command else { return self.record(command, turn) };
        let announced = announcement(first, entries);
        if announced.is_empty() {
            return self.record(command, turn);
        }
        let ids = entries.iter().filter_map(|entry| entry.message.origin_id());
        leading.proposed.extend(ids.map(|id| (id.generation, id.sequence)));
        self.commit_change(Change::Announce(announced), turn);
        let overlays: Vec<_> = entries.iter().map(|entry| entry.message.overlay?.without_origin()).collect();
        let stripped = entries.iter().zip(&overlays).map(|(entry, overlay)| NewEntry {
            message: MessageView { overlay: overlay.as_ref(), shared: None, ..entry.message },
            ..*entry
        });
        self.record(&Command::Enqueue { first, entries: &stripped.collect::<Vec<_>>() }, turn);
    }

    /// Makes the announced ids of these new entries known.
    #[inline(never)]
    pub(crate) fn remember_origins(&mut self, first: Sequence, count: usize) {
        let Origins { announced, stored, leading, .. } = self.origins_mut();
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
