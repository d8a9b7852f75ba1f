//! Consumers with selectors: single cases, and random operations on queues where some consumers have a
//! selector.

use crate::command::NewEntry;
use crate::ids::Sequence;
use crate::message::MessageView;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::message_memory::view;
use crate::queue::entries::priority_level::PriorityLevel;
use crate::queue::tests::model::harness::*;
use crate::queue::tests::random_steps::*;
use crate::selector::{COMPARISONS_MOST, Selector};
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Order, QueueSettings};
use proptest::prelude::*;
use std::collections::BTreeMap;

fn selecting(window: u32, text: &str) -> ConsumerSettings {
    let selector = Selector::parse(text).expect("it is a selector");
    ConsumerSettings { selector, ..acking(window) }
}

fn of(head: &'static str, body: &'static str) -> NewEntry<'static> {
    NewEntry { message: message(head, body), ..entry("") }
}

/// Call tick until the queue asks for no more. Returns how often.
fn ticks(bench: &mut Bench) -> usize {
    let mut ticks = 0;
    while std::mem::take(&mut bench.effects.more) {
        bench.tick();
        ticks += 1;
        assert!(ticks < 10_000, "it comes to an end");
    }
    ticks
}

#[test]
fn a_consumer_gets_what_its_selector_selects_and_the_rest_is_for_others() {
    let mut bench = Bench::plain();
    bench.attach(1, &selecting(9, "kind = 'a'")).expect("nobody is alone");
    bench.publish(&[of("kind=b", "b1"), of("kind=a", "a1"), of("", "none"), of("kind=a", "a2")]);
    assert_eq!(bench.bodies(), ["a1", "a2"]);
    assert_eq!(bench.queue.ready().messages, 2);
    bench.attach(2, &acking(9)).expect("nobody is alone");
    assert_eq!(bench.bodies(), ["b1", "none"]);
}

#[test]
fn messages_that_came_without_credit_are_delivered_later_in_order() {
    let mut bench = Bench::plain();
    bench.attach(1, &selecting(1, "kind = 'a'")).expect("nobody is alone");
    bench.attach(2, &selecting(9, "kind = 'b'")).expect("nobody is alone");
    bench.publish(&[of("kind=a", "a1"), of("kind=a", "a2"), of("kind=b", "b1"), of("kind=a", "a3")]);
    assert_eq!(bench.bodies(), ["a1", "b1"]);
    bench.settle(1, "a1", Outcome::Accepted);
    assert_eq!(bench.bodies(), ["a2"]);
    bench.settle(1, "a2", Outcome::Released { delivered: true });
    assert_eq!(bench.bodies(), ["a2"], "it comes before those behind it");
    bench.settle(1, "a2", Outcome::Accepted);
    assert_eq!(bench.bodies(), ["a3"]);
}

#[test]
fn a_consumer_sees_returned_messages_that_it_had_passed() {
    let mut bench = Bench::plain();
    bench.attach(1, &acking(1)).expect("nobody is alone");
    bench.publish(&[of("kind=a", "a1"), of("kind=b", "b1"), of("kind=b", "b2")]);
    assert_eq!(bench.bodies(), ["a1"]);
    let slot = bench.attach(2, &selecting(1, "kind = 'a'")).expect("nobody is alone");
    bench.attach(3, &selecting(9, "kind = 'c'")).expect("nobody is alone");
    bench.publish(&[of("kind=a", "a2")]);
    assert_eq!(bench.bodies(), ["a2"], "the second has seen what is before it, and has no credit now");
    let first = bench.slots[&1];
    bench.step(|queue, turn| queue.detach(first, turn)).expect("it exists");
    bench.settle(1, "a1", Outcome::Released { delivered: true });
    assert!(bench.bodies().is_empty());
    bench.step(|queue, turn| queue.grant(slot, 1, 0, turn)).expect("it exists");
    assert_eq!(bench.bodies(), ["a1"]);
}

#[test]
fn a_browser_sees_what_its_selector_selects() {
    let mut bench = Bench::plain();
    bench.publish(&[of("kind=b", "b1"), of("kind=a", "a1"), of("kind=b", "b2"), of("kind=a", "a2")]);
    let browsing = ConsumerSettings { browse: true, ..selecting(9, "kind = 'a'") };
    bench.attach(1, &browsing).expect("nobody is alone");
    assert_eq!(bench.bodies(), ["a1", "a2"]);
    assert_eq!(bench.queue.ready().messages, 4);
}

#[test]
fn messages_that_nobody_wants_are_checked_once() {
    let many = 100 * STEP_LIMIT;
    let mut bench = Bench::plain();
    let entries = vec![of("kind=b", "b"); many];
    bench.publish(&entries);
    let slot = bench
        .attach(1, &ConsumerSettings { granted: true, ..selecting(1, "kind = 'a'") })
        .expect("nobody is alone");
    bench.step(|queue, turn| queue.give_credit(slot, (Some(9), None), turn)).expect("it exists");
    assert_eq!(ticks(&mut bench), 99, "a step's worth of them at a time");
    for _ in 0..3 {
        bench.publish(&[of("kind=a", "a"), of("kind=b", "b")]);
        assert_eq!((bench.bodies(), ticks(&mut bench)), (vec!["a".to_owned()], 0));
    }
    bench.attach(2, &selecting(9, "kind = 'c'")).expect("nobody is alone");
    assert_eq!(ticks(&mut bench), 100, "one that comes new goes over them, once");
    let browsing = ConsumerSettings { browse: true, ..selecting(9, "kind = 'c'") };
    bench.attach(3, &browsing).expect("nobody is alone");
    assert_eq!(ticks(&mut bench), 100, "so does a browser");
    let flushed = bench.step(|queue, turn| queue.flush(slot, turn));
    assert_eq!(flushed, Ok(true), "it has got what there is");
}

#[test]
fn a_slow_selector_ends_its_steps_early_and_others_are_served() {
    let mut bench = Bench::plain();
    let slow: &'static str = format!("kind={}", "a".repeat(1500)).leak();
    bench.publish(&[of(slow, "slow"); 60]);
    let pattern = format!("kind LIKE '%{}b'", "a".repeat(500));
    for consumer in 1..=2 {
        bench.attach(consumer, &selecting(9, &pattern)).expect("nobody is alone");
    }
    bench.attach(3, &selecting(9, "kind = 'b'")).expect("nobody is alone");
    bench.publish(&[of("kind=b", "b")]);
    bench.tick();
    assert_eq!(bench.bodies(), ["b"], "the third had its turn");
    assert!(ticks(&mut bench) > 30, "the others look at a few messages a step");
    bench.publish(&[of(slow, "slow")]);
    assert_eq!(ticks(&mut bench), 0, "it is not forgotten what they have seen");
}

/// Many consumers that want nothing use up the search budget of each step, before the last one has searched
/// both levels.
fn look_on_in_a_crowd(most: usize, crowd: (u32, &str), low: &[NewEntry<'_>], high: &'static str) {
    let settings = QueueSettings { order: Order::Priority { levels: 3 }, ..QueueSettings::default() };
    let mut bench = Bench::new(&settings);
    bench.effects.scratch.search_budget.most = most;
    for consumer in 1..=crowd.0 {
        bench.attach(consumer, &selecting(1, crowd.1)).expect("nobody is alone");
    }
    bench.publish(low);
    ticks(&mut bench);
    bench.publish(&[NewEntry { priority: 1, ..of(high, "high") }]);
    ticks(&mut bench);
    bench.attach(9, &selecting(1, "kind <> 'b'")).expect("nobody is alone");
    ticks(&mut bench);
    assert_eq!(bench.bodies(), ["high"]);
}

#[test]
fn a_consumer_gets_what_it_wants_next_before_its_search_ends() {
    look_on_in_a_crowd(1, (2, "kind = 'b'"), &[of("kind=a", "low")], "kind=a");
}

#[test]
fn a_consumer_gets_what_it_wants_next_with_a_real_search_budget() {
    let slow: &'static str = format!("kind={}", "a".repeat(1500)).leak();
    let pattern = format!("kind LIKE '%{}b'", "a".repeat(500));
    look_on_in_a_crowd(COMPARISONS_MOST, (8, &pattern), &vec![of("kind=b", "low"); 2 * STEP_LIMIT], slow);
}

#[test]
fn messages_that_nobody_wants_leave_memory_again() {
    let mut bench = Bench::plain();
    bench.log.stores = true;
    bench.queue.set_memory_budget(1);
    let large: &'static str = "x".repeat(5000).leak();
    bench.publish(&[of("kind=b", large), of("kind=b", large), of("kind=a", "a")]);
    bench.attach(1, &selecting(9, "kind = 'a'")).expect("nobody is alone");
    let small = bench.queue.memory() + 5000;
    for _ in 0..9 {
        let wanted = std::mem::take(&mut bench.effects.fetches);
        let messages: Vec<(Sequence, MessageView<'_>)> = wanted
            .iter()
            .map(|fetch| match fetch.sequence.0 {
                3 => (fetch.sequence, message("kind=a", "a")),
                _ => (fetch.sequence, message("kind=b", large)),
            })
            .collect();
        bench.step(|queue, turn| queue.loaded(&messages, turn)).expect("it exists");
    }
    assert_eq!(bench.bodies(), ["a"]);
    assert!(bench.queue.memory() < small, "no body is kept");
    assert_eq!(bench.queue.ready().messages, 2);
    assert!(bench.effects.fetches.is_empty(), "they are not read again");
}

#[derive(Clone, Debug)]
enum Op {
    /// Kinds, levels, lives and publishers.
    Publish(Vec<Sent>),
    /// A kind, or all for 3.
    Attach {
        kind: u8,
        window: u32,
        no_local: bool,
    },
    Random(RandomStep),
}

const KINDS: [&str; 5] =
    ["kind = '0'", "kind <> '0'", "kind IN ('1', '2') OR JMSRedelivered", "", "NOT JMSRedelivered"];

fn op() -> impl Strategy<Value = Op> {
    let outcome = prop_oneof![
        3 => Just(Outcome::Accepted),
        2 => Just(Outcome::Released { delivered: true }),
        1 => Just(Outcome::Released { delivered: false }),
    ];
    prop_oneof![
        6 => prop::collection::vec(sent(4), 1..12).prop_map(Op::Publish),
        3 => (0..5_u8, 1..4_u32, prop::bool::weighted(0.2))
            .prop_map(|(kind, window, no_local)| Op::Attach { kind, window, no_local }),
        STEP_WEIGHT => random_step(outcome).prop_map(Op::Random),
    ]
}

struct World {
    bench: Bench,
    numbers: u64,
    consumers: u32,
    /// Kind, publisher and level of each body.
    published: BTreeMap<String, (u8, u8, u8)>,
    settings: BTreeMap<u32, (u8, bool)>,
}

impl World {
    fn wants(&self, consumer: u32, body: &str, redelivered: bool) -> bool {
        let ((kind, no_local), (of, publisher, _)) = (self.settings[&consumer], self.published[body]);
        let selected = match kind {
            0 => of == 0,
            1 => of != 0,
            2 => of == 1 || of == 2 || redelivered,
            4 => !redelivered,
            _ => true,
        };
        selected && !(no_local && u32::from(publisher) == consumer)
    }

    fn run(&mut self, op: &Op) {
        let bench = &mut self.bench;
        match op {
            Op::Publish(messages) => {
                let mut texts = Vec::new();
                for (kind, level, _, publisher) in messages {
                    self.numbers += 1;
                    let body = self.numbers.to_string();
                    self.published.insert(body.clone(), (*kind, *publisher, *level));
                    texts.push((format!("kind={kind}"), body));
                }
                bench.send(messages, &texts);
            }
            Op::Attach { kind, window, no_local } => {
                if bench.slots.len() == 4 {
                    return;
                }
                self.consumers += 1;
                self.settings.insert(self.consumers, (*kind, *no_local));
                let settings = selecting(*window, KINDS[usize::from(*kind)]);
                bench
                    .attach(self.consumers, &ConsumerSettings { no_local: *no_local, ..settings })
                    .expect("nobody is alone");
            }
            Op::Random(step) => bench.run_random_step(step),
        }
    }

    /// Check that no consumer gets what it does not want, waits for what it could have, or gets messages out of order.
    fn check(&mut self, op: &Op) {
        let patient = self.bench.effects.scratch.search_budget.most == COMPARISONS_MOST;
        assert!(!self.bench.effects.more || !patient, "so few messages are one step");
        ticks(&mut self.bench);
        let mut latest: BTreeMap<(u32, u8), u64> = BTreeMap::new();
        for (consumer, body, redelivered) in self.bench.deliveries() {
            assert!(self.wants(consumer, &body, redelivered), "{consumer} got {body} after {op:?}");
            let number: u64 = body.parse().expect("bodies are numbers");
            let level = self.published[&body].2;
            let before = latest.insert((consumer, level), number);
            assert!(before < Some(number), "{consumer} got {body} behind {before:?} after {op:?}");
        }
        let queue = &self.bench.queue;
        let expiry = queue.state.expiry_check(self.bench.now);
        for level in &queue.state.contents.levels {
            for entry in level.iter().filter(|entry| entry.is_ready() && !entry.expired_before(expiry)) {
                let message = view(&queue.state.contents.chunks, entry).expect("it is here");
                let body = text_of(&message);
                for (slot, consumer) in queue.consumers.iter() {
                    let id = consumer.id.0;
                    if !self.wants(id, &body, entry.has(crate::queue::entries::entry::REDELIVERED)) {
                        continue;
                    }
                    assert!(!consumer.can_take(), "{id} {slot:?} waits for {body} after {op:?}");
                    let level = self.published[&body].2;
                    let number: u64 = body.parse().expect("bodies are numbers");
                    let got = latest.get(&(id, level)).copied();
                    assert!(got < Some(number), "{id} got {got:?} before {body} after {op:?}");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 1024, ..ProptestConfig::default() })]

    #[test]
    fn no_consumer_waits_for_a_message_that_it_could_have(
        levels in any::<bool>(),
        most in prop_oneof![Just(COMPARISONS_MOST), 1..60_usize],
        ops in prop::collection::vec(op(), 1..80),
    ) {
        let order = if levels { Order::Priority { levels: 3 } } else { Order::Fifo };
        let settings = QueueSettings { order, ..QueueSettings::default() };
        let mut world = World {
            bench: Bench::new(&settings),
            numbers: 0,
            consumers: 0,
            published: BTreeMap::new(),
            settings: BTreeMap::new(),
        };
        world.bench.effects.scratch.search_budget.most = most;
        for op in &ops {
            world.run(op);
            world.check(op);
        }
        // At the end, consumers without selectors get everything that is left.
        while let Some((_, slot)) = world.bench.slots.pop_first() {
            world.bench.step(|queue, turn| queue.detach(slot, turn)).expect("it exists");
            ticks(&mut world.bench);
        }
        world.consumers += 1;
        world.settings.insert(world.consumers, (3, false));
        world.bench.attach(world.consumers, &selecting(1000, "TRUE")).expect("nobody is alone");
        ticks(&mut world.bench);
        let levels = &world.bench.queue.state.contents.levels;
        let left = levels.iter().flat_map(PriorityLevel::iter).filter(|entry| entry.is_ready()).count();
        prop_assert_eq!(left, 0);
    }
}
