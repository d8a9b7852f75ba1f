//! Credit that clients grant and revoke, and messages that go to an alternate exchange.

use crate::ids::Sequence;
use crate::message::DeathReason;
use crate::queue::Allowance;
use crate::queue::tests::model::harness::*;
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, Overflow, QueueSettings};

fn granted(browse: bool) -> ConsumerSettings {
    ConsumerSettings { acknowledge: true, granted: true, browse, ..ConsumerSettings::default() }
}

fn grant(bench: &mut Bench, consumer: u32, messages: Option<u32>, bytes: Option<u64>) {
    let slot = bench.slots[&consumer];
    bench.step(|queue, turn| queue.give_credit(slot, (messages, bytes), turn)).expect("the queue exists");
}

#[test]
fn nothing_is_delivered_before_both_credits_are_granted() {
    for browse in [false, true] {
        let mut bench = Bench::plain();
        bench.attach(1, &granted(browse)).expect("nobody is alone");
        bench.publish_bodies(&["a", "b", "c"]);
        assert_eq!(bench.bodies(), [""; 0]);
        grant(&mut bench, 1, Some(2), Some(0));
        assert_eq!(bench.bodies(), [""; 0], "no bytes yet");
        grant(&mut bench, 1, Some(0), None);
        assert_eq!(bench.bodies(), ["a", "b"]);
        bench.settle(1, "a", Outcome::Accepted);
        assert_eq!(bench.bodies(), [""; 0], "settling gives nothing back");
        grant(&mut bench, 1, None, Some(0));
        assert_eq!(bench.bodies(), ["c"], "and bytes without bound stay so");
    }
}

#[test]
fn a_message_is_delivered_only_with_enough_byte_credit() {
    for browse in [false, true] {
        let mut bench = Bench::plain();
        bench.attach(1, &granted(browse)).expect("nobody is alone");
        // Each message has ten bytes, and no head.
        bench.publish_bodies(&["aaaaaaaaaa", "bbbbbbbbbb", "cccccccccc"]);
        grant(&mut bench, 1, None, Some(19));
        assert_eq!(bench.bodies(), ["aaaaaaaaaa"]);
        bench.attach(2, &acking(if browse { 3 } else { 2 })).expect("nobody is alone");
        let others = if browse {
            vec!["aaaaaaaaaa", "bbbbbbbbbb", "cccccccccc"]
        } else {
            vec!["bbbbbbbbbb", "cccccccccc"]
        };
        assert_eq!(bench.bodies(), others, "who is starved is in nobody's way");
        // The other consumer has taken the rest. Only this message is left, which takes one byte.
        grant(&mut bench, 1, Some(0), Some(0));
        bench.publish_bodies(&["d"]);
        let seen: Vec<u32> = bench.deliveries().into_iter().map(|(consumer, ..)| consumer).collect();
        assert!(seen.contains(&1), "nine bytes are left: {seen:?}");
    }
}

#[test]
fn without_its_credit_a_consumer_gets_nothing() {
    let mut bench = Bench::plain();
    let slot = bench.attach(1, &granted(false)).expect("nobody is alone");
    grant(&mut bench, 1, None, None);
    bench.publish_bodies(&["a"]);
    assert_eq!(bench.bodies(), ["a"]);
    bench.step(|queue, _| queue.take_credit(slot)).expect("the queue exists");
    bench.publish_bodies(&["b", "c"]);
    assert_eq!(bench.bodies(), [""; 0]);
    grant(&mut bench, 1, Some(1), None);
    assert_eq!(bench.bodies(), ["b"]);
}

#[test]
fn a_session_window_that_is_full_costs_no_credit() {
    let mut bench = Bench::plain();
    bench.windows.0.insert(crate::ids::SessionId(1), 0);
    bench.attach_with(1, &granted(false), 1 << 20, true).expect("nobody is alone");
    bench.publish_bodies(&["aaaaaaaaaa"]);
    grant(&mut bench, 1, Some(1), Some(10));
    assert_eq!(bench.bodies(), [""; 0]);
    bench.windows.0.insert(crate::ids::SessionId(1), 1);
    let (connection, session) = (crate::ids::ConnectionId(1), crate::ids::SessionId(1));
    bench.step(|queue, turn| queue.window_opened(connection, session, turn)).expect("the queue exists");
    assert_eq!(bench.bodies(), ["aaaaaaaaaa"]);
}

fn with_alternate(limits: Limits) -> QueueSettings {
    QueueSettings { alternate: Some("alt".to_owned()), limits, ..QueueSettings::default() }
}

fn alternates(bench: &mut Bench) -> Vec<Option<String>> {
    let to = |letter: &crate::queue::DeadLetter| letter.alternate.as_deref().map(str::to_owned);
    bench.letters.iter().map(to).collect()
}

#[test]
fn rejected_and_displaced_messages_go_to_the_alternate_exchange_unchanged() {
    let ring = Limits { max_messages: Some(1), overflow: Some(Overflow::DropHead), ..Limits::default() };
    let mut bench = Bench::new(&with_alternate(ring));
    bench.publish_bodies(&["a", "b"]);
    assert_eq!(alternates(&mut bench), [Some("alt".to_owned())]);
    let added = bench.letters[0].message.overlay.clone().unwrap_or_default();
    assert!(added.deaths.is_empty() && added.headers.is_empty(), "nothing of it is told");
    assert_eq!(bench.dead_letters()[0].1, DeathReason::Displaced);
    bench.attach(1, &acking(9)).expect("nobody is alone");
    assert_eq!(bench.bodies(), ["b"]);
    bench.settle(1, "b", Outcome::Rejected);
    assert_eq!(alternates(&mut bench), [Some("alt".to_owned())]);
}

#[test]
fn a_deleted_queue_sends_its_messages_to_its_alternate_exchange() {
    let mut bench = Bench::new(&with_alternate(Limits::default()));
    bench.attach(1, &acking(1)).expect("nobody is alone");
    bench.publish_bodies(&["held", "ready"]);
    assert_eq!(bench.bodies(), ["held"]);
    bench.step(|queue, turn| queue.delete(false, false, turn)).expect("it exists");
    let bodies: Vec<String> = bench.dead_letters().into_iter().map(|(body, ..)| body).collect();
    assert_eq!(bodies, ["held", "ready"]);
}

#[test]
fn a_dead_letter_exchange_comes_before_the_alternate() {
    let limits = Limits { dead_letter_exchange: Some("dlx".to_owned()), ..Limits::default() };
    let mut bench = Bench::new(&with_alternate(limits));
    bench.attach(1, &acking(1)).expect("nobody is alone");
    bench.publish_bodies(&["a"]);
    bench.deliveries();
    bench.settle(1, "a", Outcome::Rejected);
    assert_eq!(alternates(&mut bench), [None]);
    assert_eq!(&*bench.letters[0].message.exchange, "dlx");
}

fn flush(bench: &mut Bench) -> bool {
    let slot = bench.slots[&1];
    bench.step(|queue, turn| queue.flush(slot, turn)).expect("the queue exists")
}

#[test]
fn a_flush_waits_for_the_store_and_for_room_and_then_takes_the_credit() {
    for browse in [false, true] {
        let mut bench = Bench::plain();
        bench.publish_bodies(&["a", "b", "c", "d"]);
        page_out(&mut bench.queue, &[(Sequence(2), 50)]);
        // The outbox has room for two messages.
        bench.attach_with(1, &granted(browse), 100, false).expect("nobody is alone");
        grant(&mut bench, 1, Some(9), None);
        assert_eq!(bench.bodies(), ["a"]);
        assert!(!flush(&mut bench), "one is on its way from the store");
        let loaded = [(Sequence(2), message("", "b"))];
        bench.step(|queue, turn| queue.loaded(&loaded, turn)).expect("the queue exists");
        assert_eq!(bench.bodies(), ["b"]);
        assert!(bench.effects.flushed.is_empty(), "there is no room for the others");
        let slot = bench.slots[&1];
        bench.step(|queue, turn| queue.grant(slot, 0, 1 << 20, turn)).expect("the queue exists");
        assert_eq!(bench.bodies(), ["c", "d"]);
        assert_eq!(bench.effects.flushed.len(), 1, "told once");
        bench.effects.flushed.clear();
        bench.publish_bodies(&["e"]);
        assert_eq!(bench.bodies(), [""; 0], "what was left of its credit has gone");
        grant(&mut bench, 1, Some(1), None);
        assert_eq!(bench.bodies(), ["e"]);
        assert!(flush(&mut bench) && bench.effects.flushed.is_empty(), "there is nothing to wait for");
    }
}

#[test]
fn a_flush_waits_only_for_the_memory_that_its_own_browser_needs() {
    let mut bench = Bench::plain();
    bench.publish_bodies(&["sixteen bytes ok"]);
    bench.attach(1, &granted(true)).expect("nobody is alone");
    grant(&mut bench, 1, None, None);
    assert_eq!(bench.bodies().len(), 1);
    bench.effects.allowance = Allowance { large_above: 8, large_bytes: 0, ..Allowance::default() };
    let waiting = bench.attach(2, &granted(true)).expect("nobody is alone");
    grant(&mut bench, 2, None, None);
    assert!(!bench.step(|queue, turn| queue.flush(waiting, turn)).expect("the queue exists"));
    assert!(flush(&mut bench));
}

#[test]
fn browsers_take_turns_while_memory_is_short() {
    let mut bench = Bench::plain();
    let allow = |large_bytes| Allowance { large_above: 8, large_bytes, ..Allowance::default() };
    bench.publish_bodies(&["the first of three", "the second of three", "the third of three"]);
    bench.effects.allowance = allow(0);
    for consumer in [1, 2] {
        bench.attach(consumer, &granted(true)).expect("nobody is alone");
        grant(&mut bench, consumer, None, None);
    }
    for expected in ["the first of three", "the first of three", "the second of three"] {
        bench.effects.allowance = allow(1);
        bench.tick();
        assert_eq!(bench.bodies(), [expected]);
    }
}

#[test]
fn a_flush_ends_with_its_credit_and_with_its_queue() {
    let mut bench = Bench::plain();
    bench.publish_bodies(&["a", "b"]);
    page_out(&mut bench.queue, &[(Sequence(1), 50)]);
    bench.attach(1, &granted(false)).expect("nobody is alone");
    grant(&mut bench, 1, Some(1), None);
    assert!(!flush(&mut bench));
    let loaded = [(Sequence(1), message("", "a"))];
    bench.step(|queue, turn| queue.loaded(&loaded, turn)).expect("the queue exists");
    assert_eq!((bench.bodies(), bench.effects.flushed.len()), (vec!["a".to_owned()], 1));
    bench.effects.flushed.clear();
    page_out(&mut bench.queue, &[(Sequence(2), 51)]);
    grant(&mut bench, 1, Some(1), None);
    assert!(!flush(&mut bench));
    bench.step(|queue, turn| queue.delete(false, false, turn)).expect("nothing is against it");
    assert_eq!((bench.effects.flushed.len(), bench.effects.cancelled.len()), (1, 1));
}
