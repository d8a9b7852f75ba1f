//! Gives origin ids to the deliveries for a bridge.

use super::{Change, Generation, OriginId};
use crate::command::CommandLog;
use crate::ids::Sequence;
use crate::message::Message;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::{Queue, QueueGone, State, Turn};
use std::sync::Arc;

/// The most spans that a queue keeps. Each restart can add one. The entries of a dropped span get no ids.
const MAX_SPANS: usize = 64;

impl State {
    /// No lower sequence can be delivered. A delayed entry does not count, because it gets a new one when it is due.
    fn lowest_sequence(&self) -> Sequence {
        let contents = &self.contents;
        let in_memory = contents.first_from(Sequence(0)).map_or(self.next, |(sequence, _)| sequence);
        contents.stored_pages.front().map_or(in_memory, |page| page.first.min(in_memory))
    }
}

impl Queue {
    /// Gives `unused` to the present and future entries that have no generation. Call this before a consumer with
    /// origin ids attaches. It always logs a command, and the ids are stable once that command is durable.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn name_generation<L: CommandLog, W>(
        &mut self,
        unused: Generation,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        let lowest = self.state.lowest_sequence();
        let spans = &mut self.lead_origins(turn).spans;
        match spans.last_mut() {
            Some((_, generation)) => _ = generation.get_or_insert(unused),
            None => spans.push((Sequence(0), Some(unused))),
        }
        let empty = spans.partition_point(|(first, _)| *first <= lowest).saturating_sub(1);
        spans.drain(..empty.max(spans.len().saturating_sub(MAX_SPANS)));
        let change = Change::Spans(spans.clone());
        self.commit_change(change, turn);
        Ok(())
    }

    /// Raises the floor over the entries whose removal has become durable.
    pub(crate) fn raise_floor(&mut self, log: &impl CommandLog) {
        let (lowest, unsynced) = (self.state.lowest_sequence(), log.unsynced());
        if let Some(leading) =
            self.origins_mut().leading.as_mut().filter(|it| it.next_floor.1 <= unsynced.start)
        {
            leading.floor = std::mem::replace(&mut leading.next_floor, (lowest.0, unsynced.end)).0;
        }
    }

    /// Like [`Extended::with_queue_headers`], and with the entry's origin id in the overlay.
    pub(crate) fn with_origin_id(&self, entry_index: EntryIndex) -> Option<Arc<Message>> {
        let marked =
            self.extended.with_queue_headers(&self.state.contents, &self.settings.readers, entry_index);
        let Some(id) = self.origin_id(self.state.contents.at(entry_index).sequence) else { return marked };
        let mut message = marked.or_else(|| Some(self.state.contents.message(entry_index)?.to_shared()))?;
        Arc::make_mut(&mut message).overlay.get_or_insert_default().origin_id = Some(id);
        Some(message)
    }

    fn origin_id(&self, sequence: Sequence) -> Option<OriginId> {
        let leading = self.origins()?.leading.as_ref()?;
        let generation = leading.spans.iter().rfind(|(first, _)| *first <= sequence)?.1?;
        Some(OriginId { generation, sequence, floor: Sequence(leading.floor) })
    }
}
