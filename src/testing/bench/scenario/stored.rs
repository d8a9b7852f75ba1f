//! Memory use of queued messages: many messages in one queue without consumers.

use super::Report;
use super::idle::Baseline;
use super::objects::with_objects;
use super::restart::{process, window};
use super::watch::within;
use crate::error::Error;
use crate::flow::{Batches, ConfirmedPublisher};
use crate::measure::{Metric, Sample, Stopwatch};
use crate::target::Target;
use crate::wire::Wire;
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_client::{Connection, Queue};
use std::time::{Duration, Instant};

/// How long the broker may take to show that all messages are queued.
const TIMEOUT: Duration = Duration::from_secs(120);

/// At so many points the growth is noted.
const POINTS: u64 = 10;

/// Runs one round with `messages` of `body_size` bytes.
pub async fn run(
    body_size: usize,
    messages: u32,
    target: &Target,
    report: Report<'_>,
) -> Result<Sample, Error> {
    with_objects(target, async |objects| {
        report("setting up");
        let mut control = target.connect(0).await?;
        let names = objects.queues(&mut control, 1).await.map_err(|source| target.failed(source))?;
        let mut publisher = target.wire(0).await?;
        let mut batches = Batches::new(&mut publisher, "", &names, body_size)
            .await
            .map_err(|source| target.failed(source))?;
        let before = Baseline::take(target)?;
        let stopwatch = Stopwatch::start(target.process)?;
        let mut stored = 0;
        let mut growth = Vec::new();
        for point in 1..=POINTS {
            report(&format!("{} % stored", (point - 1) * 100 / POINTS));
            let goal = u64::from(messages) * point / POINTS;
            stored += batches
                .send_at_least(&mut publisher, goal - stored.min(goal))
                .await
                .map_err(|source| target.failed(source))?;
            await_stored(&mut control, &names[0], stored, target).await?;
            if let Some(process) = target.process {
                growth.push((stored, process.memory()?.resident));
            }
        }
        let mut sample = before.sample(stored, target)?;
        stopwatch.finish(stored, &mut sample)?;
        sample.growth = growth;
        Ok(sample)
    })
    .await
}

async fn await_stored(
    control: &mut Connection,
    queue: &str,
    expected: u64,
    target: &Target,
) -> Result<(), Error> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let state = control.inspect_queue(1, queue).await.map_err(|source| target.failed(source))?;
        let stored = u64::from(state.messages);
        if stored >= expected {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Error::Missing {
                target: target.name.clone(),
                missing: expected - stored,
                sent: expected,
                seconds: TIMEOUT.as_secs(),
            });
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Stores persistent messages in a durable queue, and measures the broker's peak memory. With `expires`, the queue gives
/// them a time to live.
pub async fn run_persistent(
    messages: u64,
    expires: bool,
    target: &Target,
    report: Report<'_>,
) -> Result<Sample, Error> {
    const BODY_SIZE: usize = 100;
    const DAY_IN_MILLISECONDS: i32 = 86_400_000;
    let process = process(target)?;
    with_objects(target, async |objects| {
        let failed = |source| target.failed(source);
        let (name, mut arguments) = (&objects.name_queues(1).remove(0), TableWriter::new());
        if expires {
            arguments.put_i32("x-message-ttl", DAY_IN_MILLISECONDS);
        }
        let mut connection = target.connect(0).await?;
        let queue = Queue { name, durable: true, arguments: arguments.as_table(), ..Queue::default() };
        connection.declare_queue(1, &queue).await.map_err(failed)?;
        let publisher =
            ConfirmedPublisher::new(Wire::Amqp091(connection), name, window(BODY_SIZE), BODY_SIZE, true);
        let mut publisher = publisher.await.map_err(failed)?;
        let (stopwatch, mut sample) = (Stopwatch::start(target.process)?, Sample::default());
        for point in 0..POINTS {
            report(&format!("{} % stored", point * 100 / POINTS));
            let count = messages * (point + 1) / POINTS - messages * point / POINTS;
            within(TIMEOUT, &target.name, async { publisher.store(count).await.map_err(failed) }).await?;
        }
        stopwatch.finish(messages, &mut sample)?;
        sample.put(Metric::BacklogPeakResident, process.memory()?.peak as f64);
        Ok(sample)
    })
    .await
}
