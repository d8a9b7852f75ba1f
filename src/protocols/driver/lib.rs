//! Drives a connection of any protocol between its socket, its [`Adapter`](fairlead_adapter::Adapter) and the engine.
//!
//! - `pump`: the connection's task. It owns the socket and the timer, and applies backpressure.
//! - `driver`: passes publishes, requests, events and deliveries between the adapter and the engine. It does no I/O.
//! - `deferral`: lets other sessions continue while one waits for the cluster.
//! - `settlement_order`: the settlements that a later publish must not overtake.
//! - `held_settlements`: those that wait for the confirms of earlier publishes.
//! - `sessions`: which engine connection serves a session.
//! - `socket`: the byte stream, which may run through a WebSocket.
//! - `status`: what the HTTP API shows about the connection, and why it ends.
//! - `publish_budget`: how much one iteration may publish.
//! - `input`, `output_memory`, `publish_memory`: buffers that the connections of a thread share.
//! - `polling`: when a connection busy-polls before it sleeps.
//! - `timer`: the connection's single timer.

mod deferral;
mod departure;
mod driver;
mod held_settlements;
mod input;
mod output_memory;
mod polling;
mod publish_budget;
mod publish_memory;
mod pump;
pub mod sessions;
mod settlement_order;
mod socket;
mod status;
mod timer;

pub use driver::{Driver, encode_deliveries};
pub use publish_budget::PublishBudget;
pub use pump::{End, Pump, PumpSettings};
pub use socket::{Framing, Pipe, Socket};
pub use status::ConnectionStatus;
