//! The work that needs replies from the engine. One procedure runs at a time, and no packet is read meanwhile.
//!
//! - `connect`: logs the client in, and gives it its session.
//! - `subscribe`: changes subscriptions.
//! - `publish`: publishes retained messages, and those with QoS 2 of a stored session.
//! - `retained`: reads retained messages.
//! - `ledger`: reads and writes the ledger of QoS 2.
//! - `owner`: sends commands to the owner of wills and retained messages.
//! - `queued_will`: resolves a will that is stored in a queue of its own.
//! - `finish`: what follows the end of a connection.

pub(crate) mod connect;
pub(crate) mod finish;
pub(crate) mod ledger;
pub(crate) mod owner;
pub(crate) mod publish;
mod queued_will;
pub(crate) mod retained;
pub(crate) mod subscribe;

use crate::Fault;
use crate::connection::Settings;
use crate::session::queues::{self, Part};
use crate::session::{MAIN, OWN, State};
use fairlead_adapter::{Lent, OwnedBatch};
use fairlead_kernel::session::{OwnedPublish, QueueDescribed, Reply, Request};
use fairlead_kernel::settings::{Binding, ConsumerSettings, QueueSettings};
use fairlead_kernel::{ConnectionId, ConsumerId, Refusal, Value};
use std::sync::Arc;
use std::time::Duration;

/// How long a connection waits for an earlier one to give up its session. That may be on a node that has just failed.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);

/// A procedure's access to the connection and the engine.
pub(crate) struct Engine {
    pub(crate) state: Lent<State>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) connection: ConnectionId,
}

/// The pauses between the attempts of a request.
#[derive(Default)]
struct Retries {
    waited: Duration,
}

impl Retries {
    /// Waits before the next attempt, or fails with the text `obstacle`.
    async fn pause(&mut self, engine: &Engine, obstacle: &str) -> Result<(), Fault> {
        let pause = (self.waited / 2).clamp(Duration::from_millis(1), Duration::from_millis(250));
        self.waited += pause;
        if self.waited > RETRY_TIMEOUT || engine.with(|state| state.is_closed) {
            return Err(Fault::unavailable(obstacle));
        }
        let until = engine.with(|state| *state.wake.insert(state.now.after(pause)));
        engine.state.until(|state| (state.now >= until).then_some(())).await;
        Ok(())
    }
}

impl Engine {
    fn with<R>(&self, action: impl FnOnce(&mut State) -> R) -> R {
        self.state.with(action)
    }

    /// Sends a request with the permissions of the user.
    async fn ask_as_user(&self, request: Request) -> Result<Reply, Refusal> {
        self.state.ask(MAIN, request).await
    }

    /// Sends a request without a permission check.
    async fn ask(&self, request: Request) -> Result<Reply, Refusal> {
        self.state.ask(OWN, request).await
    }

    fn name(&self, part: Part) -> String {
        self.with(|state| part.of(&state.client_id))
    }

    /// Checks that the user may use a queue, and bind it with `key`.
    async fn check(&self, queue: &str, key: Option<&str>) -> Result<(), Refusal> {
        self.check_as(queue, None, key).await
    }

    /// The same for a queue whose permissions may be given under another name.
    async fn check_as(&self, queue: &str, alias: Option<String>, key: Option<&str>) -> Result<(), Refusal> {
        let source = key.map(|key| (self.settings.exchange.clone(), key.to_owned()));
        self.ask_as_user(Request::CheckSubscribe { queue: queue.to_owned(), alias, source }).await.map(drop)
    }

    async fn check_publish(&self, key: &str) -> Result<(), Refusal> {
        let (exchange, key) = (self.settings.exchange.clone(), Some(key.to_owned()));
        self.ask_as_user(Request::CheckPublish { exchange, key }).await.map(drop)
    }

    async fn describe(&self, name: &str) -> Result<Option<Box<QueueDescribed>>, Refusal> {
        match self.ask(Request::DescribeQueue { name: name.to_owned() }).await {
            Ok(Reply::QueueDescribed(found)) => Ok(found),
            Ok(_) | Err(Refusal::NotFound(..)) => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }

    async fn bindings(&self, queue: &str) -> Result<Vec<Binding>, Refusal> {
        let reply = self.ask(Request::ListQueueBindings { queue: queue.to_owned() }).await?;
        Ok(if let Reply::Bindings(bindings) = reply { bindings } else { Vec::new() })
    }

    async fn ensure(&self, name: &str, settings: QueueSettings) -> Result<(), Refusal> {
        self.ask(Request::EnsureQueue { name: name.to_owned(), settings: Box::new(settings) }).await.map(drop)
    }

    /// Whether a queue is in this node's metadata. That needs no other node.
    async fn exists(&self, name: &str) -> Result<bool, Refusal> {
        match self.ask(Request::LocateQueue { name: name.to_owned() }).await {
            Err(Refusal::NotFound(..)) => Ok(false),
            result => result.map(|_| true),
        }
    }

    async fn create_if_missing(
        &self,
        name: &str,
        settings: impl FnOnce() -> QueueSettings,
    ) -> Result<(), Refusal> {
        if self.exists(name).await? { Ok(()) } else { self.ensure(name, settings()).await }
    }

    /// Gives a queue the values that `settings` has for some of its arguments.
    async fn update(&self, name: &str, settings: QueueSettings, arguments: &[&str]) -> Result<(), Refusal> {
        let arguments = arguments.iter().map(|name| (*name).to_owned()).collect();
        self.ask(Request::UpdateQueue { name: name.to_owned(), settings: Box::new(settings), arguments })
            .await
            .map(drop)
    }

    /// Sets or removes a flag in the arguments of the stored session's queue.
    async fn mark(&self, flag: &str, is_set: bool) -> Result<(), Refusal> {
        let arguments = is_set.then(|| queues::argument(flag, Value::Boolean(true))).into_iter().collect();
        self.update(
            &self.name(Part::Stored),
            QueueSettings { arguments, ..QueueSettings::default() },
            &[flag],
        )
        .await
    }

    /// From now on, the session never delivers a message that matches none of its filters.
    async fn note_withdrawal(&self) -> Result<(), Refusal> {
        self.with(|state| state.filters.has_withdrawn = true);
        self.mark(queues::HAS_WITHDRAWN, true).await
    }

    async fn delete(&self, name: &str, if_unused: bool) -> Result<(), Refusal> {
        match self
            .ask(Request::DeleteQueue {
                name: name.to_owned(),
                if_unused,
                if_empty: false,
                if_drained: false,
            })
            .await
        {
            Ok(_) | Err(Refusal::NotFound(..)) => Ok(()),
            Err(refusal) => Err(refusal),
        }
    }

    /// Starts a consumer of messages for the client.
    async fn consume(
        &self,
        consumer: ConsumerId,
        queue: &str,
        exclusive: bool,
        acknowledge: bool,
    ) -> Result<(), Refusal> {
        let (tag, window) = self
            .with(|state| (state.client_id.to_string(), acknowledge.then_some(state.outbound.window as u32)));
        let settings = Box::new(ConsumerSettings {
            tag,
            acknowledge,
            exclusive,
            window,
            is_subscription: true,
            ..ConsumerSettings::default()
        });
        self.ask_as_user(Request::Subscribe { consumer, queue: queue.to_owned(), settings }).await.map(drop)
    }

    /// Starts a consumer that takes no messages, and only keeps its queue from expiring.
    async fn keep(&self, consumer: ConsumerId, queue: &str) -> Result<(), Refusal> {
        let tag = self.with(|state| state.client_id.to_string());
        let settings = Box::new(ConsumerSettings {
            tag,
            acknowledge: true,
            granted: true,
            ..ConsumerSettings::default()
        });
        self.ask(Request::Subscribe { consumer, queue: queue.to_owned(), settings }).await.map(drop)
    }

    /// Stores one message in a queue, and waits for its confirm.
    async fn store(&self, queue: &str, publish: OwnedPublish) -> Result<(), Fault> {
        let batch = OwnedBatch { target: Some(queue.to_owned()), publishes: vec![publish] };
        match self.state.publish(batch).await.pop() {
            Some(fairlead_adapter::Fate::Unroutable) => {
                Err(Fault::unavailable(&format!("queue '{queue}' was deleted")))
            }
            fate => fate.and_then(Fault::of_fate).map_or(Ok(()), Err),
        }
    }
}
