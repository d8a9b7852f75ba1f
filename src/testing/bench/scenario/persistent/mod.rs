//! Persistent messages to durable queues, with a limit on unconfirmed messages, compared with the limit of
//! the disk.
//!
//! There are no consumers during the measurement, so each confirm stands for a message on disk. (A broker may
//! confirm a message that was consumed before it was written.) The messages of the warm-up are purged, so
//! that a broker that recycles its files does so here. With `--ack`, a consumer drains each queue.

mod disk_limit;
mod storage;

pub use storage::Storage;

use super::Report;
use super::objects::with_objects;
use super::watch::within;
use crate::error::Error;
use crate::flow::{Acknowledge, ConfirmedPublisher, Lane, Progress, consume};
use crate::measure::{Sample, Stopwatch, histogram, no_histogram};
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::Credit;
use disk_limit::Work;
use fairlead_client::Error as ClientError;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Bytes of a body.
const BODY_SIZE: usize = 1024;

/// A publisher ends its round when so many of its messages are confirmed, however fast that was.
const STORED_MAX: u64 = 4_000_000;

/// How long a round may take beyond its warm-up and its duration.
const PATIENCE: Duration = Duration::from_secs(60);

/// Who publishes how.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Publishers, each with a connection and a queue of its own.
    pub publishers: usize,
    /// Messages that each has unconfirmed at most.
    pub window: usize,
    /// Whether single brokers other than Fairlead get quorum queues. Three nodes always get them.
    pub quorum: bool,
}

/// Runs one round.
pub async fn run(
    shape: Shape,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    // As much is stored before as is measured: the first time is slower.
    let warm_up = settings.warm_up.max(settings.duration * 3 / 2);
    let patience = warm_up + settings.duration + PATIENCE;
    let (mut sample, work) = with_objects(target, async |objects| {
        report("setting up");
        let mut control = target.connect(0).await?;
        let quorum = target.is_replicated() || shape.quorum && !target.is_fairlead();
        let queues = objects.durable_queues(&mut control, shape.publishers, quorum).await;
        let queues = queues.map_err(|source| target.failed(source))?;
        target.check_replicas(&queues).await?;
        let mut publishers = Vec::new();
        let mut consumers = JoinSet::new();
        for queue in &queues {
            let wire = target.wire(0).await?;
            let publisher = ConfirmedPublisher::new(wire, queue, shape.window, BODY_SIZE, true).await;
            publishers.push(publisher.map_err(|source| target.failed(source))?);
            if settings.ack {
                start_consumer(queue, target, settings, &mut consumers).await?;
            }
        }
        report("warming up");
        let publishers = within(patience, &target.name, run_all(publishers, warm_up, target)).await?;
        for queue in &queues {
            control.purge(1, queue).await.map_err(|source| target.failed(source))?;
        }
        report("measuring");
        within(patience, &target.name, measure(publishers, target, settings)).await
    })
    .await?;
    // The limit of the disk is that of one writer, so it says nothing about three nodes that share the disk.
    if let (Some(work), Some(folder), false) = (work, target.folder(), target.is_replicated()) {
        report("measuring the disk");
        disk_limit::run(work, folder, target.core(), settings.duration, &mut sample)?;
    }
    Ok(sample)
}

async fn start_consumer(
    queue: &str,
    target: &Target,
    settings: &Settings,
    consumers: &mut JoinSet<Result<(), ClientError>>,
) -> Result<(), Error> {
    let mut wire = target.wire(0).await?;
    let subscribed = wire.subscribe(queue, Credit::Prefetch(settings.prefetch)).await;
    subscribed.map_err(|source| target.failed(source))?;
    // Publishers go by their confirms: nobody looks at this lane.
    let lane = Lane::new(1, Progress::Sum, 1);
    let acknowledge = Acknowledge::Every(settings.acknowledge_every());
    consumers.spawn_local(async move { consume(&mut wire, &lane, 0, acknowledge).await });
    Ok(())
}

/// Runs all publishers at the same time, for so long.
async fn run_all(
    publishers: Vec<ConfirmedPublisher>,
    duration: Duration,
    target: &Target,
) -> Result<Vec<ConfirmedPublisher>, Error> {
    let end = Instant::now() + duration;
    let mut tasks = JoinSet::new();
    for mut publisher in publishers {
        tasks.spawn_local(async move { publisher.run_until(end, STORED_MAX).await.map(|()| publisher) });
    }
    let mut publishers = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        let ended = ended.map_err(Error::system("run a task"))?;
        publishers.push(ended.map_err(|source| target.failed(source))?);
    }
    Ok(publishers)
}

async fn measure(
    mut publishers: Vec<ConfirmedPublisher>,
    target: &Target,
    settings: &Settings,
) -> Result<(Sample, Option<Work>), Error> {
    for publisher in &mut publishers {
        publisher.record(histogram()?);
    }
    let before = confirmed(&publishers);
    let storage = Storage::look(target).await?;
    let stopwatch = Stopwatch::start(target.process)?.with_others(target.other_processes())?;
    let mut publishers = run_all(publishers, settings.duration, target).await?;
    let count = confirmed(&publishers) - before;
    let mut sample = Sample::default();
    let elapsed = stopwatch.elapsed();
    stopwatch.finish(count, &mut sample)?;
    if count == 0 {
        return Err(Error::Silence { target: target.name.clone(), seconds: elapsed.as_secs_f64() });
    }
    let used = storage.until(Storage::look(target).await?);
    used.put(elapsed, &mut sample);
    let mut latencies = histogram()?;
    for recorded in publishers.iter_mut().filter_map(ConfirmedPublisher::recorded) {
        latencies.add(recorded).map_err(no_histogram)?;
    }
    sample.put_latencies(&latencies);
    let work = used.syncs.or(used.flushes).filter(|syncs| *syncs > 0).map(|syncs| Work {
        messages: count,
        bytes: used.bytes.unwrap_or(count * BODY_SIZE as u64),
        syncs,
        took: elapsed,
    });
    Ok((sample, work))
}

fn confirmed(publishers: &[ConfirmedPublisher]) -> u64 {
    publishers.iter().map(|publisher| publisher.confirmed().get()).sum()
}
