//! Routing and queues, without I/O, clocks or randomness.
//!
//! Time, ids and random seeds are arguments, so a log that is replayed on another machine gives the same
//! state.
//!
//! A protocol adapter turns bytes into [`session::Publish`]es and [`session::Request`]s. The engine routes
//! them through a [`topology::Topology`], and calls each [`queue::Queue`] once per batch. A queue answers
//! with [`command::Command`]s, which a log must keep, and with [`effect::Effects`], which the caller must
//! carry out.
//!
//! The main modules, whose order is in docs/internals/architecture.md:
//! - `queue`: queues, with their consumers and messages.
//! - `topology`: exchanges, bindings, queue declarations and policies of a virtual host.
//! - `router`: which bindings of an exchange match a message.
//! - `session`: the messages between adapters and the engine.
//! - `selector`: the filter language of consumers.
//! - `delay`: the headers and settings that delay messages.
//! - `delivery_limits`: the settings that pause or limit deliveries.
//! - `hops`: the headers that end loops between brokers.
//! - `branch`: branches of distributed transactions.

pub mod branch;
pub mod command;
pub mod delay;
mod delivery;
pub mod delivery_limits;
pub mod effect;
mod exchange_kind;
pub mod extensions;
pub mod hops;
pub mod ids;
pub mod message;
pub mod output;
pub mod pattern;
pub mod properties;
pub mod queue;
pub mod refusal;
pub mod router;
pub mod selector;
pub mod session;
pub mod settings;
pub mod stream;
pub mod topology;
pub mod value;

pub use ids::{ConnectionId, ConsumerId, Origin, QueueId, Sequence, SessionId, Time};
pub use message::{Body, HeadReader, Message, MessageView, Overlay};
pub use refusal::Refusal;
pub use value::Value;
