//! Random operations on queues with all features at once.
//!
//! After each of them all counts are right, no message is held twice, no window is exceeded, and the log
//! gives the whole state.

use super::harness::*;
use crate::command::{DropReason, NewEntry};
use crate::delivery_limits::{DeliveryLimits, Rate};
use crate::effect::{DeliveryCursor, Slot};
use crate::extensions::{Alerts, Extensions, Hysteresis, Marks};
use crate::ids::{ConnectionId, QueueId, Sequence, SessionId};
use crate::message::MessageView;
use crate::queue::delivery_batch::BROWSED;
use crate::queue::{Delivered, Queue, QueueError};
use crate::selector::Selector;
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, Order, Overflow, QueueSettings};
use crate::value::Value;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) enum Op {
    Publish { messages: Vec<(u8, u8, bool)>, publisher: u64 },
    Attach(Box<ConsumerSettings>, u32),
    Detach(usize),
    Grant(usize, u32, u64),
    Settle { of: usize, count: usize, outcome: Outcome },
    Window(u32),
    Get(bool),
    Purge,
    Wait(u64),
    Depart,
    Stay,
    PageOut(u64),
    Load,
    Prepare { transaction: u64, messages: Vec<(u8, u8, bool)>, settle: usize },
    Commit(u64),
    RollBack(u64),
    Move(u8),
    Live(Option<u64>),
    Throttle(Option<DeliveryLimits>),
}

pub(super) fn settings() -> impl Strategy<Value = QueueSettings> {
    let order = prop_oneof![
        2 => Just(Order::Fifo),
        1 => Just(Order::Priority { levels: 3 }),
        1 => Just(Order::LastValue { key: "key".to_owned() })
    ];
    let limits = (any::<bool>(), any::<bool>(), any::<bool>(), any::<bool>()).prop_map(
        |(bounded, refuses, dead, expires)| Limits {
            max_messages: bounded.then_some(9),
            overflow: refuses.then_some(Overflow::Reject),
            dead_letter_exchange: dead.then(|| "dead".to_owned()),
            message_ttl: expires.then_some(50),
            delivery_limit: refuses.then_some(2),
            ..Limits::default()
        },
    );
    let extensions = prop::option::of((any::<[bool; 5]>(), 0u32..3).prop_map(|(set, share)| {
        let marks = Some(Marks { up: 6, down: 3 });
        let [centred_levels, whole_sizes, limits_count_held, numbered, grouped] = set;
        Arc::new(Extensions {
            centred_levels,
            whole_sizes,
            limits_count_held,
            fairshare: if share == 0 { Vec::new() } else { vec![share, 0, share] },
            sequence_header: numbered.then(|| "n".to_owned()),
            default_group: grouped.then(|| "none".to_owned()),
            flow: Hysteresis { messages: marks, bytes: None },
            alerts: Alerts { marks: Hysteresis { messages: marks, bytes: marks }, repeat_gap: Some(10) },
            ..Extensions::default()
        })
    }));
    let flags = (any::<bool>(), prop::bool::weighted(0.2), prop::bool::weighted(0.1));
    let any_queue = (order, limits, flags, extensions).prop_map(
        |(order, limits, (groups, single, browse_only), extensions)| QueueSettings {
            order,
            limits,
            group_header: groups.then(|| "group".to_owned()),
            single_active_consumer: single,
            browse_only,
            extensions,
            ..QueueSettings::default()
        },
    );
    (any_queue, prop::option::weighted(0.25, 2u64..5)).prop_map(|(settings, max_fair_keys)| {
        if max_fair_keys.is_none() {
            return settings;
        }
        let others = settings.extensions.as_deref().cloned().unwrap_or_default();
        let extensions =
            Extensions { fair_key: Some("key".to_owned()), max_fair_keys, fairshare: Vec::new(), ..others };
        QueueSettings {
            order: Order::Fifo,
            group_header: None,
            extensions: Some(Arc::new(extensions)),
            ..settings
        }
    })
}

pub(super) fn op() -> impl Strategy<Value = Op> {
    let messages = || prop::collection::vec((0u8..4, 0u8..4, prop::bool::weighted(0.1)), 1..12);
    let consumer = (any::<bool>(), 0i32..2, any::<bool>(), prop::bool::weighted(0.2), 0u32..6, 0u8..4)
        .prop_map(|(acknowledge, priority, no_local, browse, window, text)| {
            Box::new(ConsumerSettings {
                acknowledge,
                priority,
                no_local,
                browse,
                window: (window > 0).then_some(window),
                // Half of them select nothing in particular.
                selector: match text {
                    0 => Selector::parse("key = '1' OR JMSRedelivered").expect("it is a selector"),
                    1 => Selector::parse("group <> '1'").expect("it is a selector"),
                    _ => None,
                },
                ..ConsumerSettings::default()
            })
        });
    let outcome = prop_oneof![
        4 => Just(Outcome::Accepted),
        1 => Just(Outcome::Rejected),
        1 => Just(Outcome::Released { delivered: false }),
        1 => Just(Outcome::Released { delivered: true }),
        1 => Just(Outcome::Returned),
    ];
    prop_oneof![
        8 => (messages(), 1u64..4).prop_map(|(messages, publisher)| Op::Publish { messages, publisher }),
        3 => (consumer, prop_oneof![Just(100u32), Just(1 << 20)])
            .prop_map(|(settings, bytes)| Op::Attach(settings, bytes)),
        1 => any::<usize>().prop_map(Op::Detach),
        2 => (any::<usize>(), 0u32..3, 0u64..400).prop_map(|(of, n, bytes)| Op::Grant(of, n, bytes)),
        8 => (any::<usize>(), 1usize..6, outcome)
            .prop_map(|(of, count, outcome)| Op::Settle { of, count, outcome }),
        1 => (0u32..5).prop_map(Op::Window),
        2 => any::<bool>().prop_map(Op::Get),
        1 => Just(Op::Purge),
        2 => (0u64..40).prop_map(Op::Wait),
        2 => Just(Op::Depart),
        1 => Just(Op::Stay),
        2 => (1u64..5).prop_map(Op::PageOut),
        4 => Just(Op::Load),
        2 => (0u64..3, messages(), 0usize..4)
            .prop_map(|(transaction, messages, settle)| Op::Prepare { transaction, messages, settle }),
        2 => (0u64..3).prop_map(Op::Commit),
        1 => (0u64..3).prop_map(Op::RollBack),
        1 => (0u8..4).prop_map(Op::Move),
        1 => prop::option::of(0u64..60).prop_map(Op::Live),
        1 => prop::option::of(delivery_limits()).prop_map(Op::Throttle),
    ]
}

fn delivery_limits() -> impl Strategy<Value = DeliveryLimits> {
    let count = || prop::option::of(1u64..5);
    (prop::bool::weighted(0.3), any::<bool>(), count(), count(), count()).prop_map(
        |(is_paused, has_rate, burst, max_unacked, max_unacked_per_key)| DeliveryLimits {
            is_paused,
            rate: Rate::of(&Value::Int64(100)).filter(|_| has_rate),
            burst,
            max_unacked,
            max_unacked_per_key,
        },
    )
}

/// Checks that the index of a fair queue has the same entries as the queue.
pub(super) fn check_keys(queue: &Queue) {
    let Some(index) = &queue.state.contents.key_index else { return };
    let listed = index.keys().flat_map(|(number, _)| index.ready_of(number, Sequence(0)));
    let ready = queue.state.contents.in_order().into_iter().filter(|entry| entry.is_ready());
    assert_eq!(BTreeSet::from_iter(listed), ready.map(|entry| entry.sequence).collect());
    assert_eq!(index.keys().map(|(_, key)| key.ready.bytes).sum::<u64>(), queue.ready().bytes);
    assert_eq!(
        index.keys().map(|(_, key)| u64::from(key.unsettled)).sum::<u64>(),
        queue.unsettled().messages
    );
    assert_eq!(index.keys().filter(|(_, key)| key.ready.messages > 0).count(), index.waiting_keys());
    assert!(
        index.keys().all(|(number, _)| index.first_of(number) == index.ready_of(number, Sequence(0)).next())
    );
}

/// A queue, and what its users know.
pub(super) struct World {
    settings: QueueSettings,
    pub(super) bench: Bench,
    /// Attached consumers: slot, whether they settle, window.
    pub(super) consumers: BTreeMap<u32, (Slot, bool, Option<u32>)>,
    next_consumer: u32,
    /// Deliveries that are not settled. Those of browsers are marked.
    pub(super) held: Vec<(Sequence, Option<u32>)>,
    /// Held deliveries that a transaction will settle.
    pub(super) reserved: BTreeMap<u64, Vec<(Sequence, Option<u32>)>>,
    pub(super) leaving: Vec<(Sequence, DropReason)>,
    pub(super) fetching: BTreeSet<Sequence>,
    /// Head, body and publisher of what open transactions publish.
    pub(super) parts: BTreeMap<u64, Vec<(String, String, u64)>>,
    /// Head, body and publisher of every entry ever taken, by sequence.
    texts: BTreeMap<Sequence, (String, String, u64)>,
    trace: Vec<String>,
    /// The number of messages that were discarded or sent to another queue.
    removed: u64,
}

fn texts(messages: &[(u8, u8, bool)]) -> Vec<(String, String, u8)> {
    messages
        .iter()
        .map(|(name, priority, large)| {
            let body = if *large { "L".repeat(5000) } else { format!("body {name}") };
            (format!("key={name};group={}", name % 2), body, *priority)
        })
        .collect()
}

impl World {
    pub(super) fn new(settings: &QueueSettings) -> Self {
        World {
            settings: settings.clone(),
            bench: Bench::new(settings),
            consumers: BTreeMap::new(),
            next_consumer: 0,
            held: Vec::new(),
            reserved: BTreeMap::new(),
            leaving: Vec::new(),
            fetching: BTreeSet::new(),
            parts: BTreeMap::new(),
            texts: BTreeMap::new(),
            trace: Vec::new(),
            removed: 0,
        }
    }

    pub(super) fn run(&mut self, op: &Op) {
        match op {
            Op::Publish { messages, publisher } => self.publish(messages, *publisher),
            Op::Attach(settings, bytes) => self.attach(settings, *bytes),
            Op::Detach(at) => self.detach(*at),
            Op::Grant(at, messages, bytes) => self.grant(*at, *messages, *bytes),
            Op::Settle { of, count, outcome } => self.settle(*of, *count, *outcome),
            Op::Window(window) => {
                self.bench.windows.0.insert(SessionId(1), *window);
                for connection in 0..self.next_consumer {
                    let connection = ConnectionId(connection.into());
                    self.step(|queue, turn| queue.window_opened(connection, SessionId(1), turn));
                }
            }
            Op::Get(acknowledge) => {
                self.step(|queue, turn| queue.get(SessionId(1), *acknowledge, turn));
            }
            Op::Purge => {
                let before = self.bench.queue.next_sequence();
                self.step(|queue, turn| queue.purge(before, turn));
            }
            Op::Wait(milliseconds) => {
                self.bench.now = self.bench.now.after_milliseconds(*milliseconds);
                self.bench.tick();
            }
            Op::Depart => {
                for (sequence, _) in std::mem::take(&mut self.leaving) {
                    self.bench.depart(&[sequence]);
                }
            }
            Op::Stay => {
                let moved: Vec<_> = self.leaving.extract_if(.., |(_, r)| *r == DropReason::Moved).collect();
                let moved: Vec<_> = moved.into_iter().map(|(sequence, _)| sequence).collect();
                self.step(|queue, turn| queue.stay(&moved, turn));
            }
            Op::PageOut(every) => {
                let next = self.bench.queue.next_sequence().0;
                let stored: Vec<_> = (1..next).filter(|n| n % every == 0).map(|n| (Sequence(n), n)).collect();
                page_out(&mut self.bench.queue, &stored);
            }
            Op::Load => self.load(),
            Op::Prepare { transaction, messages, settle } => self.prepare(*transaction, messages, *settle),
            Op::Commit(transaction) => self.commit(*transaction),
            Op::RollBack(transaction) => {
                self.step(|queue, turn| queue.roll_back_transaction(*transaction, turn));
                self.parts.remove(transaction);
                self.held.extend(self.reserved.remove(transaction).unwrap_or_default());
            }
            Op::Move(name) => {
                let wanted = format!("body {name}");
                let (picked, _) = self.bench.queue.contents().select(Sequence(0), |m| text_of(m) == wanted);
                let moving = self.step(|queue, turn| queue.move_out(&picked, turn));
                self.leaving.extend(moving.iter().map(|moving| (moving.sequence, DropReason::Moved)));
            }
            Op::Live(message_ttl) => self.reconfigure(|limits| limits.message_ttl = *message_ttl),
            Op::Throttle(delivery) => self.reconfigure(|limits| limits.delivery = delivery.map(Box::new)),
        }
    }

    fn step<R, E: std::fmt::Debug>(
        &mut self,
        step: impl FnOnce(&mut Queue, &mut crate::queue::Turn<'_, MemoryLog, Windows>) -> Result<R, E>,
    ) -> R {
        self.bench.step(step).expect("the queue exists")
    }

    fn reconfigure(&mut self, change: impl FnOnce(&mut Limits)) {
        let mut limits = self.bench.queue.limits().clone();
        change(&mut limits);
        self.step(|queue, turn| queue.reconfigure(&limits, turn));
    }

    /// Checks a step that has delivered `taken` messages, not counting those that were browsed. `max-unacked` applies
    /// only if some of them need an acknowledgement.
    fn check_delivery_limits(&self, taken: u64, needs_acknowledgement: bool, op: &Op) {
        let Some(limits) = self.bench.queue.state.delivery_limits().filter(|_| taken > 0) else { return };
        assert!(!limits.is_paused, "a paused queue delivers after {op:?}");
        let max_unacked = limits.max_unacked.filter(|_| needs_acknowledgement);
        assert!(max_unacked.is_none_or(|most| self.bench.queue.unsettled().messages <= most), "after {op:?}");
        assert!(limits.effective_burst().is_none_or(|burst| taken <= burst), "after {op:?}");
    }

    fn publish(&mut self, messages: &[(u8, u8, bool)], publisher: u64) {
        let texts = texts(messages);
        let mut entries: Vec<_> = texts
            .iter()
            .map(|(head, body, priority)| NewEntry {
                message: MessageView { publisher: ConnectionId(publisher), ..message(head, body) },
                priority: *priority,
                ..entry("")
            })
            .collect();
        let mut sequence = self.bench.queue.next_sequence();
        self.step(|queue, turn| queue.admit(&mut entries, Source::Client, turn));
        for (index, (head, body, _)) in (0u32..).zip(texts.iter()) {
            if !self.bench.effects.refused.contains(&index) {
                self.texts.insert(sequence, (head.clone(), body.clone(), publisher));
                sequence.0 += 1;
            }
        }
    }

    fn attach(&mut self, settings: &ConsumerSettings, bytes: u32) {
        self.next_consumer += 1;
        let consumer = self.next_consumer;
        let shared = consumer.is_multiple_of(3);
        let selector =
            settings.selector.clone().filter(|_| settings.browse || !self.bench.queue.discipline().is_fair());
        let settings = &ConsumerSettings { selector, ..settings.clone() };
        let slot = self.bench.attach_with(consumer, settings, bytes, shared).expect("nobody is alone");
        let window = settings.window.filter(|_| settings.acknowledge);
        self.consumers.insert(consumer, (slot, settings.acknowledge, window));
    }

    fn pick(&self, at: usize) -> Option<u32> {
        self.consumers.keys().nth(at % self.consumers.len().max(1)).copied()
    }

    fn detach(&mut self, at: usize) {
        if let Some((slot, _, _)) = self.pick(at).and_then(|consumer| self.consumers.remove(&consumer)) {
            self.step(|queue, turn| queue.detach(slot, turn));
        }
    }

    fn grant(&mut self, at: usize, messages: u32, bytes: u64) {
        let Some(consumer) = self.pick(at) else { return };
        let Some((slot, _, window)) = self.consumers.get_mut(&consumer) else { return };
        let slot = *slot;
        if let Some(window) = window {
            *window += messages;
        }
        self.step(|queue, turn| queue.grant(slot, messages, bytes, turn));
    }

    fn delivered(&self, held: &[(Sequence, Option<u32>)]) -> Vec<Delivered> {
        let slot = |consumer: &u32| self.consumers.get(consumer).map(|(slot, _, _)| *slot);
        held.iter().map(|(sequence, consumer)| (*sequence, consumer.as_ref().and_then(slot))).collect()
    }

    fn take_prepared(&mut self, of: usize, count: usize) -> Vec<(Sequence, Option<u32>)> {
        let from = of % self.held.len().max(1);
        let to = (from + count).min(self.held.len());
        self.held.drain(from..to).collect()
    }

    fn settle(&mut self, of: usize, count: usize, outcome: Outcome) {
        let taken = self.take_prepared(of, count);
        let delivered = self.delivered(&taken);
        self.step(|queue, turn| queue.settle(&delivered, outcome, turn));
    }

    fn load(&mut self) {
        let wanted = std::mem::take(&mut self.fetching);
        let texts = self.texts.clone();
        let messages: Vec<_> = wanted
            .iter()
            .map(|sequence| {
                let (head, body, publisher) = &texts[sequence];
                (*sequence, MessageView { publisher: ConnectionId(*publisher), ..message(head, body) })
            })
            .collect();
        self.step(|queue, turn| queue.loaded(&messages, turn));
    }

    fn prepare(&mut self, transaction: u64, messages: &[(u8, u8, bool)], settle: usize) {
        let texts = texts(messages);
        let mut entries: Vec<_> = texts
            .iter()
            .map(|(head, body, priority)| NewEntry {
                message: MessageView { publisher: ConnectionId(1), ..message(head, body) },
                priority: *priority,
                ..entry("")
            })
            .collect();
        let taken = self.take_prepared(0, settle);
        let settlements = vec![(Outcome::Accepted, self.delivered(&taken))];
        let prepared = self.bench.step(|queue, turn| {
            queue.prepare_transaction(transaction, (&mut entries, Source::Client), settlements, turn)
        });
        assert!(!matches!(prepared, Err(QueueError::QueueGone(_))), "the queue exists");
        if prepared.is_ok() {
            self.reserved.entry(transaction).or_default().extend(taken);
            let part = self.parts.entry(transaction).or_default();
            part.extend(texts.into_iter().map(|(head, body, _)| (head, body, 1)));
        } else {
            self.held.extend(taken);
        }
    }

    fn commit(&mut self, transaction: u64) {
        let first = self.bench.queue.next_sequence().0;
        let part = self.parts.remove(&transaction).unwrap_or_default();
        self.texts.extend((first..).map(Sequence).zip(part));
        self.step(|queue, turn| queue.commit_transaction(transaction, false, turn));
        self.reserved.remove(&transaction);
    }

    /// Take note of what the queue did.
    pub(super) fn note(&mut self, op: &Op) {
        let mut seen = Vec::new();
        let mut look = |batch: &crate::effect::DeliveryBatch| {
            let mut cursor = DeliveryCursor::default();
            while let Some(delivery) = batch.next(&mut cursor) {
                let text = text_of(&delivery.message);
                seen.push((delivery.sequence, delivery.consumer.map(|c| c.0), delivery.acknowledge, text));
            }
        };
        self.bench.effects.drain_deliveries(|_, batch| look(batch));
        look(&self.bench.effects.got);
        let taken = || seen.iter().filter(|it| it.0.0 & BROWSED == 0);
        self.check_delivery_limits(taken().count() as u64, taken().any(|it| it.2), op);
        for (sequence, consumer, acknowledge, text) in &seen {
            if let Some((_, body, _)) = self.texts.get(&Sequence(sequence.0 & !BROWSED)) {
                assert_eq!(text, body, "the wrong message under {sequence:?}");
            }
            if *acknowledge {
                let twice = sequence.0 & BROWSED == 0
                    && self
                        .held
                        .iter()
                        .chain(self.reserved.values().flatten())
                        .any(|(held, _)| held == sequence);
                assert!(!twice, "{sequence:?} is held twice after {op:?}");
                self.held.push((*sequence, *consumer));
            }
        }
        let effects = &mut self.bench.effects;
        let letters = std::mem::take(&mut self.bench.letters);
        self.leaving
            .extend(letters.iter().filter_map(|letter| Some((letter.sequence?, letter.cause.into()))));
        self.removed += effects.discarded.iter().map(|(_, messages)| messages).sum::<u64>();
        self.removed += letters.iter().filter(|letter| letter.sequence.is_some()).count() as u64;
        for fetch in &effects.fetches {
            assert!(self.fetching.insert(fetch.sequence), "{fetch:?} was asked for already");
        }
        self.trace.push(format!("{op:?}: {seen:?} {letters:?} {:?}", effects.deadline));
        effects.clear(1 << 16);
    }

    /// Deletes the queue, and checks that each of its messages has ended in exactly one way.
    pub(super) fn delete_and_check_account(&mut self) {
        self.step(|queue, turn| queue.delete_outright(turn));
        self.note(&Op::Purge);
        let queue = &self.bench.queue;
        let prepared = self.parts.values().flatten().count() as u64;
        let moving = self.leaving.iter().filter(|(_, reason)| *reason == DropReason::Moved).count() as u64;
        let moved = queue.seldom_counters().map_or(0, |counters| counters.moved);
        assert_eq!(queue.counters().published + prepared, queue.consumed() + moving + moved + self.removed);
    }

    /// What must hold between any two steps.
    pub(super) fn check(&mut self, op: &Op) {
        let queue = &self.bench.queue;
        let snapshot = queue.snapshot();
        let volumes = [queue.ready(), queue.unsettled(), queue.leaving()];
        let messages: u64 = volumes.iter().map(|volume| volume.messages).sum();
        assert_eq!(messages, snapshot.entries.len() as u64, "after {op:?}");
        let reserved = self.reserved.values().flatten();
        let held = self.held.iter().chain(reserved).filter(|(sequence, _)| sequence.0 & BROWSED == 0);
        assert_eq!(queue.unsettled().messages, held.count() as u64, "after {op:?}");
        // A letter whose message is being read has not been sent yet.
        let unsent = queue.leaving().messages - self.leaving.len() as u64;
        assert_eq!(unsent > 0, queue.letters_due().is_some(), "after {op:?}");
        for (consumer, (_, _, window)) in &self.consumers {
            let reserved = self.reserved.values().flatten();
            let held = self.held.iter().chain(reserved).filter(|(_, by)| *by == Some(*consumer)).count();
            assert!(window.is_none_or(|window| held <= window as usize), "window after {op:?}");
        }
        check_keys(queue);
        if self.settings.browse_only {
            assert_eq!(queue.unsettled().messages, 0);
        }
        let mut whole =
            Queue::new(QueueId(7), "q".into(), &self.settings, &self.settings.limits, READERS, START);
        self.bench.log.commands.iter().for_each(|command| command.with(|command| whole.apply(command, &[])));
        assert_eq!(whole.state_hash(), queue.state_hash(), "the log tells another state after {op:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_books_balance(settings in settings(), ops in prop::collection::vec(op(), 1..50)) {
        let mut world = World::new(&settings);
        for op in &ops {
            world.run(op);
            world.note(op);
            world.check(op);
        }
        for transaction in 0..3 {
            world.commit(transaction);
        }
        let end = Op::Purge;
        world.note(&end);
        let held = std::mem::take(&mut world.held);
        let delivered = world.delivered(&held);
        while let Some((slot, _, _)) = world.consumers.pop_first().map(|(_, consumer)| consumer) {
            world.step(|queue, turn| queue.detach(slot, turn));
            world.note(&end);
        }
        world.step(|queue, turn| queue.settle(&delivered, Outcome::Accepted, turn));
        let late = std::mem::take(&mut world.held);
        let late = world.delivered(&late);
        world.step(|queue, turn| queue.settle(&late, Outcome::Accepted, turn));
        world.run(&Op::Purge);
        world.note(&end);
        while !world.fetching.is_empty() {
            world.run(&Op::Load);
            world.note(&end);
        }
        world.run(&Op::Depart);
        prop_assert_eq!(world.bench.queue.snapshot().entries, Vec::new());
        world.bench.now = world.bench.now.after_milliseconds(5000);
        world.bench.tick();
        let fresh = Queue::new(QueueId(7), "q".into(), &settings, &settings.limits, READERS, START);
        prop_assert!(world.bench.queue.memory() < fresh.memory() + 7000, "drained queues are small");
    }

    #[test]
    fn the_same_inputs_have_the_same_trace(settings in settings(), ops in prop::collection::vec(op(), 1..40)) {
        let trace = || {
            let mut world = World::new(&settings);
            for op in &ops {
                world.run(op);
                world.note(op);
            }
            (world.trace, world.bench.log.commands, world.bench.queue.memory())
        };
        prop_assert_eq!(trace(), trace());
    }
}
