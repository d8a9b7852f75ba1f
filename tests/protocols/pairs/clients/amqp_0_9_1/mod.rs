//! An AMQP 0-9-1 client with one channel, which confirms publishes.

mod codec;
mod topology;

pub use topology::Topology;

use super::amqp_1_0::codec::encode_sections;
use super::wire::{Input, Socket, number, sized};
use super::{Client, Refusal};
use crate::model::{Address, Body, Content, Delivery, Deviation, Octets, REPLY_TO_TOPIC, TOPICS, Value};

const CONNECTION: u8 = 10;
const CHANNEL: u8 = 20;
const EXCHANGE: u8 = 40;
const QUEUE: u8 = 50;
const BASIC: u8 = 60;
const CONFIRM: u8 = 85;
const METHOD: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
/// The bytes of a frame around its payload.
const ENVELOPE: usize = 8;
const DIRECT_REPLY_TO: &str = "amq.rabbitmq.reply-to";

pub struct Connection {
    socket: Socket,
    frame_size: usize,
}

impl Connection {
    pub fn open(mut socket: Socket, frame_size: usize) -> Connection {
        socket.write(b"AMQP\0\0\x09\x01");
        let mut this = Connection { socket, frame_size };
        this.expect((CONNECTION, 10)).unwrap();
        this.method(0, (CONNECTION, 11), &[&[0; 4], b"\x05PLAIN", &sized(4, "\0guest\0guest"), b"\x05en_US"]);
        this.expect((CONNECTION, 30)).unwrap();
        this.method(0, (CONNECTION, 31), &[&[0, 1], &number(4, frame_size), &[0, 0]]);
        this.method(0, (CONNECTION, 40), &[b"\x01/\0\0"]);
        this.expect((CONNECTION, 41)).unwrap();
        this.method(1, (CHANNEL, 10), &[&[0]]);
        this.method(1, (CONFIRM, 10), &[&[1]]);
        this.expect((CHANNEL, 11)).unwrap();
        this
    }

    fn write(&mut self, kind: u8, channel: u8, payload: &[u8]) {
        self.socket.write(&[&[kind, 0, channel][..], &sized(4, payload), &[0xce]].concat());
    }

    fn method(&mut self, channel: u8, (class, id): (u8, u8), arguments: &[&[u8]]) {
        self.write(METHOD, channel, &[vec![0, class, 0, id], arguments.concat()].concat());
    }

    fn read(&mut self, kind: u8) -> Result<Vec<u8>, Refusal> {
        let head = self.socket.read(7)?;
        let mut payload = self.socket.read(Input(&head[3..]).number(4) + 1)?;
        assert_eq!((head[0], payload.pop()), (kind, Some(0xce)), "the type and the end of a frame");
        assert!(kind == HEADER || payload.len() + ENVELOPE <= self.frame_size, "a frame is too large");
        Ok(payload)
    }

    /// Returns the arguments of the next method, or an error if it is another method.
    fn expect(&mut self, (class, id): (u8, u8)) -> Result<Vec<u8>, Refusal> {
        let payload = self.read(METHOD)?;
        let arguments = payload.strip_prefix(&[0, class, 0, id]);
        arguments.map(<[u8]>::to_vec).ok_or_else(|| payload.escape_ascii().to_string())
    }

    fn content(&mut self) -> Delivery {
        let (header, mut body) = (self.read(HEADER).unwrap(), Vec::new());
        let mut input = Input(&header);
        assert_eq!(input.take(4), [0, BASIC, 0, 0]);
        let length = input.number(8);
        let properties = codec::decode_properties(input);
        while body.len() < length {
            body.extend(self.read(BODY).unwrap());
        }
        let is_binary = |name| matches!(properties.get(name), Some(Value::Bytes(_)));
        let deviations = [
            (header.len() + ENVELOPE > self.frame_size).then_some(Deviation::OversizedProperties),
            ["correlation-id", "message-id", "user-id", "app-id"]
                .into_iter()
                .any(is_binary)
                .then_some(Deviation::BinaryId),
        ];
        let topic = || Some(Address::TopicKey(properties.get("headers")?.get(REPLY_TO_TOPIC)?.string()));
        Delivery {
            correlation_id: properties.get("correlation-id").cloned(),
            reply_to: properties.get("reply-to").map(|queue| Address::Text(queue.string())).or_else(topic),
            body: Body::Bytes(Octets(body)),
            deviations: deviations.into_iter().flatten().collect(),
        }
    }
}

impl Client for Connection {
    fn subscribe(&mut self, name: &str) {
        const NO_ACK: u8 = 2;
        self.method(1, (BASIC, 20), &[&[0, 0], &sized(1, name), &[0, NO_ACK], &[0; 4]]);
        self.expect((BASIC, 21)).unwrap();
    }

    fn private_address(&mut self, _: bool) -> Address {
        self.subscribe(DIRECT_REPLY_TO);
        Address::Text(DIRECT_REPLY_TO.to_owned())
    }

    fn send(
        &mut self,
        to: &Address,
        reply_to: Option<&Address>,
        mut content: Content,
    ) -> Result<(), Refusal> {
        let (exchange, key) = match to {
            Address::TopicKey(key) => (TOPICS, key),
            Address::Text(queue) => ("", queue),
            _ => unreachable!(),
        };
        match reply_to {
            Some(Address::Text(text)) => content.set("reply-to", Value::text(text)),
            Some(Address::TopicKey(key)) => {
                content.headers.push((Value::text(REPLY_TO_TOPIC), Value::text(key)))
            }
            _ => {}
        }
        if !content.headers.is_empty() {
            content.set("headers", Value::Map(content.headers.clone()));
        }
        let body = match content.body.clone() {
            Body::Bytes(bytes) => bytes.0,
            Body::Sections(sections) => {
                content.set("type", Value::text("amqp-1.0"));
                encode_sections(&sections)
            }
            _ => unreachable!(),
        };
        self.method(1, (BASIC, 40), &[&[0, 0], &sized(1, exchange), &sized(1, key), &[0]]);
        self.write(
            HEADER,
            1,
            &[vec![0, BASIC, 0, 0], number(8, body.len()), codec::encode_properties(&content)].concat(),
        );
        body.chunks(self.frame_size - ENVELOPE).for_each(|chunk| self.write(BODY, 1, chunk));
        self.expect((BASIC, 80)).map(drop)
    }

    fn receive(&mut self) -> Delivery {
        let deliver = self.expect((BASIC, 60)).unwrap();
        let mut input = Input(&deliver);
        let (_consumer, _tag, _exchange, _key) =
            (input.string(1), input.take(9), input.string(1), input.string(1));
        input.end();
        self.content()
    }
}
