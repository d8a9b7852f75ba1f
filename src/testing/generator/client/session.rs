//! One connection of a client. It sends one request at a time, and publishes without waiting for confirms.

use super::amqp_0_9_1::Amqp091;
use super::amqp_0_10::Amqp010;
use super::amqp_1_0::Amqp10;
use super::mqtt::Mqtt;
use super::protocol::{Codec, Command, Event, HEARTBEAT_SECONDS};
use super::stomp::Stomp;
use super::{Socket, Task};
use crate::bug::Bug;
use crate::model::{Address, Consumer, Job, Model, Reader, Status, status_topic};
use crate::oracle::order::Order;
use crate::oracle::{access, content, fate, service};
use crate::os;
use crate::plan::{Batch, Profile, Protocol, Publishing, Settling, User};
use crate::report::{Checked, note, reach, violation};
use std::collections::VecDeque;

/// The client encodes further messages while it has fewer bytes to write.
const OUTPUT_BYTES: usize = 64 << 10;
struct Request {
    task: Task,
    /// The messages whose fate the answer decides.
    messages: Vec<usize>,
    /// Whether the user lacked the permission when the request was sent.
    is_forbidden: bool,
    /// The position of a purge among the removals of its queue.
    purge: Option<usize>,
}

pub struct Session {
    pub connection: usize,
    pub count: Option<u32>,
    pub retained: Vec<usize>,
    pub(super) profile: Profile,
    pub(super) socket: Socket,
    pub(super) codec: Box<dyn Codec>,
    is_open: bool,
    pub(super) is_closed: bool,
    request: Option<Request>,
    unconfirmed: usize,
    /// The messages without confirms since the last round trip.
    unanswered: Vec<usize>,
    next_heartbeat: u64,
    last_publish: u64,
    pub(super) order: Order,
    /// The deliveries that wait for its worker, with their tags.
    pub(super) jobs: VecDeque<(Job, String)>,
    /// The same for its other consumers.
    pub(super) held: VecDeque<(Job, String)>,
}

impl Session {
    pub fn new(profile: Profile, mut socket: Socket, model: &mut Model) -> Session {
        let connection = model.connect(profile);
        let mut codec: Box<dyn Codec> = match profile.protocol {
            Protocol::Amqp091 => Box::new(Amqp091::new(profile)),
            Protocol::Amqp010 => Box::new(Amqp010::new(profile, connection)),
            Protocol::Amqp10 => Box::new(Amqp10::new(profile)),
            Protocol::Mqtt => {
                let will = status(profile)
                    .map(|(batch, address)| model.publish(connection, &batch, address, os::now()));
                model.connections[connection].will = will;
                Box::new(Mqtt::new(connection, model))
            }
            Protocol::Stomp => Box::new(Stomp::new(profile)),
        };
        codec.open(&mut socket.output);

        note(format_args!("connection {connection} begins: {profile:?}"));
        Session {
            connection,
            count: None,
            retained: Vec::new(),
            profile,
            socket,
            codec,
            is_open: false,
            is_closed: false,
            request: None,
            unconfirmed: 0,
            unanswered: Vec::new(),
            next_heartbeat: 0,
            last_publish: 0,
            order: Order::default(),
            jobs: VecDeque::new(),
            held: VecDeque::new(),
        }
    }

    pub fn request(&self) -> Option<&Task> {
        self.request.as_ref().map(|request| &request.task)
    }

    pub fn is_waiting(&self) -> bool {
        self.request.is_some() || self.unconfirmed > 0 || !self.jobs.is_empty() || self.has_unsent_bytes()
    }

    pub fn has_unsent_bytes(&self) -> bool {
        !self.socket.output.is_empty()
    }

    pub fn has_ended(&self) -> bool {
        self.is_closed || self.socket.has_ended
    }

    /// Judges the end of a connection that its client has not left.
    pub fn check_end(&self, model: &mut Model) {
        let connection = &mut model.connections[self.connection];
        if let Some(will) = connection.will.filter(|_| connection.is_closing && !connection.is_doubtful()) {
            if self.profile.user == User::Administrator
                && model.is_undisturbed()
                && !service::may_be_short(model)
            {
                model.messages[will].status = Status::Void("its client has disconnected normally");
            }
        } else if self.request.is_none() && !connection.is_closing {
            service::check_end(model, self.connection);
        }
    }

    /// Returns whether any bytes have moved, other than its own heartbeats.
    pub fn run(&mut self, tasks: &mut VecDeque<Task>, model: &mut Model) -> Checked<bool> {
        let was_open = self.is_open;
        let mut has_moved = self.socket.take_woken() && self.receive(model)?;
        if self.is_open && !was_open {
            let subscription = self.profile.session.filter(|_| self.profile.resubscribes).map(Task::Declare);
            let status = status(self.profile).map(|(batch, _)| Task::Publish(batch));
            subscription.into_iter().chain(status).for_each(|task| tasks.push_front(task));
        }
        has_moved |= self.send(tasks, model);
        let is_leaving = model.connections[self.connection].is_closing;
        // AMQP 1.0 obliges a client to keep to the idle timeout of the broker.
        let has_heartbeats = self.profile.has_heartbeats || self.profile.protocol == Protocol::Amqp10;
        if has_heartbeats && self.is_open && !is_leaving && self.next_heartbeat <= os::now() {
            self.next_heartbeat = os::now() + u64::from(HEARTBEAT_SECONDS) * 500;
            self.codec.send(Command::Heartbeat, &mut self.socket.output);
            self.socket.write();
        }
        Ok(has_moved)
    }

    /// Begins tasks, and writes as much as the socket takes. Returns whether that was anything.
    pub fn send(&mut self, tasks: &mut VecDeque<Task>, model: &mut Model) -> bool {
        let mut has_moved = false;
        while !self.has_ended() {
            if self.request.is_none() && !self.jobs.is_empty() {
                self.work(tasks, model);
            }
            while self.is_open
                && self.request.is_none()
                && self.socket.output.len() < OUTPUT_BYTES
                && let Some(task) = tasks.pop_front_if(|task| self.can_begin(task, model))
            {
                self.begin(task, tasks, model);
            }
            if self.socket.output.is_empty() || !self.socket.write() {
                break;
            }
            has_moved = true;
        }
        has_moved
    }

    /// Judges the access to the messages that a stalled client has not read. It does not count as having got them.
    pub fn check_unread(&mut self, model: &Model) -> Checked {
        self.socket.read();
        self.decode()?.iter().try_for_each(|event| match event {
            Event::Delivered { body, .. } => {
                access::check_delivery(model, self.profile, content::identify(model, body)?)
            }
            _ => Ok(()),
        })
    }

    fn decode(&mut self) -> Checked<Vec<Event>> {
        let (mut events, mut at) = (Vec::new(), 0);
        let Socket { input, output, .. } = &mut self.socket;
        while let length @ 1.. = self.codec.receive(&input[at..], output, &mut events)? {
            at += length;
        }
        input.drain(..at);
        Ok(events)
    }

    fn receive(&mut self, model: &mut Model) -> Checked<bool> {
        let has_read = self.socket.read();
        let mut events = self.decode()?;
        // The client closes its socket at an error, so it settles nothing that it has read together with one.
        self.is_closed =
            self.socket.has_ended || events.iter().any(|event| matches!(event, Event::Closed { .. }));
        if Bug::DeliveriesReversed.is_planted()
            && events.iter().all(|it| matches!(it, Event::Delivered { .. }))
        {
            events.reverse();
        }
        events.into_iter().try_for_each(|event| self.on_event(event, model))?;
        Ok(has_read)
    }

    fn can_begin(&mut self, task: &Task, model: &Model) -> bool {
        let Task::Publish(batch) = task else { return true };
        if batch.is_paced && self.last_publish == os::now() {
            return false;
        }
        next_address(batch, model)
            .is_none_or(|it| self.codec.can_publish(model.route(&it), &mut self.socket.output))
    }

    fn has_selectors(&self) -> bool {
        matches!(self.profile.protocol, Protocol::Amqp091 | Protocol::Stomp)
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
        model.forbids_taking(self.profile.user, queue)
    }

    pub(super) fn begin(&mut self, task: Task, tasks: &mut VecDeque<Task>, model: &mut Model) {
        let (is_forbidden, mut purge) = (self.is_forbidden(&task, model), None);
        let consumer =
            |queue, settling, reader| Consumer { is_forbidden, ..Consumer::new(queue, settling, reader) };
        let consumers = &mut model.connections[self.connection].consumers;
        let messages = match task {
            Task::Publish(batch) => return self.publish(batch, tasks, model),
            Task::Commit | Task::Rollback if self.profile.publishing != Publishing::Transactions => return,
            Task::Commit | Task::Rollback => {
                let messages = std::mem::take(&mut model.connections[self.connection].uncommitted);
                model.commits.extend(matches!(task, Task::Commit).then(|| messages.clone()));
                messages
            }
            Task::RoundTrip => std::mem::take(&mut self.unanswered),
            Task::Purge(queue) => {
                purge = (!is_forbidden).then(|| model.begin_purge(queue, None, os::now()));
                model.ready(queue)
            }
            // An MQTT client already has its only consumer, which can only acknowledge.
            Task::Consume { settling, .. } if self.profile.protocol == Protocol::Mqtt => {
                return consumers
                    .iter_mut()
                    .filter(|_| settling == Settling::Never)
                    .for_each(|it| it.settling = settling);
            }
            Task::Consume { queue, settling, is_selective, .. } => {
                consumers.push(Consumer {
                    is_selective: is_selective && self.has_selectors(),
                    ..consumer(queue, settling, None)
                });
                Vec::new()
            }
            Task::Poll { queue, count, settling } => {
                (0..count).for_each(|_| tasks.push_front(Task::Get { consumer: consumers.len() }));
                return consumers.push(consumer(queue, settling, None));
            }
            Task::Cancel => {
                let newest = consumers.last_mut().filter(|it| it.is_active);
                let Some(newest) = newest.filter(|_| self.profile.protocol == Protocol::Amqp091) else {
                    return;
                };
                newest.is_active = false;
                Vec::new()
            }
            Task::Read { queue, start, settling } => {
                consumers.push(consumer(
                    queue,
                    settling,
                    Some(Reader { start, next: None, count: 0, is_held: false }),
                ));
                Vec::new()
            }
            Task::Settle(settling) => return self.settle_held(settling, model),
            Task::OpenChannels(count) => {
                model.connections[self.connection].leaked_channels += u64::from(count);
                Vec::new()
            }
            Task::Declare(_)
            | Task::Count(_)
            | Task::Get { .. }
            | Task::Listen { .. }
            | Task::ReadRetained
            | Task::Close => Vec::new(),
        };
        self.ask(Request { task, messages, is_forbidden, purge }, model);
    }

    /// Sends a request, unless the protocol has no such command.
    fn ask(&mut self, request: Request, model: &mut Model) {
        if self.codec.send(command(&request.task, model, self.connection), &mut self.socket.output) {
            note(format_args!("connection {} asks {:?}", self.connection, request.task));
            if matches!(request.task, Task::Close) {
                let connection = &mut model.connections[self.connection];
                connection.is_closing = true;
                connection.consumers.iter_mut().for_each(|it| it.is_active = false);
            }
            self.request = Some(request);
        }
    }

    /// Sends the next message of a batch, and puts the rest back.
    fn publish(&mut self, mut batch: Batch, tasks: &mut VecDeque<Task>, model: &mut Model) {
        if batch.count == 0 {
            if !self.unanswered.is_empty() {
                tasks.push_front(Task::RoundTrip);
            }
            return;
        }
        let address = next_address(&batch, model);
        (batch.count, self.last_publish) = (batch.count - 1, os::now());
        if let Some(address) = address {
            let number = model.publish(self.connection, &batch, address, os::now());
            self.send_message(number, model);
        }
        tasks.push_front(Task::Publish(batch));
    }

    pub(super) fn send_message(&mut self, number: usize, model: &mut Model) {
        let message = &model.messages[number];
        let (route, body) = (model.route(&message.address), &content::body(number, message.size));
        self.codec.send(Command::Publish { number, message, route, body }, &mut self.socket.output);
        match self.profile.publishing {
            Publishing::Plain => self.unanswered.push(number),
            Publishing::Confirms | Publishing::ExactlyOnce => self.unconfirmed += 1,
            Publishing::Transactions => model.connections[self.connection].uncommitted.push(number),
        }
    }

    fn on_event(&mut self, event: Event, model: &mut Model) -> Checked {
        if !matches!(event, Event::Delivered { .. } | Event::Returned(_) | Event::Retained(_)) {
            note(format_args!("connection {} hears {event:?}", self.connection));
        }
        match event {
            Event::Opened => (self.is_open, model.connections[self.connection].has_opened) = (true, true),
            Event::Done(count) => return self.on_answer(count, model),
            Event::Confirmed { numbers, is_accepted } => {
                // An MQTT client also finishes the publishes of its earlier connections.
                self.unconfirmed -=
                    numbers.iter().filter(|it| model.messages[**it].connection == self.connection).count();
                reach(format!("confirm: {is_accepted}"));
                numbers
                    .first()
                    .filter(|_| !is_accepted)
                    .into_iter()
                    .for_each(|it| service::check_nack(model, *it));
                for number in numbers {
                    let status = if is_accepted { Status::Confirmed } else { after_nack(model, number) };
                    model.set_status(&[number], status);
                }
            }
            Event::Returned(body) => {
                let number = content::identify(model, &body)?;
                note(format_args!("connection {} gets message {number} back", self.connection));
                fate::check_return(model, number);
                model.messages[number].status = Status::RETURNED;
            }
            Event::Delivered { consumer, tag, is_flagged, details, body } => {
                let number = content::identify(model, &body)?;
                return self.on_delivery((consumer, tag), (number, is_flagged), details, model);
            }
            Event::Retained(body) => self.retained.push(content::identify(model, &body)?),
            Event::Cancelled { consumer } => {
                let Consumer { queue, is_active, .. } =
                    &mut model.connections[self.connection].consumers[consumer];
                *is_active = false;
                let queue = *queue;
                fate::check_cancellation(model, queue);
            }
            Event::Blocked(is_blocked) => model.connections[self.connection].is_blocked = is_blocked,
            Event::Closed { code, text } => {
                let is_forbidden = self.request.as_ref().is_some_and(|it| it.is_forbidden);
                return access::check_refusal(model, (self.profile.user, is_forbidden), code, &text);
            }
        }
        Ok(())
    }

    fn on_answer(&mut self, count: u32, model: &mut Model) -> Checked {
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
                model.connections[self.connection].spare();
                self.is_closed = true;
            }
            Task::Consume { .. } | Task::Read { .. } => {
                model.connections[self.connection]
                    .consumers
                    .last_mut()
                    .into_iter()
                    .for_each(|it| it.is_active = true);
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
            queue: name(queue),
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
        Task::Rollback => Command::Rollback,
        Task::RoundTrip | Task::Publish(_) | Task::Poll { .. } | Task::Settle(_) => Command::RoundTrip,
        Task::Listen { is_selective } => Command::Listen { is_selective },
        Task::ReadRetained => Command::ReadRetained,
        Task::Close => Command::Close,
        Task::OpenChannels(count) => Command::OpenChannels(count),
    }
}

/// The retained message with which a client says that it is connected, or its will that it has gone.
fn status(profile: Profile) -> Option<(Batch, Address)> {
    let topic = status_topic(profile.session.filter(|_| profile.has_will)?);
    let batch =
        Batch { topic: Some(topic.clone()), count: 1, size: 8, is_retained: true, ..Batch::default() };
    Some((batch, Address::Topic(topic)))
}

/// Where the next message of a batch goes. One for a queue whose declaration was refused is skipped.
pub fn next_address(batch: &Batch, model: &Model) -> Option<Address> {
    let left = batch.count.checked_sub(1)? as usize;
    match batch.topic.clone() {
        Some(key) if batch.is_spread => Some(Address::Topic(format!("{key}.{left}"))),
        Some(key) if batch.is_held => Some(Address::Delayed(key)),
        Some(key) => Some(Address::Topic(key)),
        None => Some(batch.queues[left % batch.queues.len()])
            .filter(|it| model.queues[*it].is_declared)
            .map(Address::Queue),
    }
}

/// A nacked message may be in its other queues, in a queue of another node, or among the dead letters.
fn after_nack(model: &Model, number: usize) -> Status {
    match &model.messages[number].entries[..] {
        [entry]
            if !model.is_cluster
                && !model.messages[number].is_retained
                && !model.queues[entry.queue].dead_letters_refusals() =>
        {
            Status::NACKED
        }
        _ => Status::Unknown,
    }
}
