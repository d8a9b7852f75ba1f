//! The state of a session while its client is connected.
//!
//! - `queues`: the queues and bindings that store a session.
//! - `filters`: its subscriptions.
//! - `inbound`: the client's publishes that are not acknowledged.
//! - `outbound`: the messages on their way to the client.
//! - `reads`: the retained messages that it still has to get.
//! - `registration`: its epoch at the owner of wills and retained messages.
//! - `ledger`: the packet ids of QoS 2, which must outlast a crash.

pub(crate) mod filters;
pub(crate) mod inbound;
pub(crate) mod ledger;
pub(crate) mod outbound;
pub(crate) mod queues;
pub(crate) mod reads;
pub(crate) mod registration;

use crate::codec::replies::Replies;
use fairlead_adapter::Requests;
use fairlead_kernel::session::OwnedPublish;
use fairlead_kernel::{ConsumerId, SessionId, Time};
use std::sync::Arc;

/// The engine session with the permissions of the user. It has the client's publishes and consumers.
pub(crate) const MAIN: SessionId = SessionId(1);
/// The engine session without permission checks, for the queues that the adapter manages.
pub(crate) const OWN: SessionId = SessionId(2);

/// The consumer of the session's queue.
pub(crate) const CONSUMER: ConsumerId = ConsumerId(1);
/// The consumer without credit that keeps the queue of the ledger from expiring.
pub(crate) const LEDGER_KEEPER: ConsumerId = ConsumerId(2);
/// The browser of retained messages. The consumers of shared queues have higher numbers.
pub(crate) const BROWSER: ConsumerId = ConsumerId(4);

/// The queue of a session.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) name: String,
    pub(crate) is_durable: bool,
    /// Whether the consumer settles its deliveries. That of a temporary session does not while it has only QoS 0.
    pub(crate) acknowledges: bool,
}

/// A will, ready to be published.
#[derive(Debug)]
pub(crate) struct Will {
    pub(crate) publish: OwnedPublish,
    pub(crate) retain: bool,
    /// In seconds.
    pub(crate) delay: u32,
}

/// The part of a connection that procedures change.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) requests: Requests,
    pub(crate) replies: Replies,
    pub(crate) client_id: Arc<str>,
    pub(crate) user: Option<String>,
    pub(crate) vhost: String,
    /// How long the session outlasts its connection, in seconds.
    pub(crate) expiry: u32,
    pub(crate) queue: Option<Queue>,
    /// Whether the owner has a will of this connection.
    pub(crate) has_will: bool,
    pub(crate) filters: filters::Filters,
    pub(crate) retained: reads::RetainedReads,
    pub(crate) owner: registration::OwnerState,
    pub(crate) inbound: inbound::Inbound,
    pub(crate) outbound: outbound::Outbound,
    /// `None` unless the session's queue is durable.
    pub(crate) ledger: Option<Box<ledger::Ledger>>,
    pub(crate) now: Time,
    /// When the procedure continues without an event.
    pub(crate) wake: Option<Time>,
    pub(crate) is_closed: bool,
}

impl State {
    /// Whether the client has acknowledged all retained messages of the reads that the owner remembers.
    #[inline]
    pub(crate) fn has_finished_reads(&self) -> bool {
        let reads = &self.retained;
        !reads.remembered.is_empty()
            && reads.current.is_none()
            && reads.waiting.is_empty()
            && !self.outbound.has_unacknowledged_retained()
    }
}

impl AsMut<Requests> for State {
    fn as_mut(&mut self) -> &mut Requests {
        &mut self.requests
    }
}
