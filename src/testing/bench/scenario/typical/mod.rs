//! The throughput of [typical traffic](fairlead_bench::typical), and of variants that isolate single costs.
//!
//! - `latency`: its latency in replicated queues, at a fixed rate.
//! - `maintenance`: finds out when nodes write checkpoints and compact segments.

pub mod latency;
pub mod maintenance;

use super::Report;
use super::flow::measure;
use super::objects::{Objects, with_objects};
use super::watch::{Endless, beside};
use crate::cluster::REPLICAS;
use crate::error::Error;
use crate::flow::{
    Acknowledge, ConfirmedPublisher, Lane, PreparedMessage, Progress, TypicalMessages, consume,
};
use crate::measure::{Sample, histogram};
use crate::period;
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::{Credit, Wire};
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_bench::typical::{CONFIRM_WINDOW, KEYS, Message, PREFETCH, PUBLISHERS, TOPICS, binding_key};
use fairlead_client::Queue;
use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How the traffic differs from the plain workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Variant {
    /// Transient messages through a topic exchange.
    Plain,
    /// The messages are persistent.
    Persistent,
    /// The messages are persistent, and the queues have three replicas.
    Replicated(Clients),
    /// The messages go through the default exchange.
    Direct,
    /// The queues remember the message ids.
    Deduplicated,
    /// The queues serve the values of the header `tenant` in turn.
    Fair,
    /// All bodies have this size.
    BodySize(usize),
}

impl Variant {
    fn clients(self) -> Clients {
        if let Self::Replicated(clients) = self { clients } else { Clients::Usual }
    }
}

/// How the clients use a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// They have large windows, and connect to the node that leads the queues.
    Usual,
    /// Their confirm windows and prefetch counts are 10.
    SmallWindows,
    /// One publisher and one consumer, each with a window of 1.
    Serial,
    /// Clients and leaders are spread over all nodes, whose links are encrypted.
    Spread,
}

impl Clients {
    /// The numbers of publishers and of queues.
    fn counts(self) -> (usize, usize) {
        if self == Self::Serial { (1, 1) } else { (PUBLISHERS, TOPICS.len()) }
    }

    /// The confirm window and the prefetch count.
    fn windows(self) -> (usize, u16) {
        match self {
            Self::Usual | Self::Spread => (CONFIRM_WINDOW, PREFETCH),
            Self::SmallWindows => (10, 10),
            Self::Serial => (1, 1),
        }
    }

    /// The most messages between publishers and consumers. Small windows all fit, so that only a backlog is prevented.
    fn in_flight(self) -> u64 {
        let ((publishers, queues), (confirms, prefetch)) = (self.counts(), self.windows());
        (publishers * confirms + queues * usize::from(prefetch)).min(PUBLISHERS * CONFIRM_WINDOW) as u64
    }

    fn node(self, target: &Target, number: usize) -> &Target {
        target.nodes().nth(number % REPLICAS).filter(|_| self == Self::Spread).unwrap_or(target)
    }
}

/// Runs one round.
pub async fn run(
    variant: Variant,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    let failed = |source| target.failed(source);
    with_objects(target, async |objects| {
        report("setting up");
        let clients = variant.clients();
        let (confirm_window, prefetch) = clients.windows();
        let (exchange, queues) = declare(variant, target, objects).await?;
        let window = match variant {
            Variant::BodySize(size) => settings.window_for(size),
            _ => settings.window.unwrap_or(clients.in_flight()),
        };
        let (lane, mut tasks) = (Lane::new(queues.len(), Progress::Sum, window), Endless::new());
        for (number, queue) in queues.iter().enumerate() {
            // As behind a load balancer, a third of the consumers are on the node that leads their queue.
            let node = clients.node(target, number / REPLICAS + 1);
            let (mut wire, lane) = (node.wire(0).await?, Rc::clone(&lane));
            wire.subscribe(queue, Credit::Prefetch(prefetch)).await.map_err(failed)?;
            tasks.spawn_local(
                async move { consume(&mut wire, &lane, number, Acknowledge::Individually).await },
            );
        }
        let wires = connect_publishers(clients, target).await?;
        let cycle = prepare(variant, &wires[0], &exchange, &queues)?;
        for (number, wire) in wires.into_iter().enumerate() {
            let messages = Box::new(TypicalMessages::new(Rc::clone(&cycle), number));
            let (mut publisher, lane) =
                (ConfirmedPublisher::with_messages(wire, messages, confirm_window), Rc::clone(&lane));
            if clients == Clients::Serial {
                return beside(
                    &mut tasks,
                    target,
                    measure_confirms(publisher, lane, target, settings, report),
                )
                .await;
            }
            tasks.spawn_local(async move { publisher.run_through(&lane, u64::MAX).await });
        }
        beside(&mut tasks, target, measure(&[lane], target, settings, report)).await
    })
    .await
}

/// Measures the flow of a single publisher, and the times to its confirms.
async fn measure_confirms(
    mut publisher: ConfirmedPublisher,
    lane: Rc<Lane>,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    let (began, latencies) = (Instant::now(), histogram()?);
    let (confirmed, unrecorded) = (publisher.confirmed(), Cell::new(u64::MAX));
    let publish = async {
        while began.elapsed() < settings.warm_up {
            publisher.run_through(&lane, 1).await?;
        }
        unrecorded.set(confirmed.get());
        publisher.record(latencies);
        publisher.run_through(&lane, u64::MAX).await
    };
    let observe = async {
        let sample = measure(std::slice::from_ref(&lane), target, settings, report).await?;
        // On a slow target, the period's only delivery can be the last message of the warm-up, which has no latency.
        period::pass(Duration::ZERO, || confirmed.get() > unrecorded.get()).await;
        Ok::<_, Error>(sample)
    };
    let mut sample = tokio::select! {
        sample = observe => sample?,
        Err(source) = publish => return Err(target.failed(source)),
    };
    if let Some(latencies) = publisher.recorded() {
        sample.put_latencies(&latencies);
    }
    Ok(sample)
}

/// All publishers connect before the first one starts, because a busy broker is slow to log them in.
async fn connect_publishers(clients: Clients, target: &Target) -> Result<Vec<Wire>, Error> {
    let ((publishers, _), mut wires) = (clients.counts(), Vec::new());
    for number in 0..publishers {
        let mut wire = clients.node(target, number).wire(0).await?;
        wire.start_publishing(None, true).await.map_err(|source| target.failed(source))?;
        wires.push(wire);
    }
    Ok(wires)
}

/// Returns the exchange, and the queues in the order of their topics. A single queue gets all topics.
async fn declare(
    variant: Variant,
    target: &Target,
    objects: &mut Objects,
) -> Result<(String, Vec<String>), Error> {
    let failed = |source| target.failed(source);
    let mut arguments = TableWriter::new();
    match variant {
        Variant::Replicated(_) => _ = arguments.put_str("x-queue-type", "quorum"),
        Variant::Deduplicated => _ = arguments.put_i32("x-deduplication-window", 600_000),
        Variant::Fair => _ = arguments.put_str("x-fair-key", "tenant"),
        Variant::Plain | Variant::Persistent | Variant::Direct | Variant::BodySize(_) => {}
    }
    let (_, count) = variant.clients().counts();
    let queues = objects.name_queues(count);
    for (number, name) in queues.iter().enumerate() {
        // The node that a client declares a queue on leads it.
        let mut control = variant.clients().node(target, number).connect(0).await?;
        let queue = Queue { name, durable: true, arguments: arguments.as_table(), ..Queue::default() };
        control.declare_queue(1, &queue).await.map_err(failed)?;
        control.close().await.map_err(failed)?;
    }
    target.check_replicas(&queues).await?;
    if variant == Variant::Direct {
        return Ok((String::new(), queues));
    }
    let mut control = target.connect(0).await?;
    let exchange = objects.exchange(&mut control, "topic", true).await.map_err(failed)?;
    for (queue, topic) in queues.iter().cycle().zip(TOPICS) {
        control.bind(1, queue, &exchange, &binding_key(topic)).await.map_err(failed)?;
    }
    control.close().await.map_err(failed)?;
    Ok((exchange, queues))
}

fn prepare(
    variant: Variant,
    wire: &Wire,
    exchange: &str,
    queues: &[String],
) -> Result<Rc<[PreparedMessage]>, Error> {
    let persistent = matches!(variant, Variant::Persistent | Variant::Replicated(_));
    let prepared = (0..KEYS).map(Message::new).map(|mut message| {
        match variant {
            Variant::Direct => message.key.clone_from(&queues[message.topic]),
            Variant::BodySize(size) => message.body_size = size,
            Variant::Plain
            | Variant::Persistent
            | Variant::Replicated(_)
            | Variant::Deduplicated
            | Variant::Fair => {}
        }
        PreparedMessage::new(&message, wire.typical_template(exchange, &message, persistent)).ok_or_else(
            || Error::Usage("the broker's frames are too small for a message's properties".to_owned()),
        )
    });
    prepared.collect()
}
