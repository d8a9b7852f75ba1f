//! Batches of deliveries are joined, and read in pieces.

use crate::command::{NewEntry, NoLog};
use crate::effect::{DeliveryBatch, DeliveryCursor};
use crate::ids::{ConnectionId, Time};
use crate::message::MessageView;
use crate::queue::tests::model::harness::*;
use crate::settings::{ConsumerSettings, QueueSettings};
use std::ops::ControlFlow;

type Told = (u64, String, String, u64);

fn walk(batch: &DeliveryBatch, cursor: &mut DeliveryCursor, most: usize) -> Vec<Told> {
    let mut told = Vec::new();
    while told.len() < most
        && let Some(delivery) = batch.next(cursor)
    {
        let message = delivery.message;
        told.push((
            delivery.sequence.0,
            message.routing_key.to_owned(),
            text_of(&message),
            message.publisher.0,
        ));
    }
    told
}

fn publish(bench: &mut Bench<NoLog>, key: &str, publisher: u64, bodies: &[&str]) {
    let entries: Vec<_> = bodies
        .iter()
        .map(|body| NewEntry {
            message: MessageView {
                routing_key: key,
                publisher: ConnectionId(publisher),
                ..message("", body)
            },
            ..entry("")
        })
        .collect();
    bench.publish(&entries);
}

#[test]
fn batches_are_joined_in_order_and_walked_in_pieces() {
    let large = "L".repeat(5000);
    // One queue delivers messages at once, the other has kept them for a while.
    for waits in [false, true] {
        let mut bench = Bench::with_log(&QueueSettings::default(), NoLog);
        if !waits {
            bench.attach(1, &ConsumerSettings::default()).expect("nobody is there");
        }
        let mut outbox = DeliveryBatch::default();
        let mut expected = Vec::new();
        for (round, key) in ["a", "a", "bb", "a", "c"].into_iter().enumerate() {
            let publisher = 7 + round as u64 / 3;
            publish(&mut bench, key, publisher, &["one", &large, ""]);
            for body in ["one", &large, ""] {
                let sequence = expected.len() as u64 + 1;
                expected.push((sequence, key.to_owned(), body.to_owned(), publisher));
            }
            bench.effects.drain_deliveries(|_, batch| outbox.append(batch));
        }
        if waits {
            bench.attach(1, &ConsumerSettings::default()).expect("nobody is there");
            bench.effects.drain_deliveries(|_, batch| outbox.append(batch));
        }
        assert_eq!((outbox.len(), outbox.runs().len()), (15, 1), "runs that continue are one");
        let mut cursor = DeliveryCursor::default();
        let mut told = Vec::new();
        let mut costs = Vec::new();
        while !outbox.is_walked(&cursor) {
            told.extend(walk(&outbox, &mut cursor, 4));
            costs.push(cursor.cost);
        }
        assert_eq!(told, expected);
        assert!(costs.is_sorted());
        assert_eq!(costs.last().copied(), Some(outbox.runs()[0].cost));
        assert!(outbox.memory() > 15_000);
        outbox.clear(0);
        assert_eq!((outbox.len(), outbox.memory()), (0, 0));
    }
}

#[test]
fn each_consumer_has_its_own_runs() {
    let mut bench = Bench::with_log(&QueueSettings::default(), NoLog);
    bench.attach(1, &acking(9)).expect("nobody is alone");
    bench.attach(2, &ConsumerSettings::default()).expect("nobody is alone");
    let mut outbox = DeliveryBatch::default();
    for _ in 0..2 {
        publish(&mut bench, "k", 1, &["x", "y", "z"]);
        bench.effects.drain_deliveries(|_, batch| outbox.append(batch));
    }
    let runs: Vec<_> = outbox
        .runs()
        .iter()
        .map(|run| (run.consumer.expect("they are consumers'").0, run.acknowledge, run.count))
        .collect();
    assert_eq!(runs, [(1, true, 2), (2, false, 3), (1, true, 1)]);
    let mut cursor = DeliveryCursor::default();
    let sequences: Vec<u64> = walk(&outbox, &mut cursor, 9).into_iter().map(|told| told.0).collect();
    assert_eq!(sequences, [1, 3, 2, 4, 6, 5]);
    assert_eq!((cursor.run, cursor.taken), (2, 1));
}

#[test]
fn each_delivery_has_its_own_expiry_however_batches_are_joined_and_walked() {
    let times = [0, 5, 0, 0, 7, 8, 0];
    for waits in [false, true] {
        let mut outbox = DeliveryBatch::default();
        let mut bench = Bench::with_log(&QueueSettings::default(), NoLog);
        if !waits {
            bench.attach(1, &ConsumerSettings::default()).expect("nobody is there");
        }
        for _ in 0..3 {
            let entries = times.map(|time| NewEntry {
                expires: Time(if time == 0 { 0 } else { START.0 + time }),
                ..entry("m")
            });
            bench.publish(&entries);
            if waits {
                bench.attach(1, &ConsumerSettings::default()).expect("nobody is there");
            }
            bench.effects.drain_deliveries(|_, batch| outbox.append(batch));
            if waits {
                let slot = bench.slots[&1];
                bench.step(|queue, turn| queue.detach(slot, turn)).expect("the queue exists");
            }
        }
        let mut cursor = DeliveryCursor::default();
        let mut told = Vec::new();
        while let Some(delivery) = outbox.next(&mut cursor) {
            told.push(delivery.expires.0.saturating_sub(START.0));
        }
        assert_eq!(told, times.repeat(3));
        let (mut cursor, mut told) = (DeliveryCursor::default(), Vec::new());
        while outbox.enter_run(&mut cursor) {
            outbox.walk_run(&mut cursor, 4, |delivery| {
                told.push(delivery.expires.0.saturating_sub(START.0));
                ControlFlow::Continue(())
            });
        }
        assert_eq!(told, times.repeat(3));
    }
}

#[test]
fn one_publish_of_many_messages_is_delivered_like_single_publishes() {
    let bodies: Vec<_> =
        (0..200).map(|n| format!("{n},").repeat(if n % 41 == 40 { 500 } else { n % 5 })).collect();
    let entries: Vec<_> = (0..)
        .zip(&bodies)
        .map(|(n, body): (usize, _)| NewEntry {
            message: MessageView {
                routing_key: ["a", "b"][n / 17 % 2],
                ..message(["", "hh", "head"][n % 3], body)
            },
            expires: Time(if n % 29 == 28 { u64::MAX } else { 0 }),
            ..entry("")
        })
        .collect();
    for transfer_window in [1, 1000, 9000, 1 << 20] {
        let deliver = |batch_size| {
            let (mut bench, mut outbox) =
                (Bench::with_log(&QueueSettings::default(), NoLog), DeliveryBatch::default());
            bench
                .attach_with(1, &ConsumerSettings::default(), transfer_window, false)
                .expect("the queue is unused");
            // The outbox has a short batch when the long one arrives.
            for entries in [&entries[..2]].into_iter().chain(entries[2..].chunks(batch_size)) {
                bench.publish(entries);
                bench.effects.drain_deliveries(|_, batch| outbox.append(batch));
            }
            let mut cursor = DeliveryCursor::default();
            let deliveries = std::iter::from_fn(|| outbox.next(&mut cursor));
            let deliveries: Vec<_> =
                deliveries.map(|it| (it.sequence, it.expires, it.message.to_shared())).collect();
            assert_eq!(deliveries.len() as u64 + bench.queue.ready().messages, 200);
            (deliveries, outbox.runs().to_vec(), bench.queue.state.contents.entered_bytes)
        };
        assert_eq!(deliver(200), deliver(1), "window of {transfer_window} bytes");
    }
}

/// A queue with a backlog of several full chunks. Message `n` has the key `key-n`, and a body that repeats `n`.
fn backlog(count: usize) -> (Bench<NoLog>, Vec<Told>) {
    let mut bench = Bench::with_log(&QueueSettings::default(), NoLog);
    let all: Vec<Told> =
        (1..=count as u64).map(|n| (n, format!("key-{n}"), format!("{n:5}").repeat(200), n % 3)).collect();
    all.iter().for_each(|(_, key, body, publisher)| publish(&mut bench, key, *publisher, &[body]));
    (bench, all)
}

#[test]
fn deliveries_from_full_chunks_outlive_their_entries_and_the_reuse_of_the_queue() {
    let (mut bench, expected) = backlog(2000);
    let mut outbox = DeliveryBatch::default();
    // Both consumers settle at once, so the queue frees its chunks while the batches refer to them.
    for (number, transfer_window) in [(1, 700_000), (2, 10 << 20)] {
        bench
            .attach_with(number, &ConsumerSettings::default(), transfer_window, false)
            .expect("the queue is shared");
        bench.effects.drain_deliveries(|_, batch| outbox.append(batch));
    }
    assert_eq!((outbox.runs().len(), bench.queue.depth().messages), (2, 0));
    bench.queue.set_frozen(true);
    publish(&mut bench, "other", 9, &["x".repeat(1000).as_str(); 2000]);
    assert!(walk(&outbox, &mut DeliveryCursor::default(), usize::MAX) == expected);
    outbox.release_chunks();
    assert!(outbox.memory() < 1_000_000, "most messages were not copied: {}", outbox.memory());
}

#[test]
fn a_consumer_that_gets_few_messages_of_each_chunk_keeps_no_chunk() {
    let (mut bench, _) = backlog(4000);
    bench.queue.set_frozen(true);
    (1..=400).for_each(|number| {
        _ = bench.attach(number, &ConsumerSettings::default()).expect("the queue is shared")
    });
    bench.queue.set_frozen(false);
    bench.step(|queue, turn| queue.tick(turn)).expect("the queue exists");
    let mut batches = Vec::new();
    bench.effects.drain_deliveries(|_, batch| batches.push((batch.len(), batch.memory())));
    assert_eq!(batches.len(), 400);
    assert!(batches.iter().all(|(count, memory)| *count == 10 && *memory < 32 << 10), "{batches:?}");
}
