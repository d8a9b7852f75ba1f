//! Deadlines and heartbeats.

use super::check;
use super::test_client::{START, TestClient, TestDelivery};
use crate::codec::frame::encode_heartbeat;
use crate::connection::ConnectionConfig;
use crate::spec::{basic, channel, connection};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{QueueId, SessionId};
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::session::{CloseReason, Event, SettlementBounds};
use std::time::Duration;

#[test]
fn acknowledgements_that_take_too_long_end_the_channel() {
    let config =
        ConnectionConfig { acknowledgement_timeout: Duration::from_secs(30), ..ConnectionConfig::default() };
    let mut client = TestClient::open_with(config);
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    client.deliver(&TestDelivery { sequence: 1, ..Default::default() });
    client.wait(20_000);
    client.deliver(&TestDelivery { sequence: 2, ..Default::default() });
    client.send(1, &basic::Ack { delivery_tag: 1, multiple: false });
    client.received();
    client.wait(20_000);
    assert_eq!(client.received(), [""; 0], "the first was acknowledged in time");
    assert_eq!(client.connection.poll_timeout(), Some(client.now.after_milliseconds(10_000)));
    client.wait(10_000);
    assert_eq!(
        client.received(),
        [
            "1 channel.close 406 PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value \
          used: 30000 ms. The broker's configuration sets it. (0,0)"
        ]
    );
    // The engine may find out by itself, for queues with a timeout of their own.
    let event = Event::SettlementTimeout { session: SessionId(1), milliseconds: 5 };
    check(
        |client| client.event(event),
        &[
            "1 channel.close 406 PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value \
           used: 5 ms. The queue's x-consumer-timeout or a policy's consumer-timeout sets it. (0,0)",
        ],
    );
}

/// An open connection with a heartbeat of 10 s.
fn client_with_heartbeat() -> TestClient {
    let mut client = TestClient::local();
    client.start_ok(&["connection.blocked"]);
    client.send(0, &connection::TuneOk { channel_max: 10, frame_max: 4096, heartbeat: 10 });
    client.send(0, &connection::Open { virtual_host: "/" });
    client.send(1, &channel::Open);
    client.received();
    client
}

fn heartbeat(client: &mut TestClient) {
    let mut bytes = Vec::new();
    encode_heartbeat(&mut bytes);
    client.feed(&bytes);
}

#[test]
fn the_time_for_a_handshake_is_limited() {
    let mut client = TestClient::local();
    client.start_ok(&[]);
    assert_eq!(client.connection.poll_timeout(), Some(START.after_milliseconds(10_000)));
    client.wait(9_999);
    assert!(!client.connection.is_closed());
    client.wait(1);
    assert!(client.connection.is_closed());
    let mut open = TestClient::open();
    assert_eq!(open.connection.poll_timeout(), None);
    open.wait(100_000_000);
    assert!(open.connection.is_open());
}

#[test]
fn our_heartbeat_is_sent_when_nothing_else_is() {
    let mut client = client_with_heartbeat();
    assert_eq!(client.connection.poll_timeout(), Some(START.after_milliseconds(5_000)));
    client.wait(5_000);
    assert_eq!(client.received(), ["0 heartbeat"]);
    client.wait(4_000);
    heartbeat(&mut client);
    client.send(1, &channel::Flow { active: true });
    client.received();
    client.wait(1_000);
    assert_eq!(client.received(), [""; 0], "an answer was sent a second ago");
    client.wait(4_000);
    assert_eq!(client.received(), ["0 heartbeat"]);
}

#[test]
fn a_peer_that_is_silent_for_two_intervals_is_gone() {
    let mut client = client_with_heartbeat();
    client.wait(15_000);
    heartbeat(&mut client);
    client.wait(19_999);
    assert!(client.connection.is_open());
    client.wait(1);
    assert!(client.connection.is_closed());
}

#[test]
fn a_peer_that_is_not_read_cannot_be_silent() {
    let mut client = client_with_heartbeat();
    client.event(Event::Blocked { reason: "low on memory" });
    client.send(1, &basic::Publish::default());
    client.wait(1_000_000);
    assert!(client.connection.is_open());
    client.event(Event::Unblocked);
    client.wait(19_999);
    assert!(client.connection.is_open());
    client.connection.note_activity(client.now);
    client.wait(19_999);
    assert!(client.connection.is_open());
    client.wait(1);
    assert!(client.connection.is_closed());
}

#[test]
fn an_acknowledgement_is_not_late_while_nobody_reads() {
    let config =
        ConnectionConfig { acknowledgement_timeout: Duration::from_secs(30), ..ConnectionConfig::default() };
    let mut client = TestClient::open_with(config);
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    client.deliver(&TestDelivery { sequence: 1, ..Default::default() });
    client.event(Event::Blocked { reason: "low on memory" });
    client.send(1, &basic::Publish::default());
    client.received();
    client.wait(100_000);
    assert_eq!(client.received(), [""; 0], "the acknowledgement may lie behind the publish");
    client.event(Event::Unblocked);
    client.wait(29_999);
    assert_eq!(client.received(), ["0 connection.unblocked"], "there is time to read it");
    client.wait(1);
    assert!(client.received()[0].starts_with("1 channel.close 406"));
}

/// All queues have this timeout for acknowledgements, in milliseconds.
struct Own(u64);

impl SettlementBounds for Own {
    fn shortest(&self) -> Option<u64> {
        Some(self.0).filter(|bound| *bound > 0)
    }

    fn of_queue(&self, _queue: QueueId) -> Option<u64> {
        Some(self.0)
    }
}

/// What a client with one delivery receives within this many seconds, if the timers are checked each second.
fn heard_after(seconds: u64, acknowledgement_timeout: Duration, own: &Own) -> Vec<String> {
    let mut client =
        TestClient::open_with(ConnectionConfig { acknowledgement_timeout, ..ConnectionConfig::default() });
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    client.deliver(&TestDelivery { sequence: 1, ..Default::default() });
    client.received();
    for _ in 0..seconds {
        client.wait_within(1_000, own);
    }
    client.received()
}

#[test]
fn an_acknowledgement_timeout_of_the_queue_overrides_the_brokers() {
    let (none, minute) = (Duration::ZERO, Duration::from_secs(60));
    for broker in [none, minute] {
        assert_eq!(heard_after(4, broker, &Own(5_000)), [""; 0]);
        let received = heard_after(7, broker, &Own(5_000));
        assert!(
            received[0].starts_with("1 channel.close 406 PRECONDITION_FAILED - delivery acknowledgement")
        );
        assert!(
            received[0].contains("Timeout value used: 5000 ms. The queue's x-consumer-timeout"),
            "{received:?}"
        );
    }
    assert_eq!(heard_after(300, minute, &Own(600_000)), [""; 0], "it may be longer");
    assert_eq!(heard_after(300, minute, &Own(0)), [""; 0], "or without end");
    assert!(!heard_after(800, minute, &Own(600_000)).is_empty());
}

#[test]
fn a_close_waits_a_limited_time_for_its_answer() {
    let mut client = TestClient::open();
    client.event(Event::Close { reason: CloseReason::Operator("enough".to_owned()) });
    client.received();
    client.send(1, &channel::Open);
    client.feed(b"what is no frame at all, and its end is wrong");
    assert_eq!(client.received(), [""; 0]);
    client.wait(9_999);
    assert!(!client.connection.is_closed());
    client.wait(1);
    assert!(client.connection.is_closed());
}

#[test]
fn closes_of_both_sides_may_cross() {
    let mut client = TestClient::open();
    client.event(Event::Close { reason: CloseReason::Shutdown });
    client.received();
    client.send(0, &connection::Close { reply_code: 200, reply_text: "", class_id: 0, method_id: 0 });
    assert_eq!(client.received(), ["0 connection.close-ok"]);
    client.send(0, &connection::CloseOk);
    assert!(client.connection.is_closed());
}

#[test]
fn a_connection_can_be_closed_at_any_phase() {
    let close = connection::Close { reply_code: 200, reply_text: "", class_id: 0, method_id: 0 };
    let phases: [fn(&mut TestClient); 3] = [
        |_| (),
        |client| client.start_ok(&[]),
        |client| {
            client.start_ok(&[]);
            client.send(0, &connection::TuneOk { channel_max: 1, frame_max: 4096, heartbeat: 0 });
        },
    ];
    for phase in phases {
        let mut client = TestClient::local();
        phase(&mut client);
        client.received();
        client.send(0, &close);
        assert_eq!(client.received(), ["0 connection.close-ok"]);
        assert!(client.connection.is_closed());
    }
}

#[test]
fn methods_out_of_the_handshakes_order_end_the_connection() {
    let check = |phase: fn(&mut TestClient), send: fn(&mut TestClient), expect: &str| {
        let mut client = TestClient::local();
        phase(&mut client);
        client.received();
        send(&mut client);
        assert_eq!(client.received(), [format!("0 connection.close {expect}")]);
    };
    check(
        |_| (),
        |client| client.send(0, &connection::Open { virtual_host: "/" }),
        "504 CHANNEL_ERROR - unexpected method in connection state starting (10,40)",
    );
    check(
        |_| (),
        |client| client.send(1, &channel::Open),
        "505 UNEXPECTED_FRAME - frame on channel 1 before the connection is open (20,10)",
    );
    check(
        |client| client.start_ok(&[]),
        |client| client.start_ok(&[]),
        "504 CHANNEL_ERROR - unexpected method in connection state tuning (10,11)",
    );
    check(
        |client| {
            client.start_ok(&[]);
            client.send(0, &connection::TuneOk { channel_max: 1, frame_max: 4096, heartbeat: 0 });
        },
        |client| client.send(0, &connection::SecureOk { response: b"" }),
        "504 CHANNEL_ERROR - unexpected method in connection state opening (10,21)",
    );
    check(
        |_| (),
        |client| client.feed(&[3, 0, 0, 0, 0, 0, 0, 206]),
        "505 UNEXPECTED_FRAME - expected method frame, got non method frame instead (0,0)",
    );
    check(
        |_| (),
        |client| client.feed(&[1, 0, 0, 0, 0, 0x20, 1]),
        "501 FRAME_ERROR - type 1, all octets = <<>>: {frame_too_large,8193,8184} (0,0)",
    );
}

#[test]
fn a_refusal_is_not_sent_when_the_connection_is_ending() {
    let mut client = TestClient::open();
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    client.received();
    client.event(Event::Close { reason: CloseReason::Shutdown });
    client.received();
    client.event(Event::PublishRefused {
        session: fairlead_kernel::SessionId(1),
        refusal: Refusal::DefaultExchange,
    });
    client.deliver(&TestDelivery::default());
    client.event(Event::Unblocked);
    assert_eq!(client.received(), [""; 0]);
}

/// Waits for eight heartbeats of the broker, which takes twice as long as a client may be silent, and answers each.
fn stays_by_answering_with(answer: impl Fn(&mut TestClient)) {
    let mut client = client_with_heartbeat();
    for _ in 0..8 {
        client.wait(5_000);
        assert_eq!(client.received(), ["0 heartbeat"]);
        answer(&mut client);
    }
    client.send(2, &channel::Open);
    assert_eq!(client.received(), ["2 channel.open-ok"]);
}

#[test]
fn a_client_that_heartbeats_stays() {
    stays_by_answering_with(heartbeat);
}

#[test]
fn traffic_counts_as_a_heartbeat() {
    stays_by_answering_with(|client| client.publish("", "q", &Default::default(), b"alive"));
}
