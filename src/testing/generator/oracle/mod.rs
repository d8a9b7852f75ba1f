//! The oracles. `access`, `content`, `disk`, `effects`, `memory`, `order`, `service` and `streams` judge each event,
//! `previews` each removal, `definitions` each fault, and `census`, `routes` and `warnings` the state between two steps.
//! The others run after the last step:
//!
//! - `truth` judges the broker while the last fault and the stalled clients are still there.
//! - `progress` then heals everything, lets `consumers` and `retained` judge the clients' service, and empties the queues
//!   with `drains`.
//! - `fate` accounts for every message, with the rules of `reasons` and `jobs`.
//! - `reports` compares the losses with the broker's counts and previews.

pub mod access;
pub mod census;
mod consumers;
pub mod content;
pub mod definitions;
pub mod disk;
mod drains;
pub mod effects;
pub mod fate;
mod jobs;
pub mod memory;
pub mod order;
pub mod previews;
pub mod progress;
mod reasons;
pub mod reports;
mod retained;
pub mod routes;
pub mod service;
pub mod streams;
pub mod truth;
pub mod warnings;
