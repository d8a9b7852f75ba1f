//! Runs every pair of settings in the table: as arguments, and by a policy on a full queue that is removed again.

use super::harness::*;
use super::stored::{Stored, entries_in_memory};
use crate::command::NewEntry;
use crate::session::Outcome;
use crate::settings::{
    ConsumerSettings, Limits, Order, QueueKind, QueueSettings, Role, SETTINGS, Setting, Unit, Values,
};
use crate::topology::{PolicyDefinition, effective_limits};
use crate::value::Value;
use std::collections::BTreeSet;

const MESSAGES: usize = 100;
/// The front, the tail and one page of a queue with the smallest budget.
const MAX_IN_MEMORY: usize = 64;

type Sample = (&'static Setting, Value);

/// Values that take effect in the scenario.
fn samples() -> Vec<Sample> {
    let text = |text: &str| Value::Text(text.into());
    let values = |setting: &Setting| match setting.values {
        Values::Number(.., Unit::Messages) => vec![Value::Int64(2), Value::Int64(90)],
        Values::Number(.., Unit::Bytes | Unit::Milliseconds) => vec![Value::Int64(150)],
        Values::Number(..) => vec![Value::Int64(1)],
        Values::Rate => vec![Value::Int64(20)],
        Values::Age => vec![text("1s")],
        Values::Text | Values::Name => vec![text("key")],
        Values::Names => vec![Value::List(vec![text("x-deduplication-header"), text("key")])],
        Values::Flag => vec![Value::Boolean(true)],
        Values::Word(words) => words[1..].iter().map(|word| text(word)).collect(),
    };
    SETTINGS.iter().flat_map(|setting| values(setting).into_iter().map(move |it| (setting, it))).collect()
}

/// `None` if the broker refuses the declaration.
fn declare(samples: &[&Sample]) -> Option<QueueSettings> {
    let arguments: Vec<_> =
        samples.iter().map(|(setting, value)| (setting.name.to_owned(), value.clone())).collect();
    let settings =
        QueueSettings { durable: true, ..QueueSettings::default() }.with_arguments(&arguments).ok()?;
    settings.check_type().is_ok().then_some(settings)
}

fn limits_under(settings: &QueueSettings, samples: &[&Sample]) -> Limits {
    let mut policy = PolicyDefinition::default();
    for (setting, value) in samples {
        assert!(policy.set(setting, value.clone()).is_ok(), "{}", setting.name);
    }
    effective_limits("q", settings, [Some(&policy), None])
}

struct Scenario<'s> {
    name: String,
    settings: &'s QueueSettings,
    world: Stored,
    /// The number of publishes that were not refused.
    confirmed: usize,
}

impl Scenario<'_> {
    /// Publishes messages with these numbers and delays.
    fn admit(&mut self, messages: &[(usize, u64)], source: Source) -> (Vec<u32>, Vec<u32>) {
        let texts = messages.iter().zip(self.confirmed..).map(|((number, delay), body)| {
            (
                format!("x-deduplication-header={number};key={}", number % 5),
                format!("{number}/{body}"),
                *delay,
            )
        });
        let texts: Vec<_> = texts.collect();
        let entries = texts.iter().zip(0..).map(|((head, body, delay), priority)| NewEntry {
            message: message(head, body),
            due: self.world.bench.now.after_milliseconds(*delay),
            priority,
            ..entry("")
        });
        let verdicts = self.world.admit(&mut entries.collect::<Vec<_>>(), source);
        self.confirmed += messages.len() - verdicts.0.len();
        verdicts
    }

    fn takes_only_the_front(&self) -> bool {
        self.settings.order == Order::Fifo
            && self.settings.group_header.is_none()
            && self.settings.fair_key().is_none()
    }

    fn check_memory(&self) {
        let count = entries_in_memory(&self.world.bench.queue);
        assert!(
            !self.takes_only_the_front() || count <= MAX_IN_MEMORY,
            "{}: {count} entries in memory",
            self.name
        );
    }

    fn repeat_an_id(&mut self, limits: &Limits) {
        let deduplicates = limits.deduplication.as_ref().is_some_and(|it| it.retention().is_some());
        let (refused, duplicates) = self.admit(&[(1000, 0), (1000, 10)], Source::Client);
        let expected = if deduplicates && !refused.contains(&0) { vec![1] } else { vec![] };
        assert_eq!(duplicates, expected, "{}: the delayed repeat is the duplicate", self.name);
        let expected = (vec![], if deduplicates { vec![1] } else { vec![] });
        assert_eq!(
            self.admit(&[(1001, 0); 2], Source::ReleasedDelay),
            expected,
            "{}: due messages",
            self.name
        );
        assert!(self.admit(&[(1001, 0)], Source::Transfer).1.is_empty(), "{}: a transfer", self.name);
    }

    /// One consumer fails, rejects and then hangs. Another does not acknowledge. Returns what that one gets.
    fn consume(&mut self, limits: &Limits) -> Vec<String> {
        let slot = self.world.bench.attach(1, &acking(3)).unwrap();
        for outcome in [Outcome::Nacked, Outcome::Nacked, Outcome::Rejected] {
            self.world.run();
            if let Some(body) = self.world.bench.bodies().first() {
                self.world.bench.settle(1, body, outcome);
            }
        }
        self.world.run();
        self.check_memory();
        self.world.bench.attach(2, &ConsumerSettings::default()).unwrap();
        self.world.run();
        let has_rate = limits.delivery.as_ref().is_some_and(|it| it.rate.is_some());
        if self.takes_only_the_front() && !has_rate && !self.settings.single_active_consumer {
            assert_eq!(
                self.world.bench.queue.ready().messages,
                0,
                "{}: nothing limits the second consumer",
                self.name
            );
        }
        self.world.reconfigure(&limits_under(self.settings, &[]));
        let bench = &mut self.world.bench;
        bench.deliveries();
        let held: Vec<_> = bench.held.get(&1).into_iter().flatten().map(|it| (it.0, Some(slot))).collect();
        bench.step(|queue, turn| queue.leave(&[slot], &held, Outcome::Returned, turn)).unwrap();
        for _ in 0..MESSAGES {
            self.world.wait(1000);
            if self.world.bench.queue.depth().messages == 0 {
                break;
            }
        }
        let bench = &mut self.world.bench;
        assert_eq!(bench.queue.depth().messages, 0, "{}: the queue drains", self.name);
        bench.deliveries();
        bench.held.remove(&2).into_iter().flatten().map(|(_, body)| body).collect()
    }
}

/// Returns the bodies that were consumed or dead-lettered, and the number of messages that are left.
fn run(settings: &QueueSettings, policy: &[&Sample], is_late: bool) -> (Vec<String>, u64) {
    let keys: Vec<_> = policy.iter().map(|(setting, value)| (setting.name, value)).collect();
    let name = format!("{:?} with the policy {keys:?}, late: {is_late}", settings.arguments);
    let world = Stored::new(settings, &limits_under(settings, &[]), is_late);
    let mut it = Scenario { name, settings, world, confirmed: 0 };
    for batch in Vec::from_iter((0..MESSAGES).map(|number| (number, 0))).chunks(10) {
        it.admit(batch, Source::Client);
    }
    it.world.reconfigure(&limits_under(&QueueSettings { is_paused: true, ..settings.clone() }, policy));
    it.check_memory();
    let limits = limits_under(settings, policy);
    it.world.reconfigure(&limits);
    it.repeat_an_id(&limits);
    let mut gone = if settings.kind == QueueKind::Stream || settings.browse_only {
        Vec::new()
    } else {
        it.consume(&limits)
    };
    it.world.wait(2000);
    let Stored { bench, replica, dead, .. } = it.world;
    gone.extend(dead);
    let (discarded, left) =
        (bench.effects.discarded.iter().map(|it| it.1).sum::<u64>(), bench.queue.depth().messages);
    assert_eq!(BTreeSet::from_iter(&gone).len(), gone.len(), "{}: no message leaves twice", it.name);
    assert_eq!(
        gone.len() as u64 + discarded + left,
        it.confirmed as u64,
        "{}: all are accounted for",
        it.name
    );
    assert_eq!(bench.queue.state_hash(), replica.state_hash(), "{}: the replica agrees", it.name);
    (gone, left)
}

#[test]
fn every_pair_of_settings_is_refused_or_keeps_its_messages() {
    let (samples, mut covered) = (samples(), BTreeSet::new());
    for (index, first) in samples.iter().enumerate() {
        for (distance, second) in samples[index..].iter().enumerate().filter(|it| it.1.0.name != first.0.name)
        {
            let (policy, arguments): (Vec<_>, Vec<_>) =
                [first, second].into_iter().partition(|it| it.0.policy_key().is_some());
            // Each pair has one run whose commands are applied later.
            let is_late = distance % 2 == 0;
            for (arguments, policy, is_late) in
                [(vec![first, second], vec![], is_late), (arguments, policy, !is_late)]
            {
                if let Some(settings) = declare(&arguments) {
                    run(&settings, &policy, is_late);
                    covered.extend([first.0.name, second.0.name]);
                }
            }
        }
    }
    assert_eq!(covered.len(), SETTINGS.len());
}

#[test]
fn a_policy_that_cannot_have_an_effect_changes_nothing() {
    for settings in samples().iter().filter_map(|sample| declare(&[sample])) {
        let unchanged = run(&settings, &[], false);
        let for_others = samples().into_iter().filter(|it| !it.0.applies_to(Role::of("q", &settings)));
        let unreachable = SETTINGS.iter().filter_map(|setting| match setting.values {
            Values::Number(_, i64::MAX, _) => Some((setting, Value::Int64(1 << 40))),
            _ => None,
        });
        for sample in for_others.chain(unreachable).filter(|it| it.0.policy_key().is_some()) {
            assert_eq!(
                run(&settings, &[&sample], false),
                unchanged,
                "{} on {:?}",
                sample.0.name,
                settings.arguments
            );
        }
    }
}
