//! Tests of the log's replication under a stable leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::host::UNKNOWN_COMMAND;
use super::{Group, id, three_replicas};
use crate::replication::ReplicaOptions;
use crate::tests::world::World;

#[tokio::test(start_paused = true)]
async fn entries_are_applied_everywhere_in_the_order_of_their_proposals() {
    let (world, group) = three_replicas().await;
    let entries: Vec<Bytes> = (0..500).map(|number| vec![number as u8; number * 37].into()).collect();
    entries.iter().for_each(|data| group.replica(0).propose(data.clone()));
    group.until(&world, 50, |group| (0..3).all(|at| group.applied(at) == 500)).await;
    assert!((0..3).all(|at| group.memory(at).contents.state == entries));
    let last = group.applied_index(0).unwrap();
    assert_eq!(group.replica(0).matched(), (0..3).map(|at| (id(at), last)).collect());
    assert!(group.replica(1).matched().is_empty());
    assert_eq!(group.memory(0).failed_proposals, 0);
}

#[tokio::test(start_paused = true)]
async fn a_follower_learns_of_a_commit_without_a_further_entry() {
    let (world, group) = three_replicas().await;
    group.commit(&world, 3, "entry").await;
    group.until(&world, 10, Group::has_converged).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_refuses_proposals() {
    let (world, group) = three_replicas().await;
    group.replica(1).propose("entry".into());
    group.until(&world, 5, |group| group.memory(1).failed_proposals == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_single_replica_leads_alone_and_again_after_a_restart() {
    let mut world = World::founded(1).await;
    let mut group = Group::founded(&world, 0, 1).await;
    group.commit(&world, 3, "first").await;
    group.kill(&mut world, 0);
    group.restart(&mut world, 0);
    group.until(&world, 50, Group::has_converged).await;
    world.pass(5000).await;
    group.commit(&world, 3, "second").await;
    assert_eq!(group.memory(0).contents.state, ["first", "second"]);
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_takes_seconds_to_send_and_to_store_keeps_the_leader() {
    let (world, group) = three_replicas().await;
    let view = group.memory(0).view.clone();
    let is_undisturbed = |group: &Group| (0..3).for_each(|at| assert_eq!(group.memory(at).view, view));
    // The network now carries 1 MB/s.
    *world.network.delay.lock() = Duration::from_millis(50);
    (1..3).for_each(|at| group.memory(at).hangs = true);
    group.replica(0).propose(vec![7; 8 << 20].into());
    let end = tokio::time::Instant::now() + Duration::from_secs(15);
    let has_ended = |group: &Group| {
        is_undisturbed(group);
        tokio::time::Instant::now() >= end
    };
    group.until(&world, 15_100, has_ended).await;
    assert_eq!(group.applied(0), 0);
    (1..3).for_each(|at| group.memory(at).hangs = false);
    group.until(&world, 500, |group| (0..3).all(|at| group.applied(at) == 1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_hanging_follower_gets_one_window_and_delays_neither_its_group_nor_another() {
    let (world, group) = three_replicas().await;
    let other = Group::founded(&world, 1, 3).await;
    let (before, megabyte) = (group.memory(2).contents.log.len(), Bytes::from(vec![7; 1 << 20]));
    group.memory(2).hangs = true;
    for count in 1..=20 {
        group.replica(0).propose(megabyte.clone());
        group.until(&world, 5, |group| group.applied(0) == count).await;
    }
    // Each new connection sends the same entries again.
    for _ in 0..3 {
        world.network.reset.notify_waiters();
        world.pass(600).await;
    }
    assert_eq!(group.memory(2).contents.log.len() - before, 8);
    other.commit(&world, 5, "entry").await;
    other.until(&world, 10, Group::has_converged).await;
    group.purge(&world, 0).await;
    group.memory(2).hangs = false;
    group.until(&world, 1000, Group::has_converged).await;
    assert_eq!(group.memory(2).installed_snapshots, 1);
}

#[tokio::test(start_paused = true)]
async fn a_returning_follower_catches_up_at_once() {
    let (mut world, mut group) = three_replicas().await;
    group.kill(&mut world, 2);
    group.commit(&world, 5, "entry").await;
    world.pass(10_100).await;
    let term = group.memory(0).view.term;
    group.restart(&mut world, 2);
    group.until(&world, 100, Group::has_converged).await;
    assert_eq!((group.leader(), group.memory(0).view.term), (Some(0), term));
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_cannot_be_applied_stops_the_node() {
    let (world, group) = three_replicas().await;
    group.replica(0).propose(UNKNOWN_COMMAND.into());
    let expected = "queue group 0: cannot apply the log up to entry 2: unknown command";
    world.until(10, |world| world.fatal.lock().first().is_some_and(|reason| reason == expected)).await;
    assert!(world.node(0).0.scope.is_stopped());
}

#[tokio::test(start_paused = true)]
async fn a_stopped_replica_releases_its_host() {
    let (world, mut group) = three_replicas().await;
    let options = ReplicaOptions { group: group.id, id: id(2), founders: group.founders.clone() };
    let host = Arc::new(group.host(2).clone());
    group.running.remove(&2).unwrap().1.stop();
    let replica = world.toy(2).replication.clone().unwrap().start(options, host.clone());
    group.commit(&world, 5, "entry").await;
    world.until(100, |_| host.memory.lock().contents.state.len() == 1).await;
    replica.stop();
    world.until(5, |_| Arc::strong_count(&host) == 1).await;
}
