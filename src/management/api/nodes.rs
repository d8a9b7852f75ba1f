//! `/api/nodes`: this broker, and the other nodes of its cluster. RabbitMQ's tools ask for this first.

use crate::access::Monitor;
use crate::answers::{Answer, Fault};
use crate::api::pages::Paging;
use crate::lists::object::Object;
use crate::lists::rates::{Figures, Kind, named};
use crate::metrics::process;
use crate::{AppState, open_files};
use axum::extract::{Path, Query, State};
use serde_json::{Value, json};

/// The parts of RabbitMQ's memory that are Erlang's processes and tables. Clients need all of them.
const ERLANG_MEMORY: &str = "connection_readers connection_writers connection_channels connection_other \
    queue_procs queue_slave_procs quorum_queue_procs stream_queue_procs stream_queue_replica_reader_procs \
    stream_queue_coordinator_procs plugins metadata_store other_proc metrics mgmt_db mnesia quorum_ets \
    metadata_store_ets other_ets msg_index atom allocated_unused reserved_unallocated";

fn others(state: &AppState) -> Vec<Value> {
    let nodes = crate::cluster::other_nodes(state).into_iter();
    nodes.map(|(name, running)| json!({ "name": name, "type": "disc", "running": running })).collect()
}

/// Lists all nodes, this one first.
pub(crate) async fn all(State(state): State<AppState>, _: Monitor, Query(paging): Query<Paging>) -> Answer {
    let own = json!({ "name": &*state.options.node });
    let nodes = [vec![own.clone()], others(&state)].concat();
    paging.list(
        &nodes,
        |node| node["name"].as_str().unwrap_or_default(),
        |node, object| if *node == own { put_node(&state, object) } else { object.members(node) },
    )
}

fn check_node(state: &AppState, name: String) -> Result<(), Fault> {
    if *state.options.node == *name { Ok(()) } else { Err(Fault::NoNode(name)) }
}

/// Shows one node.
pub(crate) async fn one(
    State(state): State<AppState>,
    _: Monitor,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Answer {
    if let Some(other) = others(&state).iter().find(|node| node["name"] == name) {
        return paging.one(|object| object.members(other));
    }
    check_node(&state, name)?;
    paging.one(|object| put_node(&state, object))
}

/// Shows what a node's resident memory is used for: messages, code, and the rest.
pub(crate) async fn memory(
    State(state): State<AppState>,
    _: Monitor,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Answer {
    check_node(&state, name)?;
    let Some(resident) = process::resident() else {
        return paging.one(|object| object.put("memory", "not_available"));
    };
    let allocated = resident.all.saturating_sub(resident.code);
    let messages = state.source.overview().memory_used.min(allocated);
    paging.one(|object| {
        object.object("memory", |memory| {
            memory.put("binary", messages);
            memory.put("code", resident.code);
            memory.put("other_system", allocated - messages);
            ERLANG_MEMORY.split(' ').for_each(|name| memory.put(name, 0));
            memory.put("strategy", "rss");
            memory.member("total", &json!({ "rss": resident.all, "allocated": allocated, "erlang": 0 }));
        });
    })
}

fn put_node(state: &AppState, object: &mut Object<'_>) {
    let overview = state.source.overview();
    let journal = state.source.journal();
    let (files, files_most) = open_files::count();
    object.members(&json!({
        "name": &*state.options.node,
        "type": if journal.is_some() { "disc" } else { "ram" },
        "running": true,
        "being_drained": state.options.life.is_leaving(),
        "partitions": [],
        "enabled_plugins": [],
        "rabbitmq_version": super::RABBITMQ_VERSION,
        "rates_mode": "basic",
        "os_pid": std::process::id().to_string(),
        "processors": std::thread::available_parallelism().map_or(1, usize::from),
        "run_queue": tokio::runtime::Handle::current().metrics().global_queue_depth(),
        "uptime": overview.uptime_seconds * 1000,
        "mem_limit": overview.memory_limit,
        "mem_alarm": overview.memory_alarm,
        "disk_free_limit": journal.as_ref().map(|journal| journal.free_mark),
        "disk_free_alarm": overview.disk_alarm,
        "fd_used": files,
        "fd_total": files_most,
        "sockets_total": overview.connections_limit,
    }));
    let [free, written, syncs] =
        journal.as_ref().map_or([0; 3], |it| [it.free_bytes, it.written_bytes, it.syncs]);
    let history = state.samples.broker().node;
    let figures = Figures::new([overview.memory_used, overview.connections, free, written, syncs], &history);
    figures.put(object, Kind::Node, named!("mem_used"), &[0]);
    figures.put(object, Kind::Node, named!("sockets_used"), &[1]);
    match journal {
        Some(_) => figures.put(object, Kind::Node, named!("disk_free"), &[2]),
        None => object.put("disk_free", Value::Null),
    }
    figures.put(object, Kind::Node, named!("io_write_bytes"), &[3]);
    figures.put(object, Kind::Node, named!("io_sync_count"), &[4]);
}

/// The addresses where AMQP clients connect.
pub(crate) fn listeners(state: &AppState) -> Value {
    let listener = |protocol, address: std::net::SocketAddr| {
        json!({
            "node": &*state.options.node,
            "protocol": protocol,
            "ip_address": address.ip().to_string(),
            "port": address.port(),
        })
    };
    state.options.amqp.map(|address| listener("amqp", address)).into_iter().collect()
}
