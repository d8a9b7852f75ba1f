//! Tests of bootstrap, joining and node removal.

use super::world::World;
use crate::{Error, Phase};

fn voters(world: &World, at: usize) -> usize {
    world.status(at).nodes.iter().filter(|node| node.voter).count()
}

async fn refusal(world: &World, at: usize, name: &str, lost: bool) -> String {
    world.node(at).forget(name, lost).await.unwrap_err().to_string()
}

#[tokio::test(start_paused = true)]
async fn nothing_is_founded_while_a_member_is_silent_unless_it_is_left_out() {
    let mut world = World::new(3);
    world.start(1);
    world.start(2);
    world.pass(30_000).await;
    assert_eq!(world.status(1).phase, Phase::Founding);
    assert_eq!(world.status(1).waiting_for.unwrap(), "c0 at 0 (the connection was refused)");
    assert_eq!(world.node(2).found_without(&["c9".into()]), Err(Error::UnknownNode("c9".into())));
    assert!(world.node(2).found_without(&["c1".into()]).is_err());
    world.node(2).found_without(&["c0".into()]).unwrap();
    world.until(1000, World::is_whole).await;
    world.start(0);
    world.until(1000, |world| world.is_whole() && voters(world, 0) == 3).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_join_by_one_member_and_outlive_the_founder() {
    let mut world = World::founded(1).await;
    world.change(0, 0).await;
    (1..3).for_each(|at| world.start(at));
    world.until(1000, |world| world.is_whole() && voters(world, 2) == 3).await;
    assert!(refusal(&world, 1, "c0", true).await.contains("c0 is running"));
    world.node(0).stop().await;
    world.node(1).forget("c0", false).await.unwrap();
    (0..3).for_each(|at| world.kill(at));
    (1..3).for_each(|at| world.start(at));
    world.until(1000, World::is_whole).await;
    assert_eq!((voters(&world, 2), world.toy(2).answered()), (2, 1));
    world.start(0);
    world
        .until(1000, |world| world.fatal.lock().concat().contains("node c0 was removed from the cluster"))
        .await;
}

#[tokio::test(start_paused = true)]
async fn members_that_the_peers_lack_are_reported_unless_the_cluster_may_be_scaling() {
    for (founders, grace_millis) in [(1, 0), (2, 0), (3, 600_000)] {
        let mut world = World::founded(founders).await;
        world.size += 1;
        world.start(founders);
        world.until(1000, World::is_whole).await;
        if grace_millis > 0 {
            world.pass(grace_millis - 2000).await;
            assert!(world.status(0).missing_peers.is_empty());
        }
        world.until(3000, |world| world.status(0).missing_peers == [format!("c{founders}")]).await;
        assert!(world.status(founders).missing_peers.is_empty());
        world
            .node(0)
            .set_peers((0..=founders).map(|at| (format!("c{at}"), at.to_string())).collect())
            .unwrap();
        world.until(1000, |world| world.status(0).missing_peers.is_empty()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_node_that_lists_only_itself_hears_of_its_cluster_before_it_would_bootstrap() {
    for (is_removed, pause_millis) in [(false, 5000), (false, 5250), (true, 5000), (true, 5250)] {
        let mut world = World::founded(3).await;
        world.kill(0);
        world.disks.remove(&0);
        world.pass(pause_millis).await;
        if is_removed {
            world.node(1).forget("c0", false).await.unwrap();
            world.pass(pause_millis).await;
        }
        world.start_with(0, |options| {
            options.peers.retain(|name, _| name == "c0");
            options.bootstrap_delay = crate::BOOTSTRAP_DELAY;
        });
        world.pass(20_000).await;
        assert_eq!(world.status(0).phase, Phase::Founding);
        assert!(world.status(0).waiting_for.unwrap().contains("add the members of that cluster"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_disk_under_a_known_name_waits_until_the_old_node_is_forgotten() {
    for (size, lost, other) in [(2, 0, 1), (2, 1, 0), (3, 0, 1), (3, 2, 1)] {
        let (mut world, name) = (World::founded(size).await, format!("c{lost}"));
        world.change(lost, 0).await;
        world.kill(lost);
        world.disks.remove(&lost);
        world.start(lost);
        world.pass(20_000).await;
        assert_eq!(world.status(lost).phase, Phase::Founding);
        assert!(
            [lost, other]
                .iter()
                .all(|at| world.has_warned(*at, &format!("{name} has an empty or different data directory")))
        );
        if size == 2 {
            assert!(refusal(&world, other, &name, false).await.contains("add --lost"));
        }
        world.node(other).forget(&name, size == 2).await.unwrap();
        world.until(2000, |world| world.is_whole() && voters(world, lost) == size).await;
        assert_eq!((world.toy(other).forgotten, world.toy(lost).answered()), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_minority_goes_on_only_when_all_others_are_declared_lost() {
    let mut world = World::founded(3).await;
    (0..3).for_each(|at| world.kill(at));
    world.start(0);
    world.pass(10).await;
    assert!(refusal(&world, 0, "c1", true).await.contains("c2 is also unreachable"));
    world.node(0).forget("c2", true).await.unwrap();
    world.until(100, World::is_whole).await;
    world.change(0, 0).await;
    assert_eq!(world.toy(0).forgotten, 2);
}

#[tokio::test(start_paused = true)]
async fn the_application_can_refuse_a_removal_unless_the_node_is_lost() {
    let mut world = World::founded(3).await;
    world.kill(2);
    world.pass(100).await;
    world.toy(0).removal_refusal = Some("queue orders needs it".into());
    assert_eq!(refusal(&world, 0, "c2", false).await, "queue orders needs it");
    assert_eq!(voters(&world, 0), 3);
    world.node(0).forget("c2", true).await.unwrap();
    assert_eq!(voters(&world, 0), 2);
}
