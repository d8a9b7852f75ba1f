//! What openraft asks of us: types, a runtime, storage and a network.

pub mod network;
mod runtime;
pub mod storage;
pub mod types;
mod watch;
