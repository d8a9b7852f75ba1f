//! What operators see of a stream.

use super::Stream;
use super::reading::first_from;
use crate::ids::{Sequence, Time};
use crate::queue::state::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The offsets that a stream has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamExtent {
    /// The offset of the oldest message. It equals `next_offset` if the stream is empty.
    pub first_offset: u64,
    /// The offset that the next message gets.
    pub next_offset: u64,
    /// When the oldest message arrived.
    pub oldest: Option<Time>,
    /// The number of offsets that retention removed before a reader or a stored offset got to them, since this node
    /// began to serve the stream.
    pub skipped: u64,
}

/// A consumer of a stream, or a stored offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReaderReport {
    /// The name of the stored offset, or the tag of a consumer without one.
    pub name: Arc<str>,
    /// The stored offset, or the offset that a consumer without one gets next.
    pub offset: u64,
    /// The number of offsets from there on that the stream has.
    pub lag: u64,
    /// When the first of those messages arrived.
    pub waiting_since: Option<Time>,
    /// The number of attached consumers.
    pub consumers: u32,
    /// The number of offsets that retention removed before these consumers, or the next one, got to them.
    pub skipped: u64,
    /// The offset of the first message that the present consumer has requeued, which the stored offset cannot pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_at: Option<u64>,
}

/// The positions in a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamReport {
    /// The offsets that the stream has.
    pub extent: StreamExtent,
    /// The stored offsets, by name.
    pub stored: Vec<ReaderReport>,
    /// The consumers without a stored offset.
    pub unnamed: Vec<ReaderReport>,
}

impl Stream {
    pub(super) fn extent(&self, state: &State) -> StreamExtent {
        let (first, end) = (first_from(&state.contents, Sequence(0)), state.next);
        StreamExtent {
            first_offset: first.map_or(end, |(first, _)| first).0 - 1,
            next_offset: end.0 - 1,
            oldest: first.map(|(_, arrival)| arrival),
            skipped: self.readers.skipped.0,
        }
    }

    pub(super) fn report(&self, state: &State) -> StreamReport {
        let at = |name: &Arc<str>, next: Sequence| {
            let waiting = first_from(&state.contents, next);
            ReaderReport {
                name: Arc::clone(name),
                offset: next.0 - 1,
                lag: waiting.map_or(0, |(first, _)| state.next.0 - first.0),
                waiting_since: waiting.map(|(_, arrival)| arrival),
                consumers: 0,
                skipped: 0,
                held_at: None,
            }
        };
        let extent = self.extent(state);
        let mut stored: BTreeMap<_, _> =
            self.history.offsets().iter().map(|(name, offset)| (name, at(name, offset.next))).collect();
        let mut unnamed = Vec::new();
        for reader in self.readers.iter() {
            match &reader.options.name {
                Some(name) => stored.get_mut(name).into_iter().for_each(|report| {
                    report.consumers += 1;
                    report.held_at = self.history.offsets()[name].returned.map(|returned| returned.0 - 1);
                    report.skipped += reader.skips.count;
                }),
                None => unnamed.push(ReaderReport {
                    consumers: 1,
                    skipped: reader.skips.count,
                    ..at(&reader.options.tag, reader.next)
                }),
            }
        }
        for report in stored.values_mut().filter(|report| report.consumers == 0) {
            report.skipped = extent.first_offset.saturating_sub(report.offset);
        }
        StreamReport { extent, stored: stored.into_values().collect(), unnamed }
    }
}
