//! Simulated machines and the network between them.

use super::node::Node;
use super::{Files, Port, Site};
use crate::client::Socket;
use crate::os;
use crate::plan::{Fault, Plan};
use crate::report::{Checked, TRACE};
use fairlead_journal::backend::simulated::{Faults, Random};
use fairlead_sim::cluster::TrueTime;
use fairlead_sim::cluster::network::{Interface, Network};
use parking_lot::Mutex;
use std::sync::Arc;

/// The address of all clients.
const CLIENTS: usize = 1_000;
/// The bytes that the sockets of a connection buffer in each direction.
const WINDOW: usize = 256 << 10;

pub struct Simulated {
    nodes: Vec<Node>,
    network: Arc<Mutex<Network>>,
    interface: Interface,
    time: TrueTime,
}

impl Simulated {
    pub fn new(plan: &Plan) -> Simulated {
        let (mut random, time) = (Random::new(plan.seed), TrueTime::default());
        let mut network = Network::new(time.clone(), Random::new(random.below(u64::MAX)), TRACE.clone());
        network.window = WINDOW;
        let links = (0..plan.nodes).flat_map(|from| (0..plan.nodes).map(move |to| (from, to)));
        network.delays.extend(links.filter_map(|link| Some((link, plan.latency?))));
        let network = Arc::new(Mutex::new(network));
        let nodes = (0..plan.nodes).map(|node| Node::new(node, plan, &network, &mut random)).collect();
        Simulated { nodes, interface: Interface::listen(&network, CLIENTS), network, time }
    }
}

impl Site for Simulated {
    fn connect(&self, node: usize, port: Port) -> Socket {
        Socket::simulated(self.interface.connect(self.nodes[node].address(port)))
    }

    fn run(&mut self) -> Checked<bool> {
        self.time.advance_to(os::now());
        self.network.lock().deliver();
        self.nodes.iter_mut().try_fold(false, |has_worked, node| Ok(node.run()? | has_worked))
    }

    fn wait(&mut self, until: u64) {
        os::advance_to(self.network.lock().next_due().map_or(until, |due| due.min(until)).max(os::now() + 1));
    }

    fn is_running(&self, node: usize) -> bool {
        self.nodes[node].is_running()
    }

    fn start(&mut self, node: usize) -> Checked {
        self.nodes[node].start()
    }

    fn begin(&mut self, number: usize, fault: Fault) {
        let count = self.nodes.len();
        let others = (0..count).filter(|other| *other != number);
        let links = others.flat_map(|other| [(number, other), (other, number)]);
        let (node, none) = (&mut self.nodes[number], Faults::default());
        match fault {
            Fault::Kill | Fault::FailingMachine | Fault::LostMajority => node.kill(),
            Fault::PowerCut | Fault::Outage => node.cut_power(),
            Fault::Restart => node.stop(),
            Fault::FailingSync(after) => node.break_disk(Faults { failing_sync: Some(after), ..none }),
            Fault::LatePowerCut(after) => node.break_disk(Faults { power_off_after: Some(after), ..none }),
            Fault::HungDisk => node.is_disk_hung = true,
            Fault::Pause(_) => node.is_paused = true,
            Fault::Drain | Fault::Rebalance => {}
            Fault::Partition => self.network.lock().cuts.extend(links),
            Fault::CutLink(_) => {
                let next = (number + 1) % count;
                self.network.lock().cuts.extend([(number, next), (next, number)]);
            }
            Fault::BrokenLinks => self.network.lock().break_connections(count),
            Fault::WrongMtu => self.network.lock().narrow.extend(links),
            Fault::ClockAhead(error) => node.clock_error = error,
        }
    }

    fn reconnect(&mut self) {
        self.network.lock().cuts.clear();
        self.network.lock().narrow.clear();
    }

    fn end(&mut self, node: usize) {
        self.reconnect();
        let node = &mut self.nodes[node];
        (node.is_paused, node.is_disk_hung, node.clock_error) = (false, false, 0);
    }

    fn replace_disk(&mut self, node: usize, files: Files) -> Checked {
        self.nodes[node].replace_disk(files)
    }

    fn blocked_since(&self, node: usize) -> Option<u64> {
        self.nodes[node].blocked_since()
    }

    fn memory_holders(&self, node: usize) -> Vec<(&'static str, u64)> {
        self.nodes[node].memory_holders()
    }

    fn peak_memory(&self, node: usize) -> u64 {
        self.nodes[node].peak_memory()
    }
}
