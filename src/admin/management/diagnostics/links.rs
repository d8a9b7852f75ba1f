//! The ways in which messages pass between the objects of a virtual host, in both directions.

use fairlead_engine::report::QueueIndex;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::topology::{BindingRecord, ExchangeRecord, QueueRecord};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;

/// An object by its name. A dead-letter target or an alternate exchange need not exist.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Object<'a> {
    Exchange(&'a str),
    Queue(&'a str),
    /// All consumers of this queue.
    Consumers(&'a str),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(super) enum LinkKind {
    Binding,
    DeadLetter,
    Alternate,
    Consumer,
}

#[derive(Clone, Copy)]
pub(super) struct Link<'a> {
    pub(super) from: Object<'a>,
    pub(super) to: Object<'a>,
    pub(super) kind: LinkKind,
    pub(super) key: &'a str,
}

fn binding(binding: &BindingRecord) -> Link<'_> {
    let to = match binding.destination() {
        (Resource::Queue, name) => Object::Queue(name),
        (_, name) => Object::Exchange(name),
    };
    Link { from: Object::Exchange(binding.source()), to, kind: LinkKind::Binding, key: binding.key() }
}

fn dead_letter(queue: &QueueRecord) -> Option<Link<'_>> {
    let (to, key) = match queue.dead_letter_route()? {
        ("", Some(target)) => (Object::Queue(target), ""),
        (exchange, key) => (Object::Exchange(exchange), key.unwrap_or_default()),
    };
    Some(Link { from: Object::Queue(queue.name()), to, kind: LinkKind::DeadLetter, key })
}

fn alternate(exchange: &ExchangeRecord) -> Option<Link<'_>> {
    let to = Object::Exchange(exchange.alternate()?);
    Some(Link { from: Object::Exchange(exchange.name()), to, kind: LinkKind::Alternate, key: "" })
}

pub(super) struct Links<'a> {
    index: &'a QueueIndex,
    /// Dead-letter and alternate links by their target, which the topology does not index.
    fallbacks: BTreeMap<Object<'a>, Vec<Link<'a>>>,
}

impl<'a> Links<'a> {
    pub(super) fn new(index: &'a QueueIndex) -> Links<'a> {
        let dead_letters = index.queues().iter().filter_map(|queue| dead_letter(queue.record()));
        let mut fallbacks = BTreeMap::<_, Vec<_>>::new();
        for link in dead_letters.chain(index.topology().exchanges().filter_map(|it| alternate(it))) {
            fallbacks.entry(link.to).or_default().push(link);
        }
        Links { index, fallbacks }
    }

    pub(super) fn incoming(&self, object: Object<'a>) -> Vec<Link<'a>> {
        let (topology, mut links) =
            (self.index.topology(), self.fallbacks.get(&object).cloned().unwrap_or_default());
        match object {
            Object::Exchange(name) => links.extend(topology.bindings_to_exchange(name).map(binding)),
            Object::Queue(name) => links.extend(topology.bindings_of(name).map(binding)),
            Object::Consumers(_) => {}
        }
        links
    }

    pub(super) fn outgoing(&self, from: Object<'a>) -> Vec<Link<'a>> {
        let topology = self.index.topology();
        match from {
            Object::Exchange(name) => topology
                .exchange(name)
                .into_iter()
                .flat_map(|it| it.bindings().map(binding).chain(alternate(it)))
                .collect(),
            Object::Queue(name) => {
                let consumers = Link { from, to: Object::Consumers(name), kind: LinkKind::Consumer, key: "" };
                let consumers = self.index.queue(name).filter(|it| it.consumers() > 0).map(|_| consumers);
                topology.queue(name).and_then(|it| dead_letter(it)).into_iter().chain(consumers).collect()
            }
            Object::Consumers(_) => Vec::new(),
        }
    }

    /// The implicit bindings of the default exchange, which the other methods omit.
    pub(super) fn implicit(&self) -> Vec<Link<'a>> {
        let link = |name| Link {
            from: Object::Exchange(""),
            to: Object::Queue(name),
            kind: LinkKind::Binding,
            key: "",
        };
        self.index.queues().iter().map(|queue| link(&**queue.record().name())).collect()
    }
}
