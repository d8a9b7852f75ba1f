//! An AMQP 0-10 client with one session, which waits for the completion of each command.

pub mod codec;

use super::wire::{Input, Socket, distinct_map, number, sized};
use super::{Client, Refusal};
use crate::model::{Address, Body, Content, Delivery, Octets, REPLY_TO_TOPIC, Route, TOPICS, Value};
use codec::{DELIVERY_PROPERTIES, MESSAGE_PROPERTIES, REPLY_TO, decode_struct, encode_struct};

const CONTROL: u8 = 0;
const COMMAND: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
const FRAME_HEADER: usize = 12;
const CONNECTION_CLOSE: [u8; 2] = [1, 11];
const SESSION_COMPLETED: [u8; 2] = [2, 10];
const EXECUTION_EXCEPTION: [u8; 2] = [3, 3];
const TRANSFER: [u8; 2] = [4, 1];
/// The values of `accept-mode` and `acquire-mode`.
const NONE_AND_PRE_ACQUIRED: &[u8] = &[1, 0];
const STRUCTURED_BODIES: [(u8, &str); 2] = [(0xa8, "amqp/map"), (0xa9, "amqp/list")];

/// The types and payloads of the segments of one control or command.
type Assembly = Vec<(u8, Vec<u8>)>;

pub struct Connection {
    socket: Socket,
    frame_size: usize,
    next_command: usize,
}

impl Connection {
    pub fn open(mut socket: Socket, frame_size: usize) -> Connection {
        const PROTOCOL_HEADER: &[u8] = b"AMQP\x01\x01\0\x0a";
        socket.write(PROTOCOL_HEADER);
        assert_eq!(socket.read(8).unwrap(), PROTOCOL_HEADER);
        let session = socket.local_address();
        let mut this = Connection { socket, frame_size: 65_535, next_command: 0 };
        this.expect([1, 1]).unwrap();
        this.control(&[&[1, 2, 0b1110, 0], b"\x05PLAIN", &sized(4, "\0guest\0guest"), b"\x05en_US"]);
        this.expect([1, 5]).unwrap();
        this.control(&[&[1, 6, 0b11, 0, 0, 1], &number(2, frame_size)]);
        this.frame_size = frame_size;
        this.control(&[&[1, 7, 1, 0], b"\x01/"]);
        this.expect([1, 8]).unwrap();
        this.control(&[&[2, 1, 1, 0], &sized(2, session)]);
        this.expect([2, 2]).unwrap();
        this.control(&[&[2, 7, 0b11, 0], &[0; 12]]);
        this
    }

    fn write(&mut self, assembly: &Assembly) {
        let mut bytes = Vec::new();
        for (index, (kind, payload)) in assembly.iter().enumerate() {
            let segment_flags = u8::from(index == 0) << 3 | u8::from(index + 1 == assembly.len()) << 2;
            let room = self.frame_size - FRAME_HEADER;
            for start in (0..payload.len().max(1)).step_by(room) {
                let end = payload.len().min(start + room);
                bytes.extend([
                    segment_flags | u8::from(start == 0) << 1 | u8::from(end == payload.len()),
                    *kind,
                ]);
                bytes.extend(number(2, FRAME_HEADER + end - start));
                bytes.extend([0, u8::from(*kind != CONTROL), 0, 0, 0, 0, 0, 0]);
                bytes.extend(&payload[start..end]);
            }
        }
        self.socket.write(&bytes);
    }

    fn control(&mut self, parts: &[&[u8]]) {
        self.write(&vec![(CONTROL, parts.concat())]);
    }

    /// Sends a command whose first fields are all present, and waits until it is complete.
    fn command(&mut self, code: [u8; 2], fields: (u8, &[&[u8]]), content: Assembly) -> Result<(), Refusal> {
        const SYNC: [u8; 2] = [1, 1];
        let command = [&code[..], &SYNC, &[(1 << fields.0) - 1, 0], &fields.1.concat()].concat();
        self.write(&[vec![(COMMAND, command)], content].concat());
        let id = number(4, self.next_command);
        self.next_command += 1;
        while !self.expect(SESSION_COMPLETED)?[0].1.ends_with(&id) {}
        Ok(())
    }

    fn read(&mut self) -> Result<Assembly, Refusal> {
        let (mut assembly, mut is_segment_complete) = (Assembly::new(), true);
        loop {
            let head = self.socket.read(FRAME_HEADER)?;
            let (flags, kind, size) = (head[0], head[1], Input(&head[2..]).number(2));
            assert!(size <= self.frame_size, "a frame has {size} bytes");
            assert_eq!(flags & 2 != 0, is_segment_complete, "only the first frame of a segment is marked");
            if is_segment_complete {
                assembly.push((kind, Vec::new()));
            }
            assert_eq!(flags & 8 != 0, assembly.len() == 1, "only the first segment is marked");
            let segment = assembly.last_mut().unwrap();
            assert_eq!(segment.0, kind);
            segment.1.extend(self.socket.read(size - FRAME_HEADER)?);
            is_segment_complete = flags & 1 != 0;
            if is_segment_complete && flags & 4 != 0 {
                return Ok(assembly);
            }
        }
    }

    /// Skips other controls and commands, unless they report an error.
    fn expect(&mut self, code: [u8; 2]) -> Result<Assembly, Refusal> {
        loop {
            let assembly = self.read()?;
            match assembly[0].1.first_chunk() {
                Some(found) if *found == code => return Ok(assembly),
                Some(&(CONNECTION_CLOSE | EXECUTION_EXCEPTION)) => {
                    return Err(assembly[0].1.escape_ascii().to_string());
                }
                _ => {}
            }
        }
    }
}

/// Decodes a header segment into one map of all its fields.
fn decode_header(segment: &[u8]) -> Value {
    let structs = Input(segment).all(|input| {
        let mut fields = Input(input.sized(4));
        match fields.take(2) {
            [4, 1] => decode_struct(DELIVERY_PROPERTIES, fields),
            [4, 3] => decode_struct(MESSAGE_PROPERTIES, fields),
            code => panic!("unknown struct {code:?}"),
        }
    });
    let header = distinct_map(structs.concat());
    assert!(header.get("priority").is_none_or(|priority| priority.octets()[0] <= 9), "a defined priority");
    assert!(
        header.get("delivery-mode").is_none_or(|mode| matches!(mode.octets(), [1 | 2])),
        "a defined delivery mode"
    );
    header
}

impl Client for Connection {
    fn subscribe(&mut self, name: &str) {
        self.command([4, 7], (4, &[&sized(1, name), b"\x01s", NONE_AND_PRE_ACQUIRED]), Vec::new()).unwrap();
        for unit in [0, 1] {
            self.command([4, 10], (3, &[b"\x01s", &[unit], &[0xff; 4]]), Vec::new()).unwrap();
        }
    }

    fn send(
        &mut self,
        to: &Address,
        reply_to: Option<&Address>,
        mut content: Content,
    ) -> Result<(), Refusal> {
        let (exchange, key) = match to {
            Address::TopicKey(key) => (TOPICS, key),
            Address::Route(route) => (&*route.exchange, &route.key),
            _ => unreachable!(),
        };
        content.set("routing-key", Value::text(key));
        match reply_to {
            Some(Address::Route(route)) => content.set(
                "reply-to",
                Value::bytes([vec![0b11, 0], sized(1, &route.exchange), sized(1, &route.key)].concat()),
            ),
            Some(Address::TopicKey(key)) => {
                content.headers.push((Value::text(REPLY_TO_TOPIC), Value::text(key)))
            }
            _ => {}
        }
        if !content.headers.is_empty() {
            content.set("application-headers", Value::Map(content.headers.clone()));
        }
        let body = match content.body.clone() {
            Body::Bytes(bytes) => Some(bytes.0),
            Body::Structured(value) => {
                let (code, bytes) = codec::encode(&value);
                content.set(
                    "content-type",
                    Value::text(STRUCTURED_BODIES.iter().find(|it| it.0 == code).unwrap().1),
                );
                Some(bytes)
            }
            _ => None,
        };
        let header = [([4, 1], DELIVERY_PROPERTIES), ([4, 3], MESSAGE_PROPERTIES)]
            .map(|(code, fields)| sized(4, [code.to_vec(), encode_struct(fields, &content)].concat()));
        let segments = [(HEADER, header.concat())].into_iter().chain(body.map(|body| (BODY, body)));
        self.command(TRANSFER, (3, &[&sized(1, exchange), NONE_AND_PRE_ACQUIRED]), segments.collect())
    }

    fn receive(&mut self) -> Delivery {
        let assembly = self.expect(TRANSFER).unwrap();
        let (header, body) = match &assembly[..] {
            [(COMMAND, _), (HEADER, header)] => (decode_header(header), None),
            [(COMMAND, _), (HEADER, header), (BODY, body)] => (decode_header(header), Some(body)),
            _ => panic!("a transfer has a command, a header and at most one body"),
        };
        if let Some(length) = header.get("content-length") {
            assert_eq!(Input(length.octets()).number(8), body.map_or(0, Vec::len), "the content length");
        }
        let content_type = header.get("content-type").map(Value::string);
        let body = match (body, STRUCTURED_BODIES.iter().find(|it| Some(it.1) == content_type.as_deref())) {
            (None, _) => Body::Missing,
            (Some(body), None) => Body::Bytes(Octets(body.clone())),
            (Some(body), Some((code, _))) => {
                let mut input = Input(body);
                let value = codec::decode(*code, &mut input);
                input.end();
                Body::Structured(value)
            }
        };
        let route = header.get("reply-to").map(|fields| {
            let fields = Value::Map(decode_struct(REPLY_TO, Input(fields.octets())));
            let field = |name| fields.get(name).map(Value::string).unwrap_or_default();
            Address::Route(Route { exchange: field("exchange"), key: field("routing-key") })
        });
        let topic =
            || Some(Address::TopicKey(header.get("application-headers")?.get(REPLY_TO_TOPIC)?.string()));
        let correlation_id = header.get("correlation-id").cloned();
        Delivery { correlation_id, reply_to: route.or_else(topic), body, deviations: Vec::new() }
    }
}
