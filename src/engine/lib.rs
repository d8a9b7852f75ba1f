//! The broker as a library: topology, queues and sessions, without sockets.
//!
//! A connection's task hands its publishes in batches, and its requests one by one, to its [`Connection`].
//! The engine routes them by the topology's snapshot, enters each queue once a batch, and puts deliveries
//! into the outboxes of consumers' connections, whose tasks take them out. A janitor does what is due at a
//! certain time.
//!
//! The rooms:
//! - `connection`: a client's connection, its sessions and its outbox
//! - `access`: permissions, limits of users and virtual hosts, and the audit trail
//! - `publish`: messages on their way into queues, and their confirms
//! - `queue`: queues behind their locks, their deletion and their dead letters
//! - `consume`: consumers, credit and settlement
//! - `topology`: virtual hosts, exchanges and bindings
//! - `transaction`: local and distributed transactions
//! - `store`: what is recorded in the journal, and the start from it
//! - `pressure`: when publishers are stopped
//! - `management`: counters, reports, events and an operator's work on queues
//! - `administration`: users, virtual hosts and policies that administrators change at run time
//! - `cluster`: what a broker does as one node of several
//! - `runtime`: clock, janitor, and buffers that are used again
//!
//! Locks have ranks: topology writer, then histories of exchanges, then queue, then leaf (outbox, timers). A
//! task holds one lock of a rank at a time. Nothing is locked under a leaf. No lock is held across an await,
//! and wakers are called when no lock is held.

pub mod access;
pub mod administration;
mod broker;
pub mod cluster;
mod connection;
mod consume;
mod explain;
mod management;
mod pressure;
mod publish;
mod queue;
mod reload;
mod runtime;
mod settings;
mod store;
mod topology;
mod transaction;

#[cfg(test)]
mod tests;

pub use broker::Broker;
pub use connection::outbox;
pub use fairlead_auth as auth;
pub use management::{counters, details, events, operations, report, samples};
// Other crates use these without the names of their folders.
pub use connection::Connection;
pub use connection::internal::Addressed;
pub use connection::registry::{
    ConsumerDescription, Description, Endpoints, Entry, SessionDescription, Transactions,
};
pub use consume::reply_to::REPLY_PREFIX;
pub use explain::explain;
pub use pressure::LOW_ON_DISK;
pub use pressure::memory::LOW_ON_MEMORY;
pub use reload::SettingsError;
pub use runtime::clock::{Clock, ClockHand};
pub use runtime::log_limit::LogLimit;
pub use settings::{DeclaredHost, Settings};
pub use store::{Described, Describer, Detail, holds_data, missing};
pub use store::{
    Fatal, Interrupt, JOURNAL_FOLDER, OpenError, Opened, Scan, Snapshot, SnapshotError, Storage,
};
