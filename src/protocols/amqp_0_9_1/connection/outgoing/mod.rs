//! Messages to the peer.
//!
//! - `deliver`: encodes all deliveries.
//! - `delivery_template`: the fast path for a delivery that is similar to the previous one.

pub(crate) mod deliver;
pub(crate) mod delivery_template;
