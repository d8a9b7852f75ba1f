//! The types of exchanges, which settings, routers and refusals all name.

use serde::{Deserialize, Serialize};

/// The type of a delayed exchange.
pub const DELAYED_TYPE: &str = "x-delayed-message";

/// The highest weight of a binding. It gives about 60,000 points, which take 6 MB.
pub const MAX_WEIGHT: u32 = 1000;

/// How an exchange routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ExchangeKind {
    /// The binding key equals the routing key.
    Direct,
    /// The binding key is a pattern of words: `*` is one word, `#` is any number of words.
    Topic,
    /// Every binding matches.
    Fanout,
    /// The binding's arguments are compared with the message's headers.
    Headers,
    /// One binding is chosen by a hash of the routing key or of a header. The binding key is its weight.
    ConsistentHash,
    /// One binding is chosen at random.
    Random,
    /// One destination is chosen by the hash of the routing key, modulo the number of destinations.
    ModulusHash,
    /// Each binding has a selector, as RabbitMQ's JMS client compiles it.
    JmsTopic,
}

impl ExchangeKind {
    /// The name in the kernel. Adapters use the names of their protocols.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            ExchangeKind::Direct => "direct",
            ExchangeKind::Topic => "topic",
            ExchangeKind::Fanout => "fanout",
            ExchangeKind::Headers => "headers",
            ExchangeKind::ConsistentHash => "consistent-hash",
            ExchangeKind::Random => "random",
            ExchangeKind::ModulusHash => "modulus-hash",
            ExchangeKind::JmsTopic => "jms-topic",
        }
    }
}
