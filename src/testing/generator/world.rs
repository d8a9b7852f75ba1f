//! The brokers and the clients of one plan, and the loop that advances their time.

use crate::actions::Previewed;
use crate::client::{Client, Task};
use crate::coverage;
use crate::model::Model;
use crate::oracle::{disk, memory};
use crate::os;
use crate::plan::{Fault, Plan, Profile, Publishing, User};
use crate::report::{Checked, note, reach, violation};
use crate::site::{Port, Site, Target};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::DeserializeOwned;

/// Milliseconds that a request over HTTP or a start may take.
const TIMEOUT: u64 = 60_000;

pub struct World {
    pub plan: Plan,
    pub site: Box<dyn Site>,
    pub is_simulated: bool,
    pub is_rabbitmq: bool,
    /// Those of the plan, and then those that steps and oracles have added.
    pub clients: Vec<Client>,
    pub model: Model,
    /// The fault in force, with its node.
    pub fault: Option<(usize, Fault)>,
    /// When the network works again, although the fault has not been ended.
    pub reconnect_at: Option<u64>,
    /// The node that has been removed from the cluster.
    pub forgotten: Option<usize>,
    /// Whether another fault could stop a group.
    pub has_lost_replicas: bool,
    pub previewed: Option<Previewed>,
    /// When the clients last moved bytes, and when they or a disk last did.
    last_progress: u64,
    last_work: u64,
}

impl World {
    pub fn new(plan: Plan, target: &Target) -> World {
        let (site, plan) = target.prepare(plan);
        World {
            site,
            is_simulated: *target == Target::Simulated,
            is_rabbitmq: matches!(target, Target::RabbitMq(_)),
            clients: plan.clients.iter().copied().map(Client::new).collect(),
            model: Model::new(plan.nodes > 1),
            fault: None,
            reconnect_at: None,
            forgotten: None,
            has_lost_replicas: false,
            previewed: None,
            last_progress: 0,
            last_work: 0,
            plan,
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
        if self.reconnect_at.take_if(|at| *at <= now).is_some() {
            self.site.reconnect();
        }
        if self.site.run()? {
            self.last_work = now;
        }
        memory::check(self)?;
        disk::check(self)?;
        for client in &mut self.clients {
            if client.run(&mut self.model, &*self.site)? {
                (self.last_progress, self.last_work) = (now, now);
            }
        }
        let longest = if self.model.is_cluster { 20 } else { 100 };
        self.site.wait(now + ((now - self.last_work) / 4).min(longest));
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
    pub fn http_as(&mut self, user: User, node: usize, request: &str, body: &str) -> Checked<(u16, Vec<u8>)> {
        let (mut socket, length) = (self.site.connect(node, Port::Http), body.len());
        let login = BASE64_STANDARD.encode(format!("{}:{}", user.name(), User::PASSWORD));
        let headers = format!(
            "authorization: Basic {login}\r\nprefer: return=representation\r\ncontent-type: application/json\r\ncontent-length: {length}"
        );
        socket.output = format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").into_bytes();
        self.run_until(TIMEOUT, |_| {
            socket.write();
            socket.read();
            socket.has_ended
        })?;
        let end = socket.input.windows(4).position(|it| it == b"\r\n\r\n").filter(|_| socket.has_ended);
        let body = end.map(|end| socket.input.split_off(end + 4)).unwrap_or_default();
        let status =
            end.and_then(|_| str::from_utf8(socket.input.get(9..12)?).ok()?.parse().ok()).unwrap_or(0);
        note(format_args!("{request} on node {node}: {status} {}", text(&body)));
        if let (200..300, Some(route)) = (status, coverage::route(request)) {
            reach(route.to_owned());
        }
        Ok((status, body))
    }

    /// Sends a request as the administrator, which must succeed.
    pub fn demand(&mut self, node: usize, request: &str, body: &str) -> Checked<Vec<u8>> {
        match self.http_as(User::Administrator, node, request, body)? {
            (200..300, body) => Ok(body),
            (status, body) => {
                violation(format!("progress: {request} fails"), format_args!("{status} {}", text(&body)))
            }
        }
    }

    pub fn get<T: DeserializeOwned>(&mut self, node: usize, path: &str) -> Checked<T> {
        let body = self.demand(node, &format!("GET {path}"), "")?;
        serde_json::from_slice(&body)
            .or_else(|error| violation(format!("content: {path} cannot be decoded"), error))
    }

    /// Whether any node reports an alarm. Findings follow only after some seconds.
    pub fn has_alarm(&mut self) -> Checked<bool> {
        // Other columns, such as the process id, differ between two runs of a plan.
        let path = "/api/nodes?columns=mem_alarm,disk_free_alarm";
        let nodes: Vec<serde_json::Value> = self.get(self.healthy_node(), path)?;
        Ok(nodes.iter().any(|node| node["mem_alarm"] == true || node["disk_free_alarm"] == true))
    }

    pub fn wait_until_ready(&mut self) -> Checked {
        let (end, forgotten, is_rabbitmq) = (self.now() + TIMEOUT, self.forgotten, self.is_rabbitmq);
        for node in (0..self.plan.nodes).filter(|node| Some(*node) != forgotten && !is_rabbitmq) {
            while let (status, body) = self.http_as(User::Administrator, node, "GET /health/ready", "")?
                && status != 200
            {
                if self.now() > end {
                    return violation("progress: a node without faults does not become ready", text(&body));
                }
                self.run_until(200, |_| false)?;
            }
        }
        Ok(())
    }
}

/// The beginning of a response, for the trace.
fn text(body: &[u8]) -> &str {
    body[..body.len().min(3_000)].utf8_chunks().next().map_or("", |chunk| chunk.valid())
}
