//! A shovel that moves a backlog of persistent messages between two brokers of the same kind, compared with the
//! publisher that has stored the backlog.

use super::Report;
use super::objects::with_objects;
use super::watch::within;
use crate::error::Error;
use crate::flow::ConfirmedPublisher;
use crate::http;
use crate::measure::{Metric, Sample, Stopwatch};
use crate::settings::Settings;
use crate::target::Target;
use fairlead_client::Connection;
use serde_json::json;
use std::time::{Duration, Instant};

const BODY_SIZE: usize = 1024;
/// The unconfirmed messages of the publisher. It is also the default of a shovel.
const WINDOW: usize = 1000;
/// `--messages` is meant for bodies of 16 B, so this fraction of it is moved.
const FRACTION: u32 = 5;
const POLL_EVERY: Duration = Duration::from_millis(5);
const PATH: &str = "/api/parameters/shovel/%2F/fairlead-bench";

/// Runs one round. The shovel runs in `target`, and pulls from `target.origin`.
pub async fn run(target: &Target, settings: &Settings, report: Report<'_>) -> Result<Sample, Error> {
    let (Some(origin), Some(port)) = (target.origin.as_deref(), target.api_port()) else {
        return Err(Error::Usage("a shovel needs the HTTP API on 127.0.0.1".to_owned()));
    };
    let count = u64::from(settings.messages / FRACTION).max(1);
    with_objects(origin, async |at_origin| {
        report("storing the backlog");
        let source = at_origin.queue(&mut origin.connect(0).await?, true).await.map_err(|it| origin.failed(it))?;
        let publisher = ConfirmedPublisher::new(origin.wire(0).await?, &source, WINDOW, BODY_SIZE, true).await;
        let (mut publisher, began) = (publisher.map_err(|it| origin.failed(it))?, Instant::now());
        publisher.store(count).await.map_err(|it| origin.failed(it))?;
        publisher.settle().await.map_err(|it| origin.failed(it))?;
        let direct = count as f64 / began.elapsed().as_secs_f64();
        with_objects(target, async |at_target| {
            report("moving the backlog");
            let mut control = target.connect(0).await?;
            let queue = at_target.queue(&mut control, true).await.map_err(|it| target.failed(it))?;
            let uri = format!("amqp://guest:guest@127.0.0.1:{}", origin.address.port);
            let shovel = json!({ "value": { "src-uri": uri, "src-queue": source, "dest-uri": "amqp://", "dest-queue": queue } });
            http::change_as_guest(port, ("PUT", PATH), &shovel.to_string()).await?;
            let measured = within(settings.at_most, &target.name, measure(&mut control, (&queue, count), target)).await;
            http::change_as_guest(port, ("DELETE", PATH), "").await?;
            let (mut sample, rate) = measured?;
            sample.put(Metric::FillRate, direct);
            sample.put(Metric::PublisherShare, rate / direct);
            Ok(sample)
        })
        .await
    })
    .await
}

/// The time begins with the first message, so that it leaves out the start of the shovel.
async fn measure(
    control: &mut Connection,
    (queue, count): (&str, u64),
    target: &Target,
) -> Result<(Sample, f64), Error> {
    let mut wait_for = async |wanted: u64| loop {
        let stored =
            u64::from(control.inspect_queue(1, queue).await.map_err(|it| target.failed(it))?.messages);
        if stored >= wanted {
            return Ok::<_, Error>(stored);
        }
        tokio::time::sleep(POLL_EVERY).await;
    };
    let before = wait_for(1).await?;
    let (stopwatch, mut sample) = (Stopwatch::start(target.process)?, Sample::default());
    let moved = wait_for(count).await? - before;
    let rate = moved as f64 / stopwatch.elapsed().as_secs_f64();
    stopwatch.finish(moved, &mut sample)?;
    Ok((sample, rate))
}
