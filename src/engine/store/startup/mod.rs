//! The start of a broker from its journal.
//!
//! - `recovery`: the journal's records become topologies and queues
//! - `recovered_queue`: one queue, while its records are replayed
//! - `open`: the broker that goes on with them
//! - `gate`: keeps the queues paused until all their settings are applied

pub(super) mod gate;
pub(crate) mod open;
pub(crate) mod recovered_queue;
pub(crate) mod recovery;
