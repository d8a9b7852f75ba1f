//! The spans of one connection: when they begin and end.
//!
//! ```text
//! publish            until the confirm
//!   route            the engine routes the batch and enters the queues
//!   store            from then until the confirm of a persistent message
//!   deliver          in the consumer's connection, which finds its parent in the message
//!     settle         from then until the consumer settles
//! ```
//!
//! Tracing does not change the batches that the engine receives, so it does not change the engine's
//! decisions.

use crate::context::{self, Carried};
use crate::tracer::{Place, Step, Tracer, context_of, describe_message, set_count, set_error, set_outcome};
use fairlead_adapter::Adapter;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Event, Outcome, Publish, Request, Unsettled, Verdict};
use fairlead_kernel::{ConsumerId, Message, MessageView, QueueId, Sequence, SessionId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The most messages of a connection whose spans wait for a confirm or a settlement.
const WAITING_MAX: usize = 1024;
/// The most consumers of a connection whose queues are known by name.
const NAMES_MAX: usize = 256;

/// A traced message of a batch.
struct Incoming {
    index: usize,
    /// The message with the context of `span`.
    message: Arc<Message>,
    span: Span,
}

/// Spans that wait for a confirm or a settlement. They end in the order of the fields.
struct Waiting {
    _store: Option<Span>,
    span: Span,
    _place: Place,
}

/// The traces of one connection. Spans that still wait end with it, without an outcome.
pub struct ConnectionTraces {
    tracer: &'static Tracer,
    protocol: &'static str,
    readers: HeadReaders,
    virtual_host: String,
    /// The queues of consumers, and of each session's latest Get.
    queues: BTreeMap<(SessionId, Option<ConsumerId>), String>,
    unconfirmed: BTreeMap<(SessionId, u64), Waiting>,
    /// The session comes last, because an AMQP 1.0 transaction settles the deliveries of other sessions.
    unsettled: BTreeMap<(QueueId, Sequence, SessionId), Waiting>,
}

impl ConnectionTraces {
    /// The traces of a new connection with a protocol such as `AMQP 1.0` or `MQTT`; `None` if traces are off.
    #[must_use]
    pub fn if_on(protocol: &'static str, readers: HeadReaders) -> Option<Box<ConnectionTraces>> {
        Some(Box::new(ConnectionTraces {
            tracer: crate::TRACER.get()?,
            protocol,
            readers,
            virtual_host: String::new(),
            queues: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            unsettled: BTreeMap::new(),
        }))
    }

    /// Gives a batch to `engine`, with our context in its sampled messages, and returns what that returns.
    /// The events must come to [`ConnectionTraces::note_event`] later, like all others.
    #[inline(never)]
    pub fn publish(
        &mut self,
        publishes: &mut [Publish<'_>],
        events: &mut Vec<Event>,
        engine: impl FnOnce(&mut [Publish<'_>], &mut Vec<Event>) -> usize,
    ) -> usize {
        let traced: Vec<Incoming> =
            publishes.iter().enumerate().filter_map(|(index, it)| self.receive(index, &it.message)).collect();
        if traced.is_empty() {
            return engine(publishes, events);
        }
        let mut changed = publishes.to_vec();
        let mut routes = Vec::new();
        for Incoming { index, message, span } in &traced {
            let publish = &mut changed[*index];
            publish.message = Message::view(message);
            if publish.transacted {
                // It is routed at the commit.
                set_outcome(span, "transacted");
            } else {
                let route = self.tracer.span(Step::Route, Some(context_of(span)), &publish.message);
                if publishes.len() > 1 {
                    set_count(&route, "messaging.batch.message_count", publishes.len());
                }
                routes.push(route);
            }
        }
        let before = events.len();
        let enqueued = engine(&mut changed, events);
        drop(routes);
        for incoming in traced {
            self.routed(incoming, publishes, &events[before..]);
        }
        enqueued
    }

    fn receive(&self, index: usize, message: &MessageView<'_>) -> Option<Incoming> {
        let parent = match context::read(&self.readers, message) {
            Carried::Sampled(parent) => Some(parent),
            Carried::Nothing if self.tracer.samples_next() => None,
            Carried::Nothing | Carried::Untraced => return None,
        };
        let span = self.tracer.span(Step::Publish, parent, message);
        self.describe(&span, message);
        let head = context::write(&self.readers, message, &context_of(&span))?;
        Some(Incoming {
            index,
            message: MessageView { head: &head, shared: None, ..*message }.to_shared(),
            span,
        })
    }

    /// Ends the span of a publish by what the engine said at once, or lets it wait for its confirm.
    fn routed(&mut self, incoming: Incoming, publishes: &[Publish<'_>], events: &[Event]) {
        let Incoming { index, message: ours, span } = incoming;
        let publish = &publishes[index];
        // A refusal does not name its message. It ends the session, so it is certain only for the last one.
        let is_last = || publishes[index + 1..].iter().all(|later| later.session != publish.session);
        for event in events {
            match event {
                Event::Returned { message, .. } if Arc::ptr_eq(message, &ours) => {
                    return set_error(&span, "unroutable");
                }
                Event::Verdict { session, number, verdict }
                    if *session == publish.session && publish.confirm == Some(*number) =>
                {
                    return not_taken(&span, verdict);
                }
                Event::PublishRefused { session, .. } if *session == publish.session && is_last() => {
                    return set_error(&span, "refused");
                }
                Event::Confirmed { session, from, to, accepted }
                    if *session == publish.session
                        && publish.confirm.is_some_and(|number| (*from..=*to).contains(&number)) =>
                {
                    // AMQP 1.0 confirms a transacted publish as soon as it is buffered.
                    if publish.transacted && *accepted {
                        return set_outcome(&span, "transacted");
                    }
                    return confirmed(&span, *accepted);
                }
                _ => {}
            }
        }
        let Some(number) = publish.confirm else { return };
        let Some(place) = self.place() else { return };
        let message = &publish.message;
        let store =
            message.persistent.then(|| self.tracer.span(Step::Store, Some(context_of(&span)), message));
        self.unconfirmed.insert((publish.session, number), Waiting { _store: store, span, _place: place });
    }

    /// Has `adapter` encode a delivery, with our context if its message is sampled.
    #[inline(never)]
    pub fn deliver(
        &mut self,
        adapter: &mut impl Adapter,
        delivery: &Delivery<'_>,
        now: Time,
        output: &mut Output,
    ) {
        let message = &delivery.message;
        let Carried::Sampled(parent) = context::read(&self.readers, message) else {
            return adapter.deliver(delivery, now, output);
        };
        let span = self.tracer.span(Step::Deliver, Some(parent), message);
        self.describe(&span, message);
        span.set_attribute("messaging.fairlead.redelivered", delivery.redelivered);
        if let Some(queue) = self.queues.get(&(delivery.session, delivery.consumer)) {
            span.set_attribute("messaging.destination.subscription.name", queue.clone());
        }
        let ours = context_of(&span);
        let head = context::write(&self.readers, message, &ours);
        let changed = MessageView { head: head.as_deref().unwrap_or(message.head), shared: None, ..*message };
        adapter.deliver(&Delivery { message: changed, ..*delivery }, now, output);
        drop(span);
        if delivery.acknowledge
            && let Some(place) = self.place()
        {
            let span = self.tracer.span(Step::Settle, Some(ours), message);
            let key = (delivery.queue, delivery.sequence, delivery.session);
            self.unsettled.insert(key, Waiting { _store: None, span, _place: place });
        }
    }

    /// Notes a request on its way to the engine.
    pub fn note_request(&mut self, session: SessionId, request: &Request) {
        match request {
            Request::OpenVirtualHost { name } => self.virtual_host.clone_from(name),
            Request::Subscribe { consumer, queue, .. } => self.name_queue((session, Some(*consumer)), queue),
            Request::Get { queue, .. } => self.name_queue((session, None), queue),
            Request::Unsubscribe { consumer } => drop(self.queues.remove(&(session, Some(*consumer)))),
            Request::Settle { outcome, deliveries } => self.settle(session, *outcome, deliveries),
            Request::Modify { deliveries, .. } => self.end_deliveries(session, "modified", deliveries),
            Request::Commit { settlements } => {
                for (outcome, deliveries) in settlements {
                    self.settle(session, *outcome, deliveries);
                }
            }
            Request::CloseSession { .. } => self.end_session(session),
            _ => {}
        }
    }

    /// Notes an event on its way to the adapter.
    pub fn note_event(&mut self, event: &Event) {
        match *event {
            Event::Confirmed { session, from, to, accepted } => {
                for (_, waiting) in self.unconfirmed.extract_if((session, from)..=(session, to), |_, _| true)
                {
                    confirmed(&waiting.span, accepted);
                }
            }
            Event::Verdict { session, number, ref verdict } => {
                if let Some(waiting) = self.unconfirmed.remove(&(session, number)) {
                    not_taken(&waiting.span, verdict);
                }
            }
            Event::ConsumerCancelled { session, consumer } => {
                drop(self.queues.remove(&(session, Some(consumer))))
            }
            _ => {}
        }
    }

    /// Ends the spans of a session that ends or leaves this connection.
    pub fn end_session(&mut self, session: SessionId) {
        self.queues.retain(|key, _| key.0 != session);
        self.unconfirmed.retain(|key, _| key.0 != session);
        self.unsettled.retain(|key, _| key.2 != session);
    }

    fn settle(&mut self, session: SessionId, outcome: Outcome, deliveries: &[Unsettled]) {
        let outcome = match outcome {
            Outcome::Accepted => "accepted",
            Outcome::Rejected => "rejected",
            Outcome::Released { .. }
            | Outcome::Returned
            | Outcome::Nacked
            | Outcome::Requeued
            | Outcome::TimedOut => "released",
        };
        self.end_deliveries(session, outcome, deliveries);
    }

    fn end_deliveries(&mut self, session: SessionId, outcome: &'static str, deliveries: &[Unsettled]) {
        for delivery in deliveries {
            let key = |session| (delivery.queue, delivery.sequence, session);
            let own = self.unsettled.remove_entry(&key(session));
            let any_session = key(SessionId(0))..=key(SessionId(u16::MAX));
            if let Some((_, waiting)) =
                own.or_else(|| self.unsettled.extract_if(any_session, |_, _| true).next())
            {
                set_outcome(&waiting.span, outcome);
            }
        }
    }

    fn name_queue(&mut self, key: (SessionId, Option<ConsumerId>), queue: &str) {
        if self.queues.len() < NAMES_MAX || self.queues.contains_key(&key) {
            self.queues.insert(key, queue.to_owned());
        }
    }

    fn place(&self) -> Option<Place> {
        if self.unconfirmed.len() + self.unsettled.len() < WAITING_MAX { self.tracer.place() } else { None }
    }

    fn describe(&self, span: &Span, message: &MessageView<'_>) {
        // One adapter serves all versions of MQTT or STOMP, so their names have no version.
        let (name, version) = self.protocol.split_once(' ').unwrap_or((self.protocol, ""));
        span.set_attribute("network.protocol.name", name.to_ascii_lowercase());
        if !version.is_empty() {
            span.set_attribute("network.protocol.version", version);
        }
        span.set_attribute("messaging.fairlead.vhost", self.virtual_host.clone());
        describe_message(span, self.readers.of(message.origin), message);
    }
}

fn confirmed(span: &Span, accepted: bool) {
    if accepted { set_outcome(span, "confirmed") } else { set_error(span, "refused") }
}

fn not_taken(span: &Span, verdict: &Verdict) {
    set_error(span, if matches!(verdict, Verdict::Unroutable) { "unroutable" } else { "refused" });
}
