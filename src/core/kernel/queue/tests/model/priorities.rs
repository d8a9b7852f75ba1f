//! A queue with priorities behaves the same with and without pages.

use super::harness::*;
use super::stored::{Stored, entries_in_memory};
use crate::command::NewEntry;
use crate::extensions::Extensions;
use crate::ids::{QueueId, Sequence};
use crate::queue::{Ahead, Cursor, EntryState, Queue};
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits, Order, QueueKind, QueueSettings};
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Op {
    /// This many messages, of which every nth has the highest priority. If n is odd, those in between have other ones.
    Publish(usize, usize),
    /// Settles the newest delivery this many times, so that older ones stay unsettled.
    Settle(usize, Outcome),
    Evict,
    Purge,
    Expire,
    Browse,
    /// Restores the replica as a checkpoint would.
    Restore,
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        8 => (1..300usize, prop_oneof![1..4usize, 20..400usize]).prop_map(|(count, nth)| Op::Publish(count, nth)),
        8 => (1..120usize).prop_map(|count| Op::Settle(count, Outcome::Accepted)),
        2 => Just(Op::Settle(2, Outcome::Nacked)),
        6 => prop_oneof![Just(Op::Evict), Just(Op::Restore), Just(Op::Browse)],
        1 => prop_oneof![Just(Op::Purge), Just(Op::Expire)],
    ]
}

fn settings() -> QueueSettings {
    let extensions = Extensions { centred_levels: true, fairshare: vec![1, 2], ..Extensions::default() };
    QueueSettings {
        kind: QueueKind::Quorum,
        order: Order::Priority { levels: 2 },
        extensions: Some(extensions.into()),
        ..QueueSettings::default()
    }
}

fn with_ten_levels() -> QueueSettings {
    QueueSettings { order: Order::Priority { levels: 10 }, ..QueueSettings::default() }
}

/// Returns the bodies that were delivered.
fn apply(world: &mut Stored, settings: &QueueSettings, op: &Op) -> Vec<String> {
    let (mut delivered, next) = (Vec::new(), world.bench.queue.next_sequence());
    match *op {
        Op::Publish(count, nth) => {
            for number in (next.0 as usize..).take(count) {
                let priority = if number % nth == 0 { 9 } else { (nth % 2 * number / 7 % 5) as u8 };
                world.admit(&mut [NewEntry { priority, ..entry(&number.to_string()) }], Source::Client);
            }
        }
        Op::Settle(count, outcome) => {
            for _ in 0..count {
                delivered.extend(world.bench.bodies());
                let Some((_, body)) = world.bench.held.get(&1).and_then(|held| held.last().cloned()) else {
                    break;
                };
                world.bench.settle(1, &body, outcome);
                world.run();
            }
        }
        Op::Evict => world.evict(),
        Op::Purge => while world.bench.step(|queue, turn| queue.purge(next, turn)).unwrap() > 0 {},
        Op::Expire => {
            world.reconfigure(&Limits { message_ttl: Some(1), ..Limits::default() });
            world.wait(2);
            world.reconfigure(&Limits::default());
        }
        Op::Browse => {
            let slot = world
                .bench
                .attach(2, &ConsumerSettings { browse: true, ..ConsumerSettings::default() })
                .unwrap();
            world.run();
            world.bench.step(|queue, turn| queue.detach(slot, turn)).unwrap();
            delivered = world.bench.bodies();
            delivered.sort();
        }
        Op::Restore => {
            let mut queue = Queue::new(QueueId(7), "q".into(), settings, &Limits::default(), READERS, START);
            queue.set_memory_budget(1);
            world
                .replica
                .contents()
                .stored_pages()
                .for_each(|it| queue.contents_mut().restore_stored_page(it.clone()));
            world.replica.contents().stored_entries().for_each(|it| queue.restore_entry(&it));
            queue.state_mut().restore_next(next);
            world.replica = queue;
        }
    }
    world.run();
    [delivered, world.bench.bodies()].concat()
}

/// The ready entries as an operator sees them.
fn walk(world: &Stored) -> Vec<Sequence> {
    let (mut cursor, mut seen) = (Cursor::START, Vec::new());
    loop {
        match world.bench.queue.look_ahead(cursor, EntryState::Ready, world.bench.now) {
            Ahead::Entries(entries, next) => {
                seen.extend(entries.iter().map(|it| it.cursor.sequence));
                cursor = next;
            }
            Ahead::Page { position, from, last, .. } => {
                let page = world.pages.0[position as usize].iter();
                seen.extend(page.filter(|it| it.priority == from.level).map(|it| it.sequence));
                cursor = Cursor { sequence: last, ..from }.next();
            }
            Ahead::Run(..) | Ahead::End => return seen,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn pages_change_neither_the_order_nor_the_state(
        ops in prop::collection::vec(op(), 1..30),
        is_late: bool,
        is_strict: bool,
        window in prop_oneof![Just(5), Just(60)],
    ) {
        let of_paged = if is_strict { with_ten_levels() } else { settings() };
        // A queue with groups keeps all entries in memory, and no message has this header.
        let of_whole = QueueSettings { group_header: Some("group".into()), ..of_paged.clone() };
        let [mut paged, mut whole] = [&of_paged, &of_whole].map(|settings| {
            let mut world = Stored::new(settings, &Limits::default(), is_late);
            world.bench.attach_with(1, &acking(window), u32::MAX, false).unwrap();
            world
        });
        for op in &ops {
            prop_assert_eq!(apply(&mut paged, &of_paged, op), apply(&mut whole, &of_whole, op));
            prop_assert_eq!(whole.bench.queue.contents().stored_pages().count(), 0);
            prop_assert_eq!(walk(&paged), walk(&whole));
            let hashes = [&paged.bench.queue, &paged.replica].map(Queue::state_hash);
            prop_assert_eq!(hashes, [whole.bench.queue.state_hash(); 2]);
            prop_assert_eq!(paged.bench.queue.counters(), whole.bench.queue.counters());
        }
    }
}

#[test]
fn few_entries_are_in_memory_while_a_long_queue_fills_and_drains() {
    let of_two = [1, 2, 7, 300, 100_000].map(|nth| (settings(), nth));
    for (settings, nth) in of_two.into_iter().chain([7, 301].map(|nth| (with_ten_levels(), nth))) {
        let mut world = Stored::new(&settings, &Limits::default(), true);
        world.bench.queue.set_memory_budget(256 << 10);
        world.replica.set_memory_budget(300 << 10);
        apply(&mut world, &settings, &Op::Publish(10_000, nth));
        world.bench.attach_with(1, &acking(5), u32::MAX, false).unwrap();
        world.run();
        for _ in 0..100 {
            let counts = [&world.bench.queue, &world.replica].map(entries_in_memory);
            assert!(counts.iter().all(|count| *count < 1000), "{counts:?} if every {nth}th is high");
            apply(&mut world, &settings, &Op::Settle(100, Outcome::Accepted));
        }
        assert_eq!(world.bench.queue.depth().messages, 0);
    }
}

#[test]
fn the_oldest_messages_make_room_and_each_level_expires_in_order() {
    let mut world = Stored::new(&settings(), &Limits::default(), true);
    apply(&mut world, &settings(), &Op::Publish(600, 3));
    let limits =
        Limits { dead_letter_exchange: Some(String::new()), max_messages: Some(400), ..Limits::default() };
    world.reconfigure(&limits);
    assert_eq!(std::mem::take(&mut world.dead), Vec::from_iter((1..=200).map(|it| it.to_string())));
    world.reconfigure(&Limits { message_ttl: Some(1), ..limits });
    world.wait(2);
    let (high, low): (Vec<_>, Vec<_>) =
        world.dead.iter().map(|it| it.parse::<u32>().unwrap()).partition(|it| it % 3 == 0);
    assert!(high.is_sorted() && low.is_sorted() && world.dead.len() == 400);
}
