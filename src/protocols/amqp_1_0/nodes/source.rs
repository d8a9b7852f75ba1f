//! Starts the consumer of a link on which a client receives.

use super::address::{Address, Hint};
use super::dynamic::DynamicNode;
use super::filters::Filters;
use super::resolver::Resolver;
use super::subscription::Subscription;
use crate::codec::{Composite, Encoded};
use crate::error::Fault;
use crate::message::to_value;
use crate::spec::{Attach, Source, sender_settle_mode, std_dist_mode, terminus_durability};
use fairlead_arguments::declare::REPLY_TO_PREFIX;
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::settings::{ConsumerSettings, QueueKind};
use fairlead_kernel::stream::CONSUMER_NAME;
use fairlead_kernel::{ConsumerId, Value};

/// A client's request to receive from a node.
pub(crate) struct SourceRequest<'a> {
    pub(crate) resolver: &'a Resolver,
    pub(crate) attach: &'a Attach<'a>,
    pub(crate) container: &'a str,
    /// An unpredictable text for generated names.
    pub(crate) token: &'a str,
    pub(crate) consumer: ConsumerId,
    pub(crate) max_unsettled: u32,
}

/// The node of a link that is attached.
#[derive(Default)]
pub(crate) struct OpenedNode {
    /// The encoded source or target for the answer.
    pub(crate) terminus: Vec<u8>,
    /// The queue that the link sends to or consumes from. Direct reply-to has none.
    pub(crate) queue: Option<String>,
    pub(crate) created: Option<DynamicNode>,
    pub(crate) is_durable_subscription: bool,
}

impl SourceRequest<'_> {
    pub(crate) async fn open(&self, source: Option<Source<'_>>) -> Result<OpenedNode, Fault> {
        let Some(source) = source else { return self.recover_subscription().await };
        let filters = Filters::read(source.filter)?;
        if !source.dynamic {
            return self.open_address(source, &filters).await;
        }
        if source.capabilities.contains("rabbitmq:volatile-queue") {
            return self.open_replies(source).await;
        }
        let node = DynamicNode::new(self.token, source.capabilities, source.dynamic_node_properties);
        let address = node.create(&self.resolver.engine).await?;
        let opened = self.open_address(Source { address: Some(&address), ..source }, &filters).await;
        if let (Err(_), Some(queue)) = (&opened, address.strip_prefix("/queues/")) {
            self.resolver.delete_unused(queue).await?;
        }
        Ok(OpenedNode { created: Some(node), ..opened? })
    }

    async fn open_address(&self, source: Source<'_>, filters: &Filters) -> Result<OpenedNode, Fault> {
        let address = source.address.unwrap_or_default();
        let route = self.resolver.resolve_source(address, self.hint(address, source).await?).await?;
        let is_stream = match route.queue().filter(|_| !filters.stream_arguments.is_empty()) {
            Some(queue) => self.is_stream(queue).await?,
            None => false,
        };
        let applied = filters.applied(route.queue().is_none(), is_stream);
        let terminus = Source { filter: applied.as_deref().map(Encoded), ..source }.to_bytes();
        if let Some(queue) = route.queue() {
            let browse = source.distribution_mode == Some(std_dist_mode::COPY);
            let settings = ConsumerSettings {
                browse,
                no_local: filters.no_local,
                selector: filters.selector.clone(),
                arguments: filters.stream_arguments.iter().cloned().chain(self.offset_name()).collect(),
                ..ConsumerSettings::default()
            };
            self.resolver.engine.ask(self.subscribe(queue, settings)).await?;
            return Ok(OpenedNode { terminus, queue: Some(queue.to_owned()), ..OpenedNode::default() });
        }
        if filters.selector.as_ref().is_some_and(|selector| selector.has_filters()) {
            return Err(Fault::invalid(
                "SQL and property filters need a queue or a stream; use a selector on a topic",
            ));
        }
        let is_durable = source.durable != terminus_durability::NONE;
        let subscription =
            Subscription::new(self.container, self.attach.name, self.token, is_durable, source.capabilities)?;
        if subscription.is_shared && filters.no_local {
            return Err(Fault::invalid("the no-local filter cannot be used in a shared subscription"));
        }
        let binding = filters.apply(self.resolver.binding(&route, &subscription.queue).await?)?;
        let settings = subscription.settings(address, &binding, filters);
        subscription.join(self.resolver, &settings, &binding, &self.subscribe_to(&subscription)).await?;
        Ok(opened_subscription(subscription, terminus))
    }

    async fn is_stream(&self, queue: &str) -> Result<bool, Fault> {
        let reply = self.resolver.engine.ask(Request::DescribeQueue { name: queue.to_owned() }).await?;
        Ok(matches!(reply, Reply::QueueDescribed(Some(queue)) if queue.settings.kind == QueueKind::Stream))
    }

    /// The link property under whose value a stream stores the consumer's offset.
    fn offset_name(&self) -> Option<(String, Value)> {
        let name = self.attach.properties?.entries().get(CONSUMER_NAME)?;
        Some((CONSUMER_NAME.to_owned(), to_value(name).unwrap_or(Value::Void)))
    }

    /// The kind of a source. A plain name stays a topic for a durable subscription to it, even if its exchange is deleted
    /// or a queue gets the name.
    async fn hint(&self, address: &str, source: Source<'_>) -> Result<Hint, Fault> {
        let hint = Hint::of_capabilities(source.capabilities);
        if source.durable != terminus_durability::NONE
            && matches!(Address::parse(address, hint)?, Address::Name(_, Hint::None))
            && let Ok(subscription) =
                Subscription::new(self.container, self.attach.name, self.token, true, source.capabilities)
            && subscription.exists_for(self.resolver, address).await?
        {
            return Ok(Hint::Topic);
        }
        Ok(hint)
    }

    async fn open_replies(&self, source: Source<'_>) -> Result<OpenedNode, Fault> {
        let (token, tag) = (self.token.to_owned(), self.attach.name.to_owned());
        let address = format!("/queues/{REPLY_TO_PREFIX}{token}");
        self.resolver.engine.ask(Request::SubscribeReplies { consumer: self.consumer, token, tag }).await?;
        let terminus = Source { address: Some(&address), filter: None, ..source }.to_bytes();
        Ok(OpenedNode { terminus, ..OpenedNode::default() })
    }

    async fn recover_subscription(&self) -> Result<OpenedNode, Fault> {
        let mut subscription = Subscription::new(
            self.container,
            self.attach.name,
            self.token,
            true,
            self.attach.desired_capabilities,
        )?;
        let terminus = subscription.recover(self.resolver).await?;
        self.resolver.engine.ask(self.subscribe_to(&subscription)).await?;
        Ok(opened_subscription(subscription, terminus))
    }

    fn subscribe_to(&self, subscription: &Subscription) -> Request {
        let settings = ConsumerSettings {
            exclusive: !subscription.is_shared,
            is_subscription: true,
            ..ConsumerSettings::default()
        };
        self.subscribe(&subscription.queue, settings)
    }

    fn subscribe(&self, queue: &str, settings: ConsumerSettings) -> Request {
        let priority =
            self.attach.properties.and_then(|it| it.entries().get("rabbitmq:priority")?.value().as_integer());
        let settings = ConsumerSettings {
            tag: self.attach.name.to_owned(),
            acknowledge: self.attach.snd_settle_mode != sender_settle_mode::SETTLED && !settings.browse,
            priority: priority.map_or(0, |priority| priority.clamp(i32::MIN.into(), i32::MAX.into()) as i32),
            granted: true,
            window: Some(self.max_unsettled),
            origin_ids: self.attach.desired_capabilities.contains(crate::bridging::CAPABILITY),
            ..settings
        };
        Request::Subscribe { consumer: self.consumer, queue: queue.to_owned(), settings: Box::new(settings) }
    }
}

fn opened_subscription(subscription: Subscription, terminus: Vec<u8>) -> OpenedNode {
    OpenedNode {
        terminus,
        queue: Some(subscription.queue),
        created: None,
        is_durable_subscription: subscription.is_durable,
    }
}
