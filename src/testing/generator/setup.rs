//! Starts the brokers of a plan, and creates its users, exchanges and queues.

use crate::client::Task;
use crate::model::{Certainty, QueueState};
use crate::oracle::service;
use crate::plan::{Action, DELAYED_EXCHANGE, Order, Profile, Queue, Role, Step, User};
use crate::report::{Checked, reach, violation};
use crate::world::{TIMEOUT, World};
use serde_json::{Value, json};

pub const REFUSED_DECLARATION: &str = "queue: its declaration is refused";
pub const CONTRACTOR: &str = "/api/users/contractor";
pub const CONTRACTOR_PERMISSIONS: &str = "/api/permissions/%2F/contractor";
/// More retries than any plan has time for.
const ENDLESS: usize = 1 << 20;
const ALL_PERMISSIONS: &str = r#"{"configure": ".*", "write": ".*", "read": ".*"}"#;

impl World {
    pub fn set_up(&mut self) -> Checked {
        self.start_nodes()?;
        if self.is_rabbitmq {
            self.reset_rabbitmq()?;
        }
        if self.has_contractor() {
            self.add_contractor(User::PASSWORD)?;
        }
        if self.plan.batches().any(|batch| batch.is_held) {
            let exchange = r#"{"type": "x-delayed-message", "durable": true, "arguments": {"x-delayed-type": "fanout"}}"#;
            self.demand(0, &format!("PUT /api/exchanges/%2F/{DELAYED_EXCHANGE}"), exchange)?;
            self.demand(0, &format!("POST /api/bindings/%2F/e/{DELAYED_EXCHANGE}/e/amq.topic"), "{}")?;
        }
        self.model.queues =
            self.plan.queues.iter().map(|it| QueueState::new(it.clone(), self.now())).collect();
        // The last queues take the dead letters, so the first ones cannot expire while these are declared.
        for (number, queue) in self.plan.queues.clone().iter().enumerate().rev() {
            self.model.queues[number] = QueueState::new(queue.clone(), self.now());
            if !matches!(queue.role, Role::Subscription(_)) {
                self.declare(number, queue)?;
            }
            // The consumer of a session's first connection has had no messages.
            self.model.connections.iter_mut().for_each(|connection| connection.consumers.clear());
        }
        for queue in 0..self.plan.queues.len() {
            if self.model.has_retry_loop(queue) {
                self.model.queues[queue].retries = ENDLESS;
            }
        }
        self.settle()
    }

    /// Removes what earlier plans have left, and creates the users that Fairlead has in its configuration.
    fn reset_rabbitmq(&mut self) -> Checked {
        self.demand(0, "DELETE /api/vhosts/%2F", "")?;
        self.demand(0, "PUT /api/vhosts/%2F", "{}")?;
        let user = json!({"password": User::PASSWORD, "tags": "management"}).to_string();
        for name in [User::Reader, User::Writer, User::Neighbour, User::Stranger].map(User::name) {
            self.demand(0, &format!("PUT /api/users/{name}"), &user)?;
        }
        self.demand(0, "PUT /api/permissions/%2F/admin", ALL_PERMISSIONS)?;
        self.demand(0, "PUT /api/permissions/%2F/writer", r#"{"configure": "", "write": ".*", "read": ""}"#)?;
        self.demand(0, "PUT /api/permissions/%2F/reader", r#"{"configure": "", "write": "", "read": ".*"}"#)
            .map(drop)
    }

    pub fn has_contractor(&self) -> bool {
        let orders = |step: &Step| matches!(step, Step::Administer(it) | Step::Preview(it) if it.user == User::Contractor);
        self.plan.clients.iter().any(|client| client.user == User::Contractor)
            || self.plan.steps.iter().any(orders)
    }

    pub fn add_contractor(&mut self, password: &str) -> Checked {
        let (node, user) = (self.healthy_node(), json!({"password": password, "tags": "policymaker"}));
        self.demand(node, &format!("PUT {CONTRACTOR}"), &user.to_string())?;
        self.demand(node, &format!("PUT {CONTRACTOR_PERMISSIONS}"), ALL_PERMISSIONS).map(drop)
    }

    /// Declares a queue again that an operator has deleted.
    pub fn declare_again(&mut self, number: usize) -> Checked {
        let (queue, state) = (self.plan.queues[number].clone(), &self.model.queues[number]);
        let is_simple = state.is_declared
            && matches!(queue.role, Role::Work | Role::DeadLetters { .. })
            && !queue.is_stream();
        // A broker that is short of memory refuses declarations.
        if state.deleted_at.is_none()
            || !is_simple
            || self.has_lost_replicas
            || service::may_be_short(&self.model)
        {
            return Ok(());
        }
        self.heal()?;
        self.model.begin_declaration(number);
        self.declare(number, &queue)?;
        self.model.end_declaration(number);
        reach("queue: declared again".to_owned());
        Ok(())
    }

    /// Creates a bridge from an exchange, and waits until it has bound its buffer.
    fn start_copying(&mut self, order: Order) -> Checked {
        let (path, end) = (format!("/api/bridges/%2F/{}", order.queue), self.now() + TIMEOUT);
        self.administer(&order)?;
        while self.get::<Value>(order.node, &path)?["state"] != "running" {
            if self.now() > end {
                return violation("progress: a new bridge does not start", order.queue);
            }
            self.run_until(100, |_| false)?;
        }
        self.model.queues[order.queue].is_bound = Certainty::Yes;
        Ok(())
    }

    fn declare(&mut self, number: usize, queue: &Queue) -> Checked {
        let client = self.add_client(Profile::for_queue(queue.node, number, queue), [Task::Declare(number)]);
        if !self.run_until(30_000, |world| !world.clients[client].is_waiting())? {
            return violation("progress: a new broker does not answer a declaration", number);
        }
        self.clients[client].leave(&mut self.model);
        if !self.model.queues[number].is_declared {
            reach(REFUSED_DECLARATION.to_owned());
        }
        let bind = Order { user: User::Administrator, node: queue.node, queue: number, action: Action::Bind };
        match queue.role {
            Role::Work if let Some(pattern) = &queue.pattern => {
                self.administer(&bind)?;
                self.declare_copies(number, "amq.topic", &[json!({"routing_key": pattern})])
            }
            Role::Work | Role::Subscription(_) => Ok(()),
            Role::Copies => self.start_copying(Order { action: Action::Bridge, ..bind }),
            Role::DeadLetters { source } => self.route_dead_letters(source, number),
            Role::Session if self.model.queues[number].is_declared => {
                self.model.queues[number].is_bound = Certainty::Yes;
                Ok(())
            }
            Role::Session => violation("progress: a new broker refuses a subscription", number),
        }
    }
}
