//! One connection of a client. It sends one request at a time, and publishes without waiting for confirms.

use super::amqp_0_9_1::Amqp091;
use super::amqp_0_10::Amqp010;
use super::amqp_1_0::Amqp10;
use super::mqtt::Mqtt;
use super::protocol::{Codec, Command, Event, HEARTBEAT_SECONDS};
use super::requests::Request;
use super::stomp::Stomp;
use super::{Socket, Task};
use crate::bug::Bug;
use crate::model::{Address, Job, Model, Status, status_topic};
use crate::oracle::order::Order;
use crate::oracle::{access, content, fate, service};
use crate::os;
use crate::plan::{Batch, Profile, Protocol, User};
use crate::report::{Checked, note};
use std::collections::VecDeque;

/// The client encodes further messages while it has fewer bytes to write.
const OUTPUT_BYTES: usize = 64 << 10;
pub struct Session {
    pub connection: usize,
    pub count: Option<u32>,
    pub retained: Vec<usize>,
    pub(super) profile: Profile,
    pub(super) socket: Socket,
    pub(super) codec: Box<dyn Codec>,
    is_open: bool,
    is_barred: bool,
    pub(super) ignores_input: bool,
    pub(super) is_closed: bool,
    pub(super) request: Option<Request>,
    pub(super) unconfirmed: usize,
    /// The messages without confirms since the last round trip.
    pub(super) unanswered: Vec<usize>,
    next_heartbeat: u64,
    pub(super) last_publish: u64,
    pub(super) order: Order,
    /// The deliveries that wait for its worker, with their tags.
    pub(super) jobs: VecDeque<(Job, String)>,
    /// The same for its other consumers.
    pub(super) held: VecDeque<(Job, String)>,
}

impl Session {
    pub fn new(profile: Profile, mut socket: Socket, first: Option<&Task>, model: &mut Model) -> Session {
        let connection = model.connect(profile);
        let mut codec: Box<dyn Codec> = match profile.protocol {
            Protocol::Amqp091 => Box::new(Amqp091::new(profile)),
            Protocol::Amqp010 => Box::new(Amqp010::new(profile, connection)),
            Protocol::Amqp10 => Box::new(Amqp10::new(profile)),
            Protocol::Mqtt => {
                let will = status(profile)
                    .map(|(batch, address)| model.publish(connection, &batch, address, os::now()));
                model.connections[connection].will = will;
                Box::new(Mqtt::new(connection, first, model))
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
            is_barred: model.bars(profile.user),
            ignores_input: false,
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

    pub fn is_waiting(&self) -> bool {
        self.request.is_some()
            || self.unconfirmed > 0
            || !self.jobs.is_empty()
            || !self.socket.output.is_empty()
    }

    pub fn has_ended(&self) -> bool {
        self.is_closed || self.socket.has_ended
    }

    /// Judges the end of a connection that its client has not left.
    pub fn check_end(&self, model: &mut Model) {
        // In MQTT, the end of the stream answers a DISCONNECT.
        if let Some(Request { task: Task::Close, messages, .. }) = &self.request
            && self.profile.protocol == Protocol::Mqtt
            && !self.is_closed
            && messages
                .iter()
                .all(|it| model.is_undisturbed() && !service::may_refuse(model, &model.messages[*it]))
        {
            model.set_status(messages, Status::Unopposed);
        }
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
        if self.ignores_input {
            self.socket.input.clear();
        }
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

    fn on_event(&mut self, event: Event, model: &mut Model) -> Checked {
        if !matches!(event, Event::Delivered { .. } | Event::Returned(_) | Event::Retained(_)) {
            note(format_args!("connection {} hears {event:?}", self.connection));
        }
        match event {
            Event::Opened => {
                (self.is_open, model.connections[self.connection].has_opened) = (true, true);
                // A refusal of AMQP 1.0 begins with an open frame too.
                return access::check_opening(self.profile, self.is_barred && !self.is_closed);
            }
            Event::Done(count) => return self.on_answer(count, model),
            Event::Confirmed { numbers, is_accepted } => self.on_confirm(numbers, is_accepted, model),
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
                let consumer = &mut model.connections[self.connection].consumers[consumer];
                consumer.cancel();
                let queue = consumer.queue;
                fate::check_cancellation(model, queue);
            }
            Event::Blocked(is_blocked) => model.connections[self.connection].is_blocked = is_blocked,
            Event::Closed { code, text } => {
                let is_forbidden = self.request.as_ref().is_some_and(|it| it.is_forbidden)
                    || model
                        .messages
                        .iter()
                        .any(|it| it.connection == self.connection && it.status == Status::FORBIDDEN);
                return access::check_refusal(model, (self.profile.user, is_forbidden), code, &text);
            }
        }
        Ok(())
    }
}

/// The retained message with which a client says that it is connected, or its will that it has gone.
fn status(profile: Profile) -> Option<(Batch, Address)> {
    let topic = status_topic(profile.session.filter(|_| profile.has_will)?);
    let batch =
        Batch { topic: Some(topic.clone()), count: 1, size: 8, is_retained: true, ..Batch::default() };
    Some((batch, Address::Topic(topic)))
}
