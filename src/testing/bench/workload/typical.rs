//! Typical traffic: the messages that applications send, and the way in which they send and receive them.
//!
//! Consecutive messages differ in routing key, queue, id, headers and size, so a broker cannot reuse its work on one
//! for the next. docs/internals/performance.md describes the workload.

use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::{BasicProperties, basic};
use fairlead_client::PublishTemplate;
use std::ops::RangeInclusive;

/// The first words of the routing keys. Each has a queue with one consumer.
pub const TOPICS: [&str; 10] =
    ["orders", "payments", "invoices", "stock", "shipments", "returns", "users", "carts", "reviews", "mail"];
/// The number of publishers, each with its own connection.
pub const PUBLISHERS: usize = 10;
/// The maximum number of unconfirmed messages per publisher.
pub const CONFIRM_WINDOW: usize = 1000;
/// The prefetch count of each consumer.
pub const PREFETCH: u16 = 250;
/// The number of messages that a publisher writes at once, which is about 64 KiB.
pub const MESSAGES_PER_WRITE: usize = 64;
/// The sizes of the bodies, in bytes.
pub const BODY_SIZES: RangeInclusive<usize> = 100..=1500;
/// The number of routing keys. Every publisher uses all of them.
pub const KEYS: usize = 5000;
/// The content type of all messages.
pub const CONTENT_TYPE: &str = "application/json";

/// One message, independent of its protocol.
#[derive(Clone, Debug)]
pub struct Message {
    /// The index of its queue in [`TOPICS`].
    pub topic: usize,
    /// Its routing key, which has four words.
    pub key: String,
    /// Its id, which has as many bytes as the UUID of AMQP 0-10.
    pub id: [u8; 16],
    /// Seconds since the Unix epoch.
    pub timestamp: u64,
    /// Its headers, of which two vary.
    pub headers: [(&'static str, String); 3],
    /// The size of its body, in bytes.
    pub body_size: usize,
}

impl Message {
    /// The message with this number. It is the same in every run.
    #[must_use]
    pub fn new(number: usize) -> Self {
        let (key_number, random) = (number % KEYS, scramble(number as u64 + 1));
        let topic = key_number % TOPICS.len();
        let region = ["eu", "us-east", "apac"][key_number % 3];
        let event = ["created", "updated", "paid", "cancelled", "sent", "failed", "closed"][key_number % 7];
        let (trace, span) = (scramble(random), scramble(!random));
        Self {
            topic,
            key: format!("{}.{region}.shop{}.{event}", TOPICS[topic], key_number / TOPICS.len()),
            id: id(number as u64),
            timestamp: 1_700_000_000 + number as u64 / 1000,
            headers: [
                ("traceparent", format!("00-{random:016x}{trace:016x}-{span:016x}-01")),
                ("tenant", format!("tenant-{}", trace % 2000)),
                ("source", "checkout".to_owned()),
            ],
            body_size: BODY_SIZES.start() + random as usize % BODY_SIZES.count(),
        }
    }

    /// Its AMQP 0-9-1 publish on channel 1.
    #[must_use]
    pub fn publish(&self, exchange: &str, persistent: bool, frame_max: u32) -> PublishTemplate {
        let mut headers = TableWriter::new();
        for (name, value) in &self.headers {
            headers.put_str(name, value);
        }
        let properties = BasicProperties {
            content_type: Some(CONTENT_TYPE.as_bytes()),
            headers: Some(headers.as_table()),
            delivery_mode: persistent.then_some(2),
            message_id: Some(&self.id),
            timestamp: Some(self.timestamp),
            ..BasicProperties::default()
        };
        let publish = basic::Publish { exchange, routing_key: &self.key, ..basic::Publish::default() };
        PublishTemplate::new(1, &publish, &properties, self.body_size, frame_max)
    }
}

/// The binding key of a topic's queue.
#[must_use]
pub fn binding_key(topic: &str) -> String {
    format!("{topic}.#")
}

/// A message id of 16 letters, which is different for each number.
#[must_use]
pub fn id(number: u64) -> [u8; 16] {
    std::array::from_fn(|digit| b'a' + ((number >> (4 * digit)) & 0xf) as u8)
}

fn scramble(number: u64) -> u64 {
    let round = |it: u64| (it ^ (it >> 29)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    round(round(number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn messages_vary_as_the_manual_says() {
        let messages: Vec<_> = (0..KEYS).map(Message::new).collect();
        assert_eq!(messages.iter().map(|it| &it.key).collect::<BTreeSet<_>>().len(), KEYS);
        assert_eq!(messages.iter().map(|it| it.id).collect::<BTreeSet<_>>().len(), KEYS);
        assert!(messages.iter().all(|it| it.key.split('.').count() == 4));
        assert!(messages.windows(2).all(|it| it[0].topic != it[1].topic && it[0].headers != it[1].headers));
        let sizes: BTreeSet<_> = messages.iter().map(|it| it.body_size).collect();
        assert!(sizes.len() > 1200 && sizes.iter().all(|size| BODY_SIZES.contains(size)));
        let mean = messages.iter().map(|it| it.body_size).sum::<usize>() / KEYS;
        assert!((780..820).contains(&mean), "{mean}");
    }
}
