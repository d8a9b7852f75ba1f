//! Publisher confirms, and publishers that are blocked while memory is low.

use super::test_client::{TestClient, message};
use super::{check, check_in};
use crate::spec::{BasicProperties, basic, confirm, tx};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::SessionId;
use fairlead_kernel::session::Event;

#[test]
fn publishers_are_notified_of_low_memory_and_blocked() {
    let publish = |client: &mut TestClient| client.publish("", "q", &BasicProperties::default(), b"x");
    let blocked = Event::Blocked { reason: "low on memory" };
    let told = "0 connection.blocked reason: \"low on memory\"";
    // A client that only consumes gets no notice.
    check(
        |client| {
            client.event(blocked.clone());
            client.event(Event::Unblocked);
        },
        &[],
    );
    // A client that has published gets a notice, and its input is read up to its next publish.
    let mut client = TestClient::open();
    publish(&mut client);
    client.event(blocked.clone());
    assert_eq!(client.received(), [told]);
    assert!(client.connection.wants_input(), "acknowledgements are still taken");
    client.send(1, &basic::Ack { delivery_tag: 0, multiple: true });
    publish(&mut client);
    assert!(!client.connection.wants_input());
    assert_eq!(client.published.len(), 1);
    client.event(Event::Unblocked);
    assert!(client.connection.wants_input());
    assert_eq!(client.received(), ["0 connection.unblocked"]);
    // A client that publishes for the first time gets the notice then.
    check(
        |client| {
            client.event(blocked.clone());
            publish(client);
            client.event(Event::Unblocked);
        },
        &[told, "0 connection.unblocked"],
    );
}

#[test]
fn a_publish_that_was_blocked_is_not_lost() {
    let mut client = TestClient::open();
    client.event(Event::Blocked { reason: "low on memory" });
    let frames = super::test_client::publish_frames(
        1,
        &basic::Publish { routing_key: "q", ..Default::default() },
        &BasicProperties::default(),
        b"held",
    );
    let method = frames.len() - (20 + 2) - (8 + 4);
    client.feed(&frames[..method]);
    assert!(!client.connection.wants_input());
    client.event(Event::Unblocked);
    client.feed(&frames[method..]);
    assert_eq!((client.published.len(), client.published[0].body.as_slice()), (1, &b"held"[..]));
}

/// Channel 1 in confirm mode, with publishes 1 to `count`.
fn confirming(count: u64) -> TestClient {
    let mut client = TestClient::open();
    client.publish("x", "before", &BasicProperties::default(), b"");
    client.send(1, &confirm::Select { nowait: false });
    assert_eq!(client.received(), ["1 confirm.select-ok"]);
    for _ in 0..count {
        client.publish("x", "k", &BasicProperties::default(), b"m");
    }
    let numbers: Vec<Option<u64>> = client.published.iter().map(|publish| publish.confirm).collect();
    assert_eq!(numbers, std::iter::once(None).chain((1..=count).map(Some)).collect::<Vec<_>>());
    client
}

fn confirmed(from: u64, to: u64, accepted: bool) -> Event {
    Event::Confirmed { session: SessionId(1), from, to, accepted }
}

#[test]
fn confirms_count_from_the_select_and_may_come_out_of_order() {
    check_in(
        confirming(6),
        |client| {
            client.event(confirmed(3, 4, true));
            client.event(confirmed(1, 1, true));
            client.event(confirmed(2, 2, false));
            client.event(confirmed(5, 6, true));
        },
        &[
            "1 basic.ack delivery_tag: 3, multiple: false",
            "1 basic.ack delivery_tag: 4, multiple: false",
            "1 basic.ack delivery_tag: 1, multiple: false",
            "1 basic.nack delivery_tag: 2, multiple: false, requeue: false",
            "1 basic.ack delivery_tag: 6, multiple: true",
        ],
    );
}

#[test]
fn a_return_comes_before_its_ack() {
    check_in(
        confirming(1),
        |client| {
            client.event(Event::Returned { session: SessionId(1), message: message("k", b"back") });
            client.event(confirmed(1, 1, true));
        },
        &[
            "1 basic.return reply_code: 312, reply_text: \"NO_ROUTE\", exchange: \"x\", routing_key: \"k\"",
            "1 header 4",
            "1 body back",
            "1 basic.ack delivery_tag: 1, multiple: false",
        ],
    );
}

#[test]
fn confirm_and_tx_exclude_each_other() {
    let closed = |text: &str, ids: &str| format!("1 channel.close 406 PRECONDITION_FAILED - {text} ({ids})");
    let mut client = TestClient::open();
    client.send(1, &confirm::Select { nowait: true });
    assert_eq!(client.received(), [""; 0]);
    check_in(
        client,
        |client| client.send(1, &tx::Select),
        &[&closed("cannot switch from confirm to tx mode", "90,10")],
    );
    let mut client = TestClient::open();
    client.send(1, &tx::Select);
    assert_eq!(client.received(), ["1 tx.select-ok"]);
    check_in(
        client,
        |client| client.send(1, &confirm::Select { nowait: false }),
        &[&closed("cannot switch from tx to confirm mode", "85,10")],
    );
    check(|client| client.send(1, &tx::Commit), &[&closed("channel is not transactional", "90,20")]);
    check(|client| client.send(1, &tx::Rollback), &[&closed("channel is not transactional", "90,30")]);
}
