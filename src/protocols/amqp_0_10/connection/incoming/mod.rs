//! Frames from the peer.
//!
//! - `receive`: all frames, one by one.
//! - `transfer`: turns a transfer into a publish.
//! - `whole_transfers`: the fast path for transfers that are completely contained in the read buffer.
//! - `batch`: the publishes of one read buffer.

pub(crate) mod batch;
pub(crate) mod receive;
pub(crate) mod transfer;
pub(crate) mod whole_transfers;
