//! RabbitMQ's federation: upstreams, sets of them, and the policies that apply them to exchanges and queues.

use super::fields::Fields;
use crate::route::{
    Buffer, MAX_WINDOW, Marks, PRIORITY, Place, Queue, Route, Source, SourceExchange, Target, When,
};
use fairlead_kernel::Value;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::{EXPIRY_MAX, ExchangeKind};
use fairlead_kernel::topology::{PolicyDefinition, PolicyKind, Topology};
use serde_json::Value as Json;

/// The policy key that names one upstream, and the key that names a set.
pub const POLICY_KEYS: [&str; 2] = ["federation-upstream", "federation-upstream-set"];
/// The set that has every upstream of a virtual host.
pub(crate) const ALL: &str = "all";
const HARMLESS: [&str; 5] = ["ack-mode", "reconnect-delay", "ha-policy", "bind-nowait", "channel-use-mode"];

/// An upstream, with the overrides of a set applied.
pub(crate) struct Upstream {
    pub(crate) place: Place,
    exchange: Option<String>,
    queue: Option<String>,
    buffer: Buffer,
    max_hops: u8,
    window: u32,
    consumer_tag: Option<String>,
    trust_user_id: bool,
    /// Whether the buffer queue of a link stays when the link is deleted.
    pub(crate) keeps_buffer: bool,
}

/// An exchange or a queue that a policy federates.
pub(crate) struct Federated<'a> {
    pub(crate) name: &'a str,
    /// The type of an exchange, or `None` for a queue.
    pub(crate) exchange_kind: Option<ExchangeKind>,
    /// The upstream and the set that the policy names.
    pub(crate) upstream: Option<&'a str>,
    pub(crate) set: Option<&'a str>,
}

impl Upstream {
    /// `overrides` is a member of a set.
    pub(crate) fn parse(value: &Json, overrides: Option<&Json>) -> Result<Upstream, String> {
        let mut fields = Fields::of("value", value)?;
        overrides
            .map(|it| Fields::of("a member", it))
            .transpose()?
            .into_iter()
            .for_each(|it| fields.overlay(it));
        fields.ignore(&HARMLESS);
        fields.ignore(&["upstream"]);
        let (time, defaults) = (0..=EXPIRY_MAX.unsigned_abs(), Buffer::default());
        let prefetch = fields.number("prefetch-count", 0..=u32::MAX.into())?.filter(|count| *count > 0);
        let upstream = Upstream {
            place: fields.place("uri")?,
            exchange: fields.name("exchange")?,
            queue: fields.name("queue")?,
            buffer: Buffer {
                expires_ms: fields.number("expires", time.clone())?.unwrap_or(defaults.expires_ms),
                message_ttl_ms: fields.number("message-ttl", time)?.unwrap_or(0),
                queue_type: fields.word("queue-type", &["classic", "quorum"])?,
                ..defaults
            },
            max_hops: fields.number("max-hops", 1..=255)?.map_or(1, |hops| hops as u8),
            window: prefetch.map_or(MAX_WINDOW, |count| count.min(MAX_WINDOW.into()) as u32),
            consumer_tag: fields.name("consumer-tag")?,
            trust_user_id: fields.flag("trust-user-id")?,
            keeps_buffer: fields.word("resource-cleanup-mode", &["default", "never"])?.as_deref()
                == Some("never"),
        };
        fields.finish().map(|()| upstream)
    }

    /// The link that brings messages to one exchange or queue of `vhost`.
    pub(crate) fn route(&self, vhost: &str, object: &Federated<'_>) -> Result<Route, String> {
        let (from, to, name) = (self.place.clone(), Place::Local(vhost.to_owned()), object.name.to_owned());
        let route = if let Some(kind) = object.exchange_kind {
            let upstream = self.exchange.clone().unwrap_or(name.clone());
            let source = SourceExchange {
                name: upstream,
                keys: None,
                buffer: self.buffer.clone(),
                declare: Some(kind),
            };
            Route::new(
                (from, Source::Exchange(source)),
                (to, Target::Exchange { name: Some(name), key: None }),
            )
        } else {
            let source =
                Queue { name: self.queue.clone().unwrap_or(name.clone()), declare: Some(Vec::new()) };
            let route =
                Route::new((from, Source::Queue(source)), (to, Target::Queue(Queue { name, declare: None })));
            Route {
                when: When::Consumers,
                marks: Marks { original_address: true, ..Marks::default() },
                consumer_arguments: vec![(PRIORITY.to_owned(), Value::Int32(-1))],
                ..route
            }
        };
        let Upstream { max_hops, window, trust_user_id, .. } = *self;
        Route { max_hops, window, trust_user_id, consumer_tag: self.consumer_tag.clone(), ..route }.checked()
    }
}

/// The members of a set: the name of each upstream, with the keys that override its own.
pub(crate) fn members(set: &Json) -> Result<Vec<(&str, &Json)>, String> {
    const EXPECTED: &str = "value is invalid, expected a list of objects with the key upstream";
    let member = |json| Some((Json::get(json, "upstream")?.as_str()?, json));
    let members: Vec<_> = set.as_array().and_then(|it| it.iter().map(member).collect()).ok_or(EXPECTED)?;
    for (_, overrides) in &members {
        // Only an upstream's owner may choose where its password is sent.
        if overrides.get("uri").is_some() {
            return Err("a member of a set has a uri, expected it in the upstream".to_owned());
        }
        Upstream::parse(&serde_json::json!({ "uri": "amqp://" }), Some(overrides))?;
    }
    Ok(members)
}

/// The exchanges and queues of a virtual host whose policies have a federation key.
pub(crate) fn federated(topology: &Topology) -> Vec<Federated<'_>> {
    fn keys(policy: &PolicyDefinition) -> [Option<&str>; 2] {
        POLICY_KEYS.map(|key| policy.other_keys.iter().find(|(name, _)| name == key)?.1.as_text())
    }
    let policies = topology.policies().iter().filter(|policy| policy.kind() == PolicyKind::Regular);
    let policies: Vec<_> =
        policies.map(|it| (&*it.name, keys(it))).filter(|(_, keys)| *keys != [None, None]).collect();
    if policies.is_empty() {
        return Vec::new();
    }
    // The queues of bridges and the exchanges of management belong to this broker alone.
    let is_own = |name: &str| {
        name.is_empty() || ["bridge.", "qmf.", "qpid."].iter().any(|prefix| name.starts_with(prefix))
    };
    let exchanges = topology.exchanges().filter(|it| !it.settings().internal);
    let exchanges = exchanges.map(|it| (&**it.name(), it.policy(), Some(it.settings().kind)));
    let queues =
        topology.queues().filter(|it| it.settings().exclusive.is_none() && !it.name().starts_with("amq."));
    let objects = exchanges.chain(queues.map(|it| (&**it.name(), it.policy(), None)));
    let federated = objects.filter(|(name, ..)| !is_own(name)).filter_map(|(name, policy, exchange_kind)| {
        let (_, [upstream, set]) = *policies.iter().find(|(name, _)| Some(*name) == policy)?;
        Some(Federated { name, exchange_kind, upstream, set })
    });
    federated.collect()
}

impl Federated<'_> {
    pub(crate) fn resource(&self) -> Resource {
        if self.exchange_kind.is_some() { Resource::Exchange } else { Resource::Queue }
    }
}
