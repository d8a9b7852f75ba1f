//! The pure part of the owner of a virtual host's wills and retained messages. The crate `fairlead-mqtt-owner` runs it,
//! and docs/internals/mqtt.md has the design.
//!
//! - `commands`: what connections ask of the owner, and its answers.
//! - `sessions`: the owner's decisions.
//! - `encoding`: the stored form of both.

mod commands;
mod encoding;
mod sessions;
#[cfg(test)]
mod tests;

pub use crate::session::queues::{INBOX, RETAINED, SESSIONS};
pub use commands::{Action, Answer, Author, Command, Content, Epoch, Outcome, Position, Will};
pub use encoding::{Encoded, Trailing};
pub use sessions::{Decision, Sessions, offline_since};

use crate::session::OWN;
use crate::session::queues::{self, Part};
use bytes::Bytes;
use fairlead_kernel::session::{OwnedPublish, Request};
use fairlead_kernel::{Body, ConnectionId, MessageView};
use std::pin::Pin;

/// The size of the pieces of a large body.
const SEGMENT: usize = 256 * 1024;

/// A connection's way to the owner, through the agent on its node.
pub trait Link: std::fmt::Debug + Send + Sync {
    /// The id of the agent.
    fn agent(&self) -> u64;

    /// Whether the retained messages are available, and stay well below their limits with this many more bytes.
    fn has_ample_room(&self, vhost: &str, bytes: u64) -> bool;

    /// The bytes of delayed messages that the inbox may still take. It holds at most as many as the retained messages may have.
    fn room_for_delayed(&self, vhost: &str) -> u64;

    /// Sets the time of a command, and passes it on. The connection gets its [`Answer`] in a list, as the body of an
    /// `Event::Returned`. An [`Action::Close`] is repeated until it is stored, even after its connection has ended.
    fn submit(&self, vhost: &str, command: Command);
}

/// The way to the owner for an HTTP request, whose connection receives no answers.
pub trait Requests: std::fmt::Debug + Send + Sync {
    /// Passes on a command of this connection with this number. If the answer is lost, the future never ends.
    fn ask(
        &self,
        vhost: &str,
        sender: (ConnectionId, u64),
        action: Action,
    ) -> Pin<Box<dyn Future<Output = Outcome> + Send>>;
}

/// The requests that give a virtual host an owner, and retained messages with these limits.
#[must_use]
pub fn ensure_queues(max_bytes: u64, max_messages: Option<u64>) -> [Request; 3] {
    [
        (RETAINED, queues::for_retained(max_bytes, max_messages)),
        (SESSIONS, queues::for_sessions()),
        (INBOX, queues::for_inbox()),
    ]
    .map(|(name, settings)| Request::EnsureQueue { name: name.to_owned(), settings: Box::new(settings) })
}

/// The queues of a stored session, in the order in which they are deleted.
#[must_use]
pub fn queues_of(client: &str) -> [String; 2] {
    [Part::Stored.of(client), Part::Ledger.of(client)]
}

fn segments(body: &Bytes) -> Vec<Bytes> {
    body.chunks(SEGMENT).map(|chunk| body.slice_ref(chunk)).collect()
}

/// A publish of an encoded value to the default exchange. Its head is empty, which that of a client's message never is.
#[must_use]
pub fn envelope(key: &str, body: &Bytes, persistent: bool) -> OwnedPublish {
    let body = segments(body);
    let message =
        MessageView { persistent, routing_key: key, body: Body::Segments(&body), ..MessageView::EMPTY };
    OwnedPublish {
        session: OWN,
        message: message.to_shared(),
        time_to_live: None,
        priority: 0,
        mandatory: false,
        transacted: false,
        extra_keys: false,
        due: None,
        independent: false,
        user_id: None,
        confirm: None,
    }
}

/// Reads the value in an [`envelope`]. `None` for any other message.
#[must_use]
pub fn open_envelope<T: Encoded>(message: &MessageView<'_>) -> Option<T> {
    let is_envelope = message.head.is_empty() && message.origin == MessageView::EMPTY.origin;
    is_envelope.then(|| T::take_from(&mut message.body.contiguous().into_owned().into()))?
}
