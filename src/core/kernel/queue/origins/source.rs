//! Gives origin ids to the deliveries for a bridge, and to the due messages of a delayed exchange.

use super::{Change, DurableSequence, Generation, OriginId};
use crate::command::CommandLog;
use crate::ids::Sequence;
use crate::queue::origins::Origins;
use crate::queue::state::State;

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

impl Origins {
    /// Gives `unused` to the present and future entries that have no generation.
    pub(crate) fn name_generation(
        &mut self,
        unused: Generation,
        state: &mut State,
        log: &mut impl CommandLog,
    ) {
        let lowest = state.lowest_sequence();
        let leading = self.lead(state, log);
        leading.stable = DurableSequence::default();
        let spans = &mut leading.spans;
        match spans.last_mut() {
            Some((_, generation)) => _ = generation.get_or_insert(unused),
            None => spans.push((Sequence(0), Some(unused))),
        }
        let empty = spans.partition_point(|(first, _)| *first <= lowest).saturating_sub(1);
        spans.drain(..empty.max(spans.len().saturating_sub(MAX_SPANS)));
        let change = Change::Spans(spans.clone());
        self.log(change, state, log);
    }

    /// Raises the floor over the entries whose removal has become durable.
    pub(crate) fn raise_floor(&mut self, state: &State, log: &impl CommandLog) {
        if let Some(leading) = &mut self.0.get_or_insert_default().leading {
            leading.floor.follow(state.lowest_sequence(), log);
        }
    }

    /// Whether new entries get ids.
    pub(crate) fn has_generation(&self) -> bool {
        let leading = self.0.as_ref().and_then(|origins| origins.leading.as_ref());
        leading.and_then(|it| it.spans.last()).is_some_and(|(_, generation)| generation.is_some())
    }

    /// The sequence below which the entries would have the same ids after a crash or a failover.
    pub(crate) fn stable_below(&mut self, state: &State, log: &impl CommandLog) -> Sequence {
        let has_generation = self.has_generation();
        let origins = self.0.get_or_insert_default();
        let Some(leading) = origins.leading.as_mut().filter(|it| has_generation && it.spans == origins.spans)
        else {
            return Sequence(0);
        };
        leading.stable.follow(state.next, log);
        leading.stable.value
    }

    pub(crate) fn origin_id(&self, sequence: Sequence) -> Option<OriginId> {
        let leading = self.0.as_ref()?.leading.as_ref()?;
        let generation = leading.spans.iter().rfind(|(first, _)| *first <= sequence)?.1?;
        Some(OriginId { generation, sequence, floor: leading.floor.value })
    }
}
