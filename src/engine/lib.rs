//! The broker as a library: topology, queues and sessions, without sockets.
//!
//! A connection's task passes publishes in batches, and requests one by one, to its [`Connection`]. The engine routes a
//! batch on a snapshot of the topology, locks each queue once, and puts deliveries into the outboxes of the consumers'
//! connections. A timer task does what is due at a certain time.
//!
//! [`Broker`] wires these components together. Each has private fields, and uses only those above it:
//!
//! | Component | Responsibility |
//! |---|---|
//! | `runtime::Runtime` | Clock, settings, counters, events, memory accounting and the timer task |
//! | `store::Store` | The journal, and waiting for the disk |
//! | `metadata::Metadata` | Users, permissions, policies and limits that administrators have created |
//! | `topology::VirtualHosts` | Virtual hosts with their exchanges and bindings |
//! | `administration::Logins` | Passwords, certificates and tokens |
//! | `access::AccessControl` | Permissions, and the usage of users |
//! | `queue::Queues` | Queues, dead letters and deletion. It reaches other nodes only through `RemoteQueues` |
//! | `transaction::Coordinator` | Local and distributed transactions |
//!
//! Sessions (`connection`, `publish`, `consume`), `administration`, `management` and `cluster` work through the broker.
//!
//! Locks are taken in this order: the virtual hosts' change lock, a topology writer, the metadata's change lock or
//! exchange histories, a queue, and then a leaf such as an outbox or the timers. A task holds one lock of each rank at a
//! time. No lock is held across an await, and wakers are called when no queue is locked.

pub mod access;
pub mod administration;
mod broker;
pub mod cluster;
mod connections;
mod management;
mod metadata;
mod model;
mod queue;
mod runtime;
mod session;
mod store;
mod topology;
mod transaction;

#[cfg(test)]
mod tests;

pub use broker::Broker;
pub use fairlead_auth as auth;
pub use management::{details, operations, report, samples};
pub use runtime::outbox;
pub use runtime::{counters, events};
// Other crates use these without the names of their folders.
pub use administration::reload::SettingsError;
pub use connections::{ConsumerDescription, Description, Endpoints, Entry, SessionDescription, Transactions};
pub use model::explain::explain;
pub use model::settings::{DeclaredHost, Settings};
pub use queue::consumers::reply_to::REPLY_PREFIX;
pub use runtime::clock::{Clock, ClockHand};
pub use runtime::log_limit::LogLimit;
pub use runtime::memory::LOW_ON_MEMORY;
pub use runtime::pressure::LOW_ON_DISK;
pub use session::Connection;
pub use session::internal::Addressed;
pub use store::{Described, Describer, Detail, holds_data, missing};
pub use store::{
    Fatal, Interrupt, JOURNAL_FOLDER, OpenError, Opened, Scan, Snapshot, SnapshotError, Storage,
};
