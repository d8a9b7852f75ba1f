//! Flow control and alerts: when publishers wait, and how listeners are notified.

use crate::effect::{Crossing, Flow};
use crate::extensions::{Alerts, Extensions, Hysteresis, Marks};
use crate::queue::tests::model::harness::*;
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, Overflow, QueueSettings};
use std::sync::Arc;

fn of_messages(up: u64, down: u64) -> Hysteresis {
    Hysteresis { messages: Some(Marks { up, down }), bytes: None }
}

fn bench(extensions: Extensions) -> Bench {
    let extensions = Some(Arc::new(extensions));
    Bench::new(&QueueSettings { extensions, ..QueueSettings::default() })
}

fn waits(flow: Hysteresis) -> Bench {
    bench(Extensions { flow, ..Extensions::default() })
}

#[test]
fn publishers_wait_above_the_upper_mark_until_the_queue_is_below_the_lower_one() {
    let mut bench = waits(of_messages(3, 2));
    bench.publish_bodies(&["a", "b", "c"]);
    assert_eq!((bench.effects.withheld, bench.queue.is_stopped()), (None, false));
    bench.publish_bodies(&["d"]);
    assert_eq!((bench.effects.withheld, bench.queue.is_stopped()), (Some(0), true));
    bench.attach(1, &acking(9)).expect("nobody is there");
    assert!(bench.queue.is_stopped(), "what consumers hold counts");
    assert_eq!(bench.bodies(), ["a", "b", "c", "d"]);
    for body in ["a", "b"] {
        bench.settle(1, body, Outcome::Accepted);
        assert!(bench.queue.is_stopped() && bench.effects.flow == Some(Flow::Stopped));
    }
    bench.settle(1, "c", Outcome::Accepted);
    assert!(bench.effects.flow == Some(Flow::Resumed) && !bench.queue.is_stopped());
}

#[test]
fn only_messages_above_the_upper_mark_make_their_publishers_wait() {
    let mut bench = waits(of_messages(3, 2));
    bench.publish_bodies(&["a", "b", "c", "d", "e"]);
    assert_eq!(bench.effects.withheld, Some(3));
    bench.publish_bodies(&["f", "g"]);
    assert_eq!(bench.effects.withheld, Some(0));
    let mut settings = QueueSettings {
        limits: Limits { max_messages: Some(4), overflow: Some(Overflow::Reject), ..Limits::default() },
        ..QueueSettings::default()
    };
    settings.extensions = Some(Arc::new(Extensions { flow: of_messages(3, 2), ..Extensions::default() }));
    let mut bench = Bench::new(&settings);
    bench.publish_bodies(&["a", "b", "c", "d", "refused", "refused"]);
    assert_eq!((bench.effects.withheld, &bench.effects.refused[..]), (Some(3), &[4, 5][..]));
}

#[test]
fn publishers_wait_until_messages_and_bytes_are_below_their_marks() {
    let bytes = Some(Marks { up: 10, down: 5 });
    let mut bench = waits(Hysteresis { bytes, ..of_messages(2, 2) });
    bench.publish_bodies(&["12345678", "9", "0", "1"]);
    assert_eq!(bench.effects.withheld, Some(2));
    assert!(bench.get(false).is_some());
    assert!(bench.queue.is_stopped(), "three messages");
    assert!(bench.get(false).is_some());
    assert!(bench.queue.is_stopped(), "two messages");
    assert!(bench.get(false).is_some());
    assert!(!bench.queue.is_stopped());
}

fn crossings(bench: &mut Bench) -> Vec<(bool, u64, bool)> {
    let told = |crossing: Crossing| (crossing.upward, crossing.volume.messages, crossing.legacy);
    bench.effects.crossings.drain(..).map(told).collect()
}

#[test]
fn each_crossing_of_an_alert_mark_is_told_once() {
    let alerts = Alerts { marks: of_messages(3, 1), repeat_gap: None };
    let mut bench = bench(Extensions { alerts, ..Extensions::default() });
    bench.publish_bodies(&["a", "b"]);
    assert_eq!(crossings(&mut bench), []);
    bench.publish_bodies(&["c"]);
    assert_eq!(crossings(&mut bench), [(true, 3, false)]);
    bench.publish_bodies(&["d"]);
    assert!(bench.get(false).is_some() && bench.get(false).is_some());
    bench.publish_bodies(&["e"]);
    assert_eq!(crossings(&mut bench), [], "it went between the marks");
    assert!(bench.get(true).is_some() && bench.get(false).is_some());
    assert_eq!(crossings(&mut bench), [], "what a consumer holds counts");
    assert!(bench.get(false).is_some());
    assert_eq!(crossings(&mut bench), [(false, 1, false)]);
}

#[test]
fn an_alert_is_raised_if_a_consumer_subscribes_before_the_log_applies_the_message() {
    let alerts = Alerts { marks: of_messages(1, 0), repeat_gap: None };
    let extensions = Some(Arc::new(Extensions { alerts, ..Extensions::default() }));
    let mut bench = Bench::late(&QueueSettings { extensions, ..QueueSettings::default() });
    bench.publish_bodies(&["a"]);
    bench.attach(1, &ConsumerSettings::default()).expect("the queue has no exclusive consumer");
    bench.apply_all();
    assert_eq!(bench.bodies(), ["a"]);
    assert_eq!(crossings(&mut bench), [(true, 1, false), (false, 0, false)]);
}

#[test]
fn older_listeners_are_told_at_most_once_per_repeat_gap() {
    let alerts = Alerts { marks: of_messages(1, 0), repeat_gap: Some(100) };
    let mut bench = bench(Extensions { alerts, ..Extensions::default() });
    let mut fill_and_drain = |milliseconds| {
        bench.now = START.after_milliseconds(milliseconds);
        bench.publish_bodies(&["a"]);
        assert!(bench.get(false).is_some());
        crossings(&mut bench)
    };
    assert_eq!(fill_and_drain(0), [(true, 1, true), (false, 0, false)]);
    assert_eq!(fill_and_drain(99), [(true, 1, false), (false, 0, false)]);
    assert_eq!(fill_and_drain(100), [(true, 1, true), (false, 0, false)]);
}
