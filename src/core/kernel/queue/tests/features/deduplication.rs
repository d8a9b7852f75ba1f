//! Deduplication, and a model of it with failovers at any point of the log.

use crate::command::{NewEntry, RecordedCommand};
use crate::ids::{QueueId, Sequence, Time};
use crate::message::MessageView;
use crate::queue::tests::model::harness::*;
use crate::queue::tests::steps::backlog::Store;
use crate::queue::{Queue, SavedMessage};
use crate::session::Outcome;
use crate::settings::{Limits, Order, Overflow, QueueSettings};
use crate::value::Value;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

fn limits(keys: &[(&str, i64)]) -> Limits {
    let keys: Vec<_> = keys.iter().map(|(key, number)| (*key, Value::Int64(*number))).collect();
    Limits::default().with_keys(keys.iter().map(|(key, value)| (*key, value)))
}

fn window(milliseconds: i64) -> Limits {
    limits(&[("deduplication-window", milliseconds)])
}

fn while_queued() -> Limits {
    limits(&[("message-deduplication", 1)])
}

/// Calls `step` with a persistent entry for each id, whose body is the id.
fn with_entries<R>(ids: &str, due: Time, step: impl FnOnce(&mut [NewEntry<'_>]) -> R) -> R {
    let heads: Vec<_> = ids.split(' ').map(|id| (format!("x-deduplication-header={id}"), id)).collect();
    let messages = heads.iter().map(|(head, id)| MessageView { persistent: true, ..message(head, id) });
    step(&mut messages.map(|message| NewEntry { message, due, ..entry("") }).collect::<Vec<_>>())
}

/// Returns the number of duplicates.
fn publish_at(bench: &mut Bench, ids: &str, due: Time) -> u32 {
    bench.effects.ignored = 0;
    with_entries(ids, due, |entries| {
        bench.step(|queue, turn| queue.admit(entries, Source::Client, turn)).unwrap()
    });
    bench.effects.ignored
}

fn publish(bench: &mut Bench, ids: &str) -> u32 {
    publish_at(bench, ids, Time(0))
}

fn prepare(bench: &mut Bench, transaction: u64, ids: &str) {
    with_entries(ids, Time(0), |entries| {
        bench.step(|queue, turn| {
            queue.prepare_transaction(transaction, (entries, Source::Client), Vec::new(), turn)
        })
    })
    .unwrap();
}

fn wait(bench: &mut Bench, milliseconds: u64) {
    bench.now = bench.now.after_milliseconds(milliseconds);
    bench.tick();
}

/// A local and a replicated queue without a window, each with the sequence of the job "a" that a worker holds.
fn with_held_job(limits: Limits) -> [(Bench, Sequence); 2] {
    let limits = limits.with_keys([("message-deduplication", &Value::Int64(1))]);
    let settings = QueueSettings { limits, ..QueueSettings::default() };
    [Bench::new(&settings), Bench::late(&settings)].map(|mut bench| {
        publish(&mut bench, "a");
        bench.apply_all();
        let job = bench.get(true).unwrap().0;
        (bench, job)
    })
}

fn settle(bench: &mut Bench, job: Sequence, outcome: Outcome) {
    bench.step(|queue, turn| queue.settle(&[(job, None)], outcome, turn)).unwrap();
}

#[test]
fn a_job_that_expires_before_its_next_attempt_suppresses_nothing() {
    for (delay, duplicates) in [(50, 1), (300, 0)] {
        for (mut bench, job) in
            with_held_job(Limits { message_ttl: Some(100), ..limits(&[("delayed-retry-min", delay)]) })
        {
            settle(&mut bench, job, Outcome::Released { delivered: true });
            bench.apply_all();
            assert_eq!(publish(&mut bench, "a"), duplicates);
        }
    }
    for (mut bench, job) in with_held_job(Limits { message_ttl: Some(100), ..Limits::default() }) {
        wait(&mut bench, 200);
        settle(&mut bench, job, Outcome::Nacked);
        assert_eq!(publish(&mut bench, "a"), 0);
    }
}

#[test]
fn a_job_that_is_acknowledged_late_does_not_suppress_its_successor() {
    for keys in [&[][..], &[("delayed-retry-min", 50)]] {
        for (mut bench, job) in with_held_job(limits(keys)) {
            settle(&mut bench, job, Outcome::TimedOut);
            bench.apply_all();
            assert_eq!((bench.get(true).is_some(), publish(&mut bench, "a")), (keys.is_empty(), 1));
            settle(&mut bench, job.revoked(), Outcome::Accepted);
            assert_eq!(publish(&mut bench, "a a"), 1);
        }
    }
}

#[test]
fn a_transaction_that_fails_a_job_and_publishes_it_again_leaves_one_job() {
    for limit in [0, 1] {
        for (mut bench, job) in with_held_job(Limits { delivery_limit: Some(limit), ..Limits::default() }) {
            let failed = vec![(Outcome::Released { delivered: true }, vec![(job, None)])];
            with_entries("a", Time(0), |entries| {
                bench
                    .step(|queue, turn| queue.prepare_transaction(1, (entries, Source::Client), failed, turn))
                    .unwrap();
            });
            bench.step(|queue, turn| queue.commit_transaction(1, false, turn)).unwrap();
            bench.apply_all();
            assert_eq!(bench.queue.depth().messages, 1);
        }
    }
}

#[test]
fn a_replaced_message_suppresses_nothing_wherever_a_batch_ends() {
    let order = Order::LastValue { key: "key".into() };
    let settings = QueueSettings { order, limits: while_queued(), ..QueueSettings::default() };
    let heads = [("a", 1), ("c", 2), ("a", 1), ("b", 1), ("a", 1), ("a", 1), ("c", 2)]
        .map(|(id, key)| format!("x-deduplication-header={id};key={key}"));
    let entries: Vec<_> =
        heads.iter().map(|head| NewEntry { message: message(head, "value"), ..entry("") }).collect();
    for (split, applies) in (1..entries.len()).flat_map(|split| [(split, false), (split, true)]) {
        let mut bench = Bench::late(&settings);
        let mut duplicates = Vec::new();
        for (first, batch) in [(0, &entries[..split]), (split as u32, &entries[split..])] {
            bench.publish(batch);
            duplicates.extend(bench.effects.duplicates.iter().map(|at| first + at));
            if applies {
                bench.apply_all();
            }
        }
        assert_eq!(duplicates, [2, 5, 6], "split at {split}, applied: {applies}");
    }
}

#[test]
fn a_window_outlasts_the_message_and_then_frees_its_memory() {
    let mut bench = Bench::limited(window(100));
    assert_eq!(publish(&mut bench, "a b a"), 1);
    assert_eq!(bench.get(false).unwrap().1, "a");
    wait(&mut bench, 99);
    assert_eq!(publish(&mut bench, "a b"), 2);
    assert_eq!(
        bench.queue.deadline(),
        Some(START.after_milliseconds(100)),
        "a duplicate does not extend the window"
    );
    wait(&mut bench, 1);
    assert_eq!((bench.queue.ids.known_ids(), publish(&mut bench, "a")), (0, 0));
}

#[test]
fn a_changed_window_applies_to_the_stored_ids() {
    let mut bench = Bench::limited(window(100));
    publish(&mut bench, "a");
    for (limits, duplicates) in [(window(500), 1), (window(200), 0), (while_queued(), 0), (while_queued(), 1)]
    {
        bench.step(|queue, turn| queue.reconfigure(&limits, turn)).unwrap();
        bench.now = bench.now.after_milliseconds(150);
        assert_eq!(publish(&mut bench, "a"), duplicates);
    }
    bench.step(|queue, turn| queue.reconfigure(&Limits::default(), turn)).unwrap();
    assert_eq!((bench.queue.ids.known_ids(), publish(&mut bench, "a")), (0, 0));
}

#[test]
fn a_refused_message_leaves_no_id_and_a_duplicate_needs_no_room() {
    let mut bench =
        Bench::limited(Limits { max_messages: Some(1), overflow: Some(Overflow::Reject), ..window(100) });
    assert_eq!((publish(&mut bench, "a b a b"), &bench.effects.refused[..]), (1, &[1, 3][..]));
    bench.get(false);
    assert_eq!((publish(&mut bench, "b"), bench.queue.ready().messages), (0, 1));
}

#[test]
fn only_a_commit_makes_the_ids_of_a_transaction_known() {
    let mut bench = Bench::limited(window(100));
    prepare(&mut bench, 1, "a");
    bench.step(|queue, turn| queue.roll_back_transaction(1, turn)).unwrap();
    prepare(&mut bench, 2, "a a");
    prepare(&mut bench, 2, "a b");
    bench.step(|queue, turn| queue.commit_transaction(2, false, turn)).unwrap();
    assert_eq!((bench.queue.ready().messages, publish(&mut bench, "a b")), (2, 2));
}

#[test]
fn an_expired_message_that_is_still_in_the_queue_does_not_suppress_its_replacement() {
    for is_paged in [false, true] {
        let mut bench = Bench::limited(while_queued());
        bench.log.stores = true;
        bench.queue.set_memory_budget(1);
        let mut store = Store::default();
        let mut fill = |bench: &mut Bench| {
            for _ in 0..100 {
                bench.publish_bodies(&["other"]);
                if is_paged {
                    store.make_pages(&mut bench.queue);
                }
            }
        };
        fill(&mut bench);
        let publish_expiring = |bench: &mut Bench| {
            let expires = bench.now.after_milliseconds(100);
            bench.effects.ignored = 0;
            with_entries("a", Time(0), |entries| {
                entries[0].expires = expires;
                bench.step(|queue, turn| queue.admit(entries, Source::Client, turn))
            })
            .unwrap();
            bench.effects.ignored
        };
        publish_expiring(&mut bench);
        fill(&mut bench);
        assert_eq!(bench.queue.state.contents.find(Sequence(101)).is_none(), is_paged);
        bench.now = bench.now.after_milliseconds(99);
        assert_eq!(publish_expiring(&mut bench), 1);
        bench.now = bench.now.after_milliseconds(1);
        assert_eq!(publish_expiring(&mut bench), 0);
    }
}

#[test]
fn a_transient_message_neither_replaces_a_persistent_one_nor_saves_its_id() {
    let mut bench = Bench::limited(window(100));
    let mut transient = [NewEntry { message: message("x-deduplication-header=a", "a"), ..entry("") }; 2];
    bench.step(|queue, turn| queue.admit(&mut transient, Source::Client, turn)).unwrap();
    assert_eq!((bench.queue.ready().messages, bench.queue.ids.saved_ids().count()), (1, 0));
    assert_eq!((publish(&mut bench, "a"), publish(&mut bench, "a")), (0, 1));
}

#[test]
fn a_duplicate_logs_a_command_for_its_confirm_to_wait_for() {
    let mut bench = Bench::limited(window(100));
    publish(&mut bench, "a");
    bench.log.commands.clear();
    publish(&mut bench, "a");
    assert!(matches!(&bench.log.commands[..], [RecordedCommand::Ids(change)] if change.is_durable()));
}

#[test]
fn the_oldest_ids_are_forgotten_at_the_bound_and_a_million_take_at_most_64_megabytes() {
    let mut bench =
        Bench::limited(limits(&[("deduplication-window", 1000), ("max-deduplication-ids", 62_500)]));
    for batch in 0..200 {
        publish(&mut bench, &(0..1000).map(|at| format!("{batch}.{at}")).collect::<Vec<_>>().join(" "));
        let end = bench.queue.next_sequence();
        bench.step(|queue, turn| queue.purge(end, turn)).unwrap();
        bench.log.commands.clear();
    }
    assert_eq!(bench.queue.seldom_counters().unwrap().forgotten_ids, 200_000 - 62_500);
    assert!(bench.queue.memory() < 64_000_000 / 16, "{}", bench.queue.memory());
    assert_eq!((publish(&mut bench, "137.500"), publish(&mut bench, "137.499")), (1, 0));
}

#[derive(Clone, Debug)]
enum Op {
    Publish(Vec<u8>, bool),
    Transact(Vec<u8>),
    Consume(Outcome),
    Wait,
    Apply(usize),
    FailOver(usize),
}

fn op() -> impl Strategy<Value = Op> {
    let ids = || prop::collection::vec(0u8..12, 1..5);
    prop_oneof![
        6 => (ids(), prop::bool::weighted(0.2)).prop_map(|(ids, is_delayed)| Op::Publish(ids, is_delayed)),
        1 => ids().prop_map(Op::Transact),
        4 => prop_oneof![Just(Outcome::Accepted), Just(Outcome::Nacked)].prop_map(Op::Consume),
        1 => Just(Op::Wait),
        3 => (1usize..6).prop_map(Op::Apply),
        2 => (0usize..4).prop_map(Op::FailOver),
    ]
}

fn run(bench: &mut Bench, op: &Op) {
    let text = |ids: &[u8]| ids.iter().map(u8::to_string).collect::<Vec<_>>().join(" ");
    match op {
        Op::Publish(ids, is_delayed) => {
            let due = if *is_delayed { bench.now.after_milliseconds(5) } else { Time(0) };
            publish_at(bench, &text(ids), due);
        }
        Op::Transact(ids) => {
            let transaction = bench.log.commands.len() as u64 + bench.now.0;
            prepare(bench, transaction, &text(ids));
            bench.step(|queue, turn| queue.commit_transaction(transaction, false, turn)).unwrap();
        }
        Op::Consume(outcome) => {
            if let Some((sequence, ..)) = bench.get(true) {
                bench.step(|queue, turn| queue.settle(&[(sequence, None)], *outcome, turn)).unwrap();
            }
        }
        Op::Wait => wait(bench, 10),
        Op::Apply(commands) => bench.apply(*commands),
        Op::FailOver(surviving) => bench.lead_again(*surviving),
    }
}

/// The bodies of the queue's entries.
fn queued(queue: &Queue) -> Vec<String> {
    let body = |message| match message {
        SavedMessage::Here(message) => text_of(&crate::Message::view(&message)),
        SavedMessage::Stored { .. } => unreachable!("nothing is stored"),
    };
    queue.snapshot().entries.into_iter().map(|entry| body(entry.message)).collect()
}

/// Replaces the queue by a replica that was restored from a snapshot at this point of the log, and has applied the rest.
fn restore_at(bench: &mut Bench, settings: &QueueSettings, point: usize) {
    let (early, late) = bench.log.commands.split_at(point % (bench.log.commands.len() + 1));
    let mut replica = Queue::new(QueueId(7), "q".into(), settings, &settings.limits, READERS, START);
    early.iter().for_each(|command| command.with(|command| replica.apply(command, &[])));
    let mut replica = Queue::restore(QueueId(7), "q".into(), settings, READERS, &replica.snapshot(), START);
    late.iter().for_each(|command| command.with(|command| replica.apply(command, &[])));
    bench.queue = replica;
}

const ALL: &str = "0 1 2 3 4 5 6 7 8 9 10 11";

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn with_a_window_each_repeated_message_is_stored_exactly_once(ops in prop::collection::vec(op(), 1..40), point: usize) {
        let settings = QueueSettings { limits: window(1_000_000), ..QueueSettings::default() };
        let mut bench = Bench::late(&settings);
        ops.iter().for_each(|op| run(&mut bench, op));
        bench.apply_all();
        restore_at(&mut bench, &settings, point);
        publish(&mut bench, ALL);
        let (mut parts, mut stored) = (BTreeMap::new(), Vec::new());
        for command in &bench.log.commands {
            match command {
                RecordedCommand::Enqueue { entries, .. } => stored.extend(entries),
                RecordedCommand::TxPart { transaction, entries, .. } => _ = parts.insert(transaction, entries),
                RecordedCommand::TxCommit { transaction, .. } => stored.extend(parts[transaction]),
                _ => {}
            }
        }
        let mut ids: Vec<u8> = stored.iter().map(|entry| text_of(&entry.view().message).parse().unwrap()).collect();
        ids.sort_unstable();
        prop_assert_eq!(ids, Vec::from_iter(0..12));
    }

    #[test]
    fn without_a_window_the_known_ids_are_those_in_the_queue(ops in prop::collection::vec(op(), 1..40), point: usize, at_tail: bool) {
        let retries = if at_tail { Limits { requeue_at_tail: Some(true), ..while_queued() } } else { limits(&[("message-deduplication", 1), ("delayed-retry-min", 5)]) };
        let settings = QueueSettings { limits: retries, ..QueueSettings::default() };
        let mut bench = Bench::late(&settings);
        for op in &ops {
            run(&mut bench, op);
            // A message whose return is not applied yet counts as gone, which can only cause a duplicate.
            if matches!(op, Op::Consume(Outcome::Nacked)) {
                bench.apply(usize::MAX);
            }
        }
        bench.apply_all();
        restore_at(&mut bench, &settings, point);
        let before = queued(&bench.queue);
        prop_assert_eq!(BTreeSet::from_iter(&before).len(), before.len());
        prop_assert_eq!(bench.queue.ids.known_ids(), before.len() as u64);
        prop_assert_eq!(publish(&mut bench, ALL) as usize, before.len());
    }
}

#[test]
fn a_paged_message_suppresses_nothing_if_it_has_timed_out_or_expired() {
    for times_out in [true, false] {
        let limits = with_key(while_queued(), "deduplication-scope", Value::Text("waiting".into()));
        let mut bench = Bench::limited(Limits { requeue_at_tail: Some(true), ..limits });
        bench.log.stores = true;
        bench.queue.set_memory_budget(64 << 10);
        let mut store = Store::default();
        let mut fill = |bench: &mut Bench| {
            for _ in 0..100 {
                bench.publish_bodies(&["other"]);
                store.make_pages(&mut bench.queue);
            }
        };
        if times_out {
            publish(&mut bench, "a");
            bench.attach(1, &acking(1)).unwrap();
            fill(&mut bench);
            assert_eq!(bench.bodies(), ["a"]);
            bench.settle(1, "a", Outcome::TimedOut);
        } else {
            fill(&mut bench);
            with_entries("a", Time(0), |it| {
                bench.publish(&[NewEntry { expires: START.after_milliseconds(5), ..it[0] }])
            });
        }
        fill(&mut bench);
        assert!(bench.queue.state.contents.find(Sequence(101 + u64::from(times_out))).is_none());
        bench.now = START.after_milliseconds(5);
        assert_eq!(publish(&mut bench, "a"), 0);
    }
}

fn with_key(limits: Limits, key: &str, value: Value) -> Limits {
    limits.with_keys([(key, &value)])
}

#[test]
fn an_id_of_several_headers_differs_if_any_of_them_does() {
    let names = Value::List(vec![Value::Text("id".into()), Value::Text("retries".into())]);
    let mut bench = Bench::limited(with_key(window(1000), "deduplication-header", names));
    let heads =
        ["id=1;retries=0", "id=1;retries=1", "retries=1;id=1", "id=11", "id=11", "retries=0", "retries=0"];
    bench.publish(&heads.map(|head| NewEntry { message: message(head, ""), ..entry("") }));
    assert_eq!(bench.effects.duplicates, [2, 4], "a message without the first header has no id");
}

#[test]
fn with_the_scope_waiting_a_running_job_suppresses_nothing() {
    let mut bench =
        Bench::limited(with_key(while_queued(), "deduplication-scope", Value::Text("waiting".into())));
    assert_eq!([publish(&mut bench, "a b"), publish(&mut bench, "a")], [0, 1]);
    bench.attach(1, &acking(1)).unwrap();
    assert_eq!(bench.bodies(), ["a"]);
    assert_eq!([publish(&mut bench, "a"), publish(&mut bench, "a")], [0, 1]);
    bench.settle(1, "a", Outcome::Accepted);
    assert_eq!(publish(&mut bench, "a"), 1, "the retry keeps the id");
    assert_eq!(bench.bodies(), ["b"]);
    bench.settle(1, "b", Outcome::TimedOut);
    assert_eq!(publish(&mut bench, "b"), 0, "a late acknowledgement would remove the first copy");
}

#[test]
fn a_duplicate_that_differs_from_a_running_job_is_counted_apart() {
    let mut bench = Bench::limited(while_queued());
    publish(&mut bench, "a");
    bench.attach(1, &acking(1)).unwrap();
    publish(&mut bench, "a");
    bench.publish(&[NewEntry { message: message("x-deduplication-header=a;retries=1", "a"), ..entry("") }]);
    let counters = bench.queue.seldom_counters().unwrap();
    assert_eq!((counters.duplicates, counters.duplicates_of_held), (2, 1));
}

#[test]
fn a_change_of_the_mode_forgets_the_ids_even_if_nothing_is_stored_meanwhile() {
    let mut bench = Bench::limited(window(1000));
    publish(&mut bench, "a");
    for limits in [while_queued(), window(1000)] {
        bench.step(|queue, turn| queue.reconfigure(&limits, turn)).unwrap();
    }
    assert_eq!(publish(&mut bench, "a"), 0);
}

proptest! {
    #[test]
    fn splitting_a_batch_does_not_change_its_verdicts(
        messages in prop::collection::vec((0..8u8, 0..2u64), 1..16),
        (split, max_messages) in (0..16usize, 1..10u64),
        (has_window, is_late) in any::<(bool, bool)>(),
    ) {
        let heads: Vec<_> = messages.iter().map(|(id, _)| format!("x-deduplication-header={id}")).collect();
        let entries = heads.iter().zip(&messages).map(|(head, (_, delay))| {
            NewEntry { message: message(head, ""), due: START.after_milliseconds(*delay), ..entry("") }
        });
        let entries: Vec<_> = entries.collect();
        let [whole, divided] = [0, split.min(entries.len())].map(|split| {
            let limits = if has_window { window(1000) } else { while_queued() };
            let limits = Limits { max_messages: Some(max_messages), overflow: Some(Overflow::Reject), ..limits };
            let settings = QueueSettings { limits, ..QueueSettings::default() };
            let mut bench = if is_late { Bench::late(&settings) } else { Bench::new(&settings) };
            let (mut duplicates, mut refused) = (Vec::new(), Vec::new());
            for (first, batch) in [(0, &entries[..split]), (split as u32, &entries[split..])] {
                bench.publish(batch);
                duplicates.extend(bench.effects.duplicates.iter().map(|at| first + at));
                refused.extend(bench.effects.refused.iter().map(|at| first + at));
            }
            (duplicates, refused)
        });
        prop_assert_eq!(whole, divided);
    }
}
