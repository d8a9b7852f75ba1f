//! Sequential calls, each waiting for its reply: opening connections, binding queues and declaring queues.

use super::Report;
use super::objects::{Objects, with_objects};
use super::persistent::Storage;
use super::watch::within;
use crate::error::Error;
use crate::machine::signals::interruptible;
use crate::measure::{Metric, Sample, Stopwatch};
use crate::settings::Settings;
use crate::target::Target;
use fairlead_client::{Connection, Error as ClientError, Queue};
use std::time::{Duration, Instant};

/// How long the last answer is waited for.
const PATIENCE: Duration = Duration::from_secs(10);

/// What is done again and again.
#[derive(Clone, Copy, Debug)]
pub enum What {
    /// Open a connection with a channel, and close both.
    Connections,
    /// Bind a queue to a direct exchange by a new key.
    Bindings {
        /// Queue and exchange are durable.
        durable: bool,
    },
    /// Declare a queue and delete it.
    Queues {
        /// The queue is durable.
        durable: bool,
    },
}

/// Runs one round.
pub async fn run(
    what: What,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    with_objects(target, async |objects| {
        report("setting up");
        let control = target.connect(0).await?;
        let mut caller = Caller::new(what, control, objects).await.map_err(|source| target.failed(source))?;
        report("warming up");
        within(settings.warm_up + PATIENCE, &target.name, caller.repeat(settings.warm_up, target)).await?;
        report("measuring");
        let durable = matches!(what, What::Bindings { durable: true } | What::Queues { durable: true });
        let storage = if durable { Some(Storage::look(target).await?) } else { None };
        let stopwatch = Stopwatch::start(target.process)?;
        let calls = caller.repeat(settings.duration, target);
        let count = within(settings.duration + PATIENCE, &target.name, calls).await?;
        let elapsed = stopwatch.elapsed();
        let mut sample = Sample::default();
        stopwatch.finish_as(Metric::OperationsPerSecond, count, &mut sample)?;
        if let Some(storage) = storage {
            storage.until(Storage::look(target).await?).put(elapsed, &mut sample);
        }
        Ok(sample)
    })
    .await
}

/// Measures how many queues per second are deleted when their exclusive owner closes its connection.
pub async fn close_owner(
    count: usize,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    let failed = |source| target.failed(source);
    let work = async {
        report("declaring");
        let mut owner = target.connect(0).await?;
        for _ in 0..count {
            owner.declare_queue(1, &Queue { exclusive: true, ..Queue::default() }).await.map_err(failed)?;
        }
        report("closing");
        let (stopwatch, mut sample) = (Stopwatch::start(target.process)?, Sample::default());
        // The broker deletes the queues before it confirms the close.
        owner.close().await.map_err(failed)?;
        stopwatch.finish_as(Metric::OperationsPerSecond, count as u64, &mut sample)?;
        Ok(sample)
    };
    interruptible(within(settings.at_most, &target.name, work)).await
}

/// Who calls, with what the next call needs.
enum Caller {
    Connections { opened: usize },
    Bindings { connection: Connection, queue: String, exchange: String, bound: u64 },
    Queues { connection: Connection, name: String, durable: bool },
}

impl Caller {
    async fn new(what: What, mut connection: Connection, objects: &mut Objects) -> Result<Self, ClientError> {
        Ok(match what {
            What::Connections => Self::Connections { opened: 0 },
            What::Bindings { durable } => {
                let queue = objects.queue(&mut connection, durable).await?;
                let exchange = objects.exchange(&mut connection, "direct", durable).await?;
                Self::Bindings { connection, queue, exchange, bound: 0 }
            }
            What::Queues { durable } => {
                Self::Queues { connection, name: objects.name_queues(1).remove(0), durable }
            }
        })
    }

    /// Calls for that time, once at least; gives how often.
    async fn repeat(&mut self, time: Duration, target: &Target) -> Result<u64, Error> {
        let end = Instant::now() + time;
        let mut count = 0;
        loop {
            self.call(target).await?;
            count += 1;
            if Instant::now() >= end {
                return Ok(count);
            }
        }
    }

    async fn call(&mut self, target: &Target) -> Result<(), Error> {
        let called = match self {
            Self::Connections { opened } => {
                // Its number spreads the connections over addresses: ports of closed ones are not free at once.
                let mut connection = target.connect(*opened).await?;
                *opened += 1;
                match connection.close_channel(1).await {
                    Ok(()) => connection.close().await,
                    failed => failed,
                }
            }
            Self::Bindings { connection, queue, exchange, bound } => {
                *bound += 1;
                connection.bind(1, queue, exchange, &format!("key.{bound}")).await
            }
            Self::Queues { connection, name, durable } => {
                let queue = Queue { name, durable: *durable, ..Queue::default() };
                match connection.declare_queue(1, &queue).await {
                    Ok(_) => connection.delete_queue(1, name).await.map(drop),
                    Err(failed) => Err(failed),
                }
            }
        };
        called.map_err(|source| target.failed(source))
    }
}
