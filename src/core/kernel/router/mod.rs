//! Finds the bindings of an exchange that match a message.
//!
//! [`Topology::route`](crate::topology::Topology::route) asks the `Router` of each exchange that a message
//! passes. The router adds the `Target` of each matching binding to `Matches`. Each type of exchange keeps its
//! own index of the bindings.

mod direct;
mod fanout;
mod federation;
mod hash;
mod headers;
mod jms_topic;
mod modulus;
mod multiset;
mod random;
mod topic;

pub use federation::FEDERATION_MARK;
pub use hash::MAX_WEIGHT;
pub(crate) use hash::{BINDINGS_PER_WEIGHT, weight};
pub(crate) use jms_topic::binding_selector;
pub(crate) use topic::nodes;

use crate::ids::QueueId;
use crate::message::HeadReader;
use crate::settings::ExchangeKind;
use crate::settings::ExchangeSettings;
use crate::topology::{BindingRecord, Bindings};
use crate::value::Value;
use std::sync::Arc;

/// What routing needs to know of a message.
#[derive(Clone, Copy)]
pub struct Routable<'a> {
    /// The routing keys: the message's own first, then the extra ones. Each of them is routed, but a hash
    /// uses only the first.
    pub keys: &'a [&'a str],
    /// The reader for `head`.
    pub reader: &'a dyn HeadReader,
    /// The encoded properties of the message.
    pub head: &'a [u8],
    /// A number that is different for each message. Random exchanges choose by it.
    pub seed: u64,
}

/// Where a binding leads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Queue(QueueId),
    Exchange(Arc<str>),
}

impl Target {
    /// The lowest target in the order of targets.
    pub(crate) const FIRST: Target = Target::Queue(QueueId(0));
}

/// The most steps for routing one message. A step is a word tried at a node of a topic exchange, or a
/// header looked up or an argument compared by a headers exchange. This many steps take 20 to 100 ms.
/// Keys that no real application has could ask for thousands of times as much (81 s were measured), and the
/// thread would serve nobody else meanwhile.
pub const STEPS_MAX: u64 = 1_000_000;

/// What routing one message has found so far.
pub(crate) struct Matches<'t, 'o> {
    /// The queues found. A queue may be listed several times.
    pub(crate) queues: &'o mut Vec<QueueId>,
    /// Exchanges that are still to be asked. An exchange may be listed several times.
    pub(crate) exchanges: Vec<&'t str>,
    /// Whether the current exchange has matched anything.
    pub(crate) matched: bool,
    /// Whether the answer depends on more than the exchange and the routing key.
    pub(crate) volatile: bool,
    headers: Option<Headers>,
    steps_left: u64,
}

/// The headers of a message by name. If a name is repeated, the first one counts.
pub(crate) struct Headers(Vec<(String, Value)>);

impl Headers {
    pub(crate) fn new(mut headers: Vec<(String, Value)>) -> Headers {
        headers.sort_by(|(left, _), (right, _)| left.cmp(right));
        Headers(headers)
    }

    /// The first header of each name.
    fn distinct(&self) -> impl Iterator<Item = &(String, Value)> {
        self.0.chunk_by(|(left, _), (right, _)| left == right).filter_map(<[_]>::first)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        let at = self.0.partition_point(|(other, _)| other.as_str() < name);
        self.0.get(at).filter(|(other, _)| other == name).map(|(_, value)| value)
    }
}

impl<'t, 'o> Matches<'t, 'o> {
    pub(crate) fn new(queues: &'o mut Vec<QueueId>) -> Matches<'t, 'o> {
        Matches {
            queues,
            exchanges: Vec::new(),
            matched: false,
            volatile: false,
            headers: None,
            steps_left: STEPS_MAX,
        }
    }

    #[inline]
    fn add(&mut self, target: &'t Target) {
        self.matched = true;
        match target {
            Target::Queue(id) => self.queues.push(*id),
            Target::Exchange(name) => self.exchanges.push(name),
        }
    }

    /// Count more steps. False once they are more than [`STEPS_MAX`] together.
    #[inline]
    fn spend(&mut self, steps: usize) -> bool {
        self.steps_left = self.steps_left.saturating_sub(steps as u64);
        self.steps_left > 0
    }

    /// The number of steps so far.
    pub(crate) fn steps(&self) -> u64 {
        STEPS_MAX - self.steps_left
    }

    /// Whether routing was given up, because it took too many steps.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.steps_left == 0
    }

    /// The headers of the message. They are read when the first exchange asks for them.
    fn take_headers(&mut self, message: &Routable<'_>) -> Headers {
        self.headers.take().unwrap_or_else(|| Headers::new(message.reader.headers(message.head)))
    }

    fn put_back(&mut self, headers: Headers) {
        self.headers = Some(headers);
    }
}

/// The index of an exchange's bindings. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) enum Router {
    Direct(direct::Direct),
    Topic(topic::Topic),
    Fanout(fanout::Fanout),
    Federation(federation::Downstream),
    Headers(headers::HeaderIndex),
    Hash(hash::Ring),
    Random(random::Random),
    Modulus(modulus::Modulus),
    JmsTopic(jms_topic::JmsTopic),
}

impl Router {
    pub(crate) fn new(settings: &ExchangeSettings) -> Router {
        match settings.kind {
            ExchangeKind::Direct => Router::Direct(direct::Direct::default()),
            ExchangeKind::Topic => Router::Topic(topic::Topic::default()),
            ExchangeKind::Fanout => federation::Downstream::of(settings)
                .map_or(Router::Fanout(fanout::Fanout::default()), Router::Federation),
            ExchangeKind::Headers => Router::Headers(headers::HeaderIndex::default()),
            ExchangeKind::ConsistentHash => Router::Hash(hash::Ring::new(settings.hash_header.as_deref())),
            ExchangeKind::Random => Router::Random(random::Random::default()),
            ExchangeKind::ModulusHash => Router::Modulus(modulus::Modulus::default()),
            ExchangeKind::JmsTopic => Router::JmsTopic(jms_topic::JmsTopic::default()),
        }
    }

    /// Add a binding to the index.
    pub(crate) fn insert(&mut self, binding: &Arc<BindingRecord>) {
        match self {
            Router::Direct(direct) => direct.insert(&binding.key, &binding.target),
            Router::Topic(topic) => topic.insert(&binding.key, &binding.target),
            Router::Fanout(fanout) => fanout.insert(&binding.target),
            Router::Federation(_) => {}
            Router::Headers(index) => index.insert(binding),
            Router::Hash(ring) => ring.insert(binding),
            Router::Random(random) => random.insert(&binding.target),
            Router::Modulus(modulus) => modulus.insert(binding),
            Router::JmsTopic(selectors) => selectors.insert(binding),
        }
    }

    /// Remove a binding from the index.
    pub(crate) fn remove(&mut self, binding: &Arc<BindingRecord>) {
        match self {
            Router::Direct(direct) => direct.remove(&binding.key, &binding.target),
            Router::Topic(topic) => topic.remove(&binding.key, &binding.target),
            Router::Fanout(fanout) => fanout.remove(&binding.target),
            Router::Federation(_) => {}
            Router::Headers(index) => index.remove(binding),
            Router::Hash(ring) => ring.remove(binding),
            Router::Random(random) => random.remove(&binding.target),
            Router::Modulus(modulus) => modulus.remove(binding),
            Router::JmsTopic(selectors) => selectors.remove(binding),
        }
    }

    /// Add the targets of the matching bindings to `matches`. `exchange` is the name of this exchange.
    pub(crate) fn route<'t>(
        &'t self,
        exchange: &str,
        bindings: &'t Bindings,
        message: &Routable<'_>,
        matches: &mut Matches<'t, '_>,
    ) {
        match self {
            Router::Direct(direct) => message.keys.iter().for_each(|key| direct.route(key, matches)),
            Router::Topic(topic) => message.keys.iter().for_each(|key| topic.route(key, matches)),
            Router::Fanout(fanout) => fanout.route(matches),
            Router::Federation(downstream) => downstream.route(bindings, message, matches),
            Router::Headers(index) => index.route(bindings, message, matches),
            Router::Hash(ring) => ring.route(message, matches),
            Router::Random(random) => random.route(exchange, message.seed, matches),
            Router::Modulus(modulus) => modulus.route(message, matches),
            Router::JmsTopic(selectors) => selectors.route(message, matches),
        }
    }
}
