//! Tests of elections and leadership transfers. The limits are in simulated milliseconds.

use std::time::Duration;

use super::{Group, id, three_replicas};
use crate::tests::world::World;

fn has_another_leader(group: &Group) -> bool {
    group.leader().is_some_and(|leader| leader != 0)
}

#[tokio::test(start_paused = true)]
async fn the_first_follower_replaces_a_killed_leader() {
    let (mut world, mut group) = three_replicas().await;
    group.commit(&world, 5, "first").await;
    group.kill(&mut world, 0);
    group.until(&world, 30, |group| group.leader() == Some(1)).await;
    group.commit(&world, 5, "second").await;
    assert_eq!(group.memory(1).contents.state, ["first", "second"]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_cannot_open_log_connections_is_not_elected() {
    let (mut world, mut group) = three_replicas().await;
    group.commit(&world, 5, "first").await;
    world.network.without_names.lock().insert(1);
    world.node(1).0.lock().peers.values_mut().for_each(|peer| peer.process.log_connection = None);
    let problem = |world: &World| world.node(1).status().nodes[2].problem.clone();
    world.until(500, |world| problem(world).is_some_and(|it| it.contains("the name does not resolve"))).await;
    group.kill(&mut world, 0);
    // Without dialling, node 1 notices the exit only by the silence.
    group.until(&world, 2500, |group| group.leader() == Some(2)).await;
    group.commit(&world, 5, "second").await;
    world.until(7000, |world| world.node(2).status().nodes[1].state == crate::NodeState::Silent).await;
    world.network.without_names.lock().clear();
    world.until(500, |world| problem(world).is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_shorter_log_loses_to_the_next_one() {
    let (mut world, mut group) = three_replicas().await;
    group.stop(1);
    group.commit(&world, 5, "entry").await;
    group.kill(&mut world, 0);
    group.start(&world, 1);
    group.until(&world, 100, |group| group.leader() == Some(2)).await;
    group.until(&world, 50, |group| group.applied(1) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_restarts_at_once_is_replaced() {
    let (mut world, mut group) = three_replicas().await;
    let term = group.memory(0).view.term;
    group.kill(&mut world, 0);
    group.restart(&mut world, 0);
    group.until(&world, 100, |group| group.has_converged() && group.memory(0).view.term > term).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_elects_a_leader_after_a_restart_of_all_nodes() {
    let (mut world, mut group) = three_replicas().await;
    group.commit(&world, 5, "entry").await;
    (0..3).for_each(|at| group.kill(&mut world, at));
    (0..3).for_each(|at| group.restart(&mut world, at));
    group.until(&world, 300, |group| group.has_converged() && group.applied(0) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_leader_resigns_and_is_replaced_after_two_seconds() {
    let (world, group) = three_replicas().await;
    group.commit(&world, 5, "first").await;
    world.isolate(0);
    group.replica(0).propose("lost".into());
    world.pass(1500).await;
    assert_eq!(group.leader(), Some(0));
    group.until(&world, 700, |group| has_another_leader(group) && !group.leads(0)).await;
    group.commit(&world, 5, "second").await;
    world.heal();
    group.until(&world, 1000, Group::has_converged).await;
    assert_eq!(group.memory(0).contents.state, ["first", "second"]);
    assert_eq!(group.memory(0).failed_proposals, 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_reports_itself_again_when_its_majority_returns() {
    let (mut world, mut group) = three_replicas().await;
    let view = group.memory(0).view.clone();
    (1..3).for_each(|at| group.kill(&mut world, at));
    // With its longer log, node 0 cannot lose an election.
    group.replica(0).propose("entry".into());
    group.until(&world, 2020, |group| group.memory(0).view.leader.is_none()).await;
    group.restart(&mut world, 1);
    group.until(&world, 100, |group| group.memory(0).view == view && group.applied(0) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_stopped_replica_on_a_running_node_is_replaced() {
    let (world, mut group) = three_replicas().await;
    group.stop(0);
    group.until(&world, 2200, has_another_leader).await;
}

#[tokio::test(start_paused = true)]
async fn partial_partitions_leave_a_working_leader() {
    let both_ways = |pairs: &[(usize, usize)]| pairs.iter().flat_map(|(a, b)| [(*a, *b), (*b, *a)]).collect();
    let cases: [(usize, Vec<(usize, usize)>); 5] = [
        (3, vec![(1, 0), (2, 0)]),
        (3, vec![(0, 1), (0, 2)]),
        (3, vec![(0, 1), (2, 0)]),
        (3, vec![(0, 1)]),
        // The leader reaches only node 1, without which nodes 2 and 3 have no majority.
        (5, both_ways(&[(0, 2), (0, 3), (4, 0), (4, 1), (4, 2), (4, 3)])),
    ];
    for (size, cuts) in cases {
        let world = World::founded(size).await;
        let group = Group::founded(&world, 0, size).await;
        world.network.cuts.lock().extend(cuts);
        world.pass(8000).await;
        group.commit(&world, 10, "entry").await;
    }
}

#[tokio::test(start_paused = true)]
async fn leadership_is_transferred_within_milliseconds_behind_the_last_proposal() {
    let (world, group) = three_replicas().await;
    for (count, (from, to)) in [(0, 2), (2, 1), (1, 0), (0, 1)].into_iter().enumerate() {
        group.replica(from).propose("handover".into());
        group.replica(from).transfer_leadership(id(to));
        group.until(&world, 15, |group| group.leads(to) && !group.leads(from)).await;
        group.until(&world, 15, |group| group.has_converged() && group.applied(to) == count + 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_hanging_disk_can_hand_over() {
    let (world, group) = three_replicas().await;
    group.memory(0).hangs = true;
    group.commit(&world, 5, "first").await;
    group.replica(0).transfer_leadership(id(1));
    group.until(&world, 15, |group| group.leads(1) && !group.leads(0)).await;
    group.commit(&world, 5, "second").await;
}

#[tokio::test(start_paused = true)]
async fn a_transfer_to_an_absent_or_unknown_replica_is_ignored() {
    let (mut world, mut group) = three_replicas().await;
    world.pass(100).await;
    group.kill(&mut world, 2);
    for target in [2, 7, 0] {
        group.replica(0).transfer_leadership(id(target));
        world.pass(1600).await;
        assert_eq!(group.leader(), Some(0));
    }
    group.commit(&world, 5, "entry").await;
}

#[tokio::test(start_paused = true)]
async fn a_campaign_does_not_disturb_a_working_leader() {
    let (world, group) = three_replicas().await;
    let view = group.memory(0).view.clone();
    for at in (0..3).cycle().take(30) {
        group.replica(at).campaign();
        world.pass(100).await;
    }
    assert!((0..3).all(|at| group.memory(at).view == view));
}

#[tokio::test(start_paused = true)]
async fn a_slow_network_delays_an_election_but_does_not_prevent_it() {
    for delay in [30, 60, 100, 200] {
        let (mut world, mut group) = three_replicas().await;
        *world.network.delay.lock() = Duration::from_millis(delay);
        group.kill(&mut world, 0);
        group.until(&world, 6000, has_another_leader).await;
        group.commit(&world, 5 * delay, "entry").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_elects_a_leader_without_its_preferred_founder() {
    let world = World::founded(3).await;
    let mut group = Group::new(0, 3);
    (1..3).for_each(|at| group.start(&world, at));
    world.pass(1900).await;
    assert_eq!(group.leader(), None);
    group.until(&world, 300, Group::has_converged).await;
}
