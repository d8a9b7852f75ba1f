//! One consumer drains a backlog and acknowledges each message individually, as workers do.
//!
//! ```text
//! a few messages -> first rate -> backlog for the warm-up -> rate -> backlog for the measured time -> results
//! ```
//!
//! Nothing is published while it is measured. The backlog is sized from the previous rate, so that it lasts
//! for about the measurement time. If it runs out early, the rate is computed over the time that it lasted.

use super::Report;
use super::objects::with_objects;
use super::persistent::Storage;
use super::watch::within;
use crate::error::Error;
use crate::flow::{ConfirmedPublisher, Deliveries, PreparedMessage, TypicalMessages};
use crate::measure::{Sample, Stopwatch};
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::Wire;
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_bench::typical::Message;
use fairlead_client::{Connection, Error as ClientError};
use std::time::{Duration, Instant};

/// Bytes of a body.
const BODY_SIZE: usize = 16;

/// Messages that the publisher of the backlog has unconfirmed at most.
const WINDOW: usize = 10_000;

/// Messages of the first backlog, and of each at least.
const FIRST: u64 = 10_000;

/// Messages of a backlog at most.
const MOST: u64 = 5_000_000;

/// How long the first backlog is consumed at most, and a warm-up at least.
const TRIAL: Duration = Duration::from_millis(200);

/// A backlog is so much longer than the rate before calls for: the next rate may be higher.
const MARGIN: f64 = 1.3;

/// How long a round may take beyond its warm-up and its duration.
const PATIENCE: Duration = Duration::from_secs(300);

/// What is consumed how.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Deliveries that the consumer may have unacknowledged.
    pub prefetch: u16,
    /// The queue is durable and its messages are persistent.
    pub durable: bool,
    /// The queue is fair, and its messages have this many different keys.
    pub keys: Option<usize>,
}

/// Runs one round.
pub async fn run(
    shape: Shape,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    let patience = settings.warm_up + settings.duration + PATIENCE;
    with_objects(target, async |objects| {
        report("setting up");
        let mut control = target.connect(0).await?;
        let queue = if shape.keys.is_some() {
            let mut arguments = TableWriter::new();
            arguments.put_str("x-fair-key", "tenant");
            objects.durable_queues_with(&mut control, 1, &arguments).await.map(|mut names| names.remove(0))
        } else {
            objects.queue(&mut control, shape.durable).await
        };
        let queue = queue.map_err(|source| target.failed(source))?;
        let backlog = Backlog::new(shape, &queue, target).await?;
        within(patience, &target.name, measure(backlog, shape, target, settings, report)).await
    })
    .await
}

async fn measure(
    mut backlog: Backlog,
    shape: Shape,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    report("warming up");
    let mut rate = 0.0;
    for time in [TRIAL, settings.warm_up.max(TRIAL)] {
        backlog.fill(rate, time).await.map_err(|source| target.failed(source))?;
        let began = Instant::now();
        let count = backlog.consume(time).await.map_err(|source| target.failed(source))?;
        rate = count as f64 / began.elapsed().as_secs_f64();
    }
    report("storing the backlog");
    backlog.fill(rate, settings.duration).await.map_err(|source| target.failed(source))?;
    report("measuring");
    let storage = if shape.durable { Some(Storage::look(target).await?) } else { None };
    let stopwatch = Stopwatch::start(target.process)?;
    let count = backlog.consume(settings.duration).await.map_err(|source| target.failed(source))?;
    let elapsed = stopwatch.elapsed();
    let mut sample = Sample::default();
    stopwatch.finish(count, &mut sample)?;
    if let Some(storage) = storage {
        storage.until(Storage::look(target).await?).put(elapsed, &mut sample);
    }
    Ok(sample)
}

/// A publisher of persistent messages whose header `tenant` takes this many values in turn.
async fn publisher_of_tenants(
    mut wire: Wire,
    queue: &str,
    keys: usize,
) -> Result<ConfirmedPublisher, ClientError> {
    wire.start_publishing(None, true).await?;
    let cycle = (0..keys).filter_map(|key| {
        let mut message = Message { key: queue.to_owned(), body_size: BODY_SIZE, ..Message::new(key) };
        for (_, value) in message.headers.iter_mut().filter(|(name, _)| *name == "tenant") {
            *value = format!("tenant-{key:06}");
        }
        PreparedMessage::new(&message, wire.typical_template("", &message, true))
    });
    let messages = Box::new(TypicalMessages::new(cycle.collect(), 0));
    Ok(ConfirmedPublisher::with_messages(wire, messages, WINDOW))
}

/// A queue with messages, who stores them and who consumes them.
struct Backlog {
    publisher: ConfirmedPublisher,
    consumer: Connection,
    deliveries: Deliveries,
    /// Messages that were stored and not consumed.
    left: u64,
}

impl Backlog {
    async fn new(shape: Shape, queue: &str, target: &Target) -> Result<Self, Error> {
        let wire = Wire::Amqp091(target.connect(0).await?);
        let publisher = match shape.keys {
            Some(keys) => publisher_of_tenants(wire, queue, keys).await,
            None => ConfirmedPublisher::new(wire, queue, WINDOW, BODY_SIZE, shape.durable).await,
        };
        Ok(Self {
            publisher: publisher.map_err(|source| target.failed(source))?,
            consumer: target.consumer(queue, shape.prefetch).await?,
            deliveries: Deliveries::default(),
            left: 0,
        })
    }

    /// Stores messages until there are enough for that time at that rate, and all are confirmed.
    async fn fill(&mut self, rate: f64, time: Duration) -> Result<(), ClientError> {
        let wanted = ((rate * time.as_secs_f64() * MARGIN) as u64).clamp(FIRST, MOST);
        let missing = wanted.saturating_sub(self.left);
        self.left += missing;
        self.publisher.store(missing).await
    }

    /// Consumes for that time, or until nothing is left; gives the number of messages.
    async fn consume(&mut self, time: Duration) -> Result<u64, ClientError> {
        let end = Instant::now() + time;
        let before = self.left;
        while self.left > 0 && Instant::now() < end {
            match self.deliveries.take(&mut self.consumer, |_| ())? {
                0 => self.consumer.read().await.map(drop)?,
                count => {
                    self.left = self.left.saturating_sub(count);
                    self.deliveries.acknowledge(&mut self.consumer).await?;
                }
            }
        }
        Ok(before - self.left)
    }
}
