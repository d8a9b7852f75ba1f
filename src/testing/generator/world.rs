//! The nodes, the network and the clients of one plan, and the loop that advances their time.

use crate::actions::Previewed;
use crate::client::{Client, Socket, Task};
use crate::coverage;
use crate::model::Model;
use crate::node::{HTTP_PORT, Node};
use crate::oracle::memory;
use crate::os;
use crate::plan::{Fault, Plan, Profile, Publishing, User};
use crate::report::{Checked, TRACE, note, reach, violation};
use base64::prelude::{BASE64_STANDARD, Engine};
use fairlead_journal::backend::simulated::Random;
use fairlead_sim::cluster::TrueTime;
use fairlead_sim::cluster::network::{Interface, Network};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// The address of all clients in the simulated network.
const CLIENTS: usize = 1_000;
/// The bytes that the sockets of a connection buffer in each direction.
const WINDOW: usize = 256 << 10;
/// Milliseconds that a request over HTTP or a start may take.
const TIMEOUT: u64 = 60_000;

pub struct World {
    pub plan: Plan,
    pub nodes: Vec<Node>,
    /// Those of the plan, and then those that steps and oracles have added.
    pub clients: Vec<Client>,
    pub model: Model,
    /// The fault in force, with its node.
    pub fault: Option<(usize, Fault)>,
    /// The node that has been removed from the cluster.
    pub forgotten: Option<usize>,
    pub previewed: Option<Previewed>,
    pub random: Random,
    pub network: Arc<Mutex<Network>>,
    interface: Interface,
    time: TrueTime,
    /// When the clients last moved bytes, and when they or a disk last did.
    last_progress: u64,
    last_work: u64,
}

impl World {
    pub fn new(plan: Plan) -> World {
        let (mut random, time) = (Random::new(plan.seed), TrueTime::default());
        let mut network = Network::new(time.clone(), Random::new(random.below(u64::MAX)), TRACE.clone());
        network.window = WINDOW;
        let network = Arc::new(Mutex::new(network));
        World {
            nodes: (0..plan.nodes).map(|node| Node::new(node, &plan, &network, &mut random)).collect(),
            clients: plan.clients.iter().copied().map(Client::new).collect(),
            model: Model { is_cluster: plan.nodes > 1, ..Model::default() },
            fault: None,
            forgotten: None,
            previewed: None,
            interface: Interface::listen(&network, CLIENTS),
            last_progress: 0,
            last_work: 0,
            plan,
            random,
            network,
            time,
        }
    }

    /// Milliseconds since the start.
    pub fn now(&self) -> u64 {
        os::now()
    }

    /// Milliseconds since a client has moved bytes.
    pub fn quiet_for(&self) -> u64 {
        self.now() - self.last_progress
    }

    pub fn deliveries(&self) -> usize {
        self.model.messages.iter().flat_map(|message| &message.entries).map(|it| it.deliveries.len()).sum()
    }

    pub fn has_open_transaction(&self) -> bool {
        let transacts = |client: &&Client| client.profile.publishing == Publishing::Transactions;
        self.clients.iter().filter(transacts).any(Client::is_waiting)
    }

    pub fn healthy_node(&self) -> usize {
        usize::from(self.plan.nodes > 1 && self.fault.map(|(node, _)| node).or(self.forgotten) == Some(0))
    }

    pub fn add_client(&mut self, profile: Profile, tasks: impl IntoIterator<Item = Task>) -> usize {
        let mut client = Client::new(profile);
        client.tasks.extend(tasks);
        self.clients.push(client);
        self.clients.len() - 1
    }

    /// Lets everybody work once, and then advances the time. The runtimes do not tell when their next timer is due, so
    /// the time advances in steps, which grow while nothing happens.
    fn tick(&mut self) -> Checked {
        let now = self.now();
        self.time.advance_to(now);
        self.network.lock().deliver();
        for node in &mut self.nodes {
            if node.run()? {
                self.last_work = now;
            }
        }
        memory::check(self)?;
        for client in &mut self.clients {
            if client.run(&mut self.model, &self.interface)? {
                (self.last_progress, self.last_work) = (now, now);
            }
        }
        let longest = if self.model.is_cluster { 20 } else { 100 };
        let next = now + ((now - self.last_work) / 4).min(longest);
        os::advance_to(self.network.lock().next_due().map_or(next, |due| due.min(next)).max(now + 1));
        self.model.pass_time(self.now());
        Ok(())
    }

    /// Runs until `is_done`, or for this many milliseconds. Returns whether it is done.
    pub fn run_until(&mut self, timeout: u64, mut is_done: impl FnMut(&World) -> bool) -> Checked<bool> {
        let end = self.now() + timeout;
        while self.now() < end {
            self.tick()?;
            if is_done(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Runs until the clients are done, or have made no progress for a while.
    pub fn settle(&mut self) -> Checked {
        let is_quiet = |world: &World| {
            world.quiet_for() > if world.clients.iter().any(Client::is_waiting) { 1_000 } else { 30 }
        };
        self.last_progress = self.now();
        self.run_until(TIMEOUT, is_quiet).map(drop)
    }

    /// Sends an HTTP request. Returns the status and the body, or status 0 without a response.
    pub fn http_as(&mut self, user: User, node: usize, request: &str, body: &str) -> Checked<(u16, String)> {
        let (mut socket, length) = (Socket::new(self.interface.connect(HTTP_PORT + node)), body.len());
        let login = BASE64_STANDARD.encode(format!("{}:{}", user.name(), User::PASSWORD));
        let headers = format!(
            "authorization: Basic {login}\r\ncontent-type: application/json\r\ncontent-length: {length}"
        );
        socket.output = format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").into_bytes();
        self.run_until(TIMEOUT, |_| {
            socket.write();
            socket.read();
            socket.has_ended
        })?;
        let response = String::from_utf8_lossy(&socket.input);
        let status = response.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
        let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        note(format_args!("{request} on node {node}: {status} {body:.3000}"));
        if let (200..300, Some(route)) = (status, coverage::route(request)) {
            reach(route.to_owned());
        }
        Ok((status, body.to_owned()))
    }

    /// Sends a request as the administrator, which must succeed.
    pub fn demand(&mut self, node: usize, request: &str, body: &str) -> Checked<String> {
        match self.http_as(User::Administrator, node, request, body)? {
            (200..300, body) => Ok(body),
            (status, body) => {
                violation(format!("progress: {request} fails"), format_args!("{status} {body}"))
            }
        }
    }

    pub fn get<T: DeserializeOwned>(&mut self, node: usize, path: &str) -> Checked<T> {
        let body = self.demand(node, &format!("GET {path}"), "")?;
        serde_json::from_str(&body)
            .or_else(|error| violation(format!("content: {path} cannot be decoded"), error))
    }

    pub fn wait_until_ready(&mut self) -> Checked {
        let (end, forgotten) = (self.now() + TIMEOUT, self.forgotten);
        for node in (0..self.plan.nodes).filter(|node| Some(*node) != forgotten) {
            while let (status, body) = self.http_as(User::Administrator, node, "GET /health/ready", "")?
                && status != 200
            {
                if self.now() > end {
                    return violation("progress: a node without faults does not become ready", body);
                }
                self.run_until(200, |_| false)?;
            }
        }
        Ok(())
    }
}
