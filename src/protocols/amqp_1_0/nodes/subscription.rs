//! Subscriptions to topics and exchanges. Each is a bound queue, whose arguments record what it subscribes to.

use super::address::{Address, Hint, checked_name};
use super::filters::{self, Filters};
use super::resolver::Resolver;
use crate::codec::{Composite, Encoded, Symbols};
use crate::error::Fault;
use crate::spec::{Source, amqp_error, std_dist_mode, terminus_durability, terminus_expiry_policy};
use fairlead_kernel::extensions::Extensions;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::settings::{Argument, Binding, QueueSettings};
use fairlead_kernel::{ConnectionId, Refusal, Value};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use std::sync::Arc;

const ARGUMENT_PREFIX: &str = "subscription-";
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%').add(b'/');
/// A shared subscription can be created or deleted by another link between two requests.
const ATTEMPTS: usize = 3;

/// The identity and the kind of a subscription.
pub(super) struct Subscription {
    pub(super) queue: String,
    pub(super) is_durable: bool,
    pub(super) is_shared: bool,
    is_global: bool,
}

impl Subscription {
    /// `token` names a subscription that is private to its link.
    pub(super) fn new(
        container: &str,
        link: &str,
        token: &str,
        is_durable: bool,
        capabilities: Symbols<'_>,
    ) -> Result<Subscription, Fault> {
        let (is_shared, is_global) = (capabilities.contains("shared"), capabilities.contains("global"));
        let container = utf8_percent_encode(if is_global { "" } else { container }, ESCAPED);
        let name = utf8_percent_encode(link.split_once('|').map_or(link, |(name, _)| name), ESCAPED);
        let queue = match (is_durable, is_shared) {
            (true, _) => format!("subscription/{container}/{name}"),
            (false, true) => format!("subscription-volatile/{container}/{name}"),
            (false, false) => format!("amq.gen-{token}"),
        };
        Ok(Subscription { queue: checked_name(&queue)?, is_durable, is_shared, is_global })
    }

    pub(super) fn settings(&self, address: &str, binding: &Binding, filters: &Filters) -> QueueSettings {
        let filter = filters.selector.as_ref().map(|selector| selector.text().to_owned());
        let mut headers = binding.arguments.clone();
        headers.sort_by(|left, right| left.0.cmp(&right.0));
        let arguments = [
            ("address", Some(Value::Text(address.to_owned()))),
            ("key", Some(Value::Text(binding.key.clone()))),
            ("key-filter", filters.binding_key.is_some().then_some(Value::Boolean(true))),
            ("headers", (!headers.is_empty()).then_some(Value::Map(headers))),
            ("selector", filter.clone().map(Value::Text)),
            ("no-local", filters.no_local.then_some(Value::Boolean(true))),
            ("shared", self.is_shared.then_some(Value::Boolean(true))),
        ];
        let arguments = arguments.into_iter().filter_map(|(name, value)| {
            Some(Argument { name: format!("{ARGUMENT_PREFIX}{name}"), value: value?, compared: true })
        });
        let extensions = Extensions { filter, no_local: filters.no_local, ..Extensions::default() };
        QueueSettings {
            durable: self.is_durable,
            auto_delete: !self.is_durable,
            exclusive: (!self.is_durable && !self.is_shared).then_some(ConnectionId(0)),
            extensions: (extensions != Extensions::default()).then(|| Arc::new(extensions)),
            arguments: arguments.collect(),
            ..QueueSettings::default()
        }
    }

    /// Declares, binds and subscribes. A queue that was created for this is deleted again after a failure.
    pub(super) async fn join(
        &self,
        resolver: &Resolver,
        settings: &QueueSettings,
        binding: &Binding,
        subscribe: &Request,
    ) -> Result<(), Fault> {
        let has_binding_filter =
            ["key-filter", "headers"].iter().any(|name| argument(settings, name).is_some());
        let topic = match address_of(settings) {
            Some(Address::Name(name, _)) if !has_binding_filter => Some(name),
            _ => None,
        };
        let mut attempts = 1;
        loop {
            let is_new = self.declare(resolver, settings, binding, subscribe).await?;
            // An existing queue is bound too, because its address may have another meaning by now.
            let result = match resolver.bind(binding, topic.as_deref()).await {
                Ok(()) => resolver.engine.ask(subscribe.clone()).await,
                Err(refusal) => Err(refusal),
            };
            let Err(refusal) = result else { return Ok(()) };
            if is_new {
                // This fails if another link has joined meanwhile, which then keeps the queue.
                let _ = resolver.delete_unused(&self.queue).await;
            }
            if attempts == ATTEMPTS || !matches!(refusal, Refusal::NotFound(..)) {
                return Err(refusal.into());
            }
            attempts += 1;
        }
    }

    /// Creates the queue, or replaces one that subscribes to something else. Returns whether the queue is new.
    async fn declare(
        &self,
        resolver: &Resolver,
        wanted: &QueueSettings,
        binding: &Binding,
        subscribe: &Request,
    ) -> Result<bool, Fault> {
        if let Some(stored) = resolver.describe_queue(&self.queue).await? {
            if argument(&stored.settings, "shared").is_some() != self.is_shared {
                let text = format!(
                    "'{}' cannot be both a shared and an unshared subscription; unsubscribe first",
                    self.queue
                );
                return Err(Fault::new(amqp_error::RESOURCE_LOCKED, text));
            }
            if self.is_same(resolver, &stored.settings, wanted, binding).await? {
                return Ok(false);
            }
            if stored.consumers > 0 {
                return Err(Refusal::InUse(Resource::Queue, self.queue.clone()).into());
            }
            self.delete_for(resolver, stored.settings, binding, subscribe).await?;
        }
        resolver
            .engine
            .ask(Request::DeclareQueue { name: self.queue.clone(), settings: Some(Box::new(wanted.clone())) })
            .await?;
        Ok(true)
    }

    /// Whether a link asks for what the stored subscription has. The spelling of the address does not matter, and
    /// neither do the exchanges that were declared or deleted meanwhile.
    async fn is_same(
        &self,
        resolver: &Resolver,
        stored: &QueueSettings,
        wanted: &QueueSettings,
        binding: &Binding,
    ) -> Result<bool, Refusal> {
        let is_equal = |name| argument(stored, name) == argument(wanted, name);
        let (Some(old), Some(new)) = (address_of(stored), address_of(wanted)) else { return Ok(false) };
        let has_same_key = is_equal("key") || (has_key_of(stored, &old) && has_key_of(wanted, &new));
        if !has_same_key || !["headers", "selector", "no-local"].into_iter().all(is_equal) {
            return Ok(false);
        }
        for (exchange, old_key) in old.meanings() {
            for (other, new_key) in new.meanings() {
                if other == exchange
                    && resolver.binding_key(exchange, old_key).await?
                        == resolver.binding_key(exchange, new_key).await?
                {
                    return Ok(true);
                }
            }
        }
        Ok(is_equal("key") && resolver.is_bound(&binding.source, &self.queue, Some(&binding.key)).await?)
    }

    /// Deletes the queue for its replacement. Each request that the new link needs is first tried on the old queue, so
    /// that a link that is refused discards no messages.
    async fn delete_for(
        &self,
        resolver: &Resolver,
        stored: QueueSettings,
        binding: &Binding,
        subscribe: &Request,
    ) -> Result<(), Refusal> {
        let engine = &resolver.engine;
        engine.ask(Request::EnsureQueue { name: self.queue.clone(), settings: Box::new(stored) }).await?;
        if let (Request::Subscribe { consumer, .. }, true) = (subscribe, self.is_durable) {
            // The consumer has no credit, so it gets no messages.
            engine.ask(subscribe.clone()).await?;
            engine.ask(Request::Unsubscribe { consumer: *consumer }).await?;
        }
        let Binding { source, destination, key, .. } = binding.clone();
        let trial = match engine.ask(Request::DescribeExchange { name: source.clone() }).await? {
            // The deletion of the queue would take this exchange along. A listing needs the same permissions.
            Reply::ExchangeDescribed(Some(exchange)) if exchange.auto_delete => {
                Request::ListBindings { source, destination, key }
            }
            _ => Request::Bind(binding.clone()),
        };
        let is_added = engine.ask(trial).await? == Reply::Bound { created: true };
        let deleted = resolver.delete_unused(&self.queue).await;
        if deleted.is_err() && is_added {
            engine.ask(Request::Unbind(binding.clone())).await?;
        }
        deleted.map(drop)
    }

    /// Whether the subscription exists, and was created with this address.
    pub(super) async fn exists_for(&self, resolver: &Resolver, address: &str) -> Result<bool, Refusal> {
        let stored = resolver.describe_queue(&self.queue).await?;
        Ok(stored
            .is_some_and(|it| argument(&it.settings, "address").and_then(Value::as_text) == Some(address)))
    }

    /// Looks up a durable subscription for a link without a source, and returns its encoded source.
    pub(super) async fn recover(&mut self, resolver: &Resolver) -> Result<Vec<u8>, Fault> {
        let missing =
            || Fault::new(amqp_error::NOT_FOUND, format_args!("no durable subscription '{}'", self.queue));
        let stored = resolver.describe_queue(&self.queue).await?.ok_or_else(missing)?.settings;
        self.is_shared = argument(&stored, "shared").is_some();
        let text = |name| argument(&stored, name).and_then(Value::as_text);
        let filter = filters::encode(text("selector"), argument(&stored, "no-local").is_some());
        let capabilities =
            [Some("topic"), self.is_shared.then_some("shared"), self.is_global.then_some("global")];
        let capabilities: Vec<&str> = capabilities.into_iter().flatten().collect();
        let source = Source {
            address: text("address"),
            durable: terminus_durability::UNSETTLED_STATE,
            expiry_policy: terminus_expiry_policy::NEVER,
            distribution_mode: Some(std_dist_mode::COPY),
            filter: Some(Encoded(&filter)),
            capabilities: Symbols::Listed(&capabilities),
            ..Source::default()
        };
        Ok(source.to_bytes())
    }
}

fn address_of(settings: &QueueSettings) -> Option<Address> {
    Address::parse(argument(settings, "address")?.as_text()?, Hint::Topic).ok()
}

/// Whether a subscription's key comes from its address, and not from a filter. A stored queue may lack the
/// argument that tells, so the key is compared too.
fn has_key_of(settings: &QueueSettings, address: &Address) -> bool {
    let key = argument(settings, "key").and_then(Value::as_text);
    let fits = |meant: Option<&str>| meant == key || (meant.is_none() && matches!(key, Some("" | "#")));
    argument(settings, "key-filter").is_none() && address.meanings().into_iter().any(|(_, meant)| fits(meant))
}

fn argument<'a>(settings: &'a QueueSettings, name: &str) -> Option<&'a Value> {
    let found =
        settings.arguments.iter().find(|argument| argument.name.strip_prefix(ARGUMENT_PREFIX) == Some(name));
    found.map(|argument| &argument.value)
}
