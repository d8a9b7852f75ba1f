//! A small AMQP client on the adapters' codecs, for the command line and the benchmark: 0-9-1 here, 0-10 in
//! [`amqp_0_10`], and 1.0 in [`amqp_1_0`].
//!
//! ```text
//! Address ("amqp[s]://...") -> Connection::open -> open_channel, declare_queue, bind, consume, get, ...   one reply awaited each
//! PublishTemplate -> many publishes in one buffer -> Connection::write -> socket
//! socket -> Connection::read -> next_frame: frames borrowed from the read buffer -> ContentProgress, ConfirmWindow
//! ```
//!
//! One task owns a connection and all its channels: there is no background task, and unread data stays in the
//! socket, so a slow consumer applies backpressure to its broker. Heartbeats are negotiated off.

mod address;
pub mod amqp_0_10;
pub mod amqp_1_0;
mod confirms;
mod connection;
mod content;
mod error;
mod handover;
mod handshake;
mod inbox;
mod operations;
mod publish;
mod socket;
mod tls;
pub mod url;

pub use address::{Address, AddressError};
pub use confirms::ConfirmWindow;
pub use connection::{Connection, Options};
pub use content::{ContentProgress, Message};
pub use error::{ClosedBy, Error};
pub use handover::{LoggedIn, Login};
pub use operations::{Consumer, Exchange, Queue, QueueState};
pub use publish::PublishTemplate;
pub use socket::Socket;
pub use tls::{ParameterError, Tls};
