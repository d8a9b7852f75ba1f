//! Random faults, from a seed.

use std::hash::Hasher;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::world::{World, with_each_seed};
use crate::Status;

/// Try to forget the node that has lost its disk, but not the one that follows it.
async fn forget(world: &World, at: usize, node: Option<&Status>, lost: bool) {
    let is_member =
        |node: &&Status| world.status(at).nodes.iter().any(|member| member.id.as_ref() == Some(&node.id));
    if let Some(node) = node.filter(is_member) {
        drop(world.node(at).forget(&node.name, lost).await);
    }
}

/// Random faults, then peace. The toy and the world check the promises all along.
async fn faults(seed: u64) -> Vec<Status> {
    let mut world = World::new(2 + seed as usize % 4);
    world.network.random.lock().write_u64(seed);
    (0..world.size).for_each(|at| world.start(at));
    let mut lost = None;
    for _ in 0..60 {
        let [at, other, fault, time] =
            [world.size, world.size, 14, 12].map(|end| world.network.random() as usize % end);
        for at in world.processes.keys() {
            world.toy(*at).propose("change");
            world.toy(*at).send("frame");
            world.positions[at].fetch_add(100, Ordering::Relaxed);
        }
        world.pass([1, 1, 2, 3, 5, 10, 30, 100, 300, 1000, 2500, 8000][time]).await;
        match fault {
            _ if !world.processes.contains_key(&at) => world.start(at),
            0 | 1 => world.kill(at),
            2 => world.isolate(at),
            3 => drop(world.network.cuts.lock().insert((at, other))),
            4 => drop(world.network.hanging.lock().insert(at)),
            5 => world.network.reset.notify_waiters(),
            6 => *world.network.delay.lock() = Duration::from_millis((other * other) as u64),
            7 | 8 => world.heal(),
            9 => {
                world.node(at).stop().await;
                world.kill(at);
                world.start(at);
            }
            10 if lost.is_none() && world.processes.len() == world.size && world.is_whole() => {
                lost = Some(world.status(at));
                world.kill(at);
                world.disks.remove(&at);
                world.positions.remove(&at);
            }
            11 | 12 => forget(&world, at, lost.as_ref(), false).await,
            _ => {}
        }
    }
    world.heal();
    let down: Vec<_> = (0..world.size).filter(|at| !world.processes.contains_key(at)).collect();
    down.into_iter().for_each(|at| world.start(at));
    if lost.is_some() {
        world.pass(8000).await;
        for at in 0..world.size {
            forget(&world, at, lost.as_ref(), true).await;
        }
    }
    world.until(10_000, World::is_whole).await;
    let changes = world.toy(0).changes.clone();
    assert!((0..world.size).all(|at| world.toy(at).changes == changes));
    let statuses = (0..world.size).map(|at| world.status(at)).collect();
    (0..world.size).for_each(|at| world.kill(at));
    statuses
}

#[test]
fn random_faults_break_no_promise_and_a_seed_repeats() {
    with_each_seed(faults);
}
