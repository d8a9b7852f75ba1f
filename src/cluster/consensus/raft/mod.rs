//! The implementations that openraft requires: types, a runtime, storage and a network.

pub mod divergence;
pub mod either;
pub mod membership;
pub mod network;
mod runtime;
pub mod storage;
pub mod types;
mod watch;
pub mod wire;
