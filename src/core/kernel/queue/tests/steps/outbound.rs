//! The lanes of the outbound list, and the marks by which its letters outlive a process.

use crate::delivery::Outcome;
use crate::ids::QueueId;
use crate::message::{DeathReason, Message};
use crate::queue::entries::entry::add_failures;
use crate::queue::tests::model::harness::{Bench, acking, text_of};
use crate::queue::{
    BatchReport, Cause, DeadLetter, DiscardReason, Lane, LetterAnswer, LetterAttempt, LetterBatch,
};
use crate::settings::Limits;

const AWAY: Lane = Lane::Place(1);

/// A queue whose consumer has rejected these messages.
fn rejected(bodies: &[&str]) -> Bench {
    let mut bench =
        Bench::limited(Limits { dead_letter_exchange: Some("dead".to_owned()), ..Limits::default() });
    bench.takes_letters = false;
    bench.attach(1, &acking(100)).expect("it attaches");
    reject(&mut bench, bodies);
    bench
}

fn reject(bench: &mut Bench, bodies: &[&str]) {
    bench.publish_bodies(bodies);
    bench.deliveries();
    bodies.iter().for_each(|body| bench.settle(1, body, Outcome::Rejected));
}

/// Waits for the next batch.
fn take(bench: &mut Bench) -> LetterBatch {
    bench.now = bench.now.max(bench.queue.letters_due().expect("letters wait"));
    bench.step(|queue, turn| queue.take_letters(100, turn)).expect("their messages are in memory")
}

/// Attempts the next batch, and returns its lane and its bodies.
fn attempt(bench: &mut Bench, result: impl Fn(&DeadLetter) -> LetterAttempt) -> (Lane, Vec<String>) {
    let LetterBatch { lane, letters, .. } = take(bench);
    let attempts = letters.iter().map(|it| LetterAttempt { id: it.id, ..result(it) }).collect();
    let report = BatchReport { attempts, ..BatchReport::default() };
    bench.step(|queue, turn| queue.end_attempts(lane, report, turn));
    (lane, letters.iter().map(|it| text_of(&Message::view(&it.message))).collect())
}

fn waits_in(lane: Lane) -> impl Fn(&DeadLetter) -> LetterAttempt {
    move |_| LetterAttempt { lanes: vec![lane], ..LetterAttempt::default() }
}

fn arrives(_: &DeadLetter) -> LetterAttempt {
    LetterAttempt { reached: vec![QueueId(2)], ..LetterAttempt::default() }
}

fn texts(lane: Lane, bodies: &[&str]) -> (Lane, Vec<String>) {
    (lane, bodies.iter().map(ToString::to_string).collect())
}

#[test]
fn an_unavailable_place_holds_up_no_other_letters_and_gets_its_own_in_order() {
    let mut bench = rejected(&["a", "b", "c"]);
    attempt(&mut bench, waits_in(AWAY));
    reject(&mut bench, &["for another place"]);
    assert_eq!(attempt(&mut bench, arrives), texts(Lane::New, &["for another place"]));
    assert_eq!(bench.queue.leaving().messages, 3);

    assert_eq!(attempt(&mut bench, waits_in(AWAY)), texts(AWAY, &["a"]), "one letter tries the place");
    assert_eq!(attempt(&mut bench, arrives), texts(AWAY, &["a"]));
    assert_eq!(attempt(&mut bench, arrives), texts(AWAY, &["b", "c"]));
    assert_eq!((bench.queue.depth().messages, bench.queue.letters_memory()), (0, 0));
}

#[test]
fn a_letter_that_returns_from_its_flight_precedes_later_ones_and_skips_the_targets_that_have_it() {
    let mut bench = rejected(&["early"]);
    let id = take(&mut bench).letters[0].id;
    let sent =
        LetterAttempt { id, reached: vec![QueueId(2), QueueId(3)], flights: 1, ..LetterAttempt::default() };
    let report = BatchReport { attempts: vec![sent], ..BatchReport::default() };
    bench.step(|queue, turn| queue.end_attempts(Lane::New, report, turn));
    reject(&mut bench, &["late"]);
    attempt(&mut bench, waits_in(AWAY));

    bench
        .step(|queue, turn| queue.letters_answered([(id, &[QueueId(3)][..], LetterAnswer::Unsent(1))], turn));

    let letter = take(&mut bench).letters.remove(0);
    assert_eq!((letter.id, letter.reached), (id, vec![QueueId(2)]));
}

#[test]
fn a_rejected_message_that_waits_is_a_dead_letter_for_the_next_leader_too() {
    let mut bench = rejected(&["poison"]);
    attempt(&mut bench, waits_in(Lane::Refused));

    bench.lead_again(0);

    assert_eq!(bench.queue.ready().messages, 0);
    assert_eq!(take(&mut bench).letters[0].cause, Cause::Death(DeathReason::Rejected));
}

#[test]
fn failed_deliveries_never_become_a_mark() {
    assert_eq!([65_529, 65_530, u16::MAX].map(|count| add_failures(count, 1)), [65_530, 65_530, u16::MAX]);
}

#[test]
fn a_purge_drops_the_letters_that_wait_and_spares_those_that_are_about_to_be_sent() {
    let mut bench = rejected(&["waits"]);
    attempt(&mut bench, waits_in(AWAY));
    reject(&mut bench, &["new"]);

    let before = bench.queue.next_sequence();
    assert_eq!(bench.step(|queue, turn| queue.purge(before, turn)), Ok(1));

    assert_eq!(attempt(&mut bench, arrives), texts(Lane::New, &["new"]));
    assert_eq!(bench.queue.letters_due(), None);
}

#[test]
fn a_deleted_queue_drops_its_other_messages_and_ends_with_its_last_letter() {
    let mut bench = rejected(&["last"]);
    attempt(&mut bench, waits_in(AWAY));
    bench.publish_bodies(&["delivered"]);

    bench.step(|queue, turn| queue.delete(false, false, turn)).expect("it exists");

    assert!(bench.queue.is_emptying());
    assert_eq!(bench.effects.discarded, [(DiscardReason::QueueDeleted, 1)]);
    assert_eq!(attempt(&mut bench, arrives), texts(AWAY, &["last"]));
    assert!(bench.queue.is_gone() && bench.effects.emptied);
}

#[test]
fn messages_expire_only_as_far_as_the_list_may_grow() {
    let limits =
        Limits { dead_letter_exchange: Some("dead".to_owned()), message_ttl: Some(0), ..Limits::default() };
    let mut bench = Bench::limited(limits);
    (bench.takes_letters, bench.effects.allowance.max_letters) = (false, 2);
    bench.publish_bodies(&["a", "b", "c"]);
    assert_eq!(attempt(&mut bench, waits_in(Lane::Refused)), texts(Lane::New, &["a", "b"]));
    assert_eq!((bench.queue.ready().messages, bench.effects.deadline), (1, None));

    attempt(&mut bench, arrives);

    assert_eq!(attempt(&mut bench, arrives), texts(Lane::New, &["c"]));
}
