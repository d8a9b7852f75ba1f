//! Messages that clients publish.

use crate::command::NewEntry;
use crate::ids::{SessionId, Time};
use crate::message::{Message, MessageView};
use crate::queue::Source;
use std::sync::Arc;

/// A message that a client publishes.
#[derive(Clone, Copy, Debug)]
pub struct Publish<'a> {
    /// The session that the message came through.
    pub session: SessionId,
    /// The message with its `publisher` set. A shared message is kept without a copy.
    pub message: MessageView<'a>,
    /// The time to live that the publisher gave, in milliseconds.
    pub time_to_live: Option<u64>,
    /// The priority that the publisher gave.
    pub priority: u8,
    /// Whether the message is returned if no queue takes it.
    pub mandatory: bool,
    /// Whether the message is part of the session's transaction.
    pub transacted: bool,
    /// Whether the head has extra routing keys (CC and BCC in 0-9-1). The head reader gives them.
    pub extra_keys: bool,
    /// The time before which the message must not be delivered.
    pub due: Option<Time>,
    /// Whether a refusal affects only this message, and not its session. Such a publish has a `confirm` number and
    /// is not `mandatory`. It is always confirmed, after its [`Event::Verdict`](super::Event::Verdict) if it has one.
    pub independent: bool,
    /// Where the message comes from. All publishes of a batch have the same source.
    pub source: Source,
    /// The user that the head names. It must be the connection's user.
    pub user_id: Option<&'a str>,
    /// The number under which the message must be confirmed, if at all.
    pub confirm: Option<u64>,
}

impl<'a> Publish<'a> {
    /// The publish with another message, and without the user id that the head of this one names.
    #[must_use]
    #[inline]
    pub fn with_message<'m>(&self, message: MessageView<'m>) -> Publish<'m> {
        let Publish {
            session,
            time_to_live,
            priority,
            mandatory,
            transacted,
            extra_keys,
            due,
            independent,
            source,
            confirm,
            ..
        } = *self;
        Publish {
            session,
            message,
            time_to_live,
            priority,
            mandatory,
            transacted,
            extra_keys,
            due,
            independent,
            source,
            user_id: None,
            confirm,
        }
    }

    /// The publish in the form in which a queue takes it. The time to live of a delayed message begins when it is due.
    #[must_use]
    #[inline]
    pub fn entry(&self, now: Time) -> NewEntry<'a> {
        let due = self.due.unwrap_or(Time(0));
        let expires = self.time_to_live.map_or(Time(0), |ttl| now.max(due).after_milliseconds(ttl));
        NewEntry { message: self.message, expires, due, priority: self.priority }
    }
}

/// A [`Publish`] that owns its message. This is for messages that were not whole in a read buffer, or were
/// changed.
#[derive(Clone, Debug)]
pub struct OwnedPublish {
    /// See [`Publish::session`].
    pub session: SessionId,
    /// The message.
    pub message: Arc<Message>,
    /// See [`Publish::time_to_live`].
    pub time_to_live: Option<u64>,
    /// See [`Publish::priority`].
    pub priority: u8,
    /// See [`Publish::mandatory`].
    pub mandatory: bool,
    /// See [`Publish::transacted`].
    pub transacted: bool,
    /// See [`Publish::extra_keys`].
    pub extra_keys: bool,
    /// See [`Publish::due`].
    pub due: Option<Time>,
    /// See [`Publish::independent`].
    pub independent: bool,
    /// See [`Publish::user_id`].
    pub user_id: Option<Box<str>>,
    /// See [`Publish::confirm`].
    pub confirm: Option<u64>,
}

impl OwnedPublish {
    /// A publish that outlives its buffer. A shared message is not copied.
    #[must_use]
    pub fn of(publish: &Publish<'_>) -> OwnedPublish {
        let Publish {
            session,
            time_to_live,
            priority,
            mandatory,
            transacted,
            extra_keys,
            due,
            independent,
            confirm,
            ..
        } = *publish;
        let (message, user_id) = (publish.message.to_shared(), publish.user_id.map(Into::into));
        OwnedPublish {
            session,
            message,
            time_to_live,
            priority,
            mandatory,
            transacted,
            extra_keys,
            due,
            independent,
            user_id,
            confirm,
        }
    }

    /// This message as a [`Publish`].
    #[must_use]
    pub fn as_publish(&self) -> Publish<'_> {
        Publish {
            session: self.session,
            message: Message::view(&self.message),
            time_to_live: self.time_to_live,
            priority: self.priority,
            mandatory: self.mandatory,
            transacted: self.transacted,
            extra_keys: self.extra_keys,
            due: self.due,
            independent: self.independent,
            source: Source::Client,
            user_id: self.user_id.as_deref(),
            confirm: self.confirm,
        }
    }
}
