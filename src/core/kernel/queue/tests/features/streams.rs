//! What a stream reports about consumers that retention has overtaken, or that have requeued a message.

use crate::ids::Sequence;
use crate::message::Overlay;
use crate::queue::tests::model::harness::{Bench, acking, entry};
use crate::queue::{ReaderReport, copy_id};
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, QueueKind, QueueSettings};
use crate::stream::{CONSUMER_NAME, OFFSET, Retention};
use crate::value::Value;

const MAX_AGE: u64 = 5000;

/// A stream that applies its commands at once, and one that applies them later.
fn streams() -> [Bench; 2] {
    let retention = Some(Retention { max_age: Some(MAX_AGE), segment_bytes: None }.into());
    let limits = Limits { retention, ..Limits::default() };
    let settings = QueueSettings { kind: QueueKind::Stream, limits, ..QueueSettings::default() };
    [Bench::new(&settings), Bench::late(&settings)]
}

fn read(bench: &mut Bench, consumer: u32, name: &str, offset: u64) -> crate::queue::Slot {
    let arguments =
        [(CONSUMER_NAME.into(), Value::Text(name.into())), (OFFSET.into(), Value::UInt64(offset))];
    let settings = ConsumerSettings { arguments: arguments.into_iter().collect(), ..acking(10) };
    let slot = bench.attach(consumer, &settings).unwrap();
    bench.apply_all();
    slot
}

fn set_offset(bench: &mut Bench, name: &str, offset: Option<u64>) {
    bench.step(|queue, turn| queue.set_stored_offset(name, offset, turn)).unwrap();
}

fn publish_and_age(bench: &mut Bench, count: usize) {
    bench.publish_bodies(&vec!["m"; count]);
    bench.apply_all();
    bench.now = bench.now.after_milliseconds(2 * MAX_AGE);
    bench.tick();
    bench.apply_all();
}

fn stored(bench: &Bench) -> Vec<ReaderReport> {
    bench.queue.stream_report().unwrap().stored
}

/// The skips of the stored offsets, in the order of their names, and the stream's count.
fn skips(bench: &Bench) -> (Vec<u64>, u64) {
    (stored(bench).iter().map(|it| it.skipped).collect(), bench.queue.stream_extent().unwrap().skipped)
}

#[test]
fn hung_and_stopped_consumers_count_once_as_soon_as_retention_passes_them() {
    for bench in &mut streams() {
        set_offset(bench, "stopped", Some(0));
        read(bench, 1, "hung", 0);
        // This standby misses nothing of its own.
        read(bench, 2, "hung", 0);
        publish_and_age(bench, 200);
        assert_eq!(skips(bench), (vec![190, 200], 390));
        publish_and_age(bench, 5);
        assert_eq!(skips(bench), (vec![195, 205], 400));

        bench.deliveries();
        bench.settle(1, "m", Outcome::Accepted);
        read(bench, 3, "stopped", 0);
        publish_and_age(bench, 1);
        assert_eq!(skips(bench), (vec![195, 205], 400));
    }
}

#[test]
fn a_requested_offset_that_was_removed_counts() {
    for bench in &mut streams() {
        publish_and_age(bench, 20);
        read(bench, 1, "late", 5);
        assert_eq!(skips(bench), (vec![15], 15));
        set_offset(bench, "set", Some(18));
        publish_and_age(bench, 1);
        assert_eq!(skips(bench), (vec![15, 3], 18));
        set_offset(bench, "set", None);
        publish_and_age(bench, 1);
        assert_eq!(skips(bench), (vec![15], 18));
    }
}

#[test]
fn the_offsets_before_the_first_copy_are_not_skipped() {
    for bench in &mut streams() {
        read(bench, 1, "early", 0);
        let overlay = Overlay { origin_id: Some(copy_id("source", 459, None)), ..Overlay::default() };
        let mut copy = entry("copy");
        copy.message.overlay = Some(&overlay);
        bench.publish(&[copy]);
        bench.apply_all();
        assert_eq!(bench.queue.stream_extent().unwrap().first_offset, 459);
        assert_eq!(bench.bodies(), ["copy"]);
        assert_eq!(skips(bench), (vec![0], 0));
    }
}

#[test]
fn the_report_names_the_requeued_message_that_holds_an_offset() {
    for bench in &mut streams() {
        read(bench, 1, "billing", 0);
        bench.publish_bodies(&["a", "b", "c"]);
        bench.apply_all();
        bench.deliveries();
        bench.settle(1, "a", Outcome::Rejected);
        bench.apply_all();
        assert_eq!(stored(bench)[0].held_at, None);
        bench.settle(1, "b", Outcome::Nacked);
        bench.settle(1, "c", Outcome::Accepted);
        bench.apply_all();
        assert_eq!((stored(bench)[0].offset, stored(bench)[0].held_at), (1, Some(1)));
    }
}

#[test]
fn removed_messages_that_a_consumer_leaves_unacknowledged_count() {
    for bench in &mut streams() {
        let slot = read(bench, 1, "n", 0);
        publish_and_age(bench, 8);
        assert_eq!(skips(bench), (vec![0], 0));
        bench.step(|queue, turn| queue.detach(slot, turn)).unwrap();
        bench.apply_all();
        assert_eq!(skips(bench), (vec![8], 8));
    }
}

#[test]
fn a_new_leader_starts_at_the_stored_offset_if_two_consumers_of_a_name_were_served() {
    for bench in &mut streams() {
        set_offset(bench, "n", Some(1));
        bench.apply_all();
        let slots = [1, 2].map(|consumer| read(bench, consumer, "n", 0));
        for slot in slots {
            bench.queue.resume_browsing(slot, Sequence(3));
        }
        bench.publish_bodies(&["a", "b", "c", "d"]);
        bench.apply_all();
        assert_eq!(bench.bodies(), ["b", "c", "d"]);
    }
}
