//! The commands in the owner's inbox, and their answers.

use super::encoding::{Encoded, Trailing, encode_enum, encode_struct};
use super::{INBOX, envelope, segments};
use crate::session::OWN;
use crate::{message, topic};
use bytes::Bytes;
use fairlead_amqp_0_9_1::translate::checked_publish;
use fairlead_kernel::session::OwnedPublish;
use fairlead_kernel::{Body, ConnectionId, Message, MessageView, Origin, Time};

/// One connection of a client. The epoch of the last [`Action::Open`] in the inbox is the current one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch {
    /// The agent of the connection's node. Each process and each incarnation has another id.
    pub agent: u64,
    /// The connection.
    pub connection: ConnectionId,
}

/// The place of a command in the owner's order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Only the sequences of one series can be compared.
    pub series: u64,
    /// The command's sequence in the inbox.
    pub sequence: u64,
}

impl Position {
    /// The position of a stored value with these properties. A copy from another broker has none.
    #[must_use]
    pub fn of_value(head: &[u8]) -> Option<Position> {
        message::Head::read(head).position()
    }

    pub(crate) fn is_after(self, other: Position) -> bool {
        self.series == other.series && self.sequence > other.sequence
    }
}

/// A message that the owner publishes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The exchange.
    pub exchange: String,
    /// The routing key.
    pub key: String,
    /// Whether it becomes the value of its topic.
    pub retain: bool,
    pub(crate) head: Bytes,
    /// The payload.
    pub payload: Bytes,
}

impl Content {
    /// The content of a message with AMQP 0-9-1 properties.
    #[must_use]
    pub fn new(message: &Message, retain: bool) -> Content {
        let payload =
            if let [only] = &message.body[..] { only.clone() } else { message.body.concat().into() };
        Content {
            exchange: message.exchange.to_string(),
            key: message.routing_key.to_string(),
            retain,
            head: message.head.clone(),
            payload,
        }
    }

    /// The bytes of its properties and its payload.
    #[must_use]
    pub fn size(&self) -> usize {
        self.head.len() + self.payload.len()
    }

    /// The publish for the subscribers. Its time to live begins now. `None` if its head is damaged.
    #[must_use]
    pub fn to_publish(&self, now: Time) -> Option<OwnedPublish> {
        self.build(None, false, now)
    }

    /// Like [`Content::to_publish`], for the queue of the retained messages.
    #[must_use]
    pub fn to_value(&self, position: Option<Position>, now: Time) -> Option<OwnedPublish> {
        self.build(position, true, now)
    }

    fn build(&self, position: Option<Position>, is_value: bool, now: Time) -> Option<OwnedPublish> {
        let (stamped, body) =
            (position.map(|it| message::with_position(&self.head, it)), segments(&self.payload));
        let message = MessageView {
            origin: Origin::Amqp091,
            exchange: &self.exchange,
            routing_key: &self.key,
            head: stamped.as_deref().unwrap_or(&self.head),
            body: Body::Segments(&body),
            ..MessageView::EMPTY
        };
        let mut publish = checked_publish(OWN, message, now).ok()?;
        publish.message.persistent |= is_value;
        // A retained message has spent its delay in the inbox.
        publish.due = publish.due.filter(|_| !self.retain);
        Some(OwnedPublish::of(&publish))
    }
}

/// A will.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Will {
    /// In seconds.
    pub(crate) delay: u32,
    pub(crate) content: Content,
}

/// The user of the broker who has left a will, and must still be allowed to publish it when it is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Author {
    /// The user's name.
    pub user: String,
    /// The user's id.
    pub id: u64,
}

/// What a command asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Begins an epoch, and publishes or cancels the will of the previous one.
    Open {
        /// The connection's will.
        will: Option<Box<Will>>,
        /// The Session Expiry Interval in seconds.
        expiry: u32,
        /// Whether the connection continues a stored session.
        is_resumed: bool,
        /// Whether the connection was accepted before the owner existed. It then yields to any other.
        is_late: bool,
        /// The limit for the bytes of all large wills. It is a part of the command so that the next owner decides alike.
        will_bytes: u64,
        /// The agent adds this. It is absent if a token or a backend decides on the permissions.
        author: Trailing<Box<Author>>,
    },
    /// Ends an epoch. The intervals of its will and its session count from the time of the command.
    Close {
        /// A new Session Expiry Interval.
        expiry: Option<u32>,
        /// Whether the will is not published.
        discards_will: bool,
    },
    /// Ends an epoch whose node has stopped.
    Lose,
    /// Publishes the will, or ends the session, if its deadline has passed.
    Expire,
    /// Stores and routes a retained message.
    Retain {
        /// The message.
        content: Content,
        /// Whether an old epoch is refused. A message that is delayed, or whose packet id is committed, outlasts its epoch.
        is_fenced: bool,
    },
    /// Asks for a position up to which the values of some topics are routed.
    Read {
        /// The binding keys of all subscriptions whose retained messages the client does not have yet.
        filters: Vec<String>,
        /// Whether the session remembers the keys.
        is_stored: bool,
    },
    /// Asks for the routing key of the will.
    Inspect,
    /// Waits until the earlier values of a topic are stored, and watches for later ones.
    Watch {
        /// The routing key.
        key: String,
    },
    /// Stores a value without routing it, unless its topic has changed since the sender's [`Action::Watch`].
    Copy {
        /// The value.
        content: Content,
    },
}

/// A message in the inbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The client id.
    pub client: String,
    /// The connection that the command is from or about.
    pub epoch: Epoch,
    /// The number of the answer, or 0 if there is none.
    pub number: u64,
    /// When the command was issued.
    pub at: Time,
    /// What it asks for.
    pub action: Action,
}

impl Command {
    /// The publish that adds the command to the inbox.
    #[must_use]
    pub fn to_publish(&self) -> OwnedPublish {
        let is_query = matches!(
            self.action,
            Action::Read { is_stored: false, .. } | Action::Inspect | Action::Watch { .. }
        );
        envelope(INBOX, &self.encode(), !is_query)
    }

    /// Moves the command to the owner's clock, because that of its sender may differ. A repeated command keeps an earlier
    /// time, so that a restart does not begin its intervals again.
    pub fn set_arrival(&mut self, now: Time, is_repeated: bool) {
        self.at = if is_repeated { self.at.min(now) } else { now };
    }

    /// The answer with this outcome, if the command has one.
    #[must_use]
    pub fn answer(&self, outcome: Outcome) -> Option<Answer> {
        (self.number != 0).then_some(Answer {
            connection: self.epoch.connection,
            number: self.number,
            outcome,
        })
    }

    /// Whether the answer must wait until an earlier message with this client and routing key is routed.
    #[must_use]
    pub fn follows(&self, client: &str, key: &str) -> bool {
        match &self.action {
            // Waiting for all messages is cheaper than matching many filters.
            Action::Read { filters, .. } => {
                filters.len() > 64 || filters.iter().any(|it| topic::matches(it, key))
            }
            Action::Watch { key: watched } => watched == key,
            _ => self.client == client,
        }
    }
}

/// The result of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The command is executed.
    #[default]
    Done,
    /// The epoch has begun.
    Opened {
        /// The filters of the session's last [`Action::Read`].
        reads: Vec<String>,
    },
    /// The answer to [`Action::Read`].
    Routed {
        /// Later values are routed with the bindings that existed before the command.
        up_to: Position,
    },
    /// The answer to [`Action::Inspect`].
    Inspected {
        /// `None` if there is no will.
        will_key: Option<String>,
    },
    /// The message is retained, and has no subscriber.
    Unroutable,
    /// The message is retained, but the queue of a subscriber has refused it.
    Nacked,
    /// The retained messages, or the large wills, are at their limit.
    Full,
    /// A queue of the owner cannot be reached. The command may still take effect.
    Unavailable,
    /// The command has an old epoch, or the topic of a copy has changed.
    Superseded,
    /// Another connection has opened an epoch, so this one must end. This is sent without a command.
    Evicted {
        /// The client id.
        client: String,
    },
}

/// An outcome on its way to a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The connection.
    pub connection: ConnectionId,
    /// See [`Command::number`].
    pub number: u64,
    /// The result.
    pub outcome: Outcome,
}

encode_struct!(Epoch: agent, connection);
encode_struct!(Position: series, sequence);
encode_struct!(Content: exchange, key, retain, head, payload);
encode_struct!(Author: user, id);
encode_struct!(Will: delay, content);
encode_struct!(Command: client, epoch, number, at, action);
encode_struct!(Answer: connection, number, outcome);
encode_enum!(Action:
    1 => Open { will, expiry, is_resumed, is_late, will_bytes, author },
    2 => Close { expiry, discards_will },
    3 => Lose,
    4 => Expire,
    5 => Retain { content, is_fenced },
    6 => Read { filters, is_stored },
    7 => Inspect,
    8 => Watch { key },
    9 => Copy { content },
);
encode_enum!(Outcome:
    1 => Done,
    2 => Opened { reads },
    3 => Routed { up_to },
    4 => Inspected { will_key },
    5 => Unroutable,
    6 => Nacked,
    7 => Full,
    8 => Unavailable,
    9 => Superseded,
    10 => Evicted { client },
);
