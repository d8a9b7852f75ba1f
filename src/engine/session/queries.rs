//! Requests that read queues, exchanges and bindings without changing them.

use crate::session::Connection;
use crate::session::requests::Answer;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{BindingFound, QueueDescribed, Reply};
use fairlead_kernel::settings::ExchangeKind;
use fairlead_kernel::topology::{BindingRecord, Topology};
use fairlead_kernel::{Refusal, Value};
use std::sync::atomic::Ordering;

impl Connection {
    /// Describe the queue of that name, if there is one.
    pub(crate) fn describe_queue(&self, name: &str) -> Answer {
        let topology = self.opened_host()?.topology();
        let Some(record) = topology.queue(name) else { return Ok(Reply::QueueDescribed(None)) };
        let cell = self.broker.queues().get(record.id());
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
        let host = self.opened_host()?;
        let topology = host.topology();
        let heir = || self.broker.queues().emptying_queues().have_messages_for(host.name(), name);
        match topology.exchange(name) {
            Some(_) => Ok(Reply::IsAlternate(topology.is_alternate(name) || heir())),
            None => Err(Refusal::NotFound(Resource::Exchange, name.to_owned())),
        }
    }

    /// Describe the exchange of that name, if there is one.
    pub(crate) fn describe_exchange(&self, name: &str) -> Answer {
        let topology = self.opened_host()?.topology();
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
        let topology = self.opened_host()?.topology();
        if exchange.is_empty() {
            return Ok(Reply::BindingFound(find_default_binding(&topology, queue, key)));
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
            queue: queue.is_none_or(|queue| topology.queue(queue).is_some()),
            queue_matched: narrow(queue.is_some(), &to_queue),
            key_matched: narrow(key.is_some(), &|binding| Some(binding.key()) == key),
            arguments_matched: narrow(arguments.is_some(), &|binding| {
                arguments.is_some_and(|wanted| same_arguments(wanted, binding.arguments()))
            }),
        }))
    }
}

/// Find a binding of the default exchange, which binds each queue by its name. No such binding is stored.
fn find_default_binding(topology: &Topology, queue: Option<&str>, key: Option<&str>) -> BindingFound {
    let there = |queue: &str| topology.queue(queue).is_some();
    let found = queue.is_none_or(there);
    BindingFound {
        exchange: true,
        queue: found,
        queue_matched: found,
        key_matched: key.is_none_or(|key| queue.map_or_else(|| there(key), |queue| queue == key)),
        arguments_matched: true,
    }
}

fn same_arguments(left: &[(String, Value)], right: &[(String, Value)]) -> bool {
    left.len() == right.len()
        && left
            .iter()
            .all(|(name, value)| right.iter().any(|(other, found)| other == name && value.means_same(found)))
}
