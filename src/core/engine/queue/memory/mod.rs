//! Keeps the queues and their deliveries within the memory budget.
//!
//! - `eviction`: frees the memory of queues
//! - `delivery_budget`: the share for deliveries in transit

pub(super) mod delivery_budget;
pub(super) mod eviction;
