//! Monitoring and operations for operators.
//!
//! - `report`, `published`: the statistics for the HTTP API, the metrics and the command line, and their
//!   collection
//! - `samples`: statistics over time, and their rates
//! - `details`: details of one virtual host, for AMQP 0-10 management
//! - `operations`, `selection`: operators' actions, such as purging and moving selected messages
//! - `scan`: browsing a queue without changing it

pub mod details;
pub mod operations;
pub(crate) mod published;
pub mod report;
pub mod samples;
pub(crate) mod scan;
pub(crate) mod selection;
