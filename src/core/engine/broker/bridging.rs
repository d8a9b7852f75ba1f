//! What bridges need to know about the broker beside their connections.

use super::Broker;
use crate::queue::QueueCell;
use crate::session::RouteFilter;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::router::Routable;
use fairlead_kernel::topology::{Targets, Topology};
use fairlead_kernel::{MessageView, QueueId};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Access for bridges.
pub struct Bridging<'a>(pub(super) &'a Broker);

/// The messages that wait in a queue, and the consumers that could take them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueDemand {
    /// The number of ready messages.
    pub ready: u64,
    /// The number of consumers, without browsers and those with a negative priority.
    pub consumers: u64,
}

impl Bridging<'_> {
    /// The queues to which a message would be routed now. `None` if it cannot be sent to each of them separately,
    /// for example because its exchange would number each copy.
    #[must_use]
    pub fn queues_of(
        &self,
        vhost: &str,
        message: &MessageView<'_>,
        filter: &RouteFilter,
    ) -> Option<Vec<Arc<str>>> {
        let (services, mut targets) = (&self.0.services, Targets::default());
        let reader = services.readers().of(message.origin);
        let extra = reader.extra_keys(message.head, true);
        let keys: Vec<&str> =
            [message.routing_key].into_iter().chain(extra.iter().map(String::as_str)).collect();
        let routable = Routable { keys: &keys, reader, head: message.head, seed: services.clock().seed() };
        let topology = self.topology(vhost)?;
        let filter = filter.for_message(&topology, message.exchange, &routable);
        let routed =
            topology.route_avoiding(message.exchange, &routable, Some(&filter.exchanges), &mut targets);
        routed.ok().filter(|routed| !routed.remembers)?;
        let names = targets.queues().iter().map(|id| Some(Arc::clone(&services.queues().get(*id)?.name)));
        names.filter(|name| name.as_ref().is_none_or(|name| filter.admits(name))).collect()
    }

    /// A name that only this broker or cluster has, derived from the random seed in its stored data. `None` until a
    /// node has joined. This takes milliseconds.
    #[must_use]
    pub fn identity(&self) -> Option<String> {
        self.incarnation()?;
        let seed = self.0.services.metadata().load().basis?.seed;
        Some(format!("fairlead-{:.16}", fairlead_auth::scram::fingerprint(b"identity", seed)))
    }

    /// A number that changes when a node joins its cluster again, which invalidates its connections. `None` while it
    /// has not joined.
    #[must_use]
    pub fn incarnation(&self) -> Option<u32> {
        self.0.node().map_or(Some(0), |node| node.incarnation())
    }

    /// A number that rises whenever users, policies or annotations may have changed.
    #[must_use]
    pub fn metadata_version(&self) -> u64 {
        self.0.services.metadata().version()
    }

    /// The exchanges, queues, bindings and policies of a virtual host.
    #[must_use]
    pub fn topology(&self, vhost: &str) -> Option<Arc<Topology>> {
        Some(Arc::clone(&self.0.services.hosts().host(vhost)?.topology()))
    }

    /// `None` if there is no such queue.
    #[must_use]
    pub fn demand(&self, vhost: &str, queue: &str) -> Option<QueueDemand> {
        let cell = self.0.services.queues().serving(self.topology(vhost)?.queue(queue)?.id())?;
        let figures = &cell.figures;
        let standby = u64::from(figures.standby_consumers.load(Ordering::Relaxed));
        let [ready, all] = [&figures.ready, &figures.consumers].map(|it| it.load(Ordering::Relaxed));
        Some(QueueDemand { ready, consumers: all.saturating_sub(standby) })
    }

    /// A queue that this node owns or leads.
    fn running_here(&self, id: QueueId) -> Option<Arc<QueueCell>> {
        let queues = self.0.services.queues();
        queues.led().get(id).or_else(|| queues.get(id).filter(|cell| cell.is_local()))
    }

    /// A queue's id, the number of publishes that it has stored, and the number that it has recognised by their
    /// origin ids. `None` unless the queue runs on this node.
    #[must_use]
    pub fn admissions(&self, vhost: &str, queue: &str) -> Option<(QueueId, u64, u64)> {
        let id = self.topology(vhost)?.queue(queue)?.id();
        self.running_here(id)?.with_log(|queue, _| {
            let repeats = queue.seldom_counters().map_or(0, |it| it.repeats);
            (!queue.is_gone()).then(|| (id, queue.counters().published, repeats))
        })
    }

    /// Starts the idle time of a queue again, if it runs on this node. A later policy would count the earlier time too.
    pub fn keep_queue(&self, vhost: &str, queue: &str) {
        let Some(topology) = self.topology(vhost) else { return };
        if let Some(cell) = topology.queue(queue).and_then(|it| self.running_here(it.id())) {
            let now = self.0.services.clock().now();
            // A queue that was deleted meanwhile has no idle time.
            self.0.services.queues().step(&cell, now, |q| q.queue.touch(now).unwrap_or(()));
        }
    }

    /// The length limits of a queue, and what it holds. `None` if there is no such queue, or if it has no limit.
    #[must_use]
    pub fn limits_and_depth(&self, vhost: &str, queue: &str) -> Option<(Volume, Volume)> {
        let topology = self.topology(vhost)?;
        let record = topology.queue(queue)?;
        let limits = record.effective_limits();
        limits.max_messages.or(limits.max_bytes)?;
        let [messages, bytes] = [limits.max_messages, limits.max_bytes].map(|it| it.unwrap_or(u64::MAX));
        Some((
            Volume { messages, bytes },
            self.0.services.queues().serving(record.id())?.figures.traffic().depth,
        ))
    }

    /// The node that owns or leads a queue, where `Some(None)` is this one. `None` if there is no such queue or node.
    #[must_use]
    pub fn node_of(&self, vhost: &str, queue: &str) -> Option<Option<Arc<str>>> {
        let queues = self.0.services.queues();
        let id = self.topology(vhost)?.queue(queue)?.id();
        let cell = queues.get(id)?;
        if cell.is_local() || queues.led().get(id).is_some() {
            return Some(None);
        }
        queues.remote().owner_name(cell.placement()).map(Some)
    }

    /// Sets the function that answers [`ClientQuery::Bridges`](crate::clients::ClientQuery::Bridges). Only the first
    /// call has an effect.
    pub fn set_reporter(&self, report: impl Fn(bool) -> Option<String> + Send + Sync + 'static) {
        self.0.services.bridge_reporter.get_or_init(|| Box::new(move |with_statuses| report(*with_statuses)));
    }
}
