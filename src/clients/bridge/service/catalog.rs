//! Derives the bridges that should exist from the configuration, the stored definitions and the federation policies.

use super::Settings;
use super::definitions::{Definitions, native_route};
use super::owner::{self, Owner};
use super::store::{self, Control, Record};
use crate::definition::federation::{self, Federated, Upstream};
use crate::definition::qpid::{Link, LinkRoute};
use crate::definition::{Component, from_json, shovel};
use crate::ends::Grant;
use crate::pump::{Key, RouteFilter};
use crate::route::{Place, Route, Source};
use fairlead_engine::Broker;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::topology::Topology;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const FEDERATION_PREFIX: &str = "federation:";
const QPID_PREFIX: &str = "qpid:";
/// A route that ends with the process cannot delete its buffer queue, so that expires soon. In milliseconds.
const TRANSIENT_BUFFER_EXPIRY: u64 = 300_000;

/// Whether a name belongs to a bridge that is derived from other definitions.
#[must_use]
pub fn is_reserved(name: &str) -> bool {
    [FEDERATION_PREFIX, QPID_PREFIX].iter().any(|prefix| name.starts_with(prefix))
}

/// The interface that has defined a bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Interface {
    /// The configuration file.
    File,
    /// `/api/bridges`.
    Api,
    /// A shovel parameter.
    Shovel,
    /// A federation policy.
    Federation,
    /// `qpid-route`.
    Qpid,
}

/// What a federation link connects.
#[derive(Clone, Debug)]
pub struct FederationLink {
    /// The name of the upstream.
    pub upstream: Arc<str>,
    /// Whether an exchange or a queue is federated.
    pub resource: Resource,
    /// Its name.
    pub name: String,
}

/// One bridge.
pub struct Bridge {
    /// The virtual host and the name.
    pub key: Key,
    /// The interface that has defined it.
    pub interface: Interface,
    /// Its creator.
    pub owner: Owner,
    /// Its definition as it was given, with the secrets masked.
    pub definition: Json,
    /// What it does, or why that is not known.
    pub route: Result<Arc<Route>, String>,
    /// Whether it is paused.
    pub paused: bool,
    /// For a federation link, what it connects.
    pub link: Option<FederationLink>,
    /// The stored definition that it comes from.
    pub record: Option<(Component, Key)>,
    pub(super) grant: Result<Grant, String>,
    pub(super) control: Control,
    /// Whether every node of a cluster knows it.
    pub(super) is_shared: bool,
    /// Whether its buffer queue stays when it is deleted.
    pub(super) keeps_buffer: bool,
    pub(super) skipped: RouteFilter,
    /// A digest of its stored form. A status belongs to the bridge only if it was reported for the same revision.
    pub(super) revision: String,
}

impl Bridge {
    pub(super) fn definition_digest(&self) -> String {
        crate::digest(self.definition.to_string().as_bytes())
    }

    pub(super) fn is_finished(&self) -> bool {
        self.control.finished.as_ref().is_some_and(|digest| *digest == self.definition_digest())
    }

    /// Why it cannot run.
    pub(super) fn problem(&self) -> Option<&String> {
        self.grant.as_ref().err().or(self.route.as_ref().err())
    }
}

/// All bridges that this node knows.
#[derive(Default)]
pub(super) struct Catalog {
    pub(super) bridges: BTreeMap<Key, Arc<Bridge>>,
    /// The deleted bridges after which no node has cleaned up yet.
    pub(super) deleted: BTreeMap<Key, Arc<Bridge>>,
    /// Whether federation links were left out because of `limits.bridges`.
    pub(super) is_truncated: bool,
    /// The stored bridges that do not run, because the configuration file has a route with their name.
    pub(super) hidden: BTreeSet<Key>,
    /// The virtual hosts with upstreams, and the versions of their topologies.
    topologies: Vec<(Arc<str>, u64)>,
}

struct Builder<'a> {
    broker: &'a Broker,
    definitions: &'a Definitions,
    settings: &'a Settings,
    bridges: BTreeMap<Key, Bridge>,
}

impl Catalog {
    pub(super) fn build(
        broker: &Broker,
        definitions: &Definitions,
        settings: &Settings,
        identity: &str,
    ) -> Catalog {
        let (mut builder, mut catalog) =
            (Builder { broker, definitions, settings, bridges: BTreeMap::new() }, Catalog::default());
        builder.add_configured();
        catalog.hidden = builder.add_stored(identity, |component| {
            definitions.records(component).into_iter().map(|(key, (record, _))| (key, record))
        });
        catalog.deleted =
            Builder { broker, definitions, settings, bridges: BTreeMap::new() }.into_deleted(identity);
        builder.add_qpid_routes();
        let upstreams = definitions.records(Component::Upstream);
        for vhost in upstreams.keys().map(|(vhost, _)| vhost).collect::<BTreeSet<_>>() {
            let Some(topology) = broker.bridging().topology(vhost) else { continue };
            catalog.topologies.push((Arc::clone(vhost), topology.version()));
            catalog.is_truncated |= !builder.add_federation(vhost, &topology, &upstreams);
        }
        builder.set_skipped();
        catalog.bridges = builder.bridges.into_iter().map(|(key, bridge)| (key, Arc::new(bridge))).collect();
        catalog
    }

    /// The federation links that a virtual host would have with this topology.
    pub(super) fn links(
        broker: &Broker,
        definitions: &Definitions,
        settings: &Settings,
        (vhost, topology): (&Arc<str>, &Topology),
    ) -> BTreeSet<Key> {
        let mut builder = Builder { broker, definitions, settings, bridges: BTreeMap::new() };
        builder.add_federation(vhost, topology, &definitions.records(Component::Upstream));
        builder.bridges.into_keys().collect()
    }

    /// Whether no exchange, queue or policy has changed where federation links depend on them.
    pub(super) fn has_current_links(&self, broker: &Broker) -> bool {
        let version_of = |vhost: &str| broker.bridging().topology(vhost).map(|topology| topology.version());
        self.topologies.iter().all(|(vhost, version)| version_of(vhost) == Some(*version))
    }
}

impl Builder<'_> {
    /// Adds a bridge, unless its name is taken, and returns it.
    fn add(
        &mut self,
        key: Key,
        (interface, owner, definition): (Interface, &Owner, Json),
        route: Result<Route, String>,
    ) -> Option<&mut Bridge> {
        let std::collections::btree_map::Entry::Vacant(vacant) = self.bridges.entry(key.clone()) else {
            return None;
        };
        let control: Control = store::read(self.broker, &store::control_key(&key)).unwrap_or_default();
        Some(vacant.insert(Bridge {
            interface,
            owner: owner.clone(),
            revision: crate::digest(json!([definition, control.restarts]).to_string().as_bytes()),
            definition,
            route: route.map(Arc::new),
            paused: control.paused,
            link: None,
            record: None,
            grant: owner::grant(owner, self.broker, self.settings, &key.0),
            control,
            is_shared: false,
            keeps_buffer: false,
            skipped: RouteFilter::default(),
            key,
        }))
    }

    fn add_record(
        &mut self,
        key: Key,
        (component, record_key, record): (Component, &Key, &Record),
        route: Result<Route, String>,
    ) -> Option<&mut Bridge> {
        let interface = match component {
            Component::Bridge => Interface::Api,
            Component::Shovel => Interface::Shovel,
            Component::Upstream | Component::UpstreamSet => Interface::Federation,
            Component::QpidLink | Component::QpidRoute => Interface::Qpid,
        };
        let bridge = self.add(key, (interface, &record.owner, record.value.clone()), route)?;
        (bridge.record, bridge.is_shared) = (Some((component, record_key.clone())), true);
        bridge.paused |= record.paused;
        bridge.revision = crate::digest(json!([record, bridge.control.restarts]).to_string().as_bytes());
        Some(bridge)
    }

    fn add_configured(&mut self) {
        for it in &self.settings.routes {
            let definition = without_nulls(json!(it.definition));
            // A route that is removed from the file by mistake must not lose its backlog.
            let bridge =
                self.add(it.key.clone(), (Interface::File, &Owner::File, definition), Ok(it.route.clone()));
            bridge.into_iter().for_each(|bridge| bridge.keeps_buffer = true);
        }
    }

    /// Returns the bridges whose names are taken.
    fn add_stored<R: Iterator<Item = (Key, Record)>>(
        &mut self,
        identity: &str,
        records: impl Fn(Component) -> R,
    ) -> BTreeSet<Key> {
        let mut hidden = BTreeSet::new();
        for component in store::SINGLE_BRIDGES {
            for (key, record) in records(component) {
                let route =
                    self.definitions.reveal(component, &key, &record).and_then(|value| match component {
                        Component::Shovel => shovel::route(&value, (&key.0, &key.1), identity),
                        _ => native_route(
                            &value,
                            &key.0,
                            (
                                &record.owner,
                                &owner::grant(&record.owner, self.broker, self.settings, &key.0)?,
                            ),
                            self.settings,
                        ),
                    });
                if self.add_record(key.clone(), (component, &key, &record), route).is_none() {
                    hidden.insert(key);
                }
            }
        }
        hidden
    }

    /// The deleted bridges. The broker itself deletes a buffer in the bridge's own virtual host, because the owner may be gone.
    fn into_deleted(mut self, identity: &str) -> BTreeMap<Key, Arc<Bridge>> {
        let broker = self.broker;
        let as_broker = |(key, record)| (key, Record { owner: Owner::File, ..record });
        self.add_stored(identity, |component| store::deleted(broker, component).map(as_broker));
        self.bridges.retain(|(own, _), it| {
            it.route
                .as_ref()
                .is_ok_and(|route| matches!(&route.from, Place::Local(vhost) if **vhost == **own))
        });
        self.add_stored(identity, |component| store::deleted(broker, component));
        self.bridges.into_iter().map(|(key, bridge)| (key, Arc::new(bridge))).collect()
    }

    fn add_qpid_routes(&mut self) {
        for (key, (record, is_durable)) in self.definitions.records(Component::QpidRoute) {
            let mut route = from_json::<LinkRoute>(&record.value).and_then(|route| {
                let link_key = (Arc::clone(&key.0), route.link.as_str().into());
                let (link, _) = self
                    .definitions
                    .find(Component::QpidLink, &link_key)
                    .ok_or(format!("no link '{}'", route.link))?;
                route.route(
                    &key.0,
                    &from_json::<Link>(&self.definitions.reveal(Component::QpidLink, &link_key, &link)?)?,
                )
            });
            if let (Ok(Route { source: Source::Exchange(exchange), .. }), false) = (&mut route, is_durable) {
                exchange.buffer.expires_ms = TRANSIENT_BUFFER_EXPIRY;
            }
            let name = (Arc::clone(&key.0), format!("{QPID_PREFIX}{}", key.1).into());
            let bridge = self.add_record(name, (Component::QpidRoute, &key, &record), route);
            bridge.into_iter().for_each(|bridge| bridge.is_shared = is_durable);
        }
    }

    /// Adds the links of all federated objects. Returns false if the limit is reached.
    fn add_federation(
        &mut self,
        vhost: &Arc<str>,
        topology: &Topology,
        upstreams: &BTreeMap<Key, (Record, bool)>,
    ) -> bool {
        federation::federated(topology).iter().all(|object| self.add_links(vhost, object, upstreams))
    }

    /// Adds a link from each upstream that the object's policy names. Returns false if the limit is reached.
    fn add_links(
        &mut self,
        vhost: &Arc<str>,
        object: &Federated<'_>,
        upstreams: &BTreeMap<Key, (Record, bool)>,
    ) -> bool {
        let key_of = |name: &str| (Arc::clone(vhost), Arc::<str>::from(name));
        let set = object.set.and_then(|name| self.definitions.find(Component::UpstreamSet, &key_of(name)));
        let members = set.iter().flat_map(|(set, _)| federation::members(&set.value).unwrap_or_default());
        let mut wanted: Vec<_> = members.map(|(name, overrides)| (key_of(name), Some(overrides))).collect();
        if object.set == Some(federation::ALL) {
            wanted.extend(upstreams.keys().filter(|(of, _)| of == vhost).map(|key| (key.clone(), None)));
        }
        wanted.extend(object.upstream.map(|name| (key_of(name), None)));
        for (key, overrides) in wanted {
            let Some((record, _)) = upstreams.get(&key) else { continue };
            if self.bridges.len() >= self.settings.max_bridges {
                return false;
            }
            let member = set.as_ref().zip(overrides);
            let upstream = member
                .map_or(Ok(()), |((set, _), member)| self.definitions.check_member(&set.owner, &key, member))
                .and_then(|()| self.definitions.reveal(Component::Upstream, &key, record))
                .and_then(|it| Upstream::parse(&it, overrides));
            let route =
                upstream.as_ref().map_err(Clone::clone).and_then(|upstream| upstream.route(vhost, object));
            let resource = object.resource();
            // A set may name one upstream several times, each with another exchange or queue.
            let renamed = overrides
                .and_then(|it| it.get(resource.to_string())?.as_str())
                .map(|name| format!(":{name}"));
            let name = format!(
                "{FEDERATION_PREFIX}{}:{resource}:{}{}",
                key.1,
                object.name,
                renamed.unwrap_or_default()
            );
            if let Some(bridge) = self.add_record(key_of(&name), (Component::Upstream, &key, record), route) {
                bridge.link =
                    Some(FederationLink { upstream: key.1, resource, name: object.name.to_owned() });
                bridge.keeps_buffer = upstream.is_ok_and(|upstream| upstream.keeps_buffer);
            }
        }
        true
    }

    fn set_skipped(&mut self) {
        let path = |route: &Route| (route.from.to_string(), route.to.to_string());
        let mut filled = BTreeMap::<_, [BTreeSet<String>; 2]>::new();
        let unfinished = self.bridges.values().filter(|bridge| !bridge.is_finished());
        for route in unfinished.filter_map(|bridge| bridge.route.as_deref().ok()) {
            let (index, target) = match route.source {
                Source::Queue(_) | Source::Address(_) => (0, route.local_target_queue()),
                Source::Exchange(_) => (1, route.local_target_exchange()),
            };
            filled.entry(path(route)).or_default()[index].extend(target.map(|(_, name)| name.to_owned()));
        }
        let skipped = |[queues, exchanges]: [_; 2]| RouteFilter {
            only_queue: None,
            has_other_path: false,
            queues: Arc::new(queues),
            exchanges: Arc::new(exchanges),
        };
        let filled: BTreeMap<_, _> = filled.into_iter().map(|(path, names)| (path, skipped(names))).collect();
        for bridge in self.bridges.values_mut() {
            let route = bridge.route.as_deref().ok().filter(|route| route.skip_bridged_queues);
            bridge.skipped = route.and_then(|route| filled.get(&path(route))).cloned().unwrap_or_default();
            // A moved message has no other copy, so it is parked if it reaches no queue.
            bridge.skipped.has_other_path = route.is_some_and(|it| matches!(it.source, Source::Exchange(_)));
        }
    }
}

fn without_nulls(json: Json) -> Json {
    let Json::Object(fields) = json else { return json };
    fields
        .into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(key, value)| (key, without_nulls(value)))
        .collect()
}
