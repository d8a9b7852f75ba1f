//! Several nodes as one target. Of two nodes, publishers use one and consumers the other. Three nodes replicate
//! their queues, and clients use the first unless a scenario spreads them.
//!
//! - `mosquitto`: starts Mosquitto, which has only one node.
//! - `rabbitmq`: starts one or three nodes of RabbitMQ.
//! - `replicas`: checks that a queue has three members, and that replicas are current.

mod mosquitto;
mod rabbitmq;
mod replicas;

pub use mosquitto::start_mosquitto;
pub use rabbitmq::RabbitMq;
pub use replicas::{await_current_replicas, check_members};

use crate::error::Error;
use crate::http;
use crate::target::Target;
use fairlead_client::Address;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The number of nodes in a cluster with replicated queues.
pub const REPLICAS: usize = 3;

/// Below the ephemeral range, from which any outgoing connection may take a port, and above the ports of the cluster tests.
const PORTS: Range<u16> = 30_000..32_768;

/// How long started nodes may take to form their cluster.
const PATIENCE: Duration = Duration::from_secs(30);

/// The node that publishers use.
#[derive(Clone, Debug)]
pub enum SecondNode {
    /// It is started as the first one is.
    Started,
    /// It runs already.
    Url(Box<Address>),
}

/// The configurations of two or three nodes on free ports of this machine. Three nodes replicate their queues.
/// `tls` is the value of `cluster.tls`.
pub fn configurations(count: usize, tls: Option<&str>) -> Result<Vec<String>, Error> {
    let nodes: Vec<(char, u16)> = ('a'..='z').zip(free_ports(count)?).collect();
    let peers: Vec<String> = nodes.iter().map(|(name, port)| format!("{name}: '127.0.0.1:{port}'")).collect();
    let peers = peers.join(", ");
    let replicate = if count == REPLICAS { ", replicate: durable" } else { "" };
    let tls = tls.map(|tls| format!(", tls: {tls}")).unwrap_or_default();
    let configuration = |(name, port): &(char, u16)| {
        format!("cluster: {{name: {name}, listen: '127.0.0.1:{port}', peers: {{{peers}}}{replicate}{tls}}}\n")
    };
    Ok(nodes.iter().map(configuration).collect())
}

/// Ports that no other socket takes before a node listens on them.
fn free_ports(count: usize) -> Result<Vec<u16>, Error> {
    // An abstract socket name reserves a port among benchmark processes. The kernel releases it when the process ends.
    static RESERVED: Mutex<Vec<UnixListener>> = Mutex::new(Vec::new());
    let reserve = |port: u16| -> io::Result<()> {
        let lock =
            UnixListener::bind_addr(&SocketAddr::from_abstract_name(format!("fairlead-bench-port-{port}"))?)?;
        TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        RESERVED.lock().unwrap_or_else(PoisonError::into_inner).push(lock);
        Ok(())
    };
    let ports: Vec<u16> = PORTS.filter(|port| reserve(*port).is_ok()).take(count).collect();
    if ports.len() < count {
        return Err(Error::system("find a free port")(io::Error::from(io::ErrorKind::AddrInUse)));
    }
    Ok(ports)
}

/// Waits until a started node has joined its cluster.
pub async fn joined(node: &Target) -> Result<(), Error> {
    let began = Instant::now();
    while let Some(port) = node.http
        && http::get(port, "/health/ready").await?.status != 200
    {
        if began.elapsed() > PATIENCE {
            return Err(Error::TooLong { target: node.name.clone(), seconds: PATIENCE.as_secs() });
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
