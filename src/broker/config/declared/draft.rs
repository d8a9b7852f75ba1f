//! A dry run of the declared topology. Each item is applied to an empty topology, as it will be at startup.
//! Errors are therefore reported, with their locations in the file, before anything starts.
//!
//! The file must be self-contained, because queues and exchanges that only clients declare may not exist at
//! the next startup.

use crate::config::yaml::section::Section;
use fairlead_engine::explain;
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::settings::{Binding, Destination, ExchangeSettings, QueueSettings};
use fairlead_kernel::topology::{QueueDecision, Topology, TopologyBounds, TopologyCommand};
use fairlead_kernel::{ConnectionId, QueueId};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// The id of a connection that does not exist.
const NO_CONNECTION: ConnectionId = ConnectionId(0);

/// The topology of the dry run.
pub(crate) struct Draft {
    hosts: RefCell<BTreeMap<String, Topology>>,
    /// The names of items that are wrong themselves. Items that refer to them are not reported too. An empty
    /// name stands for any, because the item's own name could not be read.
    wrong: RefCell<BTreeSet<(Kind, String)>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Exchange,
    Queue,
}

impl Draft {
    /// Starts with these virtual hosts, which are empty. `complete` says whether all keys that can declare
    /// something are known.
    pub(crate) fn new(vhosts: &[String], bounds: TopologyBounds, complete: bool) -> Draft {
        let hosts = vhosts.iter().map(|name| (name.clone(), Topology::new(bounds)));
        let draft = Draft { hosts: RefCell::new(hosts.collect()), wrong: RefCell::default() };
        if !complete {
            draft.note_wrong(Kind::Exchange, "");
            draft.note_wrong(Kind::Queue, "");
        }
        draft
    }

    /// Tries an exchange. `None` as settings means that they were wrong.
    pub(crate) fn exchange(
        &self,
        item: &Section,
        (vhost, name): (&str, &str),
        settings: Option<&ExchangeSettings>,
    ) {
        let Some(settings) = settings else { return self.note_wrong(Kind::Exchange, name) };
        self.decide(item, vhost, Kind::Exchange, name, |topology| {
            topology.decide_declare_exchange(name, Some(settings))
        });
    }

    /// Tries a queue. `None` as settings means that they were wrong.
    pub(crate) fn queue(
        &self,
        item: &Section,
        (vhost, name): (&str, &str),
        settings: Option<&QueueSettings>,
    ) {
        let Some(settings) = settings else { return self.note_wrong(Kind::Queue, name) };
        self.decide(item, vhost, Kind::Queue, name, |topology| {
            let id = QueueId(topology.queue_count() as u64 + 1);
            match topology.decide_declare_queue(name, Some(settings), NO_CONNECTION, id)? {
                QueueDecision::Create(command) => Ok(Some(command)),
                QueueDecision::Existing(_) => Ok(None),
            }
        });
    }

    /// Tries a binding. All exchanges and queues have to be tried before.
    pub(crate) fn binding(&self, item: &Section, vhost: &str, binding: &Binding) {
        let mut hosts = self.hosts.borrow_mut();
        let Some(topology) = hosts.get_mut(vhost) else { return };
        let source_is_there = topology.exchange(&binding.source).is_some();
        if !source_is_there {
            self.fault_missing(item, "source", vhost, (Kind::Exchange, &binding.source));
        }
        let (kind, destination, is_there) = match &binding.destination {
            Destination::Queue(name) => (Kind::Queue, name, topology.queue(name).is_some()),
            Destination::Exchange(name) => (Kind::Exchange, name, topology.exchange(name).is_some()),
        };
        if !is_there {
            self.fault_missing(item, "destination", vhost, (kind, destination));
        }
        if !source_is_there || !is_there {
            return;
        }
        match topology.decide_bind(binding, NO_CONNECTION) {
            Ok(command) => apply(topology, command),
            Err(refusal @ Refusal::BadBinding(_)) => item.fault("routing_key", explain(&refusal)),
            Err(refusal) => item.fault("source", explain(&refusal)),
        }
    }

    fn decide(
        &self,
        item: &Section,
        vhost: &str,
        kind: Kind,
        name: &str,
        decide: impl FnOnce(&Topology) -> Result<Option<TopologyCommand>, Refusal>,
    ) {
        let mut hosts = self.hosts.borrow_mut();
        let topology = hosts.get_mut(vhost).filter(|_| !name.is_empty());
        let Some(topology) = topology else { return self.note_wrong(kind, name) };
        match decide(topology) {
            Ok(command) => apply(topology, command),
            // Names that are empty, reserved or given twice were reported already.
            Err(Refusal::Inequivalent { .. } | Refusal::DefaultExchange) => self.note_wrong(kind, name),
            Err(refusal) => {
                item.fault("name", explain(&refusal));
                self.note_wrong(kind, name);
            }
        }
    }

    fn note_wrong(&self, kind: Kind, name: &str) {
        self.wrong.borrow_mut().insert((kind, name.to_owned()));
    }

    fn fault_missing(&self, item: &Section, key: &'static str, vhost: &str, (kind, name): (Kind, &str)) {
        let wrong = self.wrong.borrow();
        // An empty name of this item was reported already, too.
        if name.is_empty() || ["", name].iter().any(|name| wrong.contains(&(kind, (*name).to_owned()))) {
            return;
        }
        let (what, expected) = match kind {
            Kind::Exchange => {
                ("exchange", "one of topology.exchanges, or a predeclared exchange such as amq.direct")
            }
            Kind::Queue => ("queue", "one of topology.queues"),
        };
        item.fault(key, format!("no {what} {name:?} is declared in {vhost:?}, expected {expected}"));
    }
}

fn apply(topology: &mut Topology, command: Option<TopologyCommand>) {
    if let Some(command) = command {
        *topology = topology.apply(&command);
    }
}
