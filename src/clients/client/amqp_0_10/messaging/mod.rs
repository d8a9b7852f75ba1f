//! Addresses and links, as Qpid's messaging API has them: `name[/subject][; {options}]`.
//!
//! ```text
//! text -> NodeAddress -> Sender::open, Receiver::open: what is the name, a queue or an exchange? create it if asked to
//! Sender -> send -> exchange and routing key        Receiver -> fetch -> credit, timeout, a final poll -> Delivery
//! ```

mod address;
mod node;
mod options;
mod receiver;
mod sender;

pub use address::{NodeAddress, NodeAddressError};
pub use options::{Node, Policy, Reliability};
pub use receiver::Receiver;
pub use sender::Sender;

/// The application header that carries a message's subject.
pub const SUBJECT: &str = "qpid.subject";
