//! Finds the queue or exchange that an address means, and creates missing queues.

use super::address::{Address, Hint, TOPICS, checked_name};
use crate::error::Fault;
use crate::procedure::Engine;
use crate::spec::amqp_error;
use fairlead_arguments::declare::{REPLY_TO_PREFIX, RESERVED_PREFIX};
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::settings::{Binding, Destination, ExchangeKind, MatchMode, QueueSettings};
use std::sync::Arc;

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
    pub(crate) async fn resolve(&self, address: &str, hint: Hint) -> Result<Arc<Route>, Fault> {
        Ok(Arc::new(match Address::parse(address, hint)? {
            // A reply to a disconnected requester is unroutable, and must not detach the link.
            Address::ExistingQueue(name) if name.starts_with(REPLY_TO_PREFIX) => {
                Route { kind: RouteKind::Exchange, ..Route::to_queue(name) }
            }
            Address::ExistingQueue(name) | Address::Queue(name) if self.has_queue(&name).await? => {
                Route::to_queue(name)
            }
            Address::ExistingQueue(name) => return Err(Refusal::NotFound(Resource::Queue, name).into()),
            Address::Queue(name) => self.create_queue(&name).await?,
            Address::Exchange(exchange, key) => match self.exchange_kind(&exchange).await? {
                None if !exchange.is_empty() => {
                    return Err(Refusal::NotFound(Resource::Exchange, exchange).into());
                }
                _ => Route { exchange, key, kind: RouteKind::Exchange },
            },
            Address::Topic(key) => Route::to_topic(key),
            Address::Name(name, hint) => self.resolve_name(&name, hint).await?,
        }))
    }

    async fn resolve_name(&self, name: &str, hint: Hint) -> Result<Route, Fault> {
        if hint != Hint::Topic && self.has_queue(name).await? {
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
            Hint::None | Hint::Queue => self.create_queue(name).await,
        }
    }

    /// Resolves Artemis's `TOPIC::QUEUE`.
    async fn resolve_qualified(&self, topic: &str, queue: &str) -> Result<Route, Fault> {
        if !self.has_queue(queue).await? {
            let binding = self.binding(&self.topic(topic).await?, queue).await?;
            self.create_queue(queue).await?;
            if let Err(refusal) = self.engine.ask(Request::Bind(binding)).await {
                // The binding's error is the one that the client needs.
                let _ = self.delete_unused(queue).await;
                return Err(refusal.into());
            }
        }
        Ok(Route::to_queue(queue.to_owned()))
    }

    async fn topic(&self, name: &str) -> Result<Route, Fault> {
        match self.exchange(name, RouteKind::Topic).await? {
            Some(route) => Ok(route),
            None => checked_name(name).map(Route::to_topic),
        }
    }

    /// Reads a name as `EXCHANGE` or as `EXCHANGE/KEY`, if there is such an exchange.
    async fn exchange(&self, name: &str, kind: RouteKind) -> Result<Option<Route>, Fault> {
        let split = name.split_once('/').map(|(exchange, key)| (exchange, Some(key)));
        for (exchange, key) in std::iter::once((name, None)).chain(split) {
            if !exchange.is_empty() && self.exchange_kind(exchange).await?.is_some() {
                return Ok(Some(Route {
                    exchange: exchange.to_owned(),
                    key: key.map(checked_name).transpose()?,
                    kind,
                }));
            }
        }
        Ok(None)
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

    async fn create_queue(&self, name: &str) -> Result<Route, Fault> {
        let name = checked_name(name)?;
        if !self.creates_queues || name.is_empty() || name.starts_with(RESERVED_PREFIX) {
            return Err(Refusal::NotFound(Resource::Queue, name).into());
        }
        let settings = Box::new(QueueSettings { durable: true, ..QueueSettings::default() });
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

    /// The binding by which a queue subscribes to a route. Without a key it gets all topics of a topic exchange.
    pub(super) async fn binding(&self, route: &Route, queue: &str) -> Result<Binding, Refusal> {
        let key = match &route.key {
            Some(key) => key,
            None if self.exchange_kind(&route.exchange).await? == Some(ExchangeKind::Topic) => "#",
            None => "",
        };
        Ok(Binding {
            source: route.exchange.clone(),
            destination: Destination::Queue(queue.to_owned()),
            key: key.to_owned(),
            match_mode: MatchMode::All,
            arguments: Vec::new(),
        })
    }
}
