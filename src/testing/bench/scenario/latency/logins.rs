//! Message latency, first without other load and then while clients log in at a fixed rate.
//!
//! A login opens and closes a new AMQP 0-10 connection with SCRAM-SHA-256, and includes a full handshake if
//! the target uses TLS. The clients share the generator's thread. Messages that are delayed by their longer
//! computations are excluded as disturbed; their shorter computations count against the broker.

use crate::amqp_0_10::{Scram, Session};
use crate::error::Error;
use crate::machine::signals::interruptible;
use crate::measure::{Metric, Sample};
use crate::scenario::Report;
use crate::scenario::watch::within;
use crate::settings::Settings;
use crate::target::Target;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The most logins that are under way. With a broker that falls further behind, the reported rate is lower.
const UNDER_WAY: usize = 256;

/// Runs one round.
pub async fn run(target: &Target, settings: &Settings, report: Report<'_>) -> Result<Sample, Error> {
    let scram = Rc::new(Scram::new(&target.address.user, &target.address.password));
    // The first login salts the password.
    let first =
        async { Session::visit(&target.address, &scram).await.map_err(|source| target.failed(source)) };
    interruptible(within(super::PATIENCE, &target.name, first)).await?;
    let alone = super::run(target, settings, report).await?;
    let length = settings.warm_up + settings.duration;
    let logins =
        within(length + super::PATIENCE, &target.name, log_in(target, scram, settings.login_rate, length));
    let (sample, rate) = tokio::join!(super::run(target, settings, report), interruptible(logins));
    let mut sample = sample?;
    sample.put(Metric::LoginsPerSecond, rate?);
    // It is 0 if all messages were disturbed.
    let p50 = |sample: &Sample| sample.figures.get(&Metric::LatencyP50).copied().filter(|p50| *p50 > 0.0);
    if let (Some(alone), Some(during)) = (p50(&alone), p50(&sample)) {
        sample.put(Metric::LatencyP50Alone, alone);
        sample.put(Metric::LatencyP50Factor, during / alone);
    }
    Ok(sample)
}

/// Begins `rate` logins a second for so long, and waits for the last. Returns how many succeeded in a second.
async fn log_in(target: &Target, scram: Rc<Scram>, rate: u32, length: Duration) -> Result<f64, Error> {
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / rate);
    let mut under_way = JoinSet::new();
    let (start, mut done) = (Instant::now(), 0_u32);
    loop {
        tokio::select! {
            _ = ticks.tick(), if under_way.len() < UNDER_WAY && start.elapsed() < length => {
                let (address, scram) = (target.address.clone(), scram.clone());
                under_way.spawn_local(async move { Session::visit(&address, &scram).await });
            }
            Some(ended) = under_way.join_next() => {
                ended.map_err(Error::system("log in"))?.map_err(|source| target.failed(source))?;
                done += 1;
            }
            else => return Ok(f64::from(done) / start.elapsed().as_secs_f64()),
        }
    }
}
