//! Pausing, the delivery rate, and the limit on messages in progress.

use crate::delivery_limits::{DeliveryLimits, Rate};
use crate::queue::tests::model::harness::*;
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, QueueSettings};
use crate::value::Value;

const PAUSED: DeliveryLimits =
    DeliveryLimits { is_paused: true, rate: None, burst: None, max_unacked: None, max_unacked_per_key: None };

fn limits(delivery: DeliveryLimits) -> Limits {
    Limits { delivery: Some(Box::new(delivery)), ..Limits::default() }
}

fn rate(per_second: f64) -> Limits {
    limits(DeliveryLimits { rate: Rate::of(&Value::Float64(per_second)), ..DeliveryLimits::default() })
}

fn reconfigure(bench: &mut Bench, limits: &Limits) {
    bench.step(|queue, turn| queue.reconfigure(limits, turn)).unwrap();
}

/// Ticks at each deadline within this many milliseconds, and returns the number of deliveries.
fn deliveries_within(bench: &mut Bench, milliseconds: u64) -> usize {
    let end = bench.now.after_milliseconds(milliseconds);
    while let Some(deadline) = bench.effects.deadline.filter(|deadline| *deadline <= end) {
        assert!(deadline > bench.now, "the timer would fire without end");
        bench.now = deadline;
        bench.tick();
    }
    bench.now = end;
    bench.bodies().len()
}

fn with_backlog(limits: Limits) -> Bench {
    let mut bench = Bench::limited(limits);
    bench.attach(1, &ConsumerSettings::default()).unwrap();
    bench.attach(2, &acking(100_000)).unwrap();
    bench.publish_bodies(&["m"; 1000]);
    bench
}

#[test]
fn a_paused_queue_serves_only_browsers_and_still_settles_and_expires() {
    let mut bench = Bench::plain();
    bench.attach(1, &acking(1)).unwrap();
    bench.publish_bodies(&["a", "b"]);
    assert_eq!(bench.bodies(), ["a"]);
    reconfigure(&mut bench, &limits(PAUSED));
    bench.settle(1, "a", Outcome::Accepted);
    bench.publish(&[crate::command::NewEntry { expires: bench.now.after_milliseconds(5), ..entry("c") }]);
    assert_eq!((bench.bodies().len(), bench.get(true), bench.queue.depth().messages), (0, None, 2));
    bench.attach(2, &ConsumerSettings { browse: true, ..ConsumerSettings::default() }).unwrap();
    assert_eq!(bench.bodies(), ["b", "c"]);
    reconfigure(&mut bench, &Limits::default());
    assert_eq!(bench.bodies(), ["b"]);
    reconfigure(&mut bench, &limits(PAUSED));
    assert_eq!((deliveries_within(&mut bench, 10), bench.queue.ready().messages), (0, 0));
}

#[test]
fn a_pause_does_not_wait_for_the_log() {
    let mut bench = Bench::late(&QueueSettings::default());
    bench.publish_bodies(&["a"]);
    bench.apply_all();
    reconfigure(&mut bench, &limits(PAUSED));
    bench.attach(1, &acking(1)).unwrap();
    assert_eq!(bench.bodies(), [""; 0]);
}

#[test]
fn consumers_share_the_rate_and_an_idle_time_earns_only_one_burst() {
    let mut bench = with_backlog(rate(100.0));
    assert_eq!(bench.bodies().len(), 10);
    assert_eq!(bench.get(true), None);
    assert_eq!(deliveries_within(&mut bench, 5000), 500);
    assert_eq!(deliveries_within(&mut bench, 60_000), 490);
    assert_eq!(bench.effects.deadline, None);
    bench.publish_bodies(&["m"; 20]);
    assert_eq!(bench.bodies().len(), 10);
}

#[test]
fn a_get_takes_a_token() {
    let mut bench = Bench::limited(rate(0.5));
    bench.publish_bodies(&["a", "b"]);
    assert!(bench.get(false).is_some());
    bench.now = bench.now.after_milliseconds(1999);
    assert_eq!(bench.get(false), None);
    bench.now = bench.now.after_milliseconds(1);
    assert!(bench.get(false).is_some());
}

#[test]
fn a_higher_rate_ends_the_wait_of_a_lower_one() {
    let mut bench = with_backlog(rate(0.001));
    assert_eq!(deliveries_within(&mut bench, 1000), 1);
    reconfigure(&mut bench, &rate(100.0));
    assert_eq!(deliveries_within(&mut bench, 1000), 100);
}

#[test]
fn a_lower_rate_or_a_larger_burst_releases_nothing() {
    let with = |rate, burst| {
        limits(DeliveryLimits {
            rate: Rate::of(&Value::Float64(rate)),
            burst: Some(burst),
            ..DeliveryLimits::default()
        })
    };
    let mut bench = with_backlog(with(1.0, 100));
    assert_eq!(deliveries_within(&mut bench, 500), 100);
    reconfigure(&mut bench, &with(0.01, 100));
    reconfigure(&mut bench, &with(0.01, 500));
    assert_eq!(deliveries_within(&mut bench, 49_999), 0);
    assert_eq!(deliveries_within(&mut bench, 1), 1, "half of a token was earned before");
}

#[test]
fn a_new_leader_begins_with_an_empty_bucket() {
    let mut bench = Bench::limited(rate(100.0));
    bench.publish_bodies(&["m"; 100]);
    bench.queue.resume(&rate(100.0), None, bench.now);
    bench.attach(1, &acking(100)).unwrap();
    assert_eq!(deliveries_within(&mut bench, 100), 10);
}

#[test]
fn the_limit_on_messages_in_progress_covers_all_consumers_and_gets() {
    let mut bench =
        Bench::limited(limits(DeliveryLimits { max_unacked: Some(2), ..DeliveryLimits::default() }));
    bench.attach(1, &acking(10)).unwrap();
    bench.attach(2, &acking(10)).unwrap();
    bench.publish_bodies(&["a", "b", "c", "d"]);
    assert_eq!((bench.bodies().concat(), bench.get(true)), ("ab".to_owned(), None));
    bench.settle(1, "a", Outcome::Accepted);
    assert_eq!(bench.bodies(), ["c"]);
    bench.settle(2, "b", Outcome::Rejected);
    assert_eq!(bench.bodies(), ["d"]);
}

#[test]
fn that_limit_does_not_stop_a_consumer_without_acknowledgements() {
    let mut bench =
        Bench::limited(limits(DeliveryLimits { max_unacked: Some(1), ..DeliveryLimits::default() }));
    bench.attach(1, &ConsumerSettings::default()).unwrap();
    bench.publish_bodies(&["a", "b", "c"]);
    while std::mem::take(&mut bench.effects.more) {
        bench.tick();
    }
    assert_eq!(bench.bodies(), ["a", "b", "c"]);
}
