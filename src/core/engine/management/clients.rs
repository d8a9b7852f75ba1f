//! Questions about the clients of one broker, as values that can be sent to another node.

use super::Reports;
use super::report::{ChannelReport, ConnectionReport, ConsumerReport, PublisherReport};
use crate::connections::Entry;
use crate::services::Services;
use fairlead_kernel::session::{CloseReason, Event};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A request about the clients of a broker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ClientQuery {
    /// Lists the connections.
    Connections,
    /// Lists the channels and sessions.
    Channels,
    /// Lists the consumers.
    Consumers,
    /// Closes a connection.
    Close {
        /// The connection's name.
        name: String,
        /// What its client is told.
        reason: String,
    },
    /// Closes all connections of a user.
    CloseOfUser {
        /// The user's name.
        user: String,
        /// What the clients are told.
        reason: String,
    },
    /// Describes the bridges.
    Bridges {
        /// Whether to include the status of each bridge.
        with_statuses: bool,
    },
    /// Asks the HTTP API of a node about its sessions, events or resources.
    Api {
        /// The only node to ask, or `None` to ask all.
        node: Option<String>,
        /// The request as JSON.
        request: String,
    },
    /// Lists the consumers and the recent publishers of one queue.
    OfQueue {
        /// The virtual host.
        vhost: String,
        /// The queue's name.
        queue: String,
    },
    /// Lists the consumers of [`Reports::full_consumers`].
    FullConsumers,
}

/// The answer to a [`ClientQuery`]. Only the list that was asked for has entries.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Clients {
    /// The connections, oldest first.
    pub connections: Vec<ConnectionReport>,
    /// The channels and sessions.
    pub channels: Vec<ChannelReport>,
    /// The consumers.
    pub consumers: Vec<ConsumerReport>,
    /// The names of the connections that were closed.
    pub closed: Vec<String>,
    /// The report of the bridges as JSON. It is missing until they have started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bridges: Option<String>,
    /// The response of the HTTP API as JSON. It is missing until the API has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// The recent publishers of a queue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub publishers: Vec<PublisherReport>,
}

impl ClientQuery {
    /// Whether the request is sent to the node with this name.
    pub(crate) fn is_for(&self, name: &str) -> bool {
        !matches!(self, ClientQuery::Api { node: Some(node), .. } if node != name)
    }

    pub(crate) fn answer(&self, services: &Arc<Services>) -> Clients {
        let (reports, mut clients) = (Reports::new(Arc::clone(services)), Clients::default());
        match self {
            ClientQuery::Connections => clients.connections = reports.connections(),
            ClientQuery::Channels => clients.channels = reports.channels(),
            ClientQuery::Consumers => clients.consumers = reports.consumers(),
            ClientQuery::FullConsumers => clients.consumers = reports.full_consumers(),
            ClientQuery::OfQueue { vhost, queue } => {
                clients.consumers =
                    reports.consumers_where(|it, _| *it.queue == **queue && *it.vhost == **vhost);
                clients.publishers = reports.publishers(vhost, queue);
            }
            ClientQuery::Close { name, reason } => {
                clients.closed = close(services, reason, |entry| entry.name() == *name)
            }
            ClientQuery::CloseOfUser { user, reason } => {
                let is_users =
                    |entry: &Entry| entry.description.load().as_ref().is_some_and(|it| it.user == *user);
                clients.closed = close(services, reason, is_users);
            }
            ClientQuery::Bridges { with_statuses } => {
                clients.bridges = services.bridge_reporter.get().and_then(|report| report(with_statuses));
            }
            ClientQuery::Api { request, .. } => {
                clients.api = services.api_responder.get().and_then(|respond| respond(request));
            }
        }
        clients
    }
}

fn close(services: &Services, reason: &str, selects: impl Fn(&Entry) -> bool) -> Vec<String> {
    let close = |entry: Arc<Entry>| {
        entry.outbox.send_urgently(Event::Close { reason: CloseReason::Operator(reason.to_owned()) });
        entry.name()
    };
    services.connections().all().into_iter().filter(|entry| selects(entry)).map(close).collect()
}
