//! Fills a stream, compared with a quorum queue, and replays it from its first offset.

use super::Report;
use super::objects::with_objects;
use super::restart::{process, warm_start, window};
use super::watch::watched;
use crate::error::Error;
use crate::flow::{ConfirmedPublisher, Lane, Progress, drain};
use crate::measure::{Metric, Sample};
use crate::settings::Settings;
use crate::target::Target;
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::basic;
use fairlead_client::Queue;
use std::time::Instant;

/// The stream that is restarted. It goes with the broker.
const RESTARTED: &str = "fairlead-bench.stream";
/// The most unacknowledged messages of the reader.
const PREFETCH: u16 = 5000;

fn arguments(name: &str, value: &str) -> TableWriter {
    let mut arguments = TableWriter::new();
    arguments.put_str(name, value);
    arguments
}

/// Returns the messages that were stored per second.
async fn fill(target: &Target, queue: &str, settings: &Settings, report: Report<'_>) -> Result<f64, Error> {
    let (size, count) = (settings.restart_size as usize, settings.restart_messages);
    let publisher = ConfirmedPublisher::new(target.wire(0).await?, queue, window(size), size, true).await;
    let (mut publisher, began) = (publisher.map_err(|it| target.failed(it))?, Instant::now());
    let confirmed = publisher.confirmed();
    let look = || {
        report(&format!("stored {} of {count}", confirmed.get()));
        Ok(())
    };
    watched(async { publisher.store(count).await.map_err(|it| target.failed(it)) }, look).await?;
    Ok(count as f64 / began.elapsed().as_secs_f64())
}

/// Returns the messages that were read per second.
async fn replay(target: &Target, queue: &str, settings: &Settings, report: Report<'_>) -> Result<f64, Error> {
    let (mut connection, lane) = (target.connect(0).await?, Lane::new(1, Progress::Sum, 1));
    let (count, first, began) =
        (settings.restart_messages, arguments("x-stream-offset", "first"), Instant::now());
    let work = async {
        connection.qos(1, PREFETCH).await?;
        let consume = basic::Consume {
            queue,
            consumer_tag: "bench",
            arguments: first.as_table(),
            ..Default::default()
        };
        connection.call(1, &consume, &[basic::ConsumeOk::ID]).await?;
        drain(&mut connection, &lane, 0, count, u64::from(PREFETCH / 5)).await
    };
    let look = || {
        report(&format!("read {} of {count}", lane.received().sum::<u64>()));
        Ok(())
    };
    watched(async { work.await.map_err(|it| target.failed(it)) }, look).await?;
    Ok(count as f64 / began.elapsed().as_secs_f64())
}

/// Runs one round against any broker.
pub async fn run(target: &Target, settings: &Settings, report: Report<'_>) -> Result<Sample, Error> {
    let mut sample = Sample::default();
    let mut rates = [0.0; 2];
    for (kind, rate) in ["quorum", "stream"].into_iter().zip(&mut rates) {
        with_objects(target, async |objects| {
            let (mut control, arguments) = (target.connect(0).await?, arguments("x-queue-type", kind));
            let queues = objects
                .durable_queues_with(&mut control, 1, &arguments)
                .await
                .map_err(|it| target.failed(it))?;
            *rate = fill(target, &queues[0], settings, report).await?;
            if kind == "stream" {
                sample.put(Metric::MessagesPerSecond, replay(target, &queues[0], settings, report).await?);
            }
            Ok(())
        })
        .await?;
    }
    sample.put(Metric::FillRate, rates[1]);
    sample.put(Metric::QuorumShare, rates[1] / rates[0]);
    Ok(sample)
}

/// Kills and starts a Fairlead between the filling and the replay.
pub async fn restart(target: &mut Target, settings: &Settings, report: Report<'_>) -> Result<Sample, Error> {
    let (mut sample, arguments) = (Sample::default(), arguments("x-queue-type", "stream"));
    let stream =
        Queue { name: RESTARTED, durable: true, arguments: arguments.as_table(), ..Queue::default() };
    target.connect(0).await?.declare_queue(1, &stream).await.map_err(|it| target.failed(it))?;
    sample.put(Metric::FillRate, fill(target, RESTARTED, settings, report).await?);
    sample.put(Metric::BacklogPeakResident, process(target)?.memory()?.peak as f64);
    target.kill()?;
    warm_start(target, &mut sample).await?;
    sample.put(Metric::DrainRate, replay(target, RESTARTED, settings, report).await?);
    sample.put_memory(target.process)?;
    Ok(sample)
}
