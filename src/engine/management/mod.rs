//! Monitoring and operations for operators.
//!
//! - `report`, `published`: the statistics for the HTTP API, the metrics and the command line, and their
//!   collection
//! - `counters`, `traffic`: counters
//! - `samples`, `history`: statistics over time, and their rates
//! - `details`: details of one virtual host, for AMQP 0-10 management
//! - `events`, `emit`: events, and where they are raised
//! - `operations`: purging and moving selected messages

pub mod details;
pub mod operations;
pub(crate) mod published;
pub mod report;
pub mod samples;
