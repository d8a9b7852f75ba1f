//! Finds the queue or exchange that an address means, and creates missing queues.

use super::address::{Address, Hint, MAX_NAME, as_exchanges, checked_name};
use crate::error::Fault;
use crate::procedure::Engine;
use crate::spec::amqp_error;
use fairlead_arguments::declare::{REPLY_TO_PREFIX, RESERVED_PREFIX};
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{QueueDescribed, Reply, Request};
use fairlead_kernel::settings::{Argument, Binding, Destination, ExchangeKind, MatchMode, QueueSettings};
use fairlead_kernel::topology::{FOLLOWS_EXCHANGE, TOPICS};
use fairlead_kernel::{Refusal, Value};
use std::sync::Arc;

/// The argument of a queue that was created because a sender used a name without saying what kind of node it means.
const CREATED_BY_SENDER: &str = "created-by-sender";
/// The argument that names the topic for which a queue was created. Other links may attach before it is bound.
const CREATED_FOR_TOPIC: &str = "created-for-topic";

/// Where the messages for an address are published.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) exchange: String,
    /// `None` takes the key from each message's subject.
    pub(crate) key: Option<String>,
    pub(crate) kind: RouteKind,
}

/// Determines the outcome of a message that reaches no queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteKind {
    Queue,
    Exchange,
    Topic,
}

impl Route {
    fn to_queue(name: String) -> Route {
        Route { exchange: String::new(), key: Some(name), kind: RouteKind::Queue }
    }

    fn to_topic(key: String) -> Route {
        Route { exchange: TOPICS.to_owned(), key: Some(key), kind: RouteKind::Topic }
    }

    /// The queue's name, if the address is that of a queue.
    pub(crate) fn queue(&self) -> Option<&str> {
        self.key.as_deref().filter(|_| self.kind == RouteKind::Queue)
    }
}

/// Resolves addresses with a connection's permissions.
pub(crate) struct Resolver {
    pub(crate) engine: Engine,
    pub(crate) creates_queues: bool,
}

impl Resolver {
    /// Resolves the address of a sender, or of one message.
    pub(crate) async fn resolve_target(&self, address: &str, hint: Hint) -> Result<Arc<Route>, Fault> {
        self.resolve(address, hint, true).await
    }

    pub(super) async fn resolve_source(&self, address: &str, hint: Hint) -> Result<Arc<Route>, Fault> {
        self.resolve(address, hint, false).await
    }

    async fn resolve(&self, address: &str, hint: Hint, is_target: bool) -> Result<Arc<Route>, Fault> {
        Ok(Arc::new(match Address::parse(address, hint)? {
            // A reply to a disconnected requester is unroutable, and must not detach the link.
            Address::ExistingQueue(name) if name.starts_with(REPLY_TO_PREFIX) => {
                Route { kind: RouteKind::Exchange, ..Route::to_queue(name) }
            }
            Address::ExistingQueue(name) | Address::Queue(name) if self.has_queue(&name).await? => {
                Route::to_queue(name)
            }
            Address::ExistingQueue(name) => return Err(Refusal::NotFound(Resource::Queue, name).into()),
            Address::Queue(name) => self.create_queue(&name, None).await?,
            Address::Exchange(exchange, key) => match self.exchange_kind(&exchange).await? {
                None if !exchange.is_empty() => {
                    return Err(Refusal::NotFound(Resource::Exchange, exchange).into());
                }
                _ => Route { exchange, key, kind: RouteKind::Exchange },
            },
            Address::Topic(key) => Route::to_topic(key),
            Address::Name(name, hint) => self.resolve_name(&name, hint, is_target).await?,
        }))
    }

    async fn resolve_name(&self, name: &str, hint: Hint, is_target: bool) -> Result<Route, Fault> {
        let is_guess = is_target && hint == Hint::None;
        if hint != Hint::Topic && self.has_queue(name).await? {
            if is_guess {
                self.check_hides_no_exchange(name).await?;
            }
            return Ok(Route::to_queue(name.to_owned()));
        }
        if let Some((topic, queue)) = name.split_once("::") {
            return self.resolve_qualified(topic, queue).await;
        }
        match hint {
            Hint::Topic => self.topic(name).await,
            Hint::None if let Some(route) = self.exchange(name, RouteKind::Exchange).await? => Ok(route),
            // This is more likely a mistyped prefix than the name of a new queue.
            Hint::None if name.starts_with('/') || name.contains("://") => {
                let expected = "/queues/, /queue/, /exchanges/, /exchange/, /topic/, queue:// or topic://";
                Err(Fault::new(
                    amqp_error::NOT_FOUND,
                    format_args!("unknown address '{name}'; expected the prefix {expected}"),
                ))
            }
            Hint::None | Hint::Queue => {
                self.create_queue(name, is_guess.then_some((CREATED_BY_SENDER, Value::Boolean(true)))).await
            }
        }
    }

    /// Refuses a name if an early sender has created a queue that has no consumer, and an exchange has the name too.
    /// Either choice could send the messages where no application expects them.
    async fn check_hides_no_exchange(&self, name: &str) -> Result<(), Fault> {
        let Some(Route { exchange, .. }) = self.exchange(name, RouteKind::Exchange).await? else {
            return Ok(());
        };
        // A queue that is unavailable reports that for each message.
        let Ok(Some(queue)) = self.describe_queue(name).await else { return Ok(()) };
        if queue.consumers > 0 || queue.settings.arguments.iter().all(|it| it.name != CREATED_BY_SENDER) {
            return Ok(());
        }
        let text = format!(
            "the address means both an exchange and a queue without consumers that was created on first use; expected 'queue://{name}' or 'topic://{name}'"
        );
        if self.is_bound(&exchange, name, None).await? {
            Ok(())
        } else {
            Err(Fault::new(amqp_error::PRECONDITION_FAILED, text))
        }
    }

    /// Resolves Artemis's `TOPIC::QUEUE`. In Artemis, a queue that is used directly belongs to an address of its own name.
    async fn resolve_qualified(&self, topic: &str, queue: &str) -> Result<Route, Fault> {
        let binding = self.binding(&self.topic(topic).await?, queue).await?;
        if !self.has_queue(queue).await? {
            self.create_queue(queue, Some((CREATED_FOR_TOPIC, Value::Text(topic.to_owned())))).await?;
            if let Err(refusal) = self.bind(&binding, Some(topic)).await {
                // The binding's error is the one that the client needs.
                let _ = self.delete_unused(queue).await;
                return Err(refusal.into());
            }
        } else if topic != queue && !self.belongs_to(queue, topic, &binding).await? {
            return Err(Fault::new(
                amqp_error::NOT_FOUND,
                format_args!(
                    "queue '{queue}' is not bound to '{topic}'; bind it, or use the address 'queue://{queue}'"
                ),
            ));
        }
        Ok(Route::to_queue(queue.to_owned()))
    }

    async fn belongs_to(&self, queue: &str, topic: &str, binding: &Binding) -> Result<bool, Refusal> {
        // If the topic is a whole exchange, a binding with any key will do.
        let key = (binding.source != topic).then_some(&*binding.key);
        let names_topic = |it: &Argument| it.name == CREATED_FOR_TOPIC && it.value.as_text() == Some(topic);
        Ok(self.is_bound(&binding.source, queue, key).await?
            || self.is_bound(TOPICS, queue, Some(topic)).await?
            || self
                .describe_queue(queue)
                .await?
                .is_some_and(|it| it.settings.arguments.iter().any(names_topic)))
    }

    async fn topic(&self, name: &str) -> Result<Route, Fault> {
        match self.exchange(name, RouteKind::Topic).await? {
            Some(route) => Ok(route),
            None => checked_name(name).map(Route::to_topic),
        }
    }

    /// Reads a name as `EXCHANGE` or as `EXCHANGE/KEY`, if there is such an exchange.
    async fn exchange(&self, name: &str, kind: RouteKind) -> Result<Option<Route>, Fault> {
        for (exchange, key) in as_exchanges(name) {
            if self.exchange_kind(exchange).await?.is_some() {
                return Ok(Some(Route {
                    exchange: exchange.to_owned(),
                    key: key.map(checked_name).transpose()?,
                    kind,
                }));
            }
        }
        Ok(None)
    }

    pub(super) async fn describe_queue(&self, name: &str) -> Result<Option<Box<QueueDescribed>>, Refusal> {
        Ok(match self.engine.ask(Request::DescribeQueue { name: name.to_owned() }).await? {
            Reply::QueueDescribed(queue) => queue,
            _ => None,
        })
    }

    /// Whether a queue is bound to an exchange, with this key if one is given.
    pub(super) async fn is_bound(
        &self,
        exchange: &str,
        queue: &str,
        key: Option<&str>,
    ) -> Result<bool, Refusal> {
        let (exchange, queue, key) = (exchange.to_owned(), Some(queue.to_owned()), key.map(str::to_owned));
        let reply = self.engine.ask(Request::FindBinding { exchange, queue, key, arguments: None }).await?;
        Ok(matches!(reply, Reply::BindingFound(found) if found.queue_matched && found.key_matched))
    }

    async fn exchange_kind(&self, name: &str) -> Result<Option<ExchangeKind>, Refusal> {
        Ok(match self.engine.ask(Request::DescribeExchange { name: name.to_owned() }).await? {
            Reply::ExchangeDescribed(Some(settings)) => Some(settings.kind),
            _ => None,
        })
    }

    /// Asks for the queue's default binding, which any node of a cluster can answer by itself.
    pub(crate) async fn has_queue(&self, name: &str) -> Result<bool, Refusal> {
        let request = Request::FindBinding {
            exchange: String::new(),
            queue: Some(name.to_owned()),
            key: None,
            arguments: None,
        };
        Ok(matches!(self.engine.ask(request).await?, Reply::BindingFound(found) if found.queue))
    }

    async fn create_queue(&self, name: &str, mark: Option<(&str, Value)>) -> Result<Route, Fault> {
        let name = checked_name(name)?;
        if !self.creates_queues || name.is_empty() || name.starts_with(RESERVED_PREFIX) {
            return Err(Refusal::NotFound(Resource::Queue, name).into());
        }
        let arguments = Vec::from_iter(mark.map(|(name, value)| Argument {
            name: name.to_owned(),
            value,
            compared: false,
        }));
        let settings = Box::new(QueueSettings { durable: true, arguments, ..QueueSettings::default() });
        self.engine.ask(Request::EnsureQueue { name: name.clone(), settings }).await?;
        Ok(Route::to_queue(name))
    }

    /// Deletes a queue, unless it has consumers.
    pub(crate) async fn delete_unused(&self, queue: &str) -> Result<Reply, Refusal> {
        let name = queue.to_owned();
        self.engine
            .ask(Request::DeleteQueue { name, if_unused: true, if_empty: false, if_drained: false })
            .await
    }

    /// Creates the binding of a subscription. One that was resolved from the `name` of a topic also gets the bindings that
    /// keep it subscribed when an exchange of that name is declared or deleted, as far as the user may read from there.
    pub(super) async fn bind(&self, binding: &Binding, name: Option<&str>) -> Result<(), Refusal> {
        // Clients cannot declare or delete an exchange with a reserved name.
        let name =
            name.filter(|it| it.len() <= MAX_NAME && !it.starts_with(RESERVED_PREFIX)).unwrap_or_default();
        let mut is_bound = binding.source != TOPICS;
        if is_bound {
            self.engine.ask(Request::Bind(binding.clone())).await?;
        }
        for (exchange, _) in as_exchanges(name) {
            let arguments = vec![(FOLLOWS_EXCHANGE.to_owned(), Value::Text(exchange.to_owned()))];
            let marked =
                Binding { source: TOPICS.to_owned(), key: name.to_owned(), arguments, ..binding.clone() };
            match self.engine.ask(Request::Bind(marked)).await {
                Ok(_) => is_bound = true,
                Err(Refusal::Forbidden(_) | Refusal::TooMany { .. }) => {}
                Err(refusal) => return Err(refusal),
            }
        }
        if !is_bound {
            self.engine.ask(Request::Bind(binding.clone())).await?;
        }
        Ok(())
    }

    /// The key with which a queue subscribes to an exchange. Without a key it gets all topics of a topic exchange.
    pub(super) async fn binding_key<'k>(
        &self,
        exchange: &str,
        key: Option<&'k str>,
    ) -> Result<&'k str, Refusal> {
        Ok(match key {
            Some(key) => key,
            None if self.exchange_kind(exchange).await? == Some(ExchangeKind::Topic) => "#",
            None => "",
        })
    }

    /// The binding by which a queue subscribes to a route.
    pub(super) async fn binding(&self, route: &Route, queue: &str) -> Result<Binding, Refusal> {
        let key = self.binding_key(&route.exchange, route.key.as_deref()).await?;
        Ok(Binding {
            source: route.exchange.clone(),
            destination: Destination::Queue(queue.to_owned()),
            key: key.to_owned(),
            match_mode: MatchMode::All,
            arguments: Vec::new(),
        })
    }
}
