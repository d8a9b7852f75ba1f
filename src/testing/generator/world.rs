//! The brokers and the clients of one plan, and the loop that advances their time.

use crate::actions::Previewed;
use crate::client::{Client, Socket, Task};
use crate::http::text;
use crate::model::Model;
use crate::oracle::definitions::Definitions;
use crate::oracle::{disk, memory};
use crate::os;
use crate::plan::{Fault, Plan, Profile, User};
use crate::report::{Checked, violation};
use crate::site::{Site, Target};
use std::collections::BTreeSet;

/// Milliseconds that a request over HTTP or a start may take.
pub const TIMEOUT: u64 = 60_000;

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
    /// The user who has a session of the HTTP API, and the headers that name it.
    pub session: Option<(User, String)>,
    /// The queues of the temporary subscriptions that have got their clients.
    pub subscribed: BTreeSet<usize>,
    /// The connections to the HTTP API that clients have left open.
    pub neglected: Vec<Socket>,
    /// What the broker has exported after the last change, if that is certain.
    pub definitions: Option<Definitions>,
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
            session: None,
            subscribed: BTreeSet::new(),
            neglected: Vec::new(),
            definitions: None,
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
        self.neglected.iter_mut().for_each(|socket| _ = socket.write());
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
            world.quiet_for()
                > if world.clients.iter().any(Client::is_waiting) {
                    1_000
                } else {
                    30 + 4 * world.plan.disk_latency.unwrap_or(0)
                }
        };
        self.last_progress = self.now();
        self.run_until(TIMEOUT, is_quiet).map(drop)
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
