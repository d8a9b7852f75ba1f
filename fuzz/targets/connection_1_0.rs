//! Runs an AMQP 1.0 connection with the real driver and an engine without storage. The input selects well-formed frames
//! with arbitrary fields, arbitrary bytes and alarms. All output must be valid frames, and a client's
//! `close` must end the connection.

use super::decode_1_0::READERS;
use fairlead_adapter::Adapter;
use fairlead_amqp_1_0::codec::{Composite, Encoded, Reader, Symbols, Writer, frame};
use fairlead_amqp_1_0::connection::{Connection, ConnectionConfig, Peer};
use fairlead_amqp_1_0::spec::{self, descriptor, role};
use fairlead_driver::Driver;
use fairlead_driver::sessions::SharedSessions;
use fairlead_engine::auth::Authentication;
use fairlead_engine::{Broker, Endpoints, Settings};
use fairlead_kernel::Time;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Event, Transport};
use std::io::IoSlice;
use std::sync::Arc;

const ADDRESSES: [&str; 8] =
    ["q", "q", "/queues/q", "topic://t", "/exchanges/amq.fanout", "t::s", "/management", ""];
const CAPABILITIES: [&[&str]; 4] =
    [&[], &["topic", "shared", "global"], &["temporary-topic"], &["rabbitmq:volatile-queue"]];
/// Values for credit, windows and ranges.
const AMOUNTS: [u32; 8] = [0, 1, 2, 5, 100, 100, 1 << 31, u32::MAX];
const CHANNELS: usize = 2;
const HANDLES: usize = 4;
/// The client's counters start just before they wrap around.
const FIRST_ID: u32 = u32::MAX - 2;

/// What the client has to remember to send frames that are mostly legal.
#[derive(Clone, Copy, Default)]
struct Session {
    is_begun: bool,
    links: [Option<Link>; HANDLES],
    sent_frames: u32,
    sent_deliveries: u32,
    next_incoming_id: u32,
    last_delivery_id: u32,
}

#[derive(Clone, Copy)]
struct Link {
    role: bool,
    is_coordinator: bool,
    is_incomplete: bool,
}

struct World {
    driver: Driver<Connection>,
    engine: fairlead_engine::Connection,
    now: Time,
    unread: Vec<u8>,
    max_frame_size: usize,
    sessions: [Session; CHANNELS],
    /// The id of the transaction that was declared last.
    transaction: Vec<u8>,
}

fn bit(byte: u8, index: u8) -> bool {
    byte >> index & 1 == 1
}

fn pick<T: Copy>(choices: &[T], byte: u8) -> T {
    choices[usize::from(byte) % choices.len()]
}

impl World {
    fn new(broker: &Arc<Broker>) -> World {
        let (now, address) = (broker.clock().now(), ([127, 0, 0, 1], 1).into());
        let engine =
            broker.connect(Endpoints { peer: address, local: address, loopback: true }, now).unwrap();
        let mut tokens = 0_u64..;
        let next_token = Box::new(move || tokens.next().unwrap().to_string());
        let peer = Peer {
            connection: engine.id(),
            transport: Transport::plain(true),
            uses_sasl: true,
            is_websocket: false,
            needs_plain: false,
            nonce: 7,
            next_token,
        };
        let adapter = Connection::new(Arc::new(ConnectionConfig::new(READERS)), peer, now);
        let driver = Driver::new(adapter, SharedSessions, broker, &engine);
        World {
            driver,
            engine,
            now,
            unread: Vec::new(),
            max_frame_size: usize::MAX,
            sessions: Default::default(),
            transaction: Vec::new(),
        }
    }

    fn open(&mut self) {
        self.max_frame_size = frame::MIN_MAX_SIZE as usize;
        let init =
            spec::SaslInit { mechanism: "PLAIN", initial_response: Some(b"\0guest\0guest"), hostname: None };
        frame::write(&mut self.unread, frame::SASL, 0, &init);
        self.unread.extend(frame::AMQP_HEADER);
        self.send(
            0,
            &spec::Open { container_id: "c", max_frame_size: frame::MIN_MAX_SIZE, ..Default::default() }
                .to_bytes(),
        );
        self.pump();
        assert!(self.driver.adapter.is_open(), "the handshake succeeds");
    }

    fn send(&mut self, channel: usize, body: &[u8]) {
        let mut header = [0, 0, 0, 0, 2, frame::AMQP, 0, channel as u8];
        frame::set_size(&mut header, body.len());
        self.unread.extend(header.iter().chain(body));
    }

    /// Runs the broker until it has nothing left to do.
    fn pump(&mut self) {
        for _ in 0..100_000 {
            let World { driver, engine, now, unread, .. } = self;
            let (consumed, mut output) = (driver.handle_input(unread, engine, *now), Output::default());
            unread.drain(..consumed);
            let mut has_worked = consumed > 0;
            while let Some(event) = engine.next_urgent().or_else(|| engine.next_event()) {
                driver.handle_event(event, *now);
                driver.execute_requests(engine, *now);
                has_worked = true;
            }
            has_worked |= driver.deliver(engine, *now, &mut output, usize::MAX, &mut 0);
            engine.delivered(*now);
            has_worked |= driver.transmit(&mut output) > 0 || engine.is_filled();
            self.receive(output);
            if !has_worked {
                return;
            }
        }
        panic!("the connection never becomes idle");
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
            if rest.starts_with(b"AMQP") {
                rest = &rest[frame::AMQP_HEADER.len()..];
                continue;
            }
            let frame =
                frame::read(rest, self.max_frame_size).expect("a valid frame").expect("a whole frame");
            rest = &rest[frame.size..];
            if !frame.body.is_empty() {
                self.note(frame.channel, Reader::new(frame.body).encoded().expect("a valid performative"));
            }
        }
    }

    fn note(&mut self, channel: u16, performative: Encoded<'_>) {
        let session = &mut self.sessions[usize::from(channel) % CHANNELS];
        if let Ok(begin) = performative.decode::<spec::Begin>() {
            session.next_incoming_id = begin.next_outgoing_id;
        } else if let Ok(transfer) = performative.decode::<spec::Transfer>() {
            session.next_incoming_id = session.next_incoming_id.wrapping_add(1);
            session.last_delivery_id = transfer.delivery_id.unwrap_or(session.last_delivery_id);
        } else if let Ok(spec::Disposition { state: Some(state), .. }) = performative.decode()
            && let Ok(declared) = state.decode::<spec::Declared>()
        {
            self.transaction = declared.txn_id.to_vec();
        }
    }

    /// The next frame for a link, or the `begin` or `attach` that has to precede it.
    fn next_frame(&mut self, channel: usize, handle: u32, [kind, a, b]: [u8; 3]) -> Vec<u8> {
        let session = &mut self.sessions[channel];
        if !std::mem::replace(&mut session.is_begun, true) {
            return spec::Begin {
                next_outgoing_id: FIRST_ID,
                incoming_window: pick(&AMOUNTS, a),
                outgoing_window: 100,
                ..Default::default()
            }
            .to_bytes();
        }
        let slot = &mut session.links[handle as usize];
        let Some(link) = *slot else {
            let link = slot.insert(Link {
                role: handle % 2 == 1,
                is_coordinator: handle == 2 && bit(kind, 0),
                is_incomplete: false,
            });
            return attach(*link, channel, handle, [kind, a, b]);
        };
        match kind {
            0..3 => {
                *session = Session::default();
                spec::End::default().to_bytes()
            }
            3..24 => {
                *slot = None;
                spec::Detach { handle, closed: bit(a, 0), error: None }.to_bytes()
            }
            32.. if link.role == role::SENDER => session.transfer(handle, &self.transaction, a, b),
            128.. => session.disposition(&self.transaction, a, b),
            _ => session.flow(handle, a, b),
        }
    }
}

impl Session {
    fn flow(&self, handle: u32, a: u8, b: u8) -> Vec<u8> {
        spec::Flow {
            next_incoming_id: Some(self.next_incoming_id),
            incoming_window: pick(&AMOUNTS, a),
            next_outgoing_id: FIRST_ID.wrapping_add(self.sent_frames),
            outgoing_window: 100,
            handle: Some(handle),
            delivery_count: bit(b, 0).then_some(u32::from(b >> 5)),
            link_credit: Some(pick(&AMOUNTS, a >> 3)),
            drain: bit(b, 1) && bit(b, 2),
            echo: bit(b, 3),
            ..Default::default()
        }
        .to_bytes()
    }

    fn disposition(&self, txn_id: &[u8], a: u8, b: u8) -> Vec<u8> {
        let mut state = match a % 4 {
            0 => spec::Accepted {}.to_bytes(),
            1 => spec::Released {}.to_bytes(),
            2 => spec::Rejected::default().to_bytes(),
            _ => spec::Modified {
                delivery_failed: Some(bit(a, 2)),
                undeliverable_here: Some(bit(a, 3)),
                message_annotations: bit(a, 4).then_some(Encoded(b"\xc1\x07\x02\xa3\x03x-a\x41")),
            }
            .to_bytes(),
        };
        if bit(a, 5) && !txn_id.is_empty() {
            state = spec::TransactionalState { txn_id, outcome: Some(Encoded(&state)) }.to_bytes();
        }
        let (first, last) =
            (self.last_delivery_id.wrapping_sub(u32::from(b % 8)), Some(self.last_delivery_id));
        spec::Disposition {
            role: role::RECEIVER,
            first,
            last,
            settled: a < 192,
            state: Some(Encoded(&state)),
            batchable: false,
        }
        .to_bytes()
    }

    fn transfer(&mut self, handle: u32, txn_id: &[u8], a: u8, b: u8) -> Vec<u8> {
        let link = self.links[handle as usize].as_mut().unwrap();
        let state = spec::TransactionalState { txn_id, outcome: None }.to_bytes();
        let (is_first, is_plain) = (!link.is_incomplete, !link.is_coordinator);
        let transfer = spec::Transfer {
            handle,
            delivery_id: is_first.then_some(FIRST_ID.wrapping_add(self.sent_deliveries)),
            delivery_tag: Some(b"t"),
            message_format: Some(0),
            settled: Some(a % 4 == 1 && is_plain),
            more: a >= 208,
            aborted: a >= 248,
            state: (bit(a, 2) && is_plain && !txn_id.is_empty()).then_some(Encoded(&state)),
            ..Default::default()
        };
        link.is_incomplete = transfer.more && !transfer.aborted;
        self.sent_frames += 1;
        self.sent_deliveries += u32::from(is_first);
        Writer::collect(|writer| {
            writer.composite(&transfer);
            if is_first && is_plain {
                let (to, subject) = (Some(pick(&ADDRESSES, b)), Some(pick(&["GET", "PUT", "DELETE"], a)));
                writer.composite(&spec::Properties {
                    to,
                    subject,
                    reply_to: Some("$me"),
                    ..Default::default()
                });
                writer.descriptor(descriptor::AMQP_VALUE);
                if bit(b, 3) { writer.null() } else { writer.binary(&vec![0; pick(&[1, 600, 5000], b >> 4)]) }
            } else if is_first {
                writer.descriptor(descriptor::AMQP_VALUE);
                if bit(b, 0) {
                    writer.composite(&spec::Declare::default())
                } else {
                    writer.composite(&spec::Discharge { txn_id, fail: Some(bit(b, 1)) })
                }
            }
        })
    }
}

fn attach(link: Link, channel: usize, handle: u32, [kind, a, b]: [u8; 3]) -> Vec<u8> {
    let address = Some(pick(&ADDRESSES, a)).filter(|address| !address.is_empty());
    let (dynamic, durable) = (address.is_none() && bit(a, 3), u32::from(bit(a, 4)));
    let capabilities = Symbols::Listed(if bit(a, 5) { pick(&CAPABILITIES, a >> 6) } else { &[] });
    let distribution_mode = (b >= 224).then_some("copy");
    let source =
        spec::Source { address, dynamic, durable, capabilities, distribution_mode, ..Default::default() }
            .to_bytes();
    let target = if link.is_coordinator {
        spec::Coordinator::default().to_bytes()
    } else {
        spec::Target { address, dynamic, capabilities, ..Default::default() }.to_bytes()
    };
    spec::Attach {
        name: &format!("s|{}", if kind < 16 { 0 } else { channel as u32 * 2 + handle / 2 }),
        handle,
        role: link.role,
        snd_settle_mode: if link.role == role::SENDER { spec::sender_settle_mode::MIXED } else { b % 3 },
        rcv_settle_mode: u8::from(bit(b, 2) && bit(b, 3)),
        source: (kind < 240).then_some(Encoded(&source)),
        target: Some(Encoded(&target)),
        initial_delivery_count: Some(FIRST_ID),
        ..Default::default()
    }
    .to_bytes()
}

/// Each step has four bytes: its kind and link, and three that select the fields.
pub fn run(mut data: &[u8]) {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    let broker = Broker::new(Settings { authentication, ..Settings::default() }, READERS).unwrap();
    let mut world = World::new(&broker);
    if let [0, handshake @ ..] = data {
        world.unread.extend(handshake);
        return world.pump();
    }
    world.open();
    while let Some(&[step, kind, a, b]) = data.split_off(..4) {
        let (channel, handle) = (usize::from(bit(step, 2)), u32::from(step) % HANDLES as u32);
        match step {
            255 => {
                world.send(usize::from(a) % CHANNELS, data.split_off(..usize::from(kind)).unwrap_or_default())
            }
            254 => world.driver.handle_event(Event::Blocked { reason: "alarm" }, world.now),
            248.. => world.driver.handle_event(Event::Unblocked, world.now),
            _ => {
                let mut body = world.next_frame(channel, handle, [kind, a, b]);
                if step == 247
                    && let Some(byte) = body.get_mut(usize::from(a % 64))
                {
                    *byte = b;
                }
                world.send(channel, &body);
            }
        }
        // Otherwise the next frame arrives in the same read.
        if bit(step, 3) || bit(step, 4) {
            world.pump();
        }
    }
    world.driver.handle_event(Event::Unblocked, world.now);
    world.send(0, &spec::Close::default().to_bytes());
    world.pump();
    assert!(world.driver.adapter.is_closed(), "a close ends the connection");
}
