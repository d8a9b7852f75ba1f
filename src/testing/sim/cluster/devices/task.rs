//! The broker's side of a connection. It takes the steps of the driver's `Pump`, which needs a real socket and clock.

use super::socket::Pipe;
use crate::oracle::{Checked, violated};
use fairlead_adapter::{Adapter, CommonSettings};
use fairlead_amqp_0_9_1::translate::HEAD_READER;
use fairlead_amqp_0_9_1::translate::names::{NameKey, Names};
use fairlead_driver::Driver;
use fairlead_driver::sessions::SharedSessions;
use fairlead_engine::{Broker, Connection};
use fairlead_kernel::Time;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::Transport;
use fairlead_kernel::session::sasl::SaslMechanism;
use fairlead_mqtt_owner::Submissions;
use std::io::IoSlice;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

/// Both adapters store their messages with AMQP 0-9-1 properties.
pub(super) const READERS: HeadReaders = HeadReaders::uniform(&HEAD_READER);
/// A task that needs more iterations at one time is spinning.
const MAX_ITERATIONS: usize = 10_000;

/// The task of a connection of any protocol.
pub(super) trait Task {
    /// Works until it has to wait, and returns whether there was any work. Closes `output` when the connection ends.
    fn run(&mut self, input: &mut Pipe, output: &mut Pipe, now: Time) -> Checked<bool>;
    fn next_timeout(&self) -> Option<Time>;
    /// Takes the errors that a real broker would log.
    fn take_errors(&mut self) -> Vec<String>;
}

/// A connection that has no adapter yet.
pub(super) struct Accepted {
    broker: Arc<Broker>,
    engine: Connection,
    now: Time,
    link: Arc<Submissions>,
}

fn common_settings() -> CommonSettings {
    CommonSettings {
        mechanisms: vec![SaslMechanism::Plain, SaslMechanism::Anonymous],
        allow_plain: true,
        implies_guest: true,
        message_size: 1 << 20,
        handshake_timeout: Duration::from_secs(10),
        unread_timeout: Duration::from_secs(10),
        readers: READERS,
    }
}

impl Accepted {
    pub fn new(broker: &Arc<Broker>, link: Arc<Submissions>, now: Time) -> Option<Accepted> {
        let engine = broker.connect(crate::client::endpoints(), now).ok()?;
        Some(Accepted { broker: Arc::clone(broker), engine, now, link })
    }

    fn names(&self) -> Names {
        Names::new(NameKey([0; 16]), self.engine.id())
    }

    pub fn mqtt(self) -> Box<dyn Task> {
        let settings = fairlead_mqtt::Settings {
            common: common_settings(),
            exchange: "amq.topic".to_owned(),
            session_expiry: 86_400,
            in_flight: 8,
            packet_size: 1 << 20,
            queue_messages: 100_000,
            queue_bytes: 64 << 20,
            retained_bytes: 1 << 20,
            retained_messages: None,
            subscriptions: 10,
        };
        let (connection, transport, names) = (self.engine.id(), Transport::plain(true), self.names());
        let peer = fairlead_mqtt::Peer { connection, transport, names };
        let link = Arc::clone(&self.link);
        self.start(|now| fairlead_mqtt::Connection::new(Arc::new(settings), peer, link, now))
    }

    pub fn stomp(self) -> Box<dyn Task> {
        let settings = fairlead_stomp::Settings {
            common: common_settings(),
            server: "Fairlead".to_owned(),
            max_subscriptions: 10,
            max_transactions: 10,
            max_unsettled: 100,
            acknowledgement_timeout: Duration::ZERO,
        };
        let (connection, transport, names) = (self.engine.id(), Transport::plain(true), self.names());
        let peer = fairlead_stomp::Peer { connection, transport, names };
        self.start(|now| fairlead_stomp::Connection::new(Arc::new(settings), peer, now))
    }

    fn start<A: Adapter>(self, adapter: impl FnOnce(Time) -> A) -> Box<dyn Task> {
        let Accepted { broker, engine, now, .. } = self;
        let driver = Driver::new(adapter(now), SharedSessions, &broker, &engine);
        Box::new(Running {
            driver,
            engine,
            unread: Vec::new(),
            output: Output::default(),
            errors: Vec::new(),
            is_detached: false,
        })
    }
}

struct Running<A> {
    driver: Driver<A>,
    engine: Connection,
    unread: Vec<u8>,
    output: Output,
    errors: Vec<String>,
    /// Whether the adapter's last work has begun.
    is_detached: bool,
}

impl<A: Adapter> Running<A> {
    /// Whether a read of the socket would be attempted, and would return bytes or the end of the stream.
    fn can_read(&mut self, input: &Pipe) -> bool {
        (!input.arrived.is_empty() || input.has_ended())
            && !self.is_detached
            && self.driver.adapter.wants_input()
            && self.engine.poll_caught_up(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Whether the socket, the outbox or the timer would wake the task.
    fn is_woken(&mut self, input: &Pipe, now: Time) -> bool {
        self.can_read(input)
            || self.engine.poll_filled(&mut Context::from_waker(Waker::noop())).is_ready()
            || self.next_timeout().is_some_and(|due| due <= now)
    }

    /// One iteration with the socket. Returns whether it has made progress.
    fn turn(&mut self, input: &mut Pipe, now: Time) -> bool {
        self.engine.check_access(now);
        self.driver.set_blocked(&self.engine, now);
        let has_read = self.can_read(input);
        let has_ended = has_read && input.has_ended();
        if has_read && !has_ended {
            self.unread.append(&mut input.arrived);
            self.driver.adapter.note_activity(now);
        }
        let Running { driver, engine, unread, .. } = self;
        let consumed = if unread.is_empty() { 0 } else { driver.handle_input(unread, engine, now) };
        unread.drain(..consumed);
        let is_lost = has_ended && consumed == 0 && driver.adapter.wants_input();
        let has_taken = !is_lost && self.serve_adapter(now);
        if is_lost || self.driver.adapter.is_closed() {
            self.driver.adapter.begin_last_work(now);
            self.is_detached = true;
        }
        has_read || consumed > 0 || has_taken || self.is_detached
    }

    /// Passes timeouts, events and deliveries to the adapter. Returns whether there was any output or event.
    fn serve_adapter(&mut self, now: Time) -> bool {
        let (Running { driver, engine, output, errors, .. }, mut has_taken) = (self, false);
        let mut transmit = |driver: &mut Driver<A>, output: &mut Output| {
            errors.extend(std::iter::from_fn(|| driver.adapter.poll_error()).map(|error| error.text));
            driver.transmit(output)
        };
        driver.handle_timeout(engine, now);
        loop {
            if let Some(event) = engine.next_urgent().or_else(|| engine.next_event()) {
                driver.handle_event(event, now);
                driver.execute_requests(engine, now);
                transmit(driver, output);
            } else if !driver.deliver(engine, now, output, usize::MAX, &mut 0) {
                break;
            }
            has_taken = true;
        }
        if has_taken {
            engine.delivered(now);
        }
        transmit(driver, output) > 0 || has_taken
    }

    fn write(&mut self, pipe: &mut Pipe) {
        while self.output.pending() > 0 {
            let mut slices = [IoSlice::new(&[])];
            self.output.slices(&mut slices);
            pipe.in_flight.extend_from_slice(&slices[0]);
            let length = slices[0].len();
            self.output.advance(length, 0);
        }
    }
}

impl<A: Adapter> Task for Running<A> {
    fn run(&mut self, input: &mut Pipe, output: &mut Pipe, now: Time) -> Checked<bool> {
        let mut has_moved = false;
        for iteration in 0..MAX_ITERATIONS {
            if self.is_detached && !self.driver.adapter.has_last_work() {
                self.driver.end(&mut self.engine, now);
                self.write(output);
                output.is_closed = true;
                return Ok(true);
            }
            if !has_moved && !self.is_woken(input, now) {
                return Ok(iteration > 0);
            }
            has_moved = if self.is_detached { self.serve_adapter(now) } else { self.turn(input, now) };
            if !self.is_detached {
                self.write(output);
            }
        }
        Err(violated("service", format!("a connection with {} keeps running while no time passes", A::NAME)))
    }

    fn next_timeout(&self) -> Option<Time> {
        self.driver.adapter.poll_timeout()
    }

    fn take_errors(&mut self) -> Vec<String> {
        std::mem::take(&mut self.errors)
    }
}
