//! Fills a delayed exchange with messages whose due times are random, kills and starts the broker, and consumes them.

use super::{QUEUE, process, warm_start, window};
use crate::error::Error;
use crate::flow::{ConfirmedPublisher, Messages};
use crate::measure::{Metric, Sample};
use crate::scenario::Report;
use crate::scenario::watch::watched;
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::{Credit, Wire};
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::{BasicProperties, basic, exchange};
use fairlead_client::{Connection, ContentProgress, Error as ClientError, PublishTemplate, Queue};
use std::cell::Cell;
use std::time::{Duration, Instant};

const EXCHANGE: &str = "fairlead-bench.delayed";
/// The first message is due when a publisher with this rate per second has finished, and [`RESTART`] has passed.
const SLOWEST_FILL: f64 = 150_000.0;
const RESTART: Duration = Duration::from_secs(3);
/// So many messages become due per second, which is more than a broker delivers.
const DUE_RATE: u64 = 2_000_000;
/// Stands for the delay in the encoded publish.
const MARK: i64 = 0x0102_0304_0506_0708;

#[derive(Debug)]
struct DelayedMessages {
    batch: Vec<u8>,
    /// The size of a publish, and the offset of its delay.
    each: usize,
    delay_at: usize,
    first_due: Instant,
    /// The milliseconds over which the due times are spread.
    spread: u64,
}

impl Messages for DelayedMessages {
    fn encode(&mut self, first: u64, count: usize) -> (&mut [u8], usize) {
        let least = 1 + self.first_due.saturating_duration_since(Instant::now()).as_millis() as u64;
        let publishes = &mut self.batch[..count * self.each];
        for (number, publish) in (first..).zip(publishes.chunks_exact_mut(self.each)) {
            let delay = least + (number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) % self.spread;
            publish[self.delay_at..][..8].copy_from_slice(&delay.to_be_bytes());
        }
        (publishes, count)
    }
}

async fn publisher(
    mut connection: Connection,
    settings: &Settings,
    first_due: Instant,
) -> Result<ConfirmedPublisher, ClientError> {
    let (mut arguments, mut headers, size) =
        (TableWriter::new(), TableWriter::new(), settings.restart_size as usize);
    arguments.put_str("x-delayed-type", "fanout");
    headers.put_i64("x-delay", MARK);
    let declare = exchange::Declare {
        exchange: EXCHANGE,
        type_: "x-delayed-message",
        durable: true,
        arguments: arguments.as_table(),
        ..Default::default()
    };
    connection.call(1, &declare, &[exchange::DeclareOk::ID]).await?;
    connection.declare_queue(1, &Queue { name: QUEUE, durable: true, ..Queue::default() }).await?;
    connection.bind(1, QUEUE, EXCHANGE, "").await?;
    connection.confirm_select(1).await?;
    let properties =
        BasicProperties { delivery_mode: Some(2), headers: Some(headers.as_table()), ..Default::default() };
    let (publish, mut encoded) = (basic::Publish { exchange: EXCHANGE, ..Default::default() }, Vec::new());
    PublishTemplate::new(1, &publish, &properties, size, connection.frame_max())
        .encode(&vec![b'.'; size], &mut encoded);
    let messages = DelayedMessages {
        each: encoded.len(),
        delay_at: encoded.windows(8).position(|bytes| bytes == MARK.to_be_bytes()).unwrap_or_default(),
        batch: encoded.repeat(window(size)),
        first_due,
        spread: 1 + settings.restart_messages * 1000 / DUE_RATE,
    };
    Ok(ConfirmedPublisher::with_messages(Wire::Amqp091(connection), Box::new(messages), window(size)))
}

async fn receive(mut wire: Wire, count: u64, received: &Cell<u64>) -> Result<(), ClientError> {
    let mut progress = ContentProgress::default();
    wire.subscribe(QUEUE, Credit::Unbounded).await?;
    loop {
        wire.take_bodies(&mut progress, |_| {
            received.set(received.get() + 1);
            Ok(())
        })?;
        if received.get() >= count {
            return Ok(());
        }
        wire.read().await?;
    }
}

/// Runs it once.
pub async fn run(target: &mut Target, settings: &Settings, report: Report<'_>) -> Result<Sample, Error> {
    let (mut sample, count, began) = (Sample::default(), settings.restart_messages, Instant::now());
    let first_due = began + RESTART + Duration::from_secs_f64(count as f64 / SLOWEST_FILL);
    let mut publisher =
        publisher(target.connect(0).await?, settings, first_due).await.map_err(|it| target.failed(it))?;
    let (confirmed, received) = (publisher.confirmed(), Cell::new(0));
    let look = || {
        report(&format!("stored {} and consumed {} of {count}", confirmed.get(), received.get()));
        Ok(())
    };
    watched(async { publisher.store(count).await.map_err(|it| target.failed(it)) }, look).await?;
    sample.put(Metric::FillRate, count as f64 / began.elapsed().as_secs_f64());
    sample.put(Metric::BacklogPeakResident, process(target)?.memory()?.peak as f64);
    target.kill()?;
    warm_start(target, &mut sample).await?;
    report("waiting for the first due time");
    tokio::time::sleep_until(first_due.into()).await;
    let (wire, began) = (target.wire(0).await?, Instant::now());
    watched(async { receive(wire, count, &received).await.map_err(|it| target.failed(it)) }, look).await?;
    sample.put(Metric::DrainRate, count as f64 / began.elapsed().as_secs_f64());
    sample.put_memory(target.process)?;
    Ok(sample)
}
