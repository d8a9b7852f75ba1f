//! The requests of a connection, and what their answers tell the model.

use super::Task;
use super::protocol::Command;
use super::session::Session;
use crate::model::{Consumer, Model, QueueState, Reader, Right, Status};
use crate::oracle::access;
use crate::os;
use crate::plan::{Protocol, Publishing, Role, Settling};
use crate::report::{Checked, note, violation};
use std::collections::VecDeque;

pub(super) struct Request {
    pub task: Task,
    /// The messages whose fate the answer decides.
    pub messages: Vec<usize>,
    /// Whether the user lacked the permission when the request was sent.
    pub is_forbidden: bool,
    /// The position of a purge among the removals of its queue.
    purge: Option<usize>,
}

impl Session {
    fn has_selectors(&self) -> bool {
        matches!(self.profile.protocol, Protocol::Amqp091 | Protocol::Amqp010 | Protocol::Stomp)
    }

    /// Whether the broker must refuse a task.
    fn is_forbidden(&self, task: &Task, model: &Model) -> bool {
        let queue = match *task {
            Task::Consume { queue, is_selective: true, .. }
                if self.has_selectors() && model.queues[queue].has("x-fair-key") =>
            {
                return true;
            }
            Task::Consume { queue, .. }
            | Task::Read { queue, .. }
            | Task::Poll { queue, .. }
            | Task::Purge(queue) => queue,
            Task::Get { consumer } => model.connections[self.connection].consumers[consumer].queue,
            _ => return false,
        };
        if self.profile.protocol == Protocol::Mqtt {
            return model.denies(self.profile.user, Right::Read);
        }
        // Not even an administrator can consume from the queues of MQTT over another protocol.
        let takes = !matches!(task, Task::Purge(_));
        model.forbids_taking(self.profile.user, queue)
            || (takes && model.queues[queue].queue.is_shared_by_mqtt())
    }

    pub(super) fn begin(&mut self, task: Task, tasks: &mut VecDeque<Task>, model: &mut Model) {
        let (is_forbidden, mut purge) = (self.is_forbidden(&task, model), None);
        let consumer =
            |queue, settling, reader| Consumer { is_forbidden, ..Consumer::new(queue, settling, reader) };
        let is_subscription = |it: &QueueState| it.queue.role == Role::Subscription(self.profile.protocol);
        let consumers = &mut model.connections[self.connection].consumers;
        let messages = match task {
            Task::Publish(batch) => return self.publish(batch, tasks, model),
            Task::Commit | Task::Rollback if self.profile.publishing != Publishing::Transactions => return,
            Task::Prepare if !self.profile.has_branches() => return,
            Task::Commit | Task::Prepare | Task::Rollback => {
                let messages = std::mem::take(&mut model.connections[self.connection].uncommitted);
                model.commits.extend((!matches!(task, Task::Rollback)).then(|| messages.clone()));
                messages
            }
            Task::RoundTrip | Task::Close => std::mem::take(&mut self.unanswered),
            Task::Purge(queue) => {
                purge = (!is_forbidden).then(|| model.begin_purge(queue, None, os::now()));
                model.ready(queue)
            }
            // The client of a stored MQTT session already has its only consumer, which can only acknowledge.
            Task::Consume { queue, settling, .. }
                if self.profile.protocol == Protocol::Mqtt && !is_subscription(&model.queues[queue]) =>
            {
                return consumers
                    .iter_mut()
                    .filter(|_| settling == Settling::Never)
                    .for_each(|it| it.settling = settling);
            }
            Task::Consume { queue, settling, is_selective, prefetch } => {
                consumers.push(Consumer {
                    prefetch,
                    is_selective: is_selective && self.has_selectors(),
                    ..consumer(queue, settling, None)
                });
                if is_subscription(&model.queues[queue]) {
                    model.begin_subscription(queue);
                }
                Vec::new()
            }
            Task::Poll { queue, count, settling } => {
                (0..count).for_each(|_| tasks.push_front(Task::Get { consumer: consumers.len() }));
                return consumers.push(consumer(queue, settling, None));
            }
            // The library for AMQP 1.0 drops the deliveries of a link that it has detached.
            Task::Cancel if matches!(self.profile.protocol, Protocol::Amqp10 | Protocol::Mqtt) => return,
            Task::Cancel => {
                let Some(newest) = consumers.last_mut().filter(|it| it.is_active()) else { return };
                newest.cancel();
                Vec::new()
            }
            Task::Read { queue, start, settling } => {
                let reader = Reader { start, next: None, count: 0, is_held: false };
                consumers.push(consumer(queue, settling, Some(reader)));
                Vec::new()
            }
            Task::Settle(settling) => return self.settle_held(settling, model),
            Task::OpenChannels(count) => {
                model.connections[self.connection].leaked_channels += u64::from(count);
                Vec::new()
            }
            Task::Listen { subscriptions, is_selective } => {
                model.connections[self.connection].subscriptions = Some(subscriptions);
                return self.tell(Command::Listen { subscriptions, is_selective });
            }
            Task::LeaveWill => return self.is_closed = true,
            Task::Tamper(queue, harm) => return self.tell(Command::Tamper(&model.queues[queue].queue, harm)),
            Task::Declare(_) | Task::Count(_) | Task::Get { .. } | Task::ReadRetained => Vec::new(),
        };
        self.ask(Request { task, messages, is_forbidden, purge }, model);
    }

    /// Sends a command, and ignores all that the broker sends from then on.
    fn tell(&mut self, command: Command<'_>) {
        self.ignores_input = true;
        self.codec.send(command, &mut self.socket.output);
    }

    /// Sends a request, unless the protocol has no such command.
    fn ask(&mut self, request: Request, model: &mut Model) {
        if self.codec.send(command(&request.task, model, self.connection), &mut self.socket.output) {
            note(format_args!("connection {} asks {:?}", self.connection, request.task));
            if matches!(request.task, Task::Close) {
                let connection = &mut model.connections[self.connection];
                connection.is_closing = true;
                connection.consumers.iter_mut().for_each(Consumer::cancel);
            }
            self.request = Some(request);
        }
    }

    pub(super) fn on_answer(&mut self, count: u32, model: &mut Model) -> Checked {
        let Some(Request { task, messages, is_forbidden, purge }) = self.request.take() else {
            return violation(
                "content: an answer to no request",
                format_args!("connection {}", self.connection),
            );
        };
        access::check_success(&task, is_forbidden)?;
        match task {
            Task::Declare(queue) => model.queues[queue].is_declared = true,
            Task::Count(_) => self.count = Some(count),
            Task::Purge(queue) => {
                purge.into_iter().for_each(|it| model.end_purge((queue, it), os::now(), &messages))
            }
            Task::Close => {
                // A channel that the broker has closed meanwhile has reported that first.
                model.set_status(if self.is_closed { &[] } else { &messages }, Status::Unopposed);
                model.connections[self.connection].spare();
                self.is_closed = true;
            }
            Task::Consume { queue, .. } | Task::Read { queue, .. } => {
                let newest = model.connections[self.connection].consumers.last_mut();
                newest.into_iter().for_each(|it| it.active = os::now()..u64::MAX);
                if model.queues[queue].queue.role == Role::Subscription(self.profile.protocol) {
                    model.end_subscription(queue, self.profile.protocol);
                }
            }
            Task::Prepare => {
                model.prepared.extend(messages);
                model.connections[self.connection].doubt();
                self.is_closed = true;
            }
            Task::Commit => model.set_status(&messages, Status::Confirmed),
            Task::Rollback => model.set_status(&messages, Status::Void("it was rolled back")),
            // AMQP 1.0 still answers after it has ended the link of a refused message.
            Task::RoundTrip if self.is_closed => {}
            Task::RoundTrip => model.set_status(&messages, Status::Unopposed),
            Task::Publish(_)
            | Task::Poll { .. }
            | Task::Get { .. }
            | Task::Cancel
            | Task::Settle(_)
            | Task::Listen { .. }
            | Task::Tamper(..)
            | Task::LeaveWill
            | Task::ReadRetained
            | Task::OpenChannels(_) => {}
        }
        Ok(())
    }
}

/// The command for a task. A new consumer is the last one of the connection.
fn command<'a>(task: &Task, model: &'a Model, connection: usize) -> Command<'a> {
    let name = |queue: usize| &*model.queues[queue].queue.name;
    let consumer = model.connections[connection].consumers.len().saturating_sub(1);
    match *task {
        Task::Declare(queue) => Command::Declare(&model.queues[queue].queue),
        Task::Count(queue) => Command::Count(name(queue)),
        Task::Purge(queue) => Command::Purge(name(queue)),
        Task::Consume { queue, prefetch, settling, is_selective } => Command::Consume {
            consumer,
            queue: &model.queues[queue].queue,
            prefetch,
            acknowledges: settling != Settling::Automatic,
            is_worker: settling.is_worker(),
            is_selective,
        },
        Task::Get { consumer } => {
            let Consumer { queue, settling, .. } = model.connections[connection].consumers[consumer];
            Command::Get { consumer, queue: name(queue), acknowledges: settling != Settling::Automatic }
        }
        Task::Cancel => Command::Cancel(consumer),
        Task::Read { queue, start, .. } => Command::Read { consumer, queue: name(queue), start },
        Task::Commit => Command::Commit,
        Task::Prepare => Command::Prepare,
        Task::Rollback => Command::Rollback,
        Task::RoundTrip
        | Task::Publish(_)
        | Task::Poll { .. }
        | Task::Settle(_)
        | Task::Listen { .. }
        | Task::Tamper(..)
        | Task::LeaveWill => Command::RoundTrip,
        Task::ReadRetained => Command::ReadRetained,
        Task::Close => Command::Close,
        Task::OpenChannels(count) => Command::OpenChannels(count),
    }
}
