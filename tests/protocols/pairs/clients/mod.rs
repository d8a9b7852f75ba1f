//! Minimal blocking clients. Each decodes its deliveries strictly, and panics if they violate its protocol.

pub mod amqp_0_10;
pub mod amqp_0_9_1;
pub mod amqp_1_0;
mod mqtt;
mod stomp;
mod wire;

use crate::model::{Address, Content, Delivery, Protocol};

/// The broker's reason for not accepting a message, or the error of the closed socket.
pub type Refusal = String;

pub trait Client {
    /// Consumes from the queue `name`. MQTT subscribes to the topics that are bound to that queue instead.
    fn subscribe(&mut self, name: &str);
    /// Starts to consume from a destination of this connection, and returns its reply address.
    fn private_address(&mut self, _is_volatile: bool) -> Address {
        unreachable!("the protocol has no private reply addresses")
    }
    /// Returns when the broker has confirmed the message.
    fn send(&mut self, to: &Address, reply_to: Option<&Address>, content: Content) -> Result<(), Refusal>;
    fn receive(&mut self) -> Delivery;
}

pub fn connect(port: u16, protocol: Protocol) -> Box<dyn Client> {
    let socket = wire::Socket::connect(port);
    match protocol {
        Protocol::Amqp091(frame_size) => Box::new(amqp_0_9_1::Connection::open(socket, frame_size)),
        Protocol::Amqp010(frame_size) => Box::new(amqp_0_10::Connection::open(socket, frame_size)),
        Protocol::Amqp100(frame_size) => Box::new(amqp_1_0::Connection::open(socket, frame_size)),
        Protocol::Mqtt(level) => Box::new(mqtt::Connection::open(socket, level)),
        Protocol::Stomp(version) => Box::new(stomp::Connection::open(socket, version)),
    }
}
