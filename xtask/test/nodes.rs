//! A cluster for a suite. Clients use its first node, `c1`.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Instant;

use serde_json::{Map, Value, json};

use super::broker::{Broker, POLL, TIMEOUT};
use super::{TestError, io};
use crate::machine::says;

/// Where a cluster keeps the queues that are not exclusive.
#[derive(Clone, Copy)]
pub enum Layout {
    /// On the second of two nodes.
    TwoNodes,
    /// On all of three nodes, with the leader on the clients' node.
    NearLeader,
    /// On all of three nodes, with the leader on the second node.
    FarLeader,
}

impl Layout {
    fn names(self) -> &'static [&'static str] {
        if let Layout::TwoNodes = self { &["c1", "c2"] } else { &["c1", "c2", "c3"] }
    }

    fn place(self) -> &'static str {
        if let Layout::NearLeader = self { "c1" } else { "c2" }
    }

    /// The suites declare few durable queues, so `durable` would leave most of their queues unreplicated.
    fn replicate(self) -> &'static str {
        if let Layout::TwoNodes = self { "none" } else { "shared" }
    }
}

/// Starts the nodes, and waits until they place queues as `layout` says.
///
/// # Errors
/// The cluster was not ready in time.
pub fn start(
    binary: &Path,
    logs: &Path,
    suite: &str,
    configuration: Option<&Path>,
    layout: Layout,
) -> Result<Vec<Broker>, TestError> {
    let common =
        configuration.map(|file| fs::read_to_string(file).map_err(|source| io(file, source))).transpose()?;
    let peers = free_addresses(layout.names()).map_err(|source| io(logs, source))?;
    let start = |(node, address): (&String, &Value)| {
        let name = format!("{suite}-{node}");
        let (file, common) = (logs.join(format!("{name}.yaml")), common.as_deref().unwrap_or_default());
        let (place, replicate) = (layout.place(), layout.replicate());
        let section =
            json!({"name": node, "listen": address, "place": place, "replicate": replicate, "peers": peers});
        fs::write(&file, format!("{common}cluster: {section}\n")).map_err(|source| io(&file, source))?;
        Broker::start(binary, logs, &name, Some(&file))
    };
    let nodes: Vec<Broker> = peers.iter().map(start).collect::<Result<_, _>>()?;
    wait_until("all nodes have joined", || nodes.iter().all(|it| it.has_logged("has joined the cluster")))?;
    if !matches!(layout, Layout::TwoNodes) {
        check_replication(binary, &nodes[0], layout.place())?;
    }
    Ok(nodes)
}

/// Each cluster gets loopback addresses of its own, so its ports stay free until the nodes take them.
fn free_addresses(names: &[&str]) -> std::io::Result<Map<String, Value>> {
    static CLUSTERS: AtomicU8 = AtomicU8::new(16);
    let network = CLUSTERS.fetch_add(1, Ordering::Relaxed);
    let free = |(name, host): (&&str, u8)| {
        let address = TcpListener::bind((Ipv4Addr::new(127, 0, network, host), 0))?.local_addr()?;
        Ok(((*name).to_owned(), address.to_string().into()))
    };
    names.iter().zip(1..).map(free).collect()
}

/// Declares a queue to see where it goes. Without this check, a suite could pass on queues that are not replicated.
fn check_replication(binary: &Path, node: &Broker, leader: &str) -> Result<(), TestError> {
    let ctl = |command: &[&str]| -> Value {
        let options = ["ctl", "--url", &node.http_url, "--user", "guest:guest", "--json"];
        let output = says(&binary.to_string_lossy(), &[&options, command].concat());
        output.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    };
    wait_until("each group has its preferred leader", || {
        ctl(&["cluster", "status"])["groups"].as_array().is_some_and(|groups| {
            !groups.is_empty() && groups.iter().all(|group| group["leader"] == group["preferred"])
        })
    })?;
    ctl(&["queues", "declare", "probe", "--transient"]);
    wait_until("a new queue is replicated and has the chosen leader", || {
        let queue = ctl(&["queues", "show", "probe"]);
        queue["members"].as_array().is_some_and(|members| members.len() == 3)
            && queue["leader"] == format!("fairlead@{leader}")
    })?;
    ctl(&["queues", "delete", "probe"]);
    Ok(())
}

fn wait_until(what: &str, condition: impl Fn() -> bool) -> Result<(), TestError> {
    let end = Instant::now() + TIMEOUT;
    while !condition() {
        if Instant::now() > end {
            return Err(TestError::Broker(format!("timed out waiting until {what}")));
        }
        std::thread::sleep(POLL * 10);
    }
    Ok(())
}
