//! An end in this broker: an engine connection that no list shows, with the rights of the bridge's owner.

use super::returning::LocalQueues;
use crate::pump::end::{Cause, Depth, End, Event, Failure, Peer, Product, Request, Room, size_of_message};
use crate::route::{Arguments, PRIORITY};
use fairlead_amqp_0_9_1::translate::{
    Declared, declared_binding, declared_exchange, declared_queue, exchange_type_of,
};
use fairlead_engine::access::{Action, Subject};
use fairlead_engine::auth::needs::Right;
use fairlead_engine::events::Actor;
use fairlead_engine::{BridgeBuffers, Broker, Connection, RouteFilter, explain};
use fairlead_kernel::message::HeaderValue;
use fairlead_kernel::queue::Source;
use fairlead_kernel::refusal::{Bound, Resource};
use fairlead_kernel::session::{self as engine, CloseReason, Outcome, Publish, Reply, SessionEnd, Unsettled};
use fairlead_kernel::settings::{ConsumerSettings, Destination};
use fairlead_kernel::{Body, ConsumerId, Message, MessageView, Origin, Refusal, SessionId, Time, stream};
use std::collections::VecDeque;
use std::net::{Ipv6Addr, SocketAddr};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::task::{Context, Poll};

const SESSION: SessionId = SessionId(1);
/// The most publishes in one batch.
const BATCH: usize = 256;
/// A queue copies a message up to this size, in bytes, so it is passed as a slice.
const SMALL: usize = 4096;

/// On whose behalf a local end works.
#[derive(Clone, Debug)]
pub struct LocalUser {
    /// The user's name in the audit log and for limits. It is empty for the broker itself.
    pub name: Arc<str>,
    /// Whose rights apply.
    pub subject: Subject,
}

impl LocalUser {
    /// The broker itself.
    #[must_use]
    pub fn broker() -> LocalUser {
        LocalUser { name: Arc::default(), subject: Subject::Broker }
    }
}

/// A connection to this broker.
pub struct LocalEnd {
    broker: Arc<Broker>,
    connection: Connection,
    incarnation: Option<u32>,
    peer: Peer,
    is_restricted: bool,
    max_message_size: u64,
    /// The request that the next poll executes, and the object whose description is awaited.
    request: Option<Request>,
    described: Option<(Resource, String)>,
    consumer: ConsumerId,
    /// The queue and the settings of the last consumer.
    subscription: (String, ConsumerSettings),
    /// Whether the next reply is followed by that to the cancellation of the previous consumer.
    is_resizing: bool,
    target_queue: Option<String>,
    skips_deduplication: bool,
    queues: LocalQueues,
    unsettled: VecDeque<Unsettled>,
    /// The deliveries that precede the reply to a subscription with origin ids. Until the reply, their generation
    /// may not be on disk, so a crash could give them other ids.
    early_deliveries: Option<Vec<Event>>,
    accepted: Vec<Unsettled>,
    outgoing: VecDeque<Arc<Message>>,
    published: u64,
    /// The deliveries of the last poll, which count as in transit until a remote target has encoded its copies.
    handed_over: BridgeBuffers,
}

fn failure(refusal: &Refusal) -> Failure {
    let cause = match refusal {
        Refusal::NotFound(..) => Cause::NotFound,
        Refusal::TooMany { bound: Bound::RoutingSteps, .. } => Cause::Message,
        _ => Cause::Other,
    };
    Failure { cause, text: explain(refusal) }
}

fn publish_failure(refusal: &Refusal) -> Failure {
    match refusal {
        Refusal::Forbidden(_) | Refusal::Internal(_) => {
            Failure { cause: Cause::Forbidden, text: explain(refusal) }
        }
        _ => failure(refusal),
    }
}

impl LocalEnd {
    /// Connects to a virtual host. Messages with larger bodies than `max_message_size` are rejected.
    ///
    /// # Errors
    /// The virtual host does not exist, or the broker is unavailable.
    pub fn open(
        broker: &Arc<Broker>,
        identity: &str,
        vhost: &str,
        user: &LocalUser,
        max_message_size: u64,
    ) -> Result<LocalEnd, Failure> {
        let nowhere = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), 0);
        let actor = Actor { peer: nowhere, local: nowhere, user: Arc::clone(&user.name), is_socket: false };
        let incarnation = broker.bridging().incarnation();
        let mut connection = broker
            .administration()
            .connect_for(&actor, user.subject.clone(), vhost)
            .map_err(|it| failure(&it))?;
        connection.report_duplicates();
        // Opening a session has no reply.
        drop(connection.execute(SESSION, engine::Request::OpenSession, broker.clock().now()));
        let (product, protocol) = (Product::Fairlead, Origin::Amqp091);
        let peer = Peer {
            broker: identity.to_owned(),
            vhost: vhost.to_owned(),
            product,
            protocol,
            has_origin_ids: true,
        };
        Ok(LocalEnd {
            broker: Arc::clone(broker),
            connection,
            incarnation,
            queues: LocalQueues::new(&peer),
            peer,
            is_restricted: broker.administration().authorize(&user.subject, Action::Administer).is_err(),
            max_message_size,
            request: None,
            described: None,
            consumer: ConsumerId(0),
            subscription: Default::default(),
            is_resizing: false,
            target_queue: None,
            skips_deduplication: false,
            unsettled: VecDeque::new(),
            early_deliveries: None,
            accepted: Vec::new(),
            outgoing: VecDeque::new(),
            published: 0,
            handed_over: BridgeBuffers::default(),
        })
    }

    fn translate(&mut self, request: Request) -> Result<engine::Request, String> {
        let vhost = &self.peer.vhost;
        let binding = |queue, it: crate::pump::end::Binding| {
            declared_binding(&it.exchange, &Destination::Queue(queue), &it.key, &it.arguments)
        };
        Ok(match request {
            Request::InspectQueue(name) | Request::InspectKind(name) => {
                self.described = Some((Resource::Queue, name.clone()));
                engine::Request::DescribeQueue { name }
            }
            Request::InspectExchange(name) => {
                self.described = Some((Resource::Exchange, name.clone()));
                engine::Request::DescribeExchange { name }
            }
            Request::DeclareQueue(name, arguments) => {
                let declared =
                    Declared { name: &name, vhost, durable: true, auto_delete: false, arguments: &arguments };
                engine::Request::DeclareQueue { settings: Some(Box::new(declared_queue(&declared)?)), name }
            }
            Request::DeclareExchange(name, kind) => {
                let declared =
                    Declared { name: &name, vhost, durable: true, auto_delete: false, arguments: &[] };
                engine::Request::DeclareExchange {
                    settings: Some(declared_exchange(&declared, exchange_type_of(kind.name()), false)?),
                    name,
                }
            }
            Request::DeleteQueue(name) => {
                engine::Request::DeleteQueue { name, if_unused: false, if_empty: false, if_drained: false }
            }
            Request::Bind(queue, it) => engine::Request::Bind(binding(queue, it)?),
            Request::Unbind(queue, it) => engine::Request::Unbind(binding(queue, it)?),
            Request::Consume { queue, tag, window, arguments, origin_ids } => {
                let settings = ConsumerSettings {
                    tag,
                    acknowledge: true,
                    priority: priority(&arguments)?,
                    arguments,
                    origin_ids,
                    ..Default::default()
                };
                self.subscription = (queue, settings);
                self.subscribe(window)
            }
            Request::Resize(window) => self.subscribe(window),
            Request::Cancel => engine::Request::Unsubscribe { consumer: self.consumer },
        })
    }

    fn subscribe(&mut self, window: u32) -> engine::Request {
        let (queue, settings) = self.subscription.clone();
        self.early_deliveries = settings.origin_ids.then(Vec::new);
        self.consumer = ConsumerId(self.consumer.0.wrapping_add(1));
        let settings = Box::new(ConsumerSettings { window: Some(window), ..settings });
        engine::Request::Subscribe { consumer: self.consumer, queue, settings }
    }

    /// Checks the permissions that depend on the message. A refusal by the engine would end the connection, and the
    /// other unconfirmed messages would be sent twice.
    fn permit(&self, message: &Message) -> Result<(), Refusal> {
        let caller = self.connection.caller();
        let target = if self.target_queue.is_some() { "" } else { &*message.exchange };
        // The parking queue must take a message that was rejected for its user id.
        if message.overlay.as_ref().is_some_and(|it| it.expiry_removed) {
            return Ok(());
        }
        if let Some(claimed) = self.broker.readers().of(message.origin).common(&message.head).user_id {
            caller.permit_user_id(&String::from_utf8_lossy(&claimed))?;
        }
        // If the whole target is forbidden, the engine refuses the publish, and the bridge waits.
        if caller.permit(&[Right::Write.exchange(target)]).is_err() {
            return Ok(());
        }
        caller.permit(&[Right::Write.topic(&message.exchange, &message.routing_key)])
    }

    fn settle(&mut self, now: Time) {
        let deliveries = std::mem::take(&mut self.accepted);
        if !deliveries.is_empty() {
            // A settlement has no reply.
            drop(self.connection.execute(
                SESSION,
                engine::Request::Settle { outcome: Outcome::Accepted, deliveries },
                now,
            ));
        }
    }

    fn as_publish<'a>(&self, message: &'a Arc<Message>, number: u64) -> Publish<'a> {
        let mut view = MessageView { publisher: self.connection.id(), ..Message::view(message) };
        if let [body] = &message.body[..]
            && body.len() <= SMALL
        {
            (view.body, view.shared) = (Body::Slice(body), None);
        }
        let reader = self.broker.readers().of(message.origin);
        // In AMQP 0-10, a time to live of 0 means no limit.
        let is_limit = |time: &u64| {
            (*time > 0 || message.origin != Origin::Amqp010)
                && view.overlay.is_none_or(|it| !it.expiry_removed)
        };
        Publish {
            session: SESSION,
            message: view,
            time_to_live: reader.time_to_live(view.head).filter(is_limit),
            priority: reader.priority(view.head),
            mandatory: true,
            transacted: false,
            extra_keys: self.target_queue.is_none() && !reader.extra_keys(view.head, false).is_empty(),
            due: None,
            independent: false,
            source: match self.skips_deduplication
                || self.queues.is_returning(&self.broker, &view, self.target_queue.as_deref())
            {
                true => Source::KeptTransfer,
                false => Source::Client,
            },
            user_id: None,
            confirm: Some(number),
        }
    }

    fn flush(&mut self, context: &mut Context<'_>, now: Time, answers: &mut Vec<engine::Event>) {
        while !self.outgoing.is_empty()
            && self.blocked().is_none()
            && self.connection.poll_caught_up(context).is_ready()
        {
            let messages: Vec<_> = self.outgoing.drain(..self.outgoing.len().min(BATCH)).collect();
            let numbered = messages.iter().zip(self.published + 1..);
            let publishes: Vec<_> =
                numbered.map(|(message, number)| self.as_publish(message, number)).collect();
            self.published += messages.len() as u64;
            // A queue checks the ids of either all messages of a batch or none.
            for batch in publishes.chunk_by(|left, right| left.source == right.source) {
                self.connection.publish_batch(batch, now, answers);
                self.connection.tell_confirms(answers);
            }
        }
    }

    fn convert(&mut self, event: engine::Event, events: &mut Vec<Event>) -> Result<(), Failure> {
        if matches!(event, engine::Event::Reply { .. }) {
            events.extend(self.early_deliveries.take().into_iter().flatten());
        }
        events.push(match event {
            engine::Event::Reply { result: Ok(_), .. } if std::mem::take(&mut self.is_resizing) => return Ok(()),
            engine::Event::Reply { result, .. } => Event::Reply(match (result, self.described.take()) {
                (Ok(Reply::QueueDescribed(Some(it))), _) => {
                    Ok(Depth { messages: it.messages, consumers: it.consumers.into(), ..Depth::default() })
                }
                (Ok(Reply::QueueDescribed(None) | Reply::ExchangeDescribed(None)), Some((kind, name))) => {
                    Err(failure(&Refusal::NotFound(kind, name)))
                }
                (result, _) => result.map(|_| Depth::default()).map_err(|refusal| failure(&refusal)),
            }),
            engine::Event::Confirmed { from, to, accepted, .. } => Event::Confirmed { from, to, accepted },
            engine::Event::Returned { message, .. } => Event::Returned(message),
            engine::Event::Verdict { verdict: engine::Verdict::Duplicate, .. } => Event::Duplicate,
            engine::Event::PublishRefused { refusal, .. } => return Err(publish_failure(&refusal)),
            engine::Event::ConsumerCancelled { .. } => return Err(Failure::other("the queue was deleted or is unavailable")),
            engine::Event::Close { reason: CloseReason::NotAllowed(why) | CloseReason::NodeLost(why) | CloseReason::Operator(why) } => {
                return Err(Failure::other(why));
            }
            engine::Event::Close { .. } | engine::Event::SettlementTimeout { .. } => {
                return Err(Failure::other("the broker closed the connection"));
            }
            engine::Event::Blocked { .. }
            | engine::Event::Unblocked
            | engine::Event::Verdict { .. }
            | engine::Event::Drained { .. }
            | engine::Event::NameLost { .. } => return Ok(()),
        });
        Ok(())
    }

    /// Takes the engine's output while there is room for deliveries.
    fn drain(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        room: &mut Room,
        events: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        let mut taken = 0;
        self.broker.memory().update_output(&mut self.handed_over, 0);
        if !room.is_full() {
            self.connection.delivered(now);
        }
        while self.connection.poll_filled(context).is_ready() {
            if let Some(event) = self.connection.next_urgent().or_else(|| self.connection.next_event()) {
                self.convert(event, events)?;
                continue;
            }
            if room.is_full() && self.connection.is_filled() {
                break;
            }
            self.connection.walk_deliveries(|it| {
                let message = match it.sequence.stream_offset() {
                    Some(offset) => it.message.with_header(stream::OFFSET, HeaderValue::Number(offset)),
                    None => it.message.to_shared(),
                };
                room.take(&message);
                taken += size_of_message(&message) as u64;
                self.unsettled.push_back(Unsettled {
                    queue: it.queue,
                    sequence: it.sequence,
                    consumer: it.consumer,
                });
                self.early_deliveries.as_mut().unwrap_or(&mut *events).push(Event::Delivery(message));
                if room.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            self.broker.memory().update_output(&mut self.handed_over, taken);
            // With more credit, a blocked bridge would also hold a large message of the share for deliveries.
            if room.is_full() { self.connection.count_encoded() } else { self.connection.delivered(now) }
        }
        Ok(())
    }
}

fn priority(arguments: &Arguments) -> Result<i32, String> {
    match &arguments[..] {
        _ if arguments.iter().all(|(name, _)| name.starts_with("x-stream-")) => Ok(0),
        [(name, value)] if name == PRIORITY => value
            .as_integer()
            .and_then(|it| it.try_into().ok())
            .ok_or(format!("{PRIORITY} is not a whole number")),
        _ => Err(format!(
            "a local source takes no consumer arguments other than {PRIORITY}, or those of a stream"
        )),
    }
}

impl End for LocalEnd {
    fn peer(&self) -> &Peer {
        &self.peer
    }

    fn request(&mut self, request: Request) {
        self.request = Some(request);
    }

    fn publish(&mut self, message: &Arc<Message>) -> Result<(), String> {
        let (size, limit) = (Message::view(message).body.len() as u64, self.max_message_size);
        if size > limit {
            return Err(format!("the message has {size} bytes, but limits.message_size is {limit}"));
        }
        if self.is_restricted {
            self.connection.check_access(self.broker.clock().now());
            self.permit(message).map_err(|refusal| explain(&refusal))?;
        }
        self.outgoing.push_back(Arc::clone(message));
        Ok(())
    }

    fn accept(&mut self, positions: Range<usize>) {
        self.accepted.extend(self.unsettled.drain(positions));
    }

    fn filter_routes(&mut self, filter: &RouteFilter) {
        self.connection.filter_routes(filter.clone());
    }

    fn set_target_queue(&mut self, name: &str) {
        self.connection.set_target_queue(name);
        self.target_queue = Some(name.to_owned());
    }

    fn skip_deduplication(&mut self) {
        self.skips_deduplication = true;
    }

    fn blocked(&self) -> Option<String> {
        self.connection
            .blocked()
            .map(str::to_owned)
            .or_else(|| self.connection.remote_alarm().map(|it| it.to_string()))
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        room: &mut Room,
        events: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        if self.broker.bridging().incarnation() != self.incarnation {
            return Err(Failure::other("this node was disconnected from its cluster"));
        }
        self.connection.queries().check_host().map_err(|refusal| failure(&refusal))?;
        self.connection.check_access(now);
        let mut answers = Vec::new();
        let replaced = matches!(self.request, Some(Request::Resize(_))).then_some(self.consumer);
        // A cancellation precedes the settlements, and a new consumer follows them.
        if self.request != Some(Request::Cancel) && replaced.is_none() {
            self.settle(now);
        }
        match self.request.take().map(|request| self.translate(request)) {
            Some(Ok(request)) => answers.extend(self.connection.execute(SESSION, request, now)),
            Some(Err(text)) => events.push(Event::Reply(Err(Failure::other(text)))),
            None => {}
        }
        if let Some(consumer) = replaced {
            self.is_resizing = true;
            answers.extend(self.connection.execute(SESSION, engine::Request::Unsubscribe { consumer }, now));
        }
        self.settle(now);
        self.flush(context, now, &mut answers);
        answers.into_iter().try_for_each(|event| self.convert(event, events))?;
        self.drain(context, now, room, events)
    }

    fn poll_close(&mut self, _: &mut Context<'_>, now: Time) -> Poll<()> {
        self.settle(now);
        Poll::Ready(())
    }
}

impl Drop for LocalEnd {
    /// The messages return to their queue without counting as failed deliveries.
    fn drop(&mut self) {
        let now = self.broker.clock().now();
        self.connection.begin_leaving();
        self.settle(now);
        self.connection.end(self.unsettled.make_contiguous(), SessionEnd::InOrder, now);
    }
}
