//! The time to live of messages and of queues.

use crate::command::NewEntry;
use crate::ids::{Sequence, Time};
use crate::message::DeathReason;
use crate::queue::tests::model::harness::*;
use crate::settings::{ConsumerSettings, Limits, QueueSettings};

impl<L: crate::command::CommandLog> Bench<L> {
    pub(crate) fn wait(&mut self, milliseconds: u64) {
        self.now = self.now.after_milliseconds(milliseconds);
        self.tick();
    }

    pub(crate) fn after(&self, milliseconds: u64) -> Time {
        self.now.after_milliseconds(milliseconds)
    }
}

fn living<'a>(bench: &Bench, body: &'a str, milliseconds: u64) -> NewEntry<'a> {
    NewEntry { expires: bench.after(milliseconds), ..entry(body) }
}

#[test]
fn the_shorter_time_to_live_counts() {
    let mut bench = Bench::limited(Limits { message_ttl: Some(50), ..Limits::default() });
    let entries = [living(&bench, "short", 20), living(&bench, "long", 80), entry("none")];
    bench.publish(&entries);
    assert_eq!(bench.effects.deadline, Some(bench.after(20)));
    bench.wait(20);
    assert_eq!((bench.queue.ready().messages, bench.effects.deadline), (2, Some(bench.after(30))));
    bench.wait(30);
    assert_eq!((bench.queue.ready().messages, bench.queue.counters().expired), (0, 3));
}

#[test]
fn only_the_head_expires_and_nothing_expired_is_delivered() {
    let mut bench = Bench::plain();
    let entries = [entry("first"), living(&bench, "second", 10), entry("third")];
    bench.publish(&entries);
    bench.wait(11);
    assert_eq!(bench.queue.ready().messages, 3, "it waits behind the first");
    bench.attach(1, &ConsumerSettings::default()).expect("nobody is there");
    assert_eq!(bench.bodies(), ["first", "third"]);
    assert_eq!(bench.queue.counters().expired, 1);
}

#[test]
fn a_message_without_time_to_live_is_delivered_at_once_or_never() {
    let mut bench = Bench::limited(Limits { message_ttl: Some(0), ..Limits::default() });
    bench.publish_bodies(&["nobody is there"]);
    assert_eq!(bench.queue.ready().messages, 0);
    bench.attach(1, &acking(1)).expect("nobody is there");
    bench.publish_bodies(&["taken", "too late"]);
    assert_eq!(bench.bodies(), ["taken"]);
    assert_eq!((bench.queue.ready().messages, bench.queue.counters().expired), (0, 2));
}

#[test]
fn a_returned_message_that_has_expired_is_dropped() {
    let mut bench = Bench::plain();
    bench.attach(1, &acking(1)).expect("nobody is there");
    let entries = [living(&bench, "late", 10), entry("next")];
    bench.publish(&entries);
    assert_eq!(bench.bodies(), ["late"]);
    bench.wait(11);
    assert_eq!(bench.queue.unsettled().messages, 1, "what is held does not expire");
    bench.settle(1, "late", crate::session::Outcome::Released { delivered: true });
    assert_eq!(bench.bodies(), ["next"]);
}

#[test]
fn expired_messages_are_dead_lettered_in_short_steps() {
    let mut bench = Bench::limited(Limits {
        message_ttl: Some(10),
        dead_letter_exchange: Some("dead".to_owned()),
        ..Limits::default()
    });
    bench.publish(&vec![entry("x"); 2000]);
    bench.wait(10);
    for left in [2000 - 1024, 0] {
        bench.tick();
        let some = bench.dead_letters();
        assert_eq!((some.len(), some[0].1), (bench.queue.leaving().messages as usize, DeathReason::Expired));
        assert_eq!(bench.queue.ready().messages, left, "the others wait until these have left");
        let gone: Vec<Sequence> = some.iter().filter_map(|letter| letter.2).collect();
        bench.depart(&gone);
    }
    assert!(bench.queue.snapshot().entries.is_empty());
}

#[test]
fn the_first_message_of_each_level_expires() {
    let order = crate::settings::Order::Priority { levels: 2 };
    let mut bench = Bench::new(&crate::settings::QueueSettings { order, ..Default::default() });
    let low = living(&bench, "low", 10);
    let high = NewEntry { priority: 1, ..entry("high") };
    bench.publish(&[low, high]);
    assert_eq!(bench.effects.deadline, Some(bench.after(10)));
    bench.wait(10);
    assert_eq!(bench.queue.ready().messages, 1);
}

#[test]
fn an_unused_queue_asks_to_be_deleted() {
    let mut bench = Bench::limited(Limits { expires: Some(100), ..Limits::default() });
    bench.publish_bodies(&["publishing is no use"]);
    assert_eq!(bench.effects.deadline, Some(START.after_milliseconds(100)));
    bench.wait(60);
    bench.get(true);
    bench.wait(60);
    assert!(!bench.effects.delete_me, "a get is a use");
    let slot = bench.attach(1, &acking(1)).expect("nobody is there");
    bench.wait(500);
    assert!(!bench.effects.delete_me, "a consumer is a use");
    bench.step(|queue, turn| queue.detach(slot, turn)).expect("it exists");
    bench.wait(60);
    bench.queue.touch(bench.now).expect("it exists");
    bench.wait(99);
    assert!(!bench.effects.delete_me, "a declaration is a use");
    bench.wait(1);
    assert!(bench.effects.delete_me);
}

#[test]
fn browsers_do_not_see_expired_messages() {
    let mut bench = Bench::plain();
    let (long, short) = (living(&bench, "long", 5000), living(&bench, "short", 1000));
    bench.publish(&[long, short, entry("for ever")]);
    bench.wait(1001);
    bench.attach(1, &ConsumerSettings { browse: true, ..ConsumerSettings::default() }).expect("nobody");
    assert_eq!(bench.bodies(), ["long", "for ever"]);
    assert_eq!(bench.queue.ready().messages, 3, "it goes when it comes to the head");
}

#[test]
fn a_time_to_live_of_0_does_not_run_out_while_the_log_commits() {
    let limits = Limits { message_ttl: Some(0), ..Limits::default() };
    let mut bench = Bench::late(&QueueSettings { limits, ..QueueSettings::default() });
    bench.attach(1, &acking(1)).expect("the queue has no other consumer");
    bench.publish_bodies(&["taken", "dropped"]);
    bench.now = bench.now.after_milliseconds(5);
    bench.apply_all();
    assert_eq!(bench.deliveries(), [(1, "taken".to_owned(), false)]);
    assert_eq!(bench.queue.ready().messages, 0);
}
