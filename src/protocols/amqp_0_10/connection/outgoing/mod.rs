//! Messages to the peer.
//!
//! - `deliver`: encodes all deliveries.
//! - `delivery_template`: the fast path for a delivery that is similar to the previous one.
//! - `resumable`: deliveries of sessions that can be resumed.
//! - `settle`: the peer's settlement of deliveries.

pub(crate) mod deliver;
pub(crate) mod delivery_template;
pub(crate) mod resumable;
pub(crate) mod settle;
