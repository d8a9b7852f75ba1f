//! Runs a plan: its setup, its steps, and then the oracles.

use crate::bug::Bug;
use crate::client::Task;
use crate::model::{Revoked, Right};
use crate::oracle::{census, definitions, fate, memory, progress, reports, routes, service, truth, warnings};
use crate::plan::{Listeners, Profile, Protocol, Publishing, Revocation, Role, Settling, Step, User};
use crate::report::{Checked, note};
use crate::setup::{CONTRACTOR, CONTRACTOR_PERMISSIONS};
use crate::world::World;

/// The client of a step, and what it has to do.
fn assignment(step: Step) -> Option<(usize, Task)> {
    Some(match step {
        Step::Publish { client, batch, .. } => (client, Task::Publish(batch)),
        Step::Commit { client } => (client, Task::Commit),
        Step::Prepare { client } => (client, Task::Prepare),
        Step::Rollback { client } => (client, Task::Rollback),
        Step::Consume { client, queue, prefetch, settling, is_selective } => {
            (client, Task::Consume { queue, prefetch, settling, is_selective })
        }
        Step::Poll { client, queue, count, settling } => (client, Task::Poll { queue, count, settling }),
        Step::Cancel { client } => (client, Task::Cancel),
        Step::Read { client, queue, start, settling } => (client, Task::Read { queue, start, settling }),
        Step::Settle { client, settling } => (client, Task::Settle(settling)),
        Step::Tamper { client, queue, harm } => (client, Task::Tamper(queue, harm)),
        Step::Close { client } => (client, Task::Close),
        Step::Purge { client, queue } => (client, Task::Purge(queue)),
        _ => return None,
    })
}

impl World {
    pub fn run(&mut self) -> Checked {
        self.set_up()?;
        definitions::remember(self)?;
        let mut steps = self.plan.steps.clone().into_iter().peekable();
        while let Some(step) = steps.next() {
            note(format_args!("step: {step:?}"));
            let is_hurried = [Some(&step), steps.peek()].iter().any(|it| matches!(it, Some(Step::After(_))));
            let ends_fault = !self.model.is_cluster && !is_hurried && !matches!(step, Step::Fault { .. });
            let is_change = matches!(
                step,
                Step::Administer(_) | Step::Confirm | Step::Declare(_) | Step::Revoke(_) | Step::Limit { .. }
            );
            self.definitions.take_if(|_| is_change);
            self.begin(step)?;
            if is_change && !is_hurried {
                definitions::remember(self)?;
            }
            if !is_hurried {
                self.settle()?;
            }
            if ends_fault {
                self.heal()?;
            }
        }
        self.settle()?;
        note(format_args!("the steps are over"));
        if !self.model.is_cluster {
            self.heal()?;
        }
        truth::check_under_faults(self)?;
        census::check(self)?;
        reports::check_findings(self)?;
        service::check_bystander(self)?;
        note(format_args!("the faults end"));
        progress::check_recovery(self)?;
        let now = self.now();
        let losses = fate::check_all(&mut self.model, now);
        reports::check(self, &losses)?;
        census::check_scheduled(self)?;
        census::check_subscriptions(self)?;
        memory::check_idle(self)?;
        truth::check_redundancy(self)?;
        census::check_after_outage(self)
    }

    fn begin(&mut self, step: Step) -> Checked {
        // These need answers, which a single broker with a failing disk may not give.
        if !self.model.is_cluster && matches!(step, Step::GiveUp | Step::Watch | Step::Revoke(_)) {
            self.heal()?;
        }
        match step {
            Step::Crowd { count, step, stalls } => self.add_crowd(count, *step, stalls)?,
            Step::LeakChannels { node, connections, channels } => {
                for _ in 0..connections {
                    self.add_client(Profile::administrator(node), [Task::OpenChannels(channels)]);
                }
            }
            Step::Listen(listeners) => self.add_listeners(listeners)?,
            Step::LeaveWills { node, count } => self.leave_wills(node, count)?,
            Step::Neglect { node, count, part } => self.neglect(node, count, part)?,
            Step::Sweep { node, queue } => routes::check(self, node, queue)?,
            Step::Stall { client } => self.stall(client),
            Step::StopReading { client } => {
                self.clients[client].tasks.push_back(Task::RoundTrip);
                self.settle()?;
                self.stall(client);
                self.clients[client].keeps_writing = true;
            }
            Step::Leave { client } => self.clients[client].leave(&mut self.model),
            Step::Roam { node, .. } if self.forgotten == Some(node) => {}
            Step::Roam { client, node } => {
                let old = self.clients[client].roam(node);
                self.clients.push(old);
                self.stall(self.clients.len() - 1);
            }
            Step::Post { client, batch } => self.post(self.plan.clients[client], batch)?,
            Step::Declare(queue) => self.declare_again(queue)?,
            Step::GiveUp => truth::check_departures(self)?,
            Step::Count => census::check(self)?,
            Step::Watch => warnings::check(self)?,
            Step::Administer(order) => _ = self.administer(&order)?,
            Step::Preview(order) => self.preview(order)?,
            Step::Confirm => self.confirm()?,
            Step::Revoke(revocation) => self.revoke(revocation)?,
            Step::Fault { .. } | Step::Forget { .. } if self.has_lost_replicas => {}
            Step::Forget { node, is_replaced, redeclares } => self.forget(node, is_replaced, redeclares)?,
            Step::Fault { node, fault } => self.begin_fault(node, fault)?,
            Step::Restore => self.restore()?,
            Step::Heal => self.heal()?,
            Step::ReconnectIn(time) => self.reconnect_at = Some(self.now() + time),
            Step::Limit { is_stored, bytes } => {
                let request =
                    format!("PUT /api/vhost-limits/%2F/max-{}bytes", if is_stored { "stored-" } else { "" });
                self.model.has_quota = true;
                let body = format!(r#"{{"value": {bytes}}}"#);
                let (status, _) = self.http_as(User::Administrator, self.healthy_node(), &request, &body)?;
                self.model.has_unknown_change |= !(200..300).contains(&status);
            }
            Step::Wait(time) | Step::After(time) => _ = self.run_until(time, |_| false)?,
            step => assignment(step).into_iter().for_each(|(client, task)| self.assign(client, task)),
        }
        Ok(())
    }

    fn assign(&mut self, client: usize, task: Task) {
        let own @ Profile { protocol, node, user, publishing, .. } = self.plan.clients[client];
        let usual = Profile { user, ..Profile::administrator(node) };
        let other = match task {
            Task::Consume { queue, prefetch, settling, .. }
                if let Role::Subscription(protocol) = self.plan.queues[queue].role =>
            {
                return self.subscribe(Profile { protocol, ..usual }, queue, prefetch, settling);
            }
            // In AMQP 1.0 and MQTT, a refused publish has no effect on the acknowledgements after it.
            Task::Consume { settling: Settling::Work { .. }, .. }
                if protocol == Protocol::Amqp10 && publishing != Publishing::Transactions =>
            {
                usual
            }
            // A commit that fails would take the acknowledgement back.
            Task::Consume { settling: Settling::Continue, .. } if publishing == Publishing::Transactions => {
                usual
            }
            Task::Consume { settling, .. } if settling.is_worker() => {
                if protocol == Protocol::Mqtt {
                    usual
                } else {
                    own
                }
            }
            Task::Tamper(..) => own,
            // Only the client of AMQP 0-9-1 can purge and poll, and knows offsets.
            Task::Purge(_) | Task::Poll { .. } => usual,
            Task::Read { .. } if protocol != Protocol::Amqp091 => usual,
            _ => return self.clients[client].tasks.push_back(task),
        };
        self.add_client(other, [task]);
    }

    /// A new client subscribes. A second one would not get the queue of a temporary subscription.
    fn subscribe(&mut self, profile: Profile, queue: usize, prefetch: u16, settling: Settling) {
        if self.plan.queues[queue].is_temporary() && !self.subscribed.insert(queue) {
            return;
        }
        let can_settle = profile.protocol != Protocol::Mqtt || settling == Settling::Never;
        let settling = if can_settle && !settling.is_worker() { settling } else { Settling::Acknowledge };
        self.add_client(profile, [Task::Consume { queue, prefetch, settling, is_selective: false }]);
    }

    fn leave_wills(&mut self, node: usize, count: u64) -> Checked {
        const AT_ONCE: u64 = 100;
        let (first, profile) =
            (self.clients.len(), Profile { protocol: Protocol::Mqtt, ..Profile::administrator(node) });
        // The wills fill the share that all of them have.
        self.model.has_quota = true;
        (0..AT_ONCE).for_each(|_| _ = self.add_client(profile, []));
        for _ in 0..count / AT_ONCE {
            self.clients[first..].iter_mut().for_each(|client| client.tasks.push_back(Task::LeaveWill));
            if !self.run_until(1_000, |world| !world.clients[first..].iter().any(|it| it.is_waiting()))? {
                break;
            }
        }
        Ok(())
    }

    fn add_listeners(&mut self, listeners: Listeners) -> Checked {
        let Listeners { node, protocol, connections, subscriptions, is_selective, stalls } = listeners;
        let first = self.clients.len();
        for _ in 0..connections {
            let profile = Profile { protocol, ..Profile::administrator(node) };
            self.add_client(profile, [Task::Listen { subscriptions, is_selective }]);
        }
        // The oracle expects these to be bound before the next step, and each declaration crosses the slow links.
        if protocol == Protocol::Amqp010 && is_selective && self.plan.latency.is_some() {
            self.run_until(crate::model::TOLERANCE, |_| false)?;
        }
        if stalls {
            self.settle()?;
            (first..self.clients.len()).for_each(|client| self.stall(client));
        }
        Ok(())
    }

    fn stall(&mut self, client: usize) {
        self.clients[client].is_stalled = true;
        if let Some(connection) = self.clients[client].connection() {
            self.model.connections[connection].doubt();
        }
    }

    fn add_crowd(&mut self, count: u64, step: Step, stalls: bool) -> Checked {
        let Some((client, task)) = assignment(step) else { return Ok(()) };
        if matches!(task, Task::Consume { queue, .. } if matches!(self.plan.queues[queue].role, Role::Subscription(_)))
        {
            (0..count).for_each(|_| self.assign(client, task.clone()));
            return Ok(());
        }
        let (first, profile) = (self.clients.len(), Profile { session: None, ..self.plan.clients[client] });
        let commit = (profile.publishing == Publishing::Transactions).then_some(Task::Commit);
        for _ in 0..count {
            self.add_client(profile, [task.clone()].into_iter().chain(commit.clone()));
        }
        if stalls {
            // They stop in the middle of their first messages.
            let has_begun =
                |world: &World| world.clients[first..].iter().all(|it| it.has_begun(&world.model));
            self.run_until(1_000, has_begun)?;
            (first..self.clients.len()).for_each(|client| self.stall(client));
        }
        Ok(())
    }

    fn revoke(&mut self, kind: Revocation) -> Checked {
        if self.model.revoked.is_some() || !self.has_contractor() {
            return Ok(());
        }
        // The console has a session instead of the password. Without an entry, the user can do nothing with either.
        if kind.takes(Right::Write) && kind != Revocation::EmptyPatterns && self.plan.seed.is_multiple_of(2) {
            self.open_session(User::Contractor)?;
        }
        self.model.revoked = Some(Revoked { kind, is_committed: false, known_since: None });
        // The broker removes the filters that a session may no longer have.
        for session in
            self.plan.clients.iter().filter(|it| it.user == User::Contractor).filter_map(|it| it.session)
        {
            self.model.queues[session].may_be_gone = true;
        }
        let put = format!("PUT {CONTRACTOR_PERMISSIONS}");
        let (request, body) = match kind {
            Revocation::EmptyPatterns => (put, r#"{"configure": "", "write": "", "read": ""}"#),
            Revocation::EmptyReadPattern => (put, r#"{"configure": ".*", "write": ".*", "read": ""}"#),
            Revocation::EmptyTopicPatterns => (
                "PUT /api/topic-permissions/%2F/contractor".to_owned(),
                r#"{"exchange": "amq.topic", "write": "^other$", "read": "^other$"}"#,
            ),
            Revocation::DeletePermissions => (format!("DELETE {CONTRACTOR_PERMISSIONS}"), ""),
            Revocation::DeleteUser | Revocation::ReplaceUser => (format!("DELETE {CONTRACTOR}"), ""),
        };
        let is_skipped = Bug::RevocationForgotten.is_planted()
            || (kind == Revocation::ReplaceUser && Bug::UserIdReused.is_planted());
        let (request, body) = if is_skipped { (format!("GET {CONTRACTOR}"), "") } else { (request, body) };
        // A change waits for a node that has failed, and the cluster may then refuse it.
        let (status, _) = self.http_as(User::Administrator, self.healthy_node(), &request, body)?;
        let is_committed = (200..300).contains(&status);
        self.model.has_unknown_change |= !is_committed;
        // The open connections of a node that is cut off keep the permissions that it last knew.
        let known_since =
            (is_committed && self.fault.is_none()).then(|| (self.model.messages.len(), self.now()));
        self.model.revoked = Some(Revoked { kind, is_committed, known_since });
        if kind == Revocation::ReplaceUser && known_since.is_some() {
            self.add_contractor("another password")?;
        }
        Ok(())
    }
}
