//! The declared topology: virtual hosts, exchanges, queues and bindings. Their properties have the names of
//! AMQP 0-9-1.
//!
//! The adapter translates the keys and arguments of each item, and refuses what it would refuse to a client.
//! The result is tried in a dry run.
//!
//! - `arguments`: reads arguments.
//! - `draft`: the dry run.
//! - `policies`: policies.

pub(crate) mod arguments;
pub(crate) mod draft;
pub(crate) mod policies;

use super::access::permissions::{SetLimits, read_limits};
use crate::config::declared::arguments::ItemKind;
use crate::config::declared::draft::Draft;
use crate::config::yaml::problem::Place;
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{boolean, choice, key, name};
use fairlead_amqp_0_9_1::translate::{self, declared_binding, declared_exchange, exchange_type_names};
use fairlead_engine::access::Holder;
use fairlead_kernel::settings::{Binding, Destination, ExchangeSettings, QueueSettings};
use fairlead_kernel::topology::TopologyBounds;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The default virtual host, which always exists.
const DEFAULT_VHOST: &str = "/";

/// The declared topology.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Topology {
    /// The virtual hosts, `/` first.
    pub vhosts: Vec<String>,
    /// The limits of virtual hosts.
    pub limits: SetLimits,
    /// The exchanges.
    pub exchanges: Vec<Declared<ExchangeSettings>>,
    /// The queues.
    pub queues: Vec<Declared<QueueSettings>>,
    /// The bindings.
    pub bindings: Vec<DeclaredBinding>,
}

/// A declared queue or exchange.
#[derive(Clone, Debug, PartialEq)]
pub struct Declared<T> {
    /// The virtual host.
    pub vhost: String,
    /// The name, which is unique in its virtual host.
    pub name: String,
    /// The settings from the configuration.
    pub settings: T,
}

/// A declared binding.
#[derive(Clone, Debug, PartialEq)]
pub struct DeclaredBinding {
    /// The virtual host.
    pub vhost: String,
    /// The binding.
    pub binding: Binding,
}

impl Topology {
    pub(super) fn read(section: &Section, bounds: TopologyBounds) -> Topology {
        let complete = section.has_only(&["vhosts", "exchanges", "queues", "bindings"]);
        let (mut vhosts, limits) = read_vhosts(section);
        if !complete {
            vhosts.push(String::new());
        }
        let draft = Draft::new(&vhosts, bounds, complete);
        let (exchanges, queues) = (UniqueNames::default(), UniqueNames::default());
        let read = Topology {
            exchanges: section
                .items("exchanges", &["vhost", "name"], |item| {
                    read_exchange(item, &vhosts, &exchanges, &draft)
                })
                .into_iter()
                .flatten()
                .collect(),
            queues: section
                .items("queues", &["vhost", "name"], |item| read_queue(item, &vhosts, &queues, &draft))
                .into_iter()
                .flatten()
                .collect(),
            bindings: section
                .items("bindings", &BINDING_IDENTITY, |item| read_binding(item, &vhosts, &draft))
                .into_iter()
                .flatten()
                .collect(),
            vhosts: Vec::new(),
            limits,
        };
        Topology { vhosts, ..read }
    }
}

/// The virtual host of an item, which must be declared. An empty name in the list stands for one that was
/// wrong itself.
pub(super) fn vhost(item: &Section, declared: &[String]) -> String {
    let vhost = item.optional("vhost", name).unwrap_or_else(|| DEFAULT_VHOST.to_owned());
    if !declared.contains(&vhost) && !declared.contains(&String::new()) {
        item.fault("vhost", format!("{vhost:?} is not declared, expected \"/\" or one of topology.vhosts"));
    }
    vhost
}

/// Reports names that are given more than once.
#[derive(Default)]
pub(super) struct UniqueNames(RefCell<BTreeMap<(String, String), Place>>);

impl UniqueNames {
    pub(super) fn check(&self, section: &Section, what: &str, (vhost, name): (&str, &str)) {
        match self.0.borrow_mut().entry((vhost.to_owned(), name.to_owned())) {
            Entry::Vacant(entry) => drop(entry.insert(section.place_of("name").clone())),
            Entry::Occupied(_) if name.is_empty() => {}
            Entry::Occupied(first) => {
                section.second("name", &format!("{what} {name:?} in {vhost:?}"), first.get());
            }
        }
    }
}

fn read_vhosts(section: &Section) -> (Vec<String>, SetLimits) {
    let limits = RefCell::new(Vec::new());
    let mut vhosts = vec![DEFAULT_VHOST.to_owned()];
    let firsts = RefCell::new(BTreeMap::<String, Place>::new());
    vhosts.extend(section.items("vhosts", &["name"], |item| {
        let name = item.required("name", name);
        let place = item.place_of("name");
        let mut firsts = firsts.borrow_mut();
        let first = firsts.entry(name.clone()).or_insert_with(|| place.clone());
        // In the same file a name may come twice, because that changes nothing.
        if first.file() != place.file() && !name.is_empty() {
            item.second("name", &format!("virtual host {name:?}"), first);
        }
        limits.borrow_mut().extend(read_limits(item, &Holder::VirtualHost(name.as_str().into())));
        name
    }));
    (vhosts, limits.into_inner())
}

fn read_exchange(
    item: &Section,
    vhosts: &[String],
    once: &UniqueNames,
    draft: &Draft,
) -> Option<Declared<ExchangeSettings>> {
    let (vhost, name) = (vhost(item, vhosts), unreserved_name(item));
    // This is in `Some` only because the type has no default.
    let kind = item.required("type", choice(&exchange_type_names().map(|name| (name, Some(name)))));
    let durable = item.optional("durable", boolean).unwrap_or(true);
    let auto_delete = item.optional("auto_delete", boolean).unwrap_or(false);
    let internal = item.optional("internal", boolean).unwrap_or(false);
    let arguments = arguments::read(item, ItemKind::Exchange);
    once.check(item, "exchange", (&vhost, &name));
    let settings = kind.zip(arguments).and_then(|(kind, arguments)| {
        let declared =
            translate::Declared { name: &name, vhost: &vhost, durable, auto_delete, arguments: &arguments };
        accepted(item, declared_exchange(&declared, kind, internal))
    });
    draft.exchange(item, (&vhost, &name), settings.as_ref());
    Some(Declared { vhost, name, settings: settings? })
}

fn read_queue(
    item: &Section,
    vhosts: &[String],
    once: &UniqueNames,
    draft: &Draft,
) -> Option<Declared<QueueSettings>> {
    let (vhost, name) = (vhost(item, vhosts), unreserved_name(item));
    let durable = item.optional("durable", boolean).unwrap_or(true);
    let auto_delete = item.optional("auto_delete", boolean).unwrap_or(false);
    let arguments = arguments::read(item, ItemKind::Queue);
    once.check(item, "queue", (&vhost, &name));
    let settings = arguments.and_then(|arguments| {
        let settings =
            QueueSettings { durable, auto_delete, ..QueueSettings::default() }.with_arguments(&arguments);
        // The API can change the default type, so a file that relied on it could prevent the next startup.
        let checked = settings.and_then(|settings| settings.check_type().map(|()| settings));
        accepted(item, checked.map_err(|error| error.to_string()))
    });
    draft.queue(item, (&vhost, &name), settings.as_ref());
    Some(Declared { vhost, name, settings: settings? })
}

/// The keys by which bindings are distinguished in comparisons.
const BINDING_IDENTITY: [&str; 5] = ["vhost", "source", "destination_type", "destination", "routing_key"];

fn read_binding(item: &Section, vhosts: &[String], draft: &Draft) -> Option<DeclaredBinding> {
    let vhost = vhost(item, vhosts);
    let source = item.required("source", name);
    let kinds = [("queue", Destination::Queue as fn(String) -> _), ("exchange", Destination::Exchange)];
    let kind = item.optional("destination_type", choice(&kinds)).unwrap_or(Destination::Queue);
    let destination = kind(item.required("destination", name));
    let routing_key = item.optional("routing_key", key).unwrap_or_default();
    let arguments = arguments::read(item, ItemKind::Binding)?;
    let binding = accepted(item, declared_binding(&source, &destination, &routing_key, &arguments))?;
    draft.binding(item, &vhost, &binding);
    Some(DeclaredBinding { vhost, binding })
}

/// The adapter's result. If it refuses, the arguments are wrong, because everything else was checked.
fn accepted<T>(item: &Section, declared: Result<T, String>) -> Option<T> {
    declared.map_err(|text| item.fault("arguments", text)).ok()
}

fn unreserved_name(item: &Section) -> String {
    let name = item.required("name", name);
    if name.starts_with("amq.") {
        item.fault("name", format!("{name:?} begins with the reserved \"amq.\", expected another name"));
    }
    name
}
