//! A bridge between two simulated brokers. A publisher stores numbered messages in one of them, and the real pump moves
//! them to the other one, while either broker loses power and either connection is cut. In the end, the target must have
//! every message that the source has confirmed. Odd seeds use origin ids, and then it must have no message twice.

mod machine;
mod network;

use crate::Ran;
use crate::oracle::{Checked, violated};
use crate::plan::Plan;
use crate::trace::Trace;

use fairlead_bridge::Route;
use fairlead_bridge::ends::LocalEnd;
use fairlead_bridge::pump::end::{End, Event, Request};
use fairlead_bridge::pump::{Job, Pump, RouteFilter};
use fairlead_bridge::route::{Place, Queue, Source, Target};
use fairlead_engine::{ClockHand, DeclaredHost, Settings};
use fairlead_journal::backend::simulated::Random;
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::{Body, MessageView, Origin, Time};
use machine::{Machine, number_of, numbered_body, poll};
use network::Network;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Waker};

const BEGINNING: Time = Time(1_700_000_000_000_000_000);
/// The durable queue that both brokers have.
const QUEUE: &str = "q";
const ACTIONS: u64 = 600;
/// The rounds without faults within which everything must have moved. Each is a second, so they cover the longest retry.
const ROUNDS_TO_FINISH: u64 = 400;
/// The properties of a persistent message in AMQP 0-9-1: the flag of `delivery-mode`, and its value.
const PERSISTENT: [u8; 3] = [0x10, 0, 2];
const SOURCE: usize = 0;
const TARGET: usize = 1;

/// What a seed went through.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The messages that the source has confirmed.
    pub confirmed: u64,
    /// The power cuts of either broker.
    pub power_cuts: u64,
    /// The cuts of one connection.
    pub cuts: u64,
    /// The further copies of messages at the target.
    pub duplicates: u64,
}

impl Counts {
    /// Adds the counts of another seed.
    pub fn add(&mut self, other: &Counts) {
        self.confirmed += other.confirmed;
        self.power_cuts += other.power_cuts;
        self.cuts += other.cuts;
        self.duplicates += other.duplicates;
    }
}

/// Runs a seed. `confirms_early` injects the bug that the invariant must find.
#[must_use]
pub fn run(seed: u64, confirms_early: bool, keep_trace: bool) -> Ran<Counts> {
    let trace = Trace::new(keep_trace);
    let result = World::new(seed, confirms_early, trace.clone()).and_then(World::run);
    Ran { result, hash: trace.hash(), lines: trace.take_lines() }
}

/// A connection that publishes to the source. `numbers` has the number of each of its messages.
struct Publisher {
    end: LocalEnd,
    numbers: Vec<u64>,
}

struct World {
    random: Random,
    hand: ClockHand,
    trace: Trace,
    machines: [Machine; 2],
    /// The machine that runs the bridge, which therefore loses the pump with its power.
    home: usize,
    job: Arc<Job>,
    network: Arc<Network>,
    pump: Pump,
    publisher: Publisher,
    published: u64,
    confirmed: BTreeSet<u64>,
    counts: Counts,
}

fn settings() -> Settings {
    let queues = vec![(QUEUE.to_owned(), QueueSettings { durable: true, ..QueueSettings::default() })];
    Settings {
        virtual_hosts: vec![DeclaredHost { name: "/".to_owned(), queues, ..DeclaredHost::default() }],
        ..Settings::default()
    }
}

impl World {
    fn new(seed: u64, confirms_early: bool, trace: Trace) -> Checked<World> {
        let (mut random, hand) = (Random::new(seed), ClockHand::at(BEGINNING));
        let options = Plan::of(&mut random).options;
        let machines = [
            Machine::new("source", (options.clone(), settings), &hand, &mut random)?,
            Machine::new("target", (options, settings), &hand, &mut random)?,
        ];
        let (place, queue) =
            (|| Place::Local("/".to_owned()), || Queue { name: QUEUE.to_owned(), declare: None });
        let route = Route::new((place(), Source::Queue(queue())), (place(), Target::Queue(queue())));
        let route = Arc::new(Route { window: [1, 7, 1000][random.below(3) as usize], ..route });
        let home = random.below(2) as usize;
        let job = Arc::new(Job {
            key: ("/".into(), "b".into()),
            identity: machines[home].name.into(),
            route,
            skipped: RouteFilter::default(),
        });
        let [source, target] = machines.each_ref().map(|machine| Arc::clone(&machine.address));
        let protocol = if seed % 2 == 1 { Origin::Amqp100 } else { Origin::Amqp091 };
        let network = Arc::new(Network {
            source,
            target,
            cuts: Arc::new([0, 0].map(AtomicU64::new)),
            confirms_early,
            protocol,
        });
        trace.note(format_args!(
            "the {} runs a bridge with a window of {}",
            machines[home].name, job.route.window
        ));
        Ok(World {
            pump: Pump::new(
                Arc::clone(&machines[home].opened.broker),
                Arc::clone(&job),
                Arc::clone(&network) as _,
            ),
            publisher: Publisher { end: machines[SOURCE].connect()?, numbers: Vec::new() },
            random,
            hand,
            trace,
            machines,
            home,
            job,
            network,
            published: 0,
            confirmed: BTreeSet::new(),
            counts: Counts::default(),
        })
    }

    fn run(mut self) -> Checked<Counts> {
        for _ in 0..ACTIONS {
            let side = self.random.below(2) as usize;
            match self.random.below(100) {
                0..2 => self.cut_power(side)?,
                2..4 => self.cut(side),
                // Retries wait for at least a second.
                4..12 => self.hand.advance(self.random.below(3000)),
                12..35 => self.publish()?,
                35..65 => self.machines[side].step(self.hand.now()),
                // A checkpoint that fails leaves the records, which recovery then replays.
                65..67 => drop(self.machines[side].opened.broker.checkpoint()),
                _ => self.poll_pump(),
            }
        }
        self.finish()?;
        // The source has been settled, so the messages must be on the target's disk.
        self.cut_power(TARGET)?;
        self.check_target()
    }

    fn cut(&mut self, side: usize) {
        self.trace.note(format_args!("the connection to the {} is cut", self.machines[side].name));
        self.network.cuts[side].fetch_add(1, Ordering::Relaxed);
        self.counts.cuts += 1;
    }

    fn cut_power(&mut self, side: usize) -> Checked {
        self.trace.note(format_args!("the {} loses power", self.machines[side].name));
        self.machines[side].cut_power(&self.hand, &mut self.random)?;
        self.network.cuts[side].fetch_add(1, Ordering::Relaxed);
        self.counts.power_cuts += 1;
        if side == self.home {
            let broker = Arc::clone(&self.machines[side].opened.broker);
            self.pump = Pump::new(broker, Arc::clone(&self.job), Arc::clone(&self.network) as _);
        }
        if side == SOURCE {
            self.publisher = Publisher { end: self.machines[SOURCE].connect()?, numbers: Vec::new() };
        }
        Ok(())
    }

    fn publish(&mut self) -> Checked {
        let Publisher { end, numbers } = &mut self.publisher;
        for _ in 0..self.random.below(4) {
            self.published += 1;
            let body = numbered_body(self.published, &mut self.random);
            let view = MessageView {
                persistent: true,
                routing_key: QUEUE,
                head: &PERSISTENT,
                body: Body::Slice(&body),
                ..MessageView::EMPTY
            };
            end.publish(&view.to_shared()).map_err(|reason| violated("service", reason))?;
            numbers.push(self.published);
        }
        for event in poll(end, self.hand.now())? {
            if let Event::Confirmed { from, to, accepted: true } = event {
                self.confirmed
                    .extend(numbers.iter().take(to as usize).skip((from as usize).saturating_sub(1)));
            }
        }
        self.trace.note(format_args!("{} published, {} confirmed", self.published, self.confirmed.len()));
        Ok(())
    }

    fn poll_pump(&mut self) {
        // A pump that is never stopped never ends.
        let _ = self.pump.poll(&mut Context::from_waker(Waker::noop()), self.hand.now());
        self.trace.note(format_args!("{:?}", self.pump.status(self.hand.now())));
    }

    fn messages_on(&self, side: usize) -> u64 {
        self.machines[side]
            .opened
            .broker
            .reports()
            .queues()
            .iter()
            .map(|queue| queue.ready + queue.unacknowledged)
            .sum()
    }

    fn finish(&mut self) -> Checked {
        for _ in 0..ROUNDS_TO_FINISH {
            self.hand.advance(1000);
            for _ in 0..8 {
                self.poll_pump();
                self.machines.iter_mut().for_each(|machine| machine.step(self.hand.now()));
            }
            if self.messages_on(SOURCE) == 0 {
                return Ok(());
            }
        }
        Err(violated("service", format!("the bridge is stuck: {:?}", self.pump.status(self.hand.now()))))
    }

    fn check_target(mut self) -> Checked<Counts> {
        let (mut end, stored, now) =
            (self.machines[TARGET].connect()?, self.messages_on(TARGET), self.hand.now());
        end.request(Request::Consume {
            queue: QUEUE.to_owned(),
            tag: "check".to_owned(),
            window: u32::MAX,
            arguments: Vec::new(),
            origin_ids: false,
        });
        let mut found = Vec::new();
        for _ in 0..stored + 2 {
            self.machines[TARGET].step(now);
            for event in poll(&mut end, now)? {
                if let Event::Delivery(message) = event {
                    found.push(number_of(&message, self.published)?);
                }
            }
        }
        let distinct = BTreeSet::from_iter(found.iter().copied());
        if let Some(lost) = self.confirmed.difference(&distinct).next() {
            return Err(violated(
                "kept",
                format!("message {lost} was confirmed, and the target does not have it"),
            ));
        }
        if self.network.protocol == Origin::Amqp100 && found.len() > distinct.len() {
            return Err(violated(
                "once",
                format!("the target has {} duplicates", found.len() - distinct.len()),
            ));
        }
        Ok(Counts {
            confirmed: self.confirmed.len() as u64,
            duplicates: (found.len() - distinct.len()) as u64,
            ..self.counts
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEEDS: u64 = 100;

    #[test]
    fn no_confirmed_message_is_lost() {
        let mut all = Counts::default();
        for seed in 0..SEEDS {
            let result = run(seed, false, false).result;
            all.add(&result.unwrap_or_else(|violation| {
                panic!("{violation}; fairlead-sim --bridge --seed {seed} --trace")
            }));
        }
        assert!(
            [all.confirmed / 50, all.power_cuts, all.cuts, all.duplicates].iter().all(|count| *count > SEEDS),
            "{all:?}"
        );
    }

    #[test]
    fn a_seed_is_reproducible() {
        assert!((0..10).all(|seed| run(seed, false, false).hash == run(seed, false, false).hash));
    }

    #[test]
    fn a_confirm_before_the_sync_is_found() {
        assert!(
            (0..SEEDS)
                .any(|seed| run(seed, true, false).result.is_err_and(|found| found.invariant == "kept"))
        );
    }
}
