//! Tests that invalid or misdirected group requests reach no replica.

use bytes::Bytes;
use fairlead_consensus::codec::Codec;
use tokio::io::AsyncWriteExt;

use super::three_replicas;
use crate::net;
use crate::net::handshake::Purpose;
use crate::net::messages::{Reply, Request};

/// A vote request of replica 9 after a transfer from the leader of term 2, which overrides that leader's lease.
fn vote_request(group: u8, replica: u64) -> Bytes {
    let vote = ((3u64, 9u64), false);
    (((group, replica), 2u8), (vote, (Some((2u64, 100u64)), true))).encode()
}

fn frame(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes()[..], &1u64.to_be_bytes(), body].concat()
}

#[tokio::test(start_paused = true)]
async fn a_request_for_another_replica_or_group_is_refused() {
    let (world, group) = three_replicas().await;
    let ask =
        async |request| match net::dial::call(&world.node(1).0, world.node(0).0.id, Request::Group(request))
            .await
        {
            Some(Reply::Raft(reply)) => reply[0],
            _ => panic!("no reply"),
        };
    let (refused, voted) = (0, 4);
    assert_eq!([ask(vote_request(1, 1)).await, ask(vote_request(0, 2)).await], [refused; 2]);
    assert_eq!(group.memory(0).contents.vote.unwrap().term, 2);
    assert_eq!(ask(vote_request(0, 1)).await, voted);
    assert_eq!(group.memory(0).durable.vote.unwrap().term, 3);
}

#[tokio::test(start_paused = true)]
async fn invalid_frames_close_their_connection_and_the_group_goes_on() {
    let (world, group) = three_replicas().await;
    let chunk = |replica: u64| frame(&(((0u8, replica), 6u8), Bytes::new()).encode());
    for (purpose, bytes, fault) in [
        (Purpose::Log, frame(&((0u8, 1u64), 99u8).encode()), "Request has the unknown tag 99"),
        (Purpose::Log, frame(b"x"), "truncated"),
        (Purpose::Log, frame(&vote_request(0, 1)), "not valid on this connection"),
        (Purpose::Log, vec![0xff; 12], "a frame has 4294967295 bytes"),
        (Purpose::Snapshot, chunk(1).repeat(5), "more than 4 snapshot chunks"),
    ] {
        let connecting = net::dial::connect(&world.node(1).0, world.node(0).0.id, purpose);
        let mut stream = connecting.await.unwrap().0;
        stream.write_all(&bytes).await.unwrap();
        world.until(10, |world| world.has_warned(0, fault)).await;
    }
    group.commit(&world, 5, "entry").await;
    assert_eq!(group.host(0).ended_transfers(), 0);
}
