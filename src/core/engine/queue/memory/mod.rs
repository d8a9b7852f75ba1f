//! Keeps the queues and their deliveries within the memory budget.
//!
//! - `eviction`: frees the memory of queues
//! - `delivery_budget`: the share for deliveries in transit
//! - `departing`: dead letters that wait to be sent
//! - `letter_round`: chooses the dead letters that memory and the disk have room for

pub(super) mod delivery_budget;
pub(super) mod departing;
pub(super) mod eviction;
pub(super) mod letter_round;
