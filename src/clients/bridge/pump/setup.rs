//! The requests that precede the first message on a new connection.

use super::end::{Cause, Depth, End, Event, Failure, Peer, Product, Request, Room};
use super::planted::Loss;
use super::{Job, stamp};
use crate::route::{Arguments, Buffer, Queue, Source, Target};
use fairlead_engine::Clock;
use fairlead_kernel::{Origin, Value};
use std::future::poll_fn;
use std::task::Poll;

/// The size limit of a new parking queue, in bytes.
const PARKED_BYTES: i64 = 1 << 30;

/// Sends a request on a connection without other traffic, and waits for the reply.
pub(crate) async fn call(end: &mut dyn End, clock: &Clock, request: Request) -> Result<Depth, Failure> {
    end.request(request);
    poll_fn(|context| {
        let mut events = Vec::new();
        let polled = end.poll(context, clock.now(), &mut Room::default(), &mut events);
        let reply =
            events.into_iter().find_map(|it| if let Event::Reply(reply) = it { Some(reply) } else { None });
        reply.or(polled.err().map(Err)).map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// Checks that an object exists, and otherwise sends its declaration, if there is one. An existing object is used
/// whatever its settings are.
async fn ensure(
    end: &mut dyn End,
    clock: &Clock,
    inspect: Request,
    declare: Option<Request>,
) -> Result<(), Failure> {
    let Err(failure) = call(end, clock, inspect).await else { return Ok(()) };
    match (failure.cause, declare) {
        (Cause::NotFound, Some(declare)) => call(end, clock, declare).await.map(drop),
        // A user may be allowed to publish or consume without being allowed to inspect.
        (Cause::Forbidden, _) => Ok(()),
        _ => Err(failure),
    }
}

async fn ensure_queue(
    end: &mut dyn End,
    clock: &Clock,
    Queue { name, declare }: Queue,
) -> Result<(), Failure> {
    let declare = declare.map(|arguments| Request::DeclareQueue(name.clone(), arguments));
    ensure(end, clock, Request::InspectQueue(name), declare).await
}

pub(super) async fn source(end: &mut dyn End, clock: &Clock, job: &Job) -> Result<(), Failure> {
    let exchange = match &job.route.source {
        Source::Queue(queue) => return ensure_queue(end, clock, queue.clone()).await,
        Source::Address(_) => return Ok(()),
        Source::Exchange(exchange) => exchange,
    };
    let declare = exchange.declare.map(|kind| Request::DeclareExchange(exchange.name.clone(), kind));
    ensure(end, clock, Request::InspectExchange(exchange.name.clone()), declare).await?;
    let arguments = buffer_arguments(&exchange.buffer, end.peer(), job);
    ensure_queue(end, clock, Queue { name: job.source_queue(), declare: Some(arguments) }).await
}

pub(super) async fn target(end: &mut dyn End, clock: &Clock, job: &Job) -> Result<(), Failure> {
    let loss = Loss::planted_in(job);
    if job.route.is_migration && loss != Some(Loss::Deduplicate) {
        end.skip_deduplication();
    }
    match &job.route.target {
        Target::Queue(queue) => {
            if job.route.keep_routing_key {
                end.set_target_queue(if loss == Some(Loss::Misroute) { "elsewhere" } else { &queue.name });
            }
            ensure_queue(end, clock, queue.clone()).await
        }
        Target::Exchange { name: Some(name), .. } if !name.is_empty() => {
            end.filter_routes(&job.skipped);
            ensure(end, clock, Request::InspectExchange(name.clone()), None).await
        }
        Target::Exchange { .. } => Ok(()),
        Target::Address(address) => call(end, clock, Request::InspectQueue(address.clone())).await.map(drop),
    }
}

pub(super) async fn parking(end: &mut dyn End, clock: &Clock, job: &Job) -> Result<(), Failure> {
    let arguments = vec![
        ("x-max-length-bytes".to_owned(), Value::Int64(PARKED_BYTES)),
        ("x-overflow".to_owned(), Value::Text("reject-publish".to_owned())),
    ];
    ensure_queue(end, clock, Queue { name: job.parking_queue(), declare: Some(arguments) }).await
}

fn buffer_arguments(buffer: &Buffer, peer: &Peer, job: &Job) -> Arguments {
    let limit = |value: u64| (value > 0).then(|| Value::Int64(value.try_into().unwrap_or(i64::MAX)));
    let text = |text: &str| Value::Text(text.to_owned());
    let is_qpid = peer.product == Product::Qpid;
    let arguments = match peer.protocol {
        Origin::Amqp010 => vec![
            ("qpid.max_size", limit(buffer.max_bytes)),
            ("qpid.policy_type", (buffer.max_bytes > 0).then(|| text("ring"))),
            ("qpid.auto_delete_timeout", limit(buffer.expires_ms.div_ceil(1000))),
            ("qpid.trace.id", is_qpid.then(|| text(&peer.broker))),
            ("qpid.trace.exclude", is_qpid.then(|| text(&stamp::qpid_exclusions(job)))),
        ],
        Origin::Amqp091 | Origin::Amqp100 => vec![
            ("x-max-length-bytes", limit(buffer.max_bytes)),
            ("x-expires", limit(buffer.expires_ms)),
            ("x-message-ttl", limit(buffer.message_ttl_ms)),
            ("x-queue-type", buffer.queue_type.as_deref().map(text)),
            // RabbitMQ does not federate a queue with this argument, even if a policy matches it.
            ("x-internal-purpose", (peer.product == Product::RabbitMq).then(|| text("federation"))),
        ],
    };
    arguments.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}
