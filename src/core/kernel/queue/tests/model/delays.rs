//! Random delays and retries, with commands applied late and with lost leaderships. No message is early or
//! lost, and a follower and a snapshot agree with the leader.

use super::harness::*;
use crate::command::{NewEntry, RecordedCommand};
use crate::delay::DelaySettings;
use crate::ids::{QueueId, Time};
use crate::queue::Queue;
use crate::session::Outcome;
use crate::settings::{Limits, Order, QueueSettings};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const RETRY: u64 = 10;

#[derive(Clone, Debug)]
enum Op {
    Publish { delays: Vec<u8>, transacted: bool },
    Settle(Outcome),
    Wait(u64),
    Apply(usize),
    LeadAgain { surviving: usize },
}

fn op() -> impl Strategy<Value = Op> {
    let publish = (prop::collection::vec(0..30_u8, 1..5), any::<bool>());
    let outcomes = vec![Outcome::Accepted, Outcome::Nacked, Outcome::Returned];
    prop_oneof![
        3 => publish.prop_map(|(delays, transacted)| Op::Publish { delays, transacted }),
        5 => prop::sample::select(outcomes).prop_map(Op::Settle),
        4 => (0..20_u64).prop_map(Op::Wait),
        6 => (1..5_usize).prop_map(Op::Apply),
        1 => (0..3_usize).prop_map(|surviving| Op::LeadAgain { surviving }),
    ]
}

struct World {
    bench: Bench,
    /// The due time of each message, by its body.
    due: BTreeMap<String, Time>,
    /// The earliest times of the retries that this leader has decided. An accepted message never returns.
    not_before: BTreeMap<String, Time>,
    accepted: BTreeSet<String>,
}

impl World {
    fn publish(&mut self, delays: &[u8], transacted: bool) {
        let first = self.due.len();
        let bodies: Vec<_> = (first..first + delays.len()).map(|number| number.to_string()).collect();
        let mut entries = Vec::new();
        for (body, delay) in bodies.iter().zip(delays) {
            let due = self.bench.now.after_milliseconds(delay.saturating_sub(8).into());
            self.due.insert(body.clone(), due);
            entries.push(NewEntry { due, priority: delay % 3, ..entry(body) });
        }
        if !transacted {
            return self.bench.publish(&entries);
        }
        self.bench.step(|queue, turn| {
            queue
                .prepare_transaction(first as u64, (&mut entries, Source::Client), Vec::new(), turn)
                .unwrap();
            queue.commit_transaction(first as u64, false, turn).unwrap();
        });
    }

    fn settle(&mut self, outcome: Outcome) {
        let Some((_, body)) = self.bench.held.get(&1).and_then(|held| held.first()).cloned() else { return };
        self.bench.settle(1, &body, outcome);
        if outcome == Outcome::Accepted {
            self.not_before.insert(body.clone(), Time(u64::MAX));
            self.accepted.insert(body);
        } else if outcome.is_failure() {
            self.not_before.insert(body, self.bench.now.after_milliseconds(RETRY));
        }
    }

    fn run(&mut self, op: &Op) {
        match *op {
            Op::Publish { ref delays, transacted } => self.publish(delays, transacted),
            Op::Settle(outcome) => self.settle(outcome),
            Op::Wait(milliseconds) => self.bench.now = self.bench.now.after_milliseconds(milliseconds),
            Op::Apply(most) => self.bench.apply(most),
            Op::LeadAgain { surviving } => {
                self.bench.lead_again(surviving);
                self.bench.held.clear();
                self.not_before.clear();
                self.bench.attach(1, &acking(4)).unwrap();
                for open in self.bench.queue.snapshot().parts {
                    self.bench.step(|queue, turn| queue.commit_transaction(open.0, false, turn)).unwrap();
                }
            }
        }
        self.bench.tick();
        for body in self.bench.bodies() {
            assert!(self.due[&body] <= self.bench.now, "{body} is early");
            assert!(
                self.not_before.get(&body).is_none_or(|time| *time <= self.bench.now),
                "{body} is back early"
            );
        }
    }
}

fn check(levels: u16, ops: Vec<Op>) {
    let delays = Some(Box::new(DelaySettings { retry_min: Some(RETRY), ..DelaySettings::default() }));
    let limits = Limits { delays, ..Limits::default() };
    let settings = QueueSettings { limits, order: Order::Priority { levels }, ..QueueSettings::default() };
    let mut world = World {
        bench: Bench::late(&settings),
        due: BTreeMap::new(),
        not_before: BTreeMap::new(),
        accepted: BTreeSet::new(),
    };
    world.bench.attach(1, &acking(4)).unwrap();
    let (mut follower, mut committed) = (Bench::new(&settings).queue, BTreeSet::new());
    let messages: usize =
        ops.iter().map(|op| if let Op::Publish { delays, .. } = op { delays.len() } else { 0 }).sum();
    let drain = [Op::Wait(10_000), Op::Settle(Outcome::Accepted), Op::Apply(usize::MAX)];
    for op in ops.into_iter().chain(std::iter::repeat_n(drain, messages + 3).flatten()) {
        let followed = world.bench.commands().0.len();
        world.run(&op);
        for command in &world.bench.commands().0[followed..] {
            if let RecordedCommand::Enqueue { entries, .. } | RecordedCommand::TxPart { entries, .. } =
                command
            {
                committed.extend(entries.iter().map(|entry| text_of(&entry.view().message)));
            }
            command.with(|command| follower.apply(command, &[]));
            follower =
                Queue::restore(QueueId(7), "q".into(), &settings, READERS, &follower.snapshot(), START);
        }
        assert_eq!(
            (follower.state_hash(), follower.delayed()),
            (world.bench.queue.state_hash(), world.bench.queue.delayed())
        );
    }
    assert_eq!(world.accepted, committed);
    assert_eq!(world.bench.queue.next_sequence(), follower.next_sequence());
    assert!(!world.bench.queue.state().holds_anything());
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_message_is_early_or_lost(levels in 1..3_u16, ops in prop::collection::vec(op(), 1..60)) {
        check(levels, ops);
    }
}
