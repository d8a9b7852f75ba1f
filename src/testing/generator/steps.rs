//! Runs a plan: its setup, its steps, and then the oracles.

use crate::client::Task;
use crate::model::{Certainty, QueueState};
use crate::oracle::{fate, progress, reports, truth};
use crate::plan::{Action, Fault, Order, Profile, Protocol, Queue, Role, Step, User};
use crate::report::{Checked, note, violation};
use crate::world::World;

/// A node that pauses for less than this many milliseconds is not declared down, and its clients do not time out.
const SHORT_PAUSE: u64 = 12_000;
const CONTRACTOR_PERMISSIONS: &str = "PUT /api/permissions/%2F/contractor";

impl World {
    pub fn run(&mut self) -> Checked {
        self.set_up()?;
        for step in self.plan.steps.clone() {
            note(format_args!("step: {step:?}"));
            let overlaps = matches!(step, Step::Publish { overlaps: true, .. });
            self.begin(step)?;
            if overlaps { self.run_until(10, |_| false).map(drop) } else { self.settle() }?;
        }
        note(format_args!("the steps are over"));
        truth::check_under_faults(self)?;
        note(format_args!("the faults end"));
        progress::check_recovery(self)?;
        let losses = fate::check_all(&self.model, self.now());
        reports::check(self, &losses)?;
        truth::check_redundancy(self)
    }

    fn set_up(&mut self) -> Checked {
        self.nodes.iter_mut().try_for_each(|node| node.start())?;
        self.wait_until_ready()?;
        if self.has_contractor() {
            let user = format!(r#"{{"password": "{}", "tags": ""}}"#, User::PASSWORD);
            self.demand(0, "PUT /api/users/contractor", &user)?;
            self.demand(0, CONTRACTOR_PERMISSIONS, r#"{"configure": ".*", "write": ".*", "read": ".*"}"#)?;
        }
        self.model.queues =
            self.plan.queues.iter().map(|it| QueueState::new(it.clone(), self.now())).collect();
        // The last queues take the dead letters, so the first ones cannot expire while these are declared.
        for (number, queue) in self.plan.queues.clone().iter().enumerate().rev() {
            self.declare(number, queue)?;
        }
        self.settle()
    }

    fn declare(&mut self, number: usize, queue: &Queue) -> Checked {
        self.model.queues[number] = QueueState::new(queue.clone(), self.now());
        let client = self.add_client(Profile::for_queue(queue.node, number, queue), [Task::Declare(number)]);
        if !self.run_until(30_000, |world| !world.clients[client].is_waiting())? {
            return violation("progress: a new broker does not answer a declaration", number);
        }
        self.clients[client].leave(&mut self.model);
        self.model.connections.iter_mut().for_each(|connection| connection.consumers.clear());
        let bind = Order { user: User::Administrator, node: queue.node, queue: number, action: Action::Bind };
        match queue.role {
            Role::Work if queue.pattern.is_some() => self.administer(&bind).map(drop),
            Role::Work => Ok(()),
            Role::DeadLetters { source } => self.route_dead_letters(source, number),
            Role::Session if self.model.queues[number].is_declared => {
                self.model.queues[number].is_bound = Certainty::Yes;
                Ok(())
            }
            Role::Session => violation("progress: a new broker refuses a subscription", number),
        }
    }

    fn has_contractor(&self) -> bool {
        self.plan.clients.iter().any(|client| client.user == User::Contractor)
    }

    fn begin(&mut self, step: Step) -> Checked {
        let mut assign = |client: usize, task| self.clients[client].tasks.push_back(task);
        match step {
            Step::Publish { client, batch, .. } => assign(client, Task::Publish(batch)),
            Step::Commit { client } => assign(client, Task::Commit),
            Step::Rollback { client } => assign(client, Task::Rollback),
            Step::Consume { client, queue, prefetch, settling } => {
                assign(client, Task::Consume { queue, prefetch, settling })
            }
            Step::Purge { client, queue } => {
                // Only the client of AMQP 0-9-1 can purge.
                let profile =
                    Profile { protocol: Protocol::Amqp091, session: None, ..self.plan.clients[client] };
                self.add_client(profile, [Task::Purge(queue)]);
            }
            Step::LeakChannels { node, connections, channels } => {
                for _ in 0..connections {
                    self.add_client(Profile::administrator(node), [Task::OpenChannels(channels)]);
                }
            }
            Step::Stall { client } => {
                self.clients[client].is_stalled = true;
                if let Some(connection) = self.clients[client].connection() {
                    self.model.connections[connection].is_doubtful = true;
                }
            }
            Step::Leave { client } => self.clients[client].leave(&mut self.model),
            Step::Administer(order) => _ = self.administer(&order)?,
            Step::Preview(order) => self.preview(order)?,
            Step::Confirm => self.confirm()?,
            Step::Revoke if self.has_contractor() && self.model.revocation.is_none() => {
                self.model.revocation = Some(false);
                let nothing = r#"{"configure": "", "write": "", "read": ""}"#;
                self.demand(self.healthy_node(), CONTRACTOR_PERMISSIONS, nothing)?;
                // A node that is cut off keeps the permissions that it last knew.
                (self.model.revocation, self.model.sent_before_revocation) =
                    (Some(self.fault.is_none()), self.model.messages.len());
            }
            Step::Revoke => {}
            Step::Fault { .. } | Step::Forget { .. } if self.forgotten.is_some() => {}
            Step::Forget { node } => self.forget(node)?,
            Step::Fault { node, fault } => self.begin_fault(node, fault)?,
            Step::Heal => self.heal()?,
            Step::Wait(time) => _ = self.run_until(time, |_| false)?,
        }
        Ok(())
    }

    fn begin_fault(&mut self, node: usize, fault: Fault) -> Checked {
        self.heal()?;
        self.fault = Some((node, fault));
        self.model.has_failed_over |= self.model.is_cluster;
        if !matches!(fault, Fault::Pause(..SHORT_PAUSE)) {
            self.model.doubt_node(node);
        }
        let others = (0..self.plan.nodes).filter(|other| *other != node);
        let links = others.flat_map(|other| [(node, other), (other, node)]);
        match fault {
            Fault::Kill | Fault::PowerCut => self.crash(node, fault == Fault::PowerCut),
            Fault::Pause(time) => {
                let has_consumer_there = |queue: &usize| {
                    self.model
                        .consumers(*queue)
                        .any(|(connection, _)| self.model.connections[connection].profile.node == node)
                };
                let queues: Vec<usize> = (0..self.model.queues.len()).filter(has_consumer_there).collect();
                queues.iter().for_each(|queue| self.model.queues[*queue].had_paused_consumer = true);
                self.nodes[node].is_paused = true;
                self.run_until(time, |_| false)?;
            }
            Fault::Drain => self.command_node("drain", node)?,
            Fault::Partition => self.network.lock().cuts.extend(links),
            Fault::WrongMtu => self.network.lock().narrow.extend(links),
            Fault::ClockAhead(error) => {
                (self.nodes[node].clock_error, self.model.has_wrong_clock) = (error, true)
            }
        }
        if !self.model.is_cluster || matches!(fault, Fault::Pause(_)) { self.heal() } else { Ok(()) }
    }

    fn forget(&mut self, node: usize) -> Checked {
        self.begin_fault(node, Fault::Kill)?;
        self.run_until(5_000, |_| false)?;
        (self.fault, self.forgotten) = (None, Some(node));
        self.command_node("forget", node)
    }

    fn command_node(&mut self, command: &str, node: usize) -> Checked {
        let (request, body) = (format!("POST /api/cluster/{command}"), format!(r#"{{"name": "n{node}"}}"#));
        self.demand((node + 1) % self.plan.nodes, &request, &body).map(drop)
    }

    fn crash(&mut self, node: usize, is_power_cut: bool) {
        self.nodes[node].kill(is_power_cut.then(|| self.random.below(u64::MAX)));
        if !self.model.is_cluster {
            self.model.crash();
        }
        // After a power cut, only keepalives would end these connections, and the simulated network has none.
        let clients = self.clients.iter_mut().filter(|client| client.profile.node == node);
        clients.for_each(|client| client.leave(&mut self.model));
    }

    /// Ends the fault, and waits until all nodes are ready, so that the next fault hits no second node.
    pub fn heal(&mut self) -> Checked {
        let Some((node, fault)) = self.fault.take() else { return Ok(()) };
        note(format_args!("{fault:?} of node {node} ends"));
        self.network.lock().cuts.clear();
        self.network.lock().narrow.clear();
        self.nodes[node].is_paused = false;
        if fault == Fault::Drain {
            self.command_node("resume", node)?;
        }
        // A broker keeps a time that was too late until it restarts.
        if std::mem::take(&mut self.nodes[node].clock_error) > 0 {
            self.crash(node, false);
        }
        if !self.nodes[node].is_running() {
            self.nodes[node].start()?;
        }
        self.wait_until_ready()?;
        self.model.doubted_node = None;
        let listed: Vec<_> = self.get(node, "/api/queues?columns=name")?;
        fate::check_queues(&self.model, &listed);
        Ok(())
    }
}
