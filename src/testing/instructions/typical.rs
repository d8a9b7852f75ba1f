//! The AMQP 0-9-1 clients that send [typical traffic](fairlead_bench::typical) through [`engine`](crate::engine).

use crate::client_0_9_1::{FRAME_MAX, Side, call, log_in};
use crate::engine::Client;
use fairlead_amqp_0_9_1::codec::{EncodeMethod, frame};
use fairlead_amqp_0_9_1::spec::{basic, confirm, exchange, queue};
use fairlead_bench::typical::{KEYS, MESSAGES_PER_WRITE, Message, PREFETCH, PUBLISHERS, TOPICS, binding_key};
use fairlead_engine::Broker;
use std::hint::black_box;
use std::sync::Arc;

const EXCHANGE: &str = "events";

/// In a round, each publisher writes once. Each consumer then receives its messages, and acknowledges each of them.
pub struct TypicalClient {
    publishers: Vec<Side>,
    consumers: Vec<Consumer>,
    writes: Vec<Write>,
    rounds: usize,
    acknowledgements: Vec<u8>,
}

struct Consumer {
    side: Side,
    routed: u64,
    acknowledged: u64,
}

/// Encoded publishes, and how many of them go to each queue.
#[derive(Default)]
struct Write {
    bytes: Vec<u8>,
    counts: [u64; TOPICS.len()],
}

impl Write {
    fn new(first: usize, persistent: bool) -> Write {
        let mut write = Write::default();
        for message in (first..first + MESSAGES_PER_WRITE).map(Message::new) {
            let body = vec![b'.'; message.body_size];
            message.publish(EXCHANGE, persistent, FRAME_MAX).encode(&body, &mut write.bytes);
            write.counts[message.topic] += 1;
        }
        write
    }
}

/// Lets a cluster work on a request.
type Wait<'a> = &'a mut dyn FnMut() -> Result<(), String>;

fn ask(side: &mut Side, wait: Wait<'_>, method: &impl EncodeMethod) -> Result<(), String> {
    call(side, 1, method)?;
    wait().map(|()| side.turn())
}

impl Consumer {
    fn open(broker: &Arc<Broker>, queue: &str, durable: bool, wait: Wait<'_>) -> Result<Consumer, String> {
        let (mut side, exchange, routing_key) = (log_in(broker)?, EXCHANGE, &binding_key(queue));
        ask(
            &mut side,
            wait,
            &exchange::Declare { exchange, type_: "topic", ..exchange::Declare::default() },
        )?;
        ask(&mut side, wait, &queue::Declare { queue, durable, ..queue::Declare::default() })?;
        ask(&mut side, wait, &queue::Bind { queue, exchange, routing_key, ..queue::Bind::default() })?;
        ask(&mut side, wait, &basic::Qos { prefetch_count: PREFETCH, ..basic::Qos::default() })?;
        ask(&mut side, wait, &basic::Consume { queue, ..basic::Consume::default() })?;
        Ok(Consumer { side, routed: 0, acknowledged: 0 })
    }
}

impl TypicalClient {
    /// With `durable`, the queues are durable and the messages persistent.
    pub fn connect(broker: &Arc<Broker>, durable: bool, wait: Wait<'_>) -> Result<TypicalClient, String> {
        let publisher = |_| {
            let mut side = log_in(broker)?;
            ask(&mut side, wait, &confirm::Select::default()).map(|()| side)
        };
        Ok(TypicalClient {
            publishers: (0..PUBLISHERS).map(publisher).collect::<Result<_, _>>()?,
            consumers: TOPICS
                .iter()
                .map(|topic| Consumer::open(broker, topic, durable, wait))
                .collect::<Result<_, _>>()?,
            writes: (0..KEYS).step_by(MESSAGES_PER_WRITE).map(|first| Write::new(first, durable)).collect(),
            rounds: 0,
            acknowledgements: Vec::new(),
        })
    }

    pub fn publish(&mut self) {
        let spacing = self.writes.len() / PUBLISHERS;
        for (number, publisher) in self.publishers.iter_mut().enumerate() {
            let write = &self.writes[(self.rounds + number * spacing) % self.writes.len()];
            publisher.take(black_box(&write.bytes));
            self.consumers
                .iter_mut()
                .zip(write.counts)
                .for_each(|(consumer, count)| consumer.routed += count);
        }
        self.rounds += 1;
    }

    /// Takes the confirms and deliveries that have arrived.
    pub fn receive(&mut self) {
        self.publishers.iter_mut().for_each(Side::turn);
        self.consumers.iter_mut().for_each(|consumer| consumer.side.turn());
    }

    /// Acknowledges everything that was published.
    pub fn acknowledge(&mut self) {
        for Consumer { side, routed, acknowledged } in &mut self.consumers {
            side.turn();
            self.acknowledgements.clear();
            for delivery_tag in std::mem::replace(acknowledged, *routed) + 1..=*routed {
                frame::encode_method(
                    &mut self.acknowledgements,
                    1,
                    &basic::Ack { delivery_tag, multiple: false },
                );
            }
            side.take(&self.acknowledgements);
        }
    }
}

impl Client for TypicalClient {
    fn open(broker: &Arc<Broker>) -> Result<TypicalClient, String> {
        Self::connect(broker, false, &mut || Ok(()))
    }

    fn round(&mut self) {
        self.publish();
        self.acknowledge();
    }

    fn count(&self) -> u64 {
        (PUBLISHERS * MESSAGES_PER_WRITE) as u64
    }
}
