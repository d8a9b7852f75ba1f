//! Tests of how clients are notified at shutdown, and how long they may finish their work.

use super::test_client::{TestClient, TestDelivery, message};
use super::{check, check_in};
use crate::spec::{BasicProperties, basic, confirm, connection, tx};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::SessionId;
use fairlead_kernel::session::{CloseReason, Event, Reply, Request};

#[test]
fn shutdown_is_announced_after_the_last_confirms() {
    let mut client = TestClient::open();
    client.send(1, &crate::spec::confirm::Select { nowait: true });
    client.publish("", "q", &BasicProperties::default(), b"");
    check_in(
        client,
        |client| {
            client.event(Event::Returned { session: SessionId(1), message: message("q", b"") });
            client.event(Event::Confirmed { session: SessionId(1), from: 1, to: 1, accepted: true });
            client.event(Event::Close { reason: CloseReason::Shutdown });
            client.send(0, &connection::CloseOk);
            assert!(client.connection.is_closed());
        },
        &[
            "1 basic.return reply_code: 312, reply_text: \"NO_ROUTE\", exchange: \"x\", routing_key: \"q\"",
            "1 header 0",
            "1 basic.ack delivery_tag: 1, multiple: false",
            "0 connection.close 320 CONNECTION_FORCED - broker forced connection closure with reason 'shutdown' (0,0)",
        ],
    );
    check(
        |client| {
            client.event(Event::Close { reason: CloseReason::Operator("Closed by the operator".to_owned()) })
        },
        &["0 connection.close 320 CONNECTION_FORCED - Closed by the operator (0,0)"],
    );
}

const CLOSE: &str = "0 connection.close 320 CONNECTION_FORCED";

fn stop(client: &mut TestClient) {
    client.received();
    client.requests();
    client.event(Event::Close { reason: CloseReason::Shutdown });
}

/// A client with this many deliveries and no more to come.
fn working(deliveries: u64) -> TestClient {
    let mut client = TestClient::open();
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    (1..=deliveries).for_each(|sequence| client.deliver(&TestDelivery { sequence, ..Default::default() }));
    stop(&mut client);
    assert!(matches!(client.requests()[..], [Request::Unsubscribe { .. }]));
    assert_eq!(client.received(), [""; 0]);
    client
}

fn acknowledge(client: &mut TestClient, delivery_tag: u64) {
    client.send(1, &basic::Ack { delivery_tag, multiple: false });
    // As in each turn of a connection's task.
    client.wait(0);
}

#[track_caller]
fn check_close_sent(client: &mut TestClient) {
    let received = client.received();
    assert!(received.len() == 1 && received[0].starts_with(CLOSE), "{received:?}");
}

#[test]
fn a_client_with_nothing_to_finish_has_a_second_to_answer() {
    let mut client = TestClient::open();
    stop(&mut client);
    check_close_sent(&mut client);
    client.wait(999);
    assert!(!client.connection.is_closed());
    client.wait(1);
    assert!(client.connection.is_closed());
}

#[test]
fn a_worker_may_acknowledge_what_it_has() {
    let mut client = working(2);
    client.wait(700);
    acknowledge(&mut client, 1);
    client.wait(700);
    assert_eq!(client.received(), [""; 0]);
    acknowledge(&mut client, 2);
    check_close_sent(&mut client);
    let settled =
        client.requests().iter().filter(|request| matches!(request, Request::Settle { .. })).count();
    assert_eq!(settled, 2);
    client.send(0, &connection::CloseOk);
    assert!(client.connection.is_closed());
}

#[test]
fn a_commit_is_not_answered_by_the_cancellation_of_a_consumer() {
    let mut client = TestClient::open();
    client.engine.is_disk_slow = true;
    client.send(1, &tx::Select);
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    client.deliver(&TestDelivery::default());
    client.publish("", "q", &Default::default(), b"");
    client.send(1, &tx::Commit);
    stop(&mut client);
    client.wait(0);
    assert_eq!(client.received(), [""; 0]);
    client.event(Event::Reply { session: SessionId(1), result: Ok(Reply::Done) });
    assert_eq!(client.received(), ["1 tx.commit-ok"]);
    assert!(matches!(client.requests()[..], [Request::Unsubscribe { .. }]));
}

#[test]
fn an_inactive_worker_has_a_second_in_all() {
    let mut client = working(1);
    client.wait(749);
    assert_eq!(client.received(), [""; 0]);
    client.wait(1);
    check_close_sent(&mut client);
    client.wait(249);
    assert!(!client.connection.is_closed());
    client.wait(1);
    assert!(client.connection.is_closed());
}

#[test]
fn a_worker_with_too_much_is_not_waited_for() {
    let mut client = working(100);
    for tag in 1..10 {
        client.wait(500);
        acknowledge(&mut client, tag);
    }
    assert_eq!(client.received(), [""; 0]);
    client.wait(500);
    check_close_sent(&mut client);
}

#[test]
fn a_publisher_gets_its_confirms_and_is_not_read_any_more() {
    let mut client = TestClient::open();
    client.send(1, &confirm::Select { nowait: true });
    client.publish("", "q", &Default::default(), b"");
    stop(&mut client);
    assert!(!client.connection.wants_input());
    client.event(Event::Confirmed { session: SessionId(1), from: 1, to: 1, accepted: true });
    client.wait(0);
    let received = client.received();
    assert!(
        received.len() == 2 && received[0].starts_with("1 basic.ack") && received[1].starts_with(CLOSE),
        "{received:?}"
    );
    assert!(client.connection.wants_input());
}

#[test]
fn a_close_by_the_broker_may_overtake_the_answer_to_a_get() {
    let timeout = Event::SettlementTimeout { session: SessionId(1), milliseconds: 5 };
    for (close, frame) in
        [(Event::Close { reason: CloseReason::Shutdown }, CLOSE), (timeout, "1 channel.close 406")]
    {
        let mut client = TestClient::open();
        client.engine.has_messages = true;
        client.send(1, &basic::Get { queue: "q", no_ack: false });
        client.requests();
        client.event(close);
        client.deliver(&TestDelivery { consumer: None, ..Default::default() });
        let (requests, received) = (client.requests(), client.received());
        assert!(
            matches!(requests[..], [Request::CloseSession { .. }, Request::Settle { .. }]),
            "{requests:?}"
        );
        assert!(matches!(&received[..], [only] if only.starts_with(frame)), "{received:?}");
    }
}
