//! Queues with extensions: owners, levels, sequence numbers, delayed deletion, sizes.

use crate::command::NewEntry;
use crate::effect::DeliveryCursor;
use crate::extensions::Extensions;
use crate::ids::{ConnectionId, SessionId};
use crate::message::{DeathReason, HeaderValue, Message, MessageView};
use crate::queue::DiscardReason;
use crate::queue::tests::model::harness::*;
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, Order, Overflow, QueueSettings};
use std::sync::Arc;

fn extended(extensions: Extensions) -> QueueSettings {
    QueueSettings { extensions: Some(Arc::new(extensions)), ..QueueSettings::default() }
}

fn from<'a>(connection: u64, body: &'a str) -> NewEntry<'a> {
    NewEntry {
        message: MessageView { publisher: ConnectionId(connection), ..message("", body) },
        ..entry("")
    }
}

#[test]
fn messages_of_the_owner_are_dropped_and_indices_stay_those_of_the_batch() {
    let mut settings = extended(Extensions { no_local: true, ..Extensions::default() });
    settings.limits = Limits { max_messages: Some(2), overflow: Some(Overflow::Reject), ..Limits::default() };
    let mut bench = Bench::new(&settings);
    bench.publish(&[from(1, "before")]);
    bench.queue.own(ConnectionId(1)).expect("it exists");
    bench.publish(&[from(1, "own"), from(2, "other"), from(1, "own"), from(2, "too much")]);
    assert_eq!((&bench.effects.refused[..], bench.effects.ignored), (&[3][..], 2));
    bench.attach(1, &acking(9)).expect("nobody is there");
    assert_eq!(bench.bodies(), ["before", "other"], "what came before it was owned stays");
    bench.step(|queue, turn| queue.disown(turn)).expect("it exists");
    bench.publish(&[from(1, "free again")]);
    assert_eq!(bench.bodies(), ["free again"]);
}

#[test]
fn messages_of_the_exclusive_consumers_connection_are_dropped() {
    let mut bench = Bench::new(&extended(Extensions { no_local: true, ..Extensions::default() }));
    let exclusive = ConsumerSettings { exclusive: true, ..acking(9) };
    let slot = bench.attach(1, &exclusive).expect("nobody is there");
    bench.publish(&[from(1, "own"), from(2, "other")]);
    let mut own = [from(1, "own, in a transaction"), from(2, "other, in a transaction")];
    bench
        .step(|queue, turn| queue.prepare_transaction(7, (&mut own, Source::Client), Vec::new(), turn))
        .expect("there is room");
    bench.step(|queue, turn| queue.commit_transaction(7, false, turn)).expect("it exists");
    assert_eq!(bench.bodies(), ["other", "other, in a transaction"]);
    bench.step(|queue, turn| queue.detach(slot, turn)).expect("it exists");
    bench.publish(&[from(1, "nobody's")]);
    assert_eq!(bench.queue.ready().messages, 1);
}

#[test]
fn the_oldest_messages_of_the_lowest_level_can_make_room() {
    let settings = QueueSettings {
        order: Order::Priority { levels: 3 },
        alternate: Some("alt".to_owned()),
        limits: Limits { max_messages: Some(2), overflow: Some(Overflow::DropLowest), ..Limits::default() },
        ..QueueSettings::default()
    };
    let mut bench = Bench::new(&settings);
    for (body, priority) in [("low", 0), ("high", 2), ("middle", 1), ("low too", 0)] {
        bench.publish(&[NewEntry { priority, ..entry(body) }]);
    }
    let gone: Vec<_> = bench.dead_letters().into_iter().map(|(body, reason, _)| (body, reason)).collect();
    let displaced = |body: &str| (body.to_owned(), DeathReason::Displaced);
    assert_eq!(gone, [displaced("low"), displaced("low too")]);
    bench.attach(1, &acking(9)).expect("nobody is there");
    assert_eq!(bench.bodies(), ["high", "middle"]);
}

#[test]
fn messages_with_an_excluded_trace_are_dropped_and_others_get_the_queues_trace() {
    let mut bench = Bench::new(&extended(Extensions {
        trace_id: Some("me".to_owned()),
        trace_exclude: vec!["a".to_owned(), "b".to_owned()],
        ..Extensions::default()
    }));
    let of = |head| NewEntry { message: message(head, ""), ..entry("") };
    // In tests, a head is a list of headers with their values.
    let heads = ["", "x-qpid.trace=a", "x-qpid.trace=c b", "x-qpid.trace=ab c", "x-qpid.trace=c me"];
    bench.publish(&heads.map(of));
    let mut traces = Vec::new();
    while let Ok(crate::queue::Got::Found) = bench.step(|queue, turn| queue.get(SessionId(1), true, turn)) {
        let got = bench.effects.got.next(&mut DeliveryCursor::default()).expect("one");
        traces.push(got.message.overlay.expect("it was changed").headers[0].1.clone());
        bench.effects.got.clear(usize::MAX);
    }
    let text = |text: &str| HeaderValue::Text(text.into());
    assert_eq!(traces, [text("me"), text("ab c,me"), text("c me")]);
}

#[test]
fn every_delivery_has_its_sequence_header() {
    let mut bench =
        Bench::new(&extended(Extensions { sequence_header: Some("n".to_owned()), ..Extensions::default() }));
    bench.publish_bodies(&["a", "b", "c"]);
    let numbers = |bench: &mut Bench| {
        let mut numbers = Vec::new();
        let number = |message: &MessageView<'_>| {
            message.overlay.map(|overlay| overlay.headers.clone()).unwrap_or_default()
        };
        bench.effects.drain_deliveries(|_, batch| {
            let mut cursor = DeliveryCursor::default();
            while let Some(delivery) = batch.next(&mut cursor) {
                numbers.extend(number(&delivery.message));
            }
        });
        if let Some(got) = bench.effects.got.next(&mut DeliveryCursor::default()) {
            numbers.extend(number(&got.message));
        }
        bench.effects.got.clear(usize::MAX);
        numbers
            .into_iter()
            .map(|(name, number)| match number {
                HeaderValue::Number(number) => format!("{name}={number}"),
                HeaderValue::Text(text) => text.to_string(),
            })
            .collect::<Vec<_>>()
    };
    bench.step(|queue, turn| queue.get(SessionId(1), true, turn)).expect("it exists");
    assert_eq!(numbers(&mut bench), ["n=1"]);
    bench.attach(1, &ConsumerSettings { browse: true, ..acking(9) }).expect("nobody is alone");
    assert_eq!(numbers(&mut bench), ["n=2", "n=3"]);
    bench.attach(2, &ConsumerSettings::default()).expect("nobody is alone");
    assert_eq!(numbers(&mut bench), ["n=2", "n=3"]);
    bench.publish_bodies(&["d"]);
    assert_eq!(numbers(&mut bench), ["n=4", "n=4"], "to the browser, and straight through");
    assert!(bench.queue.snapshot().entries.iter().all(|saved| match &saved.message {
        crate::queue::SavedMessage::Here(message) => Message::view(message).overlay.is_none(),
        crate::queue::SavedMessage::Stored { .. } => false,
    }));
}

#[test]
fn an_auto_delete_queue_goes_when_it_was_unused_for_its_delay() {
    let mut settings = extended(Extensions { auto_delete_delay: 3000, ..Extensions::default() });
    settings.auto_delete = true;
    let mut bench = Bench::new(&settings);
    bench.tick();
    assert_eq!(bench.effects.deadline, None, "it never had a consumer");
    let slot = bench.attach(1, &acking(1)).expect("nobody is there");
    bench.step(|queue, turn| queue.detach(slot, turn)).expect("it exists");
    assert!(!bench.effects.delete_me);
    assert_eq!(bench.effects.deadline, Some(START.after_milliseconds(3000)));
    bench.now = START.after_milliseconds(2999);
    let now = bench.now;
    bench.queue.touch(now).expect("it exists");
    bench.now = START.after_milliseconds(3001);
    bench.tick();
    assert!(!bench.effects.delete_me, "it was declared again");
    let slot = bench.attach(2, &acking(1)).expect("nobody is there");
    bench.now = START.after_milliseconds(90_000);
    bench.tick();
    assert!(!bench.effects.delete_me, "it is used");
    bench.step(|queue, turn| queue.detach(slot, turn)).expect("it exists");
    bench.now = bench.effects.deadline.expect("it is to go");
    bench.tick();
    assert!(bench.effects.delete_me);
    bench.effects.clear(0);
    bench.tick();
    assert!(!bench.effects.delete_me, "it was told once");
    bench.step(|queue, turn| queue.disown(turn)).expect("it exists");
    assert!(bench.effects.deadline.is_some(), "whoever had it for his own has gone: that counts anew");
}

#[test]
fn a_queue_that_spares_its_messages_is_deleted_when_it_is_empty() {
    let mut settings = extended(Extensions { spares_messages: true, ..Extensions::default() });
    settings.auto_delete = true;
    let mut bench = Bench::new(&settings);
    let slot = bench.attach(1, &acking(1)).expect("nobody is there");
    bench.publish_bodies(&["held", "ready"]);
    assert_eq!(bench.bodies(), ["held"]);
    bench.step(|queue, turn| queue.detach(slot, turn)).expect("it exists");
    bench.settle(1, "held", Outcome::Accepted);
    assert!(!bench.effects.delete_me, "one message is left");
    let slot = bench.attach(2, &acking(1)).expect("nobody is there");
    assert_eq!(bench.bodies(), ["ready"]);
    bench.settle(2, "ready", Outcome::Accepted);
    assert!(!bench.effects.delete_me, "it is used");
    bench.publish_bodies(&["last"]);
    assert_eq!(bench.bodies(), ["last"]);
    bench.step(|queue, turn| queue.detach(slot, turn)).expect("it exists");
    assert!(!bench.effects.delete_me);
    bench.settle(2, "last", Outcome::Accepted);
    assert!(bench.effects.delete_me);
}

#[test]
fn messages_that_the_queues_filter_does_not_select_are_dropped() {
    let filter = Some("colour = 'red'".to_owned());
    let mut bench = Bench::new(&extended(Extensions { filter, ..Extensions::default() }));
    let of = |head, body| NewEntry { message: message(head, body), ..entry("") };
    bench.publish(&[of("colour=red", "a"), of("colour=blue", "b"), of("", "c"), of("colour=red", "d")]);
    assert_eq!(bench.effects.ignored, 2);
    assert_eq!(bench.effects.discarded, [(DiscardReason::Filtered, 2)]);
    bench.attach(1, &acking(9)).expect("nobody is there");
    assert_eq!(bench.bodies(), ["a", "d"]);
}

#[test]
fn a_queue_may_count_whole_messages() {
    let mut settings = extended(Extensions { whole_sizes: true, ..Extensions::default() });
    settings.limits = Limits { max_bytes: Some(20), overflow: Some(Overflow::Reject), ..Limits::default() };
    let mut bench = Bench::new(&settings);
    let with_head = NewEntry { message: message("a=1234;b=2", "body"), ..entry("") };
    bench.publish(&[with_head, entry("123456"), entry("1")]);
    assert_eq!((bench.queue.ready().bytes, &bench.effects.refused[..]), (20, &[2][..]));
    bench.attach(1, &acking(1)).expect("nobody is there");
    assert_eq!((bench.queue.ready().bytes, bench.queue.unsettled().bytes), (6, 14));
    let snapshot = bench.queue.snapshot();
    let again =
        crate::queue::Queue::restore(bench.queue.id(), "q".into(), &settings, READERS, &snapshot, START);
    assert_eq!(again.ready().bytes, 20);
    assert_eq!(bench.bodies(), ["body"]);
    bench.settle(1, "body", Outcome::Accepted);
    let mut part = [with_head];
    bench
        .step(|queue, turn| queue.prepare_transaction(1, (&mut part, Source::Client), Vec::new(), turn))
        .expect("it has room");
    bench.publish(&[entry("1234567")]);
    assert_eq!(bench.effects.refused, [0], "what the transaction holds counts as well");
    bench.step(|queue, turn| queue.roll_back_transaction(1, turn)).expect("it exists");
    bench.publish(&[entry("1234567")]);
    assert!(bench.effects.refused.is_empty());
}

#[test]
fn messages_without_a_group_belong_to_the_default_group() {
    let mut settings =
        extended(Extensions { default_group: Some("none".to_owned()), ..Extensions::default() });
    settings.group_header = Some("group".to_owned());
    let mut bench = Bench::new(&settings);
    bench.attach(1, &acking(1)).expect("nobody is there");
    bench.attach(2, &acking(9)).expect("nobody is alone");
    bench.publish_bodies(&["a", "b"]);
    bench.publish(&[NewEntry { message: message("group=none", "c"), ..entry("") }]);
    assert_eq!(bench.deliveries(), [(1, "a".to_owned(), false)]);
    bench.settle(1, "a", Outcome::Accepted);
    let expected = ["b", "c"].map(|body| (2, body.to_owned(), false));
    assert_eq!(bench.deliveries(), expected, "one consumer has all of the group at a time");
}

#[test]
fn a_self_destructing_queue_asks_for_deletion_at_its_limit() {
    let limits =
        Limits { max_messages: Some(1), overflow: Some(Overflow::SelfDestruct), ..Limits::default() };
    let mut bench = Bench::limited(limits);
    bench.publish_bodies(&["a"]);
    assert!(!bench.effects.destroy);
    bench.publish_bodies(&["b"]);
    assert!(bench.effects.destroy && bench.effects.refused.is_empty());
}
