//! Golden bytes of what the cluster layer needs for queue groups. fairlead-consensus pins the requests of groups.

use bytes::Bytes;
use fairlead_consensus::codec::Codec;
use tokio::io::AsyncReadExt;

use crate::log::roster::{Command, Raised, Roster, Snapshot};
use crate::net::frames::Frames;
use crate::net::handshake::{Purpose, Verdict};
use crate::net::messages::{Message, Request};
use crate::{NodeId, TokioRuntime};

const ONE: &str = "0000000000000001";
const TWO: &str = "0000000000000002";

fn check<T: Codec>(value: T, golden: &str) {
    assert_eq!(format!("{:x}", value.encode()), golden.replace(' ', ""));
    assert_eq!(T::decode(value.encode()).unwrap().encode(), value.encode());
}

#[test]
fn positions_and_the_connections_of_groups_keep_their_bytes() {
    check(Command::AttestPosition { node: NodeId(1), position: 2 }, &format!("07 {ONE} {TWO}"));
    let roster = Roster { raised: Some(Raised { format: 3, ..Raised::default() }), ..Roster::default() };
    check(
        Snapshot::new(roster, [(NodeId(1), 2)].into(), "c".into()),
        &format!("02 00000000 00000000 00000000 00000003 00000000 00000001 {ONE} {TWO} 00000001 63"),
    );
    check(Message::Position(2), &format!("05 {TWO}"));
    check(Message::Request(1, Request::Group("a".into())), &format!("02 {ONE} 04 00000001 61"));
    check((Purpose::Log, (Purpose::Snapshot, Verdict::OldCopy)), "04 05 04");
}

#[tokio::test]
async fn the_framing_of_log_and_snapshot_connections_keeps_its_bytes() {
    let (near, mut far) = tokio::io::duplex(100);
    let runtime = std::sync::Arc::new(TokioRuntime::new(tokio::runtime::Handle::current()));
    let mut frames = Frames::new(runtime, Box::new(near));
    frames.push(2, vec!["a".into(), Bytes::new(), "bc".into()]).unwrap();
    std::future::poll_fn(|context| frames.poll_write(context)).await.unwrap();
    drop(frames);
    let mut written = Vec::new();
    far.read_to_end(&mut written).await.unwrap();
    assert_eq!(format!("{:x}", Bytes::from(written)), format!("00000003{TWO}616263"));
}
