//! The subscriptions that have not received their retained messages yet, and their place among the live messages.

use crate::codec::control::Options;
use crate::owner::Position;
use fairlead_kernel::Time;
use std::collections::{BTreeSet, VecDeque};

/// The read of one subscription's retained messages.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    /// The binding key.
    pub(crate) key: String,
    pub(crate) options: Options,
    /// Later values are skipped, because they arrive as live messages, in their order.
    pub(crate) up_to: Option<Position>,
    /// When `up_to` was last known to be in the owner's current series.
    pub(crate) verified: Time,
    /// The read begins when [`RetainedReads::passed`] reaches this. The messages before may have older values.
    pub(crate) begins_at: u64,
}

#[derive(Debug, Default)]
pub(crate) struct RetainedReads {
    pub(crate) waiting: VecDeque<Read>,
    /// The read for which [`BROWSER`](super::BROWSER) exists.
    pub(crate) current: Option<Box<Read>>,
    /// The messages and bytes that the current step has brought.
    pub(crate) step: (u32, u64),
    /// The number of messages from the session's queue that this connection has sent or dropped.
    pub(crate) passed: u64,
    /// When the backlog is measured again, because its messages may expire or be displaced.
    pub(crate) measure_at: Time,
    /// The keys that the owner remembers for the next connection of a stored session.
    pub(crate) remembered: BTreeSet<String>,
}

impl RetainedReads {
    /// Whether retained messages come next, so that live ones have to wait.
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.current.is_some() || self.waiting.front().is_some_and(|read| read.begins_at <= self.passed)
    }

    /// `None` unless a read waits for a backlog.
    #[inline]
    pub(crate) fn next_measurement(&self) -> Option<Time> {
        (!self.waiting.is_empty() && !self.is_active()).then_some(self.measure_at)
    }
}
