//! What operators see and do.
//!
//! - `report`: the figures that the HTTP API, the metrics and the command line read; `published` gathers them
//! - `counters`, `traffic`: what is counted
//! - `samples`, `history`: figures over time, and their rates
//! - `details`: more about one virtual host, for AMQP 0-10's management
//! - `events`, `emit`: events, and where they are raised
//! - `operations`: purging and moving chosen messages

pub mod counters;
pub mod details;
pub(crate) mod emit;
pub mod events;
mod history;
pub mod operations;
pub(crate) mod published;
pub mod report;
pub mod samples;
pub(crate) mod traffic;
