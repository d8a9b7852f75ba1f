//! Frames from the peer.
//!
//! - `receive`: all frames, one by one.
//! - `content`: headers and bodies of publishes.
//! - `whole_publishes`: the fast path for publishes that are completely contained in the read buffer.
//! - `batch`: the publishes of one read buffer.

pub(crate) mod batch;
pub(crate) mod content;
pub(crate) mod receive;
pub(crate) mod whole_publishes;
