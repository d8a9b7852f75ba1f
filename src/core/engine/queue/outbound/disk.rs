//! The disk space that a letter needs, and how much of a full disk it may use.
//!
//! No alarm blocks letters, because the backlog may be in a retry queue that no consumer reads. Those that make further
//! copies of a message wait when the disk, or the quota of their virtual host, is full. The others only replace their
//! originals, so they wait only until compaction has regained that space.

use crate::model::NO_LIMIT;
use crate::queue::{QueueCell, Queues};
use crate::store::{SHARE_FROM, Store};
use crate::topology::VirtualHost;
use fairlead_journal::{Purpose, Space, with_padding};
use fairlead_kernel::Time;
use fairlead_kernel::message::Message;
use std::sync::Arc;

/// The bytes of a dead letter's record besides its message, including its history.
const RECORD_BYTES: usize = 256;

/// What a letter does to the live bytes of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It has several targets.
    Multiplies,
    /// It has one.
    Moves,
    /// Consumers wait for it, and will free its space.
    Drains,
}

impl Effect {
    /// `targets` are those of the letter's `copies` that share a disk.
    pub(super) fn of(copies: usize, targets: &[Arc<QueueCell>]) -> Effect {
        match copies {
            _ if targets.iter().any(|it| it.is_awaiting_messages()) => Effect::Drains,
            ..=1 => Effect::Moves,
            _ => Effect::Multiplies,
        }
    }

    /// The purpose of the letter's claim on this node's disk, if it may have one.
    pub(crate) fn purpose(self, store: &Store) -> Option<Purpose> {
        match self {
            Effect::Multiplies => (store.space() != Space::Full).then_some(Purpose::Move),
            Effect::Moves => Some(Purpose::Move),
            Effect::Drains => Some(Purpose::Drain),
        }
    }
}

impl Queues {
    pub(super) fn is_quota_full(&self, host: &VirtualHost, now: Time) -> bool {
        let limit = self.metadata.byte_limit(&host.holder());
        limit != NO_LIMIT && self.bytes_in(host, now) >= limit
    }
}

/// The bytes that a message adds to a journal when it reaches that many queues at once. The journal may have its body.
pub(crate) fn disk_bytes(message: &Arc<Message>, queues: usize, has_body: bool) -> u64 {
    let body = if has_body { 0 } else { Message::view(message).body.len() };
    let record = RECORD_BYTES + message.exchange.len() + message.routing_key.len() + message.head.len();
    let bodies = if body < SHARE_FROM { queues } else { queues.min(1) };
    with_padding(record as u64 * queues as u64 + body as u64 * bodies as u64)
}
