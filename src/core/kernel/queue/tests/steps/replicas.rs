//! Queues whose commands are applied later, or were decided by another replica.

use crate::command::{Attempt, Command, NewEntry, SequenceRange, Settled};
use crate::extensions::Extensions;
use crate::ids::Sequence;
use crate::queue::tests::model::harness::*;
use crate::queue::{PagePlace, SavedEntry, SavedMessage};
use crate::session::Outcome;
use crate::settings::{Limits, Order, Overflow, QueueSettings};
use proptest::prelude::*;
use std::sync::Arc;

fn with_room_for_ten_bytes() -> Bench {
    let limits = Limits { max_bytes: Some(10), overflow: Some(Overflow::Reject), ..Limits::default() };
    Bench::late(&QueueSettings { limits, ..QueueSettings::default() })
}

#[test]
fn proposed_bytes_take_room_until_the_leader_resigns() {
    let mut bench = with_room_for_ten_bytes();
    bench.publish_bodies(&["123456"]);
    bench.publish_bodies(&["7890", "x"]);
    assert_eq!(bench.effects.refused, [1]);
    bench.lead_again(1);
    bench.publish_bodies(&["78", "90", "x"]);
    assert_eq!(bench.effects.refused, [2]);
}

#[test]
fn a_transaction_takes_its_room_once_however_far_it_is_applied() {
    for applied in 0..3 {
        let mut bench = with_room_for_ten_bytes();
        let entries = &mut [entry("123456")];
        bench
            .step(|queue, turn| queue.prepare_transaction(1, (entries, Source::Client), Vec::new(), turn))
            .expect("it fits");
        bench.step(|queue, turn| queue.commit_transaction(1, false, turn)).expect("it exists");
        bench.apply(applied);
        bench.publish_bodies(&["7890", "x"]);
        assert_eq!(bench.effects.refused, [1]);
        bench.apply_all();
        let counted = bench.queue.seldom_counters().expect("there was a transaction").transacted_in;
        assert_eq!((counted.messages, counted.bytes), (1, 6));
    }
}

#[test]
fn no_message_overtakes_a_requeue_that_is_not_applied() {
    let mut bench = Bench::late(&QueueSettings::default());
    bench.publish_bodies(&["a", "b"]);
    bench.attach(1, &acking(1)).expect("it exists");
    bench.apply_all();
    assert_eq!(bench.bodies(), ["a"]);
    bench.settle(1, "a", Outcome::Returned);
    assert_eq!(bench.bodies(), [""; 0]);
    bench.apply_all();
    assert_eq!(bench.bodies(), ["a"]);
}

#[test]
fn a_deletion_that_is_never_applied_leaves_the_queue_usable() {
    let mut bench = Bench::late(&QueueSettings::default());
    bench.publish_bodies(&["a"]);
    assert!(bench.step(|queue, turn| queue.delete(false, true, turn)).is_err());
    assert_eq!(bench.step(|queue, turn| queue.delete(false, false, turn)), Ok(1));
    bench.lead_again(1);
    assert_eq!(bench.get(true), Some((Sequence(1), "a".to_owned(), true, 0)));
}

#[test]
fn a_deleted_queue_hands_on_what_is_proposed_but_not_what_is_settled() {
    let mut bench =
        Bench::late(&QueueSettings { alternate: Some("other".into()), ..QueueSettings::default() });
    bench.publish_bodies(&["settled"]);
    bench.apply_all();
    bench.get(false);
    bench.publish_bodies(&["proposed"]);
    bench.step(|queue, turn| queue.delete(false, false, turn)).expect("it exists");
    bench.apply(1);
    bench.tick();
    bench.apply_all();
    let letters: Vec<_> = bench.dead_letters().into_iter().map(|(body, _, _)| body).collect();
    assert_eq!(letters, ["proposed"]);
}

#[test]
fn limits_can_be_changed_back_before_the_change_is_applied() {
    let mut bench = with_room_for_ten_bytes();
    let before = bench.queue.limits().clone();
    for limits in [&Limits::default(), &before] {
        bench.step(|queue, turn| queue.reconfigure(limits, turn)).expect("it exists");
    }
    bench.apply_all();
    assert_eq!(*bench.queue.limits(), before);
}

#[test]
fn a_value_that_was_replaced_on_its_way_back_is_dropped() {
    for resigns in [false, true] {
        let order = Order::LastValue { key: "key".to_owned() };
        let mut bench = Bench::late(&QueueSettings { order, ..QueueSettings::default() });
        let value = |body| [NewEntry { message: message("key=1", body), ..entry("") }];
        bench.publish(&value("old"));
        bench.apply_all();
        bench.get(true);
        bench.publish(&value("new"));
        bench
            .step(|queue, turn| queue.settle(&[(Sequence(1), None)], Outcome::Returned, turn))
            .expect("it exists");
        bench.apply(1);
        bench.tick();
        if resigns {
            bench.lead_again(0);
        }
        bench.apply_all();
        assert_eq!(bench.get(true), Some((Sequence(2), "new".to_owned(), resigns, 0)));
    }
}

#[test]
fn the_state_hash_has_lengths_of_bodies_but_not_counted_sizes() {
    let hash = |whole_sizes, length| {
        let extensions = Some(Arc::new(Extensions { whole_sizes, ..Extensions::default() }));
        let settings = QueueSettings { extensions, ..QueueSettings::default() };
        let (mut source, mut copy) = (Bench::new(&settings), Bench::new(&settings));
        source.publish_bodies(&["a"]);
        let saved = source.queue.snapshot().entries.remove(0);
        copy.queue.restore_entry(&SavedEntry { message: SavedMessage::Stored { length }, ..saved });
        copy.queue.state_hash()
    };
    assert_eq!(hash(true, 30), hash(true, 31));
    assert_ne!(hash(false, 30), hash(false, 31));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn a_follower_with_pages_agrees_with_one_without(
        steps in prop::collection::vec((0..6_u8, 1..200_u64, 0..40_u64), 1..20),
    ) {
        let (mut plain, mut paged) = (Bench::plain().queue, Bench::plain().queue);
        paged.set_memory_budget(0);
        let mut pages: Vec<Vec<SavedEntry>> = Vec::new();
        let entries = &[entry("a"); 40];
        for (kind, from, length) in [(0, 1, 0); 4].into_iter().chain(steps) {
            let ids = &[SequenceRange { first: Sequence(from), last: Sequence(from + length) }];
            let first = plain.next_sequence();
            let command = match kind {
                0 => Command::Enqueue { first, entries },
                1 => Command::Settle { ids, outcome: Settled::Accepted },
                2 => Command::Requeue { ids, attempt: Attempt::Open },
                3 => Command::TxPart { transaction: 1, entries: &[], accepted: ids },
                4 => Command::TxCommit { transaction: 1, first },
                _ => Command::Suspect { below: Sequence(from) },
            };
            plain.apply(&command, &[]);
            let loaded = paged.paging().load_pages_for(&command, |page| pages.get(page as usize).cloned().ok_or(page));
            prop_assert_eq!(loaded, Ok(()));
            paged.apply(&command, &[1; 40]);
            while let Some(page) = paged.paging().page_to_make() {
                paged.paging().page_made(&page, PagePlace { page: pages.len() as u64, ..PagePlace::default() });
                pages.push(page);
            }
            prop_assert_eq!((paged.ready(), paged.state_hash()), (plain.ready(), plain.state_hash()));
        }
        prop_assert!(!pages.is_empty());
    }
}

#[test]
fn without_marks_a_message_whose_dead_letter_has_not_left_is_flagged_for_the_next_leader() {
    let limits =
        Limits { max_messages: Some(1), dead_letter_exchange: Some("dead".into()), ..Limits::default() };
    let mut bench = Bench::late(&QueueSettings { limits, ..QueueSettings::default() });
    (bench.log.is_handed_over, bench.effects.allowance.marks_letters) = (true, false);
    bench.publish_bodies(&["displaced", "kept"]);
    bench.apply_all();
    assert_eq!(bench.get(false).map(|it| (it.1, it.2)), Some(("kept".to_owned(), false)));
    bench.apply_all();

    bench.queue.resign();
    bench.step(|queue, turn| queue.take_over(Sequence(0), turn)).expect("the queue exists");
    assert_eq!(bench.get(false).map(|it| (it.1, it.2)), Some(("displaced".to_owned(), true)));
}
