//! The command-line settings for the duration, repetitions and sizes of measurements.

use clap::Args;
use std::time::Duration;

/// The settings that all scenarios share.
#[derive(Args, Clone, Debug)]
pub struct Settings {
    /// Seconds that a flow runs before it is measured
    #[arg(long, default_value = "1", value_parser = seconds, value_name = "SECONDS")]
    pub warm_up: Duration,
    /// Seconds that a flow is measured
    #[arg(long, default_value = "3", value_parser = seconds, value_name = "SECONDS")]
    pub duration: Duration,
    /// Number of runs of each scenario against each target; the medians are reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Run one round of every scenario before the next round, so that scenarios can be compared on a machine whose
    /// speed varies
    #[arg(long)]
    pub interleave: bool,
    /// Consume with acknowledgements. In persistent-*, which otherwise has no consumers, also drain the
    /// queues. The consumers of typical* always acknowledge each message, with the prefetch of their scenario
    #[arg(long)]
    pub ack: bool,
    /// With --ack: maximum unacknowledged deliveries per consumer. Consumers acknowledge every quarter of
    /// this number, or every message if it is below 8
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..))]
    pub prefetch: u16,
    /// Maximum messages in flight between a publisher and its consumers [default: 8 MiB of bodies, 128 to
    /// 50,000]. In typical*, all publishers share it, and it is at most 10,000 if the sizes vary. In mqtt-* and
    /// stomp-*, it is 20,000 with one subscriber and 4,000 with more
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub window: Option<u64>,
    /// With two nodes: declare queues on the publishers' node instead of the consumers'
    #[arg(long)]
    pub queues_with_publishers: bool,
    /// Messages per second in the latency and logins scenarios
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub rate: u32,
    /// Logins per second in the logins scenario
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub login_rate: u32,
    /// Connections in idle-connections
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub connections: u32,
    /// Subscribers in mqtt-idle
    #[arg(long, default_value_t = 15_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub subscribers: u32,
    /// Retained topics in mqtt-retained
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u32).range(10..=100_000_000))]
    pub retained: u32,
    /// Queues in idle-queues, first-message and close-owner
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub queues: u32,
    /// Messages in queued-messages and paged-*; backlog stores half as many
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(10..=100_000_000))]
    pub messages: u32,
    /// Bytes of the message in large-message, large-message-10 and large-restart
    #[arg(long, default_value_t = 1 << 30, value_parser = clap::value_parser!(u64).range(1..=1 << 33))]
    pub large_size: u64,
    /// Messages that are stored in restart
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub restart_messages: u64,
    /// Size in bytes of each message in restart
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(8..=65_536))]
    pub restart_size: u32,
    /// Restart a second time with a cold page cache. Drops the whole machine's cache if permitted, otherwise
    /// evicts the files of the data directory
    #[arg(long)]
    pub cold: bool,
    /// Bytes to send through the queue while one message stays unacknowledged in unacked-pin
    #[arg(long, default_value_t = 2 << 30, value_parser = clap::value_parser!(u64).range(1 << 20..=1 << 40))]
    pub pin_bytes: u64,
    /// Total timeout in seconds for restart, large-restart, unacked-pin and a round of typical-replicated-latency
    #[arg(long, default_value = "900", value_parser = seconds, value_name = "SECONDS")]
    pub at_most: Duration,
}

impl Settings {
    /// How many deliveries a consumer acknowledges together: a quarter of its prefetch.
    pub fn acknowledge_every(&self) -> u64 {
        u64::from(self.prefetch / 4).max(1)
    }

    /// The window for bodies of that size, in messages.
    pub fn window_for(&self, body_size: usize) -> u64 {
        self.window.unwrap_or_else(|| ((8 << 20) / body_size.max(1) as u64).clamp(128, 50_000))
    }
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "expected a number of seconds".to_owned())?;
    if (0.0..=3600.0).contains(&seconds) {
        Ok(Duration::from_secs_f64(seconds))
    } else {
        Err("expected 0 to 3600 seconds".to_owned())
    }
}
