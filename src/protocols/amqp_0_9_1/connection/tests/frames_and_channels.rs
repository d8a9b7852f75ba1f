//! Frames out of order, and the opening and closing of channels.

use super::test_client::{TestClient, publish_frames};
use super::{check, check_in};
use crate::codec::frame::{encode_body, encode_header, encode_heartbeat, encode_method};
use crate::spec::{BasicProperties, basic, channel, connection, queue};
use fairlead_adapter::Adapter;
use fairlead_kernel::refusal::{Refusal, Resource};
use fairlead_kernel::session::{Request, SessionEnd};

#[test]
fn broken_frames_end_the_connection() {
    let mut large = Vec::new();
    encode_body(&mut large, 1, &[0; 131_073]);
    check(
        |client| client.feed(&large),
        &[
            "0 connection.close 501 FRAME_ERROR - type 3, all octets = <<>>: {frame_too_large,131073,131064} (0,0)",
        ],
    );
    let mut wrong_end = Vec::new();
    encode_heartbeat(&mut wrong_end);
    *wrong_end.last_mut().unwrap() = 0;
    check(
        |client| client.feed(&wrong_end),
        &[
            "0 connection.close 501 FRAME_ERROR - type 8, all octets = <<>>: {invalid_frame_end_marker,0} (0,0)",
        ],
    );
}

#[test]
fn frames_out_of_order_end_the_connection() {
    const METHOD: &str =
        "0 connection.close 505 UNEXPECTED_FRAME - expected method frame, got non method frame instead (0,0)";
    const HEADER: &str = "0 connection.close 505 UNEXPECTED_FRAME - expected content header for class 60, got non \
                          content header frame instead (60,40)";
    const BODY: &str = "0 connection.close 505 UNEXPECTED_FRAME - expected content body, got non content body frame \
                        instead (60,40)";
    type Put = fn(&mut Vec<u8>);
    let body: Put = |out| encode_body(out, 1, b"x");
    let header: Put = |out| encode_header(out, 1, 60, 5, &[0, 0]);
    let publish: Put = |out| encode_method(out, 1, &basic::Publish::default());
    let other: Put = |out| encode_method(out, 1, &queue::Declare::default());
    let cases: [(&[Put], &str); 9] = [
        (&[body], METHOD),
        (&[header], METHOD),
        (&[publish, publish], HEADER),
        (&[publish, other], HEADER),
        (&[publish, body], HEADER),
        (&[publish, header, header], BODY),
        (&[publish, header, publish], BODY),
        (&[publish, header, body, header], BODY),
        (&[publish, header, body, other], BODY),
    ];
    for (frames, expect) in cases {
        // All in one read, and each frame in a read of its own.
        check(
            |client| {
                client.feed(&frames.iter().fold(Vec::new(), |mut out, put| {
                    put(&mut out);
                    out
                }))
            },
            &[expect],
        );
        let alone = |client: &mut TestClient| {
            for put in frames {
                let mut bytes = Vec::new();
                put(&mut bytes);
                client.feed(&bytes);
            }
        };
        check(alone, &[expect]);
    }
}

#[test]
fn headers_and_heartbeats_in_wrong_places_end_the_connection() {
    check(
        |client| {
            client.send(1, &basic::Publish::default());
            let mut header = Vec::new();
            encode_header(&mut header, 1, 10, 0, &[0, 0]);
            client.feed(&header);
        },
        &[
            "0 connection.close 505 UNEXPECTED_FRAME - expected content header for class 60, got one for class 10 \
           instead (60,40)",
        ],
    );
    check(
        |client| {
            let mut frames = Vec::new();
            encode_method(&mut frames, 1, &basic::Publish::default());
            encode_header(&mut frames, 1, 60, 2, &[0, 0]);
            encode_body(&mut frames, 1, b"abc");
            client.feed(&frames);
        },
        &[
            "0 connection.close 505 UNEXPECTED_FRAME - content body is longer than the 2 octets of its header (60,40)",
        ],
    );
    check(
        |client| client.feed(&[8, 0, 1, 0, 0, 0, 0, 206]),
        &["0 connection.close 505 UNEXPECTED_FRAME - heartbeat frame on channel 1, expected channel 0 (0,0)"],
    );
}

#[test]
fn channels_are_opened_once_and_counted() {
    check(
        |client| client.send(2, &queue::Declare::default()),
        &["0 connection.close 504 CHANNEL_ERROR - expected 'channel.open' (50,10)"],
    );
    check(
        |client| {
            client.feed(&publish_frames(2, &basic::Publish::default(), &BasicProperties::default(), b"x"))
        },
        &["0 connection.close 504 CHANNEL_ERROR - expected 'channel.open' (60,40)"],
    );
    check(
        |client| client.send(1, &channel::Open),
        &["0 connection.close 504 CHANNEL_ERROR - second 'channel.open' seen (20,10)"],
    );
    let mut client = TestClient::local();
    client.start_ok(&[]);
    client.send(0, &connection::TuneOk { channel_max: 1, frame_max: 131_072, heartbeat: 0 });
    client.send(0, &connection::Open { virtual_host: "/" });
    client.received();
    check_in(
        client,
        |client| {
            client.send(9, &channel::Open);
            client.send(1, &channel::Open);
        },
        &[
            "9 channel.open-ok",
            "0 connection.close 530 NOT_ALLOWED - number of channels opened (1) has reached the negotiated \
             channel_max (1) (20,10)",
        ],
    );
}

#[test]
fn a_closing_channel_ignores_all_but_close_and_close_ok() {
    let mut client = TestClient::open();
    client.refuse(Refusal::NotFound(Resource::Queue, "q".to_owned()));
    client.send(1, &queue::Declare { queue: "q", passive: true, ..Default::default() });
    let closed = "1 channel.close 404 NOT_FOUND - no queue 'q' in vhost '/' (50,10)";
    assert_eq!(client.received(), [closed]);
    client.requests();
    client.feed(&publish_frames(1, &basic::Publish::default(), &BasicProperties::default(), b"x"));
    client.send(1, &queue::Declare::default());
    assert_eq!((client.received(), client.requests(), client.published.len()), (vec![], vec![], 0));
    client.send(1, &channel::Close { reply_code: 200, reply_text: "bye", class_id: 0, method_id: 0 });
    assert_eq!(client.received(), ["1 channel.close-ok"], "both closed at once");
    client.send(1, &channel::CloseOk);
    client.send(1, &channel::Open);
    assert_eq!(client.received(), ["1 channel.open-ok"]);
    assert_eq!(client.requests(), [Request::OpenSession]);
}

#[test]
fn what_is_not_implemented_ends_the_connection() {
    check(
        |client| client.send(1, &basic::Publish { immediate: true, ..Default::default() }),
        &["0 connection.close 540 NOT_IMPLEMENTED - immediate=true (60,40)"],
    );
    check(
        |client| client.send(1, &basic::Recover { requeue: false }),
        &["0 connection.close 540 NOT_IMPLEMENTED - requeue=false (60,110)"],
    );
    check(
        |client| client.send(1, &channel::Flow { active: false }),
        &["0 connection.close 540 NOT_IMPLEMENTED - active=false (20,20)"],
    );
    check(|client| client.send(1, &channel::Flow { active: true }), &["1 channel.flow-ok active: true"]);
}

#[test]
fn a_close_ends_all_sessions_first() {
    let mut client = TestClient::open();
    client.send(7, &crate::spec::channel::Open);
    client.received();
    client.requests();
    client.send(0, &connection::Close { reply_code: 200, reply_text: "bye", class_id: 0, method_id: 0 });
    assert_eq!(client.received(), ["0 connection.close-ok"]);
    let ended = Request::CloseSession { end: SessionEnd::InOrder, unsettled: vec![] };
    assert_eq!(client.requests(), [ended.clone(), ended]);
    assert!(client.connection.is_closed());
    assert_eq!(client.connection.poll_timeout(), None);
}
