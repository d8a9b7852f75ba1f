//! Many connections with few messages each, at a fixed rate: measures the broker's cost per message.
//!
//! ```text
//! one timer -> moments that are due -> a task for each connection -> broker -> latency, acknowledgement
//! ```
//!
//! Publishers take turns, so that their messages are spread evenly in time. Latency is measured from the
//! timer tick at which a message was due, even if the broker has kept its publisher waiting.

use super::Report;
use super::objects::with_objects;
use super::persistent::Storage;
use super::watch::{Endless, beside};
use crate::error::Error;
use crate::flow::Deliveries;
use crate::machine::raise_open_files;
use crate::measure::{Metric, Sample, Stopwatch, histogram};
use crate::period;
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::publish_template;
use fairlead_client::{Connection, Error as ClientError, PublishTemplate};
use hdrhistogram::Histogram;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval};

/// Messages in a second, of all publishers together.
const RATE: u64 = 10_000;

/// Publishers, and as many consumers, where they share a queue.
const SHARING: usize = 50;

/// Connections where each has a queue of its own.
const ALONE: usize = 1_000;

/// Deliveries that a consumer may have unacknowledged.
const PREFETCH: u16 = 10;

/// Bytes of a body: when it was due in nanoseconds since the start, big-endian, twice.
const BODY_SIZE: usize = 16;

/// How often it is looked what is due.
const TICK: Duration = Duration::from_millis(1);

/// Open files that the generator needs beside its connections.
const OTHER_FILES: u64 = 100;

/// Who publishes where.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Publishers and consumers share a queue.
    Shared,
    /// Publishers and consumers share a durable queue, and the messages are persistent and confirmed.
    Durable,
    /// Each connection publishes to a queue of its own, and consumes from it.
    Queues,
}

/// Runs one round.
pub async fn run(
    shape: Shape,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    with_objects(target, async |objects| {
        report("setting up");
        raise_open_files(ALONE as u64 + OTHER_FILES);
        let mut control = target.connect(0).await?;
        let declared = match shape {
            Shape::Shared => objects.queues(&mut control, 1).await,
            Shape::Durable => objects.durable_queues(&mut control, 1, false).await,
            Shape::Queues => objects.queues(&mut control, ALONE).await,
        };
        let queues = declared.map_err(|source| target.failed(source))?;
        let tally = Rc::new(Tally::new()?);
        let mut tasks = Endless::new();
        let mut publishers = Vec::new();
        let mut start = |connection: Connection, publisher: Option<Publisher>| {
            publishers.extend(publisher.as_ref().map(|publisher| Rc::clone(&publisher.due)));
            tasks.spawn_local(take_part(connection, publisher, Rc::clone(&tally)));
        };
        if shape == Shape::Queues {
            for queue in &queues {
                let connection = target.consumer(queue, PREFETCH).await?;
                let publisher = Publisher::new(&connection, queue, false);
                start(connection, Some(publisher));
            }
        } else {
            let durable = shape == Shape::Durable;
            for _ in 0..SHARING {
                start(target.consumer(&queues[0], PREFETCH).await?, None);
                let mut connection = target.connect(0).await?;
                if durable {
                    connection.confirm_select(1).await.map_err(|source| target.failed(source))?;
                }
                let publisher = Publisher::new(&connection, &queues[0], durable);
                start(connection, Some(publisher));
            }
        }
        tasks.spawn_local(pace(publishers, tally.start));
        beside(&mut tasks, target, measure(shape, &tally, target, settings, report)).await
    })
    .await
}

async fn measure(
    shape: Shape,
    tally: &Tally,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    report("warming up");
    tokio::time::sleep(settings.warm_up).await;
    report("measuring");
    let storage = if shape == Shape::Durable { Some(Storage::look(target).await?) } else { None };
    tally.latencies.borrow_mut().reset();
    let before = tally.received.get();
    let stopwatch = Stopwatch::start(target.process)?;
    period::pass(settings.duration, || tally.received.get() > before).await;
    let elapsed = stopwatch.elapsed();
    let count = tally.received.get() - before;
    let mut sample = Sample::default();
    stopwatch.finish(count, &mut sample)?;
    if count == 0 {
        return Err(Error::Silence { target: target.name.clone(), seconds: elapsed.as_secs_f64() });
    }
    // Seconds for a million are microseconds for one.
    if let Some(cpu) = sample.figures.remove(&Metric::BrokerCpuPerMillion) {
        sample.put(Metric::BrokerCpuPerMessage, cpu);
    }
    sample.put_latencies(&tally.latencies.borrow());
    if let Some(storage) = storage {
        storage.until(Storage::look(target).await?).put(elapsed, &mut sample);
    }
    Ok(sample)
}

/// What all consumers have received.
struct Tally {
    start: Instant,
    received: Cell<u64>,
    /// In nanoseconds.
    latencies: RefCell<Histogram<u64>>,
}

impl Tally {
    fn new() -> Result<Self, Error> {
        Ok(Self { start: Instant::now(), received: Cell::new(0), latencies: RefCell::new(histogram()?) })
    }

    /// Takes a body that was received at `now`.
    fn take(&self, body: &[u8], now: u64) {
        let due = body.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        self.latencies.borrow_mut().saturating_record(now.saturating_sub(due));
    }
}

/// The messages that a publisher is to write now: the moments that they were due at, in nanoseconds since the start.
#[derive(Default)]
struct Due {
    moments: RefCell<Vec<u64>>,
    some: Notify,
}

struct Publisher {
    template: PublishTemplate,
    due: Rc<Due>,
    batch: Vec<u8>,
}

impl Publisher {
    fn new(connection: &Connection, queue: &str, persistent: bool) -> Self {
        let template = publish_template(connection, ("", queue), persistent, BODY_SIZE);
        Self { template, due: Rc::default(), batch: Vec::new() }
    }

    /// Waits until a message is due.
    async fn wait(&self) {
        self.due.some.notified().await;
    }

    /// Writes all messages that are due.
    async fn write(&mut self, connection: &mut Connection) -> Result<(), ClientError> {
        self.batch.clear();
        for moment in self.due.moments.borrow_mut().drain(..) {
            let body = [moment.to_be_bytes(); 2];
            self.template.encode(body.as_flattened(), &mut self.batch);
        }
        connection.write(&self.batch).await
    }
}

/// Tells each publisher in turn when its next message is due. Never ends.
async fn pace(publishers: Vec<Rc<Due>>, start: Instant) -> Result<(), ClientError> {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut next = due_by(start.elapsed());
    let mut turns = publishers.iter().cycle();
    loop {
        ticks.tick().await;
        let now = start.elapsed();
        let end = due_by(now);
        for due in turns.by_ref().take((end - next) as usize) {
            due.moments.borrow_mut().push(now.as_nanos() as u64);
            due.some.notify_one();
        }
        next = end;
    }
}

/// How many messages are due so long after the start.
fn due_by(elapsed: Duration) -> u64 {
    elapsed.as_micros() as u64 * RATE / 1_000_000
}

/// Publishes what is due, if it is a publisher, and acknowledges each message that comes. Ends with an error only.
async fn take_part(
    mut connection: Connection,
    mut publisher: Option<Publisher>,
    tally: Rc<Tally>,
) -> Result<(), ClientError> {
    let mut deliveries = Deliveries::default();
    loop {
        let now = tally.start.elapsed().as_nanos() as u64;
        let count = deliveries.take(&mut connection, |body| tally.take(body, now))?;
        if count > 0 {
            tally.received.set(tally.received.get() + count);
            deliveries.acknowledge(&mut connection).await?;
        }
        match &mut publisher {
            None => connection.read().await.map(drop)?,
            Some(publisher) => {
                tokio::select! {
                    biased;
                    () = publisher.wait() => publisher.write(&mut connection).await?,
                    read = connection.read() => read.map(drop)?,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_due_at_an_even_rate() {
        assert_eq!(due_by(Duration::ZERO), 0);
        assert_eq!(due_by(Duration::from_micros(1_999)), 19);
        assert_eq!(due_by(Duration::from_secs(3600)), 3600 * RATE);
    }

    #[test]
    fn a_latency_counts_from_when_the_message_was_due() {
        let tally = Tally::new().unwrap();
        tally.take([5_000u64.to_be_bytes(); 2].as_flattened(), 12_000);
        assert_eq!(tally.latencies.borrow().count_at(7_000), 1);
    }
}
