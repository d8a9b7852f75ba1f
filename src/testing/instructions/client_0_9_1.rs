//! The AMQP 0-9-1 clients for [`engine`](crate::engine).

use crate::engine::{Client, NOW, connect};
use crate::{QUEUE, publishes};
use fairlead_amqp_0_9_1::codec::{EncodeMethod, Frame, Payload, frame};
use fairlead_amqp_0_9_1::connection::{Connection as Adapter, ConnectionConfig, Peer};
use fairlead_amqp_0_9_1::spec::{Method, basic, channel, connection, queue};
use fairlead_amqp_0_9_1::translate::names::NameKey;
use fairlead_driver::Driver;
use fairlead_driver::sessions::SharedSessions;
use fairlead_engine::Broker;
use std::hint::black_box;
use std::sync::Arc;

/// The maximum frame size that the clients negotiate.
pub const FRAME_MAX: u32 = 131_072;

/// An AMQP 0-9-1 connection.
pub type Side = crate::engine::Side<Adapter, SharedSessions>;

/// A publisher, and a consumer that does not acknowledge.
pub struct Amqp091Client {
    publisher: Side,
    consumer: Side,
    publishes: Vec<u8>,
    count: u64,
}

impl Client for Amqp091Client {
    fn open(broker: &Arc<Broker>) -> Result<Amqp091Client, String> {
        let mut consumer = log_in(broker)?;
        call(&mut consumer, 1, &queue::Declare { queue: QUEUE, ..queue::Declare::default() })?;
        let consume = basic::Consume { queue: QUEUE, no_ack: true, ..basic::Consume::default() };
        call(&mut consumer, 1, &consume)?;
        let (publishes, count) = publishes();
        Ok(Amqp091Client { publisher: log_in(broker)?, consumer, publishes, count })
    }

    fn round(&mut self) {
        self.publisher.take(black_box(&self.publishes));
        self.consumer.turn();
    }

    fn count(&self) -> u64 {
        self.count
    }
}

/// Logs in, and opens channel 1.
pub fn log_in(broker: &Arc<Broker>) -> Result<Side, String> {
    let engine = connect(broker)?;
    let config = Arc::new(ConnectionConfig::default());
    let peer = Peer { connection: engine.id(), loopback: true, encrypted: false };
    let adapter = Adapter::new(config, peer, NOW, NameKey([1; 16]));
    let driver = Driver::new(adapter, SharedSessions, broker, &engine);
    let mut side = Side::new(driver, engine);
    let login = connection::StartOk {
        mechanism: "PLAIN",
        response: b"\0guest\0guest",
        locale: "en_US",
        ..connection::StartOk::default()
    };
    call(&mut side, 0, &login)?;
    call(&mut side, 0, &connection::TuneOk { channel_max: 2047, frame_max: FRAME_MAX, heartbeat: 0 })?;
    call(&mut side, 0, &connection::Open { virtual_host: "/" })?;
    call(&mut side, 1, &channel::Open)?;
    if side.is_authenticated() { Ok(side) } else { Err("the login was refused".to_owned()) }
}

/// Sends a method, and fails if the broker refuses it.
pub fn call(side: &mut Side, channel: u16, method: &impl EncodeMethod) -> Result<(), String> {
    let mut bytes = Vec::new();
    frame::encode_method(&mut bytes, channel, method);
    let answer = side.say(&bytes)?;
    let Some((Frame { payload: Payload::Method(method), .. }, _)) =
        frame::decode(answer, FRAME_MAX).ok().flatten()
    else {
        return Ok(());
    };
    match Method::decode(method).map_err(|fault| fault.to_string())? {
        refusal @ (Method::ConnectionClose(_) | Method::ChannelClose(_)) => Err(format!("{refusal:?}")),
        _ => Ok(()),
    }
}
