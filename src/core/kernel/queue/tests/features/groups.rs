//! Random operations on queues with message groups and consumers that refuse messages.
//!
//! Between any two steps, no consumer waits for a message that it could have, and no two hold messages of one
//! group.

use crate::queue::step_settings::identity;
use crate::queue::tests::model::harness::*;
use crate::queue::tests::random_steps::*;
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Order, QueueSettings};
use proptest::prelude::*;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
enum Op {
    /// Groups, levels, lives and publishers.
    Publish(Vec<Sent>),
    Attach {
        window: u32,
        acknowledge: bool,
        no_local: bool,
    },
    Random(RandomStep),
}

fn op() -> impl Strategy<Value = Op> {
    let outcome = prop_oneof![
        4 => Just(Outcome::Accepted),
        1 => Just(Outcome::Released { delivered: true }),
        1 => Just(Outcome::Rejected),
    ];
    prop_oneof![
        6 => prop::collection::vec(sent(5), 1..12).prop_map(Op::Publish),
        3 => (1..4_u32, prop::bool::weighted(0.9), prop::bool::weighted(0.1))
            .prop_map(|(window, acknowledge, no_local)| Op::Attach { window, acknowledge, no_local }),
        STEP_WEIGHT => random_step(outcome).prop_map(Op::Random),
    ]
}

struct World {
    bench: Bench,
    numbers: u64,
    consumers: u32,
}

impl World {
    fn run(&mut self, op: &Op) {
        let World { bench, numbers, consumers } = self;
        match op {
            Op::Publish(messages) => {
                let texts: Vec<_> = messages
                    .iter()
                    .map(|(group, ..)| {
                        *numbers += 1;
                        // Messages of the last kind have no group.
                        let head = if *group == 4 { String::new() } else { format!("group={group}") };
                        (head, format!("{group}-{numbers}"))
                    })
                    .collect();
                bench.send(messages, &texts);
            }
            Op::Attach { window, acknowledge, no_local } => {
                if bench.slots.len() == 4 {
                    return;
                }
                *consumers += 1;
                let settings = ConsumerSettings {
                    window: acknowledge.then_some(*window),
                    acknowledge: *acknowledge,
                    no_local: *no_local,
                    ..ConsumerSettings::default()
                };
                // A consumer that does not settle takes everything it can get at once.
                let bytes = if *acknowledge { 1 << 20 } else { 300 };
                bench.attach_with(*consumers, &settings, bytes, false).expect("nobody is alone");
            }
            Op::Random(step) => bench.run_random_step(step),
        }
    }

    /// Note what was delivered. Consumers that do not settle hold nothing.
    fn take(&mut self, acknowledges: &BTreeMap<u32, bool>) {
        self.bench.deliveries();
        self.bench.held.retain(|consumer, _| acknowledges.get(consumer).copied().unwrap_or(true));
    }

    fn check(&self, op: &Op) {
        let queue = &self.bench.queue;
        assert!(!self.bench.effects.more, "so few messages are one step");
        let expiry = queue.state.expiry_check(self.bench.now);
        for level in &queue.state.contents.levels {
            for entry in level.iter().filter(|entry| entry.is_ready() && !entry.expired_before(expiry)) {
                let message =
                    crate::queue::entries::message_memory::view(&queue.state.contents.chunks, entry)
                        .expect("it is here");
                let group = queue.settings.readers.of(message.origin).header(message.head, "group");
                let group = group.as_ref().and_then(identity);
                let owner =
                    queue.discipline.groups().zip(group).and_then(|(groups, group)| groups.owner(&group));
                let idle = queue.consumers.iter().find(|(slot, consumer)| {
                    consumer.can_take()
                        && owner.is_none_or(|owner| owner == *slot)
                        && !(consumer.no_local && consumer.connection == message.publisher)
                });
                assert!(idle.is_none(), "{:?} waits for {} after {op:?}", idle, text_of(&message));
            }
        }
        let mut holders: BTreeMap<&str, u32> = BTreeMap::new();
        for (consumer, held) in &self.bench.held {
            for (_, body) in held.iter().filter(|(_, body)| !body.starts_with('4')) {
                let (group, _) = body.split_once('-').expect("bodies name their groups");
                let holder = holders.entry(group).or_insert(*consumer);
                assert_eq!(holder, consumer, "group {group} after {op:?}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_consumer_waits_for_a_message_that_it_could_have(levels in any::<bool>(), ops in prop::collection::vec(op(), 1..80)) {
        let settings = QueueSettings {
            order: if levels { Order::Priority { levels: 3 } } else { Order::Fifo },
            group_header: Some("group".to_owned()),
            ..QueueSettings::default()
        };
        let mut world = World { bench: Bench::new(&settings), numbers: 0, consumers: 0 };
        let mut acknowledges = BTreeMap::new();
        for op in &ops {
            world.run(op);
            if let Op::Attach { acknowledge, .. } = op {
                acknowledges.entry(world.consumers).or_insert(*acknowledge);
            }
            world.take(&acknowledges);
            world.check(op);
        }
    }
}
