//! An MQTT 5 client. Publishes with QoS 1 are its confirmed ones, and it consumes only from its stored session.

use super::protocol::{Codec, Command, DELAY_HEADER, Event, HEARTBEAT_SECONDS, ID_HEADER};
use crate::model::{Message, Outcome};
use crate::plan::{Profile, User};
use crate::report::{Checked, violation};
use crate::settings::KEY_HEADER;
use std::collections::BTreeMap;

const CONNECT: u8 = 0x10;
const CONNACK: u8 = 0x20;
const PUBLISH: u8 = 0x30;
const PUBACK: u8 = 0x40;
const SUBSCRIBE: u8 = 0x82;
const SUBACK: u8 = 0x90;
const PINGREQ: u8 = 0xC0;
const PINGRESP: u8 = 0xD0;
const DISCONNECT: u8 = 0xE0;
/// The flags of a PUBLISH.
const QOS_1: u8 = 0x02;
const DUP: u8 = 0x08;
/// The flags of a CONNECT.
const WITH_LOGIN: u8 = 0xC0;
const CLEAN_START: u8 = 0x02;
/// The identifiers of properties.
const SESSION_EXPIRY: u8 = 0x11;
const USER_PROPERTY: u8 = 0x26;
/// The reason code for a message that has reached no queue, and the first one for an error.
const NO_SUBSCRIBERS: u8 = 0x10;
const FAILURE: u8 = 0x80;
/// The publishes that it leaves unacknowledged, which is less than the broker's Receive Maximum.
const IN_FLIGHT: usize = 100;

pub struct Mqtt {
    profile: Profile,
    id: String,
    /// The numbers of messages by their packet identifiers.
    unconfirmed: BTreeMap<u16, usize>,
    last_packet: u16,
}

fn put_text(text: &str, output: &mut Vec<u8>) {
    output.extend((text.len() as u16).to_be_bytes());
    output.extend(text.as_bytes());
}

/// Writes the parts after their total length.
fn put_counted(parts: &[&[u8]], output: &mut Vec<u8>) {
    let mut length: usize = parts.iter().map(|part| part.len()).sum();
    while length >= 0x80 {
        output.push(length as u8 | 0x80);
        length >>= 7;
    }
    output.push(length as u8);
    parts.iter().for_each(|part| output.extend_from_slice(part));
}

/// Splits what follows a length from the rest.
fn split_counted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (digits, rest) = bytes.split_at(1 + bytes.iter().take(4).position(|byte| *byte < 0x80)?);
    rest.split_at_checked(
        digits.iter().rev().fold(0, |length, digit| length << 7 | usize::from(digit & 0x7F)),
    )
}

fn write(first: u8, parts: &[&[u8]], output: &mut Vec<u8>) {
    output.push(first);
    put_counted(parts, output);
}

fn topic(key: &str) -> String {
    key.replace('.', "/").replace('*', "+")
}

fn delivery(flags: u8, packet: &[u8]) -> Option<Event> {
    let (length, rest) = packet.split_first_chunk()?;
    let (topic, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
    str::from_utf8(topic).ok().filter(|topic| !topic.is_empty() && !topic.contains(['+', '#']))?;
    let (tag, rest) = match flags & !DUP {
        0 if flags == 0 => (String::new(), rest),
        QOS_1 => rest.split_first_chunk().map(|(id, rest)| (u16::from_be_bytes(*id).to_string(), rest))?,
        _ => return None,
    };
    // A message with QoS 0 cannot be flagged.
    Some(Event::Delivered {
        consumer: 0,
        tag,
        is_flagged: flags != QOS_1,
        body: split_counted(rest)?.1.to_vec(),
    })
}

impl Mqtt {
    /// `queue` is the name of the queue of its stored session.
    pub fn new(profile: Profile, connection: usize, queue: Option<&str>) -> Mqtt {
        let id = queue.and_then(|name| name.strip_prefix("mqtt-subscription-")?.strip_suffix("qos1"));
        let id = id.map_or_else(|| connection.to_string(), str::to_owned);
        Mqtt { profile, id, unconfirmed: BTreeMap::new(), last_packet: 0 }
    }

    fn publish(&mut self, number: usize, message: &Message, key: &str, body: &[u8], output: &mut Vec<u8>) {
        let (mut head, mut properties) = (Vec::new(), Vec::new());
        put_text(&topic(key), &mut head);
        if message.is_persistent {
            self.last_packet = self.last_packet % (u16::MAX - 1) + 1;
            self.unconfirmed.insert(self.last_packet, number);
            head.extend(self.last_packet.to_be_bytes());
        }
        let delay = (message.delay > 0).then_some((DELAY_HEADER, message.delay));
        for (name, value) in [(KEY_HEADER, message.key), (ID_HEADER, message.key)].into_iter().chain(delay) {
            properties.push(USER_PROPERTY);
            put_text(name, &mut properties);
            put_text(&value.to_string(), &mut properties);
        }
        put_counted(&[&properties], &mut head);
        write(PUBLISH | if message.is_persistent { QOS_1 } else { 0 }, &[&head, body], output);
    }

    /// `None` if the packet is malformed.
    fn on_packet(&mut self, first: u8, packet: &[u8], events: &mut Vec<Event>) -> Option<()> {
        let closed = |reason: u8| Event::Closed { code: None, text: format!("reason code {reason:#x}") };
        events.push(match (first, packet) {
            (PINGRESP, []) => return Some(()),
            (CONNACK, [_, 0, ..]) => Event::Opened,
            (SUBACK, [.., 1]) => Event::Done(0),
            (CONNACK, [_, reason @ FAILURE..=u8::MAX, ..])
            | (SUBACK, [.., reason @ FAILURE..=u8::MAX])
            | (DISCONNECT, [reason, ..]) => closed(*reason),
            (PUBACK, [high, low, rest @ ..]) => {
                let numbers = vec![self.unconfirmed.remove(&u16::from_be_bytes([*high, *low]))?];
                Event::Confirmed { numbers, is_accepted: matches!(rest, [] | [0 | NO_SUBSCRIBERS, ..]) }
            }
            _ if first & 0xF0 == PUBLISH => delivery(first & 0x0F, packet)?,
            _ => return None,
        });
        Some(())
    }
}

impl Codec for Mqtt {
    fn open(&mut self, output: &mut Vec<u8>) {
        let keep_alive = if self.profile.has_heartbeats { HEARTBEAT_SECONDS } else { 0 };
        let (flags, properties): (u8, &[u8]) = match self.profile.session {
            Some(_) => (WITH_LOGIN, &[SESSION_EXPIRY, 0xFF, 0xFF, 0xFF, 0xFF]),
            None => (WITH_LOGIN | CLEAN_START, &[]),
        };
        let mut packet = Vec::new();
        put_text("MQTT", &mut packet);
        packet.extend([5, flags]);
        packet.extend(keep_alive.to_be_bytes());
        put_counted(&[properties], &mut packet);
        [&self.id, self.profile.user.name(), User::PASSWORD].iter().for_each(|it| put_text(it, &mut packet));
        write(CONNECT, &[&packet], output);
    }

    fn can_publish(&mut self, _: (&str, &str), _: &mut Vec<u8>) -> bool {
        self.unconfirmed.len() < IN_FLIGHT
    }

    fn send(&mut self, command: Command<'_>, output: &mut Vec<u8>) -> bool {
        match command {
            Command::Heartbeat => write(PINGREQ, &[], output),
            Command::Publish { number, message, route, body } => {
                self.publish(number, message, route.1, body, output);
            }
            Command::Settle { tag, outcome: Outcome::Consumed } => {
                write(PUBACK, &[&tag.parse::<u16>().unwrap_or_default().to_be_bytes()], output);
            }
            Command::Declare(queue) => {
                let mut filter = Vec::new();
                put_text(&topic(queue.pattern.as_deref().unwrap_or_default()), &mut filter);
                // An identifier that no publish has, no properties, and QoS 1.
                write(SUBSCRIBE, &[&[0xFF, 0xFF, 0], &filter, &[1]], output);
            }
            _ => return false,
        }
        true
    }

    fn receive(&mut self, input: &[u8], _: &mut Vec<u8>, events: &mut Vec<Event>) -> Checked<usize> {
        let Some((first, rest)) = input.split_first() else { return Ok(0) };
        let Some((packet, rest)) = split_counted(rest) else { return Ok(0) };
        if self.on_packet(*first, packet, events).is_none() {
            let detail = format_args!("{first:#x} {:x?}", &packet[..packet.len().min(40)]);
            return violation("content: an MQTT client cannot decode what it receives", detail);
        }
        Ok(input.len() - rest.len())
    }
}
