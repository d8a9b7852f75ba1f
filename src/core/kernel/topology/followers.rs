//! Bindings to a topic that follow an exchange of the same name.
//!
//! In AMQP 1.0, the name of a topic means an exchange while there is one, and otherwise a key of `amq.topic`. A subscriber
//! therefore marks its binding to `amq.topic`, and the declaration of the exchange binds the marked queues as well. The
//! subscriber's permission to read the exchange is checked when the marked binding is created.

use super::{Topology, TopologyCommand};
use crate::ids::ConnectionId;
use crate::refusal::Refusal;
use crate::settings::{Binding, ExchangeKind};
use crate::value::Value;

/// The exchange of topics.
pub const TOPICS: &str = "amq.topic";
/// The argument of a binding to [`TOPICS`] that names the exchange to follow.
pub const FOLLOWS_EXCHANGE: &str = "x-follows-exchange";

/// The exchange that a binding follows. The second value is `KEY` if the binding's key is `EXCHANGE/KEY`.
#[must_use]
pub fn followed_exchange<'a>(
    source: &str,
    key: &'a str,
    arguments: &'a [(String, Value)],
) -> Option<(&'a str, Option<&'a str>)> {
    // With a single argument, the result cannot depend on how repeated names are stored.
    let [(name, value)] = arguments else { return None };
    let exchange =
        str::from_utf8(value.as_bytes().filter(|_| source == TOPICS && name == FOLLOWS_EXCHANGE)?).ok()?;
    match key.strip_prefix(exchange)? {
        "" => Some((exchange, None)),
        rest => Some((exchange, Some(rest.strip_prefix('/')?))),
    }
}

impl Topology {
    /// Decides the bindings that must accompany `declaration` if it creates an exchange, one for each follower. A
    /// binding is refused as by [`Topology::decide_bind`].
    #[must_use]
    pub fn decide_followers(&self, declaration: &TopologyCommand) -> Vec<Result<TopologyCommand, Refusal>> {
        let TopologyCommand::DeclareExchange { name, settings } = declaration else { return Vec::new() };
        let (mut next, mut decided) = (None, Vec::new());
        for marked in self.exchange(TOPICS).into_iter().flat_map(|topics| topics.bindings()) {
            let followed = followed_exchange(TOPICS, marked.key(), marked.arguments());
            let Some((_, key)) = followed.filter(|(exchange, _)| *exchange == &**name) else { continue };
            let key = key.unwrap_or(if settings.kind == ExchangeKind::Topic { "#" } else { "" }).to_owned();
            let binding =
                Binding { source: name.to_string(), key, arguments: Vec::new(), ..marked.to_binding() };
            let owner = self.queue(marked.destination().1).and_then(|queue| queue.settings.exclusive);
            let next = next.get_or_insert_with(|| self.apply(declaration));
            let result = next.decide_bind(&binding, owner.unwrap_or(ConnectionId(0))).transpose();
            result.iter().flatten().for_each(|command| next.apply_one(command));
            decided.extend(result);
        }
        decided
    }
}
