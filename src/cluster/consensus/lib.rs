//! A replicated log: Raft on a journal.
//!
//! This is the only crate that knows openraft. Its interface is not generic, so openraft is compiled once. A
//! [`Group`] keeps its log in a [`Store`], runs its tasks in a [`Scope`], and asks its [`Host`] to apply
//! entries and to carry messages. [`Replicas`] runs the groups that store queues, whose logs the engine keeps.

pub mod codec;
mod group;
mod ids;
mod raft;
mod replica;
mod runtime;
mod scope;
mod store;
#[cfg(test)]
mod tests;

pub use group::{Group, GroupOptions, Host, Members, View};
pub use replica::{Connection, Lane, MAX_GROUP_MESSAGE, Peers, Replicas, Sender, Session};
pub use runtime::{Boxed, Runtime, TokioRuntime, unless};
pub use scope::{Fatal, Scope};
pub use store::{Opened, Store, journal_options};

/// Why something was not done.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The journal cannot be opened.
    #[error(transparent)]
    Open(#[from] fairlead_journal::Error),
    /// The journal takes no more records.
    #[error(transparent)]
    Write(#[from] fairlead_journal::Refused),
    /// Bytes are not what they should be.
    #[error("{0}")]
    Malformed(String),
    /// The group has refused, or has stopped.
    #[error("{0}")]
    Refused(String),
}

fn refused(error: impl ToString) -> Error {
    Error::Refused(error.to_string())
}
