//! Agreement of a group's replicas under random faults, from a seed.

use std::hash::Hasher;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::{Group, id, ids};
use crate::tests::world::{World, with_each_seed};

async fn faults(seed: u64) -> Vec<Bytes> {
    let mut world = World::new(3 + seed as usize % 3);
    world.network.random.lock().write_u64(seed);
    (0..world.size).for_each(|at| world.start(at));
    world.until(1000, World::is_whole).await;
    let mut group = Group::founded(&world, 0, world.size).await;
    for step in 0..80 {
        let [at, other, fault, time] =
            [world.size, world.size, 16, 12].map(|end| world.network.random() as usize % end);
        for (at, (_, replica)) in &group.running {
            (0..3).for_each(|number| replica.propose(format!("{step} {at} {number}").into()));
            world.positions[at].fetch_add(100, Ordering::Relaxed);
        }
        world.pass([0, 1, 1, 2, 3, 5, 10, 30, 100, 300, 1000, 2500][time]).await;
        group.check();
        match fault {
            _ if !group.running.contains_key(&at) => group.restart(&mut world, at),
            0 | 1 => group.kill(&mut world, at),
            2 => world.isolate(at),
            3 => drop(world.network.cuts.lock().insert((at, other))),
            4 => group.memory(at).hangs = true,
            5 => world.network.reset.notify_waiters(),
            6 => *world.network.delay.lock() = Duration::from_millis((other * other) as u64),
            7..=9 => heal(&world, &group),
            10 | 11 => group.running.values().for_each(|(_, replica)| replica.purge(u64::MAX)),
            12 => group.running.values().for_each(|(_, replica)| replica.transfer_leadership(id(other))),
            13 => group.replica(at).campaign(),
            _ => {
                let voters = ids((0..world.size).filter(|voter| fault == 14 || *voter != other));
                for (_, replica) in group.running.values() {
                    replica.change_membership(voters.clone(), ids(0..world.size));
                }
            }
        }
    }
    heal(&world, &group);
    let down: Vec<_> = (0..world.size).filter(|at| !group.running.contains_key(at)).collect();
    down.into_iter().for_each(|at| group.restart(&mut world, at));
    world.pass(8000).await;
    group.commit(&world, 200, "last").await;
    group.until(&world, 200, Group::has_converged).await;
    (0..world.size).for_each(|at| group.kill(&mut world, at));
    let history = group.history.into_inner();
    assert!(history.last().is_some_and(|last| last == "last"));
    history
}

fn heal(world: &World, group: &Group) {
    world.heal();
    group.running.keys().for_each(|at| group.memory(*at).hangs = false);
}

#[test]
fn replicas_agree_under_random_faults_and_a_seed_repeats() {
    with_each_seed(faults);
}
