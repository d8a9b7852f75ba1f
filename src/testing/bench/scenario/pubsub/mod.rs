//! The scenarios for MQTT and STOMP. Every message carries its number, which its subscribers check.
//!
//! - `flow`: the rate from one publisher to its subscribers.
//! - `idle`: the cost of many subscribers.
//! - `retained`: the time to find a few retained messages among many.

mod flow;
mod idle;
mod retained;

use super::Report;
use super::watch::within;
use crate::error::Error;
use crate::machine::signals::interruptible;
use crate::measure::Sample;
use crate::pubsub::mqtt::Client;
use crate::settings::Settings;
use crate::target::{Place, Source, Target};
use crate::wire::Protocol;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// How long one step may take, such as a login or a subscription.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Counts the rounds of this process, so that each has its own topics and client ids.
static ROUND: AtomicU32 = AtomicU32::new(0);

/// The workload of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// One STOMP sender, one queue and one subscriber.
    Stomp,
    /// One MQTT publisher with QoS 0, and this many subscribers.
    Qos0(usize),
    /// One MQTT publisher with QoS 1, and a connected subscriber with a stored session.
    Qos1,
    /// One MQTT publisher of retained messages with QoS 1, and a subscriber with QoS 0.
    Retaining,
    /// Subscriptions that each match ten retained messages.
    Retained,
    /// MQTT subscribers that only send pings.
    Idle,
}

impl Shape {
    /// Whether it can be run against such a target.
    pub fn suits(self, source: &Source) -> bool {
        let supported = match source.place {
            Place::Binary(_) => true,
            // Mosquitto uses Nagle's algorithm, whose delay would hide the time to find retained messages.
            Place::Mosquitto(_) => !matches!(self, Self::Stomp | Self::Retained),
            // Retained messages would stay on a running broker, and RabbitMQ does not match them with wildcards.
            Place::Url(_) | Place::RabbitMq { .. } => !matches!(self, Self::Retained | Self::Retaining),
            Place::Relay => false,
        };
        let nodes_fit = source.second.is_none() && (!source.replicated || self == Self::Idle);
        supported && nodes_fit && source.protocol == Protocol::default()
    }

    /// Whether it fills the broker's memory, and therefore runs once and on a fresh broker.
    pub fn fills_memory(self) -> bool {
        matches!(self, Self::Retained | Self::Idle)
    }
}

/// Runs one round.
pub async fn run(
    shape: Shape,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    let name = format!("bench-{}-{}", std::process::id(), ROUND.fetch_add(1, Ordering::Relaxed));
    let round = Round { name, target, settings, report };
    report("setting up");
    match shape {
        Shape::Stomp => flow::stomp(&round).await,
        Shape::Qos0(subscribers) => interruptible(flow::qos_0(&round, subscribers)).await,
        Shape::Qos1 => flow::qos_1(&round).await,
        Shape::Retaining => interruptible(flow::retaining(&round)).await,
        Shape::Retained => interruptible(retained::run(&round)).await,
        Shape::Idle => interruptible(idle::run(&round)).await,
    }
}

struct Round<'a> {
    /// The prefix of the round's topics and client ids.
    name: String,
    target: &'a Target,
    settings: &'a Settings,
    report: Report<'a>,
}

impl Round<'_> {
    /// Awaits a client's operation with a timeout, and adds the target's name to its error.
    async fn step<T>(
        &self,
        work: impl Future<Output = Result<T, fairlead_client::Error>>,
    ) -> Result<T, Error> {
        let work = async { work.await.map_err(|source| self.target.failed(source)) };
        within(TIMEOUT, &self.target.name, work).await
    }

    /// Connects the MQTT client with this number, which selects its id and its node.
    async fn connect(&self, number: usize, stored: bool) -> Result<Client, Error> {
        let (address, id) = (self.target.mqtt_address(number), format!("{}-{number}", self.name));
        self.step(Client::open(&address, self.target.source(number), &id, stored)).await
    }
}
