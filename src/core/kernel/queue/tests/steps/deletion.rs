//! A deleted queue sends its messages to its alternate exchange.

use crate::command::RecordedCommand;
use crate::ids::{Sequence, Time};
use crate::message::DeathReason;
use crate::queue::tests::model::harness::*;
use crate::queue::{QueueError, QueueGone};
use crate::session::Outcome;
use crate::settings::{Order, QueueSettings};

fn with_heir(settings: QueueSettings) -> Bench {
    Bench::new(&QueueSettings { alternate: Some("heir".to_owned()), ..settings })
}

fn delete(bench: &mut Bench) {
    bench.step(|queue, turn| queue.delete(false, false, turn)).expect("nothing is against it");
}

/// The messages that have left since the last call. Their target queues have them now.
fn depart(bench: &mut Bench) -> Vec<String> {
    let (bodies, sequences): (Vec<_>, Vec<_>) =
        bench.dead_letters().into_iter().map(|(body, _, sequence)| (body, sequence)).unzip();
    let sequences: Vec<Sequence> = sequences.into_iter().flatten().collect();
    bench.depart(&sequences);
    bodies
}

#[test]
fn held_messages_of_a_deleted_queue_leave_in_order_and_the_deletion_is_logged_last() {
    let mut bench = with_heir(QueueSettings::default());
    bench.publish_bodies(&["a", "b", "c", "d"]);
    bench.attach(1, &acking(2)).expect("nobody is there");
    assert_eq!(bench.bodies(), ["a", "b"]);
    bench.settle(1, "a", Outcome::Accepted);
    assert_eq!(bench.bodies(), ["c"]);
    delete(&mut bench);
    assert!(bench.queue.is_emptying() && !bench.queue.is_gone());
    assert_eq!(bench.effects.cancelled.len(), 1);
    assert_eq!(
        bench.step(|queue, turn| queue.admit(&mut [entry("late")], Source::Client, turn)),
        Err(QueueGone)
    );
    let again = bench.step(|queue, turn| queue.delete(false, false, turn));
    assert_eq!(again, Err(QueueError::QueueGone(QueueGone)));
    let held = bench.held[&1][0].0;
    let settled = bench.step(|queue, turn| queue.settle(&[(held, None)], Outcome::Accepted, turn));
    assert_eq!(settled, Err(QueueGone), "it is nobody's any more");
    assert!(!bench.log.commands.contains(&RecordedCommand::Delete) && !bench.effects.emptied);
    assert_eq!(depart(&mut bench), ["b", "c", "d"]);
    assert!(bench.queue.is_gone() && bench.effects.emptied);
    assert_eq!(bench.log.commands.last(), Some(&RecordedCommand::Delete));
}

#[test]
fn a_long_deleted_queue_is_emptied_in_steps_and_stored_messages_are_fetched() {
    let mut bench = with_heir(QueueSettings::default());
    let bodies: Vec<String> = (0..3000).map(|n| n.to_string()).collect();
    bench.publish_bodies(&bodies.iter().map(String::as_str).collect::<Vec<_>>());
    page_out(&mut bench.queue, &[(Sequence(2000), 77)]);
    delete(&mut bench);
    let mut left = Vec::new();
    while !bench.queue.is_gone() {
        let some = depart(&mut bench);
        assert!(some.len() <= 1024, "{} in one step", some.len());
        if some.is_empty() {
            assert_eq!((left.len(), bench.effects.fetches[0].position), (1999, 77));
            let loaded = [(Sequence(2000), message("", "1999"))];
            bench.step(|queue, turn| queue.loaded(&loaded, turn)).expect("it waits for it");
        }
        left.extend(some);
    }
    assert_eq!(left, bodies);
}

#[test]
fn expired_and_replaced_messages_do_not_go_to_the_alternate_exchange() {
    let mut bench = with_heir(QueueSettings::default());
    let late = |body| crate::command::NewEntry { expires: Time(START.0 + 5), ..entry(body) };
    let mut entries = vec![late("expired"); 2000];
    entries.push(entry("stays"));
    bench.publish(&entries);
    bench.now = Time(START.0 + 6);
    delete(&mut bench);
    while bench.effects.more {
        bench.effects.more = false;
        bench.tick();
    }
    assert_eq!(depart(&mut bench), ["stays"]);
    assert!(bench.queue.is_gone());

    let order = Order::LastValue { key: "k".to_owned() };
    let mut bench = with_heir(QueueSettings { order, ..QueueSettings::default() });
    let keyed = |body| crate::command::NewEntry { message: message("k=1", body), ..entry(body) };
    bench.publish(&[keyed("old")]);
    bench.attach(1, &acking(1)).expect("nobody is there");
    assert_eq!(bench.bodies(), ["old"]);
    bench.publish(&[keyed("new")]);
    delete(&mut bench);
    assert_eq!(depart(&mut bench), ["new"]);
    assert!(bench.queue.is_gone());
}

#[test]
fn a_deletion_waits_for_transactions_and_includes_their_messages() {
    let mut bench = with_heir(QueueSettings::default());
    for transaction in [1, 2] {
        bench
            .step(|queue, turn| {
                queue.prepare_transaction(
                    transaction,
                    (&mut [entry("of it")], Source::Client),
                    Vec::new(),
                    turn,
                )
            })
            .expect("there is room");
    }
    delete(&mut bench);
    assert!(bench.queue.is_emptying(), "they may commit");
    bench.step(|queue, turn| queue.commit_transaction(1, false, turn)).expect("it waits");
    assert_eq!(depart(&mut bench), ["of it"]);
    bench.step(|queue, turn| queue.roll_back_transaction(2, turn)).expect("it waits");
    assert!(bench.queue.is_gone());
}

#[test]
fn messages_of_a_deleted_queue_keep_their_expiry() {
    let mut bench = with_heir(QueueSettings::default());
    let expires = Time(START.0 + 1000);
    bench.publish(&[crate::command::NewEntry { expires, ..entry("a") }]);
    delete(&mut bench);
    let letter = &bench.letters[0];
    assert_eq!((letter.alternate.as_deref(), letter.expires), (Some("heir"), expires));
    assert_eq!((letter.reason(), &*letter.message.exchange), (DeathReason::Rejected, "from"));
}

#[test]
fn entries_of_a_prepared_transaction_wait_for_its_end() {
    for commit in [false, true] {
        let mut bench = with_heir(QueueSettings::default());
        bench.publish_bodies(&["a", "b"]);
        let (a, ..) = bench.get(true).expect("it is there");
        let settlements = vec![(Outcome::Accepted, vec![(a, None)])];
        bench
            .step(|queue, turn| queue.prepare_transaction(1, (&mut [], Source::Client), settlements, turn))
            .expect("there is room");
        delete(&mut bench);
        assert_eq!(depart(&mut bench), ["b"]);
        assert!(bench.queue.is_emptying(), "the other may be settled yet");
        let ended = bench.step(|queue, turn| match commit {
            true => queue.commit_transaction(1, false, turn),
            false => queue.undo_transaction(1, Outcome::Released { delivered: true }, turn),
        });
        assert_eq!(ended, Ok(()));
        assert_eq!(bench.queue.is_gone(), commit, "nothing is left then");
        if !commit {
            assert_eq!(depart(&mut bench), ["a"]);
            assert!(bench.queue.is_gone());
        }
    }
}
