//! The AMQP 0-9-1 clients that send [typical traffic](fairlead_bench::typical) through [`engine`](crate::engine).

use crate::client_0_9_1::{FRAME_MAX, Side, call, log_in};
use crate::engine::Client;
use fairlead_amqp_0_9_1::codec::frame;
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
    fn new(first: usize) -> Write {
        let mut write = Write::default();
        for message in (first..first + MESSAGES_PER_WRITE).map(Message::new) {
            let body = vec![b'.'; message.body_size];
            message.publish(EXCHANGE, false, FRAME_MAX).encode(&body, &mut write.bytes);
            write.counts[message.topic] += 1;
        }
        write
    }
}

impl Consumer {
    fn open(broker: &Arc<Broker>, queue: &str) -> Result<Consumer, String> {
        let (mut side, exchange, routing_key) = (log_in(broker)?, EXCHANGE, &binding_key(queue));
        call(&mut side, 1, &exchange::Declare { exchange, type_: "topic", ..exchange::Declare::default() })?;
        call(&mut side, 1, &queue::Declare { queue, ..queue::Declare::default() })?;
        call(&mut side, 1, &queue::Bind { queue, exchange, routing_key, ..queue::Bind::default() })?;
        call(&mut side, 1, &basic::Qos { prefetch_count: PREFETCH, ..basic::Qos::default() })?;
        call(&mut side, 1, &basic::Consume { queue, ..basic::Consume::default() })?;
        Ok(Consumer { side, routed: 0, acknowledged: 0 })
    }
}

impl Client for TypicalClient {
    fn open(broker: &Arc<Broker>) -> Result<TypicalClient, String> {
        let publisher = |_| {
            let mut side = log_in(broker)?;
            call(&mut side, 1, &confirm::Select::default()).map(|()| side)
        };
        Ok(TypicalClient {
            publishers: (0..PUBLISHERS).map(publisher).collect::<Result<_, _>>()?,
            consumers: TOPICS.iter().map(|topic| Consumer::open(broker, topic)).collect::<Result<_, _>>()?,
            writes: (0..KEYS).step_by(MESSAGES_PER_WRITE).map(Write::new).collect(),
            rounds: 0,
            acknowledgements: Vec::new(),
        })
    }

    fn round(&mut self) {
        let spacing = self.writes.len() / PUBLISHERS;
        for (number, publisher) in self.publishers.iter_mut().enumerate() {
            let write = &self.writes[(self.rounds + number * spacing) % self.writes.len()];
            publisher.take(black_box(&write.bytes));
            self.consumers
                .iter_mut()
                .zip(write.counts)
                .for_each(|(consumer, count)| consumer.routed += count);
        }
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
        self.rounds += 1;
    }

    fn count(&self) -> u64 {
        (PUBLISHERS * MESSAGES_PER_WRITE) as u64
    }
}
