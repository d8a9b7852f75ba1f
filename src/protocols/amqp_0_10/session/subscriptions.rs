//! The subscriptions of a session, by destination and by consumer.

use super::Transfer;
use fairlead_kernel::ids::{ConsumerId, Time};
use fairlead_kernel::session::Delivery;
use std::collections::BTreeMap;

/// Spec: domain `message.flow-mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FlowMode {
    /// Credit is used up.
    Credit,
    /// Credit returns when a transfer is complete.
    #[default]
    Window,
}

/// One subscription.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) consumer: ConsumerId,
    pub(crate) destination: Box<str>,
    pub(crate) queue: Box<str>,
    /// The subscription's own acknowledgement timeout, in milliseconds.
    pub(crate) timeout: Option<u64>,
    /// Whether transfers have to be accepted.
    pub(crate) explicit: bool,
    /// Whether transfers are acquired when they are delivered.
    pub(crate) acquires: bool,
    /// Whether the queue has been deleted. The subscription stays known, so that the client can cancel it.
    pub(crate) is_lost: bool,
    pub(crate) flow: FlowMode,
    /// Counts how often the credit was taken away.
    pub(crate) window: u32,
    /// The remaining credit in messages; `None` is unlimited.
    pub(crate) messages: Option<u64>,
    /// The remaining credit in bytes; `None` is unlimited. A delivery needs both.
    pub(crate) bytes: Option<u64>,
}

impl Subscription {
    /// Whether the subscription waits for messages of a deleted queue.
    pub(crate) fn awaits_deleted_queue(&self) -> bool {
        self.is_lost && self.messages != Some(0) && self.bytes != Some(0)
    }

    /// Adds credit. `None` makes it unlimited.
    pub(crate) fn granted(&mut self, messages: Option<u32>, bytes: Option<u64>) {
        let sum = |left: Option<u64>, more: Option<u64>| Some(left?.saturating_add(more?));
        self.messages = sum(self.messages, messages.map(u64::from));
        self.bytes = sum(self.bytes, bytes);
    }

    /// Whether the credit is unlimited. Then no credit returns, also after it was taken away.
    fn is_unbounded(&self) -> bool {
        self.messages.is_none() && self.bytes.is_none()
    }

    /// Takes credit for a message of this size, and returns the transfer.
    #[inline]
    pub(crate) fn sends(&mut self, delivery: &Delivery<'_>, size: u64, now: Time) -> Transfer {
        self.messages = self.messages.map(|left| left.saturating_sub(1));
        self.bytes = self.bytes.map(|left| left.saturating_sub(size));
        Transfer {
            queue: delivery.queue,
            sequence: delivery.sequence,
            consumer: self.consumer,
            size,
            settles: self.explicit,
            browsed: !self.acquires,
            completes: !self.acquires || !self.is_unbounded(),
            window: self.window,
            in_transaction: false,
            sent: now,
        }
    }

    /// Takes all credit away. Earlier transfers return none.
    pub(crate) fn stopped(&mut self) {
        self.window = self.window.wrapping_add(1);
        (self.messages, self.bytes) = (Some(0), Some(0));
    }
}

/// All subscriptions of a session.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    by_destination: BTreeMap<Box<str>, ConsumerId>,
    by_consumer: BTreeMap<ConsumerId, Subscription>,
}

impl Subscriptions {
    pub(crate) fn len(&self) -> usize {
        self.by_consumer.len()
    }

    pub(crate) fn has(&self, destination: &str) -> bool {
        self.by_destination.contains_key(destination)
    }

    pub(crate) fn insert(&mut self, subscription: Subscription) {
        self.by_destination.insert(subscription.destination.clone(), subscription.consumer);
        self.by_consumer.insert(subscription.consumer, subscription);
    }

    pub(crate) fn named(&mut self, destination: &str) -> Option<&mut Subscription> {
        let consumer = self.by_destination.get(destination)?;
        self.by_consumer.get_mut(consumer)
    }

    pub(crate) fn of(&mut self, consumer: ConsumerId) -> Option<&mut Subscription> {
        self.by_consumer.get_mut(&consumer)
    }

    /// The subscription's own acknowledgement timeout, in milliseconds.
    pub(crate) fn timeout_of(&self, consumer: ConsumerId) -> Option<u64> {
        self.by_consumer.get(&consumer)?.timeout
    }

    /// The shortest of the subscriptions' own acknowledgement timeouts, in milliseconds.
    pub(crate) fn shortest_timeout(&self) -> Option<u64> {
        self.by_consumer.values().filter_map(|it| it.timeout).filter(|timeout| *timeout > 0).min()
    }

    pub(crate) fn remove(&mut self, consumer: ConsumerId) -> Option<Subscription> {
        let removed = self.by_consumer.remove(&consumer)?;
        self.by_destination.remove(&removed.destination);
        Some(removed)
    }
}
