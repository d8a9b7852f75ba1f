//! A small AMQP 0-10 client on the adapter's codec.
//!
//! ```text
//! Address ("user/password@host:port") -> Connection::open -> attach -> Session, a handle
//! commands with their session -> send -> number -> wait_for: completed by the broker, or its exception
//!                             -> query -> the result
//! socket -> frames -> segments -> completions, results, exceptions; transfers -> receive -> accept, release, complete
//! ```
//!
//! One task owns a connection and all its sessions: there is no background task. While the client waits or
//! writes, it reads all incoming frames and buffers them in their session, within the credit that was
//! granted. Spec: AMQP 0-10, clause 2.
//!
//! A caller that does its own I/O uses [`Connection::log_in`] and a [`SessionState`].

mod address;
mod connection;
mod error;
mod handshake;
mod incoming;
mod message;
pub mod messaging;
mod operations;
mod outgoing;
mod pump;
pub mod qmf;
mod resume;
mod session;
mod wire;

pub use address::{Address, AddressError, Credentials};
pub use connection::{Connection, Options, Session, random_uuid};
pub use error::{Error, SessionEnd};
pub use handshake::Handshake;
pub use incoming::{Content, Limits};
pub use message::{Delivery, Message, ReplyTo};
pub use operations::{
    Binding, BoundState, Credit, Exchange, ExchangeState, Queue, QueueState, Subscription, UNLIMITED, set_of,
};
pub use outgoing::{Answer, CommandNumber};
pub use resume::DetachedSession;
pub use session::{Event, SessionState};
