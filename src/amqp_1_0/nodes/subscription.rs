//! Subscriptions to topics and exchanges. Each is a bound queue, whose arguments record what it subscribes to.

use super::address::checked_name;
use super::filters::{self, Filters};
use super::resolver::Resolver;
use crate::codec::{Composite, Encoded, Symbols};
use crate::error::Fault;
use crate::spec::{Source, amqp_error, std_dist_mode, terminus_durability, terminus_expiry_policy};
use fairlead_kernel::extensions::Extensions;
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
        let mut attempts = 1;
        loop {
            let is_new = self.declare(resolver, settings).await?;
            // An existing queue is bound too, in case the broker stopped right after declaring it.
            let result = match resolver.engine.ask(Request::Bind(binding.clone())).await {
                Ok(_) => resolver.engine.ask(subscribe.clone()).await,
                refused => refused,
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
    async fn declare(&self, resolver: &Resolver, wanted: &QueueSettings) -> Result<bool, Fault> {
        if let Some(stored) = self.stored(resolver).await? {
            if argument(&stored, "shared").is_some() != self.is_shared {
                let text = format!(
                    "'{}' cannot be both a shared and an unshared subscription; unsubscribe first",
                    self.queue
                );
                return Err(Fault::new(amqp_error::RESOURCE_LOCKED, text));
            }
            let compared = ["address", "key", "headers", "selector", "no-local"];
            if compared.iter().all(|name| argument(&stored, name) == argument(wanted, name)) {
                return Ok(false);
            }
            resolver.delete_unused(&self.queue).await?;
        }
        resolver
            .engine
            .ask(Request::DeclareQueue { name: self.queue.clone(), settings: Some(Box::new(wanted.clone())) })
            .await?;
        Ok(true)
    }

    async fn stored(&self, resolver: &Resolver) -> Result<Option<QueueSettings>, Refusal> {
        Ok(match resolver.engine.ask(Request::DescribeQueue { name: self.queue.clone() }).await? {
            Reply::QueueDescribed(Some(queue)) => Some(queue.settings),
            _ => None,
        })
    }

    /// Looks up a durable subscription for a link without a source, and returns its encoded source.
    pub(super) async fn recover(&mut self, resolver: &Resolver) -> Result<Vec<u8>, Fault> {
        let missing =
            || Fault::new(amqp_error::NOT_FOUND, format_args!("no durable subscription '{}'", self.queue));
        let stored = self.stored(resolver).await?.ok_or_else(missing)?;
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

fn argument<'a>(settings: &'a QueueSettings, name: &str) -> Option<&'a Value> {
    let found =
        settings.arguments.iter().find(|argument| argument.name.strip_prefix(ARGUMENT_PREFIX) == Some(name));
    found.map(|argument| &argument.value)
}
