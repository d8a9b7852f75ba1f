//! Tests of adding and removing replicas.

use super::{Group, ids, three_replicas};
use crate::replication::Membership;
use crate::tests::world::World;

/// Repeats the request on every replica, until `observer` has applied the membership.
async fn change(world: &World, group: &Group, observer: usize, voters: &[usize], replicas: &[usize]) {
    let (voters, replicas) = (ids(voters.iter().copied()), ids(replicas.iter().copied()));
    let wanted = Membership { voters: vec![voters.clone()], replicas: replicas.clone() };
    let is_done = |group: &Group| {
        for at in group.running.keys() {
            group.replica(*at).change_membership(voters.clone(), replicas.clone());
        }
        group.memory(observer).contents.applied.membership == wanted
    };
    group.until(world, 500, is_done).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_catches_up_as_a_learner_and_replaces_the_leader() {
    let world = World::founded(4).await;
    let mut group = Group::founded(&world, 0, 3).await;
    group.commit(&world, 5, "first").await;
    group.start(&world, 3);
    change(&world, &group, 3, &[0, 1, 2], &[0, 1, 2, 3]).await;
    assert_eq!(group.memory(3).contents.state, ["first"]);
    change(&world, &group, 3, &[1, 2, 3], &[1, 2, 3]).await;
    group.until(&world, 300, |group| group.leader().is_some_and(|at| at != 0) && !group.leads(0)).await;
    group.stop(0);
    group.commit(&world, 5, "second").await;
    group.until(&world, 20, Group::has_converged).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_grows_from_one_replica_and_shrinks_again() {
    let world = World::founded(3).await;
    let mut group = Group::founded(&world, 0, 1).await;
    (1..3).for_each(|at| group.start(&world, at));
    change(&world, &group, 2, &[0, 1, 2], &[0, 1, 2]).await;
    group.commit(&world, 5, "first").await;
    change(&world, &group, 0, &[0], &[0]).await;
    (1..3).for_each(|at| group.stop(at));
    group.commit(&world, 5, "second").await;
}

#[tokio::test(start_paused = true)]
async fn a_survivor_takes_over_after_the_loss_of_a_majority() {
    for survivor in [0, 2] {
        let (mut world, mut group) = three_replicas().await;
        group.commit(&world, 5, "first").await;
        let lost = (0..3).filter(|at| *at != survivor);
        lost.clone().for_each(|at| group.kill(&mut world, at));
        world.pass(5000).await;
        assert_eq!(group.leader(), None);
        let leads = |group: &Group| {
            group.replica(survivor).remove_lost(ids(lost.clone()));
            group.leads(survivor)
        };
        group.until(&world, 100, leads).await;
        group.commit(&world, 5, "second").await;
        let contents = &group.memory(survivor).contents;
        assert_eq!(contents.state, ["first", "second"]);
        assert_eq!(contents.applied.membership.replicas, ids([survivor]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_with_a_leader_is_not_taken_over() {
    let (world, group) = three_replicas().await;
    let view = group.memory(2).view.clone();
    group.replica(2).remove_lost(ids([0, 1]));
    group.commit(&world, 5, "entry").await;
    group.until(&world, 20, Group::has_converged).await;
    assert_eq!(group.memory(2).view, view);
}
