//! Tests that a node whose engine journal has gone back stops before its replicas vote.

use std::sync::atomic::Ordering;

use fairlead_consensus::codec::Codec;

use super::{Group, three_replicas};
use crate::founding::Identity;
use crate::tests::world::World;

fn set_position(world: &World, at: usize, position: u64) {
    world.positions[&at].store(position, Ordering::Relaxed);
}

/// Starts node 2 on an older journal, while its vote would give the group a leader.
async fn is_stopped_without_voting(world: &mut World, group: &mut Group) {
    let vote = group.disks[&2].vote;
    set_position(world, 2, 999);
    group.restart(world, 2);
    let has_stopped = |world: &World| {
        [1, 2].into_iter().for_each(|at| group.replica(at).campaign());
        world.fatal.lock().concat().contains("c2 has an old copy")
    };
    world.until(1000, has_stopped).await;
    assert_eq!((world.fatal.lock().len(), group.memory(2).contents.vote), (1, vote));
}

#[tokio::test(start_paused = true)]
async fn a_peer_remembers_the_position_of_the_last_heartbeat() {
    let (mut world, mut group) = three_replicas().await;
    set_position(&world, 2, 1000);
    world.pass(250).await;
    [2, 0].into_iter().for_each(|at| group.kill(&mut world, at));
    is_stopped_without_voting(&mut world, &mut group).await;
    let identity = world.node(2).0.store.identity().unwrap();
    assert_eq!(identity, Identity::OldCopy.encode());
}

#[tokio::test(start_paused = true)]
async fn an_attested_position_survives_a_snapshot_and_a_restart_of_all_nodes() {
    // With 40 further changes, the attestation is in a snapshot. Without them, it is not known to be committed.
    for further_changes in [0, 40] {
        let (mut world, mut group) = three_replicas().await;
        set_position(&world, 2, 1000);
        world.change(2, 0).await;
        for _ in 0..further_changes {
            world.change(0, 0).await;
        }
        (0..3).for_each(|at| group.kill(&mut world, at));
        group.restart(&mut world, 1);
        world.pass(5000).await;
        is_stopped_without_voting(&mut world, &mut group).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_growing_position_writes_no_entry_and_refuses_no_restart() {
    let (mut world, mut group) = three_replicas().await;
    world.pass(2000).await;
    let applied = world.status(0).applied;
    for position in 1..=30 {
        set_position(&world, 2, position);
        world.pass(1000).await;
    }
    assert_eq!(world.status(0).applied, applied);
    world.change(2, 0).await;
    // First a peer meets a running process that has attested more than its greeting says, then the node restarts.
    for at in [1, 2] {
        group.kill(&mut world, at);
        group.restart(&mut world, at);
        world.until(1000, World::is_whole).await;
        group.commit(&world, 100, "entry").await;
        group.until(&world, 100, Group::has_converged).await;
    }
}
