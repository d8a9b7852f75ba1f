//! The scenarios: what each does, and what its main measurement is.

mod calls;
mod crowd;
mod flow;
mod idle;
mod large;
mod latency;
mod objects;
mod persistent;
mod pubsub;
mod restart;
mod shovel;
mod start;
mod stored;
mod stream;
mod typical;
mod watch;
mod work_queue;

use crate::error::Error;
use crate::machine::signals::interruptible;
use crate::measure::{Metric, Sample};
use crate::settings::Settings;
use crate::target::{Place, Setup, Source, Target};
use crate::wire::Protocol;
use typical::{Clients, Variant};
use watch::within;

/// Something that can be measured.
#[derive(Debug)]
pub struct Scenario {
    /// Its name on the command line and in tables.
    pub name: &'static str,
    /// One line for `list`.
    pub summary: &'static str,
    /// The figure that targets are compared by.
    pub main: Metric,
    work: Work,
}

/// How a scenario is run.
#[derive(Clone, Copy, Debug)]
enum Work {
    Flow(flow::Shape),
    Typical(Variant),
    ReplicatedLatency,
    Persistent(persistent::Shape),
    Queue(work_queue::Shape),
    Crowd(crowd::Shape),
    Calls(calls::What),
    CloseOwner { scale: usize },
    Latency,
    Logins,
    Shovel,
    Stream,
    Idle(idle::What),
    Stored { body_size: usize, share: u32 },
    Start,
    Paged { scale: u64, expires: bool },
    Large { queues: usize },
    Restart(AfterRestart),
    PubSub(pubsub::Shape),
}

/// What is measured of a Fairlead that is killed and started again.
#[derive(Clone, Copy, Debug)]
enum AfterRestart {
    Backlog,
    Large,
    Pinned,
    Stream,
    Delayed,
}

const fn persistent(publishers: usize, window: usize) -> Work {
    Work::Persistent(persistent::Shape { publishers, window, quorum: false })
}

const fn quorum(publishers: usize, window: usize) -> Work {
    Work::Persistent(persistent::Shape { publishers, window, quorum: true })
}

const fn replicated(clients: Clients) -> Work {
    Work::Typical(Variant::Replicated(clients))
}

const fn work_queue(prefetch: u16, durable: bool) -> Work {
    Work::Queue(work_queue::Shape { prefetch, durable, keys: None })
}

const fn fair_queue(keys: usize) -> Work {
    Work::Queue(work_queue::Shape { prefetch: 100, durable: true, keys: Some(keys) })
}

macro_rules! scenarios {
    ($($name:literal, $main:ident, $work:expr, $summary:literal;)*) => {
        /// All scenarios, in the order of their run.
        pub const ALL: &[Scenario] = &[$(Scenario {
            name: $name,
            summary: $summary,
            main: Metric::$main,
            work: $work,
        }),*];
    };
}

// Memory comes first: a broker that has carried load holds memory that would hide what is measured.
scenarios! {
    "start", StartMilliseconds, Work::Start, "time from process start to the ready line; memory when empty (--binary only)";
    "idle-connections", BytesEach, Work::Idle(idle::What::Connections), "10,000 connections with one channel: bytes each";
    "mqtt-idle", OperationsPerSecond, Work::PubSub(pubsub::Shape::Idle), "15,000 MQTT clients connect and subscribe: their rate, bytes each, and CPU use while they only ping (only when named)";
    "idle-queues", BytesEach, Work::Idle(idle::What::Queues), "10,000 queues never used: bytes each";
    "first-message", BytesEach, Work::Idle(idle::What::FirstMessages { scale: 1 }), "one message of 16 B in each of 10,000 queues: bytes each";
    "first-message-10x", BytesEach, Work::Idle(idle::What::FirstMessages { scale: 10 }), "the same with ten times as many queues (only when named)";
    "queued-messages", BytesEach, Work::Stored { body_size: 16, share: 1 }, "1,000,000 queued messages of 16 B: bytes each";
    "backlog", BytesEach, Work::Stored { body_size: 1024, share: 2 }, "memory while a backlog of 500,000 messages of 1 KB grows";
    "paged-plain", BacklogPeakResident, Work::Paged { scale: 1, expires: false }, "1,000,000 persistent messages of 100 B: peak memory (only when named)";
    "paged-plain-10x", BacklogPeakResident, Work::Paged { scale: 10, expires: false }, "the same with ten times as many messages";
    "paged-expiring", BacklogPeakResident, Work::Paged { scale: 1, expires: true }, "paged-plain with an expiry on each message (only when named)";
    "paged-expiring-10x", BacklogPeakResident, Work::Paged { scale: 10, expires: true }, "the same with ten times as many messages";
    "typical", MessagesPerSecond, Work::Typical(Variant::Plain), "varied messages of 100 to 1,500 B from 10 publishers through a topic exchange to 10 consumers, with confirms and acknowledgements";
    "typical-persistent", MessagesPerSecond, Work::Typical(Variant::Persistent), "the same with persistent messages";
    "typical-replicated", MessagesPerSecond, replicated(Clients::Usual), "the same with replicated queues (--nodes 3 only)";
    "typical-replicated-10", MessagesPerSecond, replicated(Clients::SmallWindows), "typical-replicated with confirm windows and prefetch counts of 10";
    "typical-replicated-1", MessagesPerSecond, replicated(Clients::Serial), "typical-replicated with one publisher, one queue and windows of 1; time to a confirm";
    "typical-replicated-spread", MessagesPerSecond, replicated(Clients::Spread), "typical-replicated with clients and leaders on all nodes, and encrypted links (--binary only)";
    "typical-replicated-latency", LatencyP999, Work::ReplicatedLatency, "publish to delivery at a fifth of the highest rate, with and without checkpoints, compaction and a catch-up (only when named; --binary only)";
    "typical-direct", MessagesPerSecond, Work::Typical(Variant::Direct), "typical through the default exchange (only when named)";
    "typical-deduplicated", MessagesPerSecond, Work::Typical(Variant::Deduplicated), "typical with a deduplication window (only when named)";
    "typical-fair", MessagesPerSecond, Work::Typical(Variant::Fair), "typical with queues that are fair between tenants (only when named)";
    "typical-1024b", MessagesPerSecond, Work::Typical(Variant::BodySize(1024)), "typical with bodies of 1,024 B (only when named)";
    "typical-1025b", MessagesPerSecond, Work::Typical(Variant::BodySize(1025)), "the same with 1,025 B";
    "typical-4095b", MessagesPerSecond, Work::Typical(Variant::BodySize(4095)), "the same with 4,095 B, the largest body that a queue packs";
    "typical-4096b", MessagesPerSecond, Work::Typical(Variant::BodySize(4096)), "the same with 4,096 B";
    "typical-131064b", MessagesPerSecond, Work::Typical(Variant::BodySize(131_064)), "the same with 131,064 B, the largest body in one frame of AMQP 0-9-1";
    "typical-131065b", MessagesPerSecond, Work::Typical(Variant::BodySize(131_065)), "the same with 131,065 B";
    "1x1-16b", MessagesPerSecond, Work::Flow(flow::Shape::pairs(1, 16)), "1 publisher, 1 queue, 1 consumer, 16 B";
    "1x1-256b", MessagesPerSecond, Work::Flow(flow::Shape::pairs(1, 256)), "the same, 256 B";
    "1x1-1kb", MessagesPerSecond, Work::Flow(flow::Shape::pairs(1, 1024)), "the same, 1 KB (1,024 B)";
    "1x1-64kb", MessagesPerSecond, Work::Flow(flow::Shape::pairs(1, 65_536)), "the same, 64 KB (65,536 B)";
    "10x10-16b", MessagesPerSecond, Work::Flow(flow::Shape::pairs(10, 16)), "10 publishers, 10 queues, 10 consumers, 16 B";
    "fan-out-10", MessagesPerSecond, Work::Flow(flow::Shape::fan_out(10, 16)), "1 publisher, fanout to 10 queues and consumers, 16 B; messages out";
    "topic-10000", MessagesPerSecond, Work::Flow(flow::Shape::topic(10_000, 16)), "topic exchange with 10,000 bindings, 1,000 keys in turn, 16 B";
    "headers-10000", MessagesPerSecond, Work::Flow(flow::Shape::headers(10_000, 16)), "headers exchange with 10,000 bindings, 1,000 values in turn, 16 B (only when named)";
    "headers-100000", MessagesPerSecond, Work::Flow(flow::Shape::headers(100_000, 16)), "the same with 100,000 bindings";
    "fanout-bindings-10000", MessagesPerSecond, Work::Flow(flow::Shape::fan_out_bindings(10_000, 16)), "fanout exchange with 10,000 bindings to one queue, 16 B (only when named)";
    "fanout-bindings-100000", MessagesPerSecond, Work::Flow(flow::Shape::fan_out_bindings(100_000, 16)), "the same with 100,000 bindings";
    "fairness-queues", SlowestShare, Work::Flow(flow::Shape::pairs(10, 16)), "ten equal publishers and consumers: ratio of slowest to fastest consumer";
    "fairness-shared", SlowestShare, Work::Flow(flow::Shape::shared(10, 16)), "ten equal consumers of one queue: ratio of slowest to fastest";
    "persistent-1", MessagesPerSecond, persistent(1, 1), "persistent 1 KB to a durable queue, each confirm awaited; share of the disk's limit";
    "persistent-100", MessagesPerSecond, persistent(1, 100), "the same, 100 unconfirmed";
    "persistent-1000", MessagesPerSecond, persistent(1, 1000), "the same, 1,000 unconfirmed";
    "persistent-10x10", MessagesPerSecond, persistent(10, 1000), "the same, ten publishers to ten queues";
    "persistent-4x1", MessagesPerSecond, persistent(4, 1), "the same, four publishers to four queues, each confirm awaited";
    "persistent-1-quorum", MessagesPerSecond, quorum(1, 1), "persistent-1 where peers have a quorum queue (only when named)";
    "persistent-100-quorum", MessagesPerSecond, quorum(1, 100), "the same, 100 unconfirmed";
    "persistent-1000-quorum", MessagesPerSecond, quorum(1, 1000), "the same, 1,000 unconfirmed";
    "persistent-10x10-quorum", MessagesPerSecond, quorum(10, 1000), "the same, ten publishers to ten queues";
    "work-queue-1", MessagesPerSecond, work_queue(1, false), "a backlog of 16 B messages, one consumer with prefetch 1, individual acknowledgements (only when named)";
    "work-queue-10", MessagesPerSecond, work_queue(10, false), "the same with prefetch 10";
    "work-queue-100", MessagesPerSecond, work_queue(100, false), "the same with prefetch 100";
    "work-queue-1-durable", MessagesPerSecond, work_queue(1, true), "work-queue-1 with persistent messages in a durable queue (only when named)";
    "work-queue-10-durable", MessagesPerSecond, work_queue(10, true), "the same with prefetch 10";
    "work-queue-100-durable", MessagesPerSecond, work_queue(100, true), "the same with prefetch 100";
    "fair-10-keys", MessagesPerSecond, fair_queue(10), "work-queue-100-durable with typical properties and a fair queue that has 10 keys (only when named)";
    "fair-100000-keys", MessagesPerSecond, fair_queue(100_000), "the same with 100,000 keys";
    "crowd", BrokerCpuPerMessage, Work::Crowd(crowd::Shape::Shared), "50 publishers, 1 queue, 50 consumers, 10,000 messages/s in total: broker CPU time per message (only when named)";
    "crowd-durable", BrokerCpuPerMessage, Work::Crowd(crowd::Shape::Durable), "the same, persistent messages with confirms in a durable queue";
    "crowd-queues", BrokerCpuPerMessage, Work::Crowd(crowd::Shape::Queues), "the same with 1,000 connections, each with its own queue";
    "latency", LatencyP99, Work::Latency, "publish to delivery at a fixed 20,000 messages/s of 16 B";
    "logins", LatencyP50Factor, Work::Logins, "p50 latency during 1,000 SCRAM-SHA-256 logins/s over 0-10, relative to no logins (only when named)";
    "open-close", OperationsPerSecond, Work::Calls(calls::What::Connections), "connections opened with a channel and closed again, one at a time (only when named)";
    "bind", OperationsPerSecond, Work::Calls(calls::What::Bindings { durable: false }), "bindings of one queue to a direct exchange, one at a time (only when named)";
    "bind-durable", OperationsPerSecond, Work::Calls(calls::What::Bindings { durable: true }), "the same, durable queue and exchange";
    "declare", OperationsPerSecond, Work::Calls(calls::What::Queues { durable: false }), "queues declared and deleted again, one at a time (only when named)";
    "declare-durable", OperationsPerSecond, Work::Calls(calls::What::Queues { durable: true }), "the same, durable queues";
    "close-owner", OperationsPerSecond, Work::CloseOwner { scale: 1 }, "a connection with 10,000 exclusive queues closes: queues deleted (only when named)";
    "close-owner-10x", OperationsPerSecond, Work::CloseOwner { scale: 10 }, "the same with ten times as many queues";
    "shovel", MessagesPerSecond, Work::Shovel, "a shovel pulls 200,000 persistent messages of 1 KB from a second broker; share of a direct publisher (only when named)";
    "stream", MessagesPerSecond, Work::Stream, "1,000,000 messages of 1 KB are appended, compared with a quorum queue, and replayed (only when named)";
    "stomp-1x1", MessagesPerSecond, Work::PubSub(pubsub::Shape::Stomp), "STOMP, 1 sender, 1 queue, 1 subscriber, 16 B (only when named)";
    "mqtt-qos0-1x1", MessagesPerSecond, Work::PubSub(pubsub::Shape::Qos0(1)), "MQTT with QoS 0, 1 publisher, 1 subscriber, 16 B (only when named)";
    "mqtt-qos0-1x100", MessagesPerSecond, Work::PubSub(pubsub::Shape::Qos0(100)), "the same with 100 subscribers; messages out";
    "mqtt-qos1", MessagesPerSecond, Work::PubSub(pubsub::Shape::Qos1), "MQTT with QoS 1 and 100 in flight to a connected stored session, 16 B (only when named)";
    "mqtt-state", MessagesPerSecond, Work::PubSub(pubsub::Shape::Retaining), "retained MQTT messages with QoS 1 and 100 in flight to 1 subscriber with QoS 0, 16 B (only when named)";
    "mqtt-retained", LatencyP50, Work::PubSub(pubsub::Shape::Retained), "a new MQTT subscription receives its 10 of 500,000 retained topics (only when named; --binary only)";
    "large-message", BodyCopies, Work::Large { queues: 1 }, "a message of 1 GiB in and out (only when named: brokers' limits are lower)";
    "large-message-10", BodyCopies, Work::Large { queues: 10 }, "the same to ten queues";
    "restart", StartMilliseconds, Work::Restart(AfterRestart::Backlog), "1,000,000 persistent of 1 KB, SIGKILL, start, drain (only when named; --binary only)";
    "large-restart", StartMilliseconds, Work::Restart(AfterRestart::Large), "a persistent message of 1 GiB, SIGKILL, start, delivered unchanged (the same)";
    "stream-restart", StartMilliseconds, Work::Restart(AfterRestart::Stream), "restart with a stream, which is then replayed (the same)";
    "delayed-restart", StartMilliseconds, Work::Restart(AfterRestart::Delayed), "restart with a delayed exchange and random due times (the same)";
    "unacked-pin", DiskPeak, Work::Restart(AfterRestart::Pinned), "disk use while 2 GiB pass one unacknowledged message (the same)";
}

/// Where measurements stand, for a progress display.
pub type Report<'a> = &'a dyn Fn(&str);

impl Scenario {
    /// The scenarios that `wanted` names, in order: by name, or by the beginning of a name. All usual ones if it is empty.
    pub fn select(wanted: &[String]) -> Result<Vec<&'static Scenario>, Error> {
        if wanted.is_empty() {
            return Ok(ALL.iter().filter(|scenario| scenario.usual()).collect());
        }
        let matches = |word: &str, scenario: &Scenario| match ALL.iter().any(|s| s.name == word) {
            true => scenario.name == word,
            false => scenario.name.starts_with(word),
        };
        if let Some(unknown) = wanted.iter().find(|word| !ALL.iter().any(|scenario| matches(word, scenario)))
        {
            let names: Vec<_> = ALL.iter().map(|scenario| scenario.name).collect();
            return Err(Error::Usage(format!(
                "unknown scenario `{unknown}`; expected one of {}",
                names.join(", ")
            )));
        }
        Ok(ALL.iter().filter(|scenario| wanted.iter().any(|word| matches(word, scenario))).collect())
    }

    /// The measurements by which targets are compared. With one unconfirmed message, the latency is among them.
    pub fn compared(&self) -> Vec<Metric> {
        let is_serial = matches!(
            self.work,
            Work::Persistent(persistent::Shape { window: 1, .. })
                | Work::Typical(Variant::Replicated(Clients::Serial))
        );
        let latency = is_serial.then_some(Metric::LatencyP50);
        let is_idle = matches!(self.work, Work::PubSub(pubsub::Shape::Idle));
        let idle = [Metric::BytesEach, Metric::IdleCpuShare].into_iter().filter(|_| is_idle);
        [self.main].into_iter().chain(latency).chain(idle).chain([Metric::BrokerCpuPerMillion]).collect()
    }

    /// Whether it uses MQTT or STOMP.
    pub fn is_pubsub(&self) -> bool {
        matches!(self.work, Work::PubSub(_))
    }

    /// Whether it is run where none is named.
    fn usual(&self) -> bool {
        match self.work {
            Work::Persistent(shape) => !shape.quorum,
            Work::Flow(shape) => shape.usual(),
            Work::Typical(variant) => {
                matches!(variant, Variant::Plain | Variant::Persistent | Variant::Replicated(_))
            }
            Work::Idle(idle::What::FirstMessages { scale }) => scale == 1,
            Work::Queue(_)
            | Work::Crowd(_)
            | Work::Calls(_)
            | Work::CloseOwner { .. }
            | Work::Logins
            | Work::Shovel
            | Work::Stream
            | Work::Large { .. }
            | Work::Paged { .. }
            | Work::PubSub(_)
            | Work::ReplicatedLatency
            | Work::Restart(_) => false,
            Work::Latency | Work::Idle(_) | Work::Stored { .. } | Work::Start => true,
        }
    }

    /// Whether it can be run against such a target.
    pub fn suits(&self, source: &Source) -> bool {
        let Source { place, protocol, second, replicated } = source;
        match (self.work, place) {
            (Work::PubSub(shape), _) => return shape.suits(source),
            (_, Place::Mosquitto(_)) => return false,
            _ => {}
        }
        if *replicated {
            let is_fairlead = matches!(place, Place::Binary(_));
            return match self.work {
                Work::ReplicatedLatency => is_fairlead && *protocol == Protocol::Amqp091,
                Work::Typical(Variant::Replicated(clients)) => is_fairlead || clients != Clients::Spread,
                work => matches!(work, Work::Persistent(_) | Work::Stream),
            };
        }
        if matches!(self.work, Work::Flow(shape) if shape.has_headers()) && *protocol != Protocol::Amqp091 {
            return false;
        }
        if second.is_some() {
            return matches!(self.work, Work::Flow(_) | Work::Latency);
        }
        // What is about the broker and not about the way of messages is measured by one protocol.
        let usual = *protocol == Protocol::default();
        match self.work {
            Work::Flow(shape) => shape.relayed() || !matches!(place, Place::Relay),
            Work::Latency | Work::Typical(Variant::Plain) => true,
            Work::Typical(Variant::Replicated(_)) | Work::ReplicatedLatency | Work::PubSub(_) => false,
            Work::Stream => usual && !matches!(place, Place::Relay),
            Work::Shovel => usual && matches!(place, Place::Binary(_) | Place::RabbitMq { .. }),
            Work::Calls(calls::What::Connections | calls::What::Bindings { .. })
            | Work::Crowd(crowd::Shape::Shared | crowd::Shape::Durable) => usual,
            Work::Start | Work::Restart(_) => usual && matches!(place, Place::Binary(_)),
            Work::Typical(_) | Work::Persistent(_) | Work::Logins => !matches!(place, Place::Relay),
            Work::Queue(_)
            | Work::Paged { .. }
            | Work::Crowd(_)
            | Work::Calls(_)
            | Work::CloseOwner { .. }
            | Work::Idle(_)
            | Work::Stored { .. }
            | Work::Large { .. } => usual && !matches!(place, Place::Relay),
        }
    }

    /// Whether a broker that is started for it is bound to its core: a start is measured as users have it.
    pub fn pinned(&self) -> bool {
        !matches!(self.work, Work::Start | Work::Restart(_))
    }

    /// Whether it takes messages from a second broker of the target's kind.
    pub fn needs_origin(&self) -> bool {
        matches!(self.work, Work::Shovel)
    }

    /// Whether it wants a broker that has done nothing before, where one can be started.
    pub fn wants_fresh(&self) -> bool {
        match self.work {
            Work::Idle(_)
            | Work::Stored { .. }
            | Work::Start
            | Work::Large { .. }
            | Work::Paged { .. }
            | Work::Typical(Variant::Replicated(Clients::Spread))
            | Work::ReplicatedLatency
            | Work::Restart(_) => true,
            Work::PubSub(shape) => shape.fills_memory(),
            Work::Flow(_)
            | Work::Typical(_)
            | Work::Persistent(_)
            | Work::Queue(_)
            | Work::Crowd(_)
            | Work::Calls(_)
            | Work::CloseOwner { .. }
            | Work::Logins
            | Work::Shovel
            | Work::Stream
            | Work::Latency => false,
        }
    }

    /// What a Fairlead that is started for it must be configured with, beside its defaults.
    pub fn setup(&self, settings: &Settings) -> Setup {
        let configuration = match self.work {
            Work::Large { .. } | Work::Restart(AfterRestart::Large) => {
                let size = settings.large_size;
                // Room for a head.
                let incomplete = size + (1 << 20);
                Some(format!("limits:\n  message_size: {size}\n  incomplete_message_bytes: {incomplete}\n"))
            }
            Work::ReplicatedLatency => Some(typical::maintenance::CONFIGURATION.to_owned()),
            _ => None,
        };
        let encrypts_links = matches!(self.work, Work::Typical(Variant::Replicated(Clients::Spread)));
        Setup { configuration, encrypts_links }
    }

    /// How often it is run: what fills memory is measured once, since only the first time counts.
    pub fn rounds(&self, settings: &Settings) -> u32 {
        match self.work {
            Work::Idle(_)
            | Work::Stored { .. }
            | Work::Large { .. }
            | Work::Paged { .. }
            | Work::Restart(_) => 1,
            Work::PubSub(shape) if shape.fills_memory() => 1,
            Work::Flow(_)
            | Work::PubSub(_)
            | Work::Typical(_)
            | Work::Persistent(_)
            | Work::Queue(_)
            | Work::Crowd(_)
            | Work::Calls(_)
            | Work::CloseOwner { .. }
            | Work::Logins
            | Work::Shovel
            | Work::Stream
            | Work::Latency
            | Work::ReplicatedLatency
            | Work::Start => settings.rounds,
        }
    }

    /// Runs one round. What it declares on the broker is removed again, also when it fails.
    pub async fn run(
        &self,
        target: &mut Target,
        settings: &Settings,
        report: Report<'_>,
    ) -> Result<Sample, Error> {
        match self.work {
            Work::Flow(shape) => flow::run(shape, target, settings, report).await,
            Work::Typical(variant) => typical::run(variant, target, settings, report).await,
            Work::Persistent(shape) => persistent::run(shape, target, settings, report).await,
            Work::Queue(shape) => work_queue::run(shape, target, settings, report).await,
            Work::Crowd(shape) => crowd::run(shape, target, settings, report).await,
            Work::Calls(what) => calls::run(what, target, settings, report).await,
            Work::CloseOwner { scale } => {
                calls::close_owner(settings.queues as usize * scale, target, settings, report).await
            }
            Work::Latency => latency::run(target, settings, report).await,
            Work::ReplicatedLatency => {
                let name = target.name.clone();
                interruptible(within(
                    settings.at_most,
                    &name,
                    typical::latency::run(target, settings, report),
                ))
                .await
            }
            Work::Logins => latency::logins::run(target, settings, report).await,
            Work::Idle(what) => idle::run(what, target, settings, report).await,
            Work::Stored { body_size, share } => {
                stored::run(body_size, settings.messages / share, target, report).await
            }
            Work::Paged { scale, expires } => {
                stored::run_persistent(u64::from(settings.messages) * scale, expires, target, report).await
            }
            Work::Shovel => shovel::run(target, settings, report).await,
            Work::PubSub(shape) => pubsub::run(shape, target, settings, report).await,
            Work::Start => start::run(target),
            Work::Stream => stream::run(target, settings, report).await,
            Work::Large { queues } => large::run(queues, settings.large_size, target, report).await,
            Work::Restart(what) => {
                let name = target.name.clone();
                let work = async {
                    match what {
                        AfterRestart::Backlog => restart::run(target, settings, report).await,
                        AfterRestart::Large => restart::large::run(target, settings, report).await,
                        AfterRestart::Stream => stream::restart(target, settings, report).await,
                        AfterRestart::Delayed => restart::delayed::run(target, settings, report).await,
                        AfterRestart::Pinned => restart::unacked_pin::run(target, settings, report).await,
                    }
                };
                interruptible(within(settings.at_most, &name, work)).await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(wanted: &[&str]) -> Vec<&'static str> {
        let wanted: Vec<_> = wanted.iter().map(|word| (*word).to_owned()).collect();
        Scenario::select(&wanted).unwrap().iter().map(|scenario| scenario.name).collect()
    }

    #[test]
    fn scenarios_are_selected_by_name_or_its_beginning() {
        assert_eq!(names(&["1x1-1kb"]), ["1x1-1kb"]);
        assert_eq!(names(&["latency", "1x1"]), ["1x1-16b", "1x1-256b", "1x1-1kb", "1x1-64kb", "latency"]);
        assert_eq!(names(&["persistent-1"]), ["persistent-1"], "a whole name is no beginning");
        for unusual in ["large-message", "restart", "persistent-1-quorum"] {
            assert!(!names(&[]).contains(&unusual), "{unusual}");
        }
        let unknown = Scenario::select(&["1x2".to_owned()]).unwrap_err();
        assert!(unknown.to_string().contains("`1x2`"), "{unknown}");
    }
}
