//! Connections for HTTP requests that publish, read or move messages, and the extra operations that those
//! requests need.

use crate::access::Principal;
use crate::broker::Broker;
use crate::connections::Endpoints;
use crate::runtime::events::Actor;
use crate::session::Connection;
use crate::session::role::Role;
use fairlead_kernel::Refusal;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::refusal::{Resource, Unavailable};
use fairlead_kernel::router::Routable;
use fairlead_kernel::session::Publish;
use fairlead_kernel::topology::Targets;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

impl Broker {
    pub(super) fn connect_unlisted(
        &self,
        by: &Actor,
        principal: Option<Principal>,
        vhost: &str,
    ) -> Result<(Arc<Broker>, Connection), Refusal> {
        let broker = self.shared().filter(|_| !self.is_draining()).ok_or(Refusal::ShuttingDown)?;
        if !self.has_joined() {
            return Err(Unavailable::NotJoined.into());
        }
        let host = self.hosts().host(vhost).ok_or_else(|| Refusal::NoVirtualHost(vhost.to_owned()))?;
        let now = self.clock().now();
        let endpoints = Endpoints { peer: by.peer, local: by.local, loopback: by.peer.ip().is_loopback() };
        let mut connection =
            Connection::new(Arc::clone(&broker), self.connections().unlisted(endpoints, now));
        connection.role = Role::Unlisted;
        connection.user = Some(Arc::clone(&by.user));
        connection.access.principal = principal;
        connection.host = Some(host);
        connection.renew_access(now);
        // A client must not get round its rate by a new request.
        connection.count_rate(0, now);
        Ok((broker, connection))
    }
}

impl Connection {
    /// The queues that a publish would reach, by name. Nothing is published.
    ///
    /// # Errors
    /// The publish would be refused.
    pub fn queues_reached(&self, publish: &Publish<'_>) -> Result<Vec<String>, Refusal> {
        self.permit_publish(publish)?;
        let (topology, message) = (self.opened_host()?.topology(), &publish.message);
        let reader = self.broker.readers().of(message.origin);
        let extra = reader.extra_keys(message.head, true);
        let keys: Vec<&str> =
            std::iter::once(message.routing_key).chain(extra.iter().map(String::as_str)).collect();
        let routable = Routable { keys: &keys, reader, head: message.head, seed: self.broker.clock().seed() };
        let mut targets = Targets::default();
        topology.route(message.exchange, &routable, &mut targets)?;
        let reached = topology.queues().filter(|queue| targets.queues().binary_search(&queue.id()).is_ok());
        let mut names: Vec<String> = reached.map(|queue| queue.name().to_string()).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// How much a queue takes now without dropping a message, refusing it or delaying its confirm. `None` if the queue
    /// may drop messages however empty it is.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn room_in(&self, queue: &str) -> Result<Option<Volume>, Refusal> {
        let topology = self.opened_host()?.topology();
        let found =
            topology.queue(queue).and_then(|record| Some((record, self.broker.queues().get(record.id())?)));
        let (record, cell) = found.ok_or_else(|| Refusal::NotFound(Resource::Queue, queue.to_owned()))?;
        let (limits, extensions) =
            (record.effective_limits(), record.settings().extensions.clone().unwrap_or_default());
        if extensions.filter.is_some()
            || !extensions.trace_exclude.is_empty()
            || limits.message_ttl == Some(0)
        {
            return Ok(None);
        }
        let left = |bounds: [Option<u64>; 2], used| {
            bounds.into_iter().flatten().min().unwrap_or(u64::MAX).saturating_sub(used)
        };
        let (flow, depth) = (extensions.flow, &cell.figures.depth);
        Ok(Some(Volume {
            messages: left(
                [limits.max_messages, flow.messages.map(|marks| marks.up)],
                depth.messages.load(Relaxed),
            ),
            bytes: left([limits.max_bytes, flow.bytes.map(|marks| marks.up)], depth.bytes.load(Relaxed)),
        }))
    }
}
