//! Delayed messages and retries.

use crate::command::NewEntry;
use crate::delay::DelaySettings;
use crate::queue::DiscardReason;
use crate::queue::tests::model::harness::*;
use crate::session::Outcome;
use crate::settings::{Limits, Order, Overflow, QueueSettings};

fn after(milliseconds: u64, body: &str) -> NewEntry<'_> {
    NewEntry { due: START.after_milliseconds(milliseconds), ..entry(body) }
}

/// Lets time pass. The log takes another millisecond to apply the resulting commands.
fn wait(bench: &mut Bench, milliseconds: u64) {
    bench.apply_all();
    bench.now = bench.now.after_milliseconds(milliseconds);
    bench.tick();
    bench.now = bench.now.after_milliseconds(1);
    bench.apply_all();
}

/// A queue whose log applies at once, and one whose log applies later.
fn both(limits: Limits) -> [Bench; 2] {
    let settings = QueueSettings { limits, ..QueueSettings::default() };
    [Bench::new(&settings), Bench::late(&settings)]
}

#[test]
fn due_messages_join_the_end_in_the_order_of_their_times() {
    for mut bench in both(Limits::default()) {
        bench.publish(&[after(20, "c"), after(10, "b"), after(20, "d"), after(0, "a"), after(99, "e")]);
        wait(&mut bench, 20);
        bench.attach(1, &acking(9)).unwrap();
        assert_eq!(bench.bodies(), ["a", "b", "c", "d"]);
        assert_eq!(bench.effects.deadline, Some(START.after_milliseconds(99)));
    }
}

#[test]
fn ready_and_delayed_messages_have_separate_limits() {
    let delays = Some(Box::new(DelaySettings { max_delayed: Some(2), ..DelaySettings::default() }));
    for mut bench in
        both(Limits { max_messages: Some(1), overflow: Some(Overflow::Reject), delays, ..Limits::default() })
    {
        bench.publish(&[after(5, "a")]);
        bench.publish(&[after(5, "b"), after(5, "refused"), entry("c"), entry("refused")]);
        assert_eq!(bench.effects.refused, [1, 3]);
        assert!(
            bench
                .step(|queue, turn| queue.prepare_transaction(
                    1,
                    (&mut [after(5, "")], Source::Client),
                    Vec::new(),
                    turn
                ))
                .is_err()
        );
        wait(&mut bench, 5);
        assert_eq!(bench.queue.ready().messages, 3);
    }
}

#[test]
fn a_time_to_live_of_zero_allows_one_offer_when_the_message_is_due() {
    let own = NewEntry { expires: START.after_milliseconds(5), ..after(5, "a") };
    for (message_ttl, entry) in [(Some(0), after(5, "a")), (None, own)] {
        for mut bench in both(Limits { message_ttl, ..Limits::default() }) {
            bench.attach(1, &acking(1)).unwrap();
            bench.publish(&[entry, entry]);
            wait(&mut bench, 7);
            assert_eq!((bench.bodies().len(), bench.queue.counters().expired), (1, 1));
        }
    }
}

#[test]
fn a_last_value_replaces_another_only_when_it_is_due() {
    let mut bench = Bench::new(&QueueSettings {
        order: Order::LastValue { key: "k".into() },
        ..QueueSettings::default()
    });
    bench.publish(
        &[(5, "delayed"), (0, "now")]
            .map(|(delay, body)| NewEntry { message: message("k=1", body), ..after(delay, "") }),
    );
    assert_eq!(bench.queue.depth().messages, 2);
    wait(&mut bench, 5);
    bench.attach(1, &acking(9)).unwrap();
    assert_eq!(bench.bodies(), ["delayed"]);
}

#[test]
fn a_purge_includes_messages_whose_activation_is_proposed() {
    let mut bench = Bench::late(&QueueSettings::default());
    bench.publish(&[after(5, "a"), after(50, "b")]);
    bench.apply_all();
    bench.now = START.after_milliseconds(5);
    bench.tick();
    assert_eq!(bench.step(|queue, turn| queue.purge_delayed(turn)), Ok(2));
    bench.apply_all();
    assert!(!bench.queue.state().holds_anything());
}

#[test]
fn messages_whose_delay_is_proposed_are_discarded_once() {
    for reason in [DiscardReason::Purged, DiscardReason::QueueDeleted] {
        let delays = Some(Box::new(DelaySettings { retry_min: Some(50), ..DelaySettings::default() }));
        for mut bench in both(Limits { delays, ..Limits::default() }) {
            bench.attach(1, &acking(9)).unwrap();
            bench.publish(&[entry("retried"), after(50, "applied")]);
            bench.apply_all();
            assert_eq!(bench.bodies(), ["retried"]);
            bench.settle(1, "retried", Outcome::Nacked);
            bench.publish(&[after(50, "proposed")]);
            for _ in 0..2 {
                let _ = bench.step(|queue, turn| match reason {
                    DiscardReason::Purged => queue.purge_delayed(turn),
                    _ => queue.delete_outright(turn),
                });
            }
            assert_eq!(bench.effects.discarded, [(reason, 3)]);
        }
    }
}

#[test]
fn a_deleted_queue_hands_on_its_retries_and_nothing_early() {
    let delays = Some(Box::new(DelaySettings { retry_min: Some(50), ..DelaySettings::default() }));
    let limits = Limits { delays, ..Limits::default() };
    let mut bench =
        Bench::new(&QueueSettings { alternate: Some("x".into()), limits, ..QueueSettings::default() });
    bench.attach(1, &acking(9)).unwrap();
    bench.publish(&[entry("retried"), entry("released"), after(50, "delayed")]);
    assert_eq!(bench.bodies(), ["retried", "released"]);
    bench.settle(1, "retried", Outcome::Nacked);
    bench.settle(1, "released", Outcome::Requeued);
    assert_eq!(bench.queue.delayed().messages, 3);
    bench.step(|queue, turn| queue.delete(false, false, turn)).unwrap();
    assert_eq!(bench.effects.discarded, [(DiscardReason::QueueDeleted, 1)]);
    assert_eq!(bench.dead_letters()[0].0, "retried");
    assert_eq!(bench.queue.depth().messages, 2);
}

#[test]
fn the_delay_of_a_retry_grows_up_to_its_maximum() {
    let linear = DelaySettings { retry_min: Some(100), retry_max: Some(1000), ..DelaySettings::default() };
    let delays =
        |it: &DelaySettings| [1, 2, 3, 65_536].map(|n| it.retry_delay(Outcome::Nacked, n, 7).unwrap());
    assert_eq!(delays(&linear), [100, 200, 300, 1000]);
    assert_eq!(delays(&DelaySettings { retry_multiplier: Some(3), ..linear }), [100, 300, 900, 1000]);
    let random = DelaySettings { retry_jitter: Some(20), ..linear };
    let all = (0..99).filter_map(|seed| random.retry_delay(Outcome::Nacked, 1, seed));
    assert_eq!((all.clone().min(), all.max()), (Some(80), Some(100)));
}
