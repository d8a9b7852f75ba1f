//! Real brokers on loopback addresses, in real time.

use super::{Files, Port, Site, configuration};
use crate::client::Socket;
use crate::plan::{Fault, Plan};
use crate::report::{Checked, is_printed, violation};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Ports that no broker has by default, because another one may listen on all addresses.
const PORTS: [u16; 2] = [25_672, 25_673];
const CLUSTER_PORT: u16 = 25_674;

pub struct Real {
    ports: Vec<[SocketAddr; 2]>,
    /// The child processes. An external broker has none.
    nodes: Vec<Node>,
}

struct Node {
    binary: PathBuf,
    directory: PathBuf,
    configuration: String,
    process: Option<Child>,
    is_stopping: bool,
}

impl Real {
    pub fn running(ports: [SocketAddr; 2]) -> Real {
        Real { ports: vec![ports], nodes: Vec::new() }
    }

    pub fn processes(binary: &Path, plan: &Plan) -> Real {
        // Each plan has addresses of its own, so plans can run side by side.
        let (id, [.., high, low]) = (std::process::id(), std::process::id().to_be_bytes());
        let address = |node: usize, port| SocketAddr::from(([127, high | 1, low, 1 + node as u8], port));
        let ports: Vec<_> = (0..plan.nodes).map(|node| PORTS.map(|port| address(node, port))).collect();
        let node = |(node, [amqp, http]): (usize, &[SocketAddr; 2])| {
            let mut configuration = configuration(plan, node, |node| address(node, CLUSTER_PORT).to_string());
            (configuration["listeners"]["amqp"], configuration["listeners"]["http"]) =
                (json!(amqp), json!(http));
            let directory = std::env::temp_dir().join(format!("fairlead-plan-{id}-{node}"));
            configuration["data_dir"] = json!(directory.join("data"));
            configuration["journal"] = json!({"segment_size": "8 MiB"});
            Node {
                binary: binary.to_owned(),
                directory,
                configuration: configuration.to_string(),
                process: None,
                is_stopping: false,
            }
        };
        Real { nodes: ports.iter().enumerate().map(node).collect(), ports }
    }
}

impl Node {
    fn start(&mut self) -> std::io::Result<()> {
        let file = self.directory.join("broker.yaml");
        fs::create_dir_all(&self.directory)?;
        fs::write(&file, &self.configuration)?;
        let log = if is_printed() { Stdio::inherit() } else { Stdio::null() };
        let mut command = Command::new(&self.binary);
        command.arg("--config").arg(file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        (self.process, self.is_stopping) = (Some(command.spawn()?), false);
        Ok(())
    }

    fn signal(&self, signal: Signal) {
        // A process that has just ended needs no signal.
        self.process.iter().for_each(|process| _ = kill_process(Pid::from_child(process), signal));
    }

    fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.process.take().map(|mut process| process.wait());
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        let _absent = fs::remove_dir_all(&self.directory);
    }
}

impl Site for Real {
    fn connect(&self, node: usize, port: Port) -> Socket {
        Socket::real(self.ports[node][port as usize])
    }

    fn run(&mut self) -> Checked<bool> {
        for node in &mut self.nodes {
            match node.process.as_mut().map(Child::try_wait) {
                None | Some(Ok(None)) => {}
                Some(Ok(Some(status))) if node.is_stopping && status.success() => node.process = None,
                Some(ending) => return violation("progress: a broker exits", format_args!("{ending:?}")),
            }
        }
        Ok(false)
    }

    /// The sockets are polled.
    fn wait(&mut self, until: u64) {
        std::thread::sleep(Duration::from_millis(until.saturating_sub(crate::os::now()).min(5)));
    }

    fn is_running(&self, node: usize) -> bool {
        self.nodes.get(node).is_none_or(|node| node.process.is_some())
    }

    fn start(&mut self, node: usize) -> Checked {
        self.nodes[node].start().or_else(|error| violation("progress: a broker does not start", error))
    }

    fn begin(&mut self, node: usize, fault: Fault) {
        let node = &mut self.nodes[node];
        match fault {
            Fault::Restart => {
                node.is_stopping = true;
                node.signal(Signal::TERM);
            }
            Fault::Pause(_) => node.signal(Signal::STOP),
            Fault::Drain => {}
            _ => node.kill(),
        }
    }

    fn end(&mut self, node: usize) {
        self.nodes[node].signal(Signal::CONT);
    }

    /// Plans for real brokers restore no backup, so the disk is always empty.
    fn replace_disk(&mut self, node: usize, _: Files) -> Checked {
        fs::remove_dir_all(&self.nodes[node].directory)
            .or_else(|error| violation("a disk cannot be replaced", error))
    }

    /// The kernel has no peak of the anonymous memory, so this is its current size.
    fn peak_memory(&self, node: usize) -> u64 {
        let read = || {
            let status =
                fs::read_to_string(format!("/proc/{}/status", self.nodes.get(node)?.process.as_ref()?.id()))
                    .ok()?;
            status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse::<u64>().ok()
        };
        read().unwrap_or(0) << 10
    }
}
