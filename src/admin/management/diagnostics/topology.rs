//! `/api/topology`: a breadth-first search over the links of a virtual host, with limits on siblings and nodes.
//!
//! Objects are visited by name and never by their statistics, so that a drawing stays still when it is refreshed.

use super::links::{Link, LinkKind, Links, Object};
use crate::AppState;
use crate::answers::{Answer, Fault};
use crate::cluster::refresh_figures;
use crate::findings::{Published, Severity};
use axum::Json;
use axum::extract::{Path, Query, State};
use fairlead_amqp_0_9_1::translate::exchange_type_of;
use fairlead_engine::report::QueueIndex;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::mem::discriminant;

const MAX_NODES: usize = 150;
const MAX_SIBLINGS: usize = 12;
const DEFAULT_HOPS: usize = 2;
const MAX_HOPS: usize = 10;
/// The number of routing keys in the label of an edge.
const LABEL_KEYS: usize = 3;

/// Selects a part of a virtual host.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Around")]
pub(crate) struct AroundQuery {
    /// `queue:NAME` or `exchange:NAME`. The default is the whole virtual host.
    around: Option<String>,
    /// The greatest distance from that object, from 1 to 10. The default is 2.
    #[schemars(with = "Option<i64>")]
    hops: Option<String>,
}

/// A graph of exchanges, queues and consumers.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Topology {
    nodes: Vec<TopologyNode>,
    edges: Vec<TopologyEdge>,
    /// Whether the limit of 150 nodes has excluded any.
    truncated: bool,
}

/// An exchange, a queue, the consumers of a queue, or several collapsed siblings.
#[derive(Serialize, JsonSchema)]
struct TopologyNode {
    /// For a queue or an exchange, this is a valid value of `around`.
    id: String,
    kind: NodeKind,
    name: String,
    /// The type of a queue or an exchange. Null if it is referred to but does not exist.
    #[serde(rename = "type")]
    object_type: Option<&'static str>,
    /// The ready and unacknowledged messages of a queue.
    messages: Option<u64>,
    /// The number of consumers, or of collapsed siblings.
    count: Option<u64>,
    /// The severity of the worst finding.
    severity: Option<Severity>,
}

#[derive(Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum NodeKind {
    Exchange,
    Queue,
    Consumer,
    More,
}

/// A way that messages take between two nodes.
#[derive(Serialize, JsonSchema)]
struct TopologyEdge {
    from: String,
    to: String,
    kind: LinkKind,
    /// The first routing keys. It may be empty.
    label: String,
}

fn parts(object: Object<'_>) -> (NodeKind, &'static str, &str) {
    match object {
        Object::Exchange(name) => (NodeKind::Exchange, "exchange", name),
        Object::Queue(name) => (NodeKind::Queue, "queue", name),
        Object::Consumers(queue) => (NodeKind::Consumer, "consumer", queue),
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

struct Graph<'a> {
    index: &'a QueueIndex,
    findings: &'a Published,
    links: Links<'a>,
    nodes: Vec<TopologyNode>,
    /// The node that shows each object. Collapsed objects share one.
    positions: HashMap<Object<'a>, usize>,
    edges: BTreeMap<(usize, usize, LinkKind), BTreeSet<&'a str>>,
    /// The objects whose links are still to be followed, each with its remaining hops.
    pending: VecDeque<(Object<'a>, usize)>,
    truncated: bool,
}

impl<'a> Graph<'a> {
    fn severity(&self, object: Object<'_>) -> Option<Severity> {
        let (_, noun, name) = parts(object);
        self.findings.of(noun, self.index.vhost(), name).next().map(|it| it.severity)
    }

    fn node(&self, object: Object<'_>) -> TopologyNode {
        let (kind, noun, name) = parts(object);
        let (id, severity) = (format!("{noun}:{name}"), self.severity(object));
        let mut node = TopologyNode {
            id,
            kind,
            name: name.to_owned(),
            object_type: None,
            messages: None,
            count: None,
            severity,
        };
        match (object, self.index.queue(name), self.index.topology().exchange(name)) {
            (Object::Exchange(_), _, Some(exchange)) => {
                node.object_type = Some(exchange_type_of(exchange.settings().type_name()));
            }
            (Object::Queue(_), Some(queue), _) => {
                node.object_type = Some(queue.record().settings().kind.name());
                node.messages = Some(queue.ready() + queue.unacknowledged());
            }
            (Object::Consumers(_), Some(queue), _) => {
                (node.name, node.count) = (counted(queue.consumers(), noun), Some(queue.consumers()));
            }
            _ => node.severity = Some(Severity::Warning),
        }
        node
    }

    fn push(&mut self, node: TopologyNode, objects: &[Object<'a>]) -> bool {
        self.truncated |= self.nodes.len() == MAX_NODES;
        if !self.truncated {
            self.positions.extend(objects.iter().map(|object| (*object, self.nodes.len())));
            self.nodes.push(node);
        }
        !self.truncated
    }

    /// Adds those of these siblings that are new. Of each kind, the first ones get their own nodes.
    fn add(&mut self, siblings: impl IntoIterator<Item = Object<'a>>, hops: usize) {
        let mut new: Vec<_> = siblings.into_iter().filter(|it| !self.positions.contains_key(it)).collect();
        new.sort_unstable();
        new.dedup();
        for of_kind in new.chunk_by(|left, right| discriminant(left) == discriminant(right)) {
            let (shown, collapsed) = of_kind.split_at(of_kind.len().min(MAX_SIBLINGS));
            for &object in shown {
                if self.push(self.node(object), &[object]) && hops > 0 {
                    self.pending.push_back((object, hops));
                }
            }
            let Some((_, noun, first)) = collapsed.first().copied().map(parts) else { continue };
            let more = TopologyNode {
                id: format!("more:{noun}:{first}"),
                kind: NodeKind::More,
                name: counted(collapsed.len() as u64, &format!("more {noun}")),
                object_type: None,
                messages: None,
                count: Some(collapsed.len() as u64),
                severity: collapsed.iter().filter_map(|it| self.severity(*it)).min(),
            };
            self.push(more, collapsed);
        }
    }

    fn follow(&mut self, links: &[Link<'a>], far_end: fn(&Link<'a>) -> Object<'a>, hops: usize) {
        self.add(links.iter().map(far_end), hops - 1);
        for link in links {
            if let (Some(&from), Some(&to)) = (self.positions.get(&link.from), self.positions.get(&link.to)) {
                let is_collapsed = [from, to].iter().any(|it| matches!(self.nodes[*it].kind, NodeKind::More));
                let key = Some(link.key).filter(|key| !key.is_empty() && !is_collapsed);
                self.edges.entry((from, to, link.kind)).or_default().extend(key);
            }
        }
    }

    fn explore(&mut self) {
        while let Some((object, hops)) = self.pending.pop_front() {
            self.follow(&self.links.incoming(object), |link| link.from, hops);
            self.follow(&self.links.outgoing(object), |link| link.to, hops);
        }
    }

    fn add_around(&mut self, centre: Object<'a>, hops: usize) {
        self.add([centre], hops);
        if centre == Object::Exchange("") {
            self.follow(&self.links.implicit(), |link| link.to, hops);
        }
        self.explore();
    }

    fn add_all(&mut self) {
        let topology = self.index.topology();
        for exchange in topology.exchanges().filter(|it| !it.is_system() || it.binding_count() > 0) {
            self.add([Object::Exchange(exchange.name())], usize::MAX);
            self.explore();
        }
        // The remaining queues are siblings under the default exchange.
        self.add(topology.queues().map(|queue| Object::Queue(queue.name())), usize::MAX);
        self.explore();
    }

    fn finish(self) -> Topology {
        let edge = |((from, to, kind), keys): ((usize, usize, LinkKind), BTreeSet<&str>)| {
            let mut label = keys.iter().take(LABEL_KEYS).copied().collect::<Vec<_>>().join(", ");
            if keys.len() > LABEL_KEYS {
                label = format!("{label} and {} more", keys.len() - LABEL_KEYS);
            }
            TopologyEdge { from: self.nodes[from].id.clone(), to: self.nodes[to].id.clone(), kind, label }
        };
        Topology {
            edges: self.edges.into_iter().map(edge).collect(),
            nodes: self.nodes,
            truncated: self.truncated,
        }
    }
}

fn centre<'a>(index: &QueueIndex, around: &'a str) -> Answer<Object<'a>> {
    let (topology, vhost) = (index.topology(), index.vhost().to_string());
    match around.split_once(':') {
        Some(("queue", name)) if topology.queue(name).is_some() => Ok(Object::Queue(name)),
        Some(("queue", name)) => Err(Fault::NoQueue { vhost, name: name.to_owned() }),
        Some(("exchange", "amq.default")) => Ok(Object::Exchange("")),
        Some(("exchange", name)) if topology.exchange(name).is_some() => Ok(Object::Exchange(name)),
        Some(("exchange", name)) => Err(Fault::NoExchange { vhost, name: name.to_owned() }),
        _ => Err(Fault::Address(format!("around is {around:?}, expected queue:NAME or exchange:NAME"))),
    }
}

pub(super) async fn show(
    State(state): State<AppState>,
    Path(vhost): Path<String>,
    Query(query): Query<AroundQuery>,
) -> Answer<Json<Topology>> {
    let hops = query.hops.map_or(Ok(DEFAULT_HOPS), |text| {
        let wrong =
            || Fault::Address(format!("hops is {text:?}, expected a whole number from 1 to {MAX_HOPS}"));
        text.parse().ok().filter(|hops| (1..=MAX_HOPS).contains(hops)).ok_or_else(wrong)
    })?;
    refresh_figures(&state).await;
    let index = state.source.queue_index(&vhost).ok_or(Fault::NoVirtualHost(vhost))?;
    let findings = state.findings.current();
    let mut graph = Graph {
        index: &index,
        findings: &findings,
        links: Links::new(&index),
        nodes: Vec::new(),
        positions: HashMap::new(),
        edges: BTreeMap::new(),
        pending: VecDeque::new(),
        truncated: false,
    };
    match query.around.as_deref().filter(|around| !around.is_empty()) {
        Some(around) => graph.add_around(centre(&index, around)?, hops),
        None => graph.add_all(),
    }
    Ok(Json(graph.finish()))
}
