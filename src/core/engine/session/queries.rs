//! Requests that read queues, exchanges and bindings without changing them.

use crate::session::caller::Caller;
use crate::session::requests::Answer;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::router::Routable;
use fairlead_kernel::session::{BindingFound, Publish, QueueDescribed, QueueLocation, Reply, Request};
use fairlead_kernel::settings::{Destination, ExchangeKind, QueueSettings};
use fairlead_kernel::topology::{BindingRecord, RouteStep, Targets};
use fairlead_kernel::{Refusal, Value};
use std::sync::atomic::Ordering;

/// Read-only access to a connection's virtual host.
pub struct Queries<'a> {
    pub(super) caller: &'a Caller,
}

impl Queries<'_> {
    /// Checks that the virtual host still exists.
    ///
    /// # Errors
    /// `NoVirtualHost`.
    pub fn check_host(&self) -> Result<(), Refusal> {
        self.caller.opened_host().map(drop)
    }

    /// Whether a name is the direct reply-to address of a connected requester. It counts as a queue, because
    /// clients of AMQP 0-10 look an address up before they send to it.
    fn is_reply_address(&self, name: &str) -> bool {
        self.caller.services.queues().replies().find(name).is_some()
    }

    /// Describe the queue of that name, if there is one.
    pub(crate) fn describe_queue(&self, name: &str) -> Answer {
        let topology = self.caller.opened_host()?.topology();
        let Some(record) = topology.queue(name) else {
            return Ok(Reply::QueueDescribed(self.is_reply_address(name).then(|| {
                let settings = QueueSettings { auto_delete: true, ..QueueSettings::default() };
                Box::new(QueueDescribed { settings, exclusive: true, messages: 0, consumers: 1 })
            })));
        };
        let cell = self.caller.services.queues().serving(record.id());
        let figures = cell.as_ref().map(|cell| {
            let figures = &cell.figures;
            (figures.ready.load(Ordering::Relaxed), figures.consumers.load(Ordering::Relaxed))
        });
        let (messages, consumers) = figures.unwrap_or_default();
        Ok(Reply::QueueDescribed(Some(Box::new(QueueDescribed {
            settings: (**record.settings()).clone(),
            exclusive: cell.is_some_and(|cell| cell.is_owned()) || record.settings().exclusive.is_some(),
            messages,
            consumers: u32::try_from(consumers).unwrap_or(u32::MAX),
        }))))
    }

    /// Whether something leads to that exchange as its alternate, including deleted queues that are still
    /// emptying.
    pub(crate) fn is_alternate(&self, name: &str) -> Answer {
        let host = self.caller.opened_host()?;
        let topology = host.topology();
        let heir = || self.caller.services.queues().emptying_queues().have_messages_for(host.name(), name);
        match topology.exchange(name) {
            Some(_) => Ok(Reply::IsAlternate(topology.is_alternate(name) || heir())),
            None => Err(Refusal::NotFound(Resource::Exchange, name.to_owned())),
        }
    }

    /// Describe the exchange of that name, if there is one.
    pub(crate) fn describe_exchange(&self, name: &str) -> Answer {
        let topology = self.caller.opened_host()?.topology();
        let settings = topology.exchange(name).map(|exchange| Box::new((**exchange.settings()).clone()));
        Ok(Reply::ExchangeDescribed(settings))
    }

    /// Find what exists of a binding: first its ends, then bindings that match one condition after the other.
    /// Only what an exchange of that kind routes by is a condition. An old JMS client asks for a topic's
    /// durable subscription with arguments that it did not bind with, and deletes a subscription that does
    /// not match.
    pub(crate) fn find_binding(
        &self,
        exchange: &str,
        queue: Option<&str>,
        key: Option<&str>,
        arguments: Option<&[(String, Value)]>,
    ) -> Answer {
        let topology = self.caller.opened_host()?.topology();
        let exists = |queue: &str| topology.queue(queue).is_some() || self.is_reply_address(queue);
        if exchange.is_empty() {
            return Ok(Reply::BindingFound(find_default_binding(exists, queue, key)));
        }
        let source = topology.exchange(exchange);
        let kind = source.map(|exchange| exchange.settings().kind);
        let key = key.filter(|_| !matches!(kind, Some(ExchangeKind::Fanout | ExchangeKind::Headers)));
        let arguments = arguments.filter(|_| kind == Some(ExchangeKind::Headers));
        let mut left: Vec<&BindingRecord> =
            source.map(|exchange| exchange.bindings().collect()).unwrap_or_default();
        let mut narrow = |wanted: bool, matches: &dyn Fn(&BindingRecord) -> bool| {
            let any = !wanted || left.iter().any(|binding| matches(binding));
            if wanted && any {
                left.retain(|binding| matches(binding));
            }
            any
        };
        let to_queue = |binding: &BindingRecord| {
            let (kind, name) = binding.destination();
            kind == Resource::Queue && Some(name) == queue
        };
        Ok(Reply::BindingFound(BindingFound {
            exchange: source.is_some(),
            queue: queue.is_none_or(exists),
            queue_matched: narrow(queue.is_some(), &to_queue),
            key_matched: narrow(key.is_some(), &|binding| Some(binding.key()) == key),
            arguments_matched: narrow(arguments.is_some(), &|binding| {
                arguments.is_some_and(|wanted| same_arguments(wanted, binding.arguments()))
            }),
        }))
    }

    /// The bindings with these ends and this key. They differ in their arguments.
    pub(super) fn list_bindings(&self, source: &str, destination: &Destination, key: &str) -> Answer {
        let topology = self.caller.opened_host()?.topology();
        Ok(Reply::Bindings(match destination {
            Destination::Queue(name) => {
                topology.bindings_with(source, name, key).map(BindingRecord::to_binding).collect()
            }
            Destination::Exchange(name) => topology
                .exchange(source)
                .into_iter()
                .flat_map(|exchange| exchange.bindings())
                .filter(|binding| {
                    binding.key() == key && binding.destination() == (Resource::Exchange, name.as_str())
                })
                .map(BindingRecord::to_binding)
                .collect(),
        }))
    }

    /// Answers a question about queues, exchanges or bindings.
    pub(super) fn about_topology(&self, request: &Request) -> Answer {
        match request {
            Request::DescribeQueue { name } => self.describe_queue(name),
            Request::IsAlternate { name } => self.is_alternate(name),
            Request::DescribeExchange { name } => self.describe_exchange(name),
            Request::FindBinding { exchange, queue, key, arguments } => {
                self.find_binding(exchange, queue.as_deref(), key.as_deref(), arguments.as_deref())
            }
            Request::ListBindings { source, destination, key } => {
                self.list_bindings(source, destination, key)
            }
            Request::LocateQueue { name } => self.locate_queue(name),
            Request::ListQueueBindings { queue } => self.list_queue_bindings(queue),
            _ => Ok(Reply::Done),
        }
    }

    fn list_queue_bindings(&self, queue: &str) -> Answer {
        let topology = self.caller.opened_host()?.topology();
        Ok(Reply::Bindings(topology.bindings_of(queue).map(BindingRecord::to_binding).collect()))
    }

    /// The nodes that store a queue.
    pub(super) fn locate_queue(&self, name: &str) -> Answer {
        let (topology, queues) = (self.caller.opened_host()?.topology(), self.caller.services.queues());
        let record =
            topology.queue(name).ok_or_else(|| Refusal::NotFound(Resource::Queue, name.to_owned()))?;
        let proxy = queues.registry().get(record.id()).filter(|cell| !cell.is_local());
        Ok(Reply::QueueLocated(proxy.map(|proxy| {
            Box::new(QueueLocation {
                leader: queues.remote().owner_name(proxy.placement()),
                replicas: queues.remote().replica_names(proxy.placement()),
            })
        })))
    }

    /// The queues that a publish would reach, by name. Nothing is published.
    ///
    /// # Errors
    /// The publish would be refused.
    pub fn queues_reached(&self, publish: &Publish<'_>) -> Result<Vec<String>, Refusal> {
        Ok(self.explain_route(publish, 0, 0)?.0)
    }

    /// Like [`Queries::queues_reached`], with the first steps of the route and some bindings of each.
    ///
    /// # Errors
    /// The publish would be refused.
    pub fn explain_route(
        &self,
        publish: &Publish<'_>,
        max_steps: usize,
        max_bindings: usize,
    ) -> Result<(Vec<String>, Vec<RouteStep>), Refusal> {
        self.caller.permit_publish(publish)?;
        let (topology, message) = (self.caller.opened_host()?.topology(), &publish.message);
        let reader = self.caller.services.readers().of(message.origin);
        let extra = reader.extra_keys(message.head, true);
        let keys: Vec<&str> =
            std::iter::once(message.routing_key).chain(extra.iter().map(String::as_str)).collect();
        let routable =
            Routable { keys: &keys, reader, head: message.head, seed: self.caller.services.clock().seed() };
        let mut targets = Targets::default();
        topology.route(message.exchange, &routable, &mut targets)?;
        let reached = topology.queues().filter(|queue| targets.queues().binary_search(&queue.id()).is_ok());
        let mut names: Vec<String> = reached.map(|queue| queue.name().to_string()).collect();
        names.sort_unstable();
        let steps = topology.explain(message.exchange, &routable, max_bindings).take(max_steps).collect();
        Ok((names, steps))
    }

    /// How much a queue takes now without dropping a message, refusing it or delaying its confirm. `None` if
    /// the queue
    /// may drop messages however empty it is.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn room_in(&self, queue: &str) -> Result<Option<Volume>, Refusal> {
        let topology = self.caller.opened_host()?.topology();
        let found = topology
            .queue(queue)
            .and_then(|record| Some((record, self.caller.services.queues().serving(record.id())?)));
        let (record, cell) = found.ok_or_else(|| Refusal::NotFound(Resource::Queue, queue.to_owned()))?;
        record.check_use(fairlead_kernel::topology::QueueUse::Ordinary)?;
        if record.settings().kind == fairlead_kernel::settings::QueueKind::Stream {
            // Its limit is a retention, which removes old messages whether or not new ones arrive.
            return Ok(Some(Volume { messages: u64::MAX, bytes: u64::MAX }));
        }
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
                depth.messages.load(Ordering::Relaxed),
            ),
            bytes: left(
                [limits.max_bytes, flow.bytes.map(|marks| marks.up)],
                depth.bytes.load(Ordering::Relaxed),
            ),
        }))
    }

    pub(super) fn check_reply_address(&self, token: String) -> Answer {
        match self.caller.services.queues().replies().get(&token) {
            Some(cell) => Ok(Reply::Queue { name: cell.name.to_string(), messages: 0, consumers: 1 }),
            None => Err(Refusal::NotFound(Resource::Queue, token)),
        }
    }

    /// The prepared branches that the caller may complete.
    pub(crate) fn recover_branches(&self) -> Answer {
        let prepared =
            self.caller.services.coordinator().branches().prepared(Some(self.caller.opened_host()?.name()));
        Ok(Reply::Branches(
            prepared
                .iter()
                .filter(|cell| self.caller.asker().may_use(cell.owner.as_ref()))
                .map(|cell| cell.xid.clone())
                .collect(),
        ))
    }
}

/// Find a binding of the default exchange, which binds each queue by its name. No such binding is stored.
fn find_default_binding(
    exists: impl Fn(&str) -> bool,
    queue: Option<&str>,
    key: Option<&str>,
) -> BindingFound {
    let found = queue.is_none_or(&exists);
    BindingFound {
        exchange: true,
        queue: found,
        queue_matched: found,
        key_matched: key.is_none_or(|key| queue.map_or_else(|| exists(key), |queue| queue == key)),
        arguments_matched: true,
    }
}

fn same_arguments(left: &[(String, Value)], right: &[(String, Value)]) -> bool {
    left.len() == right.len()
        && left
            .iter()
            .all(|(name, value)| right.iter().any(|(other, found)| other == name && value.means_same(found)))
}
