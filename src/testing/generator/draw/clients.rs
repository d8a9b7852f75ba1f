//! Draws the steps of clients.

use super::Focus;
use super::steps::Drawer;
use crate::plan::{Batch, Listeners, MIB, Profile, Protocol, Publishing, Settling, Start, Step};

/// The first one matches every pattern.
const TOPICS: [&str; 4] = ["a.b", "a.b", "a", "x.b"];
/// A header of this size fits into every protocol.
const LARGE_HEADER: u64 = 30_000;
/// What one batch may make its listeners get, in messages and in bytes.
const MOST_COPIES: u64 = 30_000;
const MOST_BYTES: u64 = 1_000 * MIB;
/// Headers that the broker uses itself or that need escaping, with values that it does not expect.
const ODD_HEADERS: [(&str, &str); 16] = [
    ("$serde_json::private::RawValue", "{"),
    ("a:b\\c", "line\nbreak:"),
    ("CC", "a.b"),
    ("traceparent", "00-invalid"),
    ("x-bridge-reason", "none"),
    ("x-death", "dead.0"),
    ("x-death", "orders"),
    ("x-delivery-count", "99"),
    ("x-first-death-queue", "dead.0"),
    ("x-last-death-reason", "expired"),
    ("x-moved-from", "dead.0"),
    ("x-mqtt-properties", "invalid"),
    ("x-qpid.trace", "a,b"),
    ("x-received-from", "other"),
    ("x-reply-to-topic", "#"),
    ("x-stream-offset", "7"),
];

impl Drawer {
    pub(super) fn batch(&mut self, client: usize, count: u64, size: u64) -> Batch {
        let count = count
            .min(self.bytes_left / size)
            .min(MOST_COPIES / self.fan_out)
            .min(MOST_BYTES / self.fan_out / size + 1);
        self.bytes_left -= count * size;
        let mut queues = vec![self.work_queue()];
        let others = self.pick(&[0, 0, 1, 2, 4]);
        queues.extend((0..others).map(|_| self.random.below(self.work_queues as u64) as usize));
        let has_bindings = self.plan.queues.iter().any(|queue| queue.pattern.is_some());
        let is_fanned_out = self.plan.queues[0].copies > 0
            || !self.subscriptions().is_empty()
            || self.mix.focuses.contains(&Focus::Neighbours);
        let is_mqtt = self.plan.clients[client].protocol == Protocol::Mqtt;
        let has_topic = is_mqtt || (has_bindings && !self.random.one_in(if is_fanned_out { 8 } else { 2 }));
        let delay = self.pick(self.delays);
        // The same bytes may be in headers, which some accounts could overlook.
        let padding = if (5_000..=50_000).contains(&size) && self.random.one_in(4) {
            (size - 8).min(LARGE_HEADER)
        } else {
            0
        };
        let compares_keys = self.mix.focuses.contains(&Focus::Deduplication);
        let is_retained = is_mqtt && count <= 3_000 && self.random.one_in(4);
        // The exchanges for dead letters route only the keys that are known in advance.
        let is_spread = is_retained && self.dead_letter_queue(0).is_none() && self.random.one_in(2);
        Batch {
            queues,
            topic: has_topic
                .then(|| self.pick(&TOPICS[..if self.is_opening { 1 } else { TOPICS.len() }]).to_owned()),
            count,
            size: size - padding,
            padding,
            odd_header: self
                .random
                .one_in(8)
                .then(|| self.pick(&ODD_HEADERS))
                .map(|(name, value)| (name.to_owned(), value.to_owned())),
            has_priorities: self.random.one_in(3),
            is_persistent: !self.random.one_in(if delay > 0 { 2 } else { 4 }),
            delay,
            is_held: has_topic && !is_mqtt && delay > 0 && self.random.one_in(2),
            is_retained,
            is_spread,
            is_paced: false,
            closes: self.plan.clients[client].publishing == Publishing::Plain && self.random.one_in(5),
            time_to_live: self.pick(self.lives),
            keys: if count > 1_000 { 0 } else { self.pick(&[0, if compares_keys { 3 } else { 0 }, 3]) },
            is_forged: !is_mqtt && self.mix.focuses.contains(&Focus::Access) && self.random.one_in(6),
        }
    }

    pub(super) fn publish_as(&mut self, client: usize, count: u64, size: u64) -> Step {
        Step::Publish { client, batch: self.batch(client, count, size) }
    }

    /// An ordinary batch, after a change.
    pub(super) fn publish_with(&mut self, change: impl FnOnce(&mut Batch)) -> Step {
        let (client, count, size) =
            (self.client(), self.pick(&[1, 5, 5, 30, 30, 300]), self.pick(&[8, 200, 5_000]));
        // A queue works through a backlog in steps, and a longer one leaves memory.
        let (count, size) = match self.random.below(if self.is_opening { 40 } else { 400 }) {
            // Each publish with QoS 2 is a transaction, so a backlog would take too long.
            _ if self.plan.clients[client].protocol == Protocol::Mqtt => (count, size),
            0 => (12_000, 2_000),
            1..4 => (2_500, 8),
            _ => (count, size),
        };
        let mut batch = self.batch(client, count, size);
        change(&mut batch);
        Step::Publish { client, batch }
    }

    pub(super) fn publish(&mut self) -> Step {
        self.publish_with(|_| ())
    }

    pub(super) fn post(&mut self) -> Step {
        let is_large = self.mix.focuses.contains(&Focus::Memory);
        let (client, size) = (self.client(), self.pick(&[8, 5_000, if is_large { 4 * MIB } else { 200 }]));
        Step::Post {
            client,
            batch: Batch { is_retained: false, is_forged: false, ..self.batch(client, 4, size) },
        }
    }

    fn fill(&mut self, sizes: [u64; 3], bytes: u64) -> Step {
        let largest = self.plan.memory_mib * MIB / if self.plan.nodes == 1 { 4 } else { 16 };
        let (client, size) = (self.client(), self.pick(&[sizes[0], sizes[1], sizes[2], largest]));
        self.publish_as(client, (bytes / size).max(1), size)
    }

    pub(super) fn fill_memory(&mut self) -> Step {
        let bytes = self.plan.memory_mib * MIB * (5 + self.random.below(50)) / 100;
        self.fill([20_000, 100_000, 1_000_000], bytes)
    }

    pub(super) fn fill_volume(&mut self) -> Step {
        let bytes = self.plan.volume_mib * MIB * (40 + self.random.below(70)) / 100;
        self.fill([50_000, 50_000, 500_000], bytes)
    }

    pub(super) fn fill_queue(&mut self) -> Step {
        let (client, count, size) = (self.client(), self.pick(&[3_000, 12_000]), self.pick(&[8, 1_000]));
        self.publish_as(client, count, size)
    }

    /// A client begins to publish steadily, also for the newest consumer, and the next step comes in between.
    pub(super) fn add_traffic(&mut self) {
        let consumed = self.plan.steps.iter().rev().find_map(|step| match step {
            Step::Consume { queue, .. } if *queue < self.work_queues => Some(*queue),
            _ => None,
        });
        let step = self.publish_with(|batch| {
            (batch.count, batch.is_paced) = (60, true);
            batch.queues.extend(consumed);
        });
        self.plan.steps.extend([step, Step::After(10 + self.random.below(40))]);
    }

    pub(super) fn end_transaction(&mut self) -> Step {
        let client = self.client();
        if self.random.one_in(4) { Step::Rollback { client } } else { self.commit(client) }
    }

    pub(super) fn commit(&mut self, client: usize) -> Step {
        if self.plan.clients[client].has_branches() && self.random.one_in(2) {
            Step::Prepare { client }
        } else {
            Step::Commit { client }
        }
    }

    pub(super) fn consume_as(&mut self, client: usize, queue: usize, settling: Settling) -> Step {
        if self.plan.queues[queue].is_stream() && !self.random.one_in(4) {
            let start =
                self.pick(&[Start::First, Start::StoredOrFirst, Start::StoredOrFirst, Start::StoredOrNext]);
            let settling = if settling == Settling::Automatic { Settling::Acknowledge } else { settling };
            return Step::Read { client, queue, start, settling };
        }
        let is_selective = !settling.is_worker() && self.random.one_in(12);
        Step::Consume { client, queue, prefetch: self.pick(&[0, 0, 1, 50]), settling, is_selective }
    }

    pub(super) fn consume(&mut self) -> Step {
        let (client, queue, settling) = (self.client(), self.queue(), self.settling());
        self.consume_as(client, queue, settling)
    }

    fn settling(&mut self) -> Settling {
        super::pick(&mut self.random, &self.settlings)
    }

    pub(super) fn work_as(&mut self, settling: Settling) -> Step {
        let (client, queue, prefetch) = (self.client(), self.work_queue(), self.pick(&[0, 1, 50]));
        Step::Consume { client, queue, prefetch, settling, is_selective: false }
    }

    pub(super) fn work(&mut self) -> Step {
        let results = (!self.random.one_in(6)).then(|| self.random.below(self.work_queues as u64) as usize);
        let settling = if self.random.one_in(4) { Settling::Continue } else { Settling::Work { results } };
        self.work_as(settling)
    }

    pub(super) fn poll(&mut self) -> Step {
        Step::Poll {
            client: self.client(),
            queue: self.queue(),
            count: self.pick(&[3, 40]),
            settling: self.settling(),
        }
    }

    /// The client is that of the newest consumer, if there is one.
    fn consumer(&mut self) -> usize {
        let newest = self.plan.steps.iter().rev().find_map(|step| match step {
            Step::Consume { client, .. } | Step::Read { client, .. } => Some(*client),
            _ => None,
        });
        newest.filter(|_| !self.random.one_in(4)).unwrap_or_else(|| self.client())
    }

    pub(super) fn settle(&mut self) -> Step {
        use Settling::*;
        Step::Settle {
            client: self.consumer(),
            settling: self.pick(&[Acknowledge, RequeueOnce, Reject, Mixed, Mixed]),
        }
    }

    pub(super) fn cancel(&mut self) -> Step {
        Step::Cancel { client: self.consumer() }
    }

    pub(super) fn close(&mut self) -> Step {
        Step::Close { client: self.consumer() }
    }

    pub(super) fn roam(&mut self) -> Step {
        Step::Roam { client: self.consumer(), node: self.random.below(self.plan.nodes as u64) as usize }
    }

    pub(super) fn purge(&mut self) -> Step {
        Step::Purge { client: self.client(), queue: self.queue() }
    }

    pub(super) fn stall(&mut self) -> Step {
        Step::Stall { client: self.client() }
    }

    pub(super) fn listen(&mut self) -> Step {
        use Protocol::*;
        let shapes = [(1, 1), (1, 1), (12, 1), (150, 1), (150, 1), (1_500, 0), (2, 100), (10, 400)];
        let (connections, subscriptions) =
            self.pick(&shapes[..if self.mix.focuses.contains(&Focus::Neighbours) { 8 } else { 2 }]);
        // The work of a plan grows with the copies of its messages.
        self.fan_out += connections * subscriptions;
        Step::Listen(Listeners {
            node: self.node(),
            protocol: self.pick(&[Amqp091, Amqp010, Amqp010, Amqp10, Mqtt, Mqtt, Stomp, Stomp]),
            connections,
            subscriptions,
            is_selective: self.random.one_in(2),
            stalls: self.random.one_in(2),
        })
    }

    /// A device publishes large retained messages.
    pub(super) fn retain(&mut self) -> Step {
        let (client, size) = (self.plan.clients.len(), self.pick(&[2_000, 100_000, 500_000]));
        let (node, publishing) = (self.node(), self.pick(&[Publishing::Plain, Publishing::Confirms]));
        self.plan.clients.push(Profile {
            protocol: Protocol::Mqtt,
            publishing,
            ..Profile::administrator(node)
        });
        let batch = self.batch(client, (40 * MIB / size).min(2_000), size);
        Step::Publish { client, batch: Batch { is_retained: true, ..batch } }
    }

    pub(super) fn stop_reading(&mut self) -> Step {
        Step::StopReading { client: self.client() }
    }

    pub(super) fn leave(&mut self) -> Step {
        Step::Leave { client: self.client() }
    }

    pub(super) fn give_up(&mut self) -> Step {
        Step::GiveUp
    }

    pub(super) fn crowd(&mut self) -> Step {
        let (count, stalls, size) =
            (self.pick(&[20, 150]), self.random.one_in(2), self.pick(&[5_000, 300_000]));
        let step = if self.random.one_in(2) || self.bytes_left < 2 * count * size {
            self.consume()
        } else {
            self.bytes_left -= 2 * (count - 1) * size;
            let client = self.client();
            self.publish_as(client, 2, size)
        };
        Step::Crowd { count, step: Box::new(step), stalls }
    }

    pub(super) fn leak_channels(&mut self) -> Step {
        Step::LeakChannels {
            node: self.node(),
            connections: 1 + self.random.below(60),
            channels: self.pick(&[500, 2_000]),
        }
    }
}
