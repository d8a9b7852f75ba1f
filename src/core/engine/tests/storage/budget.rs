//! Tests of a broker whose messages exceed its memory: eviction, spilling, and the share of deliveries.

use super::*;
use crate::runtime::Holder;
use crate::runtime::counters::Counter;
use crate::tests::{Delivered, acknowledging};
use crate::{Clock, ClockHand};
use fairlead_kernel::Time;
use fairlead_kernel::settings::Limits;
use std::collections::VecDeque;

const LIMIT: u64 = 4 << 20;
const PAGE_OUT_ABOVE: u64 = 256 << 10;

/// A broker with very little memory, and its disk and clock.
struct Pod {
    disk: Disk,
    hand: ClockHand,
    opened: Opened,
    client: Client,
}

fn settings() -> Settings {
    Settings {
        authentication: Authentication { disabled: true, ..Authentication::default() },
        memory_limit: LIMIT,
        memory_page_out_above: PAGE_OUT_ABOVE,
        memory_stop_above: LIMIT / 2,
        ..Settings::default()
    }
}

impl Pod {
    fn new(settings: Settings) -> Pod {
        Pod::start(Disk::new(1, 1 << 30), ClockHand::at(Time(1 << 60)), settings)
    }

    fn start(disk: Disk, hand: ClockHand, settings: Settings) -> Pod {
        let opened = open_at(&disk, settings, Clock::simulated(&hand, 1)).unwrap();
        let client = Client::new(&opened.broker);
        Pod { disk, hand, opened, client }
    }

    fn restart(mut self) -> Pod {
        self.pass_time();
        Pod::start(self.disk.killed(), self.hand, settings())
    }

    fn declare(&mut self, name: &str, settings: QueueSettings) {
        if settings.durable {
            let settings = Some(Box::new(settings));
            ask(
                &mut self.opened,
                &mut self.client,
                Request::DeclareQueue { name: name.to_owned(), settings },
            );
        } else {
            self.client.declare(name, settings).unwrap();
        }
    }

    /// Lets the disk, the reader and the timer task do their work.
    fn pass_time(&mut self) {
        sync(&mut self.opened);
        self.hand.advance(200);
        self.client.now = self.hand.now();
        self.opened.broker.run_due(self.client.now);
        sync(&mut self.opened);
    }

    /// Receives until nothing more comes.
    fn receive_all(&mut self, client: &mut Client) -> Vec<Delivered> {
        let (mut all, mut idle) = (Vec::new(), 0);
        while idle < 3 {
            self.pass_time();
            let delivered = client.receive().0;
            idle = if delivered.is_empty() { idle + 1 } else { 0 };
            all.extend(delivered);
        }
        all
    }

    fn consumer(&self, queue: &str, settings: ConsumerSettings) -> Client {
        let mut client = Client::new(&self.opened.broker);
        client.consume(queue, settings);
        client
    }

    fn drain(&mut self, queue: &str) -> Vec<String> {
        let mut client = self.consumer(queue, ConsumerSettings::default());
        self.receive_all(&mut client).into_iter().map(|delivered| delivered.body).collect()
    }

    fn used(&self) -> u64 {
        self.opened.broker.message_memory()
    }

    fn in_transit(&self) -> u64 {
        self.opened.broker.services().runtime().memory().account(Holder::Deliveries).bytes()
    }

    fn live_records(&mut self) -> u64 {
        maintain(&mut self.opened, &mut self.client.now);
        self.opened.broker.services().store().unwrap().report().live_records
    }
}

fn body(number: usize, length: usize) -> String {
    format!("{number:08}{}", "x".repeat(length))
}

#[test]
fn a_transient_backlog_spills_in_order_and_a_restart_drops_it() {
    let mut pod = Pod::new(settings());
    pod.declare("durable", durable());
    pod.declare("temporary", QueueSettings::default());
    let bodies: Vec<String> = (0..20_000).map(|number| body(number, number % 300)).collect();
    for round in 0..2 {
        for (number, body) in bodies.iter().enumerate() {
            let stored =
                if number % 3 == 0 { persistent("", "durable", body) } else { publish("", "durable", body) };
            pod.client.publish(&[stored, persistent("", "temporary", body)]);
            assert!(pod.used() < 2 * PAGE_OUT_ABOVE, "{} bytes after {number} messages", pod.used());
        }
        if round == 0 {
            assert!(pod.drain("durable") == bodies && pod.drain("temporary") == bodies);
            assert_eq!(pod.live_records(), 0);
        }
    }
    pod.opened.broker.checkpoint().unwrap();
    assert_eq!(pod.opened.broker.counters().get(Counter::MemoryAlarms), 0);
    let mut pod = pod.restart();
    assert_eq!(pod.client.counts("durable").0, 6667);
    assert!(pod.drain("durable").iter().eq(bodies.iter().step_by(3)));
    assert_eq!(pod.live_records(), 0);
}

#[test]
fn a_delayed_backlog_leaves_memory_and_a_restart_drops_its_transient_part() {
    for restarts in [false, true] {
        let mut pod = Pod::new(settings());
        pod.declare("durable", durable());
        pod.declare("temporary", QueueSettings::default());
        let bodies: Vec<String> = (0..12_000).map(|number| body(number, number % 300)).collect();
        let is_persistent = |number: usize| number / 3000 % 2 == 1;
        let due = Some(pod.client.now.after_milliseconds(60_000));
        for (number, body) in bodies.iter().enumerate() {
            let make = if is_persistent(number) { persistent } else { publish };
            let publishes = ["durable", "temporary"].map(|queue| Publish { due, ..make("", queue, body) });
            assert_eq!(pod.client.publish(&publishes), []);
        }
        assert!(pod.used() < LIMIT / 8, "{} bytes", pod.used());
        maintain(&mut pod.opened, &mut pod.client.now);
        pod.opened.broker.checkpoint().unwrap();
        if restarts {
            pod = pod.restart();
        }
        pod.hand.advance(60_000);
        let mut delivered = pod.drain("durable");
        delivered.sort();
        let kept = bodies.iter().enumerate().filter(|(number, _)| !restarts || is_persistent(*number));
        assert!(delivered.iter().eq(kept.map(|(_, body)| body)), "{} delivered", delivered.len());
        assert!(restarts || pod.drain("temporary") == bodies);
        assert_eq!(pod.live_records(), 0);
    }
}

#[test]
fn without_spilling_a_transient_backlog_raises_the_alarm() {
    let mut pod = Pod::new(Settings { spill_transient: false, ..settings() });
    pod.declare("q", QueueSettings::default());
    (0..300).for_each(|number| drop(pod.client.publish(&[publish("", "q", &body(number, 10_000))])));
    pod.pass_time();
    assert!(pod.opened.broker.blocked().is_some());
    assert_eq!(pod.live_records(), 0);
}

#[test]
fn a_spilled_body_is_written_once_for_all_its_queues() {
    let mut pod = Pod::new(settings());
    let names: Vec<String> = (0..20).map(|number| format!("q{number}")).collect();
    for name in &names {
        pod.declare(name, QueueSettings::default());
        pod.client.connection.execute(ONE, Request::Bind(binding("amq.fanout", name, "")), pod.client.now);
    }
    let bodies: Vec<String> = (0..10).map(|number| body(number, 200_000)).collect();
    bodies.iter().for_each(|body| drop(pod.client.publish(&[publish("amq.fanout", "", body)])));
    pod.pass_time();
    let written = pod.opened.broker.services().store().unwrap().report().written_bytes;
    assert!(written < 3_000_000, "{written} bytes for 2 MB of bodies");
    assert!(names.iter().all(|name| pod.drain(name) == bodies));
    assert_eq!(pod.live_records(), 0);
}

#[test]
fn unacknowledged_messages_leave_memory_and_are_read_again_as_dead_letters() {
    let mut pod = Pod::new(settings());
    let limits = Limits {
        dead_letter_exchange: Some(String::new()),
        dead_letter_key: Some("dead".to_owned()),
        ..Limits::default()
    };
    pod.declare("q", QueueSettings { limits, ..durable() });
    pod.declare("dead", durable());
    let bodies: Vec<String> =
        (0..400).map(|number| body(number, [100, 20_000, 100_000][number % 3])).collect();
    for (number, body) in bodies.iter().enumerate() {
        pod.client.publish(&[if number % 2 == 0 {
            persistent("", "q", body)
        } else {
            publish("", "q", body)
        }]);
    }
    let mut worker = pod.consumer("q", acknowledging(None));
    let held = pod.receive_all(&mut worker);
    assert_eq!(held.len(), bodies.len());
    assert!(pod.used() <= PAGE_OUT_ABOVE && pod.in_transit() == 0, "{} bytes", pod.used());
    worker.settle(Outcome::Rejected, &held);
    assert!(pod.drain("dead") == bodies);
    assert_eq!((pod.client.counts("q").0, pod.live_records()), (0, 0));
}

#[test]
fn large_deliveries_wait_for_their_share_but_not_for_stalled_consumers() {
    let mut pod = Pod::new(settings());
    let names = ["a", "b", "c", "d", "small"];
    for (number, name) in names.into_iter().enumerate() {
        pod.declare(name, durable());
        pod.client.publish(&[persistent(
            "",
            name,
            &body(number, if name == "small" { 10 } else { 300_000 }),
        )]);
    }
    pod.pass_time();
    let [mut first, mut second, mut third] =
        ["a", "b", "c"].map(|name| pod.consumer(name, acknowledging(None)));
    pod.pass_time();
    let get = Request::Get { queue: "d".to_owned(), acknowledge: false };
    let mut getter = Client::new(&pod.opened.broker);
    assert_eq!(getter.connection.execute(ONE, get, pod.client.now), None);
    pod.pass_time();
    assert!(third.receive().0.is_empty() && getter.receive().0.is_empty());
    assert!(pod.in_transit() < LIMIT / 8 + 300_000);
    assert_eq!(pod.drain("small").len(), 1);
    // The first two never read, and after five seconds that no longer holds the others up.
    for client in [&mut third, &mut getter, &mut first, &mut second] {
        (0..25).for_each(|_| pod.pass_time());
        assert_eq!(pod.receive_all(client).len(), 1);
    }
    assert_eq!(pod.in_transit(), 0);
}

#[test]
fn a_consumer_that_never_acknowledges_leaves_deliveries_for_other_queues() {
    let mut pod = Pod::new(settings());
    for name in ["hoarded", "worked"] {
        pod.declare(name, durable());
        (0..5000).for_each(|number| drop(pod.client.publish(&[persistent("", name, &body(number, 0))])));
    }
    let mut hoarder = pod.consumer("hoarded", acknowledging(None));
    let held = pod.receive_all(&mut hoarder);
    assert_eq!(held.len() as u64, LIMIT / 1024 / 4 * 3);
    let mut worker = pod.consumer("worked", acknowledging(Some(500)));
    assert_eq!(pod.receive_all(&mut worker).len(), 500);
    hoarder.settle(Outcome::Accepted, &held);
    assert_eq!(held.len() + pod.receive_all(&mut hoarder).len(), 5000);
}

#[test]
fn of_transactions_that_do_not_fit_together_one_is_refused_and_the_other_commits() {
    let mut pod = Pod::new(Settings { transaction_memory: 1 << 20, ..settings() });
    pod.declare("q", QueueSettings::default());
    let (body, mut clients) = (body(0, 100_000), [(); 2].map(|()| Client::new(&pod.opened.broker)));
    let transacted = Publish { transacted: true, ..publish("", "q", &body) };
    let mut refusals = [0; 2];
    for turn in 0..18 {
        refusals[turn % 2] += clients[turn % 2].publish(&[transacted]).len();
    }
    assert_eq!(refusals, [4, 0]);
    clients[1].tell(Request::Commit { settlements: Vec::new() });
    drop(clients);
    assert_eq!(pod.drain("q").len(), 9);
    let memory = pod.opened.broker.services().runtime().memory();
    assert_eq!(memory.account(Holder::Transactions).bytes(), 0);
    assert_eq!(memory.admitted_transactions().load(std::sync::atomic::Ordering::Relaxed), 0);
}

/// Publishes, consumes, compacts and restarts at random, against a list of what each queue must have.
#[test]
fn spilled_messages_survive_compaction_and_never_a_restart() {
    const QUEUES: [&str; 3] = ["a", "b", "temporary"];
    for seed in 1..=6_u64 {
        let mut state = seed;
        let mut random = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % bound
        };
        let mut pod = Pod::new(settings());
        QUEUES
            .iter()
            .for_each(|name| pod.declare(name, QueueSettings { durable: *name != "temporary", ..durable() }));
        let (mut expected, mut next): ([VecDeque<(String, bool)>; 3], _) = (Default::default(), 0);
        for _ in 0..60 {
            let queue = random(QUEUES.len());
            match random(10) {
                0..=3 => {
                    for _ in 0..random(400) {
                        next += 1;
                        let length = if random(200) == 0 { 1_200_000 } else { random(3000) };
                        let (body, is_persistent) = (body(next, length), random(3) == 0);
                        let make = if is_persistent { persistent } else { publish };
                        pod.client.publish(&[make("", QUEUES[queue], &body)]);
                        expected[queue].push_back((body, is_persistent && queue < 2));
                    }
                }
                4..=6 => {
                    let mut client = pod.consumer(QUEUES[queue], acknowledging(Some(1 + random(600) as u32)));
                    let delivered = pod.receive_all(&mut client);
                    assert!(
                        delivered
                            .iter()
                            .map(|it| &it.body)
                            .eq(expected[queue].iter().take(delivered.len()).map(|it| &it.0))
                    );
                    client.connection.begin_leaving();
                    let (accepted, returned) = delivered.split_at(delivered.len() / 8 * 7);
                    client.settle(Outcome::Accepted, accepted);
                    client.settle(Outcome::Returned, returned);
                    expected[queue].drain(..accepted.len());
                }
                7 | 8 => maintain(&mut pod.opened, &mut pod.client.now),
                _ => {
                    pod = pod.restart();
                    pod.declare("temporary", QueueSettings::default());
                    expected.iter_mut().for_each(|messages| messages.retain(|(_, survives)| *survives));
                }
            }
            for (name, messages) in QUEUES.iter().zip(&expected) {
                assert_eq!(pod.client.counts(name).0, messages.len() as u64, "seed {seed}");
            }
        }
        for (name, messages) in QUEUES.iter().zip(&expected) {
            assert!(pod.drain(name).iter().eq(messages.iter().map(|it| &it.0)), "seed {seed}");
        }
        assert_eq!((pod.live_records(), pod.in_transit()), (0, 0), "seed {seed}");
    }
}
