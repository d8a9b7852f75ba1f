//! A client of MQTT 3.1.1 and 5 with a clean session.

use super::wire::{Input, Socket, sized};
use super::{Client, Refusal};
use crate::addresses::topic_of;
use crate::model::{Address, Body, Content, Delivery, Octets, Value};

const CONNECT: u8 = 1;
const CONNACK: u8 = 2;
const PUBLISH: u8 = 3;
const PUBACK: u8 = 4;
const PUBREC: u8 = 5;
const PUBREL: u8 = 6;
const PUBCOMP: u8 = 7;
const SUBSCRIBE: u8 = 8;
const SUBACK: u8 = 9;
const PINGREQ: u8 = 12;
const PINGRESP: u8 = 13;
const PACKET_ID: &[u8] = &[0, 1];
const PAYLOAD_FORMAT: u8 = 1;
const MESSAGE_EXPIRY: u8 = 2;
const CONTENT_TYPE: u8 = 3;
const RESPONSE_TOPIC: u8 = 8;
const CORRELATION_DATA: u8 = 9;
const USER_PROPERTY: u8 = 38;

pub struct Connection {
    socket: Socket,
    level: u8,
}

/// Bytes after their length as a Variable Byte Integer.
fn with_length(bytes: &[u8]) -> Vec<u8> {
    let (mut length, mut digits) = (bytes.len(), Vec::new());
    while length >= 0x80 {
        digits.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&digits[..], &[length as u8], bytes].concat()
}

fn read_length(mut next: impl FnMut() -> u8) -> usize {
    let mut length = 0;
    for shift in [0, 7, 14, 21] {
        let digit = next();
        length |= usize::from(digit & 0x7f) << shift;
        if digit < 0x80 {
            assert!(digit != 0 || shift == 0, "a length has as few bytes as possible");
            return length;
        }
    }
    panic!("a length has at most four bytes")
}

/// A receiver may treat control characters and non-characters as a malformed packet. MQTT 5, clause 1.5.4.
fn read_string(input: &mut Input<'_>) -> String {
    let text = input.string(2);
    let is_disallowed = |it: char| {
        it.is_control() || matches!(u32::from(it), 0xfdd0..=0xfdef) || u32::from(it) & 0xfffe == 0xfffe
    };
    assert!(!text.contains(is_disallowed), "{text:?} has a disallowed character");
    text
}

fn read_topic(input: &mut Input<'_>) -> String {
    let topic = read_string(input);
    assert!(!topic.is_empty() && !topic.contains(['+', '#']), "{topic:?} is not a topic name");
    topic
}

impl Connection {
    pub fn open(socket: Socket, level: u8) -> Connection {
        const CLEAN_START_WITH_LOGIN: u8 = 0xc2;
        let mut this = Connection { socket, level };
        let (flags, guest) = ([level, CLEAN_START_WITH_LOGIN, 0, 0], sized(2, "guest"));
        this.write(CONNECT << 4, &[b"\0\x04MQTT", &flags, &this.properties(&[]), &[0, 0], &guest, &guest]);
        assert_eq!(this.expect(CONNACK).unwrap().1[1], 0);
        this
    }

    fn properties(&self, encoded: &[u8]) -> Vec<u8> {
        if self.level == 5 { with_length(encoded) } else { Vec::new() }
    }

    fn write(&mut self, first: u8, parts: &[&[u8]]) {
        self.socket.write(&[vec![first], with_length(&parts.concat())].concat());
    }

    /// Returns the flags and the rest of the next packet, or an error if it has another type.
    fn expect(&mut self, kind: u8) -> Result<(u8, Vec<u8>), Refusal> {
        let first = self.socket.read(1)?[0];
        let length = read_length(|| self.socket.read(1).unwrap()[0]);
        let rest = self.socket.read(length)?;
        if first >> 4 == kind { Ok((first & 15, rest)) } else { Err(rest.escape_ascii().to_string()) }
    }

    fn expect_success(&mut self, kind: u8) -> Result<(), Refusal> {
        let (_, rest) = self.expect(kind)?;
        if rest.get(2).is_none_or(|reason| *reason < 0x80) {
            Ok(())
        } else {
            Err(rest.escape_ascii().to_string())
        }
    }
}

impl Client for Connection {
    fn subscribe(&mut self, name: &str) {
        self.write(
            SUBSCRIBE << 4 | 2,
            &[PACKET_ID, &self.properties(&[]), &sized(2, format!("{name}/#")), &[1]],
        );
        assert_eq!(self.expect(SUBACK).unwrap().1.last(), Some(&1));
    }

    fn send(&mut self, to: &Address, reply_to: Option<&Address>, content: Content) -> Result<(), Refusal> {
        let topic = match to {
            Address::TopicKey(key) => sized(2, topic_of(key).unwrap()),
            Address::Text(topic) => sized(2, topic),
            _ => unreachable!(),
        };
        let mut properties = Vec::new();
        let mut put = |id, bytes: Vec<u8>| properties.extend([vec![id], bytes].concat());
        for (name, value) in &content.properties {
            match *name {
                "payload-format-indicator" => put(PAYLOAD_FORMAT, value.octets().to_vec()),
                "message-expiry-interval" => put(MESSAGE_EXPIRY, value.octets().to_vec()),
                "content-type" => put(CONTENT_TYPE, sized(2, value.octets())),
                "correlation-id" => put(CORRELATION_DATA, sized(2, value.octets())),
                _ => {}
            }
        }
        if let Some(Address::Text(topic)) = reply_to {
            put(RESPONSE_TOPIC, sized(2, topic));
        }
        for (name, value) in &content.headers {
            put(USER_PROPERTY, [sized(2, name.octets()), sized(2, value.octets())].concat());
        }
        let Body::Bytes(payload) = &content.body else { unreachable!() };
        let qos = if let Some(Value::Long(qos)) = content.property("qos") { *qos as u8 } else { 1 };
        let id = if qos == 0 { &[] } else { PACKET_ID };
        self.write(PUBLISH << 4 | qos << 1, &[&topic, id, &self.properties(&properties), &payload.0]);
        match qos {
            // A refusal would close the connection before the response.
            0 => {
                self.write(PINGREQ << 4, &[]);
                self.expect_success(PINGRESP)
            }
            1 => self.expect_success(PUBACK),
            _ => {
                self.expect_success(PUBREC)?;
                self.write(PUBREL << 4 | 2, &[PACKET_ID]);
                self.expect_success(PUBCOMP)
            }
        }
    }

    fn receive(&mut self) -> Delivery {
        let (flags, packet) = self.expect(PUBLISH).unwrap();
        let mut input = Input(&packet);
        read_topic(&mut input);
        assert!(flags == 0 || flags == 2 && input.number(2) != 0, "the flags and the packet id");
        let length = if self.level == 5 { read_length(|| input.byte()) } else { 0 };
        let (properties, payload) = (Input(input.take(length)), input.0);
        let (mut correlation_id, mut reply_to) = (None, None);
        let mut ids = properties.all(|input| {
            let id = input.byte();
            match id {
                PAYLOAD_FORMAT => {
                    assert!(input.byte() <= u8::from(str::from_utf8(payload).is_ok()), "the payload format")
                }
                MESSAGE_EXPIRY => _ = input.take(4),
                CONTENT_TYPE => _ = read_string(input),
                RESPONSE_TOPIC => reply_to = Some(Address::Text(read_topic(input))),
                CORRELATION_DATA => correlation_id = Some(Value::bytes(input.sized(2))),
                USER_PROPERTY => _ = (read_string(input), read_string(input)),
                _ => panic!("unexpected property {id}"),
            }
            id
        });
        ids.sort_unstable();
        assert!(
            ids.array_windows().all(|[one, next]| one != next || *one == USER_PROPERTY),
            "a property is repeated"
        );
        Delivery {
            correlation_id,
            reply_to,
            body: Body::Bytes(Octets(payload.to_vec())),
            deviations: Vec::new(),
        }
    }
}
