//! Runs a plan: its setup, its steps, and then the oracles.

use crate::client::Task;
use crate::model::{Revoked, Right};
use crate::oracle::{access, census, fate, memory, progress, reports, service, truth, warnings};
use crate::plan::{Profile, Protocol, Publishing, Revocation, Settling, Step, User};
use crate::report::{Checked, note};
use crate::setup::{CONTRACTOR, CONTRACTOR_PERMISSIONS};
use crate::world::World;

/// The client of a step, and what it has to do.
fn assignment(step: Step) -> Option<(usize, Task)> {
    Some(match step {
        Step::Publish { client, batch, .. } => (client, Task::Publish(batch)),
        Step::Commit { client } => (client, Task::Commit),
        Step::Rollback { client } => (client, Task::Rollback),
        Step::Consume { client, queue, prefetch, settling, is_selective } => {
            (client, Task::Consume { queue, prefetch, settling, is_selective })
        }
        Step::Poll { client, queue, count, settling } => (client, Task::Poll { queue, count, settling }),
        Step::Cancel { client } => (client, Task::Cancel),
        Step::Read { client, queue, start, settling } => (client, Task::Read { queue, start, settling }),
        Step::Settle { client, settling } => (client, Task::Settle(settling)),
        Step::Close { client } => (client, Task::Close),
        Step::Purge { client, queue } => (client, Task::Purge(queue)),
        _ => return None,
    })
}

impl World {
    pub fn run(&mut self) -> Checked {
        self.set_up()?;
        let mut steps = self.plan.steps.clone().into_iter().peekable();
        while let Some(step) = steps.next() {
            note(format_args!("step: {step:?}"));
            let is_hurried = [Some(&step), steps.peek()].iter().any(|it| matches!(it, Some(Step::After(_))));
            let ends_fault = !self.model.is_cluster && !is_hurried && !matches!(step, Step::Fault { .. });
            self.begin(step)?;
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
        access::check_isolation(self)?;
        note(format_args!("the faults end"));
        progress::check_recovery(self)?;
        let now = self.now();
        let losses = fate::check_all(&mut self.model, now);
        reports::check(self, &losses)?;
        census::check_subscriptions(self)?;
        memory::check_idle(self)?;
        truth::check_redundancy(self)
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
            Step::Listen { node, is_selective } => {
                let profile = Profile { protocol: Protocol::Stomp, ..Profile::administrator(node) };
                self.add_client(profile, [Task::Listen { is_selective }]);
            }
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
                self.http_as(
                    User::Administrator,
                    self.healthy_node(),
                    &request,
                    &format!(r#"{{"value": {bytes}}}"#),
                )?;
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
            // In AMQP 1.0 and MQTT, a refused publish has no effect on the acknowledgements after it.
            Task::Consume { settling: Settling::Work { .. }, .. } if protocol == Protocol::Amqp10 => usual,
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
            // Only the client of AMQP 0-9-1 can purge and poll, and knows offsets.
            Task::Purge(_) | Task::Poll { .. } => usual,
            Task::Read { .. } if protocol != Protocol::Amqp091 => usual,
            _ => return self.clients[client].tasks.push_back(task),
        };
        self.add_client(other, [task]);
    }

    fn stall(&mut self, client: usize) {
        self.clients[client].is_stalled = true;
        if let Some(connection) = self.clients[client].connection() {
            self.model.connections[connection].doubt();
        }
    }

    fn add_crowd(&mut self, count: u64, step: Step, stalls: bool) -> Checked {
        let Some((client, task)) = assignment(step) else { return Ok(()) };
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
        // A change waits for a node that has failed, and the cluster may then refuse it.
        let (status, _) = self.http_as(User::Administrator, self.healthy_node(), &request, body)?;
        let is_committed = (200..300).contains(&status);
        // A node that is cut off keeps the permissions that it last knew.
        let known_since =
            (is_committed && self.fault.is_none()).then(|| (self.model.messages.len(), self.now()));
        self.model.revoked = Some(Revoked { kind, is_committed, known_since });
        if kind == Revocation::ReplaceUser && known_since.is_some() {
            self.add_contractor("another password")?;
        }
        Ok(())
    }
}
