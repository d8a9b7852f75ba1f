//! What the clients have published and received, with the invariants `kept` and `once`.

use super::DEVICES;
use crate::oracle::cluster::demand;
use crate::oracle::{Checked, violated};
use std::collections::BTreeMap;

/// The receiver that stands for all STOMP clients, which share a queue.
pub(super) const WORKERS: usize = DEVICES;

struct Message {
    qos: u8,
    is_acknowledged: bool,
    /// The receivers that had subscribed before the message was published, with the QoS that they are owed.
    expected: BTreeMap<usize, u8>,
    /// How often each receiver has got it.
    arrivals: BTreeMap<usize, u32>,
}

pub(super) struct Messages {
    /// Whether the cluster promises that a message with QoS 2 arrives only once.
    is_exact: bool,
    /// The QoS of each receiver whose subscription was acknowledged.
    subscribed: BTreeMap<usize, u8>,
    /// A message's index is its number, and its payload.
    all: Vec<Message>,
    /// Whether the retained status that a sensor has last read from each topic is "online".
    pub statuses: BTreeMap<String, bool>,
}

impl Messages {
    pub fn new(is_exact: bool) -> Messages {
        Messages { is_exact, subscribed: BTreeMap::new(), all: Vec::new(), statuses: BTreeMap::new() }
    }

    pub fn subscribe(&mut self, receiver: usize, qos: u8) {
        self.subscribed.insert(receiver, qos);
    }

    /// Adds a message for one receiver, or for all devices. Returns its number.
    pub fn publish(&mut self, receiver: Option<usize>, qos: u8) -> usize {
        let is_addressed = |other: usize| receiver.map_or(other < DEVICES, |receiver| receiver == other);
        let addressed = self.subscribed.iter().filter(|(other, _)| is_addressed(**other));
        let expected = addressed.map(|(receiver, granted)| (*receiver, qos.min(*granted))).collect();
        self.all.push(Message { qos, is_acknowledged: false, expected, arrivals: BTreeMap::new() });
        self.all.len() - 1
    }

    pub fn acknowledge(&mut self, number: usize) {
        self.all[number].is_acknowledged = true;
    }

    /// Records that a client has passed a message to its application. Returns the number of the message.
    pub fn receive(&mut self, receiver: usize, payload: &[u8], qos: u8) -> Checked<usize> {
        let number: Option<usize> = str::from_utf8(payload).ok().and_then(|text| text.parse().ok());
        let Some(number) = number.filter(|number| *number < self.all.len()) else {
            return Err(violated("once", format!("'{}' was never published", payload.escape_ascii())));
        };
        let message = &mut self.all[number];
        let arrivals = message.arrivals.entry(receiver).or_default();
        *arrivals += 1;
        demand(
            "once",
            message.expected.get(&receiver).map_or(qos <= message.qos, |expected| qos == *expected),
            format_args!("client {receiver} gets message {number} with the wrong QoS {qos}"),
        )?;
        demand(
            "once",
            *arrivals == 1 || qos < 2 || !self.is_exact,
            format_args!("client {receiver} gets message {number} with QoS 2 twice"),
        )?;
        Ok(number)
    }

    /// Checks that every acknowledged message has reached its receivers.
    pub fn check_kept(&self) -> Checked {
        self.all.iter().enumerate().filter(|(_, it)| it.is_acknowledged).try_for_each(|(number, message)| {
            let missing =
                message.expected.iter().find(|(receiver, _)| !message.arrivals.contains_key(receiver));
            missing.map_or(Ok(()), |(receiver, qos)| {
                Err(violated("kept", format!("client {receiver} never gets message {number} with QoS {qos}")))
            })
        })
    }
}
