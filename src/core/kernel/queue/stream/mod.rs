//! Streams: queues whose consumers read without removing anything. docs/internals/streams.md explains the design.
//!
//! A stream keeps its messages as the entries and stored pages of any long queue, and all of them stay ready. Its
//! messages never expire, so the `expires` field of each entry holds the time of its arrival.
//!
//! - `events`: what commands and consumers do to the stream.
//! - `history`: the logged state besides the entries.
//! - `reader`: the position of one consumer, and its deliveries.
//! - `readers`: all readers of a stream, which share a memory budget and the stored offsets.
//! - `reading`: requests to the store, and their results.
//! - `retention`: decides which messages are removed.
//! - `report`: what operators see.
//! - `skips`: counts what consumers miss because of retention.
//! - `steps`: connects these parts to the steps of the queue.

mod events;
mod history;
mod reader;
mod readers;
mod reading;
mod report;
mod retention;
mod skips;
mod steps;

pub(crate) use history::{CopyVerdict, is_copy};
pub use history::{MAX_STORED_OFFSETS, copy_id};
pub use reading::ReadAhead;
pub use report::{ReaderReport, StreamExtent, StreamReport};

use crate::ids::Sequence;
use history::History;
use readers::Readers;

/// What a stream has besides the state of every queue.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    history: History,
    readers: Readers,
    /// The removal of the entries below this sequence is proposed.
    trimmed_below: Sequence,
    /// The queue's memory budget in bytes. The entries use it only while there are readers.
    pub(crate) budget: usize,
}

impl Stream {
    pub(crate) fn memory(&self) -> usize {
        size_of::<Stream>() + self.history.memory() + self.readers.memory()
    }

    pub(crate) fn has_readers(&self) -> bool {
        !self.readers.is_empty()
    }

    /// The part of the stream in the state hash.
    pub(crate) fn hash(&self) -> u64 {
        self.history.hash()
    }

    /// Forgets everything that only a leader knows.
    pub(crate) fn resign(&mut self) {
        self.history.resign();
        (self.readers, self.trimmed_below) = Default::default();
    }
}
