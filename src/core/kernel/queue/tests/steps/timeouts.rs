//! Deliveries that time out, and their late settlements.

use crate::delay::DelaySettings;
use crate::queue::tests::model::harness::*;
use crate::session::Outcome;
use crate::settings::{Limits, QueueSettings};

/// Queues whose consumer 1 holds "job": with each way to requeue it, and with a log that applies at once or later.
fn queues() -> Vec<Bench> {
    let delays = Some(Box::new(DelaySettings { retry_min: Some(50), ..DelaySettings::default() }));
    let at_tail = Limits { requeue_at_tail: Some(true), ..Limits::default() };
    let mut all = Vec::new();
    for limits in [Limits::default(), at_tail, Limits { delays, ..Limits::default() }] {
        let settings = QueueSettings { limits, ..QueueSettings::default() };
        all.extend([Bench::new(&settings), Bench::late(&settings)]);
    }
    for bench in &mut all {
        bench.attach(1, &acking(9)).unwrap();
        bench.publish_bodies(&["job"]);
        assert_eq!(after(bench, 0), ["job"]);
    }
    all
}

/// The bodies that are delivered within this time.
fn after(bench: &mut Bench, milliseconds: u64) -> Vec<String> {
    bench.apply_all();
    bench.now = bench.now.after_milliseconds(milliseconds);
    bench.tick();
    bench.apply_all();
    bench.bodies()
}

fn time_out(bench: &mut Bench, consumer: u32) {
    let (sequence, body) = bench.held[&consumer][0].clone();
    bench.settle(consumer, &body, Outcome::TimedOut);
    bench.held.entry(consumer).or_default().push((sequence.revoked(), body));
}

/// The numbers of messages, accepted deliveries, timeouts and ignored acknowledgements.
fn counts(bench: &Bench) -> [u64; 4] {
    let (queue, seldom) = (&bench.queue, bench.queue.seldom_counters().unwrap());
    [queue.depth().messages, queue.counters().accepted, seldom.timed_out, seldom.ignored_acknowledgements]
}

#[test]
fn a_late_acknowledgement_removes_a_waiting_message_and_resumes_its_consumer() {
    for wait in [0, 100] {
        for mut bench in queues() {
            time_out(&mut bench, 1);
            bench.publish_bodies(&["next"]);
            assert!(after(&mut bench, wait).is_empty());
            bench.settle(1, "job", Outcome::Accepted);
            assert_eq!(after(&mut bench, 100), ["next"]);
            assert_eq!(counts(&bench), [1, 1, 1, 0]);
        }
    }
}

#[test]
fn a_late_acknowledgement_counts_before_the_requeue_is_applied() {
    for mut bench in queues().into_iter().take(2) {
        time_out(&mut bench, 1);
        bench.settle(1, "job", Outcome::Accepted);
        assert!(after(&mut bench, 100).is_empty());
        assert_eq!(counts(&bench), [0, 1, 1, 0]);
    }
}

#[test]
fn a_late_rejection_only_resumes_its_consumer() {
    for mut bench in queues() {
        time_out(&mut bench, 1);
        bench.settle(1, "job", Outcome::Rejected);
        assert_eq!(after(&mut bench, 100), ["job"]);
    }
}

#[test]
fn a_message_that_was_delivered_again_stays_until_that_delivery_times_out() {
    for mut bench in queues() {
        bench.attach(2, &acking(9)).unwrap();
        time_out(&mut bench, 1);
        assert_eq!(after(&mut bench, 100), ["job"]);
        bench.settle(1, "job", Outcome::Accepted);
        assert!(after(&mut bench, 100).is_empty());
        assert_eq!(counts(&bench), [1, 0, 1, 1]);
        time_out(&mut bench, 2);
        assert!(after(&mut bench, 1000).is_empty());
        assert_eq!(counts(&bench), [0, 1, 2, 1]);
    }
}

#[test]
fn a_late_acknowledgement_follows_a_message_that_a_cancellation_has_requeued() {
    for mut bench in queues() {
        let sequence = bench.held[&1][0].0;
        let settle = |bench: &mut Bench, sequence, outcome| {
            bench.step(|queue, turn| queue.settle(&[(sequence, None)], outcome, turn)).unwrap()
        };
        bench.attach(2, &acking(9)).unwrap();
        settle(&mut bench, sequence.revoked(), Outcome::TimedOut);
        settle(&mut bench, sequence, Outcome::Released { delivered: true });
        assert_eq!(after(&mut bench, 100), ["job"]);
        settle(&mut bench, sequence.revoked(), Outcome::Accepted);
        let again = bench.held.values().flatten().map(|it| it.0).max().unwrap();
        settle(&mut bench, again.revoked(), Outcome::TimedOut);
        settle(&mut bench, again, Outcome::Released { delivered: true });
        assert!(after(&mut bench, 1000).is_empty());
        assert_eq!(counts(&bench)[..3], [0, 1, 2]);
    }
}
