//! Consumers as AMQP 1.0 has them: credit limits, drains and the `modified` outcome.

use crate::ids::Sequence;
use crate::queue::tests::model::harness::*;
use crate::queue::{MAX_ANNOTATION_BYTES, Modification};
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, QueueSettings};

fn link(window: u32) -> ConsumerSettings {
    ConsumerSettings { granted: true, ..acking(window) }
}

/// Returns the bodies that are delivered.
fn set_credit(bench: &mut Bench, limit: u32, drain: bool) -> String {
    let slot = bench.slots[&1];
    bench.step(|queue, turn| queue.set_credit(slot, limit, drain, turn)).unwrap();
    bench.bodies().concat()
}

/// Returns the latest delivery as failed.
fn modify(bench: &mut Bench, undeliverable_here: bool, key: &str, value: &[u8]) {
    let (sequence, _) = bench.held.get_mut(&1).unwrap().pop().unwrap();
    let (delivered, annotations) = ([(sequence, Some(bench.slots[&1]))], &vec![(key.into(), value.into())]);
    let modification = Modification { failed: true, undeliverable_here, annotations, due: None };
    bench.step(|queue, turn| queue.modify(&delivered, modification, turn)).unwrap();
}

#[test]
fn the_limit_and_the_window_both_apply_and_the_count_wraps() {
    for start in [0, u32::MAX - 1] {
        let mut bench = Bench::plain();
        let (slot, after) = (bench.attach(1, &link(3)).unwrap(), |count| start.wrapping_add(count));
        bench.queue.resume_delivery_count(slot, start);
        set_credit(&mut bench, after(9), false);
        bench.publish_bodies(&["a"]);
        assert_eq!(set_credit(&mut bench, after(0), false), "a");
        bench.publish_bodies(&["b", "c", "d", "e"]);
        assert_eq!(bench.bodies().concat(), "", "a limit below the count leaves no credit");
        assert_eq!(set_credit(&mut bench, after(4), false), "bc");
        bench.settle(1, "a", Outcome::Accepted);
        bench.settle(1, "b", Outcome::Accepted);
        assert_eq!(bench.bodies(), ["d"]);
    }
}

#[test]
fn a_drain_waits_for_a_proposed_requeue_and_does_not_advance_the_count() {
    let mut bench = Bench::late(&QueueSettings::default());
    bench.attach(1, &link(9)).unwrap();
    bench.publish_bodies(&["a"]);
    bench.apply_all();
    assert_eq!(set_credit(&mut bench, 1, false), "a");
    bench.settle(1, "a", Outcome::Returned);
    set_credit(&mut bench, 9, true);
    assert!(bench.effects.drained.is_empty());
    bench.apply_all();
    bench.publish_bodies(&["b", "c"]);
    bench.apply_all();
    assert_eq!(bench.bodies(), ["a"]);
    assert_eq!(set_credit(&mut bench, 3, false), "b");
    assert_eq!((bench.effects.drained.len(), bench.effects.flushed.len()), (1, 0));
}

#[test]
fn the_deletion_of_the_queue_ends_a_drain() {
    let mut bench = Bench::plain();
    bench.publish_bodies(&["a"]);
    page_out(&mut bench.queue, &[(Sequence(1), 50)]);
    bench.attach(1, &link(9)).unwrap();
    set_credit(&mut bench, 1, true);
    assert!(bench.effects.drained.is_empty());
    bench.step(|queue, turn| queue.delete(false, false, turn)).unwrap();
    assert_eq!((bench.effects.drained.len(), bench.effects.flushed.len()), (1, 0));
}

#[test]
fn a_declined_message_goes_only_to_other_consumers() {
    for requeue_at_tail in [None, Some(true)] {
        let mut bench = Bench::limited(Limits { requeue_at_tail, ..Limits::default() });
        bench.attach(1, &link(9)).unwrap();
        bench.publish_bodies(&["a", "b"]);
        assert_eq!(set_credit(&mut bench, 1, false), "a");
        modify(&mut bench, true, "key", b"1");
        assert_eq!(set_credit(&mut bench, 9, true), "b");
        assert_eq!(bench.effects.drained.len(), 1);
        bench.attach(2, &acking(9)).unwrap();
        assert_eq!(bench.deliveries(), [(2, "a".to_owned(), true)]);
    }
}

#[test]
fn annotations_are_merged_up_to_their_limit_and_reach_the_dead_letter() {
    let limits = Limits { dead_letter_exchange: Some("dead".into()), ..Limits::default() };
    let mut bench = Bench::late(&QueueSettings { limits, ..QueueSettings::default() });
    bench.attach(1, &link(1)).unwrap();
    bench.publish_bodies(&["a", "b"]);
    let too_long = [0; MAX_ANNOTATION_BYTES - 1];
    for (is_last, key, value) in
        [(false, "x", &b"1"[..]), (false, "y", b"2"), (false, "z", &too_long), (true, "x", b"3")]
    {
        bench.apply_all();
        assert_eq!(set_credit(&mut bench, 9, false), "a");
        modify(&mut bench, is_last, key, value);
    }
    let annotations = &bench.letters[0].message.overlay.as_ref().unwrap().annotations;
    assert_eq!(
        Vec::from_iter(annotations.iter().map(|(key, value)| (&**key, value[0]))),
        [("x", b'3'), ("y", b'2')]
    );
}

#[test]
fn each_of_many_consumers_gets_its_own_deliveries() {
    let mut bench = Bench::plain();
    (0..200).for_each(|consumer| _ = bench.attach(consumer, &acking(9)).unwrap());
    let mut served = Vec::new();
    for count in [150, 100, 350] {
        bench.publish_bodies(&vec!["a"; count]);
        served.extend(bench.deliveries().into_iter().map(|(consumer, ..)| consumer));
    }
    served.sort_unstable();
    assert_eq!(served, Vec::from_iter((0..600).map(|number| number / 3)));
}
