//! The messages of a queue: entries in order, message bytes in memory, and pages that only the store has.
//!
//! - `contents.rs`: all entries of a queue with their counts. Every change of an entry goes through it.
//! - `priority_level.rs`, `block.rs`, `entry.rs`: a priority level is made of blocks, a block of entries.
//! - `message_memory.rs`: keeps a message in memory, packed in a chunk or shared.
//! - `chunk.rs`, `packed.rs`, `labels.rs`: memory for small messages, their layout, and their shared fields.
//! - `pages/`: the middle of a long queue, which leaves memory page by page.
//! - `saved.rs`: entries as plain data.
//! - `lookup/`: finds entries for the store and for operators.
//! - `sequence_set.rs`: the compact set of entries that dispatch skips.
//! - `schedule/`: entries that wait for their due time, in memory or in runs that only the store has.
//! - `key_index.rs`: the keys of a fair queue's entries.
//! - `volume.rs`: a number of messages and their bytes.

pub(crate) mod block;
pub(crate) mod chunk;
pub(crate) mod contents;
pub(crate) mod entry;
pub(crate) mod key_index;
pub(crate) mod labels;
pub(crate) mod lookup;
pub(crate) mod message_memory;
pub(crate) mod packed;
pub(crate) mod pages;
pub(crate) mod priority_level;
pub(crate) mod saved;
pub(crate) mod schedule;
pub(crate) mod sequence_set;
pub(crate) mod sizing;

pub(crate) mod volume;
