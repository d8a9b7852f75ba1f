//! Messages to the peer.
//!
//! - `deliver`: encodes all deliveries.
//! - `resumable`: deliveries of sessions that can be resumed.
//! - `settle`: the peer's settlement of deliveries.

pub(crate) mod deliver;
pub(crate) mod resumable;
pub(crate) mod settle;
