//! `/api/nodes`: this node and the other nodes of its cluster. RabbitMQ's tools request this list first.

use crate::answers::{Answer, Fault};
use crate::api::pages::{List, One, Paging};
use crate::cluster::clients::Scope;
use crate::cluster::{alarm_of, other_nodes};
use crate::lists::rates::{Figures, Kind, Sampling};
use crate::metrics::process;
use crate::model::broker::{
    ErlangMemory, Listener, LocalNode, Memory, MemoryTotals, MemoryUsage, Node, NodeMemory, NodeResources,
    NodeType, NotAvailable,
};
use crate::peers::{self, Gathered, PeerRequest};
use crate::{AppState, open_files};
use axum::extract::{Path, State};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Lists all nodes, this one first.
pub(crate) async fn all(
    State(state): State<AppState>,
    scope: Scope,
    paging: Paging,
) -> Answer<Gathered<List<Node>>> {
    let Gathered { value: resources, missing } = resources(&state, &scope).await;
    let others = other_nodes(&state);
    let names: Vec<&str> =
        [&*state.options.node].into_iter().chain(others.keys().map(String::as_str)).collect();
    let value = paging.sampled_list(
        &names,
        |name| name,
        |name, sampling| match others.get(*name) {
            Some(running) => other_node(&state, name, *running, resources.get(*name)),
            None => this_node(&state, sampling),
        },
    )?;
    Ok(Gathered { value, missing })
}

async fn resources(state: &AppState, scope: &Scope) -> Gathered<BTreeMap<String, NodeResources>> {
    if scope.is_cluster() {
        peers::ask_all(state, &PeerRequest::Resources).await
    } else {
        Gathered::default()
    }
}

fn check_node(state: &AppState, name: String) -> Result<(), Fault> {
    if *state.options.node == *name { Ok(()) } else { Err(Fault::NoNode(name)) }
}

/// Shows one node.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path(name): Path<String>,
    paging: Paging,
) -> Answer<One<Node>> {
    if let Some(running) = other_nodes(&state).get(&name) {
        return paging.one(|_| other_node(&state, &name, *running, None));
    }
    check_node(&state, name)?;
    paging.one(|sampling| this_node(&state, sampling))
}

/// Shows what a node's resident memory is used for: messages, code, and the rest.
pub(crate) async fn memory(
    State(state): State<AppState>,
    Path(name): Path<String>,
    paging: Paging,
) -> Answer<One<NodeMemory>> {
    check_node(&state, name)?;
    let Some(resident) = process::resident() else {
        return paging.one(|_| NodeMemory { memory: Memory::Unknown(NotAvailable::NotAvailable) });
    };
    let allocated = resident.all.saturating_sub(resident.code);
    let messages = state.source.overview().memory_used.min(allocated);
    let usage = MemoryUsage {
        binary: messages,
        code: resident.code,
        other_system: allocated - messages,
        strategy: "rss",
        total: MemoryTotals { rss: resident.all, allocated, erlang: 0 },
        erlang: ErlangMemory::default(),
    };
    paging.one(|_| NodeMemory { memory: Memory::Known(Box::new(usage)) })
}

fn other_node(state: &AppState, name: &str, running: bool, resources: Option<&NodeResources>) -> Node {
    let alarm = alarm_of(state, name);
    Node {
        name: name.into(),
        kind: NodeType::Disc,
        running,
        mem_alarm: running.then(|| alarm.as_ref().is_some_and(|alarm| alarm.memory)),
        disk_free_alarm: running.then(|| alarm.as_ref().is_some_and(|alarm| alarm.disk)),
        local: None,
        remote: resources.cloned(),
    }
}

fn this_node(state: &AppState, sampling: &Sampling) -> Node {
    let (overview, journal) = (state.source.overview(), state.source.journal());
    let (fd_used, fd_total) = open_files::count();
    let [free, written, syncs] =
        journal.as_ref().map_or([0; 3], |it| [it.free_bytes, it.written_bytes, it.syncs]);
    let history = state.samples.broker().node;
    let figures =
        Figures::new(sampling, [overview.memory_used, overview.connections, free, written, syncs], &history);
    let (mem_used, mem_used_details) = figures.get(Kind::Node, &[0]);
    let (sockets_used, sockets_used_details) = figures.get(Kind::Node, &[1]);
    let (disk_free, disk_free_details) = journal.as_ref().map(|_| figures.get(Kind::Node, &[2])).unzip();
    let (io_write_bytes, io_write_bytes_details) = figures.get(Kind::Node, &[3]);
    let (io_sync_count, io_sync_count_details) = figures.get(Kind::Node, &[4]);
    let local = LocalNode {
        version: env!("CARGO_PKG_VERSION"),
        being_drained: state.options.life.is_leaving(),
        partitions: Vec::new(),
        enabled_plugins: Vec::new(),
        rabbitmq_version: super::RABBITMQ_VERSION,
        rates_mode: "basic",
        os_pid: std::process::id().to_string(),
        processors: std::thread::available_parallelism().map_or(1, usize::from),
        run_queue: tokio::runtime::Handle::current().metrics().global_queue_depth(),
        uptime: overview.uptime_seconds * 1000,
        mem_used,
        mem_used_details,
        mem_limit: overview.memory_limit,
        disk_free,
        disk_free_details,
        disk_free_limit: journal.as_ref().map(|journal| journal.free_mark),
        fd_used,
        fd_total,
        sockets_total: overview.connections_limit,
        sockets_used,
        sockets_used_details,
        io_write_bytes,
        io_write_bytes_details,
        io_sync_count,
        io_sync_count_details,
    };
    let kind = if journal.is_some() { NodeType::Disc } else { NodeType::Ram };
    Node {
        name: Arc::clone(&state.options.node),
        kind,
        running: true,
        mem_alarm: Some(overview.memory_alarm),
        disk_free_alarm: Some(overview.disk_alarm),
        local: Some(local),
        remote: None,
    }
}

/// The addresses where AMQP clients connect.
pub(crate) fn listeners(state: &AppState) -> Vec<Listener> {
    let listener = |address: std::net::SocketAddr| Listener {
        node: Arc::clone(&state.options.node),
        protocol: "amqp",
        ip_address: Some(address.ip().to_string()),
        port: address.port(),
        expires_at: None,
    };
    state.options.amqp.map(listener).into_iter().collect()
}
