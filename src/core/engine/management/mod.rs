//! Monitoring and operations for operators.
//!
//! - `report`, `published`: the statistics for the HTTP API, the metrics and the command line, and their
//!   collection
//! - `fair_keys`: the keys of fair queues
//! - `samples`: statistics over time, and their rates
//! - `ages`: the age of the oldest ready message of each queue
//! - `discards`: the account of discarded messages
//! - `index`: fast access to the statistics of many queues
//! - `details`: details of one virtual host, for AMQP 0-10 management
//! - `action`: what the actions on a queue of any node have in common
//! - `operations`, `selection`: operators' actions, such as purging and moving selected messages
//! - `clients`: lists and closes the connections of a broker, also for other nodes
//! - `search`: finds messages in a queue without changing it, and discards them

pub(crate) mod action;
mod ages;
pub mod clients;
pub mod details;
mod discards;
pub mod fair_keys;
mod index;
pub mod operations;
mod published;
pub mod report;
pub mod samples;
pub mod search;
mod selection;
pub mod streams;

pub(crate) use published::Reports;
