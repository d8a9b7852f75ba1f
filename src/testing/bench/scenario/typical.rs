//! The throughput of [typical traffic](fairlead_bench::typical), and of variants that isolate single costs.

use super::Report;
use super::flow::measure;
use super::objects::{Objects, with_objects};
use super::watch::{Endless, beside};
use crate::error::Error;
use crate::flow::{
    Acknowledge, ConfirmedPublisher, Lane, PreparedMessage, Progress, TypicalMessages, consume,
};
use crate::measure::Sample;
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::{Credit, Wire};
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_bench::typical::{CONFIRM_WINDOW, KEYS, Message, PREFETCH, PUBLISHERS, TOPICS, binding_key};
use fairlead_client::Connection;
use std::rc::Rc;

/// How the traffic differs from the plain workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Variant {
    /// Transient messages through a topic exchange.
    Plain,
    /// The messages are persistent.
    Persistent,
    /// The messages are persistent, and the queues have three replicas.
    Replicated,
    /// The messages go through the default exchange.
    Direct,
    /// The queues remember the message ids.
    Deduplicated,
    /// The queues serve the values of the header `tenant` in turn.
    Fair,
    /// All bodies have this size.
    BodySize(usize),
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
        let mut control = target.connect(0).await?;
        let (exchange, queues) = declare(variant, &mut control, objects).await.map_err(failed)?;
        target.check_replicas(&queues).await?;
        let window = match variant {
            Variant::BodySize(size) => settings.window_for(size),
            _ => settings.window.unwrap_or((PUBLISHERS * CONFIRM_WINDOW) as u64),
        };
        let (lane, mut tasks) = (Lane::new(queues.len(), Progress::Sum, window), Endless::new());
        for (number, queue) in queues.iter().enumerate() {
            let (mut wire, lane) = (target.wire(0).await?, Rc::clone(&lane));
            wire.subscribe(queue, Credit::Prefetch(PREFETCH)).await.map_err(failed)?;
            tasks.spawn_local(
                async move { consume(&mut wire, &lane, number, Acknowledge::Individually).await },
            );
        }
        // All publishers connect before the first one starts, because a busy broker is slow to log them in.
        let mut wires = Vec::new();
        for _ in 0..PUBLISHERS {
            let mut wire = target.wire(0).await?;
            wire.start_publishing(None, true).await.map_err(failed)?;
            wires.push(wire);
        }
        let cycle = prepare(variant, &wires[0], &exchange, &queues)?;
        for (number, wire) in wires.into_iter().enumerate() {
            let messages = Box::new(TypicalMessages::new(Rc::clone(&cycle), number));
            let (mut publisher, lane) =
                (ConfirmedPublisher::with_messages(wire, messages, CONFIRM_WINDOW), Rc::clone(&lane));
            tasks.spawn_local(async move { publisher.run_through(&lane, u64::MAX).await });
        }
        beside(&mut tasks, target, measure(&[lane], target, settings, report)).await
    })
    .await
}

/// Returns the exchange, and the queue of each topic.
async fn declare(
    variant: Variant,
    control: &mut Connection,
    objects: &mut Objects,
) -> Result<(String, Vec<String>), fairlead_client::Error> {
    let mut arguments = TableWriter::new();
    match variant {
        Variant::Replicated => _ = arguments.put_str("x-queue-type", "quorum"),
        Variant::Deduplicated => _ = arguments.put_i32("x-deduplication-window", 600_000),
        Variant::Fair => _ = arguments.put_str("x-fair-key", "tenant"),
        Variant::Plain | Variant::Persistent | Variant::Direct | Variant::BodySize(_) => {}
    }
    let queues = objects.durable_queues_with(control, TOPICS.len(), &arguments).await?;
    if variant == Variant::Direct {
        return Ok((String::new(), queues));
    }
    let exchange = objects.exchange(control, "topic", true).await?;
    for (queue, topic) in queues.iter().zip(TOPICS) {
        control.bind(1, queue, &exchange, &binding_key(topic)).await?;
    }
    Ok((exchange, queues))
}

fn prepare(
    variant: Variant,
    wire: &Wire,
    exchange: &str,
    queues: &[String],
) -> Result<Rc<[PreparedMessage]>, Error> {
    let persistent = matches!(variant, Variant::Persistent | Variant::Replicated);
    let prepared = (0..KEYS).map(Message::new).map(|mut message| {
        match variant {
            Variant::Direct => message.key.clone_from(&queues[message.topic]),
            Variant::BodySize(size) => message.body_size = size,
            Variant::Plain
            | Variant::Persistent
            | Variant::Replicated
            | Variant::Deduplicated
            | Variant::Fair => {}
        }
        PreparedMessage::new(&message, wire.typical_template(exchange, &message, persistent)).ok_or_else(
            || Error::Usage("the broker's frames are too small for a message's properties".to_owned()),
        )
    });
    prepared.collect()
}
