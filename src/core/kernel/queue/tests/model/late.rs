//! The random operations of `anything`, with commands applied late and in batches, and with leadership
//! changes in between.

use super::anything::{Op, World, op, settings};
use super::harness::*;
use crate::command::RecordedCommand;
use crate::ids::{QueueId, Sequence};
use crate::queue::{Queue, Volume};
use proptest::prelude::*;

/// What the log does after an operation.
#[derive(Clone, Copy, Debug)]
enum Then {
    Apply(usize),
    ApplyAll,
    LeadAgain { surviving: usize },
}

fn then() -> impl Strategy<Value = Then> {
    prop_oneof![
        8 => Just(Then::Apply(0)),
        6 => (1..6_usize).prop_map(Then::Apply),
        2 => Just(Then::ApplyAll),
        1 => (0..4_usize).prop_map(|surviving| Then::LeadAgain { surviving }),
    ]
}

/// Users of the earlier leader are gone. Transactions are as the log has them.
fn lead_again(world: &mut World, surviving: usize) {
    world.bench.lead_again(surviving);
    world.consumers.clear();
    world.held.clear();
    world.leaving.clear();
    world.fetching.clear();
    world.reserved.clear();
    world.parts.clear();
    for (transaction, part) in world.bench.queue.state().open_transactions() {
        let accepted = part.accepted.iter().flat_map(|range| range.first.0..=range.last.0);
        world.reserved.insert(transaction, accepted.map(|sequence| (Sequence(sequence), None)).collect());
        let messages = part.entries.iter().map(|entry| entry.view().message);
        let texts = messages.map(|it| (String::from_utf8_lossy(it.head).into_owned(), text_of(&it), 1));
        world.parts.insert(transaction, texts.collect());
    }
    assert!(world.bench.queue.snapshot().entries.iter().all(|entry| entry.redelivered));
}

fn follow(follower: &mut Queue, command: &RecordedCommand) {
    if let RecordedCommand::Enqueue { first, .. } | RecordedCommand::TxCommit { first, .. } = command {
        assert_eq!(*first, follower.next_sequence(), "the leader has foreseen another sequence");
    }
    command.with(|command| follower.apply(command, &[]));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_message_is_consumed_passed_on_or_discarded_once(
        settings in settings(),
        is_late: bool,
        ops in prop::collection::vec((op(), 0..3_usize), 1..60),
    ) {
        let mut world = World::new(&settings);
        if is_late {
            world.bench = Bench::late(&settings);
        }
        for (op, applied) in &ops {
            world.run(op);
            world.note(op);
            if is_late {
                world.bench.apply(*applied);
            }
        }
        world.delete_and_check_account();
    }

    #[test]
    fn the_books_balance_and_a_follower_agrees(
        settings in settings(),
        ops in prop::collection::vec((op(), then()), 1..60),
    ) {
        let mut world = World::new(&settings);
        world.bench = Bench::late(&settings);
        let mut follower = Queue::new(QueueId(7), "q".into(), &settings, &settings.limits, READERS, START);
        for (op, then) in ops.iter().chain([&(Op::Depart, Then::ApplyAll)]) {
            let followed = world.bench.commands().0.len();
            world.run(op);
            world.note(op);
            match *then {
                Then::Apply(most) => world.bench.apply(most),
                Then::ApplyAll => world.bench.apply_all(),
                Then::LeadAgain { surviving } => lead_again(&mut world, surviving),
            }
            world.bench.tick();
            world.note(op);
            let (applied, proposed) = world.bench.commands();
            applied[followed..].iter().for_each(|command| follow(&mut follower, command));
            prop_assert_eq!(follower.state_hash(), world.bench.queue.state_hash());
            if proposed.is_empty() {
                prop_assert_eq!(world.bench.queue.state.proposed_volume(), Volume::default());
                prop_assert_eq!(world.bench.queue.next_sequence(), follower.next_sequence());
                world.check(op);
            }
        }
    }
}
