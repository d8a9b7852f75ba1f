//! An engine connection with one session, which exists for the duration of an HTTP request.
//!
//! Any reply of the engine may arrive asynchronously. When the request ends for any reason, the messages that it has not
//! settled return to their positions in the queue.

use super::Failure;
use crate::AppState;
use crate::access::Caller;
use crate::answers::Fault;
use fairlead_engine::events::Actor;
use fairlead_engine::search::{Discard, Found, FoundMessage, Search};
use fairlead_engine::{Broker, Connection};
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::Cursor;
use fairlead_kernel::session::{
    CloseReason, Event, Outcome, Publish, Reply, Request, SessionEnd, Unsettled, Verdict,
};
use fairlead_kernel::settings::{ConsumerSettings, KEY_RANGE};
use fairlead_kernel::{ConsumerId, QueueId, SessionId, Time, Value};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

pub(super) const SESSION: SessionId = SessionId(1);
const BROWSER: ConsumerId = ConsumerId(1);
/// Most messages and bytes that are browsed in one step.
pub(super) const BATCH_MESSAGES: u64 = 500;
const BATCH_BYTES: u64 = 4 << 20;
/// How long a request may wait for the engine in all.
pub(super) const ENGINE_TIMEOUT: Duration = Duration::from_secs(25);

/// A message that the engine has delivered, or that a search has found.
pub(super) struct Received {
    pub(super) message: Arc<Message>,
    pub(super) delivery: Unsettled,
    pub(super) redelivered: bool,
    /// Failed deliveries, if the queue tells them.
    pub(super) delivery_count: Option<u16>,
    /// For a get: the ready messages behind this one.
    pub(super) remaining: u64,
    /// Where a search has found the message.
    pub(super) position: Option<Cursor>,
    /// The length of the whole body. A search may return only a part of it.
    pub(super) body_bytes: usize,
    /// The due time and the failed deliveries of a delayed message.
    pub(super) delay: Option<(Time, u16)>,
    /// When a stream has received the message.
    pub(super) arrived: Option<Time>,
}

impl Received {
    pub(super) fn from_search(found: FoundMessage, queue: QueueId, ready: u64) -> Received {
        let FoundMessage { position, message, body_bytes, redelivered, delivery_count, delay, arrived } =
            found;
        let delivery = Unsettled { queue, sequence: position.sequence, consumer: None };
        Received {
            message,
            delivery,
            redelivered,
            delivery_count,
            remaining: ready,
            position: Some(position),
            body_bytes,
            delay,
            arrived,
        }
    }
}

/// What became of some publishes.
pub(super) struct Published {
    /// For each, whether no queue has refused it.
    pub(super) accepted: Vec<bool>,
    /// Whether any of them found no queue.
    pub(super) returned: bool,
    /// Whether a queue has dropped any of them as a duplicate.
    pub(super) has_duplicate: bool,
}

/// A session for one request.
pub(super) struct Session {
    pub(super) broker: Arc<Broker>,
    pub(super) connection: Connection,
    by: Actor,
    vhost: String,
    deadline: Instant,
    events: VecDeque<Event>,
    received: Vec<Received>,
    /// Deliveries that have to be settled.
    held: Vec<Unsettled>,
    /// The number of publishes so far.
    published: u64,
}

impl Session {
    pub(super) fn open(state: &AppState, caller: &Caller, vhost: String) -> Result<Session, Failure> {
        let by = caller.actor();
        let (broker, connection) = (
            Arc::clone(&state.broker),
            state.administration.connect_for(&by, caller.subject.clone(), &vhost)?,
        );
        let (deadline, (events, received, held)) = (Instant::now() + ENGINE_TIMEOUT, Default::default());
        let mut session =
            Session { broker, connection, by, vhost, deadline, events, received, held, published: 0 };
        session.connection.report_duplicates();
        session.send(Request::OpenSession);
        // A limit of channels may have closed it at once.
        session.connection.next_event().map(check).transpose()?;
        Ok(session)
    }

    pub(super) fn now(&self) -> Time {
        self.broker.clock().now()
    }

    pub(super) fn is_stream(&self, queue: &str) -> bool {
        self.broker.reports().is_stream(&self.vhost, queue)
    }

    /// Writes to the audit trail what was done with messages of this queue or exchange.
    pub(super) fn audit(&self, done: &str, name: &str, destination: Option<&str>, messages: u64) {
        let (peer, user, vhost) = (self.by.peer, &*self.by.user, &*self.vhost);
        tracing::info!(
            target: "audit", audit = "change", %peer, user, vhost, name, destination, messages,
            "messages {done} over HTTP"
        );
    }

    fn send(&mut self, request: Request) {
        let now = self.now();
        self.events.extend(self.connection.execute(SESSION, request, now));
    }

    /// Waits for the next event, or for deliveries. These go to `received`.
    async fn next(&mut self) -> Result<Option<Event>, Failure> {
        if let Some(event) = self.events.pop_front() {
            return check(event).map(Some);
        }
        tokio::task::consume_budget().await;
        let (broker, connection) = (&self.broker, &mut self.connection);
        let filled = timeout_at(self.deadline, poll_fn(|context| connection.poll_filled(context))).await;
        filled.map_err(|_| too_late("the queue did not respond"))?;
        if let Some(event) = connection.next_urgent().or_else(|| connection.next_event()) {
            return check(event).map(Some);
        }
        connection.walk_deliveries(|it| {
            let delivery = Unsettled { queue: it.queue, sequence: it.sequence, consumer: None };
            self.held.extend(it.acknowledge.then_some(delivery));
            self.received.push(Received {
                message: it.message.to_shared(),
                delivery,
                redelivered: it.redelivered,
                delivery_count: it.tell_delivery_count.then_some(it.delivery_count),
                remaining: it.remaining,
                position: None,
                delay: None,
                arrived: None,
                body_bytes: it.message.body.len(),
            });
            ControlFlow::Continue(())
        });
        connection.delivered(broker.clock().now());
        Ok(None)
    }

    pub(super) async fn ask(&mut self, request: Request) -> Result<Reply, Failure> {
        self.send(request);
        loop {
            if let Some(Event::Reply { result, .. }) = self.next().await? {
                return Ok(result?);
            }
        }
    }

    /// Takes the next message of a queue, and holds it.
    pub(super) async fn get(&mut self, queue: &str) -> Result<Option<Received>, Failure> {
        self.send(Request::Get { queue: queue.to_owned(), acknowledge: true });
        while self.received.is_empty() {
            if let Some(Event::Reply { result, .. }) = self.next().await? {
                result?;
                break;
            }
        }
        Ok(self.received.pop())
    }

    pub(super) async fn search(&mut self, search: Search) -> Result<Found, Failure> {
        // Without a consumer, nothing else notices that the connection was closed, for example with its user's deletion.
        self.connection.next_urgent().map(check).transpose()?;
        let found = tokio::time::timeout(ENGINE_TIMEOUT, self.broker.operations().search(search)).await;
        Ok(found.map_err(|_| too_late("the queue did not respond"))??)
    }

    pub(super) async fn discard(&mut self, discard: Discard) -> Result<u64, Failure> {
        let count = timeout_at(self.deadline, self.broker.operations().discard(discard)).await;
        Ok(count.map_err(|_| too_late("the queue did not respond"))??)
    }

    /// The message with this key in a last-value queue by routing key.
    pub(super) async fn last_value(&mut self, queue: &str, key: &str) -> Result<Option<Received>, Failure> {
        let arguments = vec![(KEY_RANGE.to_owned(), Value::List(vec![Value::Bytes(key.into()); 2]))];
        let settings = ConsumerSettings {
            granted: true,
            browse: true,
            observer: true,
            arguments,
            ..ConsumerSettings::default()
        };
        self.ask(Request::Subscribe {
            consumer: BROWSER,
            queue: queue.to_owned(),
            settings: Box::new(settings),
        })
        .await?;
        Ok(self.browse(1).await?.pop())
    }

    /// Looks at the next messages, `most` at most. There are none at the end of the queue.
    pub(super) async fn browse(&mut self, most: u64) -> Result<Vec<Received>, Failure> {
        // The second try is for a message that is larger than a batch.
        for (messages, bytes) in [(BATCH_MESSAGES, Some(BATCH_BYTES)), (1, None)] {
            if most > 0 && self.received.is_empty() {
                self.send(Request::Grant {
                    consumer: BROWSER,
                    messages: Some(most.min(messages) as u32),
                    bytes,
                });
                self.ask(Request::Flush { consumer: BROWSER }).await?;
            }
        }
        Ok(std::mem::take(&mut self.received))
    }

    /// Holds those of the browsed messages that no consumer has taken meanwhile.
    pub(super) async fn acquire(&mut self, browsed: Vec<Received>) -> Result<Vec<Received>, Failure> {
        let deliveries = browsed.iter().map(|it| it.delivery).collect();
        let Reply::Acquired { sequences } = self.ask(Request::Acquire { deliveries }).await? else {
            return Ok(Vec::new());
        };
        let acquired = browsed.into_iter().zip(sequences).filter_map(|(mut one, sequence)| {
            one.delivery.sequence = sequence?;
            self.held.push(one.delivery);
            Some(one)
        });
        Ok(acquired.collect())
    }

    /// Settles the held messages that are `chosen` by their index. The others go back as if nobody had seen them.
    pub(super) fn settle(&mut self, outcome: Outcome, chosen: impl Fn(usize) -> bool) {
        let (mut settled, mut released) = (Vec::new(), Vec::new());
        for (index, delivery) in self.held.drain(..).enumerate() {
            if chosen(index) { settled.push(delivery) } else { released.push(delivery) }
        }
        for (outcome, deliveries) in [(outcome, settled), (Outcome::Released { delivered: false }, released)]
        {
            if !deliveries.is_empty() {
                self.send(Request::Settle { outcome, deliveries });
            }
        }
    }

    /// Publishes messages, and waits for their confirms.
    pub(super) async fn publish(&mut self, publishes: &mut [Publish<'_>]) -> Result<Published, Failure> {
        let caught_up =
            timeout_at(self.deadline, poll_fn(|context| self.connection.poll_caught_up(context))).await;
        caught_up.map_err(|_| {
            too_late("publishing was paused by the rate limit or a slow disk and did not resume")
        })?;
        if let Some(reason) = self.connection.blocked() {
            return Err(Failure::Unavailable(format!("publishers are blocked: the broker is {reason}")));
        }
        let first = self.published + 1;
        for publish in publishes.iter_mut() {
            self.published += 1;
            (publish.confirm, publish.mandatory) = (Some(self.published), true);
            publish.message.publisher = self.connection.id();
        }
        let (now, mut events) = (self.now(), Vec::new());
        self.connection.publish_batch(publishes, now, &mut events);
        self.connection.tell_confirms(&mut events);
        self.events.extend(events);
        let (mut confirms, mut returned, mut has_duplicate) = (vec![None; publishes.len()], false, false);
        while confirms.contains(&None) {
            let event = self.next().await?;
            has_duplicate |= matches!(event, Some(Event::Verdict { verdict: Verdict::Duplicate, .. }));
            returned |= matches!(event, Some(Event::Returned { .. }));
            if let Some(Event::Confirmed { from, to, accepted, .. }) = event {
                let meant =
                    confirms.iter_mut().zip(first..).filter(|(_, number)| (from..=to).contains(number));
                meant.for_each(|(confirm, _)| *confirm = Some(accepted));
            }
        }
        Ok(Published { accepted: confirms.into_iter().flatten().collect(), returned, has_duplicate })
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.settle(Outcome::Returned, |_| false);
        let now = self.now();
        self.connection.end(&[], SessionEnd::InOrder, now);
    }
}

fn too_late(what: &str) -> Failure {
    Failure::Unavailable(format!("{what} within {} s", ENGINE_TIMEOUT.as_secs()))
}

/// Turns an event that ends the request into its failure.
fn check(event: Event) -> Result<Event, Failure> {
    match event {
        Event::PublishRefused { refusal, .. } => Err(refusal.into()),
        Event::ConsumerCancelled { .. } => {
            Err(Failure::Unavailable("the queue was deleted or became unavailable".to_owned()))
        }
        Event::Close {
            reason:
                CloseReason::NotAllowed(reason) | CloseReason::Operator(reason) | CloseReason::NodeLost(reason),
        } => Err(Failure::Unavailable(reason)),
        Event::Close { .. } => Err(Fault::Ending.into()),
        other => Ok(other),
    }
}
