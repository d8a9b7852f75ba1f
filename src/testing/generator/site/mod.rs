//! The place where the brokers of a plan run. Real brokers check the model and the simulation themselves.
//!
//! - `simulated`, `node`: this process, on simulated machines.
//! - `real`: processes of the product's binary, or a RabbitMQ that is already running.
//! - `adapt`: removes from a plan what real brokers cannot do.

mod adapt;
mod node;
mod real;
mod simulated;

use crate::bug::Bug;
use crate::client::Socket;
use crate::plan::{Fault, MIB, Plan, User};
use crate::report::Checked;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Target {
    Simulated,
    /// The path of the broker's binary.
    Processes(PathBuf),
    /// The addresses of its ports.
    RabbitMq([SocketAddr; 2]),
}

#[derive(Clone, Copy)]
pub enum Port {
    Amqp,
    Http,
    /// The AMQP port, for a client that is not local.
    Remote,
}

/// The names and the contents of a journal's files.
pub type Files = Vec<(String, Vec<u8>)>;

pub trait Site {
    fn connect(&self, node: usize, port: Port) -> Socket;
    /// Lets the brokers do the work that is due. Returns whether more work is likely.
    fn run(&mut self) -> Checked<bool>;
    /// Lets the time pass until this one, or until something may have happened.
    fn wait(&mut self, until: u64);
    fn is_running(&self, node: usize) -> bool;
    fn start(&mut self, node: usize) -> Checked;
    /// Causes a fault of a machine or of the network.
    fn begin(&mut self, node: usize, fault: Fault);
    fn end(&mut self, node: usize);
    /// Ends only the faults of the network.
    fn reconnect(&mut self) {}
    /// Gives a stopped node a disk with only these files in its journal.
    fn replace_disk(&mut self, node: usize, files: Files) -> Checked;
    /// The most memory that the node's process is known to have used, in bytes.
    fn peak_memory(&self, node: usize) -> u64;
    /// The bytes that a running node counts for each holder, if they are known.
    fn memory_holders(&self, _node: usize) -> Vec<(&'static str, u64)> {
        Vec::new()
    }
    /// Since when a write of the node has waited for disk space, if that is known.
    fn blocked_since(&self, _node: usize) -> Option<u64> {
        None
    }
}

impl Target {
    /// The options of the command line that select it.
    pub fn options(&self) -> String {
        match self {
            Target::Simulated => String::new(),
            Target::Processes(binary) => format!(" --processes {}", binary.display()),
            Target::RabbitMq([amqp, http]) => format!(" --rabbitmq {amqp} {http}"),
        }
    }

    /// The site, and the part of the plan that can run there.
    pub fn prepare(&self, plan: Plan) -> (Box<dyn Site>, Plan) {
        match self {
            Target::Simulated => (Box::new(simulated::Simulated::new(&plan)), plan),
            Target::Processes(binary) => {
                (Box::new(real::Real::processes(binary, &plan)), adapt::for_processes(plan))
            }
            Target::RabbitMq(ports) => (Box::new(real::Real::running(*ports)), adapt::for_rabbitmq(plan)),
        }
    }
}

/// The defaults, apart from the plan's limits and users. `address` gives the address of a node's cluster port.
fn configuration(plan: &Plan, node: usize, address: impl Fn(usize) -> String) -> Value {
    let (password, read) = (User::PASSWORD, json!([{"vhost": "/", "read": ".*"}]));
    let read_of_writer = if Bug::EmptyPatternMatches.is_planted() { ".*" } else { "" };
    let write = json!([{"vhost": "/", "write": ".*", "read": read_of_writer}]);
    let other = json!([{"vhost": "other", "configure": ".*", "write": ".*", "read": ".*"}]);
    let mut configuration = json!({
        "topology": {"vhosts": [{"name": "other"}]},
        "memory": {"limit": plan.memory_mib * MIB},
        "listeners": {"busy_poll": false},
        "users": [
            {"name": User::Administrator.name(), "password": password, "tags": ["administrator"]},
            {"name": User::Reader.name(), "password": password, "tags": ["management"], "permissions": read},
            {"name": User::Writer.name(), "password": password, "tags": ["management"], "permissions": write},
            {"name": User::Neighbour.name(), "password": password, "tags": ["policymaker"], "permissions": other},
            {"name": User::Stranger.name(), "password": password, "tags": ["management"]},
        ],
    });
    if plan.nodes > 1 {
        let peers = Value::from_iter((0..plan.nodes).map(|peer| (format!("n{peer}"), address(peer))));
        configuration["cluster"] =
            json!({"name": format!("n{node}"), "listen": address(node), "peers": peers});
    }
    configuration
}
