//! Tests that invalid nodes and unknown peers are refused with a reason, while the other nodes keep working.

use std::sync::Arc;

use fairlead_consensus::codec::Codec;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::world::World;
use crate::net::accept::MAX_HANDSHAKES;
use crate::net::handshake::{self, Purpose};
use crate::net::messages::{Message, Request};
use crate::{Options, net};

/// Start c2 again in another way. Both sides name the fault.
async fn comes_back(prepare: impl FnOnce(&mut World), change: impl FnOnce(&mut Options), fault: &str) {
    let mut world = World::founded(3).await;
    world.kill(2);
    prepare(&mut world);
    world.start_with(2, change);
    world.pass(5000).await;
    assert!(world.has_warned(0, fault) && world.has_warned(2, fault), "{:?}", world.status(0));
    assert!(world.status(2).waiting_for.unwrap().contains(fault));
    world.change(0, 3000).await;
}

#[tokio::test(start_paused = true)]
async fn another_secret_version_or_clock() {
    comes_back(|_| {}, |options| options.secrets.current.clear(), "different cluster secret").await;
    comes_back(|_| {}, |options| options.formats = 98..=99, "incompatible version").await;
    comes_back(|world| world.network.ahead.lock().extend([(2, 7200)]), |_| {}, "120 minutes apart").await;
}

#[tokio::test(start_paused = true)]
async fn another_cluster() {
    let mut other = World::new(3);
    (0..1000).for_each(|_| _ = other.network.random());
    (0..3).for_each(|at| other.start(at));
    other.until(300, World::is_whole).await;
    comes_back(
        |world| drop(world.disks.insert(2, other.disks[&2].killed())),
        |_| {},
        "belongs to a different cluster",
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_of_a_disk() {
    let mut world = World::founded(3).await;
    world.kill(2);
    let copy = world.disks[&2].killed();
    world.start(2);
    world.until(3000, World::is_whole).await;
    world.kill(2);
    world.disks.insert(2, copy);
    world.start(2);
    world.until(1000, |world| world.has_warned(0, "c2 has an old copy")).await;
    world.change(0, 5000).await;
}

#[tokio::test(start_paused = true)]
async fn two_nodes_of_one_name() {
    for copied_disk in [false, true] {
        let mut world = World::founded(2).await;
        let run = world.status(1).run;
        if copied_disk {
            world.disks.insert(2, world.disks[&1].killed());
        }
        world.start_with(2, |options| {
            options.name = "c1".into();
            options.peers = [("c0".into(), "0".into()), ("c1".into(), "2".into())].into();
        });
        world.pass(5000).await;
        assert!([0, 2].iter().all(|at| world.has_warned(*at, "two nodes have the name c1")));
        assert_eq!((world.status(1).run, world.status(2).run), (run, None));
        world.change(1, 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn founders_with_other_peers_or_without_an_answer() {
    let mut world = World::new(3);
    let _mute = world.network.listen(2);
    world.start(0);
    world.start_with(1, |options| drop(options.peers.remove("c2")));
    world.pass(8000).await;
    assert!(world.has_warned(1, "expected the same"));
    assert!(world.status(0).waiting_for.unwrap().ends_with("c2 at 2 (it does not respond)"));
    assert_eq!(world.status(1).cluster, None);
}

#[tokio::test(start_paused = true)]
async fn garbage_and_silence_of_strangers() {
    let world = World::founded(2).await;
    for (bytes, fault) in [
        (&b"GET / HTTP/1.1\r\n"[..], "it sent garbage"),
        (b"AMQP\0\0\x09\x01", "it sent AMQP"),
        (b"FAIRLEAD\xff\xff\xff\xff", "more than 4096 bytes"),
        (b"FAIRLEAD\0\0\0\x01x", "invalid message"),
        (b"FAIR", "within 5s"),
    ] {
        let mut stream = Arc::clone(&world.network).connect(9, 0).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        assert!(world.has_warned(0, fault), "{fault}");
    }
    world.change(0, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_crowd_of_strangers_fills_no_log_and_keeps_no_member_out() {
    let mut world = World::new(2);
    world.start(0);
    let mut crowd = Vec::new();
    for from in 0..MAX_HANDSHAKES + 100 {
        crowd.push(Arc::clone(&world.network).connect(from + 2, 0).await.unwrap());
    }
    world.until(10, |world| world.status(0).refused_connections == 100).await;
    assert_eq!(world.node(0).0.lock().warnings.len(), 20);
    world.start(1);
    world.until(300, World::is_whole).await;
}

#[tokio::test(start_paused = true)]
async fn garbage_of_a_member_ends_its_connection_and_reaches_no_log() {
    let world = World::founded(2).await;
    let (leader, other) = (world.leader(), 1 - world.leader());
    for (message, fault) in [
        ("\x09".into(), "Message has the unknown tag 9"),
        (Message::Request(1, Request::Raft("\x09".into())).encode(), "Request has the unknown tag 9"),
        (
            Message::Request(1, Request::Propose("\0\0\0\x01\x09".into())).encode(),
            "Command has the unknown tag 9",
        ),
        (vec![0; 200_000].into(), "a frame of 200000 bytes"),
    ] {
        let connecting = net::dial::connect(&world.node(other).0, world.node(leader).0.id, Purpose::Control);
        let mut stream = connecting.await.unwrap().0;
        drop(handshake::send(&mut *stream, message).await);
        world.until(10, |world| world.has_warned(leader, fault)).await;
    }
    world.change(other, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_from_before_the_previous_release_is_refused_with_advice() {
    let mut world = World::new(3);
    (0..2).for_each(|at| world.start(at));
    world.start_with(2, |options| options.formats = 1..=crate::OLDEST_FORMAT - 1);
    let advice = "restart all nodes together with the new version, or first upgrade them all to 1.0.0-rc.1";
    world.until(300, |world| world.has_warned(0, advice)).await;
    world.kill(2);
    world.start(2);
    world.until(3000, World::is_whole).await;
}
