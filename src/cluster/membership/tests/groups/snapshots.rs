//! Tests of purging and snapshot transfers.

use std::time::Duration;

use super::{Group, three_replicas};
use crate::tests::world::World;

/// Stops the replica on node 2, and purges entries that it lacks.
async fn leave_behind(world: &World, group: &mut Group, entries: u8, length: usize) {
    group.stop(2);
    for number in 0..entries {
        group.commit(world, 5, vec![number; length]).await;
    }
    group.purge(world, 0).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_engine_purges_and_a_follower_within_the_log_needs_no_snapshot() {
    let (world, mut group) = three_replicas().await;
    group.commit(&world, 5, "first").await;
    group.until(&world, 20, Group::has_converged).await;
    let common = group.applied_index(0).unwrap();
    group.stop(2);
    group.commit(&world, 5, "second").await;
    assert_eq!(group.memory(0).contents.purged, None);
    group.replica(0).purge(common);
    group
        .until(&world, 600, |group| group.memory(0).contents.purged.is_some_and(|id| id.index == common))
        .await;
    group.start(&world, 2);
    group.until(&world, 600, Group::has_converged).await;
    assert_eq!(group.memory(2).installed_snapshots, 0);
}

#[tokio::test(start_paused = true)]
async fn one_snapshot_suffices_while_the_leader_commits_and_purges() {
    let (world, mut group) = three_replicas().await;
    leave_behind(&world, &mut group, 50, 1000).await;
    group.commit(&world, 5, "in the snapshot").await;
    let captured = group.applied_index(0).unwrap();
    group.start(&world, 2);
    group.until(&world, 600, |group| group.host(0).open_transfers() == 1).await;
    group.commit(&world, 5, "after the snapshot").await;
    group.replica(0).purge(captured);
    group.until(&world, 200, Group::has_converged).await;
    assert_eq!((group.applied(2), group.memory(2).installed_snapshots), (52, 1));
    assert!((0..3).all(|at| group.host(at).open_transfers() == 0));
}

#[tokio::test(start_paused = true)]
async fn a_broken_silent_or_hanging_transfer_is_dropped_and_starts_again() {
    let faults: [fn(&World, &Group); 3] = [
        |world, _| world.network.reset.notify_waiters(),
        |world, _| world.isolate(2),
        |_, group| group.memory(2).hangs = true,
    ];
    for (fault, millis) in faults.into_iter().zip([5, 5100, 30_100]) {
        let (world, mut group) = three_replicas().await;
        leave_behind(&world, &mut group, 100, 1000).await;
        group.start(&world, 2);
        group.until(&world, 600, |group| group.host(0).open_transfers() == 1).await;
        fault(&world, &group);
        // The next attempt may follow within milliseconds, so the transfers are counted.
        let ended = |group: &Group| [0, 2].iter().all(|at| group.host(*at).ended_transfers() >= 1);
        group.until(&world, millis, ended).await;
        assert_eq!(group.memory(2).installed_snapshots, 0);
        world.heal();
        group.memory(2).hangs = false;
        group.until(&world, 4000, Group::has_converged).await;
        assert_eq!(group.applied(2), 100);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_transfers_two_snapshots_at_a_time_and_other_groups_go_on() {
    let (world, unaffected) = three_replicas().await;
    let mut groups = Vec::new();
    for number in 1..=4 {
        let mut group = Group::founded(&world, number, 3).await;
        leave_behind(&world, &mut group, 4, 1 << 20).await;
        groups.push(group);
    }
    // Each connection now carries 5 MB/s.
    *world.network.delay.lock() = Duration::from_millis(10);
    groups.iter_mut().for_each(|group| group.start(&world, 2));
    let open = |at| groups.iter().map(|group| group.host(at).open_transfers()).sum::<usize>();
    world.until(1000, |_| open(0) == 2).await;
    unaffected.commit(&world, 30, "entry").await;
    unaffected.until(&world, 30, Group::has_converged).await;
    let have_converged = |_: &World| {
        assert!(open(0) <= 2 && open(2) <= 2);
        groups.iter().all(Group::has_converged)
    };
    world.until(4000, have_converged).await;
}
