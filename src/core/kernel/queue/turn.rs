//! The context of one queue step: the time, its log, the windows of sessions, and a buffer for effects.

use crate::effect::Effects;
use crate::ids::{ConnectionId, ConsumerId, Sequence, SessionId, Time};
use crate::queue::delivery_batch::Slot;
use crate::refusal::Refusal;
use crate::settings::ConsumerSettings;

/// Windows that span queues: they limit how many unsettled messages all consumers of a session hold.
pub trait SharedWindows {
    /// Take a place in a session's window for one message; false if the window is full. The queue asks once
    /// for each message that it then delivers, and only for consumers with a shared window.
    fn take(&mut self, connection: ConnectionId, session: SessionId) -> bool;
}

/// For queues whose sessions have no windows.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoWindows;

impl SharedWindows for NoWindows {
    #[inline]
    fn take(&mut self, _connection: ConnectionId, _session: SessionId) -> bool {
        true
    }
}

/// Arguments common to all steps of a queue.
#[derive(Debug)]
pub struct Turn<'t, L, W> {
    /// The time now, read once for the whole step.
    pub now: Time,
    /// The log that gets the queue's commands.
    pub log: &'t mut L,
    /// The windows of sessions.
    pub windows: &'t mut W,
    /// What the queue asks for is added here.
    pub effects: &'t mut Effects,
}

/// The queue is deleted. It answers nothing else, because its name may belong to another queue by now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the queue was deleted")]
pub struct QueueGone;

/// Why a queue did not do what it was asked to do.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum QueueError {
    /// The queue was deleted in the meantime.
    #[error(transparent)]
    QueueGone(#[from] QueueGone),
    /// The queue refuses.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// A consumer to be attached.
#[derive(Clone, Copy, Debug)]
pub struct Attachment<'a> {
    /// The consumer's connection.
    pub connection: ConnectionId,
    /// The consumer's session.
    pub session: SessionId,
    /// The consumer's number in its session.
    pub consumer: ConsumerId,
    /// What the client asked for.
    pub settings: &'a ConsumerSettings,
    /// Bytes that the connection's outbox may have for this consumer at a time.
    pub transfer_window: u32,
    /// The session has a window of its own: see [`SharedWindows`].
    pub shared_window: bool,
    /// Whether the queue is exclusive to the consumer's session.
    pub owns_queue: bool,
    /// Whether the consumer is on another node. See [`Queue::require_receipts`](crate::queue::Queue::require_receipts).
    pub needs_receipts: bool,
}

impl Attachment<'_> {
    /// Only a browser can be an observer.
    pub(crate) fn is_observer(&self) -> bool {
        self.settings.observer && self.settings.browse
    }

    /// Whether this is a JMS topic subscriber of AMQP 0-10 with a selector, and its queue can have no other
    /// consumer.
    pub(crate) fn is_topic_subscriber(&self) -> bool {
        self.owns_queue
            && self.settings.exclusive
            && self.settings.arguments.iter().any(|(name, _)| name == crate::selector::TOPIC_SUBSCRIBER)
    }
}

/// A delivery to be settled, and the consumer that got it if it is still attached.
pub type Delivered = (Sequence, Option<Slot>);

/// The result of a Get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Got {
    /// There is a message, in [`Effects::got`].
    Found,
    /// There is no message.
    Empty,
    /// The message must come from the store first, or too many expired messages are before it. Ask again
    /// after [`crate::queue::Queue::loaded`], or after [`crate::queue::Queue::tick`] if [`Effects::more`] is
    /// set. The step's allowance may also have held the message back.
    Waiting,
}
