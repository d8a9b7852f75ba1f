//! The contents of the Raft log, and how entries are proposed and applied.

pub mod forget;
pub mod host;
pub mod leader;
pub mod proposer;
pub mod roster;
