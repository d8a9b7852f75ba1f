//! Starts a broker from its journal.
//!
//! - `recovery`: rebuilds topologies and queues from the journal's records
//! - `recovered_queue`: one queue, while its records are replayed
//! - `open`: builds the broker from the recovered state
//! - `gate`: keeps the queues paused until all their settings are applied

pub(crate) mod gate;
pub(crate) mod open;
pub(crate) mod recovered_queue;
pub(crate) mod recovery;
