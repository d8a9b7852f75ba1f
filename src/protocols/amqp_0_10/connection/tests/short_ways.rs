//! Tests that the fast paths for transfers, in both directions, give the same results as the general paths.

use super::steps::delivery;
use super::test_client::TestClient;
use crate::codec::SegmentKind;
use crate::codec::frame::{self, Segment, put_command_payload, put_segment};
use crate::spec::message::{
    AcceptMode, CreditUnit, DeliveryProperties, Flow, MessageProperties, Subscribe, Transfer,
};
use crate::spec::session::Attach;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{Origin, Time};
use fairlead_kernel::message::{Body, MessageView};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::Delivery;
use std::io::IoSlice;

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

fn subscribe(client: &mut TestClient, accept_mode: AcceptMode, messages: u32) {
    let (queue, destination, accept_mode) = (Some("q"), Some("d"), Some(accept_mode));
    client.command(1, &Subscribe { queue, destination, accept_mode, ..Subscribe::default() });
    for (unit, value) in [(CreditUnit::MESSAGE, messages), (CreditUnit::BYTE, u32::MAX)] {
        client.command(1, &Flow { destination, unit: Some(unit), value: Some(value) });
    }
    client.sent();
}

/// Encodes deliveries with different headers, bodies and redelivered flags. Either all but the first are
/// marked as alike, or none.
fn delivered(alike: bool, accept_mode: AcceptMode, messages: u32) -> (Vec<u8>, usize) {
    let mut client = TestClient::open();
    subscribe(&mut client, accept_mode, messages);
    let (one, two) = (head("k", 1), head("k", 2));
    let row: [(&[u8], &[u8], bool); 7] = [
        (&one, b"first", false),
        (&one, b"the same header", false),
        (&one, b"", false),
        (&two, b"another", false),
        (&two, b"again", true),
        (&two, b"and again", true),
        (&one, &[b'.'; 70_000], true),
    ];
    for (sequence, (head, body, redelivered)) in (0..).zip(row) {
        let message = MessageView {
            origin: Origin::Amqp010,
            exchange: "e",
            routing_key: "k",
            head,
            body: Body::Slice(body),
            ..MessageView::EMPTY
        };
        let delivery = Delivery {
            acknowledge: accept_mode == AcceptMode::EXPLICIT,
            redelivered,
            alike: alike && sequence > 0,
            ..delivery(sequence, message)
        };
        client.connection.deliver(&delivery, Time(2), &mut client.output);
    }
    let unsettled = client.connection.take_unsettled().into_iter().map(|(_, all)| all.len()).sum();
    (bytes_of(&client.output), unsettled)
}

fn bytes_of(output: &Output) -> Vec<u8> {
    let mut slices = [IoSlice::new(&[]); 16];
    let filled = output.slices(&mut slices);
    slices[..filled].iter().flat_map(|slice| slice.to_vec()).collect()
}

#[test]
fn a_delivery_from_the_template_is_encoded_like_any_other() {
    for (accept_mode, messages, unsettled) in
        [(AcceptMode::NONE, u32::MAX, 0), (AcceptMode::NONE, 10, 0), (AcceptMode::EXPLICIT, 10, 7)]
    {
        let (repeated, anew) =
            (delivered(true, accept_mode, messages), delivered(false, accept_mode, messages));
        assert!(repeated == anew, "{accept_mode:?} with {messages}");
        assert_eq!(repeated.1, unsettled);
    }
}
