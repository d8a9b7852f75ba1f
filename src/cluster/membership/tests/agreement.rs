//! Tests of metadata changes, leases and incarnations.

use std::sync::Arc;
use std::time::Duration;

use super::toy::NONSENSE;
use super::world::{World, paused};
use crate::LinkEnd;

#[tokio::test(start_paused = true)]
async fn a_change_is_known_everywhere_without_any_timer() {
    for size in [1, 2, 3, 6] {
        let world = World::founded(size).await;
        for at in 0..size {
            world.change(at, 0).await;
        }
        assert_eq!(world.status(0).nodes.iter().filter(|node| node.voter).count(), size.min(5));
    }
}

#[tokio::test(start_paused = true)]
async fn changes_that_wait_share_an_entry() {
    let world = World::founded(2).await;
    let before = world.status(0).applied;
    (0..500).for_each(|_| world.toy(0).propose("change"));
    world.until(10, |world| world.toy(1).answered() == 500).await;
    assert_eq!((world.status(0).applied, world.status(0).commit_times.count), (before + 1, 500));
}

#[tokio::test(start_paused = true)]
async fn another_node_takes_over_when_the_leader_is_killed() {
    let mut world = World::founded(3).await;
    for _ in 0..3 {
        world.pass(1000).await;
        let (leader, other) = (world.leader(), (world.leader() + 1) % 3);
        world.kill(leader);
        world.change(other, 100).await;
        assert_eq!(world.toy(other).runs.len(), 2);
        world.start(leader);
        world.until(300, World::is_whole).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_of_two_goes_on_alone_and_agrees_on_nothing() {
    for (dead, other) in [(0, 1), (1, 0)] {
        let mut world = World::founded(2).await;
        world.kill(dead);
        world.toy(other).propose("late");
        world.pass(20_000).await;
        let status = world.status(other);
        assert_eq!(
            (status.has_majority, status.known_everywhere, status.pending_changes),
            (false, status.applied, 1)
        );
        assert!(!world.toy(other).is_cut_off());
        assert_eq!(world.toy(other).ends(), [Some(LinkEnd::PeerEnded)]);
        world.start(dead);
        world.until(300, World::is_whole).await;
        assert_eq!((world.toy(dead).changes.len(), world.status(other).run), (1, status.run));
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_cut_costs_the_lease_and_a_long_one_the_run() {
    for (away, other) in [(0, 1), (1, 2), (2, 0)] {
        let world = World::founded(3).await;
        for (millis, same_run) in [(5000, true), (20_000, false)] {
            world.pass(3000).await;
            let run = world.status(away).run;
            world.isolate(away);
            world.change(other, 2800).await;
            assert!(world.toy(away).is_cut_off());
            world.change(other, 0).await;
            world.pass(millis).await;
            world.heal();
            world.until(3000, World::is_whole).await;
            assert_eq!(world.status(away).run == run, same_run);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_hanging_disk_delays_the_others_only_once() {
    for (stuck, other) in [(0, 1), (1, 2), (2, 0)] {
        let world = World::founded(3).await;
        world.network.hanging.lock().insert(stuck);
        for _ in 0..40 {
            world.change(other, 8000).await;
        }
        world.pass(5000).await;
        world.change(other, 0).await;
        world.heal();
        world.until(3000, World::is_whole).await;
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_agree_over_a_slow_network() {
    let world = World::founded(3).await;
    *world.network.delay.lock() = Duration::from_millis(200);
    world.pass(10_000).await;
    for at in 0..3 {
        world.change(at, 5000).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_gets_a_snapshot_and_all_start_from_theirs() {
    let mut world = World::founded(3).await;
    world.kill(2);
    world.toy(0).propose(vec![1; 200_000]);
    for _ in 0..60 {
        world.change(0, 500).await;
    }
    world.until(1000, |world| (0..2).all(|at| world.status(at).log_entries < 30)).await;
    world.start(2);
    world.until(1000, World::is_whole).await;
    assert_eq!(world.toy(2).restores, 1);
    let changes = world.toy(0).changes.clone();
    (0..3).for_each(|at| world.kill(at));
    (0..3).for_each(|at| world.start(at));
    world.until(300, World::is_whole).await;
    assert!((0..3).all(|at| world.toy(at).changes == changes));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_entry_is_fatal() {
    let world = World::founded(1).await;
    world.toy(0).propose(NONSENSE);
    world.until(10, |world| world.fatal.lock().concat().ends_with("of the Raft log: nonsense")).await;
}

#[tokio::test(start_paused = true)]
async fn a_few_long_changes_lead_to_a_snapshot() {
    let mut world = World::new(1);
    world.start_with(0, |options| options.journal = fairlead_consensus::journal_options());
    world.until(300, World::is_whole).await;
    (0..9).for_each(|_| world.toy(0).propose(vec![0; 1 << 20]));
    world.until(10, |world| world.toy(0).answered() == 9).await;
    assert!(world.status(0).applied < 15);
    world.kill(0);
    world.start(0);
    world.until(300, World::is_whole).await;
    assert_eq!(world.toy(0).restores, 1);
}

#[test]
fn a_node_is_freed_with_its_tasks() {
    let world = paused(World::founded(2));
    let (node, store) = (Arc::downgrade(&world.node(0).0), Arc::downgrade(&world.node(0).0.store));
    drop(world);
    assert_eq!((node.strong_count(), store.strong_count()), (0, 0));
}
