//! Tests of links between incarnations.

use std::time::Duration;

use super::toy::NONSENSE;
use super::world::World;
use crate::LinkEnd::{Lost, PeerEnded};

#[tokio::test(start_paused = true)]
async fn frames_arrive_once_and_in_order_while_connections_break() {
    let world = World::founded(2).await;
    *world.network.delay.lock() = Duration::from_millis(1);
    let frames: Vec<_> =
        (0..150).map(|number| vec![number as u8; [0, 9, 5000, 40_000, 400_000][number % 5]]).collect();
    for at in 0..2 {
        frames.iter().for_each(|frame| world.toy(at).send(frame.clone()));
    }
    for millis in 10..30 {
        world.pass(millis).await;
        world.network.reset.notify_waiters();
    }
    world.until(3000, |world| (0..2).all(|at| world.toy(at).links[0].received == frames)).await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_link_takes_little_is_lost_and_is_opened_again() {
    let world = World::founded(2).await;
    world.network.cuts.lock().insert((1, 0));
    (0..100).for_each(|_| world.toy(0).send(vec![0; 10_000]));
    world.pass(14_000).await;
    assert_eq!(world.toy(0).links[0].waiting.len(), 70);
    assert_eq!(world.toy(0).ends(), [None]);
    world.until(3000, |world| world.toy(0).ends() == [Some(Lost)]).await;
    world.heal();
    world.until(2000, World::is_whole).await;
    assert_eq!(world.toy(1).ends(), [Some(Lost), None]);
}

#[tokio::test(start_paused = true)]
async fn a_frame_that_is_not_understood_closes_both_ends() {
    for (from, to) in [(0, 1), (1, 0)] {
        let world = World::founded(2).await;
        world.toy(from).send(NONSENSE);
        world.until(100, |world| (0..2).all(|at| world.toy(at).ends() == [Some(Lost), None])).await;
        world.toy(from).send("next");
        world.until(10, |world| world.toy(to).links[1].received == ["next"]).await;
        assert!(world.has_warned(to, "invalid message: nonsense"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_frame_waits_for_the_entries_that_its_sender_had() {
    let world = World::founded(3).await;
    let [leader, from, to] = [0, 1, 2].map(|step| (world.leader() + step) % 3);
    let received = |world: &World| world.toy(to).links.iter().any(|end| !end.received.is_empty());
    world.network.cuts.lock().insert((leader, to));
    world.change(from, 3000).await;
    world.toy(from).send("after");
    world.pass(5000).await;
    assert!(!received(&world));
    world.heal();
    world.until(2000, received).await;
}

#[tokio::test(start_paused = true)]
async fn a_stop_flushes_the_links_and_ends_the_run() {
    for (from, to) in [(0, 1), (1, 0)] {
        let world = World::founded(2).await;
        (0..100).for_each(|_| world.toy(from).send(vec![0; 10_000]));
        world.toy(from).propose("last");
        tokio::time::timeout(Duration::from_millis(10), world.node(from).stop()).await.unwrap();
        let toy = world.toy(to);
        assert_eq!((toy.links[0].received.len(), toy.changes.len(), toy.runs.len()), (100, 1, 1));
        assert_eq!(toy.ends(), [Some(PeerEnded)]);
    }
}

#[tokio::test(start_paused = true)]
async fn frames_behind_one_that_takes_the_input_buffer_arrive_whole() {
    let world = World::founded(2).await;
    let frames = [9, 3 << 20, 5000, 3 << 20, 3 << 20, 1].map(|length| vec![(length % 251) as u8; length]);
    frames.iter().for_each(|frame| world.toy(0).send(frame.clone()));
    world.until(3000, |world| world.toy(1).links[0].received == frames).await;
}
