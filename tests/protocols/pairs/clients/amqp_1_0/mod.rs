//! An AMQP 1.0 client with one session, which has at most one receiver and sends at most one message.

pub mod codec;
mod sections;

use super::wire::{Input, Socket, number};
use super::{Client, Refusal};
use crate::addresses::escaped;
use crate::model::Value::{self, List, Null};
use crate::model::{Address, Content, Delivery};
use codec::{decode, described, encode};

const OPEN: u8 = 0x10;
const BEGIN: u8 = 0x11;
const ATTACH: u8 = 0x12;
const FLOW: u8 = 0x13;
const TRANSFER: u8 = 0x14;
const DISPOSITION: u8 = 0x15;
const DETACH: u8 = 0x16;
const ACCEPTED: u8 = 0x24;
const SOURCE: u8 = 0x28;
const TARGET: u8 = 0x29;
const SASL_MECHANISMS: u8 = 0x40;
const SASL_INIT: u8 = 0x41;
const SASL_OUTCOME: u8 = 0x44;
const RECEIVER_HANDLE: usize = 0;
const SENDER_HANDLE: usize = 1;
/// The session's windows, in frames. No message has so many.
const WINDOW: usize = 100_000;

pub struct Connection {
    socket: Socket,
    frame_size: usize,
}

fn uint(value: usize) -> Value {
    Value::raw(0x70, number(4, value))
}

fn boolean(value: bool) -> Value {
    Value::raw(if value { 0x41 } else { 0x42 }, [])
}

/// A list with the fields at these positions, and nulls between them.
fn fields<const N: usize>(present: [(usize, Value); N]) -> Value {
    let mut values = Vec::new();
    for (position, value) in present {
        values.resize(position, Null);
        values.push(value);
    }
    List(values)
}

impl Connection {
    pub fn open(mut socket: Socket, frame_size: usize) -> Connection {
        const PROTOCOL_HEADER: &[u8] = b"AMQP\0\x01\0\0";
        const SASL_HEADER: &[u8] = b"AMQP\x03\x01\0\0";
        socket.write(SASL_HEADER);
        assert_eq!(socket.read(8).unwrap(), SASL_HEADER);
        let mut this = Connection { socket, frame_size };
        this.expect(SASL_MECHANISMS).unwrap();
        this.write(SASL_INIT, List(vec![Value::symbol("PLAIN"), Value::bytes("\0guest\0guest")]), &[]);
        this.expect(SASL_OUTCOME).unwrap();
        this.socket.write(PROTOCOL_HEADER);
        this.write(OPEN, List(vec![Value::text("pairs"), Null, uint(frame_size)]), &[]);
        this.write(BEGIN, List(vec![Null, uint(0), uint(WINDOW), uint(WINDOW)]), &[]);
        assert_eq!(this.socket.read(8).unwrap(), PROTOCOL_HEADER);
        this.expect(BEGIN).unwrap();
        this
    }

    fn write(&mut self, performative: u8, fields: Value, payload: &[u8]) {
        let (kind, body) = (u8::from(performative == SASL_INIT), encode(&described(performative, fields)));
        self.socket.write(
            &[&number(4, 8 + body.len() + payload.len())[..], &[2, kind, 0, 0], &body, payload].concat(),
        );
    }

    /// Returns the fields and the payload. Skips other performatives, unless they end a link, session or connection.
    fn expect(&mut self, performative: u8) -> Result<(Vec<Value>, Vec<u8>), Refusal> {
        loop {
            let head = self.socket.read(8)?;
            let size = Input(&head).number(4);
            assert!(size <= self.frame_size, "a frame has {size} bytes");
            let body = self.socket.read(size - 8)?;
            let mut input = Input(&body);
            let Value::Described(found, fields) = decode(&mut input) else {
                panic!("expected a performative")
            };
            match *fields {
                List(fields) if found == performative => return Ok((fields, input.0.to_vec())),
                _ if found >= DETACH => return Err(body.escape_ascii().to_string()),
                _ => {}
            }
        }
    }

    /// Attaches a receiver of settled messages. Returns the address of its source.
    fn attach_receiver(&mut self, source: Value) -> String {
        let (name, settled) = (Value::text("receiver"), Value::raw(0x50, [1]));
        let (source, target) = (described(SOURCE, source), described(TARGET, fields([])));
        self.write(
            ATTACH,
            List(vec![name, uint(RECEIVER_HANDLE), boolean(true), settled, Null, source, target]),
            &[],
        );
        let (attach, _) = self.expect(ATTACH).unwrap();
        self.write(FLOW, List([0, WINDOW, 0, WINDOW, RECEIVER_HANDLE, 0, 1].map(uint).to_vec()), &[]);
        let Value::Described(SOURCE, source) = &attach[5] else { panic!("{:?}", self.expect(DETACH)) };
        let List(source) = &**source else { panic!("a source is a list") };
        source[0].string()
    }
}

impl Client for Connection {
    fn subscribe(&mut self, name: &str) {
        self.attach_receiver(fields([(0, Value::text(format!("/queues/{name}")))]));
    }

    fn private_address(&mut self, is_volatile: bool) -> Address {
        let capability =
            Value::symbol(if is_volatile { "rabbitmq:volatile-queue" } else { "temporary-queue" });
        Address::Text(self.attach_receiver(fields([
            (2, Value::symbol("link-detach")),
            (4, boolean(true)),
            (10, capability),
        ])))
    }

    fn send(&mut self, to: &Address, reply_to: Option<&Address>, content: Content) -> Result<(), Refusal> {
        let target = match to {
            Address::Text(address) => fields([(0, Value::text(address))]),
            Address::JmsTopic(name) => fields([(0, Value::text(name)), (6, Value::symbol("topic"))]),
            Address::TopicKey(key) => fields([(0, Value::text(format!("/topic/{}", escaped(key, false))))]),
            Address::Route(_) => unreachable!(),
        };
        let (source, target) = (described(SOURCE, fields([])), described(TARGET, target));
        let (name, handle) = (Value::text("sender"), uint(SENDER_HANDLE));
        self.write(
            ATTACH,
            fields([(0, name), (1, handle), (2, boolean(false)), (5, source), (6, target), (9, uint(0))]),
            &[],
        );
        self.expect(FLOW)?;
        let message = sections::encode_message(reply_to, content);
        let mut chunks = message.chunks(30_000).peekable();
        while let Some(chunk) = chunks.next() {
            let (tag, more) = (Value::bytes("t"), boolean(chunks.peek().is_some()));
            self.write(
                TRANSFER,
                List(vec![uint(SENDER_HANDLE), uint(0), tag, uint(0), boolean(false), more]),
                chunk,
            );
        }
        match &self.expect(DISPOSITION)?.0[4] {
            Value::Described(ACCEPTED, _) => Ok(()),
            outcome => Err(format!("{outcome:?}")),
        }
    }

    fn receive(&mut self) -> Delivery {
        let mut message = Vec::new();
        loop {
            let (transfer, payload) = self.expect(TRANSFER).unwrap();
            message.extend(payload);
            if transfer.get(5) != Some(&boolean(true)) {
                return sections::decode_message(&message);
            }
        }
    }
}
