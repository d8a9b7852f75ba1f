//! What the nodes agree on, and how it is proposed and applied.

pub mod forget;
pub mod host;
pub mod leader;
pub mod proposer;
pub mod roster;
