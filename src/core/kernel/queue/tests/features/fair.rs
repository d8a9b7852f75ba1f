//! Fair queues.

use crate::command::{Command, NewEntry};
use crate::delivery_limits::DeliveryLimits;
use crate::extensions::Extensions;
use crate::ids::{QueueId, Sequence};
use crate::queue::Queue;
use crate::queue::tests::model::harness::*;
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, Overflow, QueueSettings};
use std::sync::Arc;

fn fair(limits: Limits, max_fair_keys: Option<u64>) -> QueueSettings {
    let extensions = Extensions { fair_key: Some("key".to_owned()), max_fair_keys, ..Extensions::default() };
    QueueSettings { limits, extensions: Some(Arc::new(extensions)), ..QueueSettings::default() }
}

fn in_order() -> Limits {
    let delivery = DeliveryLimits { max_unacked_per_key: Some(1), ..DeliveryLimits::default() };
    Limits { delivery: Some(Box::new(delivery)), ..Limits::default() }
}

fn length(max_messages: u64, overflow: Overflow) -> Limits {
    Limits { max_messages: Some(max_messages), overflow: Some(overflow), ..Limits::default() }
}

/// Publishes these bodies as one batch. The first letter of each is its key. Returns those that are refused.
fn publish(bench: &mut Bench, bodies: &str) -> String {
    let bodies: Vec<_> = bodies.split(' ').map(|body| (format!("key={}", &body[..1]), body)).collect();
    let entries: Vec<_> =
        bodies.iter().map(|(head, body)| NewEntry { message: message(head, body), ..entry("") }).collect();
    bench.publish(&entries);
    bench.effects.refused.iter().map(|at| bodies[*at as usize].1).collect::<Vec<_>>().join(" ")
}

fn drain(bench: &mut Bench) -> String {
    bench.attach(9, &ConsumerSettings::default()).unwrap();
    bench.bodies().join(" ")
}

#[test]
fn keys_take_turns_and_keep_their_order() {
    let mut bench = Bench::new(&fair(Limits::default(), None));
    publish(&mut bench, "a1 a2 a3 a4 b1 b2 c1");
    assert_eq!(bench.get(false).unwrap().1, "a1");
    assert_eq!(drain(&mut bench), "b1 c1 a2 b2 a3 a4");
}

#[test]
fn a_key_with_slow_messages_does_not_take_all_consumers() {
    let mut bench = Bench::new(&fair(Limits::default(), None));
    publish(&mut bench, "s1 s2 s3 f1 f2 f3");
    bench.attach(1, &acking(2)).unwrap();
    assert_eq!(bench.bodies(), ["s1", "f1"]);
    for (done, next) in [("f1", "f2"), ("f2", "f3"), ("f3", "s2")] {
        bench.settle(1, done, Outcome::Accepted);
        assert_eq!(bench.bodies(), [next]);
    }
}

#[test]
fn one_message_per_key_keeps_the_order_through_failures() {
    let mut bench = Bench::new(&fair(Limits { requeue_at_tail: Some(true), ..in_order() }, None));
    bench.attach(1, &acking(10)).unwrap();
    publish(&mut bench, "a1 a2 b1");
    assert_eq!(bench.bodies(), ["a1", "b1"]);
    bench.settle(1, "a1", Outcome::Nacked);
    assert_eq!(bench.bodies(), ["a1"]);
    bench.settle(1, "a1", Outcome::Accepted);
    assert_eq!(bench.bodies(), ["a2"]);
}

#[test]
fn a_key_beyond_the_limit_stays_in_order_when_there_is_room_again() {
    let mut bench = Bench::new(&fair(in_order(), Some(1)));
    bench.attach(1, &acking(10)).unwrap();
    publish(&mut bench, "a1 b1 c1");
    assert_eq!(bench.bodies(), ["a1", "b1"]);
    bench.settle(1, "a1", Outcome::Accepted);
    publish(&mut bench, "c2 d1");
    assert_eq!(bench.bodies(), ["d1"]);
    let purged = bench.step(|queue, turn| queue.purge_key(b"c", Sequence(0)..Sequence(99), u64::MAX, turn));
    assert_eq!((purged, bench.queue.ready().messages), (Ok((2, None)), 0));
}

#[test]
fn the_longest_key_makes_room() {
    let mut bench = Bench::new(&fair(length(4, Overflow::DropHead), None));
    publish(&mut bench, "b1 a1 a2 a3");
    publish(&mut bench, "c1 a4");
    assert_eq!(drain(&mut bench), "b1 a3 c1 a4");
}

#[test]
fn a_full_queue_refuses_only_the_keys_that_have_their_share() {
    for mut bench in [Bench::new, Bench::late].map(|new| new(&fair(length(4, Overflow::Reject), None))) {
        assert_eq!(publish(&mut bench, "a1 a2 a3 a4 a5"), "a5");
        bench.apply_all();
        assert_eq!(publish(&mut bench, "a5 b1 b2 b3"), "a5 b3");
        assert_eq!(publish(&mut bench, "b3 c1 d1 e1"), "b3 e1", "twice the limit is the end");
    }
    let limits = Limits { ceiling: Some(Box::new((Some(5), None))), ..length(4, Overflow::Reject) };
    assert_eq!(publish(&mut Bench::new(&fair(limits, None)), "a1 a2 a3 a4 b1 c1"), "c1");
}

#[test]
fn a_restored_queue_knows_its_keys_without_reading_messages() {
    let settings = fair(Limits::default(), None);
    let mut bench = Bench::with_log(&settings, MemoryLog { stores: true, ..MemoryLog::default() });
    publish(&mut bench, "a1 a2 a3 b1");
    let mut restored = Bench::new(&settings);
    bench.queue.contents().stored_entries().for_each(|saved| restored.queue.restore_entry(&saved));
    let keys = restored.queue.contents().longest_keys(1).unwrap();
    assert_eq!((keys.total, keys.longest.len(), keys.longest[0].ready.messages), (2, 1, 3));
    restored.attach(1, &acking(2)).unwrap();
    assert_eq!(restored.effects.fetches.len(), 4);
    let loaded = [(Sequence(1), message("key=a", "a1")), (Sequence(4), message("key=b", "b1"))];
    restored.step(|queue, turn| queue.loaded(&loaded, turn)).unwrap();
    assert_eq!(restored.bodies(), ["a1", "b1"]);
}

#[test]
fn an_entry_with_a_stored_message_takes_less_than_100_bytes() {
    let settings = fair(Limits::default(), None);
    let mut queue = Queue::new(QueueId(1), "q".into(), &settings, &settings.limits, READERS, START);
    queue.set_memory_budget(0);
    let entries = [NewEntry { message: message("key=a", "body"), ..entry("") }];
    (1..=65_000)
        .for_each(|at| queue.apply(&Command::Enqueue { first: Sequence(at), entries: &entries }, &[at]));
    assert!(queue.memory() < 65_000 * 100, "{}", queue.memory());
}

#[test]
fn a_key_that_holds_a_scheduled_job_gets_one_turn_at_a_time() {
    let mut bench = Bench::new(&fair(Limits::default(), None));
    publish(&mut bench, &format!("a1 a2 a3{}", " b".repeat(100)));
    bench.attach(1, &acking(2)).unwrap();
    assert_eq!(bench.bodies(), ["a1", "b"]);
    let serve = |bench: &mut Bench, consumer| {
        bench.now = bench.now.after_milliseconds(1000);
        bench.settle(consumer, "b", Outcome::Accepted);
        bench.bodies().concat()
    };
    assert_eq!((0..10).map(|_| serve(&mut bench, 1)).collect::<String>(), "bbbbbbbbba2");
    bench.attach(2, &acking(1)).unwrap();
    assert_eq!(bench.bodies(), ["b"]);
    assert!((0..30).all(|_| serve(&mut bench, 2) == "b"), "slow jobs do not take one worker after the other");
}

#[test]
fn a_key_whose_messages_are_all_unacknowledged_is_listed() {
    let mut bench = Bench::new(&fair(Limits::default(), None));
    publish(&mut bench, "a1 b1 b2");
    bench.attach(1, &acking(1)).unwrap();
    let keys = bench.queue.contents().longest_keys(5).unwrap().longest;
    let keys: Vec<_> =
        keys.iter().map(|it| (it.name.as_ref().unwrap()[0], it.ready.messages, it.unsettled)).collect();
    assert_eq!(keys, [(b'b', 2, 0), (b'a', 0, 1)]);
}
