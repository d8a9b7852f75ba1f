//! Message content: split over several reads or frames, and how much of it a connection may make the broker hold.

use super::test_client::{TestClient, TestDelivery, message, publish_frames};
use super::{check, check_in};
use crate::codec::frame::{encode_body, encode_header, encode_method};
use crate::connection::ConnectionConfig;
use crate::spec::{BasicProperties, basic, channel, confirm};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::SessionId;
use fairlead_kernel::session::Event;

#[test]
fn bodies_over_the_limit_are_refused_at_their_header() {
    let config = ConnectionConfig { message_size_max: 10, ..ConnectionConfig::default() };
    let mut client = TestClient::open_with(config);
    client.publish("", "q", &BasicProperties::default(), &[0; 10]);
    assert_eq!((client.received(), client.published.len()), (vec![], 1));
    check_in(
        client,
        |client| client.publish("", "q", &BasicProperties::default(), &[0; 11]),
        &[
            "1 channel.close 406 PRECONDITION_FAILED - message size 11 is larger than configured max size 10 (60,40)",
        ],
    );
}

fn to(key: &str) -> basic::Publish<'_> {
    basic::Publish { exchange: "x", routing_key: key, ..Default::default() }
}

fn frames(channel: u16, key: &str, body: &[u8]) -> Vec<u8> {
    publish_frames(channel, &to(key), &BasicProperties::default(), body)
}

/// The publishes that the engine got, in order: key, size of the body, and whether it was copied.
fn got(client: &TestClient) -> Vec<(&str, usize, bool)> {
    client
        .published
        .iter()
        .map(|publish| (publish.routing_key.as_str(), publish.body.len(), publish.owned))
        .collect()
}

#[test]
fn messages_that_arrive_in_one_read_are_borrowed() {
    let mut client = TestClient::open();
    client.feed(&[frames(1, "a", b""), frames(1, "b", b"body"), frames(1, "c", &[7; 1000])].concat());
    assert_eq!(got(&client), [("a", 0, false), ("b", 4, false), ("c", 1000, false)]);
}

#[test]
fn a_read_may_end_anywhere() {
    let all = [frames(1, "a", b"first"), frames(1, "b", &[7; 2500]), frames(1, "c", b"")].concat();
    for cut in 0..all.len() {
        let mut client = TestClient::open();
        // As in the broker, whole frames are handled, and the remaining bytes come again with the next read.
        let mut at = 0;
        while let Some((_, length)) = crate::codec::frame::decode(&all[at..cut], 1 << 17).unwrap() {
            at += length;
        }
        client.feed(&all[..at]);
        client.feed(&all[at..]);
        let bodies: Vec<(&str, usize)> =
            got(&client).iter().map(|(key, length, _)| (*key, *length)).collect();
        assert_eq!(bodies, [("a", 5), ("b", 2500), ("c", 0)], "cut at {cut}");
        assert_eq!((client.received(), client.connection.incomplete_bytes()), (vec![], 0));
    }
}

#[test]
fn order_is_kept_between_borrowed_and_owned() {
    let mut client = TestClient::open();
    client.feed(&[frames(1, "a", b"1"), frames(1, "b", &[7; 1001]), frames(1, "c", b"3")].concat());
    assert_eq!(got(&client), [("a", 1, false), ("b", 1001, true), ("c", 1, false)]);
}

#[test]
fn channels_may_interleave_their_frames() {
    let mut client = TestClient::open();
    client.send(2, &channel::Open);
    client.received();
    let (first, second) = (frames(1, "a", b"of one"), frames(2, "b", b"of two"));
    let split = |bytes: &[u8]| {
        let mut parts = Vec::new();
        let mut at = 0;
        while let Some((_, length)) = crate::codec::frame::decode(&bytes[at..], 1 << 17).unwrap() {
            parts.push(bytes[at..at + length].to_vec());
            at += length;
        }
        parts
    };
    let mixed: Vec<u8> =
        split(&first).into_iter().zip(split(&second)).flat_map(|(a, b)| [a, b]).flatten().collect();
    client.feed(&mixed);
    let bodies: Vec<(u16, &[u8])> =
        client.published.iter().map(|publish| (publish.session, &publish.body[..])).collect();
    assert_eq!(bodies, [(1, &b"of one"[..]), (2, &b"of two"[..])]);
}

#[test]
fn octet_by_octet_holds_octets() {
    let mut client = TestClient::open();
    let mut bytes = Vec::new();
    encode_method(&mut bytes, 1, &to("k"));
    encode_header(&mut bytes, 1, 60, 20_000, &[0, 0]);
    client.feed(&bytes);
    for n in 0..20_000_u32 {
        let mut frame = Vec::new();
        encode_body(&mut frame, 1, &[n as u8]);
        if n == 10_000 {
            // A body frame may also be empty.
            encode_body(&mut frame, 1, b"");
        }
        client.feed(&frame);
    }
    let expect: Vec<u8> = (0..20_000_u32).map(|n| n as u8).collect();
    assert!(client.published[0].body == expect);
}

#[test]
fn incomplete_messages_are_bounded_over_all_channels() {
    let config = ConnectionConfig { incomplete_bytes_max: 3000, ..ConnectionConfig::default() };
    let mut client = TestClient::open_with(config);
    let begin = |client: &mut TestClient, number: u16| {
        let mut bytes = Vec::new();
        encode_method(&mut bytes, number, &to("k"));
        encode_header(&mut bytes, number, 60, 10_000, &[0, 0]);
        encode_body(&mut bytes, number, &[0; 1400]);
        client.feed(&bytes);
    };
    begin(&mut client, 1);
    client.send(2, &channel::Open);
    begin(&mut client, 2);
    assert_eq!(
        (client.received(), client.connection.incomplete_bytes()),
        (vec!["2 channel.open-ok".to_owned()], 2804)
    );
    // A channel that closes frees its incomplete message.
    client.event(Event::SettlementTimeout { session: SessionId(2), milliseconds: 1 });
    client.received();
    assert_eq!(client.connection.incomplete_bytes(), 1402);
    client.send(3, &channel::Open);
    begin(&mut client, 3);
    client.received();
    client.send(4, &channel::Open);
    check_in(
        client,
        |client| begin(client, 4),
        &[
            "4 channel.open-ok",
            "0 connection.close 506 RESOURCE_ERROR - incomplete messages of this connection hold more than 3000 bytes \
             (60,40)",
        ],
    );
}

#[test]
fn heads_of_incomplete_messages_are_bounded_too() {
    let config = ConnectionConfig { incomplete_bytes_max: 3000, ..ConnectionConfig::default() };
    let content_type = "x".repeat(200);
    let properties = BasicProperties { content_type: Some(content_type.as_bytes()), ..Default::default() };
    let mut head = Vec::new();
    properties.encode(&mut head);
    let begin = |number: u16| {
        let mut bytes = Vec::new();
        encode_method(&mut bytes, number, &channel::Open);
        encode_method(&mut bytes, number, &to("k"));
        encode_header(&mut bytes, number, 60, 10_000, &head);
        bytes
    };
    let closed = "0 connection.close 506 RESOURCE_ERROR - incomplete messages of this connection hold more than 3000 bytes \
                  (60,40)";
    for at_once in [false, true] {
        let mut client = TestClient::open_with(config.clone());
        let all: Vec<Vec<u8>> = (2..20).map(begin).collect();
        if at_once {
            client.feed(&all.concat());
        } else {
            all.iter().for_each(|bytes| client.feed(bytes));
        }
        let received = client.received();
        assert_eq!(received.last().map(String::as_str), Some(closed), "{received:?}");
        assert!(client.connection.incomplete_bytes() <= 3000);
    }
    // Complete messages, and those of closed channels, do not count.
    let mut client = TestClient::open_with(config);
    client.feed(&begin(2));
    assert_eq!(client.connection.incomplete_bytes(), head.len() as u64);
    let mut body = Vec::new();
    encode_body(&mut body, 2, &[0; 10_000]);
    client.feed(&body);
    assert_eq!((client.published.len(), client.connection.incomplete_bytes()), (1, 0));
}

#[test]
fn a_publish_whose_channel_ended_meanwhile_is_dropped() {
    let mut client = TestClient::open();
    client.send(1, &confirm::Select { nowait: true });
    let all = frames(1, "k", b"body");
    let method = 7 + 4 + 2 + 2 + 2 + 1 + 1;
    client.feed(&all[..method]);
    client.event(Event::SettlementTimeout { session: SessionId(1), milliseconds: 1 });
    client.feed(&all[method..]);
    assert_eq!(client.published.len(), 0);
    assert_eq!(client.received().len(), 1, "the close of the channel only");
}

#[test]
fn deliveries_are_cut_to_the_clients_frames() {
    let mut client = TestClient::local();
    client.start_ok(&[]);
    client.send(0, &crate::spec::connection::TuneOk { channel_max: 10, frame_max: 4096, heartbeat: 0 });
    client.send(0, &crate::spec::connection::Open { virtual_host: "/" });
    client.send(1, &channel::Open);
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    client.received();
    let body: Vec<u8> = (0..10_000_u32).map(|n| n as u8).collect();
    client.deliver(&TestDelivery { body: &body, ..Default::default() });
    assert_eq!(
        client.received()[1..],
        ["1 header 10000", "1 body of 4088", "1 body of 4088", "1 body of 1824"]
    );
}

#[test]
fn shared_segments_come_out_as_one_body() {
    // Segments of many sizes, shared ones among them, cut into frames that fit none of them.
    let sizes = [1, 4096, 0, 5000, 20_000, 3, 4095, 1];
    let total: usize = sizes.iter().sum();
    let all: Vec<u8> = (0..total as u32).map(|n| (n % 251) as u8).collect();
    let mut at = 0;
    let segments = sizes.iter().map(|size| {
        at += size;
        bytes::Bytes::copy_from_slice(&all[at - size..at])
    });
    let mut shared = (*message("k", b"")).clone();
    shared.body = segments.collect();
    let mut client = TestClient::open();
    client
        .connection
        .handle_event(Event::Returned { session: SessionId(1), message: shared.into() }, client.now);
    let bytes = client.received_bytes();
    let mut body = Vec::new();
    let mut at = 0;
    while let Some((frame, length)) = crate::codec::frame::decode(&bytes[at..], 1 << 17).unwrap() {
        if let crate::codec::Payload::Body(piece) = frame.payload {
            body.extend_from_slice(piece);
        }
        at += length;
    }
    assert_eq!(at, bytes.len());
    assert!(body == all);
}

#[test]
fn get_is_answered_by_a_delivery() {
    let mut client = TestClient::open();
    // Nothing more is read while the request has no answer.
    let mut bytes = Vec::new();
    encode_method(&mut bytes, 1, &basic::Get { queue: "q", no_ack: false });
    let (frame, _) = crate::codec::frame::decode(&bytes, 1 << 17).unwrap().unwrap();
    client.connection.handle_frame(frame, client.now, &mut Default::default()).unwrap();
    assert!(client.connection.poll_request().is_some());
    assert!(!client.connection.wants_input());
    client.deliver(&TestDelivery { consumer: None, remaining: 4, redelivered: true, ..Default::default() });
    assert!(client.connection.wants_input());
    check_in(
        client,
        |_| (),
        &[
            "1 basic.get-ok delivery_tag: 1, redelivered: true, exchange: \"x\", routing_key: \"k\", message_count: 4",
            "1 header 4",
            "1 body body",
        ],
    );
}

#[test]
fn methods_that_servers_send_end_the_connection() {
    check(
        |client| client.send(1, &basic::GetEmpty),
        &[
            "0 connection.close 503 COMMAND_INVALID - unexpected method basic.get-empty from a client's channel (60,72)",
        ],
    );
    check(
        |client| client.send(1, &channel::CloseOk),
        &[
            "0 connection.close 503 COMMAND_INVALID - unexpected method channel.close-ok from a client's channel (20,41)",
        ],
    );
    check(
        |client| client.send(1, &channel::FlowOk { active: true }),
        &[
            "0 connection.close 503 COMMAND_INVALID - unexpected method channel.flow-ok from a client's channel (20,21)",
        ],
    );
    check(|client| client.send(1, &basic::CancelOk { consumer_tag: "t" }), &[]);
    check(
        |client| client.send(0, &basic::GetEmpty),
        &[
            "0 connection.close 504 CHANNEL_ERROR - unexpected method basic.get-empty in connection state running \
           (60,72)",
        ],
    );
}
