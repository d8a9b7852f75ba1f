//! An MQTT client with a stored session. It has no keep-alive, so the broker cannot end its connections by a timeout.

use super::task::{Accepted, Task};
use super::{Bug, Client, Context, DEVICES};
use crate::oracle::cluster::demand;
use crate::oracle::{Checked, violated};
use fairlead_journal::backend::simulated::Random;
use std::collections::BTreeSet;

pub(super) const CONNECT: u8 = 0x10;
pub(super) const CONNACK: u8 = 0x20;
pub(super) const PUBLISH: u8 = 0x30;
pub(super) const PUBACK: u8 = 0x40;
const PUBREC: u8 = 0x50;
const PUBREL: u8 = 0x62;
const PUBCOMP: u8 = 0x70;
pub(super) const SUBSCRIBE: u8 = 0x82;
pub(super) const SUBACK: u8 = 0x90;
pub(super) const DISCONNECT: u8 = 0xe0;
/// This and all higher reason codes are failures.
pub(super) const FAILURE: u8 = 0x80;
/// The most unfinished publishes. A device uses the lowest free packet id, so it soon uses each of them again.
const WINDOW: u16 = 6;

/// A publish of the device that is not finished.
struct Exchange {
    id: u16,
    qos: u8,
    message: usize,
    topic: String,
    /// Whether PUBREC has arrived.
    is_released: bool,
}

pub(super) struct Device {
    number: usize,
    bug: Bug,
    is_version_5: bool,
    has_will: bool,
    subscription_qos: u8,
    is_connected: bool,
    has_session: bool,
    is_subscribed: bool,
    /// In the order of their first PUBLISH.
    sent: Vec<Exchange>,
    /// The ids of the messages with QoS 2 that the broker has not released.
    received: BTreeSet<u16>,
}

pub(super) fn string(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

/// Writes a packet of less than 128 bytes.
pub(super) fn write(context: &mut Context<'_>, first: u8, parts: &[&[u8]]) {
    let body = parts.concat();
    context.output.extend([first, body.len() as u8].into_iter().chain(body));
}

/// Splits off a variable byte integer.
pub(super) fn split_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (digits, rest) = bytes.split_at(1 + bytes.iter().position(|byte| *byte < 0x80)?);
    Some((digits.iter().rev().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f)), rest))
}

pub(super) fn split_u16(bytes: &[u8]) -> (u16, &[u8]) {
    (u16::from_be_bytes([bytes[0], bytes[1]]), &bytes[2..])
}

impl Device {
    pub fn new(number: usize, bug: Bug, random: &mut Random) -> Device {
        Device {
            number,
            bug,
            is_version_5: !random.one_in(3),
            has_will: random.one_in(4),
            subscription_qos: if random.one_in(4) { 1 } else { 2 },
            is_connected: false,
            has_session: false,
            is_subscribed: false,
            sent: Vec::new(),
            received: BTreeSet::new(),
        }
    }

    fn no_properties(&self) -> &'static [u8] {
        if self.is_version_5 { &[0] } else { &[] }
    }

    fn skip_properties<'b>(&self, bytes: &'b [u8]) -> &'b [u8] {
        split_length(bytes).filter(|_| self.is_version_5).map_or(bytes, |(length, rest)| &rest[length..])
    }

    fn note(&self, context: &Context<'_>, kind: &'static str, details: std::fmt::Arguments<'_>) {
        context.witness.note(kind, format_args!("client {}, {details}", self.number));
    }

    fn send(&self, exchange: &Exchange, is_repeated: bool, context: &mut Context<'_>) {
        let (Exchange { id, qos, message, topic, is_released }, properties) =
            (exchange, self.no_properties());
        if *is_released {
            return write(context, PUBREL, &[&id.to_be_bytes()]);
        }
        let kind = if is_repeated { "repeated publish" } else { "publish" };
        self.note(context, kind, format_args!("message {message} to {topic}, QoS {qos}, id {id}"));
        let first = PUBLISH | u8::from(is_repeated) << 3 | qos << 1;
        write(
            context,
            first,
            &[&string(topic), &id.to_be_bytes(), properties, message.to_string().as_bytes()],
        );
    }

    fn subscribe(&self, context: &mut Context<'_>) {
        let (own, qos) = (string(&format!("to/{}", self.number)), [self.subscription_qos]);
        let id = (WINDOW + 1).to_be_bytes();
        write(context, SUBSCRIBE, &[&id, self.no_properties(), &own, &qos, &string("to/all"), &qos]);
    }

    fn handle_connack(&mut self, is_present: bool, context: &mut Context<'_>) -> Checked {
        self.note(
            context,
            if is_present { "resumed session" } else { "new session" },
            format_args!("CONNACK"),
        );
        demand(
            "session",
            is_present || !self.has_session,
            format_args!("client {} has lost its session", self.number),
        )?;
        (self.is_connected, self.has_session) = (true, true);
        self.sent.iter().for_each(|exchange| self.send(exchange, true, context));
        if !self.is_subscribed {
            self.subscribe(context);
        }
        Ok(())
    }

    fn handle_publish(&mut self, qos: u8, body: &[u8], context: &mut Context<'_>) -> Checked {
        let (topic_length, rest) = split_u16(body);
        let (id, rest) = split_u16(&rest[topic_length.into()..]);
        let payload = self.skip_properties(rest);
        let is_new = qos < 2 || self.received.insert(id);
        let kind = if is_new { "delivery" } else { "ignored duplicate" };
        self.note(context, kind, format_args!("message {}, QoS {qos}, id {id}", payload.escape_ascii()));
        if is_new {
            context.messages.receive(self.number, payload, qos)?;
        }
        write(context, if qos == 2 { PUBREC } else { PUBACK }, &[&id.to_be_bytes()]);
        Ok(())
    }

    /// Handles PUBACK, PUBREC or PUBCOMP.
    fn handle_answer(&mut self, first: u8, body: &[u8], context: &mut Context<'_>) -> Checked {
        let (id, rest) = split_u16(body);
        let awaits =
            |it: &Exchange| if it.is_released { PUBCOMP } else { [PUBACK, PUBREC][usize::from(it.qos - 1)] };
        let Some(index) = self.sent.iter().position(|it| it.id == id && awaits(it) == first) else {
            return Err(violated("service", format!("client {} gets {first:#x} for id {id}", self.number)));
        };
        let (message, code) = (self.sent[index].message, rest.first().copied().unwrap_or(0));
        let is_acknowledged = first != PUBCOMP && code < FAILURE;
        let kind = match first {
            PUBCOMP => "completed",
            _ if is_acknowledged => "acknowledged",
            _ => "refused",
        };
        self.note(context, kind, format_args!("message {message}, id {id}, reason {code:#x}"));
        if is_acknowledged {
            context.messages.acknowledge(message);
        }
        if is_acknowledged && first == PUBREC {
            self.sent[index].is_released = true;
            self.send(&self.sent[index], false, context);
        } else {
            self.sent.remove(index);
        }
        Ok(())
    }

    fn handle(&mut self, first: u8, body: &[u8], context: &mut Context<'_>) -> Checked {
        match first {
            CONNACK if body[1] == 0 => self.handle_connack(body[0] == 1, context)?,
            // The broker closes the socket after these.
            CONNACK | DISCONNECT => self.note(context, "dismissed", format_args!("{}", body.escape_ascii())),
            SUBACK if body.ends_with(&[self.subscription_qos; 2]) => {
                self.is_subscribed = true;
                context.messages.subscribe(self.number, self.subscription_qos);
            }
            SUBACK => self.subscribe(context),
            PUBACK | PUBREC | PUBCOMP => self.handle_answer(first, body, context)?,
            PUBREL => {
                let (id, _) = split_u16(body);
                self.note(context, "released", format_args!("id {id}"));
                self.received.remove(&id);
                write(context, PUBCOMP, &[&id.to_be_bytes()]);
            }
            _ if first & 0xf0 == PUBLISH && first & 6 != 0 => {
                self.handle_publish(first >> 1 & 3, body, context)?
            }
            _ => return Err(violated("service", format!("client {} gets packet {first:#x}", self.number))),
        }
        Ok(())
    }
}

impl Client for Device {
    fn accept(&self, accepted: Accepted) -> Box<dyn Task> {
        accepted.mqtt()
    }

    fn connect(&mut self, context: &mut Context<'_>) {
        self.is_connected = false;
        match self.bug {
            Bug::ReceivedIdsForgotten => self.received.clear(),
            Bug::SentIdsForgotten => self.sent.clear(),
            Bug::None | Bug::SessionDiscarded | Bug::CounterReset | Bug::WillNotRetained => {}
        }
        // The property is a session expiry interval without a limit.
        let (level, properties): (u8, &[u8]) =
            if self.is_version_5 { (5, &[5, 0x11, 0xff, 0xff, 0xff, 0xff]) } else { (4, &[]) };
        let flags = u8::from(self.bug == Bug::SessionDiscarded) << 1 | if self.has_will { 0x0c } else { 0 };
        let will = [self.no_properties(), &string("will"), &string("gone")].concat();
        let (id, will) =
            (string(&format!("device{}", self.number)), if self.has_will { &will[..] } else { &[] });
        write(context, CONNECT, &[&string("MQTT"), &[level, flags, 0, 0], properties, &id, will]);
    }

    fn receive(&mut self, input: &[u8], context: &mut Context<'_>) -> Checked<Option<usize>> {
        let header = input.get(1..).and_then(split_length);
        let Some((body, rest)) = header.and_then(|(length, rest)| rest.split_at_checked(length)) else {
            return Ok(None);
        };
        self.handle(input[0], body, context).map(|()| Some(input.len() - rest.len()))
    }

    fn publish(&mut self, context: &mut Context<'_>) -> bool {
        let free = (1..=WINDOW).find(|id| self.sent.iter().all(|it| it.id != *id));
        let Some(id) = free.filter(|_| self.is_connected) else { return false };
        let receiver = (!context.random.one_in(5)).then(|| context.random.below(DEVICES as u64) as usize);
        let topic = receiver.map_or_else(|| "to/all".to_owned(), |receiver| format!("to/{receiver}"));
        let qos = if context.random.one_in(3) { 1 } else { 2 };
        let exchange =
            Exchange { id, qos, message: context.messages.publish(receiver, qos), topic, is_released: false };
        self.send(&exchange, false, context);
        self.sent.push(exchange);
        true
    }

    fn check_idle(&self) -> Checked {
        let Device { number, is_connected, is_subscribed, received, .. } = self;
        demand(
            "service",
            *is_connected && *is_subscribed,
            format_args!("client {number} waits for its session"),
        )?;
        let sent: Vec<u16> = self.sent.iter().map(|it| it.id).collect();
        demand(
            "service",
            sent.is_empty() && received.is_empty(),
            format_args!("client {number} has unfinished ids: sent {sent:?}, received {received:?}"),
        )
    }
}
