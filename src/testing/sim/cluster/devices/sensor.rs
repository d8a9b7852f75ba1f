//! An MQTT 5 client whose retained status says whether it is connected. It publishes a counter, and watches those of the
//! other sensors, for the invariants `state` and `order`.

use super::mqtt::{
    CONNACK, CONNECT, DISCONNECT, FAILURE, PUBACK, PUBLISH, SUBACK, SUBSCRIBE, split_length, split_u16,
    string, write,
};
use super::task::{Accepted, Task};
use super::{Bug, Client, Context};
use crate::oracle::cluster::demand;
use crate::oracle::{Checked, violated};
use fairlead_journal::backend::simulated::Random;
use std::collections::BTreeMap;

const STATUS_ID: u16 = 1;
const SUBSCRIBE_ID: u16 = 2;
/// The most publishes without a PUBACK.
const WINDOW: usize = 6;

#[derive(Default)]
pub(super) struct Sensor {
    number: usize,
    bug: Bug,
    is_stored: bool,
    /// In seconds.
    will_delay: u8,
    connections: u16,
    counter: u16,
    connection: Connection,
}

#[derive(Default)]
struct Connection {
    is_open: bool,
    is_subscribing: bool,
    unacknowledged: usize,
    /// The highest value by topic. With 0, it is that of all retained publishes. With the number of a publisher's connection,
    /// it is that of all its live messages. Only retained ones are fenced, so the others have no order between connections.
    highest: BTreeMap<(String, u16), u16>,
}

impl Sensor {
    pub fn new(number: usize, bug: Bug, random: &mut Random) -> Sensor {
        Sensor {
            number,
            bug,
            is_stored: random.one_in(3),
            will_delay: random.below(3) as u8,
            ..Sensor::default()
        }
    }

    fn send(&mut self, (level, id): (&str, u16), payload: &[u8], retain: bool, context: &mut Context<'_>) {
        self.connection.unacknowledged += 1;
        let topic = string(&format!("{level}/{}", self.number));
        write(context, PUBLISH | 2 | u8::from(retain), &[&topic, &id.to_be_bytes(), &[0], payload]);
    }

    fn announce(&mut self, context: &mut Context<'_>) {
        self.send(("status", STATUS_ID), b"online", true, context);
    }

    fn subscribe(&mut self, filter: &str, context: &mut Context<'_>) {
        if self.connection.is_open && !std::mem::replace(&mut self.connection.is_subscribing, true) {
            write(context, SUBSCRIBE, &[&SUBSCRIBE_ID.to_be_bytes(), &[0], &string(filter), &[1]]);
        }
    }

    fn handle_publish(&mut self, first: u8, body: &[u8], context: &mut Context<'_>) -> Checked {
        let (length, rest) = split_u16(body);
        let (topic, rest) = rest.split_at(length.into());
        let (topic, payload, is_stored_value) =
            (topic.escape_ascii().to_string(), &rest[3..], first & 1 == 1);
        write(context, PUBACK, &[&rest[..2]]);
        if topic.starts_with("status/") {
            context.messages.statuses.extend(is_stored_value.then_some((topic, payload == b"online")));
            return Ok(());
        }
        let (value, rest) = split_u16(payload);
        let (connection, retain) = split_u16(rest);
        let kind = if is_stored_value { "retained value" } else { "live value" };
        context
            .witness
            .note(kind, format_args!("client {}, {value} of {topic}, flags {first:#x}", self.number));
        let series = [(retain == [1]).then_some(0), (!is_stored_value).then_some(connection)];
        for series in series.into_iter().flatten().filter(|_| first & 8 == 0) {
            let highest = self.connection.highest.insert((topic.clone(), series), value).unwrap_or(0);
            demand(
                "order",
                highest <= value,
                format_args!("client {} gets {value} of {topic} after {highest}", self.number),
            )?;
        }
        Ok(())
    }

    fn handle(&mut self, first: u8, body: &[u8], context: &mut Context<'_>) -> Checked {
        match first {
            CONNACK if body[1] == 0 => {
                context.witness.note("online", format_args!("client {}", self.number));
                self.connection.is_open = true;
                self.announce(context);
                self.subscribe("value/+", context);
            }
            CONNACK | DISCONNECT => context
                .witness
                .note("dismissed", format_args!("client {}, {}", self.number, body.escape_ascii())),
            SUBACK => self.connection.is_subscribing = false,
            PUBACK => {
                self.connection.unacknowledged -= 1;
                if matches!(split_u16(body), (STATUS_ID, [FAILURE..=u8::MAX, ..])) {
                    self.announce(context);
                }
            }
            _ if first & 0xf6 == PUBLISH | 2 => self.handle_publish(first, body, context)?,
            _ => return Err(violated("service", format!("client {} gets packet {first:#x}", self.number))),
        }
        Ok(())
    }
}

impl Client for Sensor {
    fn accept(&self, accepted: Accepted) -> Box<dyn Task> {
        accepted.mqtt()
    }

    fn connect(&mut self, context: &mut Context<'_>) {
        (self.connection, self.connections) = (Connection::default(), self.connections + 1);
        if self.bug == Bug::CounterReset {
            self.counter = 0;
        }
        // The will has QoS 1. The properties are the session's expiry interval and the will's delay.
        let flags = u8::from(self.bug != Bug::WillNotRetained) << 5 | 0x0c | u8::from(!self.is_stored) << 1;
        let head = [5, flags, 0, 0, 5, 0x11, 0, self.is_stored.into(), 0, 0];
        let (id, topic) =
            (string(&format!("sensor{}", self.number)), string(&format!("status/{}", self.number)));
        write(
            context,
            CONNECT,
            &[&string("MQTT"), &head, &id, &[5, 0x18, 0, 0, 0, self.will_delay], &topic, &string("offline")],
        );
    }

    fn receive(&mut self, input: &[u8], context: &mut Context<'_>) -> Checked<Option<usize>> {
        let header = input.get(1..).and_then(split_length);
        let Some((body, rest)) = header.and_then(|(length, rest)| rest.split_at_checked(length)) else {
            return Ok(None);
        };
        self.handle(input[0], body, context).map(|()| Some(input.len() - rest.len()))
    }

    fn publish(&mut self, context: &mut Context<'_>) -> bool {
        if !self.connection.is_open || self.connection.unacknowledged >= WINDOW {
            return false;
        }
        if context.random.one_in(4) {
            self.subscribe("value/+", context);
        }
        for _ in 0..=context.random.below(3) {
            self.counter += 1;
            let retain = !context.random.one_in(4);
            context
                .witness
                .note("value", format_args!("client {}, {}, retain {retain}", self.number, self.counter));
            let payload =
                [&self.counter.to_be_bytes()[..], &self.connections.to_be_bytes(), &[retain.into()]].concat();
            self.send(("value", SUBSCRIBE_ID + self.counter), &payload, retain, context);
        }
        true
    }

    fn read_statuses(&mut self, context: &mut Context<'_>) {
        self.subscribe("status/+", context);
    }

    fn check_idle(&self) -> Checked {
        let Connection { is_open, is_subscribing, unacknowledged, .. } = self.connection;
        demand(
            "service",
            is_open && !is_subscribing && unacknowledged == 0,
            format_args!("client {} waits for an answer", self.number),
        )
    }
}
