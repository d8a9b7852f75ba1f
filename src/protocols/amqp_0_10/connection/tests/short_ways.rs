//! Tests that the fast path for incoming transfers gives the same results as the general path.

use super::test_client::TestClient;
use crate::codec::SegmentKind;
use crate::codec::frame::{self, Segment, put_command_payload, put_segment};
use crate::spec::message::{AcceptMode, DeliveryProperties, MessageProperties, Transfer};
use crate::spec::session::Attach;
use fairlead_adapter::Adapter;

fn transfer(
    channel: u16,
    exchange: &str,
    accept_mode: Option<AcceptMode>,
    head: &[u8],
    body: &[u8],
) -> Vec<u8> {
    let segment = |kind, flags| Segment { kind, channel, flags };
    let destination = Some(exchange);
    let mut command = Vec::new();
    put_command_payload(&mut command, false, &Transfer { destination, accept_mode, acquire_mode: None });
    let mut bytes = Vec::new();
    put_segment(&mut bytes, segment(SegmentKind::Command, frame::FIRST_SEGMENT), 4096, &command);
    put_segment(&mut bytes, segment(SegmentKind::Header, 0), 4096, head);
    put_segment(&mut bytes, segment(SegmentKind::Body, frame::LAST_SEGMENT), 4096, body);
    bytes
}

fn head(key: &str, id: u8) -> Vec<u8> {
    let mut head = Vec::new();
    DeliveryProperties { routing_key: Some(key), ..DeliveryProperties::default() }.put(&mut head);
    MessageProperties { message_id: Some([id; 16]), ..MessageProperties::default() }.put(&mut head);
    head
}

/// Compares the two ways for these bytes: what is published, and what the peer is answered.
#[track_caller]
fn check(bytes: &[u8], published: usize) {
    let by = |walk: bool| {
        let mut client = TestClient::open();
        client.control(2, &Attach { name: Some(b"other"), force: false });
        client.sent();
        if walk {
            client.walk(bytes)
        } else {
            client.bytes(bytes)
        }
        let sent = client.sent();
        (client.published, sent, client.connection.incomplete_bytes())
    };
    let (walked, framed) = (by(true), by(false));
    assert_eq!(walked, framed);
    assert_eq!(walked.0.len(), published);
}

#[test]
fn transfers_read_together_are_handled_like_single_frames() {
    let (none, explicit) = (Some(AcceptMode::NONE), Some(AcceptMode::EXPLICIT));
    let same = transfer(1, "e", none, &head("k", 1), b"body");
    check(&same.repeat(5), 5);
    let mixed = [
        same.clone(),
        transfer(1, "e", none, &head("k", 2), b"another header"),
        transfer(1, "e", none, &head("k", 2), b""),
        transfer(1, "other", none, &head("k", 2), b"another exchange"),
        transfer(2, "e", explicit, &head("k", 2), b"another session"),
        transfer(1, "e", explicit, &[], b"an empty header"),
        TestClient::transfer(1, "k", Some(b"by another builder")),
        TestClient::transfer(1, "k", None),
        transfer(1, "e", None, &head("k", 1), &[b'.'; 9000]),
        transfer(3, "e", none, &head("k", 1), b"no session"),
        same.clone(),
    ];
    check(&mixed.concat(), 10);
    // The bytes may end anywhere: after a command without its content, or a header without its body.
    for at in 1..same.len() {
        if let Ok(Some((_, length))) = frame::decode(&same, u16::MAX)
            && (at == length
                || frame::decode(&same[length..], u16::MAX)
                    .is_ok_and(|it| it.is_some_and(|(_, next)| at == length + next)))
        {
            check(&[&same[..], &same[..at]].concat(), 1);
        }
    }
}

#[test]
fn a_fault_among_transfers_ends_their_session_at_its_place() {
    let good = transfer(1, "e", Some(AcceptMode::NONE), &head("k", 1), b"body");
    let mut broken_head = head("k", 1);
    broken_head.truncate(broken_head.len() - 1);
    let broken = transfer(1, "e", Some(AcceptMode::NONE), &broken_head, b"body");
    check(&[&good[..], &broken, &good].concat(), 1);
}
