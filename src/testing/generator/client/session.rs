//! One connection of a client. It sends one request at a time, and publishes without waiting for confirms.

use super::amqp_0_9_1::Amqp091;
use super::amqp_0_10::Amqp010;
use super::amqp_1_0::Amqp10;
use super::mqtt::Mqtt;
use super::protocol::{Codec, Command, Details, Event, HEARTBEAT_SECONDS};
use super::stomp::Stomp;
use super::{Socket, Task};
use crate::bug::Bug;
use crate::model::{Address, Consumer, Delivery, Job, Model, Outcome, Reader, Status, status_topic};
use crate::oracle::order::Order;
use crate::oracle::{access, content, fate, streams};
use crate::os;
use crate::plan::{Batch, Profile, Protocol, Publishing, Settling};
use crate::report::{Checked, note, reach, violation};
use std::collections::VecDeque;

/// The client encodes further messages while it has fewer bytes to write.
const OUTPUT_BYTES: usize = 64 << 10;
/// The most jobs of a worker between two commits or round trips.
const JOBS_AT_ONCE: usize = 5;

struct Request {
    task: Task,
    /// The messages whose fate the answer decides.
    messages: Vec<usize>,
    /// Whether the user had lost its permissions when the request was sent.
    was_revoked: bool,
}

pub struct Session {
    pub connection: usize,
    pub count: Option<u32>,
    profile: Profile,
    socket: Socket,
    codec: Box<dyn Codec>,
    is_open: bool,
    is_closed: bool,
    request: Option<Request>,
    unconfirmed: usize,
    /// The messages without confirms since the last round trip.
    unanswered: Vec<usize>,
    next_heartbeat: u64,
    last_publish: u64,
    order: Order,
    /// The deliveries that wait for its worker, with their tags.
    jobs: VecDeque<(Job, String)>,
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

    /// Returns whether any bytes have moved, other than its own heartbeats.
    pub fn run(&mut self, tasks: &mut VecDeque<Task>, model: &mut Model) -> Checked<bool> {
        let was_open = self.is_open;
        let mut has_moved = self.socket.take_woken() && self.receive(model)?;
        if let Some((batch, _)) = status(self.profile).filter(|_| self.is_open && !was_open) {
            tasks.push_front(Task::Publish(batch));
        }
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
        if self.profile.has_heartbeats && self.is_open && self.next_heartbeat <= os::now() {
            self.next_heartbeat = os::now() + u64::from(HEARTBEAT_SECONDS) * 500;
            self.codec.send(Command::Heartbeat, &mut self.socket.output);
            self.socket.write();
        }
        Ok(has_moved)
    }

    /// Judges the access to the messages that a stalled client has not read. It does not count as having got them.
    pub fn check_unread(&mut self, model: &Model) -> Checked {
        self.socket.read();
        self.decode()?.iter().try_for_each(|event| match event {
            Event::Delivered { body, .. } => {
                access::check_delivery(model, self.profile.user, content::identify(model, body)?)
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

    /// Publishes the results of some jobs, and acknowledges each job at once.
    fn work(&mut self, tasks: &mut VecDeque<Task>, model: &mut Model) {
        let Consumer { queue, settling, .. } = model.connections[self.connection].consumers[0];
        let results = if let Settling::Work { results } = settling { results } else { Some(queue) };
        let address = results.map_or(Address::MissingExchange, Address::Queue);
        let is_declared =
            results.is_none_or(|queue| model.queues[queue].is_declared && model.source(queue) == queue);
        if is_declared && !self.codec.can_publish(model.route(&address), &mut self.socket.output) {
            return;
        }
        // Libraries for AMQP 1.0 send their transfers before their dispositions.
        let settles_first = settling == Settling::Continue && self.profile.protocol != Protocol::Amqp10;
        for _ in 0..if self.profile.protocol == Protocol::Amqp10 { 1 } else { JOBS_AT_ONCE } {
            let Some((job, tag)) = self.jobs.pop_front() else { break };
            let mut settle = Some(Command::Settle { tag: &tag, outcome: Outcome::Consumed });
            settle.take_if(|_| settles_first).map(|it| self.codec.send(it, &mut self.socket.output));
            if is_declared && model.messages[job.message].job.is_none() {
                let result =
                    model.publish(self.connection, &Batch::result(results), address.clone(), os::now());
                model.messages[result].job = Some(job.message);
                match settling {
                    Settling::Continue => model.messages[result].key = model.messages[job.message].key,
                    _ => model.jobs.push(Job { result, ..job }),
                }
                self.send_message(result, model);
            }
            settle.map(|it| self.codec.send(it, &mut self.socket.output));
            model.settle(job, Outcome::Consumed);
        }
        let transacts = self.profile.publishing == Publishing::Transactions;
        self.begin(if transacts { Task::Commit } else { Task::RoundTrip }, tasks, model);
    }

    fn begin(&mut self, task: Task, tasks: &mut VecDeque<Task>, model: &mut Model) {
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
                model.begin_purge(queue);
                model.ready(queue)
            }
            // An MQTT client already has its only consumer, which can only acknowledge.
            Task::Consume { settling, .. } if self.profile.protocol == Protocol::Mqtt => {
                return consumers
                    .iter_mut()
                    .filter(|_| settling == Settling::Never)
                    .for_each(|it| it.settling = settling);
            }
            Task::Consume { queue, settling, .. } => {
                consumers.push(Consumer::new(queue, settling, None));
                Vec::new()
            }
            Task::Poll { queue, count, settling } => {
                (0..count).for_each(|_| tasks.push_front(Task::Get { consumer: consumers.len() }));
                return consumers.push(Consumer::new(queue, settling, None));
            }
            Task::Cancel => {
                let newest = consumers.last_mut().filter(|it| it.is_active);
                let Some(newest) = newest.filter(|_| self.profile.protocol == Protocol::Amqp091) else {
                    return;
                };
                newest.is_active = false;
                Vec::new()
            }
            Task::Read { queue, start } => {
                let reader = Some(Reader { start, next: None, count: 0 });
                consumers.push(Consumer::new(queue, Settling::Acknowledge, reader));
                Vec::new()
            }
            Task::OpenChannels(count) => {
                model.connections[self.connection].leaked_channels += u64::from(count);
                Vec::new()
            }
            Task::Declare(_) | Task::Count(_) | Task::Get { .. } => Vec::new(),
        };
        let command = command(&task, model, self.connection);
        if self.codec.send(command, &mut self.socket.output) {
            note(format_args!("connection {} asks {task:?}", self.connection));
            self.request = Some(Request { task, messages, was_revoked: model.is_revoked(self.profile.user) });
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

    fn send_message(&mut self, number: usize, model: &mut Model) {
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
        if !matches!(event, Event::Delivered { .. } | Event::Returned(_)) {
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
                for number in numbers {
                    let status = if is_accepted { Status::Confirmed } else { after_nack(model, number) };
                    set_status(model, &[number], status);
                }
            }
            Event::Returned(body) => {
                let number = content::identify(model, &body)?;
                note(format_args!("connection {} gets message {number} back", self.connection));
                fate::check_return(model, number);
                model.messages[number].status = Status::RETURNED;
            }
            Event::Delivered { consumer, tag, is_flagged, details: Details { offset, key }, body } => {
                let number = content::identify(model, &body)?;
                self.on_delivery(consumer, &tag, is_flagged, number, model)?;
                key.iter()
                    .for_each(|key| content::check_key(model, number, (self.connection, consumer), key));
                offset
                    .into_iter()
                    .for_each(|it| streams::check_read(model, (self.connection, consumer), it, number));
            }
            Event::Cancelled { consumer } => {
                let Consumer { queue, is_active, .. } =
                    &mut model.connections[self.connection].consumers[consumer];
                *is_active = false;
                let queue = *queue;
                fate::check_cancellation(model, queue);
            }
            Event::Blocked(is_blocked) => model.connections[self.connection].is_blocked = is_blocked,
            Event::Closed { code, text } => {
                return access::check_refusal(model, self.profile.user, code, &text);
            }
        }
        Ok(())
    }

    fn on_answer(&mut self, count: u32, model: &mut Model) -> Checked {
        let Some(Request { task, messages, was_revoked }) = self.request.take() else {
            return violation(
                "content: an answer to no request",
                format_args!("connection {}", self.connection),
            );
        };
        access::check_success(&task, was_revoked)?;
        match task {
            Task::Declare(queue) => model.queues[queue].is_declared = true,
            Task::Count(_) => self.count = Some(count),
            Task::Purge(queue) => model.end_purge(queue, &messages),
            Task::Consume { .. } | Task::Read { .. } => {
                model.connections[self.connection]
                    .consumers
                    .last_mut()
                    .into_iter()
                    .for_each(|it| it.is_active = true);
            }
            Task::Commit => set_status(model, &messages, Status::Confirmed),
            Task::Rollback => set_status(model, &messages, Status::Void("it was rolled back")),
            Task::RoundTrip => set_status(model, &messages, Status::Unopposed),
            Task::Publish(_)
            | Task::Poll { .. }
            | Task::Get { .. }
            | Task::Cancel
            | Task::OpenChannels(_) => {}
        }
        Ok(())
    }

    fn on_delivery(
        &mut self,
        consumer: usize,
        tag: &str,
        is_flagged: bool,
        number: usize,
        model: &mut Model,
    ) -> Checked {
        let connection = self.connection;
        let consumer = model.connections[connection].consumers.get(consumer);
        let is_routed = |it: &&Consumer| model.messages[number].entry(model.source(it.queue)).is_some();
        let Some(&Consumer { queue, settling, .. }) = consumer.filter(is_routed) else {
            return violation("fate: a message reaches the wrong consumer", format_args!("message {number}"));
        };
        let is_settled = settling == Settling::Automatic || tag.is_empty();
        let outcome = match settling {
            _ if is_settled => Outcome::Consumed,
            _ if self.is_closed => Outcome::Held,
            Settling::Never | Settling::Work { .. } | Settling::Continue => Outcome::Held,
            Settling::RequeueOnce if !is_flagged => Outcome::Requeued,
            Settling::Reject => Outcome::Rejected,
            _ => Outcome::Consumed,
        };
        note(format_args!(
            "connection {connection} gets message {number} from queue {queue}, flagged {is_flagged}: {outcome:?}"
        ));
        if !is_settled && outcome != Outcome::Held && !Bug::AcksForgotten.is_planted() {
            self.codec.send(Command::Settle { tag, outcome }, &mut self.socket.output);
        }
        let (at, source) = (os::now(), model.source(queue));
        access::check_delivery(model, self.profile.user, number)?;
        fate::check_delivery(model, number, queue, at);
        if !is_flagged {
            self.order.check(model, number, queue);
        }
        let delivery = Delivery { connection, at, is_flagged, queue, outcome };
        if let Some(entry) = model.messages[number].entry_mut(source) {
            let job =
                Job { message: number, queue: source, delivery: entry.deliveries.len(), result: number };
            self.jobs.extend(settling.is_worker().then(|| (job, tag.to_owned())));
            entry.deliveries.push(delivery);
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
        Task::Consume { queue, prefetch, settling } => Command::Consume {
            consumer,
            queue: name(queue),
            prefetch,
            acknowledges: settling != Settling::Automatic,
            is_worker: settling.is_worker(),
        },
        Task::Get { consumer } => {
            let Consumer { queue, settling, .. } = model.connections[connection].consumers[consumer];
            Command::Get { consumer, queue: name(queue), acknowledges: settling != Settling::Automatic }
        }
        Task::Cancel => Command::Cancel(consumer),
        Task::Read { queue, start } => Command::Read { consumer, queue: name(queue), start },
        Task::Commit => Command::Commit,
        Task::Rollback => Command::Rollback,
        Task::RoundTrip | Task::Publish(_) | Task::Poll { .. } => Command::RoundTrip,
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
fn next_address(batch: &Batch, model: &Model) -> Option<Address> {
    let left = batch.count.checked_sub(1)? as usize;
    match batch.topic.clone() {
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

fn set_status(model: &mut Model, numbers: &[usize], status: Status) {
    for number in numbers {
        model.messages[*number].accept(status);
        model.messages[*number].confirmed_at = (status == Status::Confirmed).then(os::now);
    }
}
