//! The broker as a library: topology, queues and sessions, without sockets.
//!
//! A connection's task passes publishes in batches, and requests one by one, to its [`Connection`]. The engine routes a
//! batch on a snapshot of the topology, locks each queue once, and puts deliveries into the outboxes of the consumers'
//! connections. A timer task does what is due at a certain time.
//!
//! Each top-level module is a component, and [`Broker`] wires them together. docs/internals/architecture.md lists the
//! components in layers. Each uses only lower layers, which `cargo xtask tidy` checks.
//!
//! Locks are taken in this order: the virtual hosts' change lock, a topology writer, the metadata's change lock or
//! exchange histories, a queue, and then a leaf such as an outbox or the timers. A task holds one lock of each rank at a
//! time. No lock is held across an await, and wakers are called when no queue is locked.

pub mod access;
pub mod administration;
mod broker;
pub mod cluster;
mod connections;
mod lifecycle;
mod management;
mod metadata;
mod model;
mod queue;
mod runtime;
mod services;
mod session;
mod store;
mod topology;
mod transaction;

#[cfg(test)]
mod tests;

pub use administration::SettingsError;
pub use broker::{
    Bridging, MemoryReport, OpenError, Opened, ProcessMemory, QueueDemand, RestoreError, Storage,
};
pub use broker::{Broker, Hosting};
pub use connections::{
    ConsumerDescription, Description, Endpoints, Entry, LargestHolder, SessionDescription, Transactions,
};
pub use fairlead_auth as auth;
pub use management::{clients, details, fair_keys, operations, report, samples, search, streams};
pub use model::explain;
pub use model::{DeclarationRules, DeclaredHost, Settings};
pub use queue::Addressed;
pub use queue::REPLY_PREFIX;
pub use queue::WithDeaths;
pub use runtime::LOW_ON_DISK;
pub use runtime::LOW_ON_MEMORY;
pub use runtime::LogLimit;
pub use runtime::NodeAlarm;
pub use runtime::{BridgeBuffers, BridgeWindow, Clock, ClockHand, MemoryLevel, MemoryProbe};
pub use runtime::{budget, counters, events, outbox};
pub use session::Caller;
pub use session::Connection;
pub use session::Queries;
pub use session::RouteFilter;
pub use session::SocketPermit;
pub use store::SpilledOutput;
pub use store::{
    CLUSTER_FOLDER, COPY_MARKER, Described, Describer, Detail, Fatal, Interrupt, JOURNAL_FOLDER, Snapshot,
    SnapshotError, UNFINISHED_JOURNAL, has_belonged_to_node, holds_data, mark_as_copy, mark_if_unopened,
    missing,
};
