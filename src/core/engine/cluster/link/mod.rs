//! The sending side of the links to other nodes and to groups. A link carries all traffic of a connection with its
//! place, in order.
//!
//! - `nodes`: the current links
//! - `peer`: the sending end of one link, which all tasks use. It keeps its unconfirmed messages in `numbered`
//! - `responses`: passes responses to what waits for them: a `confirm`, a client's `handle` or a `mailbox`
//! - `silent`: publishes without confirms that may not have arrived
//! - `departures`: messages that the broker itself sends, such as dead letters
//! - `addresses`, `alarms`, `digests`, `figures`: the state that nodes report to each other

pub(super) mod addresses;
pub(super) mod alarms;
pub(super) mod confirm;
pub(super) mod departures;
pub(super) mod digests;
pub(super) mod figures;
pub(super) mod handle;
pub(super) mod mailbox;
pub(super) mod nodes;
mod numbered;
pub(super) mod peer;
pub(super) mod responses;
pub(super) mod silent;

use crate::cluster::settings::MAX_ENTRY_BODIES;
use crate::runtime::LogLimit;
use crate::services::Services;
use arc_swap::ArcSwap;
use confirm::tell_confirms;
use departures::Departures;
use fairlead_cluster_api::LinkEnd;
use fairlead_kernel::{MessageView, Time};
use nodes::Nodes;
use peer::Unconfirmed;
use std::sync::Arc;

/// What has become of a message that was sent to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Taken,
    Refused,
    /// The link has ended before the answer.
    Unknown(LinkEnd),
}

/// All links of this node.
#[derive(Default)]
pub(crate) struct Links {
    nodes: ArcSwap<Nodes>,
    pub(crate) departures: Departures,
    oversized: LogLimit,
}

/// What is needed to handle the responses of a link.
#[derive(Clone, Copy)]
pub(crate) struct LinkScope<'a> {
    pub(crate) services: &'a Services,
    pub(crate) links: &'a Links,
}

impl Links {
    #[inline]
    pub(crate) fn nodes(&self) -> arc_swap::Guard<Arc<Nodes>> {
        self.nodes.load()
    }

    pub(crate) fn change_nodes(&self, change: impl Fn(&mut Nodes)) {
        self.nodes.rcu(|nodes| {
            let mut next = (**nodes).clone();
            change(&mut next);
            next
        });
    }

    /// Act on what has become of messages that were sent to one node.
    pub(crate) fn conclude(&self, services: &Services, messages: Vec<Unconfirmed>, fate: Fate, now: Time) {
        let mut departures = Vec::new();
        let confirms = messages.into_iter().filter_map(|message| match message {
            Unconfirmed::Publish(confirm, durable) => {
                // A queue that has gone with its run counts as deleted just after it got the message.
                let deleted = fate == Fate::Unknown(LinkEnd::PeerEnded) && !durable;
                confirm.conclude(fate == Fate::Taken || deleted)
            }
            Unconfirmed::Departure(departure) => {
                departures.push(*departure);
                None
            }
        });
        tell_confirms(services, confirms);
        self.departures.conclude(services, departures, fate, now);
    }

    /// Logs that a message was too long for the replicated queues that it was routed to.
    pub(crate) fn note_oversized(&self, message: &MessageView<'_>, now: Time) {
        if let Some(withheld) = self.oversized.pass(now) {
            tracing::warn!(
                exchange = message.exchange,
                routing_key = message.routing_key,
                bytes = message.body.len(),
                limit = MAX_ENTRY_BODIES,
                withheld,
                "a message is too large for replicated queues, and is rejected by them"
            );
        }
    }
}
