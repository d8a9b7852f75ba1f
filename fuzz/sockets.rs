//! Runs two connections of one protocol with the real driver and an engine without storage.
//!
//! Each step of the input has a kind, a length, and usually that many bytes. A closed connection is replaced by a new
//! one, so an input can resume a session or take it over.

use crate::targets::decode_1_0::READERS;
use fairlead_adapter::{Adapter, CommonSettings};
use fairlead_amqp_0_9_1::translate::names::{NameKey, Names};
use fairlead_driver::Driver;
use fairlead_driver::sessions::SharedSessions;
use fairlead_engine::auth::Authentication;
use fairlead_engine::{Broker, Connection, Endpoints, Settings};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::Event;
use fairlead_kernel::session::sasl::SaslMechanism;
use fairlead_kernel::{ConnectionId, Time};
use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;

/// What the connections of a protocol share besides the engine.
pub trait Service {
    fn start(broker: &Arc<Broker>) -> Self;
    /// Returns false if there was nothing to do.
    fn turn(&mut self, now: Time) -> bool;
}

impl Service for () {
    fn start(_: &Arc<Broker>) {}

    fn turn(&mut self, _: Time) -> bool {
        false
    }
}

/// The client's side of one connection.
pub trait Client: Default {
    type Adapter: Adapter;
    type Service: Service;

    fn adapter(
        service: &Self::Service,
        common: CommonSettings,
        connection: ConnectionId,
        names: Names,
        now: Time,
    ) -> Self::Adapter;
    /// Completes the bytes of a step to a frame.
    fn frame(&self, data: &[u8]) -> Vec<u8>;
    /// Checks the frame at the start of the broker's output, and returns its length.
    fn receive(&mut self, output: &[u8]) -> usize;
}

struct Socket<C: Client> {
    client: C,
    driver: Driver<C::Adapter>,
    engine: Connection,
    unread: Vec<u8>,
    is_lost: bool,
    is_detached: bool,
}

impl<C: Client> Socket<C> {
    fn open(broker: &Arc<Broker>, service: &C::Service, now: Time) -> Self {
        let address = ([127, 0, 0, 1], 1).into();
        let engine =
            broker.connect(Endpoints { peer: address, local: address, loopback: true }, now).unwrap();
        let common = CommonSettings {
            mechanisms: vec![SaslMechanism::Plain, SaslMechanism::Anonymous],
            allow_plain: true,
            implies_guest: true,
            message_size: 200_000,
            handshake_timeout: Duration::from_secs(10),
            unread_timeout: Duration::from_secs(60),
            readers: READERS,
        };
        let adapter =
            C::adapter(service, common, engine.id(), Names::new(NameKey([7; 16]), engine.id()), now);
        let driver = Driver::new(adapter, SharedSessions, broker, &engine);
        Socket {
            client: C::default(),
            driver,
            engine,
            unread: Vec::new(),
            is_lost: false,
            is_detached: false,
        }
    }

    /// Runs one iteration of the connection's task. Returns false if there was nothing to do.
    fn turn(&mut self, now: Time) -> bool {
        let (Socket { driver, engine, unread, .. }, mut output) = (&mut *self, Output::default());
        let consumed = if unread.is_empty() { 0 } else { driver.handle_input(unread, engine, now) };
        unread.drain(..consumed);
        let mut has_worked = consumed > 0 || driver.adapter.poll_timeout().is_some_and(|due| due <= now);
        driver.handle_timeout(engine, now);
        while let Some(event) = engine.next_urgent().or_else(|| engine.next_event()) {
            driver.handle_event(event, now);
            driver.execute_requests(engine, now);
            driver.transmit(&mut output);
            has_worked = true;
        }
        has_worked |= driver.deliver(engine, now, &mut output, usize::MAX, &mut 0);
        engine.delivered(now);
        has_worked |= driver.transmit(&mut output) > 0 || engine.is_filled();
        if !self.is_detached && (self.driver.adapter.is_closed() || (self.is_lost && !has_worked)) {
            self.driver.adapter.begin_last_work(now);
            self.unread.clear();
            (self.is_detached, has_worked) = (true, true);
        }
        self.receive(output);
        has_worked
    }

    fn receive(&mut self, mut output: Output) {
        let mut bytes = Vec::new();
        while output.pending() > 0 {
            let mut slices = [IoSlice::new(&[])];
            output.slices(&mut slices);
            bytes.extend_from_slice(&slices[0]);
            let length = slices[0].len();
            output.advance(length, 0);
        }
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            rest = &rest[self.client.receive(rest)..];
        }
    }
}

struct World<C: Client> {
    broker: Arc<Broker>,
    service: C::Service,
    now: Time,
    sockets: [Option<Socket<C>>; 2],
}

impl<C: Client> World<C> {
    /// Runs the broker until it has nothing left to do.
    fn pump(&mut self) {
        for _ in 0..100_000 {
            let mut has_worked = self.service.turn(self.now);
            for slot in &mut self.sockets {
                has_worked |= slot.as_mut().is_some_and(|socket| socket.turn(self.now));
                if let Some(mut socket) =
                    slot.take_if(|it| it.is_detached && !it.driver.adapter.has_last_work())
                {
                    socket.driver.end(&mut socket.engine, self.now);
                    has_worked = true;
                }
            }
            if !has_worked {
                return;
            }
        }
        panic!("the connections never become idle");
    }

    fn pass(&mut self, milliseconds: u64) {
        self.now = self.now.after_milliseconds(milliseconds);
        self.broker.run_due(self.now);
    }

    fn step(&mut self, kind: u8, slot: usize, length: u8, data: &mut &[u8]) {
        let socket =
            self.sockets[slot].get_or_insert_with(|| Socket::open(&self.broker, &self.service, self.now));
        let mut take = || data.split_off(..usize::from(length).min(data.len())).unwrap_or_default();
        match kind {
            0..48 => socket.unread.extend(socket.client.frame(take())),
            48..54 => socket.unread.extend(take()),
            // Enough for a frame that spans several reads.
            54 => socket.unread.append(&mut vec![b'x'; usize::from(length) << 10]),
            55..58 => socket.is_lost = true,
            58..62 => self.pass(u64::from(length).pow(3)),
            62 => socket.driver.adapter.handle_event(Event::Blocked { reason: "alarm" }, self.now),
            _ => socket.driver.adapter.handle_event(Event::Unblocked, self.now),
        }
    }
}

/// All output must be valid. After the loss of their sockets, the connections must end and hold nothing.
pub fn run<C: Client>(mut data: &[u8]) {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    let broker = Broker::new(Settings { authentication, ..Settings::default() }, READERS).unwrap();
    let mut world = World::<C> {
        now: broker.clock().now(),
        service: Service::start(&broker),
        broker,
        sockets: [None, None],
    };
    while let Some(&[step, length]) = data.split_off(..2) {
        world.step(step >> 2, usize::from(step & 1), length, &mut data);
        // Otherwise the next frame arrives in the same read.
        if step & 2 == 0 {
            world.pump();
        }
    }
    world.sockets.iter_mut().flatten().for_each(|socket| socket.is_lost = true);
    world.pump();
    world.pass(60_000);
    world.pump();
    assert!(world.sockets.iter().all(Option::is_none), "the last work of a connection ends");
    drop(world.service);
    for queue in world.broker.reports().queues() {
        assert_eq!((queue.consumers, queue.unacknowledged), (0, 0), "{} is released", queue.name);
    }
}
