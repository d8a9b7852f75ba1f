//! The time from publish to delivery in replicated queues, with and without maintenance.
//!
//! A round finds the highest rate of typical traffic, and then publishes a fifth of it through two periods. Each message
//! carries the moment at which it was due, so a stall counts for every message that it delays. Unlike `latency`, the
//! generator sleeps between writes, because three nodes need the cores.

use super::maintenance::{Activity, Task};
use super::{Clients, Variant, connect_publishers, declare, prepare};
use crate::cluster::await_current_replicas;
use crate::error::Error;
use crate::flow::{Deliveries, Messages, TypicalMessages};
use crate::measure::{Metric, Sample, Stopwatch, histogram};
use crate::scenario::Report;
use crate::scenario::objects::Objects;
use crate::scenario::watch::{Endless, beside};
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::Wire;
use fairlead_bench::typical::PREFETCH;
use fairlead_client::{Connection, Error as ClientError};
use hdrhistogram::Histogram;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::time::{interval, sleep};

const VARIANT: Variant = Variant::Replicated(Clients::Usual);
/// The fixed rate, as a share of the highest.
const LOAD: f64 = 0.2;
/// The time between two writes, which is the resolution of the runtime's timers.
const TICK: Duration = Duration::from_millis(1);
/// Matches one message in 21. A queue keeps those, so that every segment has to be compacted.
const KEPT_KEYS: &str = "*.eu.*.failed";
/// How long the last messages of a period may take.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Runs one round. The cluster is discarded afterwards, so nothing is deleted.
pub async fn run(target: &mut Target, settings: &Settings, report: Report<'_>) -> Result<Sample, Error> {
    let highest = super::run(VARIANT, target, settings, report).await?.figures[&Metric::MessagesPerSecond];
    let (exchange, queues) = declare(VARIANT, target, &mut Objects::new()).await?;
    let (flow, mut tasks) = Flow::start(target, &exchange, &queues, highest * LOAD).await?;
    let mut sample = Sample::default();

    report("measuring without maintenance");
    let quiet = beside(&mut tasks, target, measure_quiet(&flow, target, settings, &mut sample)).await?;

    report("measuring with maintenance");
    keep_some_messages(target, &exchange).await?;
    let mut follower = target.take_last_node()?;
    follower.kill()?;
    let busy =
        beside(&mut tasks, target, measure_busy(&flow, target, follower, settings, &mut sample)).await?;

    let microseconds =
        |latencies: &Histogram<u64>, quantile| latencies.value_at_quantile(quantile) as f64 / 1e3;
    sample.put_latencies(&busy);
    sample.put(Metric::LatencyP999, microseconds(&busy, 0.999));
    sample.put(Metric::LatencyMax, microseconds(&busy, 1.0));
    sample.put(Metric::QuietP50, microseconds(&quiet, 0.5));
    sample.put(Metric::QuietP99, microseconds(&quiet, 0.99));
    sample.put(Metric::QuietP999, microseconds(&quiet, 0.999));
    sample.put(Metric::MaintenanceFactor, microseconds(&busy, 0.999) / microseconds(&quiet, 0.999));
    Ok(sample)
}

/// Checkpoints cannot be disabled, so this leaves out the messages that were in flight near one.
async fn measure_quiet(
    flow: &Flow,
    target: &Target,
    settings: &Settings,
    sample: &mut Sample,
) -> Result<Histogram<u64>, Error> {
    sleep(settings.warm_up).await;
    let stopwatch = Stopwatch::start(target.process)?.with_others(target.other_processes())?;
    let (began, before, mut activity) = (Instant::now(), flow.sent.get(), Activity::default());
    loop {
        sleep(settings.duration).await;
        stopwatch.finish(flow.sent.get() - before, sample)?;
        let mut flights = flow.flights_since(began, target).await?;
        sleep(Activity::MARGIN).await;
        target.nodes().for_each(|node| activity.read_log(node));
        flights.retain(|flight| !activity.is_near(flight));
        if !flights.is_empty() {
            return latencies(&flights);
        }
    }
}

/// Measures from the restart of `follower` until it has caught up, and the leaders' node has done each [`Task`].
async fn measure_busy(
    flow: &Flow,
    target: &Target,
    mut follower: Target,
    settings: &Settings,
    sample: &mut Sample,
) -> Result<Histogram<u64>, Error> {
    let before = flow.sent.get();
    sleep(settings.duration).await;
    sample.put(Metric::MissedMessages, (flow.sent.get() - before) as f64);
    let (began, mut activity) = (Instant::now(), Activity::default());
    let restart = tokio::task::spawn_blocking(move || follower.start_again().map(|()| follower));
    let follower = restart.await.map_err(Error::system("restart a node"))??;
    crate::cluster::joined(&follower).await?;
    await_current_replicas(target).await?;
    sample.put(Metric::CatchUpMilliseconds, began.elapsed().as_secs_f64() * 1e3);
    while began.elapsed() < settings.duration
        || Task::ALL.iter().any(|task| activity.count(*task, began) == 0)
    {
        sleep(CHECK_EVERY).await;
        activity.read_log(target);
    }
    sample.put(Metric::Checkpoints, activity.count(Task::Checkpoint, began) as f64);
    sample.put(Metric::Compactions, activity.count(Task::Compaction, began) as f64);
    latencies(&flow.flights_since(began, target).await?)
}

async fn keep_some_messages(target: &Target, exchange: &str) -> Result<(), Error> {
    let mut control = target.connect(0).await?;
    let declared = async {
        let queue = Objects::new().durable_queues(&mut control, 1, true).await?.remove(0);
        control.bind(1, &queue, exchange, KEPT_KEYS).await
    };
    declared.await.map_err(|source| target.failed(source))
}

fn latencies(flights: &[Range<Instant>]) -> Result<Histogram<u64>, Error> {
    let mut latencies = histogram()?;
    for flight in flights {
        latencies.saturating_record((flight.end - flight.start).as_nanos() as u64);
    }
    Ok(latencies)
}

/// Typical traffic at a fixed rate.
struct Flow {
    start: Instant,
    sent: Cell<u64>,
    /// When the last message that was sent was due.
    last_due: Cell<Instant>,
    /// For each delivery, when it was due to be published and when it arrived.
    flights: RefCell<Vec<Range<Instant>>>,
}

impl Flow {
    async fn start(
        target: &Target,
        exchange: &str,
        queues: &[String],
        rate: f64,
    ) -> Result<(Rc<Self>, Endless), Error> {
        let (start, mut tasks) = (Instant::now(), Endless::new());
        let flow = Rc::new(Self {
            start,
            sent: Cell::new(0),
            last_due: Cell::new(start),
            flights: RefCell::default(),
        });
        for queue in queues {
            tasks.spawn_local(Rc::clone(&flow).consume(target.consumer(queue, PREFETCH).await?));
        }
        let wires = connect_publishers(Clients::Usual, target).await?;
        let messages = TypicalMessages::new(prepare(VARIANT, &wires[0], exchange, queues)?, 0);
        tasks.spawn_local(Rc::clone(&flow).publish(wires, messages, rate));
        Ok((flow, tasks))
    }

    /// The publishers take turns, and do not wait for their confirms.
    async fn publish(
        self: Rc<Self>,
        mut wires: Vec<Wire>,
        mut messages: TypicalMessages,
        rate: f64,
    ) -> Result<(), ClientError> {
        let (mut ticks, mut owed) = (interval(TICK), 0.0);
        loop {
            for wire in &mut wires {
                let due = ticks.tick().await.into_std();
                messages.stamp((due - self.start).as_nanos() as u64);
                owed += rate * TICK.as_secs_f64();
                while owed >= 1.0 {
                    let (bytes, count) = messages.encode(self.sent.get(), owed as usize);
                    owed -= count as f64;
                    self.sent.set(self.sent.get() + count as u64);
                    self.last_due.set(due);
                    wire.write(bytes).await?;
                }
                wire.listen()?;
            }
        }
    }

    async fn consume(self: Rc<Self>, mut connection: Connection) -> Result<(), ClientError> {
        let mut deliveries = Deliveries::default();
        loop {
            connection.read().await?;
            let now = Instant::now();
            deliveries.take(&mut connection, |body| {
                let due = body.first_chunk().map(|stamp| Duration::from_nanos(u64::from_be_bytes(*stamp)));
                self.flights.borrow_mut().extend(due.map(|due| self.start + due..now));
            })?;
            deliveries.acknowledge(&mut connection).await?;
        }
    }

    /// Waits for all messages that were sent until now, and returns those that were due from `began` on.
    async fn flights_since(&self, began: Instant, target: &Target) -> Result<Vec<Range<Instant>>, Error> {
        let (sent, last_due, ended) = (self.sent.get(), self.last_due.get(), Instant::now());
        loop {
            sleep(CHECK_EVERY).await;
            let flights = self.flights.borrow();
            let arrived = flights.iter().filter(|flight| flight.start <= last_due);
            let missing = sent.saturating_sub(arrived.clone().count() as u64);
            if missing == 0 {
                return Ok(arrived.filter(|flight| flight.start >= began).cloned().collect());
            }
            if ended.elapsed() > DELIVERY_TIMEOUT {
                return Err(Error::Missing {
                    target: target.name.clone(),
                    missing,
                    sent,
                    seconds: DELIVERY_TIMEOUT.as_secs(),
                });
            }
        }
    }
}
