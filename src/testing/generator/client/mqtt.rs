//! An MQTT client. It consumes from its stored session or from one subscription, and finishes exchanges with QoS 2 after a reconnect.

use super::Task;
use super::protocol::{Codec, Command, Event, HEARTBEAT_SECONDS};
use crate::bug::Bug;
use crate::model::{Message, Model, Outcome};
use crate::oracle::content;
use crate::plan::{Profile, Publishing, User};
use crate::report::{Checked, record, violation};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

const CONNECT: u8 = 0x10;
const CONNACK: u8 = 0x20;
const PUBLISH: u8 = 0x30;
const PUBACK: u8 = 0x40;
const PUBREC: u8 = 0x50;
const PUBREL: u8 = 0x62;
const PUBCOMP: u8 = 0x70;
const SUBSCRIBE: u8 = 0x82;
const SUBACK: u8 = 0x90;
const UNSUBSCRIBE: u8 = 0xA2;
const UNSUBACK: u8 = 0xB0;
const PINGREQ: u8 = 0xC0;
const PINGRESP: u8 = 0xD0;
const DISCONNECT: u8 = 0xE0;
/// The flags of a PUBLISH.
const RETAIN: u8 = 0x01;
const QOS_1: u8 = 0x02;
const QOS_2: u8 = 0x04;
const DUP: u8 = 0x08;
/// The flags of a CONNECT.
const WITH_LOGIN: u8 = 0xC0;
const WILL_WITH_QOS_1: u8 = 0x0C;
const WILL_RETAIN: u8 = 0x20;
const CLEAN_START: u8 = 0x02;
/// The identifiers of properties.
const MESSAGE_EXPIRY: u8 = 0x02;
const SESSION_EXPIRY: u8 = 0x11;
const WILL_DELAY: u8 = 0x18;
const RECEIVE_MAXIMUM: u8 = 0x21;
const USER_PROPERTY: u8 = 0x26;
/// The reason code for a message that has reached no queue, and the first one for an error.
const NO_SUBSCRIBERS: u8 = 0x10;
const FAILURE: u8 = 0x80;
const MALFORMED: u8 = 0x81;
const TOO_LARGE: u8 = 0x95;
const QUOTA_EXCEEDED: u8 = 0x97;
/// The publishes that it leaves unacknowledged, which is less than the broker's Receive Maximum.
const IN_FLIGHT: usize = 100;
/// It fits into the bytes that a client may send before its login.
const LARGE_WILL: usize = 7_800;
/// The connections in which a client of MQTT 3 sends one publish.
const ATTEMPTS: u32 = 4;

/// What a client keeps between the connections of its session.
#[derive(Debug, Default)]
pub struct SessionState {
    last_packet: u16,
    /// The newest connection. An older one may still get answers to what this one has given up.
    connection: usize,
    /// The connections since the last answer to a publish.
    attempts: u32,
    /// The numbers of its unfinished messages by their packet identifiers, each with the packet that it would repeat.
    sent: BTreeMap<u16, (usize, Vec<u8>)>,
    /// The identifiers of the deliveries with QoS 2 that the broker has not released.
    received: BTreeSet<u16>,
}

pub struct Mqtt {
    profile: Profile,
    connection: usize,
    id: String,
    /// Whether the broker must know its session.
    has_session: bool,
    /// Whether it has a stored session, or has subscribed for more than the retained messages.
    consumes: bool,
    /// Its topic and its body.
    will: Option<(String, Vec<u8>)>,
    has_late_will: bool,
    state: Rc<RefCell<SessionState>>,
}

fn put_text(text: &(impl AsRef<[u8]> + ?Sized), output: &mut Vec<u8>) {
    output.extend((text.as_ref().len() as u16).to_be_bytes());
    output.extend(text.as_ref());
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

fn answer(first: u8, id: u16) -> Vec<u8> {
    [[first, 2], id.to_be_bytes()].concat()
}

impl Mqtt {
    /// The CONNECT carries out some tasks, so it needs the first one.
    pub fn new(connection: usize, first: Option<&Task>, model: &mut Model) -> Mqtt {
        let victim = if let Some(Task::Tamper(queue, _)) = first { Some(*queue) } else { None };
        let waits = matches!(first, Some(Task::LeaveWill));
        let (profile, will) = (model.connections[connection].profile, model.connections[connection].will);
        let session = profile.session.map(|queue| &model.queues[queue]);
        let id = session
            .or(victim.map(|it| &model.queues[it]))
            .and_then(|it| it.queue.name.strip_prefix("mqtt-subscription-")?.strip_suffix("qos1"));
        let state = session.map(|it| Rc::clone(&it.client_state)).unwrap_or_default();
        {
            let SessionState { last_packet, connection: newest, attempts, sent, received } =
                &mut *state.borrow_mut();
            *newest = connection;
            // Repeating a publish with QoS 1 would only cause a permitted duplicate.
            sent.retain(|_, (_, packet)| !packet.is_empty() && !Bug::SentIdsForgotten.is_planted());
            // MQTT 3 refuses a publish by closing the connection, which repeating it would do again.
            *attempts = if sent.is_empty() { 0 } else { *attempts + 1 };
            sent.retain(|_, (_, packet)| !profile.is_mqtt_3 || *attempts < ATTEMPTS || packet[0] == PUBREL);
            model.connections[connection].has_published =
                sent.values().any(|(_, packet)| packet[0] != PUBREL);
            received.retain(|_| !Bug::ReceivedIdsForgotten.is_planted());
            *last_packet *= u16::from(!Bug::SentIdsForgotten.is_planted());
        }
        let will = will.map(|number| {
            let message = &model.messages[number];
            (topic(model.route(&message.address).1), content::body(number, message.size))
        });
        let will = will.or(waits.then(|| ("tomorrow".to_owned(), vec![0; LARGE_WILL])));
        let (id, has_session) = (
            id.map_or_else(|| connection.to_string(), str::to_owned),
            session.is_some_and(|it| it.is_declared && !it.may_be_gone),
        );
        Mqtt {
            profile,
            connection,
            id,
            has_session,
            consumes: profile.session.is_some(),
            will,
            has_late_will: waits,
            state,
        }
    }

    fn put_properties(&self, properties: &[u8], output: &mut Vec<u8>) {
        if !self.profile.is_mqtt_3 {
            put_counted(&[properties], output);
        }
    }

    /// Writes a packet with one filter, and an identifier that no publish has.
    fn write_filter(&self, first: u8, pattern: &str, options: &[u8], output: &mut Vec<u8>) {
        let mut packet = vec![0xFF, 0xFF];
        self.put_properties(&[], &mut packet);
        put_text(&topic(pattern), &mut packet);
        write(first, &[&packet, options], output);
    }

    fn publish(&mut self, number: usize, message: &Message, key: &str, body: &[u8], output: &mut Vec<u8>) {
        let (mut head, mut properties, state) = (Vec::new(), Vec::new(), &mut *self.state.borrow_mut());
        let qos = match self.profile.publishing {
            Publishing::Plain => 0,
            Publishing::ExactlyOnce if !message.is_retained => QOS_2,
            _ => QOS_1,
        };
        put_text(&topic(key), &mut head);
        if qos != 0 {
            state.last_packet = state.last_packet % (u16::MAX - 1) + 1;
            head.extend(state.last_packet.to_be_bytes());
        }
        let delay = (message.delay > 0).then(|| (message.delay_header(), message.delay.to_string()));
        for (name, value) in message.headers().into_iter().chain(delay) {
            properties.push(USER_PROPERTY);
            put_text(name, &mut properties);
            put_text(&value, &mut properties);
        }
        if let Some(time) = message.time_to_live {
            properties.push(MESSAGE_EXPIRY);
            properties.extend((time.div_ceil(1_000) as u32).to_be_bytes());
        }
        self.put_properties(&properties, &mut head);
        write(PUBLISH | qos | if message.is_retained { RETAIN } else { 0 }, &[&head, body], output);
        if qos != 0 {
            let repetition =
                &mut state.sent.entry(state.last_packet).insert_entry((number, Vec::new())).into_mut().1;
            if qos == QOS_2 {
                write(PUBLISH | DUP | qos, &[&head, body], repetition);
            }
        }
    }

    /// `None` if the packet is malformed. The client takes a message with QoS 2 at once, and only once.
    fn on_publish(
        &mut self,
        flags: u8,
        packet: &[u8],
        output: &mut Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Option<()> {
        let (length, mut rest) = packet.split_first_chunk()?;
        let topic = rest.split_off(..usize::from(u16::from_be_bytes(*length)))?;
        str::from_utf8(topic).ok().filter(|topic| !topic.is_empty() && !topic.contains(['+', '#']))?;
        let is_mqtt_3 = self.profile.is_mqtt_3;
        let body = |rest: &[u8]| Some(if is_mqtt_3 { rest } else { split_counted(rest)?.1 }.to_vec());
        let (is_retained, flags) = (flags & RETAIN != 0, flags & !RETAIN);
        let mut id = || Some(u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?));
        let (tag, is_flagged) = match flags & !DUP {
            // A message with QoS 0 cannot be flagged.
            0 if flags == 0 => (String::new(), true),
            QOS_1 => (id()?.to_string(), flags != QOS_1),
            QOS_2 => {
                let id = id()?;
                output.extend(answer(PUBREC, id));
                if !self.state.borrow_mut().received.insert(id) {
                    return Some(());
                }
                (String::new(), false)
            }
            _ => return None,
        };
        if is_retained || !self.consumes {
            output.extend(tag.parse().into_iter().flat_map(|id| answer(PUBACK, id)));
            events.extend(is_retained.then_some(Event::Retained(body(rest)?)));
            return Some(());
        }
        events.push(Event::Delivered {
            consumer: 0,
            tag,
            is_flagged,
            details: Default::default(),
            body: body(rest)?,
        });
        Some(())
    }

    fn on_answer(
        &mut self,
        first: u8,
        id: u16,
        reason: u8,
        output: &mut Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Option<()> {
        let (state, is_accepted) = (&mut *self.state.borrow_mut(), matches!(reason, 0 | NO_SUBSCRIBERS));
        if state.connection != self.connection {
            return Some(());
        } else if first == PUBREL {
            state.received.remove(&id);
            output.extend(answer(PUBCOMP, id));
            return Some(());
        }
        let (number, _) = state.sent.remove(&id)?;
        state.attempts = 0;
        if first == PUBREC && is_accepted {
            output.extend(answer(PUBREL, id));
            state.sent.insert(id, (number, answer(PUBREL, id)));
        }
        events.extend((first != PUBCOMP).then(|| Event::Confirmed { numbers: vec![number], is_accepted }));
        Some(())
    }

    /// `None` if the packet is malformed.
    fn on_packet(
        &mut self,
        first: u8,
        packet: &[u8],
        output: &mut Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Option<()> {
        if let (DISCONNECT, [MALFORMED | TOO_LARGE | QUOTA_EXCEEDED, ..]) = (first, packet) {
            // Repeating such a publish would end every connection.
            self.state.borrow_mut().sent.retain(|_, (_, packet)| packet.first() == Some(&PUBREL));
        }
        events.push(match (first, packet) {
            (PINGRESP, []) => return Some(()),
            (CONNACK, [is_present, 0, ..]) => {
                if self.has_session && *is_present == 0 {
                    record("fate: a stored session is lost", &self.id);
                }
                self.state.borrow().sent.values().for_each(|(_, packet)| output.extend(packet));
                Event::Opened
            }
            (SUBACK, [.., 0..=2]) | (UNSUBACK, _) => Event::Done(0),
            (CONNACK, [_, reason, ..])
            | (SUBACK, [.., reason @ FAILURE..=u8::MAX])
            | (DISCONNECT, [reason, ..]) => {
                Event::Closed { code: None, text: format!("reason code {reason:#x}") }
            }
            (PUBACK | PUBREC | PUBREL | PUBCOMP, [high, low, rest @ ..]) => {
                let (id, reason) = (u16::from_be_bytes([*high, *low]), rest.first().copied().unwrap_or(0));
                return self.on_answer(first, id, reason, output, events);
            }
            _ if first & 0xF0 == PUBLISH => return self.on_publish(first & 0x0F, packet, output, events),
            _ => return None,
        });
        Some(())
    }
}

impl Codec for Mqtt {
    fn open(&mut self, output: &mut Vec<u8>) {
        let keep_alive = if self.profile.has_heartbeats { HEARTBEAT_SECONDS } else { 0 };
        let is_clean = self.profile.session.is_none() || Bug::SessionDiscarded.is_planted();
        let is_unusual = self.profile.is_unusual;
        let expiry: &[u8] = match self.profile.session {
            // This is about half a year.
            Some(_) if is_unusual => &[SESSION_EXPIRY, 1, 0, 0, 0, RECEIVE_MAXIMUM, 0, 2],
            Some(_) => &[SESSION_EXPIRY, 0xFF, 0xFF, 0xFF, 0xFF],
            None if self.has_late_will => &[SESSION_EXPIRY, 0, 2, 0, 0],
            None => &[],
        };
        let will = WILL_WITH_QOS_1 | if Bug::WillNotRetained.is_planted() { 0 } else { WILL_RETAIN };
        let flags =
            WITH_LOGIN | if is_clean { CLEAN_START } else { 0 } | self.will.as_ref().map_or(0, |_| will);
        let mut packet = Vec::new();
        put_text("MQTT", &mut packet);
        packet.extend([if self.profile.is_mqtt_3 { 4 } else { 5 }, flags]);
        packet.extend(keep_alive.to_be_bytes());
        self.put_properties(expiry, &mut packet);
        put_text(&self.id, &mut packet);
        if let Some((topic, body)) = &self.will {
            let delay = [WILL_DELAY, 0, 2 * u8::from(self.has_late_will), 0, 1];
            self.put_properties(if is_unusual || self.has_late_will { &delay } else { &[] }, &mut packet);
            put_text(topic, &mut packet);
            put_text(body, &mut packet);
        }
        [self.profile.user.name(), User::PASSWORD].iter().for_each(|it| put_text(it, &mut packet));
        write(CONNECT, &[&packet], output);
    }

    fn can_publish(&mut self, _: (&str, &str), _: &mut Vec<u8>) -> bool {
        self.state.borrow().sent.len() < IN_FLIGHT
    }

    fn send(&mut self, command: Command<'_>, output: &mut Vec<u8>) -> bool {
        match command {
            Command::Heartbeat => write(PINGREQ, &[], output),
            Command::Publish { number, message, route, body } => {
                self.publish(number, message, route.1, body, output);
            }
            Command::Settle { tag, outcome: Outcome::Consumed } => {
                output.extend(answer(PUBACK, tag.parse().unwrap_or_default()));
            }
            Command::Declare(queue) => {
                let (pattern, qos) =
                    (queue.pattern.as_deref().unwrap_or_default(), 1 + u8::from(queue.has_qos_2));
                self.write_filter(SUBSCRIBE, pattern, &[qos], output);
            }
            Command::Consume { queue, .. } => {
                let shared = queue.name.strip_prefix("mqtt-share/").map(|rest| format!("$share/{rest}"));
                self.consumes = true;
                self.write_filter(
                    SUBSCRIBE,
                    &shared.or(queue.pattern.clone()).unwrap_or_default(),
                    &[1],
                    output,
                );
            }
            Command::Listen { subscriptions, .. } => {
                let filters = ["#".to_owned()].into_iter().chain((1..).map(|it| format!("*.{it}.#")));
                filters
                    .take(subscriptions as usize)
                    .for_each(|it| self.write_filter(SUBSCRIBE, &it, &[0], output));
            }
            Command::ReadRetained => self.write_filter(SUBSCRIBE, "#", &[0], output),
            Command::RoundTrip => self.write_filter(UNSUBSCRIBE, "unused", &[], output),
            Command::Close => write(DISCONNECT, &[], output),
            _ => return false,
        }
        true
    }

    fn receive(&mut self, input: &[u8], output: &mut Vec<u8>, events: &mut Vec<Event>) -> Checked<usize> {
        let Some((first, rest)) = input.split_first() else { return Ok(0) };
        let Some((packet, rest)) = split_counted(rest) else { return Ok(0) };
        if self.on_packet(*first, packet, output, events).is_none() {
            let detail = format_args!("{first:#x} {:x?}", &packet[..packet.len().min(40)]);
            return violation("content: an MQTT client cannot decode what it receives", detail);
        }
        Ok(input.len() - rest.len())
    }
}
