//! What a protocol's background task needs to keep state for that protocol's clients.

use super::Broker;
use crate::access::{Action, Login, Purpose, UserId};
use crate::connections::client_ids::Takeovers;
use crate::session::{Connection, Role};
use crate::topology::VirtualHost;
use fairlead_auth::needs::Right;
use fairlead_kernel::session::{ClientId, Event};
use fairlead_kernel::{ConnectionId, QueueId};
use std::sync::Arc;

/// Access for the background tasks of protocols.
pub struct Hosting<'a>(pub(super) &'a Broker);

fn shared_state(host: &VirtualHost, queue: &str) -> Option<QueueId> {
    host.topology().queue(queue).filter(|it| it.settings().has_shared_state()).map(|it| it.id())
}

impl Hosting<'_> {
    /// Opens a connection with all rights, which is not counted or listed. `None` if there is no such virtual host.
    #[must_use]
    pub fn connect(&self, vhost: &str) -> Option<Connection> {
        Some(self.0.sessions.connect_internal(self.0.services.hosts().host(vhost)?, Role::Internal(None)))
    }

    /// Whether the virtual host of a connection still exists.
    #[must_use]
    pub fn has_host_of(&self, connection: &Connection) -> bool {
        connection.caller().opened_host().is_ok()
    }

    /// Sends an event to a client's connection on this node, unless it has ended.
    pub fn notify(&self, connection: ConnectionId, event: Event) {
        match (self.0.services.connections().get(connection), &event) {
            (Some(entry), Event::NameLost { .. }) => entry.outbox.send_urgently(event),
            (Some(entry), _) => entry.outbox.send_and_wake(event),
            (None, _) => {}
        }
    }

    /// The user of the broker whose permissions apply to a connection of this node.
    #[must_use]
    pub fn user_of(&self, connection: ConnectionId) -> Option<(Arc<str>, UserId)> {
        self.0.services.connections().get(connection)?.member.get().cloned()
    }

    /// Whether a user's client with this id would now be allowed to publish with this exchange and key.
    #[must_use]
    pub fn may_publish(
        &self,
        (user, id, client): (&str, UserId, &str),
        vhost: &Arc<str>,
        (exchange, key): (&str, &str),
    ) -> bool {
        let (access, client) = (self.0.services.access(), Some(Arc::new(ClientId { name: client.into() })));
        let (subject, needs) =
            (Login { client, ..Login::new(user, Some(id)) }.into(), [Right::Write.topic(exchange, key)]);
        access.rights(&subject, vhost).is_some_and(|rights| {
            access.authorize(&subject, Action::Use(vhost, &rights, &needs, Purpose::OwnProtocol)).is_ok()
        })
    }

    /// How many connections of this node were replaced since the last call, by virtual host and client id.
    #[must_use]
    pub fn drain_takeovers(&self) -> Takeovers {
        self.0.services.connections().client_ids.drain_takeovers()
    }

    /// Whether this node may have outdated metadata, and therefore refuses publishes.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.0.services.queues().remote().is_cut_off()
    }

    /// Whether a direct reply address exists on any node. It ends with its node's incarnation.
    #[must_use]
    pub fn has_reply_address(&self, token: &str) -> bool {
        self.0.services.queues().replies().get(token).is_some()
    }

    /// The virtual hosts that have shared state in queues of all these names, in alphabetical order.
    #[must_use]
    pub fn hosts_with(&self, queues: &[&str]) -> Vec<Arc<str>> {
        let hosts = self.0.services.hosts().load();
        let found = hosts.values().filter(|host| queues.iter().all(|it| shared_state(host, it).is_some()));
        let mut names: Vec<_> = found.map(|host| Arc::clone(host.name())).collect();
        names.sort_unstable();
        names
    }

    /// Whether this node can reach a queue with shared state.
    #[must_use]
    pub fn reaches(&self, vhost: &str, queue: &str) -> bool {
        let id = self.0.services.hosts().host(vhost).and_then(|host| shared_state(&host, queue));
        id.is_some_and(|id| self.0.node().is_none_or(|node| node.reaches(id))) && !self.is_cut_off()
    }
}
